//! Changes the state of a node in the cluster, if that is safe.

use super::{Catalogue, TopicInfo};
use crate::changes::Changes;
use crate::node_state::{NodeState, SetNodeState};
use crate::outcome::{CommandOutcome, Rejection, RejectionCode};
use dlog_core::limits::COORDINATOR_TOPIC;
use dlog_core::text;
use dlog_core::{LogIndex, NodeId};

impl Catalogue {
    pub(super) fn set_node_state(
        &mut self,
        index: LogIndex,
        set: &SetNodeState,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let node = NodeId(set.node);
        let Some(wanted) = NodeState::from_number(set.state) else {
            let message = format!("{} is no state of a node that this version knows", set.state);
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        };
        let now = match self.nodes.ever(node) {
            Some(info) => info.state,
            None => {
                let message = format!("there is no node {node}; see `dlog node list`");
                return Err(Rejection::new(RejectionCode::InvalidArgument, message));
            }
        };
        let done = CommandOutcome::NodeStateSet { node, state: wanted };
        if now == wanted {
            return Ok(done);
        }
        let name = self.node_name(node);
        if set.from.is_some_and(|from| from != now.number()) {
            let message =
                format!("node {name} is {now} by now; look at `dlog node list` and decide anew");
            return Err(Rejection::new(RejectionCode::StaleIntent, message));
        }
        match (now, wanted) {
            (NodeState::Removed, _) => {
                let message = format!(
                    "node {name} doesn't come back: start it as a new one, with an empty data \
                     directory"
                );
                return Err(Rejection::new(RejectionCode::NodeConflict, message));
            }
            (_, NodeState::Active) => {}
            (_, NodeState::Draining) => self.check_drain(node, &name, now)?,
            (_, NodeState::Decommissioning) => self.check_decommission(&name, now)?,
            (_, NodeState::Removed) => self.check_remove(node, &name, set.lost)?,
        }
        self.nodes.set_state(node, wanted, changes);
        if wanted == NodeState::Removed {
            self.metadata.forget(index, node, changes);
        }
        Ok(done)
    }

    fn check_drain(&self, node: NodeId, name: &str, now: NodeState) -> Result<(), Rejection> {
        if now == NodeState::Decommissioning {
            let message = format!(
                "node {name} is being decommissioned, which moves leadership off it too; `{}` \
                 takes that back",
                text::command("dlog node recommission", &[name], "")
            );
            return Err(Rejection::new(RejectionCode::InvalidArgument, message));
        }
        if self.nodes.iter().any(|info| info.node != node && info.may_lead()) {
            Ok(())
        } else {
            let message = format!(
                "without node {name} no node could lead anything; undrain another one first"
            );
            Err(Rejection::new(RejectionCode::Unsafe, message))
        }
    }

    /// Checks that the remaining nodes are enough for the replicas of every topic.
    fn check_decommission(&self, name: &str, now: NodeState) -> Result<(), Rejection> {
        let stay = self.nodes.takers() - usize::from(now.takes_replicas());
        let refuse = |message| Err(Rejection::new(RejectionCode::Unsafe, message));
        if stay == 0 {
            return refuse(format!(
                "node {name} is the last one that holds replicas; start another one first"
            ));
        }
        // The number of replicas of the coordinators' logs follows the number of nodes, so they
        // needn't be checked.
        let is_chosen = |topic: &&TopicInfo| topic.name.as_str() != COORDINATOR_TOPIC;
        match self.topics.iter().filter(is_chosen).find(|topic| topic.replicas as usize > stay) {
            None => Ok(()),
            Some(topic) => refuse(format!(
                "without node {name} there are {stay} nodes for replicas, and topic {} has {}; \
                 start another node first, or lower that number with `dlog topic alter --replicas`",
                topic.name, topic.replicas
            )),
        }
    }

    /// A node that still holds replicas is removed only if it is lost.
    fn check_remove(&self, node: NodeId, name: &str, lost: bool) -> Result<(), Rejection> {
        let refuse = |message| Err(Rejection::new(RejectionCode::Unsafe, message));
        if self.nodes.iter().len() == 1 || self.metadata.intended == [node] {
            return refuse(format!(
                "the cluster would be lost with node {name}: nobody else keeps its metadata"
            ));
        }
        let holds = self
            .topics
            .partitions()
            .filter(|partition| partition.holder_on(node).is_some())
            .count();
        if !lost && (holds > 0 || self.metadata.intended.contains(&node)) {
            return refuse(format!(
                "node {name} still holds {holds} replicas, or votes in the metadata group"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
#[path = "node_states_tests.rs"]
mod tests;
