//! The coordinators' topic: its partitions are logs with a state machine, which keep consumer
//! groups and their positions. It is made when the first client asks for a coordinator.

use super::topics::CreatePlan;
use super::{Catalogue, refuse_placement};
use crate::catalogue::placement;
use crate::changes::Changes;
use crate::outcome::{CommandOutcome, Rejection};
use dlog_core::limits::{COORDINATOR_TOPIC, COORDINATORS};
use dlog_core::{LogId, LogIndex, Term};
use std::collections::BTreeSet;

impl Catalogue {
    /// Creates the topic, unless it exists.
    pub(super) fn create_coordinators(
        &mut self,
        index: LogIndex,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        if let Some(known) = self.topics.by_name(COORDINATOR_TOPIC) {
            return Ok(CommandOutcome::TopicCreated {
                topic: known.topic,
                partitions: COORDINATORS,
                created: false,
            });
        }
        let plan = CreatePlan::of_coordinators(self.nodes.takers() as u32);
        self.ids.check_topic(0)?;
        let sets = placement::place(self, plan.partitions, plan.replicas, &BTreeSet::new())
            .map_err(refuse_placement)?;
        self.nodes.check_replicas(&sets)?;
        // The logs of this topic have their own range of ids.
        let (topic, _) = self.ids.take_topic(0, changes);
        let replicas = self.nodes.take_replicas(&sets, changes);
        self.topics.create(index, topic, (LogId::FIRST_STATE, Term::ZERO), plan, replicas, changes);
        Ok(CommandOutcome::TopicCreated { topic, partitions: COORDINATORS, created: true })
    }
}

#[cfg(test)]
mod tests {
    use crate::command::{CommandBody, CreateCoordinators, DeleteTopic};
    use crate::outcome::{CommandOutcome, RejectionCode};
    use crate::support_tests::{apply, cluster};
    use dlog_core::limits::{COORDINATOR_TOPIC, COORDINATORS};
    use dlog_core::{LogId, TopicId};

    #[test]
    fn the_coordinators_topic_is_made_once_and_stays() {
        let mut catalogue = cluster(&["", "", "", ""]);
        let next = |created| CommandOutcome::TopicCreated {
            topic: TopicId(1),
            partitions: COORDINATORS,
            created,
        };
        assert_eq!(
            apply(&mut catalogue, CommandBody::CreateCoordinators(CreateCoordinators {})),
            next(true)
        );
        assert_eq!(
            apply(&mut catalogue, CommandBody::CreateCoordinators(CreateCoordinators {})),
            next(false)
        );
        catalogue.assert_invariants();
        let partitions: Vec<_> = catalogue.partitions_of(TopicId(1)).collect();
        assert_eq!(
            (partitions.len() as u32, partitions[0].log),
            (COORDINATORS, LogId::FIRST_STATE)
        );
        assert!(
            partitions
                .iter()
                .all(|partition| partition.intended.len() == 3 && partition.log.has_state())
        );
        let delete = DeleteTopic { name: COORDINATOR_TOPIC.to_owned(), ..DeleteTopic::default() };
        let refused = apply(&mut catalogue, CommandBody::DeleteTopic(delete));
        assert!(
            matches!(refused, CommandOutcome::Rejected(why) if why.code == RejectionCode::InvalidTopicName)
        );
    }
}
