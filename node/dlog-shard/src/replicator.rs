//! [`Replicator`]: steps a shard's replicas. Its outputs go to the journal, to callers and to other
//! nodes.
//!
//! A turn has three parts: the queued messages in their order; a tick, if one is due; then
//! [`Replicator::end_turn`], which carries out the replicas' outputs. All their writes go to the
//! journal in one message, after everything else.

use crate::message::{CommitterMessage, SegmentCommand};
use crate::{Loaded, TruncationFence};
use dlog_consensus::{
    Host, Input, Intent, LoadError, Output, PeerMessage, Proposal, ReplicaOptions, Reply, WriteId,
};
use dlog_core::error::{ErrorCode, ErrorDetail, Outcome, Stage};
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::{Create, ReplicaWrite, RestoredReplica, WriteOp};
use dlog_core::{DiskState, LogId, LogIndex, MonotonicTime, NodeId, ReplicaId, RequestId};
use dlog_storage::{GroupNumber, WrittenOut};
use std::collections::BTreeMap;

/// Messages taken in one turn: bounds how long replies and writes of a turn wait for its last
/// input.
pub const MESSAGES_PER_TURN: usize = 512;
/// Ticks for which the preferred replica of a new partition tries to lead before anyone may: one
/// election timeout.
const CAMPAIGN_TICKS: u32 = 20;

/// An output of a replicator. `C` is a caller that waits for a reply.
pub enum ReplicatorOutput<C> {
    /// For the committer.
    Disk(CommitterMessage),
    /// The answer to a caller.
    Reply {
        /// The replica that answers.
        replica: ReplicaId,
        /// The caller that waits for it.
        caller: C,
        /// The answer.
        result: Result<Reply, ErrorDetail>,
    },
    /// A damaged replica has all its frames again. Read those that it needs, and pass the result to
    /// [`Replicator::loaded`].
    Load {
        /// The replica as storage has restored it.
        restored: Box<RestoredReplica>,
        /// The seed of its random generator.
        seed: u64,
    },
    /// Received bytes of other nodes that can be released without a write.
    Received(usize),
    /// The deletion of a replica is durable, so its state can be deleted too.
    StateEnded {
        replica: ReplicaId,
        /// Its log, which has a state machine.
        log: LogId,
    },
    /// Any other output of a replica, for [`dispatch`](crate::dispatch()).
    FromReplica(ReplicaId, Output),
}

/// The inputs that wait until a replica is loaded.
#[derive(Default)]
struct Loading {
    intent: Option<Intent>,
    deleted: Option<LogIndex>,
}

/// The replicas of a shard, and the callers that wait for them.
///
/// Invariant: `proposals` are stepped before any later input, except messages of peers and reports
/// of syncs. Those have no order with proposals, and would split a log's proposals into several
/// appends.
pub struct Replicator<C> {
    host: Host,
    /// Bytes of proposals that go into logs in one step: well below what a journal group may hold.
    proposed_bytes_max: usize,
    /// New replicas that should lead first, with the ticks for which they try: their peers may not
    /// have started yet.
    preferred: BTreeMap<ReplicaId, u32>,
    callers: BTreeMap<RequestId, C>,
    next_request: u64,
    /// Proposals that go into a log together: one write, and one message to each peer.
    proposals: BTreeMap<ReplicaId, Vec<Proposal>>,
    proposed_bytes: usize,
    outputs: Vec<(ReplicaId, Output)>,
    writes: Vec<(WriteId, ReplicaWrite)>,
    received: usize,
    fence: TruncationFence,
    loading: BTreeMap<ReplicaId, Loading>,
    /// Deleted replicas with a state, by the id of the write that deletes them.
    ending: BTreeMap<ReplicaId, (WriteId, LogId)>,
    ended: Vec<(ReplicaId, LogId)>,
    is_stopped: bool,
}

impl<C> Replicator<C> {
    /// A replicator for the replicas of a host.
    pub fn new(host: Host, proposed_bytes_max: usize) -> Replicator<C> {
        Replicator {
            host,
            proposed_bytes_max,
            preferred: BTreeMap::new(),
            callers: BTreeMap::new(),
            next_request: 1,
            proposals: BTreeMap::new(),
            proposed_bytes: 0,
            outputs: Vec::new(),
            writes: Vec::new(),
            received: 0,
            fence: TruncationFence::default(),
            loading: BTreeMap::new(),
            ending: BTreeMap::new(),
            ended: Vec::new(),
            is_stopped: false,
        }
    }

    /// The replicas.
    pub fn host(&self) -> &Host {
        &self.host
    }

    /// The replicas: to load them before the first turn, and to read their state.
    pub fn host_mut(&mut self) -> &mut Host {
        &mut self.host
    }

    /// Ends the replicator. Returns the callers that still wait.
    pub fn into_callers(self) -> impl Iterator<Item = C> {
        self.callers.into_values()
    }

    /// Takes a producer's batch for a replica that leads here. `proposal.request` is given here.
    pub fn propose(
        &mut self,
        now: MonotonicTime,
        replica: ReplicaId,
        mut proposal: Proposal,
        caller: C,
    ) {
        proposal.request = self.wait(caller);
        if !self.host.contains(replica) {
            return self.refuse(replica, proposal.request);
        }
        self.proposed_bytes += proposal.batch.len();
        self.proposals.entry(replica).or_default().push(proposal);
        if self.proposed_bytes >= self.proposed_bytes_max {
            self.pass_proposals(now);
        }
    }

    /// Steps a request, and notes the caller that waits for the answer.
    pub fn ask(
        &mut self,
        now: MonotonicTime,
        replica: ReplicaId,
        caller: C,
        input: impl FnOnce(RequestId) -> Input,
    ) {
        let request = self.wait(caller);
        if self.host.contains(replica) {
            self.step(now, replica, input(request));
        } else {
            self.refuse(replica, request);
        }
    }

    fn wait(&mut self, caller: C) -> RequestId {
        let request = RequestId(self.next_request);
        self.next_request += 1;
        self.callers.insert(request, caller);
        request
    }

    fn refuse(&mut self, replica: ReplicaId, request: RequestId) {
        self.outputs.push((replica, Output::Reply { request, result: Err(gone()) }));
    }

    /// Steps the proposals that arrived before the next input.
    fn pass_proposals(&mut self, now: MonotonicTime) {
        self.proposed_bytes = 0;
        while let Some((replica, proposals)) = self.proposals.pop_first() {
            self.host.step(now, replica, Input::ProposeAll(proposals), &mut self.outputs);
        }
    }

    /// Steps a replica.
    pub fn step(&mut self, now: MonotonicTime, replica: ReplicaId, input: Input) {
        self.pass_proposals(now);
        self.host.step(now, replica, input, &mut self.outputs);
    }

    /// Steps a message from another node's replica.
    pub fn receive(&mut self, now: MonotonicTime, message: PeerMessage) {
        self.host.receive(now, message, &mut self.outputs);
    }

    /// Counts bytes received from other nodes. They are released once they are durable, or at the
    /// end of the turn if nothing is written.
    pub fn add_received(&mut self, bytes: usize) {
        self.received += bytes;
    }

    /// Handles a broken connection to a node: messages may be lost.
    pub fn unreachable(&mut self, now: MonotonicTime, node: NodeId) {
        self.pass_proposals(now);
        self.host.unreachable(now, node, &mut self.outputs);
    }

    /// Handles that small messages reach a node, but large ones don't.
    pub fn blocked(&mut self, now: MonotonicTime, node: NodeId) {
        self.pass_proposals(now);
        self.host.blocked(now, node, &mut self.outputs);
    }

    /// Handles that the process of another node has ended.
    pub fn ended(&mut self, now: MonotonicTime, node: NodeId) {
        self.pass_proposals(now);
        self.host.ended(now, node, &mut self.outputs);
    }

    /// Sets what the disk allows from now on.
    pub fn set_disk(&mut self, now: MonotonicTime, disk: DiskState) {
        self.pass_proposals(now);
        self.host.set_disk(now, disk, &mut self.outputs);
    }

    /// Sets how far away the other nodes are, and which should lead.
    pub fn set_topology(
        &mut self,
        now: MonotonicTime,
        topology: std::sync::Arc<dlog_consensus::Topology>,
    ) {
        self.pass_proposals(now);
        self.host.set_topology(now, topology, &mut self.outputs);
    }

    /// Handles a journal group that has become durable.
    pub fn committed(
        &mut self,
        now: MonotonicTime,
        group: GroupNumber,
        writes: Vec<(ReplicaId, WriteId)>,
        truncated: Vec<ReplicaId>,
    ) {
        if !mutants::is(Mutant::TruncationForgotten) {
            self.fence.truncated(group, truncated);
        }
        for (replica, write) in writes {
            if let Some((_, log)) =
                self.ending.get(&replica).copied().filter(|(last, _)| *last <= write)
            {
                self.ending.remove(&replica);
                self.ended.push((replica, log));
            }
            self.host.step(now, replica, Input::Persisted { write }, &mut self.outputs);
        }
    }

    /// Takes the flusher's report: frames are in their segments, as of a journal group.
    pub fn written(&mut self, now: MonotonicTime, as_of: GroupNumber, written: Vec<WrittenOut>) {
        for out in self.fence.pass(as_of, written) {
            self.step(
                now,
                out.replica,
                Input::WrittenOut { index: out.index, next_offset: out.next_offset },
            );
        }
    }

    /// Starts a new, empty replica. If `preferred`, it campaigns until there is a leader.
    ///
    /// # Errors
    /// Why the replica can't be created.
    pub fn start(
        &mut self,
        now: MonotonicTime,
        options: ReplicaOptions,
        (replica, log): (ReplicaId, LogId),
        create: Create,
        preferred: bool,
    ) -> Result<(), LoadError> {
        self.pass_proposals(now);
        self.host.create(now, options, replica, log, create, &mut self.outputs)?;
        if preferred {
            self.preferred.insert(replica, CAMPAIGN_TICKS);
        }
        Ok(())
    }

    /// Deletes a replica that isn't in the catalogue as of `ended`. Returns false if the replica is
    /// being loaded; it is then deleted afterwards.
    pub fn delete(&mut self, now: MonotonicTime, replica: ReplicaId, ended: LogIndex) -> bool {
        if let Some(waiting) = self.loading.get_mut(&replica) {
            waiting.deleted = Some(ended);
            return false;
        }
        self.pass_proposals(now);
        self.host.delete(replica, ended, &mut self.outputs);
        self.preferred.remove(&replica);
        true
    }

    /// Gives a replica the membership that the catalogue wants for its log.
    pub fn intend(&mut self, now: MonotonicTime, replica: ReplicaId, intent: Intent) {
        match self.loading.get_mut(&replica) {
            Some(waiting) => waiting.intent = Some(intent),
            None => self.step(now, replica, Input::Intend(intent)),
        }
    }

    /// Takes the result of [`ReplicatorOutput::Load`]. Returns a deletion that arrived meanwhile,
    /// for [`Replicator::delete`].
    pub fn loaded(
        &mut self,
        now: MonotonicTime,
        replica: ReplicaId,
        loaded: Loaded,
    ) -> Option<LogIndex> {
        let waiting = self.loading.remove(&replica)?;
        match loaded {
            Loaded::Running(replica) => self.host.add(*replica),
            Loaded::Waits(damaged) => self.host.add_damaged(*damaged),
        }
        if let Some(intent) = waiting.intent {
            self.step(now, replica, Input::Intend(intent));
        }
        waiting.deleted
    }

    /// Starts to hand over every leadership. Returns how many there are.
    pub fn hand_over(&mut self, now: MonotonicTime) -> usize {
        let led = self.host.led();
        for replica in &led {
            self.step(now, *replica, Input::TransferLeadership { to: None });
        }
        led.len()
    }

    /// Advances the clock of elections and heartbeats by one tick.
    pub fn tick(&mut self, now: MonotonicTime) {
        self.pass_proposals(now);
        self.host.send_commit_notices(now, &mut self.outputs);
        self.host.tick_all(now, &mut self.outputs);
        self.preferred.retain(|_, ticks| {
            *ticks -= 1;
            *ticks > 0
        });
        for replica in self.preferred.keys() {
            self.host.step(now, *replica, Input::Campaign, &mut self.outputs);
        }
    }

    /// Carries out the replicas' outputs. Returns when the next turn is due, if that is before the
    /// next tick or message.
    pub fn end_turn(
        &mut self,
        now: MonotonicTime,
        send: &mut impl FnMut(ReplicatorOutput<C>),
    ) -> Option<MonotonicTime> {
        self.pass_proposals(now);
        self.host.send_commit_notices(now, &mut self.outputs);
        self.carry_out(now, send);
        self.host.commit_notice_due()
    }

    /// Sends the producer tables for a checkpoint. They reach the committer after all earlier
    /// writes.
    pub fn take_producers(
        &mut self,
        now: MonotonicTime,
        send: &mut impl FnMut(ReplicatorOutput<C>),
    ) {
        self.pass_proposals(now);
        self.carry_out(now, send);
        send(ReplicatorOutput::Disk(CommitterMessage::Producers(self.host.take_changed_tables())));
    }

    /// Ends the last turn. The flusher closes next, so a later write could wait for it forever.
    pub fn stop(&mut self, now: MonotonicTime, send: &mut impl FnMut(ReplicatorOutput<C>)) {
        // The second tick without records writes each commit index that no write has included yet.
        (0..2).for_each(|_| self.host.tick_all(now, &mut self.outputs));
        self.carry_out(now, send);
        send(ReplicatorOutput::Disk(CommitterMessage::Stop(self.host.producer_tables())));
        self.is_stopped = true;
    }

    /// Whether [`Replicator::stop`] was called. No turn may follow.
    pub fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    fn carry_out(&mut self, now: MonotonicTime, send: &mut impl FnMut(ReplicatorOutput<C>)) {
        debug_assert!(!self.is_stopped, "a turn after the last one");
        let mut outputs = std::mem::take(&mut self.outputs);
        for (replica, output) in outputs.drain(..) {
            match output {
                Output::Write { id, write } => {
                    if write.log.has_state()
                        && write.ops.iter().any(|op| matches!(op, WriteOp::Delete { .. }))
                    {
                        self.ending.insert(replica, (id, write.log));
                    }
                    self.writes.push((id, write));
                }
                Output::Reply { request, result } => {
                    let caller = self.callers.remove(&request);
                    debug_assert!(
                        caller.is_some(),
                        "request {request} is answered twice, or wasn't made"
                    );
                    if let Some(caller) = caller {
                        send(ReplicatorOutput::Reply { replica, caller, result });
                    }
                }
                Output::Repair { fault, place, frames } => {
                    let repair = SegmentCommand::Repair { replica, fault, place, frames };
                    send(ReplicatorOutput::Disk(CommitterMessage::Segments(repair)));
                }
                Output::Compacted(state) => {
                    let compacted = SegmentCommand::Compacted(replica, state);
                    send(ReplicatorOutput::Disk(CommitterMessage::Segments(compacted)));
                }
                Output::Tiered(state) => {
                    send(ReplicatorOutput::Disk(CommitterMessage::Segments(
                        SegmentCommand::Tiered(replica, state),
                    )));
                }
                Output::Intact => {
                    let Some(whole) = self.host.take_intact(replica) else { continue };
                    self.loading.insert(replica, Loading { intent: whole.intent, deleted: None });
                    let restored = Box::new(whole.restored);
                    let seed = self.host.draw_seed();
                    send(ReplicatorOutput::Load { restored, seed });
                }
                output => {
                    if matches!(&output, Output::Role(now) if now.leader.is_some()) {
                        self.preferred.remove(&replica);
                    }
                    send(ReplicatorOutput::FromReplica(replica, output));
                }
            }
        }
        self.outputs = outputs;
        self.ended
            .drain(..)
            .for_each(|(replica, log)| send(ReplicatorOutput::StateEnded { replica, log }));
        let received = std::mem::take(&mut self.received);
        if !self.writes.is_empty() {
            let writes = take_with_room(&mut self.writes);
            send(ReplicatorOutput::Disk(CommitterMessage::Writes { writes, received, since: now }));
        } else if received > 0 {
            send(ReplicatorOutput::Received(received));
        }
    }
}

/// Takes the items of a turn, and leaves room for as many, since the next turn is mostly alike.
pub fn take_with_room<T>(items: &mut Vec<T>) -> Vec<T> {
    std::mem::replace(items, Vec::with_capacity(items.len()))
}

/// The answer of a replica that was here when the request was made.
fn gone() -> ErrorDetail {
    ErrorDetail::new(
        ErrorCode::NotLeader,
        Stage::Admission,
        Outcome::Rejected,
        "the replica has left this node; ask for the partition's leader again".to_string(),
    )
}
