//! Reasons about topics' settings.

use super::{Reason, Reasons};
use crate::catalogue::{Catalogue, TopicInfo};
use crate::level::LEVEL_OF_COMPACTION;

/// Warnings for topics whose compaction waits for an upgrade to be finished. If retention doesn't
/// delete records either, the disk fills up.
pub(super) fn not_compacted(catalogue: &Catalogue) -> Vec<Reason> {
    if catalogue.level() >= LEVEL_OF_COMPACTION {
        return Vec::new();
    }
    let mut warnings = Reasons::default();
    let compacted = |info: &&TopicInfo| info.settings.cleanup_policy().compacts();
    for info in catalogue.topics().filter(compacted) {
        let policy = info.settings.cleanup_policy();
        let effect = if policy.deletes() { "records are deleted by retention alone" } else { "every record is kept" };
        let detail = format!("cleanup.policy is {policy}, but until the upgrade is finished {effect}");
        let next = "see which topics will lose records: dlog cluster finish-upgrade --dry-run";
        warnings.add(Reason::new("topic_not_compacted", info.name.as_str(), detail, next));
    }
    warnings.finish()
}
