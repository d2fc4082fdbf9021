//! How many replicas the partitions of a topic should have. The catalogue only stores the number;
//! the planner adds and removes the replicas.

use super::placement::PlacementError;
use super::{Catalogue, REPLICAS_DEFAULT, TopicInfo, refuse_placement};
use crate::outcome::{Rejection, RejectionCode};
use dlog_core::LogKind;
use dlog_core::limits::REPLICAS_PER_PARTITION_MAX;

impl Catalogue {
    /// The number of replicas that each partition of a topic should have. For the coordinators'
    /// logs it follows the number of nodes. Otherwise a cluster that began with one node would keep
    /// the state of all consumer groups on that node alone, and five nodes wouldn't survive the
    /// loss of two.
    pub fn replicas_wanted(&self, topic: &TopicInfo) -> u32 {
        match topic.first_log.kind() {
            LogKind::Coordinator if self.nodes.takers() >= 5 => 5,
            LogKind::Coordinator => self.replicas_default(),
            _ => topic.replicas,
        }
    }

    /// The number of replicas of a new topic, unless its creator chooses one.
    pub fn replicas_default(&self) -> u32 {
        (self.nodes.takers() as u32).clamp(1, REPLICAS_DEFAULT)
    }

    /// Checks that a topic may have this many replicas from now on.
    pub(super) fn check_replicas(&self, topic: &TopicInfo, replicas: u32) -> Result<(), Rejection> {
        if topic.first_log.kind() == LogKind::Coordinator {
            let message = format!(
                "the topic {} keeps consumer groups: its replicas follow the number of nodes",
                topic.name
            );
            return Err(Rejection::new(RejectionCode::InvalidTopicName, message));
        }
        if replicas > REPLICAS_PER_PARTITION_MAX {
            let message = format!(
                "{replicas} replicas are too many; allowed are 1 to {REPLICAS_PER_PARTITION_MAX}"
            );
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        }
        // A cluster that has lost nodes may have too few even for a lower number.
        let nodes = self.nodes.takers() as u32;
        if replicas > topic.replicas && replicas > nodes {
            Err(refuse_placement(PlacementError::NotEnoughNodes { replicas, nodes }))
        } else {
            Ok(())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{AddPartitions, CommandBody, CreateCoordinators};
    use crate::outcome::CommandOutcome;
    use crate::support_tests::{apply, change_replicas, cluster, create_topic, register};
    use dlog_core::TopicId;
    use dlog_core::limits::COORDINATOR_TOPIC;

    #[test]
    fn a_new_number_is_stored_and_holds_for_added_partitions() {
        let mut catalogue = cluster(&["", "", ""]);
        create_topic(&mut catalogue, "a", 1, 1);
        apply(&mut catalogue, change_replicas("a", 3));
        let add = AddPartitions { name: "a".into(), partitions: 2, ..AddPartitions::default() };
        apply(&mut catalogue, CommandBody::AddPartitions(add));
        let sizes =
            Vec::from_iter(catalogue.partitions_of(TopicId(1)).map(|info| info.intended.len()));
        assert_eq!(sizes, [1, 3], "the first is left to the planner");
        assert_eq!(
            Catalogue::load(catalogue.applied(), catalogue.entries()),
            Ok(catalogue.clone())
        );
    }

    #[test]
    fn an_impossible_number_changes_nothing() {
        let mut catalogue = cluster(&["", ""]);
        create_topic(&mut catalogue, "a", 1, 1);
        apply(&mut catalogue, CommandBody::CreateCoordinators(CreateCoordinators {}));
        for (name, replicas, code) in [
            ("a", 3, RejectionCode::NotEnoughNodes),
            ("a", u32::MAX, RejectionCode::InvalidArgument),
            ("b", 2, RejectionCode::UnknownTopic),
            (COORDINATOR_TOPIC, 1, RejectionCode::InvalidTopicName),
        ] {
            let outcome = apply(&mut catalogue, change_replicas(name, replicas));
            assert!(
                matches!(&outcome, CommandOutcome::Rejected(why) if why.code == code),
                "{outcome:?}"
            );
        }
        let wanted = |known: &Catalogue| {
            Vec::from_iter(known.topics().map(|info| known.replicas_wanted(info)))
        };
        assert_eq!(wanted(&catalogue), [1, 2]);
        apply(&mut catalogue, CommandBody::RegisterNode(register(3, "")));
        assert_eq!(wanted(&catalogue), [1, 3], "only the coordinators follow the nodes");
    }
}
