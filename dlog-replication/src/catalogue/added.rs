//! Adds partitions to an existing topic. Their logs get new ids, which don't follow those of the
//! topic's first partitions.

use super::Catalogue;
use super::topics::Topics;
use crate::changes::Changes;
use crate::command::AddPartitions;
use crate::outcome::{CommandOutcome, Rejection, RejectionCode};
use dlog_core::limits::{PARTITIONS_MAX, PARTITIONS_PER_TOPIC_MAX};
use dlog_core::{LogIndex, LogKind, PartitionIndex};

/// Checks that a topic may have `partitions` partitions, of which `new` are new.
pub(super) fn check_partitions(
    partitions: u32,
    new: u32,
    topics: &Topics,
) -> Result<(), Rejection> {
    if partitions > PARTITIONS_PER_TOPIC_MAX {
        let message = format!(
            "{partitions} partitions are too many; allowed are 1 to {PARTITIONS_PER_TOPIC_MAX}"
        );
        return Err(Rejection::new(RejectionCode::InvalidArgument, message));
    }
    if topics.partitions().len() as u64 + u64::from(new) > u64::from(PARTITIONS_MAX) {
        let message = format!(
            "the cluster would have more than {PARTITIONS_MAX} partitions; delete topics first"
        );
        return Err(Rejection::new(RejectionCode::LimitReached, message));
    }
    Ok(())
}

impl Catalogue {
    /// Places the new partitions like those of a new topic. If the topic already has this number of
    /// partitions, the command succeeds without a change.
    pub(super) fn add_partitions(
        &mut self,
        index: LogIndex,
        add: &AddPartitions,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let info = self.topics.find(&add.namespace, &add.name, add.topic)?;
        let topic = info.topic;
        let before = info.partitions;
        let replicas = info.replicas;
        if info.first_log.kind() == LogKind::Coordinator {
            let message = format!(
                "the topic {} keeps consumer groups: its partitions stay as many",
                info.name
            );
            return Err(Rejection::new(RejectionCode::InvalidTopicName, message));
        }
        let Some(new) = add.partitions.checked_sub(before) else {
            let message = format!(
                "the topic {} has {before} partitions, and there can only be more: partitions \
                 can't be removed",
                info.name
            );
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        };
        if new > 0 && info.settings.partitioner().is_some() {
            let message = format!(
                "{} is a table, and would lose its keys with more partitions; copy it to a new \
                 table",
                info.name
            );
            return Err(Rejection::new(RejectionCode::Unsafe, message));
        }
        if new > 0 {
            check_partitions(add.partitions, new, &self.topics)?;
            self.ids.check_topic(new)?;
            let sets = self.nodes_of_new((new, replicas), &add.assignment, &add.avoid)?;
            let logs = (self.ids.take_logs(new, changes), self.ids.first_term());
            let replicas = self.nodes.take_replicas(&sets, changes);
            self.topics.set_partitions(topic, add.partitions, changes);
            let chosen = !add.assignment.is_empty();
            self.topics.place(
                index,
                (topic, PartitionIndex(before)),
                logs,
                replicas,
                chosen,
                changes,
            );
        }
        Ok(CommandOutcome::PartitionsAdded { topic, before })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{CommandBody, DeleteTopic};
    use crate::reconcile::{LocalAction, plan};
    use crate::support_tests::{apply, cluster, create_topic, delete};
    use dlog_core::{LogId, NodeId, Term, TopicId};
    use std::collections::BTreeSet;

    fn add(catalogue: &mut Catalogue, name: &str, partitions: u32) -> CommandOutcome {
        let body = CommandBody::AddPartitions(AddPartitions {
            name: name.into(),
            partitions,
            ..Default::default()
        });
        let outcome = apply(catalogue, body);
        assert_eq!(
            Catalogue::load(catalogue.applied(), catalogue.entries()),
            Ok(catalogue.clone())
        );
        outcome
    }

    #[test]
    fn a_topic_gets_more_partitions_and_keeps_those_that_it_has() {
        let mut catalogue = cluster(&["", "", ""]);
        create_topic(&mut catalogue, "a", 2, 2);
        create_topic(&mut catalogue, "b", 1, 1);
        let before: Vec<_> = catalogue.partitions_of(TopicId(1)).cloned().collect();
        assert_eq!(
            add(&mut catalogue, "a", 4),
            CommandOutcome::PartitionsAdded { topic: TopicId(1), before: 2 }
        );
        let added_at = catalogue.applied();
        let now: Vec<_> = catalogue.partitions_of(TopicId(1)).cloned().collect();
        assert_eq!((&now[..2], now.len()), (&before[..], 4));
        assert_eq!(now.iter().map(|info| info.log.0).collect::<Vec<_>>(), [1, 2, 4, 5], "3 is b's");
        assert!(now[2..].iter().all(|info| info.intended.len() == 2 && info.intent == added_at));
        let leaders: BTreeSet<NodeId> = now[2..].iter().map(|info| info.preferred.node()).collect();
        assert_eq!(leaders.len(), 2, "they are spread like those of a new topic");
        assert_eq!(
            add(&mut catalogue, "a", 4),
            CommandOutcome::PartitionsAdded { topic: TopicId(1), before: 4 }
        );
        assert_eq!(catalogue.partitions_of(TopicId(1)).count(), 4);
        // A replica of such a log starts from the members that this one began with.
        let node = now[3].preferred.node();
        let actions = plan(&catalogue, node, &[], &BTreeSet::new());
        let created = actions.iter().find_map(|action| match action {
            LocalAction::Start(start) if start.log == LogId(5) => Some(start.created),
            _ => None,
        });
        assert_eq!(created, Some(added_at));
    }

    #[test]
    fn partitions_are_never_fewer_nor_too_many() {
        let mut catalogue = cluster(&[""]);
        create_topic(&mut catalogue, "a", 3, 1);
        let mut refused = |name: &str, partitions| match add(&mut catalogue, name, partitions) {
            CommandOutcome::Rejected(why) => why.code,
            done => panic!("{done:?}"),
        };
        assert_eq!(refused("a", 2), RejectionCode::InvalidArgument);
        assert_eq!(refused("a", u32::MAX), RejectionCode::InvalidArgument);
        assert_eq!(refused("b", 4), RejectionCode::UnknownTopic);
    }

    #[test]
    fn all_logs_of_a_topic_go_with_it() {
        let mut catalogue = cluster(&[""]);
        create_topic(&mut catalogue, "a", 1, 1);
        create_topic(&mut catalogue, "b", 1, 1);
        add(&mut catalogue, "a", 3);
        apply(
            &mut catalogue,
            CommandBody::DeleteTopic(DeleteTopic { greatest_term: 1, ..delete("a") }),
        );
        let gone: Vec<u64> = (1..=4).filter(|log| catalogue.was_deleted(LogId(*log))).collect();
        assert_eq!(gone, [1, 3, 4], "2 is b's");
        add(&mut catalogue, "b", 2);
        let added = catalogue.partition(TopicId(2), PartitionIndex(1)).expect("added");
        assert_eq!(
            (added.log, added.first_term),
            (LogId(5), Term(65)),
            "it begins where all new logs do"
        );
    }
}
