//! Reasons about topics' settings.

use super::{Reason, Reasons};
use crate::catalogue::{Catalogue, TopicInfo};
use dlog_core::text;

/// Warnings for topics whose policy is compaction, which isn't implemented yet. If retention
/// doesn't delete records either, the disk fills up.
pub(super) fn not_compacted(catalogue: &Catalogue) -> Vec<Reason> {
    let mut warnings = Reasons::default();
    let compacted = |info: &&TopicInfo| info.settings.cleanup_policy().compacts();
    for info in catalogue.topics().filter(compacted) {
        let name = info.name.as_str();
        let policy = info.settings.cleanup_policy();
        let detail = format!("cleanup.policy is {policy}, but nothing is compacted yet");
        let (detail, next) = match policy.deletes() {
            true => (
                detail + ": records are deleted by retention alone",
                "no action is needed if retention limits its size".to_owned(),
            ),
            false => (
                detail + ": every record is kept",
                format!(
                    "watch its size (dlog topic list); if old records may be deleted: {}",
                    text::command("dlog topic alter", &[name], "--config cleanup.policy=delete")
                ),
            ),
        };
        warnings.add(Reason::new("topic_not_compacted", name, detail, next));
    }
    warnings.finish()
}
