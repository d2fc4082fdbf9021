//! Writes one survivor's part of a [`Plan`]. Each step first looks whether it is done, so the whole
//! can be repeated after a crash or a full disk. The node must not start in between.

use crate::plan::{Action, Change, LogPlan, Plan};
use crate::state::Entries;
use bytes::Bytes;
use dlog_consensus::{Membership, forced};
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::Marker;
use dlog_core::write::{Create, LogPoint, ReplicaWrite, WriteOp};
use dlog_core::{
    Boot, Frame, FrameKind, Identity, LogId, LogIndex, Offset, PeerStarts, ReplicaId, ShardId,
    TimestampMs, batch, copy,
};
use dlog_storage::directory::boots;
use dlog_storage::recovery::aside;
use dlog_storage::space::space_keeper::open_store;
use dlog_storage::{Disk, ShardIdentity, ShardStore, StateStore, StorageError, StoreOptions};
use std::collections::BTreeMap;

/// So few small frames fit into a journal of any size.
const FRAMES_PER_WRITE: usize = 64;

/// A state that the caller must store. The node needs none of its old ones.
pub struct NewState {
    pub replica: ReplicaId,
    index: LogIndex,
    entries: Entries,
    origin: Bytes,
}

impl NewState {
    /// # Errors
    /// The store's.
    pub fn store(self, store: &impl StateStore) -> Result<(), StorageError> {
        if store.applied() < self.index {
            store.replace(self.entries.0.into_iter().collect(), self.index, self.origin)?;
        }
        Ok(())
    }
}

/// Changes the logs of a node, and returns its states.
///
/// # Errors
/// The disk's.
pub fn apply<D: Disk>(
    disk: &D,
    identity: &Identity,
    options: StoreOptions,
    plan: &Plan,
) -> Result<Vec<NewState>, StorageError> {
    let mut states = Vec::new();
    for shard in (0..identity.shards).map(ShardId) {
        let is_here = |it: &&ReplicaId| {
            it.node() == identity.node
                && dlog_shard::shard_of(**it, identity.shards.into()) == usize::from(shard.0)
        };
        let own = |(log, of_log): (&LogId, &LogPlan)| {
            Some((*of_log.remaining.replicas().iter().find(is_here)?, *log))
        };
        let own = BTreeMap::from_iter(plan.logs.iter().filter_map(own));
        let mut writer = Writer::open(
            disk,
            ShardIdentity { cluster: identity.cluster, shard },
            options,
            plan,
            &own,
        )?;
        for (replica, log) in own {
            states.extend(writer.change(log, replica)?);
        }
        writer.store.close(Vec::new())?;
    }
    if !plan.boots.is_empty() {
        let mut peers = boots::load(disk, "")?;
        for &(node, (number, random)) in
            plan.boots.iter().filter(|(node, _)| *node != identity.node)
        {
            peers.insert(
                node,
                PeerStarts { boot: Boot { number, random }, ..PeerStarts::default() },
            );
        }
        boots::save(disk, "", &peers)?;
    }
    Ok(states)
}

struct Writer<'a, D: Disk> {
    store: ShardStore<D>,
    plan: &'a Plan,
    /// The last index of each replica that the shard had when it was opened.
    last: BTreeMap<ReplicaId, LogIndex>,
}

impl<'a, D: Disk> Writer<'a, D> {
    /// Opens a shard with the replicas that are its `own` by the plan, and sets the others aside.
    fn open(
        disk: &D,
        shard: ShardIdentity,
        options: StoreOptions,
        plan: &'a Plan,
        own: &BTreeMap<ReplicaId, LogId>,
    ) -> Result<Self, StorageError> {
        let (mut store, mut restored) = open_store(disk, shard, options)?;
        let is_forced = |log: &LogId| !log.has_state() && plan.logs[log].action == Action::Force;
        let mut lacking = own.clone();
        restored.iter().for_each(|it| _ = lacking.remove(&it.state.replica));
        if lacking.values().any(is_forced) {
            store.close(Vec::new())?;
            let back = aside::bring_back(disk, shard, |replica| lacking.contains_key(&replica))?;
            if let Some((replica, _)) =
                lacking.iter().find(|(it, log)| is_forced(log) && !back.contains(it))
            {
                let detail = format!(
                    "replica {replica} was there when the report was made; put its folder back"
                );
                return Err(StorageError::NeedsOperator {
                    path: format!("shard-{}/aside", shard.shard),
                    detail,
                });
            }
            (store, restored) = open_store(disk, shard, options)?;
        }
        let last = restored.iter().map(|it| (it.state.replica, it.last.index)).collect();
        let mut writer = Writer { store, plan, last };
        // Other replicas of a forced log could elect a rival.
        restored.retain(|it| {
            !own.contains_key(&it.state.replica) && !plan.catalogue.was_deleted(it.state.log)
        });
        restored.retain(|_| !mutants::is(Mutant::RecoveryKeepsRival));
        aside::set_aside(disk, shard, &Vec::from_iter(restored.iter().map(|it| it.state.replica)))?;
        for it in restored {
            let delete = WriteOp::Delete { ended: plan.catalogue.applied() };
            writer.write(it.state.log, it.state.replica, LogIndex::ZERO, vec![delete])?;
        }
        Ok(writer)
    }

    fn change(&mut self, log: LogId, replica: ReplicaId) -> Result<Option<NewState>, StorageError> {
        let LogPlan { change, remaining, .. } = &self.plan.logs[&log];
        let index = self.plan.catalogue.applied();
        let term = self.plan.term;
        let has = self.last.get(&replica).copied();
        let begin = |membership: &Membership| {
            let intent = if log == LogId::GROUP_ZERO { LogIndex::ZERO } else { index };
            let create =
                Create { intent, membership: membership.encode(), start: LogPoint::default() };
            Vec::from_iter(
                has.is_none()
                    .then_some(WriteOp::Create(create))
                    .into_iter()
                    .chain([WriteOp::HardState { term, vote: None }]),
            )
        };
        match change {
            Change::None => Ok(None),
            Change::Restart { membership, state } => {
                // With the plan's id in the chain of CRCs, replicas from different plans are seen
                // to differ.
                let point = LogPoint { index, term, next_offset: Offset::ZERO, crc: self.plan.id };
                let (ops, origin) = forced::restart(log, point, membership.clone());
                if has < Some(index) {
                    self.write(log, replica, index, [begin(membership), ops].concat())?;
                }
                Ok(Some(NewState { replica, index, entries: state.clone(), origin }))
            }
            Change::Append { empty_end, after, membership, markers, end } => {
                let (changes, members) =
                    forced::only_members(remaining.replicas(), membership.clone(), index);
                let added = self.frames(log, *after, (markers, *end), changes);
                let last = LogIndex(after.index.0 + added.len() as u64);
                let mut frames = [empty_end.clone(), added].concat();
                let mut ops = begin(membership);
                frames.retain(|frame| Some(frame.index) > has);
                for part in frames.chunks(FRAMES_PER_WRITE) {
                    ops.push(WriteOp::Append(part.to_vec()));
                    self.write(log, replica, LogIndex::ZERO, std::mem::take(&mut ops))?;
                }
                self.write(
                    log,
                    replica,
                    last,
                    vec![WriteOp::Configuration { index: last, membership: members.encode() }],
                )?;
                Ok(None)
            }
        }
    }

    /// The markers take the last offsets of the gap, since lost records had the first ones.
    fn frames(
        &self,
        log: LogId,
        after: LogPoint,
        (markers, end): (&[Marker], Offset),
        changes: Vec<Bytes>,
    ) -> Vec<Frame> {
        let term = self.plan.term;
        let mut entries = Vec::new();
        let mut next = after.next_offset;
        let gap_end = Offset(end.0.saturating_sub(markers.len() as u64));
        let ending_at = |next: Offset, batch: Bytes| {
            (FrameKind::Records, next, batch::stamp(&batch, Offset(next.0 - 1), term, None))
        };
        while next < gap_end {
            next = next.plus(copy::GAP_MAX).min(gap_end);
            entries.push(ending_at(next, copy::closing_marker(next)));
        }
        for marker in markers {
            next = next.plus(1);
            entries.push(ending_at(next, marker.batch(TimestampMs(self.plan.at_ms))));
        }
        entries
            .extend(changes.into_iter().map(|payload| (FrameKind::Configuration, next, payload)));
        let chain = |last: &mut LogPoint, (kind, next, payload): (FrameKind, Offset, Bytes)| {
            let count = next.since(last.next_offset) as u32;
            let frame = Frame::new(
                log,
                kind,
                term,
                last.index.next(),
                last.next_offset,
                count,
                last.crc,
                payload,
            );
            *last = frame.point();
            Some(frame)
        };
        entries.into_iter().scan(after, chain).collect()
    }

    fn write(
        &mut self,
        log: LogId,
        replica: ReplicaId,
        commit: LogIndex,
        ops: Vec<WriteOp>,
    ) -> Result<(), StorageError> {
        // The journal keeps its files until both checkpoints have passed them.
        for _ in 0..2 {
            if self.store.wants_checkpoint() {
                self.store.checkpoint(Vec::new())?;
            }
        }
        self.store.commit(vec![ReplicaWrite { replica, log, commit, ops }])?;
        self.store.write_out().map(drop)
    }
}
