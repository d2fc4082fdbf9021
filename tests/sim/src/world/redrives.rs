//! Two operators retry and discard a queue's dead letters, with the real [`Redrive`]. While faults
//! come, each may be killed between any two steps.

use super::jobs::{PATIENCE, TOPIC_ID};
use super::{Event, Phase, World};
use crate::checkers::jobs::Job;
use crate::checkers::letters::Letters;
use crate::clients::{Answer, Asker};
use crate::report::Failure;
use crate::schedule::MILLISECOND;
use dlog_client::v1::{self, JobRange};
use dlog_core::{PartitionIndex, TopicId};
use dlog_groups::queue::exchange::Span;
use dlog_groups::queue::{self, LetterChange, LetterPage, LetterRange};
use dlog_jobs::redrive::{Action, Letter, Redrive, Step};

/// The id of the dead-letter topic, which has one partition.
pub(super) const LETTER_TOPIC_ID: u64 = u64::MAX;
const OPERATORS: usize = 2;
const BATCH_MAX: usize = 6;

#[derive(Default)]
pub(crate) struct Redrives {
    operators: Vec<Operator>,
    pub(super) checker: Letters,
    attempts: u64,
}

#[derive(Default)]
struct Operator {
    /// Without one, it lists the letters.
    batch: Option<Batch>,
    /// The attempt whose answer it awaits, and when it has asked.
    awaits: Option<(u64, u64)>,
    /// The jobs that were known to be dead when it asked for the list.
    dead: Vec<Job>,
}

struct Batch {
    redrive: Redrive,
    step: Step,
    offsets: Vec<u64>,
    claimed_at: u64,
}

fn span(range: &JobRange) -> Span {
    Span { topic: range.topic_id, index: range.partition, first: range.first, end: range.end }
}

fn one_offset(topic_id: u64, (partition, first): Job) -> JobRange {
    JobRange { topic_id, partition, first, end: first + 1, ..JobRange::default() }
}

fn offsets(ranges: &[v1::LetterRange]) -> impl Iterator<Item = u64> {
    ranges
        .iter()
        .filter_map(|range| range.letters.as_ref())
        .flat_map(|letters| letters.first..letters.end)
}

impl World {
    pub(super) fn make_operators(&mut self) {
        for operator in 0..OPERATORS {
            self.redrives.operators.push(Operator::default());
            self.schedule.after(MILLISECOND, Event::Redrive { operator });
        }
    }

    pub(crate) fn on_redrive(&mut self, operator: usize) -> Result<(), Failure> {
        if !matches!(self.phase, Phase::Safety | Phase::Core) {
            return Ok(());
        }
        self.schedule
            .after(self.client_random.u64(1..150) * MILLISECOND, Event::Redrive { operator });
        let (now, own) = (self.schedule.now(), &mut self.redrives.operators[operator]);
        if self.phase == Phase::Safety && self.client_random.u8(..40) == 0 {
            self.counts.redrives_killed += u64::from(own.batch.is_some());
            *own = Operator::default();
        }
        if !self.jobs.is_made || own.awaits.is_some_and(|(_, asked)| now < asked + PATIENCE) {
            return Ok(());
        }
        let queue = self.jobs.queue.clone();
        let (change, ranges) = match own.batch.as_ref().map(|batch| batch.step.clone()) {
            None => {
                own.dead = self.jobs.checker.dead();
                self.ask_as_operator(operator, queue::Request::Letters { queue, from: None });
                return Ok(());
            }
            Some(Step::Send(indexes)) => {
                let sent = self.send_letters(operator, &indexes);
                return sent.map_err(|what| Failure::correctness(what).about(self.groups[0].log));
            }
            Some(Step::Claim(ranges)) => (LetterChange::Claim, ranges),
            Some(Step::Settle(change, ranges)) => {
                if change == v1::LetterChange::Discard {
                    offsets(&ranges).for_each(|letter| self.redrives.checker.discarding(letter));
                }
                (LetterChange::Settle, ranges)
            }
            Some(Step::Release(ranges)) => (LetterChange::Release, ranges),
        };
        let given = |it: &v1::LetterRange| {
            Some(LetterRange::new(span(it.letters.as_ref()?), it.jobs.as_ref().map(span)))
        };
        let ranges = ranges.iter().filter_map(given).collect();
        self.ask_as_operator(operator, queue::Request::ChangeLetters { queue, change, ranges });
        Ok(())
    }

    fn ask_as_operator(&mut self, operator: usize, request: queue::Request) {
        self.redrives.attempts += 1;
        let attempt = self.redrives.attempts;
        self.redrives.operators[operator].awaits = Some((attempt, self.schedule.now()));
        self.ask_queue(Asker::Operator { operator, attempt }, request);
    }

    /// While faults come, a write may fail, or succeed without an acknowledgement.
    fn send_letters(&mut self, operator: usize, indexes: &[usize]) -> Result<(), String> {
        let batch = self.redrives.operators[operator].batch.as_mut().expect("it has a step");
        let mut are_acknowledged = Vec::new();
        for index in indexes {
            let luck = if self.phase == Phase::Safety { self.random.u8(..6) } else { u8::MAX };
            if luck > 0 {
                self.redrives.checker.written(batch.offsets[*index], batch.claimed_at)?;
                self.counts.letters_sent += 1;
            }
            are_acknowledged.push(luck > 1);
        }
        batch.step = batch.redrive.sent(&are_acknowledged);
        Ok(())
    }

    pub(crate) fn on_operator_answer(
        &mut self,
        operator: usize,
        attempt: u64,
        answer: Answer,
    ) -> Result<(), Failure> {
        let own = &mut self.redrives.operators[operator];
        let awaited = own.awaits.take_if(|(awaited, _)| *awaited == attempt);
        let (Some((_, asked)), Answer::OfGroup(answer)) = (awaited, answer) else { return Ok(()) };
        let checked = match answer {
            Ok(dlog_groups::Answer::Queue(answer)) => match *answer {
                queue::Answer::Letters(page) => self.letters_listed(operator, &page),
                queue::Answer::ChangedLetters(parts) => {
                    self.letters_changed(operator, asked, &parts);
                    Ok(())
                }
                other => Err(format!("a retry of letters was told {other:?}")),
            },
            other => Err(format!("a retry of letters was told {other:?}")),
        };
        checked.map_err(|what| Failure::correctness(what).about(self.groups[0].log))
    }

    /// Begins a batch. The records of remembered jobs count as deleted, so their letters are sent
    /// too.
    fn letters_listed(&mut self, operator: usize, page: &LetterPage) -> Result<(), String> {
        let Redrives { operators, checker, .. } = &mut self.redrives;
        let tail =
            page.tails.get(&(TopicId(LETTER_TOPIC_ID), PartitionIndex(0))).copied().unwrap_or(0);
        let in_ranges = page.ranges.iter().flat_map(|range| range.letters.offsets());
        let waiting = Vec::from_iter(in_ranges.chain(tail..checker.end()));
        checker.listed(&waiting, &operators[operator].dead)?;
        if waiting.is_empty() {
            return Ok(());
        }
        // The claims of a killed retry last for a minute, so the first letters may not be free.
        let skipped = self.client_random.usize(..=waiting.len().saturating_sub(BATCH_MAX));
        let offsets = Vec::from_iter(waiting.into_iter().skip(skipped).take(BATCH_MAX));
        let letter = |offset: &u64| {
            let is_remembered = page
                .ranges
                .iter()
                .any(|it| it.jobs.is_some() && it.letters.offsets().contains(offset));
            let job = checker.job(*offset).map(|job| one_offset(TOPIC_ID, job));
            let covered = one_offset(LETTER_TOPIC_ID, (0, *offset));
            Letter { covered, is_own: job.is_some(), job: if is_remembered { None } else { job } }
        };
        let action = if self.client_random.u8(..6) == 0 { Action::Discard } else { Action::Retry };
        let (redrive, step) = Redrive::begin(action, offsets.iter().map(letter).collect());
        operators[operator].batch = Some(Batch { redrive, step, offsets, claimed_at: 0 });
        Ok(())
    }

    fn letters_changed(&mut self, operator: usize, asked: u64, parts: &[LetterRange]) {
        let Redrives { operators, checker, .. } = &mut self.redrives;
        let mut batch = operators[operator].batch.take().expect("it has a step");
        batch.step = match &batch.step {
            Step::Claim(_) => {
                batch.claimed_at = asked;
                let granted =
                    parts.iter().map(|part| one_offset(LETTER_TOPIC_ID, (0, part.letters.first)));
                batch.redrive.claimed(&Vec::from_iter(granted))
            }
            Step::Settle(_, ranges) => {
                offsets(ranges).for_each(|letter| checker.settled(letter, self.schedule.now()));
                batch.redrive.settled(true)
            }
            Step::Release(_) => return,
            Step::Send(_) => unreachable!("no coordinator is asked to send"),
        };
        operators[operator].batch = Some(batch);
    }
}
