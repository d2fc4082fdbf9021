//! The replicator: a turn takes what has queued, steps the host, and carries out what it says, in
//! order.

use super::replica_port::OfReplica;
use super::{Event, World};
use crate::broken::Broken;
use crate::checkers::bounds;
use crate::clients::{Answer, Asker};
use crate::harness::{Bundle, DiskReport, Fetch};
use crate::node::{Inbound, Lost, Process, node_of};
use crate::report::Failure;
use crate::schedule::MICROSECOND;
use dlog_consensus::{FetchError, Input, MessageKind, PeerMessage, Reply, Role, WriteId};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::write::{ReplicaWrite, WriteOp};
use dlog_core::{Frame, LogId, MonotonicTime, Offset, ReplicaId, Term, TimestampMs};
use dlog_shard::StateWork;
use dlog_shard::{CommitterMessage, MESSAGES_PER_TURN, ProducerTable, ReplicatorOutput, dispatch};
use std::collections::BTreeMap;

/// Bytes of proposals in one step: with one request more they still fit into a group of the small
/// journal files.
pub(super) const PROPOSED_BYTES_PER_STEP: usize = 32 << 10;
/// Every so many turns the whole of a replica is checked, not only what is cheap.
const TURNS_PER_CHECK: u64 = 4;

impl World {
    pub(crate) fn on_turn(&mut self, node: usize, life: u64) -> Result<(), Failure> {
        if !self.is_alive(node, life) {
            return Ok(());
        }
        let (schedule_now, paused) = (self.schedule.now(), self.nodes[node].paused_until);
        if paused > schedule_now {
            self.schedule.after(paused - schedule_now, Event::Turn { node, life });
            return Ok(());
        }
        let now = self.nodes[node].clock(schedule_now);
        let runs = |process: &mut Process| !process.shard.replicator.is_stopped();
        let Some(mut process) = self.nodes[node].process.take_if(runs) else { return Ok(()) };
        process.turn_due = false;
        process.turns += 1;
        self.check_bounds(node, &process)?;
        let mut outputs = Vec::new();
        let stop = self.take_all(node, now, &mut process, &mut outputs)?;
        let send = &mut |output| outputs.push(output);
        if std::mem::take(&mut process.tick_due) {
            process.shard.replicator.tick(now);
        }
        let notice = process.shard.replicator.end_turn(now, send);
        if stop {
            process.shard.replicator.stop(now, send);
        }
        if let Some(at) = notice.filter(|_| notice != process.notice_turn) {
            process.notice_turn = notice;
            self.schedule
                .after(at.since(now).as_nanos() as u64 + MICROSECOND, Event::Turn { node, life });
        }
        self.nodes[node].process = Some(process);
        self.execute(node, outputs)
    }

    /// One replica after the other is checked whole, and an inbox that got long.
    fn check_bounds(&self, node: usize, process: &Process) -> Result<(), Failure> {
        let text = |what| Failure::correctness(format!("node {node}: {what}"));
        let replicas = process.by_log.len();
        if process.inbox.len() > MESSAGES_PER_TURN {
            let bytes = process.inbox.iter().map(Inbound::bytes).sum();
            bounds::inbox(bytes, replicas, &self.options.replica).map_err(text)?;
        }
        if process.turns.is_multiple_of(TURNS_PER_CHECK) {
            let at = (process.turns / TURNS_PER_CHECK) as usize % replicas.max(1);
            if let Some(machine) = process.shard.replicator.host().replicas().nth(at) {
                machine.assert_invariants();
                bounds::replica(&machine.status(), &self.options.replica).map_err(text)?;
            }
        }
        Ok(())
    }

    /// Takes what has queued; true if the thread is to end.
    fn take_all(
        &mut self,
        node: usize,
        now: MonotonicTime,
        process: &mut Process,
        outputs: &mut Vec<ReplicatorOutput<Asker>>,
    ) -> Result<bool, Failure> {
        for _ in 0..MESSAGES_PER_TURN {
            match process.inbox.pop_front() {
                None => return Ok(false),
                Some(Inbound::Stop) => return Ok(true),
                Some(Inbound::TakeProducers) => {
                    process
                        .shard
                        .replicator
                        .take_producers(now, &mut |output| outputs.push(output));
                }
                Some(inbound) => self.take(node, now, process, inbound)?,
            }
        }
        if !process.inbox.is_empty() {
            let life = self.nodes[node].life;
            process.turn_due = true;
            self.schedule.after(MICROSECOND, Event::Turn { node, life });
        }
        Ok(false)
    }

    fn take(
        &mut self,
        node: usize,
        now: MonotonicTime,
        process: &mut Process,
        inbound: Inbound,
    ) -> Result<(), Failure> {
        let replicator = &mut process.shard.replicator;
        match inbound {
            Inbound::TakeProducers | Inbound::Stop | Inbound::Group { .. } => {
                unreachable!("taken by the caller")
            }
            Inbound::Propose { log, asker, .. }
            | Inbound::ReadIndex { log, asker }
            | Inbound::MoveLogStart { log, asker, .. }
            | Inbound::Command { log, asker, .. }
            | Inbound::Compaction { log, asker, .. }
            | Inbound::Tier { log, asker, .. }
            | Inbound::Marker { log, asker, .. } => {
                if let Some(replica) = self.replica_here(process, log, asker) {
                    take_request(process, (now, self.wall_clock(node)), replica, inbound);
                } else if let Inbound::Propose { proposal, .. } = inbound {
                    // In a node, the connection ends a run whose batch doesn't reach a replica.
                    proposal.chain.inspect(|chain| chain.note(&replica_gone()));
                }
            }
            Inbound::Trim { log, asker, per_mille } => {
                let machine =
                    process.by_log.get(&log).and_then(|replica| replicator.host().get(*replica));
                let to = Offset(
                    machine.map_or(0, |machine| machine.progress().high_watermark.0) * per_mille
                        / 1000,
                );
                self.checkers.of(log).tier.trimmed(to);
                self.checkers.of(log).size.trimmed(to);
                return self.take(node, now, process, Inbound::MoveLogStart { log, asker, to });
            }
            Inbound::Checked(at, check, result) => {
                replicator.step(now, at, Input::TransactionChecked { check, result })
            }
            Inbound::Disk(disk) => replicator.set_disk(now, disk),
            Inbound::Report(report) => process.shard.hear(now, report),
            Inbound::Applied(replica, index) => {
                replicator.step(now, replica, Input::Applied { index })
            }
            Inbound::StateTaken(at, index, state) => {
                replicator.step(now, at, Input::StateTaken { index, state })
            }
            Inbound::StateInstalled(at, index, result) => {
                replicator.step(now, at, Input::StateInstalled { index, result });
            }
            Inbound::Peer(message) => replicator.receive(now, *message),
            Inbound::EntriesRead { replica, fetch, result } => {
                replicator.step(now, replica, Input::EntriesRead { fetch, result });
            }
            Inbound::Measured(at, span, result) => {
                replicator.step(now, at, Input::Measured { span, result })
            }
            Inbound::Faulty(replica, faults) => {
                replicator.step(now, replica, Input::Faulty { faults })
            }
            Inbound::Repaired(replica, told) => self.take_repaired(process, now, replica, *told),
            Inbound::Loaded(replica, loaded) => {
                if let Some(ended) = replicator.loaded(now, replica, loaded) {
                    return self.delete_replica(node, now, process, replica, ended);
                }
            }
            Inbound::Blocked(node) => replicator.blocked(now, node),
            Inbound::Topology(topology) => replicator.set_topology(now, topology),
            Inbound::Unreachable(node) => replicator.unreachable(now, node),
            Inbound::Ended(node) => replicator.ended(now, node),
            Inbound::Transfer(log) => {
                if let Some(replica) = process.by_log.get(&log) {
                    replicator.step(now, *replica, Input::TransferLeadership { to: None });
                }
            }
            Inbound::Prefer { replica: at, to } => {
                replicator.step(now, at, Input::TransferLeadership { to: Some(to) })
            }
            Inbound::Start(start) => return self.start_replica(node, now, process, start),
            Inbound::Delete(replica, ended) => {
                return self.delete_replica(node, now, process, replica, ended);
            }
            Inbound::Intend(replica, intent) => replicator.intend(now, replica, *intent),
            Inbound::HandOver => _ = replicator.hand_over(now),
        }
        Ok(())
    }

    /// The replica of a log on this node. A request for one that isn't here is answered so.
    fn replica_here(&mut self, process: &Process, log: LogId, asker: Asker) -> Option<ReplicaId> {
        let replica = process.by_log.get(&log).copied();
        if replica.is_none() {
            self.answer(asker, Answer::Refused(Box::new(replica_gone())));
        }
        replica
    }

    /// What goes to the committer, seen by the checkers.
    fn send_to_disk(&mut self, node: usize, message: CommitterMessage) -> Result<(), Failure> {
        let Some(mut process) = self.nodes[node].process.take() else { return Ok(()) };
        match message {
            CommitterMessage::Writes { writes, .. } => {
                self.queue_writes(node, &mut process, writes)
            }
            message => {
                if let CommitterMessage::Producers(tables) = &message {
                    self.check_tables(node, tables)?;
                }
                self.tell_disk(node, &mut process, message);
            }
        }
        self.nodes[node].process = Some(process);
        Ok(())
    }

    fn check_tables(&mut self, node: usize, tables: &[ProducerTable]) -> Result<(), Failure> {
        for (replica, index, table) in tables {
            let Some(log) = self.directory.log_of(*replica).filter(|_| !self.is_lost(node)) else {
                continue;
            };
            let told = self.checkers.of(log).tables.told(*index, table);
            told.map_err(|what| Failure::correctness(format!("replica {replica}: {what}")))?;
        }
        Ok(())
    }

    /// Carries out what was said in a turn.
    fn execute(
        &mut self,
        node: usize,
        outputs: Vec<ReplicatorOutput<Asker>>,
    ) -> Result<(), Failure> {
        for output in outputs {
            if self.nodes[node].process.is_none() {
                // What was said last made it end.
                return Ok(());
            }
            match output {
                ReplicatorOutput::Disk(message) => self.send_to_disk(node, message)?,
                ReplicatorOutput::Reply { replica, caller, result } => {
                    self.reply(node, replica, caller, result)?
                }
                ReplicatorOutput::Load { restored, seed } => {
                    if let Err(failed) = self.load_intact(node, *restored, seed) {
                        return self.on_failed(node, failed);
                    }
                }
                ReplicatorOutput::Received(_) => {}
                ReplicatorOutput::StateEnded { replica, .. } => {
                    self.queue_for_apply(node, replica, StateWork::Forget)
                }
                ReplicatorOutput::FromReplica(replica, output) => {
                    dispatch(replica, output, &mut OfReplica { world: self, node, replica })?
                }
            }
        }
        Ok(())
    }

    fn queue_writes(
        &mut self,
        node: usize,
        process: &mut Process,
        mut writes: Vec<(WriteId, ReplicaWrite)>,
    ) {
        if writes.is_empty() {
            return;
        }
        let count = |of: fn(&WriteOp) -> bool| {
            writes.iter().flat_map(|(_, write)| &write.ops).filter(|op| of(op)).count() as u64
        };
        self.counts.cuts += count(|op| matches!(op, WriteOp::Truncate { .. }));
        self.counts.installs += count(|op| matches!(op, WriteOp::Reset(_)));
        let received = writes.iter().map(|(_, write)| frame_bytes(write)).sum();
        process.disk.owed += received;
        if self.options.broken == Broken::VotesForgotten {
            // A write without any operation would never be reported as durable.
            let ops = writes.iter_mut().flat_map(|(_, write)| &mut write.ops);
            for op in ops.filter(|op| matches!(op, WriteOp::HardState { .. })) {
                *op = WriteOp::LogStart(Offset::ZERO);
            }
        }
        if self.options.broken == Broken::SyncLater {
            let last: BTreeMap<ReplicaId, WriteId> =
                writes.iter().map(|(id, write)| (write.replica, *id)).collect();
            process.inbox.push_back(Inbound::Report(DiskReport::Committed(
                process.disk.synced,
                last.into_iter().collect(),
                Vec::new(),
            )));
        }
        let since = self.nodes[node].clock(self.schedule.now());
        self.tell_disk(node, process, CommitterMessage::Writes { writes, received, since });
    }

    /// A message leaves.
    pub(super) fn post(&mut self, node: usize, message: PeerMessage) -> Result<(), Failure> {
        if !self.options.broken.spares_promises() && !self.is_lost(node) {
            let log = self.directory.log_of(message.from);
            self.checkers
                .promises
                .sent(&message)
                .map_err(|what| Failure::correctness(what).about(log))?;
        }
        if matches!(
            message.kind,
            MessageKind::Append | MessageKind::Heartbeat | MessageKind::Snapshot
        ) {
            self.leads(node, message.from, message.term)?;
        }
        let to = node_of(message.to);
        if to == node {
            // An old membership names an earlier replica of this node. A server has no stream to
            // itself, and drops the message too.
            return Ok(());
        }
        if self.network.loses(
            node,
            to,
            message.entries.iter().map(|entry| entry.payload.len()).sum(),
        ) {
            return Ok(());
        }
        let [one, other] = self.network.deliveries(node, to);
        let Some(process) = &self.nodes[node].process else { return Ok(()) };
        let bundle = process.shard.bundle(message, process.disk.synced);
        if let Some(delay) = other {
            self.schedule.after(delay, Event::Arrive(Box::new(bundle.clone())));
        }
        if let Some(delay) = one {
            self.schedule.after(delay, Event::Arrive(Box::new(bundle)));
        }
        Ok(())
    }

    /// A replica leads, as somebody is told: before that it may have taken the lead, lost its
    /// power, and forgotten it.
    fn leads(&mut self, node: usize, replica: ReplicaId, term: Term) -> Result<(), Failure> {
        if self.is_lost(node) {
            return Ok(());
        }
        let Some(log) = self.directory.log_of(replica) else { return Ok(()) };
        let led = self.checkers.leaders.leads(log, term, replica, self.nodes[node].life);
        led.map_err(|what| Failure::correctness(what).about(log))
    }

    pub(crate) fn on_arrive(&mut self, bundle: Bundle) -> Result<(), Failure> {
        let (from, to) = (node_of(bundle.message.from), node_of(bundle.message.to));
        if self.network.is_cut(from, to) {
            return Ok(());
        }
        let up = self.nodes[to].process.is_some();
        if up && !self.is_admitted(&bundle)? {
            return Ok(());
        }
        let message = bundle.message;
        let PeerMessage { kind, term, index, commit, reject, .. } = &message;
        self.trace.note(
            self.schedule.now(),
            self.directory.log_of(message.to),
            format_args!(
                "node {from} -> node {to}: {kind:?} term {} index {} commit {} entries {} reject \
                 {reject}, to {}",
                term.0,
                index.0,
                commit.0,
                message.entries.len(),
                message.to.0,
            ),
        );
        if up {
            self.push(to, Inbound::Peer(Box::new(message)));
        } else if self.random.u8(0..8) == 0 {
            self.push(from, Inbound::Unreachable(message.to.node()));
        }
        Ok(())
    }

    /// The read thread.
    pub(crate) fn on_read(&mut self, node: usize, life: u64, fetch: &Fetch) {
        if !self.is_alive(node, life) || self.throttles(node, fetch) {
            return;
        }
        self.counts.catch_up_reads += 1;
        let Some(process) = &self.nodes[node].process else { return };
        let (replica, range) = (fetch.replica, fetch.from..fetch.to);
        let read = process
            .shard
            .read(fetch)
            .map(|read| read.map_err(|error| (self.is_damage(node, &error), error)));
        let result = match read {
            Some(Err((true, error))) if !self.repair(node, replica, &error) => {
                return self.lose(node, Lost::Damaged);
            }
            Some(read) => read.map_err(|(_, error)| error.to_string()),
            None => Err("no segments here yet".to_owned()),
        };
        self.note_of(
            replica,
            format_args!("{replica} read {range:?}: {:?}", result.as_ref().map(Vec::len)),
        );
        let result = result.map_err(|reason| FetchError { reason });
        self.push(node, Inbound::EntriesRead { replica, fetch: fetch.fetch, result });
    }

    fn reply(
        &mut self,
        node: usize,
        replica: ReplicaId,
        asker: Asker,
        result: Result<Reply, dlog_core::ErrorDetail>,
    ) -> Result<(), Failure> {
        let process = self.nodes[node].process.as_ref().expect("it speaks");
        let machine = process.shard.replicator.host().get(replica);
        let known = machine.map(|machine| machine.progress().high_watermark);
        let led =
            machine.map(dlog_consensus::Replica::progress).filter(|now| now.role == Role::Leader);
        if let (Some(now), Ok(Reply::Appended(_))) = (led, &result) {
            self.leads(node, replica, now.term)?;
        }
        let answer = match result {
            Ok(Reply::ReadIndex { high_watermark, .. })
                if known.is_some_and(|known| known < high_watermark) =>
            {
                let text = format!(
                    "replica {replica} says that the log ends at {high_watermark}, and knows \
                     {known:?}"
                );
                return Err(Failure::correctness(text));
            }
            Ok(Reply::Appended(appended)) => Answer::Appended(appended),
            Ok(Reply::ReadIndex { high_watermark, .. }) => Answer::End(high_watermark),
            Ok(Reply::NotAppended { look_to }) => Answer::NotAppended(look_to),
            Ok(Reply::LogStart { log_start }) => Answer::Start(log_start),
            Ok(Reply::Command { index }) if !matches!(asker, Asker::Command { .. }) => {
                Answer::Committed(index)
            }
            Ok(Reply::Command { index }) => return self.command_committed(node, index, asker),
            Err(error) => {
                self.counts.disk_full += u64::from(error.code == ErrorCode::DiskFull);
                self.counts.topic_full += u64::from(error.code == ErrorCode::UnsafeRefused);
                Answer::Refused(Box::new(error))
            }
        };
        self.answer(asker, answer);
        Ok(())
    }
}

fn replica_gone() -> ErrorDetail {
    ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Admission, "the replica has left this node")
}

/// Gives a request to the replica that it is for.
fn take_request(
    process: &mut Process,
    (now, at): (MonotonicTime, TimestampMs),
    replica: ReplicaId,
    inbound: Inbound,
) {
    let replicator = &mut process.shard.replicator;
    match inbound {
        Inbound::Propose { asker, proposal, .. } => {
            replicator.propose(now, replica, proposal, asker)
        }
        Inbound::ReadIndex { asker, .. } => {
            replicator.ask(now, replica, asker, |request| Input::ReadIndex { request })
        }
        Inbound::MoveLogStart { asker, to, .. } => {
            replicator
                .ask(now, replica, asker, |request| Input::MoveLogStart { request, to: to.into() });
        }
        Inbound::Command { asker, command, term, .. } => {
            replicator.ask(now, replica, asker, |request| Input::ProposeCommand {
                request,
                command,
                term,
            });
        }
        Inbound::Compaction { asker, entry, term, .. } => {
            replicator.ask(now, replica, asker, |request| Input::ProposeCompaction {
                request,
                entry,
                term,
            });
        }
        Inbound::Tier { asker, entry, .. } => {
            replicator.ask(now, replica, asker, |request| Input::ProposeTier { request, entry });
        }
        Inbound::Marker { asker, marker, .. } => {
            replicator.ask(now, replica, asker, |request| Input::ProposeMarker {
                request,
                marker,
                at,
            });
        }
        _ => unreachable!("only requests name a log and an asker"),
    }
}

fn frame_bytes(write: &ReplicaWrite) -> usize {
    let appended = write.ops.iter().filter_map(|op| match op {
        WriteOp::Append(frames) => Some(frames),
        _ => None,
    });
    appended.flatten().map(Frame::encoded_bytes).sum()
}
