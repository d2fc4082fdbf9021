//! What the task of a client's queue does, as events: the production machine decides, this carries
//! out what it says.

use super::clocks::wants_append_time;
use super::{Event, Phase, World};
use crate::checkers::acks::{Order, SentBatch};
use crate::clients::batches::key_of;
use crate::clients::queues::{FIRST_NUMBER, Link, QueueProducer, Sealed};
use crate::clients::{Answer, Asker};
use crate::node::{Inbound, node_of, number_of};
use crate::report::Failure;
use crate::schedule::{MICROSECOND, MILLISECOND};
use bytes::Bytes;
use dlog_client::machines::{Find, FoundLeader, Output, Placed, Refused, Send};
use dlog_consensus::{Acks, Proposal};
use dlog_core::batch::decode_records;
use dlog_core::error::{ErrorDetail, Outcome};
use dlog_core::{ErrorCode, LogId, MonotonicTime, Offset, ProducerId, RequestId, Stage};

/// By how much less queues are given while the cluster heals. A queue's record expires after
/// seconds, also in a log that has a backlog of more seconds than that: with as much work as ever
/// nothing new would be acked in time (seed 801340).
const HEALING_SLOWER: u64 = 4;
/// The load falls by that factor again if a phase lasts this long. Many logs with large records can
/// exceed the slowest disks even at a quarter of their rate.
const OVERLOADED_AFTER: u64 = 10_000 * MILLISECOND;

impl World {
    /// A producer for a log, that runs the client library's queue.
    pub(crate) fn make_queue(&mut self, log: LogId, id: ProducerId) {
        let queue = self.queues.len();
        let bytes = self.options.value_bytes_max;
        self.queues.push(QueueProducer::new(
            &mut self.client_random,
            FIRST_NUMBER + queue,
            log,
            id,
            bytes,
        ));
        let wait = self.client_random.u64(0..20) * MILLISECOND;
        self.schedule.after(wait, Event::QueueGive { queue });
    }

    /// A producer's program gives records.
    pub(crate) fn on_queue_give(&mut self, queue: usize) -> Result<(), Failure> {
        if self.directory.is_deleted(self.queues[queue].log) {
            self.queues[queue].give_up();
            return Ok(());
        }
        if !matches!(self.phase, Phase::Safety | Phase::Core | Phase::Healed) {
            return Ok(());
        }
        // Who has the time to heal isn't kept busy with more than the disks can take: what waits
        // behind it would expire.
        let slower = if self.phase == Phase::Safety {
            1
        } else if self.schedule.now() - self.phase_since < OVERLOADED_AFTER {
            HEALING_SLOWER
        } else {
            HEALING_SLOWER * HEALING_SLOWER
        };
        let think = slower * self.client_random.u64(0..=2 * self.options.think_us) * MICROSECOND;
        self.schedule.after(think, Event::QueueGive { queue });
        let now = self.schedule.now();
        for _ in 0..self.client_random.usize(1..=4) {
            self.queues[queue].give(&mut self.client_random, self.options.value_bytes_max, now);
        }
        if self.client_random.u8(0..8) == 0 {
            self.queues[queue].queue.flush();
        }
        self.queue_turn(queue)
    }

    pub(crate) fn on_queue_wake(&mut self, queue: usize, at: u64) -> Result<(), Failure> {
        if self.queues[queue].wake != Some(at) {
            return Ok(());
        }
        self.queues[queue].wake = None;
        self.queue_turn(queue)
    }

    /// The queue decides, and what it says is done.
    fn queue_turn(&mut self, queue: usize) -> Result<(), Failure> {
        let now = self.schedule.now();
        if self.queues[queue].has_given_up() {
            return Ok(());
        }
        self.queues[queue].queue.turn(MonotonicTime(now), || true);
        self.queue_outputs(queue)?;
        let one = &mut self.queues[queue];
        let wake = one.queue.wake_at(MonotonicTime(now)).map(|at| at.0.max(now + 1));
        if wake.is_some() && one.wake != wake {
            one.wake = wake;
            let at = wake.unwrap_or(now);
            self.schedule.after(at - now, Event::QueueWake { queue, at });
        }
        Ok(())
    }

    fn queue_outputs(&mut self, queue: usize) -> Result<(), Failure> {
        let mut unsent = Vec::new();
        for output in self.queues[queue].queue.outputs() {
            match output {
                Output::Tell(one, result) => self.queue_reported(queue, one.start, result)?,
                Output::Find(find) => {
                    let wait = self.client_random.u64(100..20_000) * MICROSECOND;
                    self.queues[queue].finding = Some(find);
                    self.schedule.after(wait, Event::QueueFind { queue });
                }
                Output::Send(send) => unsent.extend(self.queue_send(queue, send)?),
                Output::Release(_) => {}
                Output::Abandon(attempt) => self.queues[queue].out.retain(|out| *out != attempt),
            }
        }
        if unsent.is_empty() {
            return Ok(());
        }
        let refused = connection_error(Outcome::Rejected, "the link has ended");
        self.queues[queue].queue.unsent(MonotonicTime(self.schedule.now()), &unsent, refused);
        self.queue_turn(queue)
    }

    /// A batch goes out. Gives the attempt back if the link has ended.
    fn queue_send(&mut self, queue: usize, send: Send) -> Result<Option<u64>, Failure> {
        self.queue_sealed(queue, &send.batch)?;
        let now = self.schedule.now();
        let safety = self.phase == Phase::Safety;
        let delay = match self.client_random.u8(..) {
            // A connection on which nothing moves for a while.
            0 if safety => self.client_random.u64(500..4_000) * MILLISECOND,
            _ => self.client_random.u64(50..2_000) * MICROSECOND,
        };
        let (log, acks) = (self.queues[queue].log, self.queues[queue].acks);
        let Some(link) = self.queues[queue].link.as_mut().filter(|link| link.open) else {
            return Ok(Some(send.attempt));
        };
        link.arrives = link.arrives.max(now + delay);
        let (number, node, arrives) = (link.number, link.node, link.arrives);
        self.queues[queue].out.push(send.attempt);
        let asker = Asker::PartitionQueue { queue, link: number, attempt: send.attempt };
        let proposal = Proposal {
            request: RequestId(0),
            batch: send.batch,
            append_time: wants_append_time(log),
            any_first_sequence: false,
            keys: None,
            guard: None,
            after: None,
            chain: None,
            transaction: None,
            bound: dlog_consensus::SizeLimit::default(),
            acks,
        };
        if safety && self.client_random.u8(0..100) == 0 {
            self.schedule.after(delay, Event::Answer { asker, answer: Answer::Broken });
            if self.client_random.bool() {
                return Ok(None);
            }
        }
        let inbound = Box::new(Inbound::Propose { log, asker, proposal });
        self.schedule.after(arrives - now, Event::Ask { node, inbound });
        Ok(None)
    }

    /// Notes a batch that is sent for the first time.
    fn queue_sealed(&mut self, queue: usize, batch: &Bytes) -> Result<(), Failure> {
        let key = key_of(batch);
        let one = &mut self.queues[queue];
        if !one.known.insert(key) {
            return Ok(());
        }
        let decoded = decode_records(batch).and_then(Iterator::collect::<Result<Vec<_>, _>>);
        let decoded = decoded.map_err(|error| {
            Failure::correctness(format!("a lane made a batch that is none: {error}"))
        })?;
        let records = decoded.len() as u64;
        for (place, found) in decoded.into_iter().enumerate() {
            let number = found.record.key.as_deref().and_then(QueueProducer::record_of);
            let sealed = Sealed { key, place: place as u64, records, since: self.schedule.now() };
            one.sealed.extend(number.map(|number| (number, sealed)));
        }
        let (log, producer, number) = (one.log, one.number, one.batches);
        one.batches += 1;
        let covered = one.acks != Acks::Leader;
        let acks = &mut self.checkers.of(log).acks;
        let known = acks.acked_end();
        let order = Order::Rising;
        acks.sent(
            key,
            SentBatch { producer, number, records: records as u32, order, covered, known },
        );
        Ok(())
    }

    /// A record's caller learns its fate: that must be true.
    fn queue_reported(
        &mut self,
        queue: usize,
        record: u64,
        result: Result<Offset, dlog_client::Error>,
    ) -> Result<(), Failure> {
        let one = &mut self.queues[queue];
        if one.has_given_up() {
            return Ok(());
        }
        let log = one.log;
        let sealed = one.told(record).map_err(Failure::correctness)?;
        self.trace.note(
            self.schedule.now(),
            Some(log),
            format_args!("lane {queue} record {record}: {result:?}"),
        );
        let acks = &mut self.checkers.of(log).acks;
        let told = match (sealed, result) {
            (Some(sealed), Ok(at)) => {
                if sealed.since >= self.phase_since {
                    self.fresh.insert(log);
                }
                let impossible =
                    || format!("record {record} was acked at {at}, before its batch's first");
                sealed
                    .offsets(at)
                    .ok_or_else(impossible)
                    .and_then(|(first, last)| acks.acked(sealed.key, first, last))
            }
            (None, Ok(at)) => Err(format!("record {record} was acked at {at}, and never sent")),
            (Some(sealed), Err(error)) if error.outcome() == Outcome::Rejected => {
                self.counts.rejected += 1;
                acks.rejected(sealed.key)
            }
            (None, Err(error)) if error.outcome() == Outcome::Unknown => {
                Err(format!("record {record} was never sent, and its fate is said to be unknown"))
            }
            (_, Err(_)) => Ok(()),
        };
        told.map_err(|what| {
            Failure::correctness(format!("log {log}: lane {queue}: {what}")).about(log)
        })
    }

    /// The search for the leader is over: a hint is believed, else any replica's word for it.
    pub(crate) fn on_queue_find(&mut self, queue: usize) -> Result<(), Failure> {
        let Some(find) = self.queues[queue].finding.take() else { return Ok(()) };
        let log = self.queues[queue].log;
        let known = self.queues[queue].leader.filter(|_| find.stale_since.is_none());
        let leader = known.or_else(|| self.leader_said(log));
        self.queues[queue].leader = leader;
        let result = match leader {
            Some(node) if self.nodes[node].process.is_some() => {
                Ok(self.queue_found(queue, node, &find))
            }
            Some(_) => Err(connection_error(Outcome::Rejected, "no connection")),
            None => {
                let error = ErrorDetail::rejected(
                    ErrorCode::NoLeader,
                    Stage::Replication,
                    "nobody leads just now",
                );
                Err(Refused { error: error.into(), hinted: false })
            }
        };
        self.queues[queue].queue.found(MonotonicTime(self.schedule.now()), result);
        self.queue_turn(queue)
    }

    fn queue_found(&mut self, queue: usize, node: usize, find: &Find) -> FoundLeader {
        let one = &mut self.queues[queue];
        if one.link.is_none_or(|link| !link.open || link.node != node) {
            one.links += 1;
            one.link =
                Some(Link { number: one.links, node, open: true, arrives: self.schedule.now() });
            one.out.clear();
        }
        FoundLeader { link: one.links, node: crate::node::id_of(node), id: find.id.map(|_| one.id) }
    }

    /// Whom one of a log's replicas takes for the leader.
    pub(crate) fn leader_said(&mut self, log: LogId) -> Option<usize> {
        let node = self.client_random.choice(self.directory.nodes_of(log))?;
        let process = self.nodes[node].process.as_ref()?;
        let replica = process.shard.replicator.host().get(*process.by_log.get(&log)?)?;
        replica.progress().leader.map(node_of)
    }

    pub(crate) fn on_queue_answer(
        &mut self,
        queue: usize,
        link: u64,
        attempt: u64,
        answer: Answer,
    ) -> Result<(), Failure> {
        let one = &mut self.queues[queue];
        if one.has_given_up() || one.link.is_none_or(|one| one.number != link || !one.open) {
            return Ok(());
        }
        let result = match answer {
            Answer::Appended(appended) => {
                self.counts.duplicates += u64::from(appended.duplicate);
                Ok(Placed { first: appended.base_offset, last: appended.last_offset })
            }
            Answer::Refused(error) => {
                let hint = error.leader.map(number_of);
                one.leader = hint.or(one.leader);
                Err(Refused { error: (*error).into(), hinted: hint.is_some() })
            }
            _ => return self.queue_broke(queue),
        };
        one.out.retain(|out| *out != attempt);
        one.queue.answered(MonotonicTime(self.schedule.now()), attempt, result);
        self.queue_turn(queue)
    }

    /// The link has ended: nobody knows what became of what is out on it.
    fn queue_broke(&mut self, queue: usize) -> Result<(), Failure> {
        let now = MonotonicTime(self.schedule.now());
        let one = &mut self.queues[queue];
        if let Some(link) = &mut one.link {
            link.open = false;
        }
        one.queue.link_closed();
        for attempt in std::mem::take(&mut one.out) {
            one.queue.answered(
                now,
                attempt,
                Err(connection_error(Outcome::Unknown, "the link broke")),
            );
        }
        self.queue_turn(queue)
    }
}

fn connection_error(outcome: Outcome, message: &str) -> Refused {
    let error = ErrorDetail::new(ErrorCode::Unavailable, Stage::Connection, outcome, message);
    Refused { error: error.into(), hinted: false }
}
