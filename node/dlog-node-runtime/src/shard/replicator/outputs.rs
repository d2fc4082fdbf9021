//! Carries out the outputs of a shard's replicas: writes to the disk, messages to peers, and
//! replies to callers.

use super::catch_up::CatchUp;
use super::{PendingReply, ReplicatorChannels};
use crate::shard::apply::ApplyMessage;
use crate::shard::confirmation::Confirmation;
use crate::shard::errands::Errand;
use crate::shard::inbox::Inbox;
use crate::shard::outbox::TurnMessages;
use crate::shard::read_thread::{FetchRequest, ReadRequest};
use crate::shard::replicas::{ReplicaProgress, Replicas};
use dlog_consensus::{Host, Membership, PeerMessage, Refusal, Role, Span};
use dlog_core::error::{ErrorDetail, ErrorReason};
use dlog_core::transaction::{AbortIndex, Check, CheckId};
use dlog_core::{LogId, LogIndex, MonotonicTime, Offset, ReplicaId};
use dlog_shard::{
    CommitterMessage, Fetch, ReplicaPort, ReplicatorOutput, SegmentCommand, StateWork, Tail,
    dispatch,
};
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;
use tokio::sync::watch;

/// What a replica's readers see of it.
pub(super) struct Published {
    pub progress: watch::Sender<ReplicaProgress>,
    pub tail: Arc<Tail>,
}

/// Passes a replicator's outputs to their receivers.
pub(super) struct Port {
    pub channels: ReplicatorChannels,
    pub inbox: Inbox,
    pub replicas: Arc<Replicas>,
    pub published: BTreeMap<ReplicaId, Published>,
    pub logs: BTreeMap<ReplicaId, LogId>,
    pub catch_up: CatchUp,
    /// The messages of this turn. All messages to one node are sent together.
    messages: TurnMessages,
}

impl Port {
    pub fn new(channels: ReplicatorChannels, inbox: Inbox, replicas: Arc<Replicas>) -> Port {
        Port {
            channels,
            inbox,
            replicas,
            published: BTreeMap::new(),
            logs: BTreeMap::new(),
            catch_up: CatchUp::default(),
            messages: TurnMessages::default(),
        }
    }

    /// Sends a command to the shard's flusher.
    pub fn command(&self, command: SegmentCommand) {
        let _ = self.channels.disk.send(CommitterMessage::Segments(command));
    }

    /// Sends the messages of this turn to other nodes.
    pub fn send_messages(&mut self) {
        self.channels.outboxes.send(&mut self.messages, self.channels.shard, &self.inbox);
    }

    /// Passes the reads for lagging peers that are due to the read thread.
    pub fn begin_reads(&mut self, now: MonotonicTime, host: &Host) {
        let can_wait = |read: &FetchRequest| {
            host.get(read.replica).is_some_and(|it| it.can_throttle_read(read.from, read.peer))
        };
        let queued = |node| self.channels.outboxes.appends_queued(node, self.channels.shard);
        for request in self.catch_up.take_due(now, &self.replicas.throttle, can_wait, queued) {
            let _ = self.channels.reads.send(ReadRequest::Fetch(request));
        }
    }

    /// Removes a deleted replica.
    pub fn remove(&mut self, replica: ReplicaId) {
        let log = self.logs.remove(&replica);
        // A reader may keep the handle for long.
        self.published.remove(&replica).inspect(|gone| gone.tail.drop_below(Offset(u64::MAX)));
        log.inspect(|log| self.replicas.remove(*log, replica));
    }

    pub fn carry_out(&mut self, output: ReplicatorOutput<PendingReply>) {
        match output {
            ReplicatorOutput::Disk(message) => {
                if matches!(message, CommitterMessage::Writes { .. }) {
                    // Send the messages before waking the committer, so that they needn't wait for
                    // that.
                    self.send_messages();
                }
                let _ = self.channels.disk.send(message);
            }
            ReplicatorOutput::Reply { replica, caller, result } => {
                let result = result.map_err(|error| self.with_holding_job(replica, error));
                // Sending fails only if the caller no longer waits.
                let _ = caller.reply.send(result);
            }
            ReplicatorOutput::Load { restored, seed } => {
                let _ = self.channels.reads.send(ReadRequest::Load { restored, seed });
            }
            ReplicatorOutput::Received(bytes) => self.inbox.received().release(bytes),
            ReplicatorOutput::StateEnded { replica, log } => {
                self.channels.apply.send(log, ApplyMessage::Work(replica, StateWork::Forget));
            }
            ReplicatorOutput::FromReplica(replica, output) => {
                let Ok(()) = dispatch(replica, output, &mut OfReplica { port: self, replica });
            }
        }
    }

    /// Names the job that keeps a partition full. A producer may not be allowed to see its queue.
    fn with_holding_job(&self, replica: ReplicaId, mut error: ErrorDetail) -> ErrorDetail {
        if error.reason == Some(ErrorReason::TopicFull)
            && let Some(log) = self.logs.get(&replica)
            && let Some((_, job)) = self.replicas.delayed_start(*log)
        {
            error.message += &format!("; {job} (see `dlog cluster health`)");
        }
        error
    }

    fn note_fork(&self, replica: ReplicaId, leader: ReplicaId, index: LogIndex) {
        let handle = self.logs.get(&replica).and_then(|log| self.replicas.get(*log));
        if handle.is_some_and(|handle| handle.fork.set((leader.node(), index)).is_ok()) {
            let partition = self.name(replica);
            let peer = self.replicas.names.of_node(leader.node());
            tracing::error!(
                partition,
                peer,
                %index,
                "the history has forked: a leader lacks a committed entry"
            );
        }
    }

    /// The name of a replica's partition, for log messages.
    pub fn name(&self, replica: ReplicaId) -> String {
        self.logs
            .get(&replica)
            .map_or_else(|| format!("replica {replica}"), |log| self.replicas.names.of_log(*log))
    }

    fn count_role(&self, replica: ReplicaId, now: ReplicaProgress) {
        let Some(before) = self.published.get(&replica).map(|it| *it.progress.borrow()) else {
            return;
        };
        let metrics = &self.channels.metrics;
        metrics
            .elections_started
            .add(u64::from(now.role == Role::Candidate && before.role != Role::Candidate));
        metrics
            .elections_won
            .add(u64::from(now.role == Role::Leader && before.role != Role::Leader));
        metrics.leader_changes.add(u64::from(now.leader.is_some() && now.leader != before.leader));
    }

    pub fn publish_aborts(&self, replica: ReplicaId, aborts: Arc<AbortIndex>) {
        let handle = self.logs.get(&replica).and_then(|log| self.replicas.get(*log));
        handle
            .filter(|handle| handle.replica == replica)
            .inspect(|handle| handle.set_aborts(aborts));
    }

    pub fn publish(&self, replica: ReplicaId, now: ReplicaProgress) {
        let Some(Published { progress, tail }) = self.published.get(&replica) else { return };
        progress.send_if_modified(|known| {
            let before = std::mem::replace(known, now);
            self.channels
                .metrics
                .appended_records
                .add(now.log_end.0.saturating_sub(before.log_end.0));
            if now.read_bound > before.read_bound {
                tail.drop_below(now.read_bound);
            }
            // Nobody waits for records that aren't committed, so they wake nobody.
            ReplicaProgress { log_end: now.log_end, ..before } != now
        });
    }
}

/// The port of one replica.
struct OfReplica<'a> {
    port: &'a mut Port,
    replica: ReplicaId,
}

impl OfReplica<'_> {
    /// `None` once the replica is removed. Its last outputs are then dropped.
    fn log(&self) -> Option<LogId> {
        self.port.logs.get(&self.replica).copied()
    }
}

impl ReplicaPort for OfReplica<'_> {
    type Error = Infallible;

    fn send(&mut self, message: PeerMessage) -> Result<(), Infallible> {
        self.port.messages.push(message);
        Ok(())
    }

    fn fetch(&mut self, Fetch { replica, peer, fetch, from, to, max_bytes }: Fetch) {
        let Some(log) = self.log() else { return };
        self.port.catch_up.add(FetchRequest { replica, peer, log, fetch, from, to, max_bytes });
    }

    fn measure(&mut self, span: Span) {
        let Some(log) = self.log() else { return };
        let _ = self.port.channels.reads.send(ReadRequest::Measure {
            replica: self.replica,
            log,
            span,
        });
    }

    fn apply(&mut self, work: StateWork) {
        let Some(log) = self.log() else { return };
        self.port.channels.apply.send(log, ApplyMessage::Work(self.replica, work));
    }

    fn tail(&mut self) -> Option<&Tail> {
        self.port.published.get(&self.replica).map(|published| &*published.tail)
    }

    fn progress(&mut self, now: ReplicaProgress) -> Result<(), Infallible> {
        self.port.publish(self.replica, now);
        Ok(())
    }

    fn role(&mut self, now: ReplicaProgress) {
        tracing::debug!(
            partition = self.port.name(self.replica),
            term = %now.term,
            role = ?now.role,
            leader = ?now.leader,
            "role"
        );
        self.port.count_role(self.replica, now);
        self.port.publish(self.replica, now);
        let (Some(log), Role::Leader) = (self.log(), now.role) else { return };
        if let Some(handle) = self.port.replicas.get(log) {
            handle.note_term(now.term);
        }
        if is_coordinator(log) {
            self.port.replicas.errands.send(Errand::Leads(log));
        }
    }

    fn aborts(&mut self, aborts: Arc<AbortIndex>) {
        self.port.publish_aborts(self.replica, aborts);
    }

    fn check_transaction(&mut self, id: CheckId, check: Check) {
        let Some(log) = self.log() else { return };
        self.port.replicas.errands.send(Errand::Check { log, id, check });
    }

    fn confirmed(&mut self, intent: LogIndex, membership_index: LogIndex, membership: Membership) {
        let Some(log) = self.log() else { return };
        // If the channel is full, the replica confirms again later.
        let confirmation = Confirmation { log, intent, membership_index, membership };
        let _ = self.port.channels.confirmations.try_send(confirmation);
    }

    fn refused(&mut self, from: ReplicaId, refusal: Refusal) {
        if let Refusal::Committed(index) = refusal {
            return self.port.note_fork(self.replica, from, index);
        }
        let partition = self.port.name(self.replica);
        let peer = self.port.replicas.names.of_node(from.node());
        if is_usual(&refusal) {
            tracing::debug!(partition, peer, %refusal, "a peer's message came too early or too late");
        } else {
            tracing::warn!(partition, peer, %refusal, "rejected a message from a peer");
        }
    }

    fn fatal(&mut self, reason: String) -> Result<(), Infallible> {
        crate::base::fatal::fatal(&format!("{}: {reason}", self.port.name(self.replica)))
    }
}

fn is_coordinator(log: LogId) -> bool {
    log.has_state() && log != LogId::GROUP_ZERO
}

/// Whether a refusal is expected in normal operation. The raft crate repeats its request to
/// campaign, though the first has begun a write. A replica that has just left a log may answer an
/// earlier request. And a leader gets this disk's state only with the answer to its next heartbeat.
fn is_usual(refusal: &Refusal) -> bool {
    matches!(
        refusal,
        Refusal::NotDurable
            | Refusal::NotAMember(_)
            | Refusal::DiskFull
            | Refusal::DiskStuck
            | Refusal::Abstains
    )
}
