//! The node's side of a shard's [`Replicator`]. It passes inputs and ticks to the replicator, and
//! carries out its outputs. It has no thread of its own: [`shared`] says which task and which
//! thread run its turns. It never waits for the disk, for a peer or for a client.

mod catch_up;
mod outputs;
mod repairs;
pub mod shared;

use super::disk_health::DiskWatch;
use super::inbox::{AdmissionPermit, FromPeers, Inbox, NewReplica, ReplyResult, ShardMessage};
use super::read_thread::ReadRequest;
use super::replicas::deletions::Confirmed;
use super::retention::{Retention, planned_log_start};
use crate::base::clock::Clock;
use crate::base::clock::agreement::ClockAgreement;
use crate::shard::apply::ApplySenders;
use crate::shard::confirmation::Confirmation;
use crate::shard::outbox::Outboxes;
use crate::shard::replicas::{ReplicaHandle, ReplicaProgress, Replicas};
use dlog_consensus::ProducerStatus;
use dlog_consensus::{
    FetchError, FetchId, Host, Input, LogStart, PeerMessage, ReplicaOptions, Role, Status,
};
use dlog_core::ErrorDetail;
use dlog_core::transaction::CheckId;
use dlog_core::write::{Create, LogPoint};
use dlog_core::{Frame, LogId, LogIndex, MonotonicTime, ReplicaId, RequestId, ShardId};
use dlog_metrics::Metrics;
use dlog_shard::{CommitterMessage, MESSAGES_PER_TURN, Replicator, SegmentCommand};
use dlog_storage::log::retention::RetentionLimits;
use dlog_storage::log::retention::RetentionPlan;
use outputs::{Port, Published};
use repairs::Repairs;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, mpsc};
use std::time::Duration;
use tokio::sync::mpsc::UnboundedReceiver;
use tokio::sync::{oneshot, watch};

/// The length of a tick, which is the unit of all election and heartbeat timers in
/// `dlog-consensus`.
pub const TICK: Duration = Duration::from_millis(50);
/// Bytes of proposals that are appended in one step. This is much less than the limit of a journal
/// group.
const PROPOSED_BYTES_PER_STEP: usize = 4 << 20;

/// Ticks between two updates of all replicas' status. With thousands of replicas an update costs
/// more than the tick itself. [`ShardMessage::RefreshStatus`] requests one at once.
const STATUS_TICKS: u32 = 20;

/// The status of every replica of a shard, at most a second old: for metrics and other frequent
/// readers.
pub type ShardStatus = Arc<Mutex<BTreeMap<ReplicaId, Status>>>;

/// The receivers of a replicator's outputs.
pub struct ReplicatorChannels {
    pub shard: ShardId,
    pub disk: mpsc::Sender<CommitterMessage>,
    pub reads: mpsc::Sender<ReadRequest>,
    /// The apply threads of the logs with a state machine.
    pub apply: ApplySenders,
    /// Confirmations of memberships by leaders on this shard, for the catalogue.
    pub confirmations: tokio::sync::mpsc::Sender<Confirmation>,
    /// The queues to other nodes.
    pub outboxes: Arc<Outboxes>,
    pub metrics: Arc<Metrics>,
    /// Says whether retention by age may use the wall clock.
    pub clock_agreement: Arc<ClockAgreement>,
    /// For tasks, since a turn may run on a thread outside the runtime.
    pub runtime: tokio::runtime::Handle,
}

/// When a replicator needs its next turn, apart from those for ticks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum NextTurn {
    Now,
    /// With the next message, or after this time.
    Within(Duration),
    WithMessage,
    /// It has stopped.
    Never,
}

/// A caller that waits for a reply.
struct PendingReply {
    reply: oneshot::Sender<ReplyResult>,
    /// Released when the reply is sent.
    _permit: Option<AdmissionPermit>,
}

/// A replicator with its queue, its clock and the node's further state for it.
pub struct ReplicatorShell {
    replicator: Replicator<PendingReply>,
    clock: Clock,
    queue: UnboundedReceiver<ShardMessage>,
    port: Port,
    status: ShardStatus,
    retention: Retention,
    repairs: Repairs,
    disk: DiskWatch,
    /// Ticks until the next update of all replicas' status.
    ticks_until_status: u32,
    next_tick: MonotonicTime,
    /// Whether [`ShardMessage::Stop`] was received.
    stopping: bool,
}

impl ReplicatorShell {
    /// A replicator for the restored replicas in `host`.
    pub fn new(
        host: Host,
        clock: Clock,
        inbox: Inbox,
        queue: UnboundedReceiver<ShardMessage>,
        channels: ReplicatorChannels,
        replicas: Arc<Replicas>,
        (status, disk): (ShardStatus, DiskWatch),
    ) -> ReplicatorShell {
        ReplicatorShell {
            replicator: Replicator::new(host, PROPOSED_BYTES_PER_STEP),
            clock,
            queue,
            port: Port::new(channels, inbox, replicas),
            status,
            retention: Retention::default(),
            repairs: Repairs::default(),
            disk,
            ticks_until_status: 0,
            next_tick: clock.now().plus(TICK),
            stopping: false,
        }
    }

    /// Registers a restored or new replica with the node's [`Replicas`].
    pub fn adopt(
        &mut self,
        log: LogId,
        replica: ReplicaId,
        progress: ReplicaProgress,
        reader: Option<dlog_storage::LogReader<dlog_storage::OsDisk>>,
    ) {
        let (sender, receiver) = watch::channel(progress);
        self.port.logs.insert(replica, log);
        let handle = ReplicaHandle::new(log, replica, self.port.inbox.clone(), receiver, reader)
            .with_tier(&self.port.replicas.tier);
        handle.set_aborts(
            self.replicator.host().get(replica).map(|found| found.aborts()).unwrap_or_default(),
        );
        self.port
            .published
            .insert(replica, Published { progress: sender, tail: Arc::clone(&handle.tail) });
        self.port.replicas.insert(Arc::new(handle));
    }

    /// Runs one turn: handles queued messages, and a tick if one is due.
    pub fn turn(&mut self) -> NextTurn {
        if self.replicator.is_stopped() {
            return NextTurn::Never;
        }
        for _ in 0..MESSAGES_PER_TURN {
            let Ok(message) = self.queue.try_recv() else { break };
            self.take(message);
        }
        let now = self.clock.now();
        if now >= self.next_tick {
            self.tick(now);
        }
        let notice = self.replicator.end_turn(now, &mut |output| self.port.carry_out(output));
        if self.stopping {
            self.replicator.stop(now, &mut |output| self.port.carry_out(output));
        }
        self.port.send_messages();
        self.port.begin_reads(now, self.replicator.host());
        if self.stopping {
            return NextTurn::Never;
        }
        if !self.queue.is_empty() {
            return NextTurn::Now;
        }
        match notice {
            Some(due) if due < self.next_tick => NextTurn::Within(due.since(self.clock.now())),
            _ => NextTurn::WithMessage,
        }
    }

    /// How long until the next tick.
    pub fn until_tick(&self) -> Duration {
        self.next_tick.since(self.clock.now())
    }

    fn tick(&mut self, now: MonotonicTime) {
        // After a pause of the process there is one tick, not one for each missed tick. Otherwise
        // an election timer would expire for a time in which the replica couldn't receive
        // heartbeats.
        self.next_tick = now.plus(TICK);
        if let Some(disk) = self.disk.check(now) {
            self.replicator.set_disk(now, disk);
        }
        self.replicator.tick(now);
        self.port.catch_up.check_again();
        self.retain(now);
        if self.ticks_until_status == 0 {
            self.publish_status();
        }
        self.ticks_until_status -= 1;
    }

    fn take(&mut self, message: ShardMessage) {
        let now = self.clock.now();
        match message {
            ShardMessage::Propose { replica, proposal, permit, reply } => {
                self.replicator.propose(
                    now,
                    replica,
                    proposal,
                    PendingReply { reply, _permit: Some(permit) },
                );
            }
            ShardMessage::Command { replica, command, term, reply } => {
                self.ask(replica, reply, |request| Input::ProposeCommand {
                    request,
                    command,
                    term,
                });
            }
            ShardMessage::Compaction { replica, entry, term, reply } => {
                let entry = entry.into_bound();
                self.ask(replica, reply, |request| Input::ProposeCompaction {
                    request,
                    entry,
                    term,
                });
            }
            ShardMessage::Tier { replica, entry, reply } => {
                self.ask(replica, reply, |request| Input::ProposeTier { request, entry: *entry });
            }
            ShardMessage::Marker { replica, marker, at, reply } => {
                self.ask(replica, reply, |request| Input::ProposeMarker { request, marker, at });
            }
            ShardMessage::Checked { replica, check, result } => {
                self.checked(replica, check, result)
            }
            ShardMessage::Producers { replica, reply } => drop(reply.send(self.producers(replica))),
            ShardMessage::Cut { replica, reply } => {
                drop(reply.send(self.replicator.host().get(replica).and_then(|it| it.cut())))
            }
            ShardMessage::ReadIndex { replica, reply } => {
                self.ask(replica, reply, |request| Input::ReadIndex { request });
            }
            ShardMessage::MoveLogStart { replica, to, reply } => {
                self.delete_below(replica, to, reply)
            }
            ShardMessage::Peers(messages) => self.hear(now, messages),
            ShardMessage::Space(space) => self.replicator.set_disk(now, self.disk.set_space(space)),
            ShardMessage::Committed { group, writes, truncated } => {
                self.replicator.committed(now, group, writes, truncated);
            }
            ShardMessage::Written { as_of, written } => {
                self.replicator.written(now, as_of, written)
            }
            ShardMessage::LocalStarts(starts) => {
                starts
                    .into_iter()
                    .for_each(|(replica, start)| self.step(replica, Input::LocalStart { start }));
            }
            ShardMessage::EntriesRead { replica, fetch, frames } => {
                self.entries_read(replica, fetch, frames)
            }
            ShardMessage::Measured { replica, span, result } => {
                self.step(replica, Input::Measured { span, result })
            }
            ShardMessage::Applied { replica, index } => {
                self.step(replica, Input::Applied { index })
            }
            ShardMessage::StateTaken { replica, index, state } => {
                self.step(replica, Input::StateTaken { index, state })
            }
            ShardMessage::StateInstalled { replica, index, result } => {
                self.step(replica, Input::StateInstalled { index, result });
            }
            ShardMessage::Unreachable { node } => self.replicator.unreachable(now, node),
            ShardMessage::Dropped { replica, peer } => {
                self.step(replica, Input::Unreachable { peer })
            }
            ShardMessage::Topology(topology) => self.replicator.set_topology(now, topology),
            ShardMessage::Blocked { node } => self.replicator.blocked(now, node),
            ShardMessage::Ended { node } => self.replicator.ended(now, node),
            ShardMessage::Start(start) => self.start(start),
            ShardMessage::Settings { replica, segment_bytes, retention, has_bound } => {
                self.port.command(SegmentCommand::SegmentBytes(replica, segment_bytes));
                self.set_limits(replica, retention, has_bound);
            }
            ShardMessage::SettingsAsOf(index) => self.retention.as_of = index,
            ShardMessage::Intend { replica, intent } => {
                self.replicator.intend(now, replica, intent)
            }
            ShardMessage::Repair(message) => self.take_repair(message),
            ShardMessage::Delete { replica, ended } => self.delete(replica, ended),
            ShardMessage::Transfer { replica, to } => {
                self.step(replica, Input::TransferLeadership { to: Some(to) })
            }
            ShardMessage::RefreshStatus { only, done } => self.refresh_status(only, done),
            ShardMessage::TakeProducers => {
                self.replicator.take_producers(now, &mut |output| self.port.carry_out(output));
            }
            ShardMessage::HandOver { reply } => _ = reply.send(self.replicator.hand_over(now)),
            ShardMessage::RetriesEnded(replica, through) => {
                self.step(replica, Input::RetriesEnded { through })
            }
            ShardMessage::ExpireProducers(replica, through) => {
                self.expire_producers(replica, through)
            }
            ShardMessage::HasReaders { replica } => self.step(replica, Input::HasReaders),
            ShardMessage::SegmentsAwaited => {
                drop(self.port.channels.disk.send(CommitterMessage::Awaited))
            }
            ShardMessage::Stop => self.stopping = true,
        }
    }

    fn entries_read(
        &mut self,
        replica: ReplicaId,
        fetch: FetchId,
        frames: Result<Vec<Frame>, String>,
    ) {
        let bytes = frames.iter().flatten().map(Frame::encoded_bytes).sum();
        self.port.catch_up.finish((replica, fetch), bytes, &self.port.replicas.throttle);
        self.step(
            replica,
            Input::EntriesRead { fetch, result: frames.map_err(|reason| FetchError { reason }) },
        );
    }

    fn delete_below(
        &mut self,
        replica: ReplicaId,
        to: Confirmed<LogStart>,
        reply: oneshot::Sender<ReplyResult>,
    ) {
        self.ask(replica, reply, |request| Input::MoveLogStart { request, to: to.into_bound() });
    }

    fn expire_producers(&mut self, replica: ReplicaId, through: Confirmed<LogIndex>) {
        self.step(replica, Input::ExpireProducers { through: through.into_bound() });
    }

    fn set_limits(&mut self, replica: ReplicaId, retention: RetentionLimits, has_bound: bool) {
        self.retention.set(replica, retention);
        self.step(replica, Input::CountBytes(has_bound));
    }

    fn checked(&mut self, replica: ReplicaId, check: CheckId, result: Result<u64, ErrorDetail>) {
        self.step(replica, Input::TransactionChecked { check, result });
    }

    fn producers(&self, replica: ReplicaId) -> Vec<ProducerStatus> {
        self.replicator.host().get(replica).map(|found| found.producers()).unwrap_or_default()
    }

    fn hear(&mut self, now: MonotonicTime, messages: FromPeers) {
        self.replicator.add_received(messages.bytes);
        if !messages.arrivals.is_empty() {
            self.port.command(SegmentCommand::Arrivals(messages.arrivals));
        }
        for heartbeat in messages.heartbeats {
            self.replicator.receive(now, PeerMessage::from(heartbeat));
        }
        for message in messages.messages {
            self.replicator.receive(now, message);
        }
    }

    fn step(&mut self, replica: ReplicaId, input: Input) {
        self.replicator.step(self.clock.now(), replica, input);
    }

    fn ask(
        &mut self,
        replica: ReplicaId,
        reply: oneshot::Sender<ReplyResult>,
        input: impl FnOnce(RequestId) -> Input,
    ) {
        self.replicator.ask(
            self.clock.now(),
            replica,
            PendingReply { reply, _permit: None },
            input,
        );
    }

    fn start(&mut self, start: NewReplica) {
        if self.replicator.host().contains(start.replica) {
            return;
        }
        self.port.command(SegmentCommand::SegmentBytes(start.replica, start.segment_bytes));
        let now = self.clock.now();
        let options = ReplicaOptions { first_term: start.first_term, ..ReplicaOptions::of_node() };
        let create = Create {
            intent: start.intent,
            membership: start.membership,
            start: LogPoint::default(),
        };
        match self.replicator.start(
            now,
            options,
            (start.replica, start.log),
            create,
            start.preferred,
        ) {
            Ok(()) => {
                self.adopt(start.log, start.replica, ReplicaProgress::default(), None);
                self.set_limits(start.replica, start.retention, start.has_bound);
            }
            Err(error) => {
                let partition = self.port.replicas.names.of_log(start.log);
                tracing::error!(partition, %error, "a replica can't be started")
            }
        }
    }

    fn delete(&mut self, replica: ReplicaId, ended: LogIndex) {
        if self.replicator.delete(self.clock.now(), replica, ended) {
            self.retention.remove(replica);
            self.port.remove(replica);
        }
    }

    /// Moves the log start of each log that is led here and exceeds its retention limits.
    fn retain(&mut self, now: MonotonicTime) {
        for (replica, to) in self.retention.take_searches() {
            // The limits may have changed during the search.
            if self.plan_retention(now, replica).is_some_and(|(_, plan)| {
                plan.log_start.or(plan.cut_below) >= Some(to.bound().offset)
            }) {
                self.move_log_start(replica, to);
            }
        }
        for replica in self.retention.due(now, || self.port.channels.clock_agreement.wall_clock()) {
            let Some((handle, plan)) = self.plan_retention(now, replica) else { continue };
            let (limits, result) = self.retention.begin_search(replica);
            let replicas = Arc::clone(&self.port.replicas);
            let search = async move {
                result.send(planned_log_start(&replicas, &handle, plan, limits).await)
            };
            self.port.channels.runtime.spawn(search);
        }
    }

    /// Ends the active segment of a log if it is due, and returns a leader's plan if it deletes.
    fn plan_retention(
        &mut self,
        now: MonotonicTime,
        replica: ReplicaId,
    ) -> Option<(Arc<ReplicaHandle>, RetentionPlan)> {
        let progress = *self.port.published.get(&replica)?.progress.borrow();
        let handle = self.port.replicas.get(*self.port.logs.get(&replica)?)?;
        let segments = handle.reader()?.segments()?;
        let bound = self.replicator.host().get(replica)?.bound();
        let offsets = (progress.log_start, progress.last_stable());
        let plan =
            self.retention.plan(replica, now, offsets, bound.as_of, (&segments, &handle.ages()));
        if plan.end_segment {
            self.port.command(SegmentCommand::EndSegment(replica));
        }
        if progress.role != Role::Leader {
            return None;
        }
        plan.log_start.or(plan.cut_below).map(|_| (handle, plan))
    }

    fn move_log_start(&mut self, replica: ReplicaId, to: Confirmed<LogStart>) {
        tracing::debug!(
            partition = self.port.name(replica),
            to = %to.bound().offset,
            "retention moves the log start"
        );
        let (reply, answer) = oneshot::channel();
        self.retention.asked(replica, answer);
        self.delete_below(replica, to, reply);
    }

    fn refresh_status(&mut self, only: Option<Vec<ReplicaId>>, done: oneshot::Sender<()>) {
        match only {
            None => self.publish_status(),
            Some(replicas) => {
                let host = self.replicator.host();
                let statuses =
                    replicas.into_iter().filter_map(|id| Some((id, host.get(id)?.status())));
                self.status.lock().expect("no holder panics").extend(statuses);
            }
        }
        let _ = done.send(());
    }

    fn publish_status(&mut self) {
        self.ticks_until_status = STATUS_TICKS;
        self.replicator
            .host_mut()
            .collect_statuses(&mut self.status.lock().expect("no holder panics"));
    }
}
