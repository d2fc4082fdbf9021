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
use dlog_consensus::{Host, Output, Refusal, Role, Span};
use dlog_core::error::{ErrorDetail, ErrorReason};
use dlog_core::transaction::AbortIndex;
use dlog_core::{LogId, LogIndex, MonotonicTime, Offset, ReplicaId, limits};
use dlog_shard::{CommitterMessage, ReplicatorOutput, SegmentCommand, Tail};
use std::collections::BTreeMap;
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
                self.channels.apply.send(log, ApplyMessage::Forget { replica });
            }
            ReplicatorOutput::FromReplica(replica, output) => self.route_output(replica, output),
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

    fn note_election(&self, replica: ReplicaId, now: ReplicaProgress) {
        let Some(&log) = self.logs.get(&replica) else { return };
        if let Some(handle) = self.replicas.get(log) {
            handle.note_term(now.term);
        }
        if is_coordinator(log) {
            self.replicas.errands.send(Errand::Leads(log));
        }
    }

    fn route_output(&mut self, replica: ReplicaId, output: Output) {
        match output {
            Output::Send { message } => self.messages.push(message),
            Output::ReadEntries { fetch, from, to, max_bytes, peer } => {
                if let Some(&log) = self.logs.get(&replica) {
                    let max_bytes = usize::try_from(max_bytes)
                        .unwrap_or(usize::MAX)
                        .min(limits::CATCH_UP_READ_BYTES_MAX);
                    self.catch_up.add(FetchRequest {
                        replica,
                        peer,
                        log,
                        fetch,
                        from,
                        to,
                        max_bytes,
                    });
                }
            }
            Output::Measure { span } => self.measure(replica, span),
            Output::Unwritten(frames) => {
                _ = self.published.get(&replica).map(|to| to.tail.add(frames))
            }
            Output::Progress(now) => self.publish(replica, now),
            Output::Role(now) => {
                tracing::debug!(
                    partition = self.name(replica),
                    term = %now.term,
                    role = ?now.role,
                    leader = ?now.leader,
                    "role"
                );
                self.count_role(replica, now);
                self.publish(replica, now);
                if now.role == Role::Leader {
                    self.note_election(replica, now);
                }
            }
            Output::Aborts(aborts) => self.publish_aborts(replica, aborts),
            Output::CheckTransaction { check: id, ask: check } => {
                if let Some(&log) = self.logs.get(&replica) {
                    self.replicas.errands.send(Errand::Check { log, id, check });
                }
            }
            Output::Apply { frames } => {
                self.apply(replica, ApplyMessage::Frames { replica, frames });
            }
            Output::Confirmed { intent, membership_index, membership } => {
                if let Some(&log) = self.logs.get(&replica) {
                    // If the channel is full, the replica confirms again later.
                    let messages =
                        Confirmation { log, intent, membership_index, membership: *membership };
                    let _ = self.channels.confirmations.try_send(messages);
                }
            }
            Output::TakeState => {
                self.apply(replica, ApplyMessage::TakeState { replica });
            }
            Output::InstallState { index, state, origin } => {
                self.apply(replica, ApplyMessage::Install { replica, index, state, origin });
            }
            Output::Write { .. }
            | Output::Reply { .. }
            | Output::Repair { .. }
            | Output::Compacted(_)
            | Output::Tiered(_)
            | Output::Intact => {
                unreachable!("the replicator sees to it")
            }
            // These refusals are normal. The raft crate repeats its request to campaign, though the
            // first has begun a write. A replica that has just left a log may answer an earlier
            // request. And a leader gets this disk's state only with the answer to its next
            // heartbeat.
            Output::Refused { from, refusal } if is_usual(&refusal) => {
                let partition = self.name(replica);
                let peer = self.replicas.names.of_node(from.node());
                tracing::debug!(
                    partition,
                    peer,
                    %refusal,
                    "a peer's message came too early or too late"
                );
            }
            Output::Refused { from, refusal: Refusal::Committed(index) } => {
                self.note_fork(replica, from, index)
            }
            Output::Refused { from, refusal } => {
                let partition = self.name(replica);
                let peer = self.replicas.names.of_node(from.node());
                tracing::warn!(partition, peer, %refusal, "rejected a message from a peer");
            }
            Output::Fatal { reason } => {
                crate::base::fatal::fatal(&format!("{}: {reason}", self.name(replica)))
            }
        }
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

    fn measure(&self, replica: ReplicaId, span: Span) {
        if let Some(&log) = self.logs.get(&replica) {
            let _ = self.channels.reads.send(ReadRequest::Measure { replica, log, span });
        }
    }

    /// Sends a message to the state machine of a replica's log.
    fn apply(&self, replica: ReplicaId, message: ApplyMessage) {
        if let Some(log) = self.logs.get(&replica) {
            self.channels.apply.send(*log, message);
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

fn is_coordinator(log: LogId) -> bool {
    log.has_state() && log != LogId::GROUP_ZERO
}

/// Whether a refusal is expected in normal operation.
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
