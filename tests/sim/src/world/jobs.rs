//! The workers of a queue take, settle and pause. The coordinator is the real one; the queue's
//! partitions are only ends that grow. Each worker is also their leader, and examines delayed jobs.

use super::redrives::LETTER_TOPIC_ID;
use super::{Event, Phase, World};
use crate::checkers::jobs::{Job, Jobs};
use crate::clients::{Answer, Asker};
use crate::node::{Inbound, node_of};
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_core::queue::settings::{DEAD_LETTER, DELAY_MAX, DELIVERIES, LOCK, ORDERED, RETRY_DELAY};
use dlog_core::{PartitionIndex, Record, ReplicaId, TimestampMs, TopicId};
use dlog_groups::queue::exchange::{
    Burial, Buried, Exchange, Exchanged, Offer, Settlement, Span, Verdict,
};
use dlog_groups::queue::schedule::Examiner;
use dlog_groups::queue::{self, Configure, DelayedChange, Status};
use dlog_groups::{GroupError, Request, coordinator_of};
use std::time::Duration;

const WORKERS: usize = 5;
const PARTITIONS: u32 = 2;
const TOPIC: &str = "jobs";
pub(super) const TOPIC_ID: u64 = 1;
const LOCK_NS: u64 = 1_000 * MILLISECOND;
pub(super) const PATIENCE: u64 = 400 * MILLISECOND;

#[derive(Default)]
pub(crate) struct Workers {
    pub(super) queue: String,
    workers: Vec<Worker>,
    pub(super) checker: Jobs,
    attempts: u64,
    /// Where each partition ends. It grows while faults come.
    end: u64,
    has_delays: bool,
    /// A job that waits for its time, and is hurried next.
    to_hurry: Option<Job>,
    pub(super) is_made: bool,
    /// Whether the coordinator has said that all jobs are finished.
    is_done: bool,
}

#[derive(Default)]
struct Worker {
    /// Its jobs, with their holders.
    held: Vec<(Job, u64)>,
    /// What it reports of the jobs that weren't due.
    withheld: Vec<Settlement>,
    /// The job that it has last asked to hurry, as an operator would.
    hurried: Job,
    /// It repeats this until it has an answer, as a node does.
    exchange: Option<Exchange>,
    /// The attempt whose answer it awaits, and when it has asked.
    awaits: Option<(u64, u64)>,
}

fn span((partition, offset): Job, length: u64) -> Span {
    Span::new((TopicId(TOPIC_ID), PartitionIndex(partition)), offset..offset + length)
}

fn jobs_of(span: Span) -> impl Iterator<Item = Job> {
    span.offsets().map(move |offset| (span.index, offset))
}

impl World {
    /// The queue has the coordinator of the first group of offsets.
    pub(super) fn make_workers(&mut self) {
        let coordinator = coordinator_of(&self.groups[0].group);
        let mut names = (0..).map(|number| format!("queue-{number}"));
        self.jobs.queue =
            names.find(|name| coordinator_of(name) == coordinator).unwrap_or_default();
        let kind = self.client_random.u8(..3);
        (self.jobs.checker.is_ordered, self.jobs.has_delays) = (kind == 0, kind == 1);
        for worker in 0..WORKERS {
            self.jobs.workers.push(Worker::default());
            self.schedule.after(MILLISECOND, Event::Work { worker });
        }
        self.make_operators();
    }

    pub(crate) fn on_work(&mut self, worker: usize) {
        if !matches!(self.phase, Phase::Safety | Phase::Core | Phase::Healed) {
            return;
        }
        let now = self.schedule.now();
        let pauses = self.phase == Phase::Safety && self.client_random.u8(..40) == 0;
        let most = if pauses { 3 * LOCK_NS } else { 60 * MILLISECOND };
        self.schedule.after(self.client_random.u64(MILLISECOND..most), Event::Work { worker });
        self.produce_job();
        // Each retry takes several of the small entries here, so quick ones can delay every answer
        // for good.
        let patience = if self.phase == Phase::Safety { PATIENCE } else { 10 * PATIENCE };
        if self.jobs.workers[worker].awaits.is_some_and(|(_, asked)| now < asked + patience) {
            return;
        }
        self.jobs.attempts += 1;
        let attempt = self.jobs.attempts;
        let request = self.next_request(worker);
        self.jobs.workers[worker].awaits = Some((attempt, now));
        self.ask_queue(Asker::Worker { worker, attempt }, request);
    }

    fn produce_job(&mut self) {
        // An ordered or delayed job takes more steps, and the backlog must be finished in the same
        // time.
        let turns_per_job = match (self.jobs.checker.is_ordered, self.jobs.has_delays) {
            (true, _) => 40,
            (_, true) => 16,
            _ => 4,
        };
        self.jobs.end +=
            u64::from(self.phase == Phase::Safety && self.client_random.u8(..turns_per_job) == 0);
    }

    /// The leader's clock may be far ahead, and no majority then confirms it.
    fn examiner(&mut self, answer: &Exchanged) -> Examiner {
        let is_wrong = self.random.u8(..10) == 0;
        let now_ms = self.schedule.now() / MILLISECOND + if is_wrong { 3_600_000 } else { 0 };
        let delay_max = Duration::from_millis(answer.delay_max_ms.into());
        Examiner {
            retention: None,
            delay_max,
            // Simulated time begins in 1970.
            refuses_seconds: false,
            now: TimestampMs(now_ms as i64),
            is_clock_confirmed: !is_wrong,
            is_hurried: false,
        }
    }

    pub(super) fn ask_queue(&mut self, asker: Asker, request: queue::Request) {
        let request = Request::Queue(Box::new(request));
        let log = self.groups[0].log;
        let leader = self.leader_said(log).filter(|_| self.client_random.u8(..8) > 0);
        let node = leader.or_else(|| self.client_random.choice(self.directory.nodes_of(log)));
        self.ask(node.unwrap_or_default(), Inbound::Group { log, asker, request });
    }

    fn next_request(&mut self, worker: usize) -> queue::Request {
        let queue = self.jobs.queue.clone();
        if !self.jobs.is_made {
            let ordered = if self.jobs.checker.is_ordered { "true" } else { "false" };
            let delay_max = if self.jobs.has_delays { "2000" } else { "0" };
            let settings = [
                (LOCK, "1000"),
                (DELIVERIES, "3"),
                (RETRY_DELAY, "50"),
                (DEAD_LETTER, "dead"),
                (ORDERED, ordered),
                (DELAY_MAX, delay_max),
            ];
            let settings =
                settings.map(|(name, value)| (name.to_owned(), Some(value.to_owned()))).into();
            let topics = [TOPIC.to_owned()].into();
            return queue::Request::Configure(Configure {
                queue,
                topics,
                settings,
                ..Configure::default()
            });
        }
        if self.jobs.workers[worker].exchange.is_none()
            && let Some(job) = self.jobs.to_hurry.take()
        {
            self.jobs.workers[worker].hurried = job;
            self.jobs.checker.hurrying(job);
            return queue::Request::ChangeDelayed {
                queue,
                change: DelayedChange::Hurry,
                spans: vec![span(job, 1)],
                new_in: [].into(),
            };
        }
        let exchange = match self.jobs.workers[worker].exchange.take() {
            Some(last) => {
                Exchange { round: last.round + 1, unanswered: last.unanswered + 1, ..last }
            }
            None if self.client_random.u8(..10) == 0 => return queue::Request::Status { queue },
            None => self.draw_exchange(worker),
        };
        self.jobs.workers[worker].exchange = Some(exchange.clone());
        queue::Request::Exchange(exchange)
    }

    fn draw_exchange(&mut self, worker: usize) -> Exchange {
        let Workers { queue, workers, checker, attempts, end, .. } = &mut self.jobs;
        let mut settlements = std::mem::take(&mut workers[worker].withheld);
        for Settlement { span, holder, .. } in &settlements {
            checker.settling((span.index, span.first), *holder, false);
        }
        workers[worker].held.retain(|(job, holder)| {
            let verdict = match self.client_random.u8(..20) {
                _ if self.phase != Phase::Safety => Verdict::Accept,
                0..6 => return true,
                6..9 => Verdict::Renew,
                9..14 => Verdict::Release,
                14 => Verdict::Reject,
                _ => Verdict::Accept,
            };
            settlements.push(Settlement::new(span(*job, 1), *holder, verdict));
            if verdict != Verdict::Renew {
                checker.settling(*job, *holder, verdict == Verdict::Accept);
            }
            verdict == Verdict::Renew
        });
        let offer = |partition| Offer {
            name: TOPIC.to_owned(),
            span: span((partition, 0), *end),
            stable_end: *end,
            hidden: 0,
        };
        Exchange {
            queue: queue.clone(),
            settlements,
            holder: *attempts,
            count: self.client_random.u32(0..6),
            offers: (0..PARTITIONS).map(offer).collect(),
            ..Exchange::default()
        }
    }

    pub(crate) fn on_worker_answer(
        &mut self,
        worker: usize,
        attempt: u64,
        answer: Answer,
    ) -> Result<(), Failure> {
        let awaited = self.jobs.workers[worker].awaits.take_if(|(awaited, _)| *awaited == attempt);
        let (Some((_, asked)), Answer::OfGroup(answer)) = (awaited, answer) else { return Ok(()) };
        let checked = match answer {
            Ok(dlog_groups::Answer::Queue(answer)) => match *answer {
                queue::Answer::Exchanged(answer) => self.exchanged(worker, asked, &answer),
                queue::Answer::Status(status) => self.check_status(&status),
                queue::Answer::Changed(1) => {
                    self.counts.jobs_hurried += 1;
                    self.jobs
                        .checker
                        .hurried(self.jobs.workers[worker].hurried, self.schedule.now());
                    Ok(())
                }
                _ => {
                    self.jobs.is_made = true;
                    Ok(())
                }
            },
            Err(GroupError::QueueExists) => {
                self.jobs.is_made = true;
                Ok(())
            }
            other => Err(format!("the job queue's worker was told {other:?}")),
        };
        checked.map_err(|what| Failure::correctness(what).about(self.groups[0].log))
    }

    fn exchanged(&mut self, worker: usize, asked: u64, answer: &Exchanged) -> Result<(), String> {
        let (now, examiner) = (self.schedule.now(), self.examiner(answer));
        let Workers { workers, checker, has_delays, to_hurry, .. } = &mut self.jobs;
        let Worker { held, withheld, exchange, .. } = &mut workers[worker];
        let exchange = exchange.take().expect("an exchange was awaited");
        for (number, settlement) in (0..).zip(&exchange.settlements) {
            let job = (settlement.span.index, settlement.span.first);
            if answer.refused.iter().any(|refused| refused.number == number) {
                self.counts.locks_lost += 1;
                held.retain(|one| *one != (job, settlement.holder));
            } else if settlement.verdict() == Verdict::Accept {
                self.counts.jobs_accepted += 1;
                self.counts.ordered_jobs += u64::from(checker.is_ordered);
                checker.accepted(job, now);
            } else if settlement.delay_ms > Some(500) && self.client_random.bool() {
                *to_hurry = Some(job);
            } else if settlement.verdict() == Verdict::Renew {
                checker.locked(job, settlement.holder, asked, LOCK_NS, now)?;
            }
        }
        let locked = answer
            .locks
            .iter()
            .flat_map(|lock| jobs_of(lock.span).map(|job| (job, lock.is_hurried)));
        for (job, is_hurried) in locked {
            let examiner = Examiner { is_hurried, ..examiner };
            checker.locked(job, exchange.holder, asked, LOCK_NS, now)?;
            // The time is drawn at the first read, so that no backlog lets it pass. Some exceed the
            // limit.
            let random = &mut self.client_random;
            let draw = || {
                (*has_delays && random.bool())
                    .then(|| (now / MILLISECOND + random.u64(..3_300)) * MILLISECOND)
            };
            let timed = |due: u64| {
                Record::default().with_deliver_at(TimestampMs((due / MILLISECOND) as i64))
            };
            let record = checker.due.entry(job).or_insert_with(draw).map(timed).unwrap_or_default();
            if let Some(settlement) =
                examiner.withhold(span(job, 1), exchange.holder, &record.headers)
            {
                checker.withheld(job, asked)?;

                self.counts.jobs_withheld += 1;
                withheld.push(settlement);
            } else {
                checker.delivered(job, now)?;
                held.push((job, exchange.holder));
            }
        }
        Ok(())
    }

    fn check_status(&mut self, status: &Status) -> Result<(), String> {
        let mut finished = 0;
        for ((_, index), progress) in &status.partitions {
            self.jobs.checker.finished(index.0, progress.start)?;
            finished += progress.start;
        }
        self.jobs.is_done =
            self.phase != Phase::Safety && finished == self.jobs.end * u64::from(PARTITIONS);
        Ok(())
    }

    pub(super) fn send_burial(&mut self, replica: ReplicaId, burial: Box<Burial>) {
        let life = self.nodes[node_of(replica)].life;
        self.schedule
            .after(self.random.u64(1..200) * MILLISECOND, Event::Bury { replica, life, burial });
    }

    /// While faults come, a burial may fail before or after its copies, or make only some of them.
    pub(crate) fn on_bury(&mut self, replica: ReplicaId, life: u64, burial: &Burial) {
        let luck = if self.phase == Phase::Safety { self.random.u8(..6) } else { u8::MAX };
        let count = match luck {
            0 => 0,
            1 => 1,
            _ => usize::MAX,
        };
        let copies =
            Vec::from_iter(burial.runs.iter().flat_map(|run| jobs_of(run.span)).take(count));
        if self.random.u8(..4) == 0 {
            // Another queue shares the topic.
            self.redrives.checker.append(None);
        }
        for job in &copies {
            self.jobs.checker.copied(*job);
            self.redrives.checker.append(Some(*job));
        }
        self.counts.dead_letters += copies.len() as u64;
        let result = match copies.last().filter(|_| luck != 2) {
            Some((_, last)) => {
                let (copied, partition) = (copies.len() as u64, burial.runs[0].span.partition());
                let end = self.redrives.checker.end();
                let letters =
                    Some(Span { topic: LETTER_TOPIC_ID, index: 0, first: end - copied, end });
                let jobs = copies
                    .iter()
                    .map(|(_, offset)| Span::new(partition, *offset..offset + 1))
                    .collect();
                Ok(Buried { below: last + 1, copied, log_start: 0, letters, jobs })
            }
            None => Err("no answer".to_owned()),
        };
        if self.is_alive(node_of(replica), life) {
            let partition = burial.runs[0].span.partition();
            let request = queue::Request::Buried {
                queue: burial.queue.clone(),
                partition,
                id: burial.id,
                result,
            };
            self.tell_coordinator(
                replica,
                Asker::Worker { worker: 0, attempt: 0 },
                Request::Queue(Box::new(request)),
            );
        }
    }

    pub(super) fn jobs_are_done(&self) -> bool {
        self.jobs.workers.is_empty() || self.jobs.is_done || !self.is_owed(self.groups[0].log)
    }
}
