//! The catalogue: the nodes, topics and partitions of the cluster. It is the state machine of group
//! 0.
//!
//! Every node applies the same commands in the same order, and so has the same catalogue. Applying
//! a command is deterministic, and never panics, whatever bytes the command has. It changes the
//! catalogue in memory and returns the changed keys. The state store writes them together with the
//! applied index, and a restart loads the same catalogue from them.

mod added;
mod assignment;
mod audit;
mod coordinators;
mod copies;
mod defaults;
mod deleted;
mod deleted_tiered;
mod ids;
pub mod load;
mod node_states;
mod nodes;
pub mod placement;
mod protection;
pub mod recovery;
mod replicas;
mod requests;
mod resets;
mod sessions;
pub(crate) mod state;
mod storing;
mod tiering;
mod topics;
mod voters;

pub use crate::changes::StateChange;
pub use crate::command::AuditEntry;
pub use copies::CopyInfo;
pub use deleted_tiered::DeletedObjects;
pub use ids::PRODUCER_IDS_MAX;
pub use nodes::{CLIENT_LISTENERS_MAX, DIRECTORY_ID_BYTES, NodeInfo};
pub use requests::REQUESTS_MAX;
pub use storing::LoadError;
pub use topics::{NAMESPACE_DEFAULT, PartitionInfo, REPLICAS_DEFAULT, TopicInfo};
pub use voters::MetadataVoters;

use crate::access::{Access, ChangeAccess};
use crate::changes::Changes;
use crate::command::{
    AdmitNode, AlterTopic, Command, CommandBody, CommandId, DeleteTopic, FoundCluster, SetReplicas,
};
use crate::level::LEVEL_OF_CERTIFICATE_USERS;
use crate::level::past;
use crate::node_state::NodeState;
use crate::outcome::{CommandOutcome, Rejection, RejectionCode};
use audit::Audit;
use copies::Copies;
pub use defaults::TopicDefaults;
use deleted::DeletedLogs;
use deleted_tiered::DeletedTiered;
use dlog_core::limits::voter_count;
use dlog_core::racks::{RackNode, Racks};
use dlog_core::{
    Frame, FrameKind, LogId, LogIndex, NodeId, PartitionIndex, ReplicaId, Term, TopicId,
};
use ids::Ids;
use nodes::Nodes;
use nodes::admission::Admission;
use placement::PlacementError;
use requests::Requests;
use sessions::Sessions;
use state::{ClusterValue, Key, LevelValue};
use std::collections::BTreeSet;
use std::sync::Arc;
use topics::Topics;
use topics::intents::Arranger;

/// The result of applying one command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The outcome for the sender.
    pub outcome: CommandOutcome,
    /// The changed keys in order, each once. They must be written atomically with the applied
    /// index.
    pub changes: Vec<StateChange>,
}

/// A key of the state store with its new value; `None` if the key is deleted.
pub type KeyChange = (Vec<u8>, Option<Vec<u8>>);

/// The catalogue: nodes, topics and placement, as of one index of group 0.
///
/// Invariants, checked by [`assert_invariants`](Self::assert_invariants) and, when it is loaded, as
/// errors: every partition has its topic and every topic all its partitions; the replicas of a
/// partition are on distinct known nodes; no id was assigned twice, and each id is lower than the
/// next one to assign; names of nodes and topics are unique.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Catalogue {
    applied: LogIndex,
    cluster: Option<[u8; 16]>,
    level: u32,
    tier_store: Option<u128>,
    metadata: MetadataVoters,
    nodes: Nodes,
    topics: Topics,
    deleted: DeletedLogs,
    deleted_tiered: DeletedTiered,
    copies: Copies,
    sessions: Sessions,
    defaults: Option<TopicDefaults>,
    ids: Ids,
    requests: Requests,
    access: Arc<Access>,
    audit: Audit,
}

impl Catalogue {
    /// The catalogue before the first command.
    pub fn new() -> Catalogue {
        Catalogue::default()
    }

    /// Applies the commands in committed frames of group 0 whose index is above `before`. Returns
    /// the changes for the state store and the index of the last frame; `None` if all frames were
    /// applied before.
    pub fn apply_frames(
        &mut self,
        before: LogIndex,
        frames: &[Frame],
    ) -> Option<(LogIndex, Vec<KeyChange>)> {
        let last = frames.last().map(|frame| frame.index).filter(|last| *last > before)?;
        let mut changes = Vec::new();
        for frame in
            frames.iter().filter(|frame| frame.index > before && frame.kind == FrameKind::Command)
        {
            let applied = self.apply(frame.index, &frame.payload);
            changes.extend(applied.changes.into_iter().map(|change| (change.key, change.value)));
        }
        Some((last, changes))
    }

    /// Applies the command at `index`. A command that can't be read or isn't allowed changes
    /// nothing but the applied index (and, if it has an id, the table of recent commands, so that
    /// its retry gets the same answer). An index at or below the applied one is answered with
    /// [`RejectionCode::AlreadyApplied`] and changes nothing.
    pub fn apply(&mut self, index: LogIndex, command: &[u8]) -> Applied {
        if index <= self.applied {
            let message =
                format!("index {index} was applied before: the catalogue is at {}", self.applied);
            return rejected(Rejection::new(RejectionCode::AlreadyApplied, message));
        }
        self.applied = index;
        let command = match Command::decode(command) {
            Ok(command) => command,
            Err(rejection) => return rejected(rejection),
        };
        if let Some(outcome) = self.requests.outcome(command.id) {
            return Applied { outcome: outcome.clone(), changes: Vec::new() };
        }
        let mut changes = Changes::default();
        let outcome = match self.execute(index, &command.body, &mut changes) {
            Ok(outcome) => outcome,
            Err(rejection) => CommandOutcome::Rejected(rejection),
        };
        if let Some(entry) = command.audit
            && (!changes.is_empty() || outcome == CommandOutcome::ChangeNoted)
        {
            self.audit.insert(index, entry, &mut changes);
        }
        self.requests.insert(index, command.id, outcome.clone(), &mut changes);
        Applied { outcome, changes: changes.finish() }
    }

    /// The outcome of a recent command; `None` if it was never applied, or if more than
    /// [`REQUESTS_MAX`] other commands were applied since.
    pub fn outcome(&self, id: CommandId) -> Option<&CommandOutcome> {
        self.requests.outcome(id)
    }

    /// Advances the applied index over an entry that isn't a command, such as a no-op. A lower
    /// index has no effect.
    pub fn skip(&mut self, index: LogIndex) {
        self.applied = self.applied.max(index);
    }

    /// Each arm finishes all checks before its first change, so that a rejected command changes
    /// nothing.
    fn execute(
        &mut self,
        index: LogIndex,
        body: &CommandBody,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        match body {
            CommandBody::FoundCluster(found) => self.found(index, found, changes),
            CommandBody::RegisterNode(register) => {
                self.nodes.register(register, self.cluster.is_some(), changes)
            }
            CommandBody::CreateTopic(create) => {
                let create = &self.with_defaults(create);
                let Some(plan) =
                    topics::check_create(create, self.level, &self.topics, &self.nodes)?
                else {
                    return Ok(self.topics.existing(create));
                };
                self.ids.check_topic(plan.partitions)?;
                let sets = self.nodes_of_new(
                    (plan.partitions, plan.replicas),
                    &create.assignment,
                    &create.avoid,
                )?;
                self.check_store(&plan.settings)?;
                self.ids.scatter_topics(create.id_seed);
                let (topic, first_log) = self.ids.take_topic(plan.partitions, changes);
                let replicas = self.nodes.take_replicas(&sets, changes);
                self.topics.create(
                    index,
                    topic,
                    (first_log, self.ids.first_term()),
                    plan,
                    replicas,
                    changes,
                );
                self.note_creation(topic, changes);
                Ok(CommandOutcome::TopicCreated {
                    topic,
                    partitions: sets.len() as u32,
                    created: true,
                })
            }
            CommandBody::DeleteTopic(delete) => self.delete_topic(index, delete, changes),
            CommandBody::AddPartitions(add) => self.add_partitions(index, add, changes),
            CommandBody::AlterTopic(alter) => self.alter_topic(alter, changes),
            CommandBody::AllocateProducerIds(allocate) => {
                let seed = if self.level >= past::RANDOM_PRODUCERS { self.cluster } else { None };
                self.ids.allocate_producers(allocate, seed, changes)
            }
            CommandBody::PreferLeader(prefer) => self.topics.prefer(prefer, changes),
            CommandBody::SetReplicas(set) => self.arrange(index, set, Arranger::Operator, changes),
            CommandBody::Rearrange(set) => {
                let topic = set.topic;
                let partition = set.partition;
                let intent = set.intent;
                let set = SetReplicas { topic, partition, nodes: set.nodes.clone(), intent };
                self.arrange(index, &set, Arranger::Planner, changes)
            }
            CommandBody::SetNodeState(set) => self.set_node_state(index, set, changes),
            CommandBody::ConfirmReplicas(confirm) if confirm.log == LogId::GROUP_ZERO.0 => {
                self.metadata.confirm(confirm, changes)
            }
            CommandBody::ConfirmReplicas(confirm) => self.topics.confirm_replicas(confirm, changes),
            CommandBody::SetMetadataVoters(set) => {
                self.metadata.set(index, set, &self.nodes, changes)
            }
            CommandBody::AdmitNode(admit) => self.admit(index, admit, changes),
            CommandBody::CreateCoordinators(_) => self.create_coordinators(index, changes),
            CommandBody::ChangeAccess(change) => self.change_access(change, changes),
            CommandBody::SetTierStore(set) => self.set_tier_store(set, changes),
            CommandBody::NoteCopies(notes) => Ok(self.note_copies(notes, changes)),
            CommandBody::SetGroupSession(set) => self.set_group_session(set, changes),
            CommandBody::SetTopicDefaults(set) => self.set_topic_defaults(set, changes),
            CommandBody::NoteChange(_) => Ok(CommandOutcome::ChangeNoted),
            CommandBody::RaiseLevel(raise) => {
                self.raise_level(raise.level, changes);
                Ok(CommandOutcome::LevelRaised { level: self.level })
            }
        }
    }

    fn change_access(
        &mut self,
        change: &ChangeAccess,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        self.access = Arc::new(self.access.changed(change, self.level, changes)?);
        Ok(CommandOutcome::AccessChanged { version: self.access.version() })
    }

    fn delete_topic(
        &mut self,
        index: LogIndex,
        delete: &DeleteTopic,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let topic = self.topics.check_delete(delete)?;
        let info = self.topic(topic).cloned();
        info.iter().try_for_each(|info| info.check_unprotected("it can't be deleted"))?;
        let logs = self.topics.delete(topic, changes);
        if let Some(info) = info {
            self.note_deletion(&info, changes);
            if info.was_tiered && self.level >= past::DELETED_TOPICS {
                self.deleted_tiered.insert(index, &info, &logs, changes);
            }
        }
        logs.into_iter().for_each(|run| self.deleted.insert(run, index, changes));
        self.ids.begin_above(Term(delete.greatest_term), changes);
        Ok(CommandOutcome::TopicDeleted { topic })
    }

    fn alter_topic(
        &mut self,
        alter: &AlterTopic,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let (info, settings) = self.topics.check_alter(alter, self.level)?;
        info.check_keeps_records(&settings)?;
        let mut altered = info.with_settings(settings, self.level)?;
        if alter.replicas != 0 {
            self.check_replicas(info, alter.replicas)?;
            altered.replicas = alter.replicas;
        }
        self.check_store(&altered.settings)?;
        let topic = altered.topic;
        self.note_alteration(&altered, changes);
        self.topics.replace(altered, changes);
        Ok(CommandOutcome::TopicAltered { topic })
    }

    fn raise_level(&mut self, level: u32, changes: &mut Changes) {
        if level > self.level {
            if (self.level + 1..=level).contains(&past::DELETED_TOPICS)
                && self.ids.next_log() > LogId(1)
            {
                self.deleted_tiered.first_log = self.ids.next_log();
            }
            if (self.level + 1..=level).contains(&LEVEL_OF_CERTIFICATE_USERS) {
                // A certificate may be the only login of these users.
                let (allow_certificates, _) = self.access.role_holders_by_login();
                let change = ChangeAccess { allow_certificates, ..ChangeAccess::default() };
                self.change_access(&change, changes).expect("the users exist");
            }
            self.level = level;
            changes.put(
                Key::Level,
                &LevelValue { level, first_recorded_log: self.deleted_tiered.first_log.0 },
            );
        }
    }

    fn admit(
        &mut self,
        index: LogIndex,
        admit: &AdmitNode,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let node = match self.nodes.check_admit(admit, self.cluster.is_some())? {
            Admission::Known(node) => node,
            Admission::New(joining) => {
                let node = self.nodes.admit(admit, &joining, changes);
                self.metadata.follow(index, changes);
                node
            }
        };
        Ok(CommandOutcome::NodeRegistered { node })
    }

    /// Sets the nodes that should hold a partition.
    fn arrange(
        &mut self,
        index: LogIndex,
        set: &SetReplicas,
        by: Arranger,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let outcome = match self.topics.check_set_replicas(set, &self.nodes)? {
            None => self.topics.intended_already(set),
            Some(plan) => {
                let sets = [plan.fresh.clone()];
                self.nodes.check_replicas(&sets)?;
                let fresh = self.nodes.take_replicas(&sets, changes).concat();
                self.topics.set_replicas(index, &plan, &fresh, changes)
            }
        };
        self.topics.arranged(set, by, changes);
        Ok(outcome)
    }

    fn found(
        &mut self,
        index: LogIndex,
        found: &FoundCluster,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let Ok(cluster) = <[u8; 16]>::try_from(found.cluster.as_slice()) else {
            return Err(Rejection::new(RejectionCode::Malformed, "a cluster id has 16 bytes"));
        };
        match self.cluster {
            Some(known) if known == cluster => return Ok(CommandOutcome::ClusterFounded),
            Some(_) => {
                let message = "the cluster was founded with another bootstrap set; this node \
                               belongs to another cluster";
                return Err(Rejection::new(RejectionCode::ClusterConflict, message));
            }
            None => {}
        }
        self.nodes.found(&found.members, changes)?;
        let nodes: Vec<NodeId> = self.nodes.iter().map(|info| info.node).collect();
        let voters = nodes.iter().copied().take(voter_count(nodes.len())).collect();
        self.metadata.found(index, voters, changes);
        self.raise_level(found.level, changes);
        if found.closed {
            self.change_access(
                &ChangeAccess { closed: Some(true), ..ChangeAccess::default() },
                changes,
            )?;
        }
        self.cluster = Some(cluster);
        changes.put(Key::Cluster, &ClusterValue { cluster: cluster.to_vec() });
        Ok(CommandOutcome::ClusterFounded)
    }

    /// The index of the last entry that was applied or skipped.
    pub fn applied(&self) -> LogIndex {
        self.applied
    }

    /// The cluster id; `None` before [`FoundCluster`] was applied.
    pub fn cluster(&self) -> Option<[u8; 16]> {
        self.cluster
    }

    /// The level that every node supports (`level.rs`).
    pub fn level(&self) -> u32 {
        self.level
    }

    /// Who may use the cluster.
    pub fn access(&self) -> &Arc<Access> {
        &self.access
    }

    /// The newest changes that clients asked for, each with its index, the oldest first.
    pub fn audit(&self) -> impl Iterator<Item = (LogIndex, &AuditEntry)> {
        self.audit.iter()
    }

    /// The intended voters of group 0.
    pub fn metadata_voters(&self) -> &MetadataVoters {
        &self.metadata
    }

    /// All nodes, by id, without those that were removed.
    pub fn nodes(&self) -> impl ExactSizeIterator<Item = &NodeInfo> {
        self.nodes.iter()
    }

    /// The node with this id.
    pub fn node(&self, node: NodeId) -> Option<&NodeInfo> {
        self.nodes.get(node)
    }

    /// The node with this name.
    pub fn node_by_name(&self, name: &str) -> Option<&NodeInfo> {
        self.nodes.by_name(name)
    }

    /// The nodes that were removed, by id.
    pub fn removed_nodes(&self) -> impl Iterator<Item = &NodeInfo> {
        self.nodes.removed()
    }

    /// Whether the node was removed.
    pub fn was_removed(&self, node: NodeId) -> bool {
        self.nodes.ever(node).is_some_and(|info| info.state == NodeState::Removed)
    }

    /// The node's state. An unknown node counts as removed.
    pub fn node_state(&self, node: NodeId) -> NodeState {
        self.node(node).map_or(NodeState::Removed, |info| info.state)
    }

    /// Whether replicas may be placed on the node.
    pub fn takes_replicas(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(NodeInfo::takes_replicas)
    }

    /// The nodes with their racks.
    pub fn racks(&self) -> Racks {
        let node = |info: &NodeInfo| RackNode {
            rack: info.rack.clone(),
            takes_replicas: info.takes_replicas(),
        };
        self.nodes().map(|info| (info.node, node(info))).collect()
    }

    /// Whether the node may lead partitions.
    pub fn may_lead(&self, node: NodeId) -> bool {
        self.node(node).is_some_and(NodeInfo::may_lead)
    }

    /// The node's name for messages, or its number if the node is unknown. The name of a removed
    /// node is marked as such, since another node may have the same name.
    pub fn node_name(&self, node: NodeId) -> String {
        match self.nodes.ever(node) {
            Some(info) if info.state == NodeState::Removed => format!("{} (removed)", info.name),
            Some(info) => info.name.clone(),
            None => format!("node {node}"),
        }
    }

    /// All topics, by id.
    pub fn topics(&self) -> impl ExactSizeIterator<Item = &TopicInfo> {
        self.topics.iter()
    }

    /// The topic with this id.
    pub fn topic(&self, topic: TopicId) -> Option<&TopicInfo> {
        self.topics.get(topic)
    }

    /// The topic with this name in the default namespace.
    pub fn topic_by_name(&self, name: &str) -> Option<&TopicInfo> {
        self.topics.by_name(name)
    }

    /// Whether the topic with this id was deleted, or the id was skipped. `false` for an id that a
    /// later topic may still get.
    pub fn was_topic_deleted(&self, topic: TopicId) -> bool {
        topic < self.ids.next_topic() && self.topics.get(topic).is_none()
    }

    /// One partition.
    pub fn partition(&self, topic: TopicId, index: PartitionIndex) -> Option<&PartitionInfo> {
        self.topics.partition(topic, index)
    }

    /// The partition with this log.
    pub fn partition_of_log(&self, log: LogId) -> Option<&PartitionInfo> {
        self.topics.partition_of_log(log)
    }

    /// All partitions of a topic, in order; none if the topic isn't known.
    pub fn partitions_of(&self, topic: TopicId) -> impl Iterator<Item = &PartitionInfo> {
        self.topics.partitions_of(topic)
    }

    /// All partitions, by topic id and number.
    pub fn partitions(&self) -> impl ExactSizeIterator<Item = &PartitionInfo> {
        self.topics.partitions()
    }

    /// The replicas that a node must hold, with their partitions. These are the intended replicas,
    /// and until the intent is confirmed, also those of the last confirmed set.
    pub fn replicas_on(&self, node: NodeId) -> impl Iterator<Item = (ReplicaId, &PartitionInfo)> {
        self.topics.replicas_on(node)
    }

    /// The partitions that another catalogue has otherwise, or with other settings, or that only
    /// one of the two has.
    pub(crate) fn partitions_changed_since(
        &self,
        before: &Catalogue,
    ) -> BTreeSet<(TopicId, PartitionIndex)> {
        self.topics.changed_since(&before.topics)
    }

    /// The number of [`Catalogue::replicas_on`].
    pub fn replica_count(&self, node: NodeId) -> u64 {
        self.topics.replica_count(node)
    }

    /// The greatest group 0 index at which a topic was deleted in the run of log ids that `log`
    /// belongs to; `None` if this catalogue doesn't know that `log`'s topic was deleted.
    pub fn deleted_at(&self, log: LogId) -> Option<LogIndex> {
        self.deleted.deleted_at(log)
    }

    /// Whether the topic of `log` was deleted.
    pub fn was_deleted(&self, log: LogId) -> bool {
        self.deleted_at(log).is_some()
    }

    /// Panics unless the invariants hold.
    pub fn assert_invariants(&self) {
        if let Err(reason) = self.check() {
            panic!("the catalogue is inconsistent: {reason}");
        }
    }

    fn check(&self) -> Result<(), String> {
        self.nodes.check()?;
        self.access.check()?;
        self.metadata.check(&self.nodes, self.applied)?;
        self.topics.check(&self.nodes, &self.ids, self.applied)?;
        self.deleted.check(&self.topics, &self.ids, self.applied)?;
        self.check_tiering()?;
        self.requests.check(self.applied)
    }
}

fn rejected(rejection: Rejection) -> Applied {
    Applied { outcome: CommandOutcome::Rejected(rejection), changes: Vec::new() }
}

fn refuse_placement(error: PlacementError) -> Rejection {
    let code = match error {
        PlacementError::NotEnoughNodes { .. } => RejectionCode::NotEnoughNodes,
        PlacementError::NoReplicas => RejectionCode::InvalidArgument,
    };
    Rejection::new(code, error.to_string())
}

#[cfg(test)]
mod tests;
