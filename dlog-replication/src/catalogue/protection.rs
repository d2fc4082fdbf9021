//! `protected=true`: a topic refuses all that would delete more of its records than it does now.

use super::TopicInfo;
use crate::outcome::{Rejection, RejectionCode};
use crate::settings::TopicSettings;
use dlog_core::text;

impl TopicInfo {
    /// # Errors
    /// If the topic is protected. `consequence` says what that prevents.
    pub fn check_unprotected(&self, consequence: &str) -> Result<(), Rejection> {
        if !self.settings.is_protected() {
            return Ok(());
        }
        let lift =
            text::command("dlog topic alter", &[self.name.as_str()], "--config protected=false");
        let message = format!(
            "topic {} is protected, so {consequence}; if you mean it, first run: {lift}",
            self.name
        );
        Err(Rejection::new(RejectionCode::Unsafe, message))
    }

    /// Lifting the protection takes a change of its own, so that no single command can do both.
    pub(super) fn check_keeps_records(&self, after: &TopicSettings) -> Result<(), Rejection> {
        if after.expires_more_than(&self.settings) || after.compacts_more_than(&self.settings) {
            self.check_unprotected("no change may delete more of its records")?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support_tests::{apply, cluster};
    use crate::{AlterTopic, CommandBody, CommandOutcome, CreateTopic};

    #[test]
    fn only_changes_that_delete_more_are_refused() {
        let settings =
            |pairs: &str| Some(TopicSettings::parse(pairs.split_whitespace()).expect("valid"));
        for (before, change, is_refused) in [
            ("", "retention.ms=30d", true),
            ("retention.ms=30d", "retention.ms=30", true),
            ("retention.ms=30d", "retention.ms=30 protected=false", true),
            ("retention.ms=30d", "retention.ms=31d segment.ms=1h", false),
            ("retention.bytes=2MiB", "retention.bytes=1MiB", true),
            ("", "retention.bytes=1MiB retention.discard=new", false),
            ("retention.bytes=1MiB retention.discard=new", "retention.discard=old", true),
            ("", "cleanup.policy=compact", true),
            ("cleanup.policy=compact retention.ms=1d", "cleanup.policy=delete", true),
            ("cleanup.policy=compact", "delete.retention.ms=1", true),
            ("cleanup.policy=compact min.compaction.lag.ms=1d", "min.compaction.lag.ms=1", true),
            ("mirror.source=a/b mirror.own=none retention.ms=1d", "retention.ms=2d", true),
            ("mirror.source=a/b mirror.own=none retention.ms=1d", "mirror.promoted=true", false),
            ("", "protected=false", false),
        ] {
            let (mut catalogue, name) = (cluster(&[""]), || "t".to_owned());
            let create = CreateTopic {
                name: name(),
                settings: settings(&format!("protected=true {before}")),
                ..Default::default()
            };
            apply(&mut catalogue, CommandBody::CreateTopic(create));
            let alter =
                AlterTopic { name: name(), settings: settings(change), ..Default::default() };
            let code = match apply(&mut catalogue, CommandBody::AlterTopic(alter)) {
                CommandOutcome::Rejected(why) => Some(why.code),
                _ => None,
            };
            assert_eq!(
                code,
                is_refused.then_some(RejectionCode::Unsafe),
                "{before}, then {change}"
            );
        }
    }
}
