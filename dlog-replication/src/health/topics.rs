//! Reasons about topics' settings and their number of replicas.

use super::{Reason, Reasons};
use crate::catalogue::{Catalogue, REPLICAS_DEFAULT};
use dlog_core::text;

/// Warnings for topics with one replica, once the cluster has enough nodes to survive the loss of
/// one. Two nodes aren't enough, since two replicas need both.
pub(super) fn single_replica(catalogue: &Catalogue) -> Vec<Reason> {
    if catalogue.replicas_default() < REPLICAS_DEFAULT {
        return Vec::new();
    }
    let flags = format!("--replicas {REPLICAS_DEFAULT} --wait");
    let mut warnings = Reasons::default();
    for info in catalogue.topics().filter(|info| catalogue.replicas_wanted(info) == 1) {
        let detail = "it has one replica: a partition stops with its node, and is lost with that \
                      node's disk";
        let next = text::command("dlog topic alter", &[info.name.as_str()], &flags);
        warnings.add(Reason::new("topic_single_replica", info.name.as_str(), detail, next));
    }
    warnings.finish()
}

/// Warnings for settings that were stored before they had an effect.
pub(super) fn inactive_settings(catalogue: &Catalogue) -> Vec<Reason> {
    let mut warnings = Reasons::default();
    for info in catalogue.topics() {
        for (name, value) in info.settings.inactive() {
            let detail = format!(
                "{name}={value} isn't applied, because it was set before the upgrade to 0.6"
            );
            let again = text::command(
                "dlog topic alter",
                &[info.name.as_str()],
                &format!("--config {name}={value}"),
            );
            let next = format!("set it again if its readers can take such batches: {again}");
            warnings.add(Reason::new("topic_setting_inactive", info.name.as_str(), detail, next));
        }
    }
    warnings.finish()
}

/// Warnings for topics whose compaction waits for the operator.
pub(super) fn not_compacted(catalogue: &Catalogue) -> Vec<Reason> {
    let mut warnings = Reasons::default();
    for name in catalogue.topics_awaiting_compaction() {
        let detail = "its cleanup.policy compacts, but it was never compacted";
        let next = "see which topics will lose records: dlog cluster finish-upgrade --dry-run";
        warnings.add(Reason::new("topic_not_compacted", &name, detail, next));
    }
    warnings.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{CommandBody, CreateCoordinators};
    use crate::support_tests::{apply, change_replicas, cluster, create_topic, register};

    #[test]
    fn a_cluster_that_grew_names_its_topics_with_one_replica() {
        let mut catalogue = cluster(&[""]);
        create_topic(&mut catalogue, "a", 2, 0);
        apply(&mut catalogue, CommandBody::CreateCoordinators(CreateCoordinators {}));
        let told = |catalogue: &Catalogue| {
            Vec::from_iter(single_replica(catalogue).into_iter().map(|one| one.next))
        };
        for node in 2..=3 {
            assert!(told(&catalogue).is_empty(), "no more replicas would help");
            apply(&mut catalogue, CommandBody::RegisterNode(register(node, "")));
        }
        assert_eq!(told(&catalogue), ["dlog topic alter a --replicas 3 --wait"]);
        apply(&mut catalogue, change_replicas("a", 3));
        assert!(told(&catalogue).is_empty());
    }
}
