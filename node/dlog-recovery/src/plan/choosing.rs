//! Chooses the replicas with which each log goes on, and the offset at which it does.

use super::candidates::Candidates;
use super::{Action, Change, GAP_DEFAULT, LogPlan, Refusal, recoveries_before};
use crate::report::{Choices, ReplicaReport};
use dlog_consensus::Membership;
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::LogPoint;
use dlog_core::{LogId, LogIndex, NodeId, Offset, PartitionIndex, ReplicaId, TopicId};
use dlog_groups::committed_offsets;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::recovery::{Remaining, SKIPPED_IDS};
use dlog_replication::catalogue::{PartitionInfo, REPLICAS_DEFAULT, TopicInfo};
use std::collections::BTreeMap;

/// A log whose end is unknown goes on at this offset times the number of recoveries.
const UNKNOWN_END: u64 = 1 << 40;

pub(super) struct Chooser<'a> {
    catalogue: &'a Catalogue,
    choices: &'a Choices,
    index: LogIndex,
    candidates: BTreeMap<LogId, Candidates<'a>>,
    /// The offsets that groups have committed. They may have read records that are lost.
    read: BTreeMap<(TopicId, PartitionIndex), Vec<u64>>,
    survivors: Vec<NodeId>,
    new_replicas: u32,
}

impl<'a> Chooser<'a> {
    pub(super) fn new(
        catalogue: &'a Catalogue,
        choices: &'a Choices,
        all: &[&'a ReplicaReport],
        survivors: Vec<NodeId>,
        index: LogIndex,
    ) -> Chooser<'a> {
        let mut candidates = BTreeMap::<_, Candidates>::new();
        let mut read = BTreeMap::<_, Vec<_>>::new();
        for replica in all {
            let by_catalogue =
                || Some(catalogue.partitions().find(|it| it.holders.contains(&replica.id()))?.log);
            if let Some(log) = replica.log.map(LogId).or_else(by_catalogue) {
                candidates.entry(log).or_default().0.push(replica);
            }
            for (_, partition, at) in
                replica.state.iter().flat_map(committed_offsets::of_all_groups)
            {
                read.entry(partition).or_default().extend(at.next_offset().map(|offset| offset.0));
            }
        }
        Chooser { catalogue, choices, index, candidates, read, survivors, new_replicas: 0 }
    }

    pub(super) fn choose_all(&mut self) -> Result<BTreeMap<LogId, LogPlan>, Refusal> {
        let mut logs = BTreeMap::new();
        let mut damaged = Vec::new();
        let mut discarded = self.choices.discarded.clone();
        for topic in self.catalogue.topics() {
            for partition in self.catalogue.partitions_of(topic.topic) {
                let found = self.candidates.remove(&partition.log).unwrap_or_default();
                let plan = if partition.log.has_state() {
                    self.restart(&found)
                } else {
                    self.choose(topic, partition, &found)
                };
                let name = format!("{}/{}", topic.name, partition.index);
                if !discarded.remove(&name) && plan.action != Action::Keep {
                    damaged.extend(found.damage_in_the_way().map(|why| (name, why)));
                }
                logs.insert(partition.log, plan);
            }
        }
        if let Some(name) = discarded.pop_first() {
            return Err(Refusal::UnknownPartition(name));
        }
        let Some((_, why)) = damaged.first() else { return Ok(logs) };
        let partitions = Vec::from_iter(damaged.iter().map(|(name, _)| name.as_str())).join(",");
        Err(Refusal::Damaged { partitions, why: (*why).to_owned() })
    }

    /// A coordinator's state is small, so several survivors get it at once.
    fn restart(&mut self, found: &Candidates) -> LogPlan {
        let count = self.survivors.len().min(REPLICAS_DEFAULT as usize);
        let replicas = Vec::from_iter((0..count).map(|_| self.new_replica()));
        let state = found.best().and_then(|best| best.state.clone());
        let action = if state.is_some() { Action::Force } else { Action::Empty };
        let membership = Membership::of_creation(replicas.clone(), self.index);
        LogPlan {
            action,
            remaining: Remaining::New(replicas),
            change: Change::Restart { membership, state: state.unwrap_or_default() },
        }
    }

    fn choose(
        &mut self,
        topic: &TopicInfo,
        partition: &PartitionInfo,
        found: &Candidates,
    ) -> LogPlan {
        // In a kept log, only a coordinator can end a transaction.
        let has_coordinators = self.catalogue.partition_of_log(LogId::FIRST_STATE).is_some();
        let may_keep = !self.choices.is_rolled_back
            && (has_coordinators || found.0.iter().all(|it| it.transactions.is_empty()));
        if let Some(replicas) = found.quorum(|replica| partition.holders.contains(&replica))
            && may_keep
        {
            return LogPlan {
                action: Action::Keep,
                remaining: Remaining::Kept(replicas),
                change: Change::None,
            };
        }
        let (action, remaining, after, membership) = if let Some(best) = found.best() {
            let membership = best.memberships().last().expect("a usable replica has one");
            (Action::Force, Remaining::Forced(found.equal_to(best)), best.last_point(), membership)
        } else {
            let replica = self.new_replica();
            let created = partition.added_at.max(topic.created_at);
            (
                Action::Empty,
                Remaining::New(vec![replica]),
                LogPoint::default(),
                Membership::of_creation([replica], created),
            )
        };
        // A mirror copies the lost records again, at their offsets.
        let has_gap =
            topic.settings.mirrors().is_none() && !mutants::is(Mutant::RecoveryWithoutGap);
        let end =
            if has_gap { self.end_of_gap(partition, found, after) } else { after.next_offset };
        let empty_end = found.best().map(|best| found.empty_end_of(best)).unwrap_or_default();
        LogPlan {
            action,
            remaining,
            change: Change::Append { empty_end, after, membership, markers: Vec::new(), end },
        }
    }

    fn end_of_gap(&self, partition: &PartitionInfo, found: &Candidates, after: LogPoint) -> Offset {
        // A replica with no entry of a leader since the last recovery may lack the gap of that one.
        let is_unknown = after.term <= partition.first_term;
        let least = if is_unknown { UNKNOWN_END * recoveries_before(self.index) } else { 0 };
        let stored = found.0.iter().map(|it| it.end).fold(least, u64::max);
        // A client can commit any number.
        let read =
            self.read.get(&(partition.topic, partition.index)).into_iter().flatten().copied();
        let known = read.filter(|offset| *offset < stored + UNKNOWN_END / 2).fold(stored, u64::max);
        Offset((known + self.choices.gap).next_multiple_of(GAP_DEFAULT))
    }

    /// The survivors take turns.
    fn new_replica(&mut self) -> ReplicaId {
        let count = self.survivors.len() as u32;
        let node = self.survivors[(self.new_replicas % count) as usize];
        let nth = self.new_replicas / count;
        self.new_replicas += 1;
        let next = self.catalogue.node(node).expect("survivors are checked").next_replica();
        ReplicaId::new(node, next + SKIPPED_IDS + nth)
    }
}
