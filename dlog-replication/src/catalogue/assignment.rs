//! Chooses the nodes of new partitions: as the client assigned them, or by placement.

use super::{Catalogue, placement, refuse_placement};
use crate::command::NodeSet;
use crate::outcome::{Rejection, RejectionCode};
use dlog_core::NodeId;
use dlog_core::limits::REPLICAS_PER_PARTITION_MAX;
use std::collections::BTreeSet;

impl Catalogue {
    /// The nodes of each new partition, leaders first.
    pub(super) fn nodes_of_new(
        &self,
        (partitions, replicas): (u32, u32),
        assignment: &[NodeSet],
        avoid: &[u32],
    ) -> Result<Vec<Vec<NodeId>>, Rejection> {
        let sets = if assignment.is_empty() {
            let avoid = avoid.iter().copied().map(NodeId).collect();
            placement::place(self, partitions, replicas, &avoid).map_err(refuse_placement)?
        } else {
            self.check_assignment(assignment, partitions, replicas)?;
            assignment.iter().map(|set| set.nodes.iter().copied().map(NodeId).collect()).collect()
        };
        self.nodes.check_replicas(&sets)?;
        Ok(sets)
    }

    /// Checks a client's assignment for this many new partitions and replicas.
    ///
    /// # Errors
    /// If the numbers differ, a set has a node twice, or a node is unknown or takes no replicas.
    pub fn check_assignment(
        &self,
        assignment: &[NodeSet],
        partitions: u32,
        replicas: u32,
    ) -> Result<(), Rejection> {
        let reject = |message: String| Err(Rejection::new(RejectionCode::InvalidArgument, message));
        if assignment.len() != partitions as usize {
            return reject(format!(
                "{partitions} partitions are new, but {} are assigned",
                assignment.len()
            ));
        }
        if !(1..=REPLICAS_PER_PARTITION_MAX).contains(&replicas) {
            return reject(format!(
                "a partition has 1 to {REPLICAS_PER_PARTITION_MAX} replicas, not {replicas}"
            ));
        }
        for NodeSet { nodes } in assignment {
            if nodes.len() != replicas as usize {
                return reject(format!(
                    "every partition of the topic has {replicas} replicas, not {}",
                    nodes.len()
                ));
            }
            if BTreeSet::from_iter(nodes).len() != nodes.len() {
                return reject(format!("the assignment {nodes:?} has a node twice"));
            }
            for node in nodes {
                match self.nodes.get(NodeId(*node)) {
                    Some(info) if info.takes_replicas() => {}
                    Some(info) => {
                        return reject(format!(
                            "node {} takes no replicas: it is {}",
                            info.name, info.state
                        ));
                    }
                    None => {
                        return reject(format!(
                            "there is no node {}; see `dlog node list`",
                            node.cast_signed()
                        ));
                    }
                }
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::command::{AddPartitions, CommandBody, CreateTopic};
    use crate::outcome::CommandOutcome;
    use crate::support_tests::{apply, cluster, create};
    use dlog_core::TopicId;

    fn sets(sets: &[&[u32]]) -> Vec<NodeSet> {
        sets.iter().map(|nodes| NodeSet { nodes: nodes.to_vec() }).collect()
    }

    #[test]
    fn assigned_partitions_stand_where_the_client_says() {
        let mut catalogue = cluster(&["", "", ""]);
        let create = CreateTopic { assignment: sets(&[&[3, 1], &[3, 2]]), ..create("a", 2, 2) };
        let add = |partitions, assignment| AddPartitions {
            name: "a".into(),
            partitions,
            assignment,
            ..Default::default()
        };
        for body in
            [CommandBody::CreateTopic(create), CommandBody::AddPartitions(add(3, sets(&[&[2, 1]])))]
        {
            apply(&mut catalogue, body);
        }
        apply(&mut catalogue, CommandBody::AddPartitions(add(4, Vec::new())));
        let partitions = Vec::from_iter(catalogue.partitions_of(TopicId(1)));
        for (partition, nodes) in partitions.iter().zip([[3, 1], [3, 2], [2, 1]]) {
            assert_eq!(
                Vec::from_iter(partition.intended.iter().map(|replica| replica.node().0)),
                nodes
            );
            assert_eq!(partition.preferred.node().0, nodes[0]);
        }
        let chosen = Vec::from_iter(partitions.iter().map(|partition| partition.chosen));
        assert_eq!(
            chosen,
            [true, true, true, false],
            "the planner leaves assigned partitions alone"
        );
        assert_eq!(
            Catalogue::load(catalogue.applied(), catalogue.entries()),
            Ok(catalogue.clone())
        );
    }

    #[test]
    fn an_impossible_assignment_creates_nothing() {
        let mut catalogue = cluster(&["", "", ""]);
        for (assignment, says) in [
            (sets(&[&[1, 2]]), "1 are assigned"),
            (sets(&[&[1, 2], &[1]]), "has 2 replicas, not 1"),
            (sets(&[&[1, 2], &[1, 1]]), "twice"),
            (sets(&[&[1, 2], &[1, 4]]), "no node 4"),
        ] {
            let outcome = apply(
                &mut catalogue,
                CommandBody::CreateTopic(CreateTopic { assignment, ..create("a", 2, 2) }),
            );
            assert!(
                matches!(&outcome, CommandOutcome::Rejected(why) if why.message.contains(says)),
                "{outcome:?}"
            );
        }
        assert_eq!(catalogue.topics().count(), 0);
    }
}
