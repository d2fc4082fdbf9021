//! The settings of a mirror. Most follow its source; `mirror.own` lists those that an operator
//! chose.

use super::{SettingChanges, TopicSettings, table::Setting};
use dlog_core::copy::{self, NONE_OWN, OWN, SOURCE};
use std::collections::BTreeSet;

/// A hundred years. A restore creates each topic with this `min.compaction.lag.ms`, and so do the
/// commands of earlier versions, which couldn't ask for a topic without defaults.
const LAG_OF_RESTORES_MS: u64 = 3_153_600_000_000;

impl TopicSettings {
    pub(crate) fn is_being_restored(&self) -> bool {
        self.min_compaction_lag_ms() == LAG_OF_RESTORES_MS
    }

    /// Whether they are those of a mirror, of a promoted one, or of an unfinished restore.
    pub(crate) fn marks_a_copy(&self) -> bool {
        self.mirrors().or(self.promoted_from()).is_some() || self.is_being_restored()
    }

    /// The names in `mirror.own`; `None` if no mirror of version 0.5 or later has set the topic up.
    pub fn own_of_mirror(&self) -> Option<BTreeSet<&str>> {
        self.text(OWN).map(copy::own_names)
    }

    /// Whether a limit has no effect for now. A mirror follows its source's log start, and Kafka
    /// keeps records beyond the same limit, because its segments are larger.
    pub(super) fn is_suspended(&self, name: &str) -> bool {
        self.mirrors().is_some() && self.own_of_mirror().is_some_and(|own| !own.contains(name))
    }

    /// Gives a mirror that has just been promoted the protection of its source.
    pub(super) fn protect_if_promoted(&mut self, before: &TopicSettings) {
        if before.mirrors().is_some()
            && self.promoted_from().is_some()
            && self.text(copy::PROTECTED) == Some("true")
        {
            self.put(
                Setting::named(super::PROTECTED).expect("it is in the table"),
                Some("true".to_owned()),
            );
        }
    }

    /// Keeps `mirror.own` true after `changes` have made these settings from `before`.
    ///
    /// Only a mirror names `mirror.source` together with `mirror.own`. It changes none of the
    /// operator's settings but those that it lists itself, even if it hasn't seen them yet.
    pub(super) fn track_own(&mut self, before: &TopicSettings, changes: &SettingChanges) {
        let Some(mut own) = before.own_of_mirror() else { return };
        if before.mirrors().is_none() {
            return;
        }
        let changed = changes.settings.all_own().map(|(setting, _)| setting);
        let reset = changes.defaults.iter().filter_map(|name| Setting::named(name).ok());
        match changes.settings.own_of_mirror() {
            Some(listed) if changes.settings.text(SOURCE).is_some() => {
                for setting in changed
                    .chain(reset)
                    .filter(|it| own.contains(it.name) && !listed.contains(it.name))
                {
                    self.put(setting, before.own(setting));
                }
                own.extend(listed);
            }
            Some(_) => return,
            None if changes.defaults.iter().any(|name| name == OWN) => own.clear(),
            None => {
                // Kafka's tools write back all that they have read.
                let chosen =
                    changed.filter(|it| !it.is_of_mirror() && self.value(it) != before.value(it));
                own.extend(chosen.map(|setting| setting.name));
                reset.for_each(|setting| _ = own.remove(setting.name));
                own.retain(|name| changes.inherited.iter().all(|inherited| inherited != name));
            }
        }
        let text = if own.is_empty() { NONE_OWN.to_owned() } else { Vec::from_iter(own).join(",") };
        self.put(Setting::named(OWN).expect("it is in the table"), Some(text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn alter(settings: &TopicSettings, pairs: &str) -> TopicSettings {
        let pairs = pairs.split(' ').filter_map(|pair| pair.split_once('='));
        let config = pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        settings.altered(&SettingChanges::requested(&config, 1).expect("valid")).expect("valid")
    }

    #[test]
    fn copied_retention_is_suspended_until_the_promotion() {
        let old = alter(
            &TopicSettings::default(),
            "mirror.source=a/b retention.ms=5 retention.bytes=1MiB",
        );
        assert_eq!(
            old.retention_ms(),
            Some(5),
            "a mirror of version 0.4 doesn't say what is copied"
        );
        let copy = alter(&old, "mirror.source=a/b mirror.own=none retention.discard=new");
        assert_eq!(
            (copy.retention_ms(), copy.retention_bytes(), copy.bound_bytes()),
            (None, None, None)
        );
        let promoted = alter(&copy, "mirror.promoted=true");
        assert_eq!((promoted.retention_ms(), promoted.bound_bytes()), (Some(5), Some(1 << 20)));
    }

    #[test]
    fn what_an_operator_sets_holds_until_it_is_reset() {
        let copy =
            alter(&TopicSettings::default(), "mirror.source=a/b mirror.own=none retention.ms=5");
        let chosen = alter(&copy, "retention.ms=9");
        let followed =
            alter(&chosen, "mirror.source=a/b mirror.own=none retention.ms=6 segment.ms=7");
        assert_eq!((followed.retention_ms(), followed.segment_ms()), (Some(9), Some(7)));
        assert_eq!(followed.own_of_mirror(), Some(["retention.ms"].into()));
        let by_flag = alter(&followed, "mirror.source=a/b mirror.own=retention.ms retention.ms=8");
        assert_eq!(by_flag.retention_ms(), Some(8));
        for reset in ["retention.ms=", "mirror.own=", "mirror.own=none"] {
            assert_eq!(alter(&by_flag, reset).own_of_mirror(), Some([].into()), "{reset}");
        }
    }
}
