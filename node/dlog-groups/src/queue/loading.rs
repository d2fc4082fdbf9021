//! [`Stored`]: the queues that earlier leaders have left. They come to life in the first step,
//! since that knows the wall time and can complete what was half written.

use super::countdown::Countdown;
use super::exchange::Span;
use super::ledger::Ledger;
use super::request::LetterRange;
use super::stored::{
    self, DEAD, DEATHS, DROPPED, DeadValue, Death, Dropped, LETTERS, LettersValue, NEXTS,
    NextValue, RUNS, RunValue, TAILS, TailValue,
};
use super::{Queue, Turn};
use crate::machine::StateView;
use crate::request::Partition;
use prost::Message as _;
use std::collections::BTreeMap;

/// The runs and the dead jobs of each partition, by first offset.
type StoredRuns = BTreeMap<Partition, (BTreeMap<u64, RunValue>, BTreeMap<u64, DeadValue>)>;

pub(crate) struct Stored {
    queues: BTreeMap<String, (Queue, StoredRuns)>,
    /// The ranges of letters of each queue, in their order.
    letters: BTreeMap<String, Vec<LetterRange>>,
    /// The keys of queues that were half created or half deleted.
    orphans: Vec<Vec<u8>>,
}

impl Stored {
    /// `None` if there is nothing.
    pub(crate) fn load(state: &impl StateView) -> Result<Option<Stored>, String> {
        let mut queues = BTreeMap::<_, (_, StoredRuns)>::new();
        let mut orphans = Vec::new();
        for (name, definition) in stored::definitions(state)? {
            let queue =
                Queue::new(&name, definition, crate::committed_offsets::read(state, &name, None));
            queues.insert(name, (queue, BTreeMap::new()));
        }
        for (key, value) in state.scan(NEXTS) {
            let ((name, partition), marks) = stored::next_of(NEXTS, &key)
                .zip(NextValue::decode(value).ok())
                .ok_or("the state of a queue's partition")?;
            let Some((queue, _)) = queues.get_mut(name) else {
                orphans.push(key.to_vec());
                continue;
            };
            let start = queue.ledgers.get(&partition).map_or(0, |ledger| ledger.marks.next);
            queue.ledgers.insert(partition, Ledger::new(partition, start, Some(marks)));
        }
        for (key, value) in state.scan(RUNS) {
            let run = RunValue::decode(value).ok().filter(|run| run.state.is_some());
            let ((name, partition, first), run) =
                stored::range_of(RUNS, &key).zip(run).ok_or("the jobs of a queue")?;
            match queues.get_mut(name) {
                Some((_, runs)) => _ = runs.entry(partition).or_default().0.insert(first, run),
                None => orphans.push(key.to_vec()),
            }
        }
        for (key, value) in state.scan(DEAD) {
            let ((name, partition, first), dead) = stored::range_of(DEAD, &key)
                .zip(DeadValue::decode(value).ok())
                .ok_or("the dead jobs of a queue")?;
            match queues.get_mut(name) {
                Some((_, runs)) => _ = runs.entry(partition).or_default().1.insert(first, dead),
                None => orphans.push(key.to_vec()),
            }
        }
        let mut stored = Stored { queues, letters: BTreeMap::new(), orphans };
        stored.load_letters(state).ok_or("the dead letters of a queue")?;
        Ok((!stored.queues.is_empty() || !stored.orphans.is_empty()).then_some(stored))
    }

    fn load_letters(&mut self, state: &impl StateView) -> Option<()> {
        for (key, value) in state.scan(LETTERS) {
            let (name, partition, first) = stored::range_of(LETTERS, &key)?;
            let LettersValue { length, jobs, is_counted } = LettersValue::decode(value).ok()?;
            let range = LetterRange {
                letters: Span::new(partition, first..first + length),
                jobs,
                is_counted,
            };
            if self.queues.contains_key(name) {
                self.letters.entry(name.to_owned()).or_default().push(range)
            } else {
                self.orphans.push(key.to_vec())
            }
        }
        for (key, value) in state.scan(TAILS) {
            let (name, partition) = stored::next_of(TAILS, &key)?;
            match self.queues.get_mut(name) {
                Some((queue, _)) => {
                    _ = queue.letters.tails.insert(partition, TailValue::decode(value).ok()?)
                }
                None => self.orphans.push(key.to_vec()),
            }
        }
        for (key, value) in state.scan(DEATHS) {
            let (name, number) = stored::death_of(&key)?;
            match self.queues.get_mut(name) {
                Some((queue, _)) => _ = queue.deaths.0.insert(number, Death::decode(value).ok()?),
                None => self.orphans.push(key.to_vec()),
            }
        }
        for (key, value) in state.scan(DROPPED) {
            match self.queues.get_mut(str::from_utf8(&key[DROPPED.len()..]).ok()?) {
                Some((queue, _)) => queue.dropped = Dropped::decode(value).ok()?,
                None => self.orphans.push(key.to_vec()),
            }
        }
        Some(())
    }

    pub(crate) fn resume(mut self, turn: &mut Turn<'_>) -> BTreeMap<String, Queue> {
        turn.changes.extend(self.orphans.into_iter().map(|key| (key, None)));
        let mut queues = BTreeMap::new();
        for (name, (mut queue, runs)) in self.queues {
            for (partition, (runs, dead)) in runs {
                queue.with(turn, partition, |ledger, step| {
                    ledger.runs.load(step, runs, ledger.marks.next);
                    ledger.load_dead(step, dead);
                });
            }
            queue.letters.load(turn.changes, self.letters.remove(&name).unwrap_or_default());
            queue.forget_revived(turn);
            queue.has_restarted_locks = true;
            queue.countdown = Some(Countdown::start(turn.now.monotonic));
            queue.has_unagreed_delays = true;
            queue.touched.extend(queue.ledgers.keys());
            queues.insert(name, queue);
        }
        queues
    }
}
