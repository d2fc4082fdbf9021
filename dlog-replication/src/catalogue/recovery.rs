//! [`Catalogue::recovered`]: the catalogue of a cluster that goes on without its lost nodes. It has
//! no field above its level, so every version that knows the cluster's level can start from it.

use super::state::{Key, MetadataValue, NodeValue, PartitionValue};
use super::{AuditEntry, Catalogue, LoadError, PartitionInfo};
use crate::changes::{Changes, StateKey};
use crate::level::past;
use crate::node_state::NodeState;
use dlog_core::limits::voter_count;
use dlog_core::recovery_gaps::RecoveryGaps;
use dlog_core::{LogId, LogIndex, NodeId, ReplicaId, Term};
use prost::Message;
use std::collections::BTreeMap;
use std::ops::Range;

/// How many ids of topics, logs and replicas are left out, since lost nodes may have given them.
pub const SKIPPED_IDS: u32 = 1 << 20;
/// How many terms are left out, since lost nodes may have held further elections.
pub const SKIPPED_TERMS: u64 = 1 << 20;

pub struct Recovery {
    /// Where group 0 restarts. It is the intent of every log.
    pub index: LogIndex,
    pub term: Term,
    /// Each with the number of its last start.
    pub survivors: BTreeMap<NodeId, u64>,
    /// Unknown nodes up to this id count as removed. They may have joined unseen.
    pub removed_through: NodeId,
    /// For every partition.
    pub logs: BTreeMap<LogId, Remaining>,
    /// The offsets that forced logs skip.
    pub gaps: BTreeMap<LogId, Range<u64>>,
    pub audit: AuditEntry,
}

/// The replicas with which a log goes on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Remaining {
    /// They are a quorum, and their leader removes the others.
    Kept(Vec<ReplicaId>),
    /// They have the same entries.
    Forced(Vec<ReplicaId>),
    New(Vec<ReplicaId>),
}

impl Remaining {
    pub fn replicas(&self) -> &[ReplicaId] {
        let (Remaining::Kept(replicas) | Remaining::Forced(replicas) | Remaining::New(replicas)) =
            self;
        replicas
    }
}

impl Catalogue {
    /// The term in which new logs begin.
    pub fn first_term(&self) -> Term {
        self.ids.first_term()
    }

    /// Whether a term that a client names for this partition must be that of an earlier topic of
    /// its name.
    ///
    /// The clients of a copy know the terms of its source. And a recovery raises the first term of
    /// a log that keeps its older records. Not every recovery has left a note, so any such high
    /// term is exempt.
    pub fn is_of_earlier_topic(&self, partition: &PartitionInfo, term: Term) -> bool {
        let may_be_recovered = partition.first_term.0 >= SKIPPED_TERMS;
        term < partition.first_term
            && !may_be_recovered
            && self.topic(partition.topic).is_some_and(|topic| !self.is_copy(topic))
    }

    /// Whether a log has got every batch that was ever acknowledged to this producer under its
    /// name. That isn't known after a topic's deletion or a recovery, for a copy, or for another
    /// cluster's producer.
    pub fn has_had_all_batches(&self, log: LogId, producer: dlog_core::ProducerId) -> bool {
        let Some(partition) = self.partition_of_log(log) else { return false };
        partition.first_term == Term::ZERO
            && self.first_term().0 < SKIPPED_TERMS
            && self.topic(partition.topic).is_some_and(|topic| !self.is_copy(topic))
            && self.cluster.is_some_and(|cluster| self.ids.has_given(producer, cluster))
    }

    /// How many nodes the cluster has had. One that is left alone has not chosen a single copy by
    /// mistake.
    pub fn nodes_ever(&self) -> usize {
        self.nodes.count_ever()
    }

    /// # Errors
    /// If `recovery` doesn't fit this catalogue. The result is loaded from its entries, which
    /// checks it.
    pub fn recovered(&self, recovery: &Recovery) -> Result<Catalogue, LoadError> {
        let mut before = self.clone();
        before.ids.skip(self.cluster, recovery.term);
        before.audit.insert(recovery.index, recovery.audit.clone(), &mut Changes::default());
        let mut entries = BTreeMap::from_iter(before.entries());
        for node in (1..=recovery.removed_through.0).map(NodeId) {
            let unknown = NodeValue { name: format!("unknown-{node}"), ..NodeValue::default() };
            entries.entry(Key::Node(node).encode()).or_insert_with(|| unknown.encode_to_vec());
        }
        for (key, value) in &mut entries {
            match Key::decode(key) {
                Some(Key::Node(node)) => edit(value, |value| recovery.edit_node(node, value)),
                Some(Key::Partition(..)) => {
                    edit(value, |value| recovery.edit_partition(value, self.level()))
                }
                Some(Key::Metadata) => edit(value, |value| recovery.edit_voters(value)),
                _ => {}
            }
        }
        Catalogue::load(recovery.index, entries)
    }
}

fn edit<M: Message + Default>(bytes: &mut Vec<u8>, change: impl FnOnce(&mut M)) {
    let mut value = M::decode(&bytes[..]).expect("the catalogue has just encoded it");
    change(&mut value);
    *bytes = value.encode_to_vec();
}

impl Recovery {
    fn edit_node(&self, node: NodeId, value: &mut NodeValue) {
        let own = self
            .logs
            .values()
            .flat_map(Remaining::replicas)
            .filter(|replica| replica.node() == node);
        value.next_replica = own
            .map(|replica| replica.number() + 1)
            .fold(value.next_replica + SKIPPED_IDS, u32::max);
        value.state = NodeState::Removed.number();
        if let Some(boot) = self.survivors.get(&node) {
            // A directory that was rolled back must be able to register its next start.
            (value.state, value.boot) = (NodeState::Active.number(), value.boot.min(*boot));
        }
    }

    fn edit_voters(&self, value: &mut MetadataValue) {
        value.intended = self
            .survivors
            .keys()
            .take(voter_count(self.survivors.len()))
            .map(|node| node.0)
            .collect();
        (value.intent, value.confirmed_membership) = (self.index.0, 0);
    }

    fn edit_partition(&self, value: &mut PartitionValue, level: u32) {
        if let Some(gap) = self.gaps.get(&LogId(value.log))
            && level >= past::RECOVERY_GAPS
        {
            let mut gaps = RecoveryGaps::of_bounds(&value.gaps);
            gaps.push(gap.clone());
            value.gaps = gaps.bounds();
        }
        let remaining = &self.logs[&LogId(value.log)];
        let mut replicas = Vec::from_iter(remaining.replicas().iter().map(|replica| replica.0));
        replicas.sort_unstable();
        if !replicas.contains(&value.preferred) {
            // The survivors share the leaderships of the lost nodes.
            value.preferred = replicas[(value.log % replicas.len() as u64) as usize];
        }
        match remaining {
            Remaining::Kept(_) => {}
            // By this term a later recovery knows a replica that lacks this one's gap.
            Remaining::Forced(_) => value.first_term = self.term.0,
            Remaining::New(_) => {
                (value.first_term, value.creation) = (self.term.0, replicas.clone())
            }
        }
        (value.intended, value.confirmed, value.holders) =
            (replicas.clone(), replicas.clone(), replicas);
        (value.intent, value.confirmed_membership) = (self.index.0, 0);
    }
}
