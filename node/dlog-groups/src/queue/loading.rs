//! [`Stored`]: the queues that earlier leaders have left. They come to life in the first step,
//! since that knows the wall time and can complete what was half written.

use super::countdown::Countdown;
use super::exchange::Span;
use super::ledger::Ledger;
use super::reasons::Reasons;
use super::request::LetterRange;
use super::stored::{
    self, DEAD, DEATHS, DROPPED, Dropped, FAILURES, Failure, HURRIED, LETTERS, LettersValue, NEXTS,
    NextValue, RUNS, RangeValue, RunValue, TAILS, TailValue,
};
use super::{Queue, Turn};
use crate::machine::StateView;
use crate::request::Partition;
use prost::Message as _;
use std::collections::BTreeMap;

/// The ranges of each partition.
type StoredRuns = BTreeMap<Partition, StoredRanges>;

/// By first offset.
#[derive(Default)]
struct StoredRanges {
    runs: Vec<(u64, RunValue)>,
    dead: BTreeMap<u64, RangeValue>,
    hurried: BTreeMap<u64, RangeValue>,
}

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
        let mut stored = Stored { queues, letters: BTreeMap::new(), orphans };
        stored
            .load_ranges(state, RUNS, |all, first, run: RunValue| {
                run.state.as_ref()?;
                all.runs.push((first, run));
                Some(())
            })
            .ok_or("the jobs of a queue")?;
        stored
            .load_ranges(state, DEAD, |all, first, dead| {
                all.dead.insert(first, dead);
                Some(())
            })
            .ok_or("the dead jobs of a queue")?;
        stored
            .load_ranges(state, HURRIED, |all, first, hurried| {
                all.hurried.insert(first, hurried);
                Some(())
            })
            .ok_or("the hurried jobs of a queue")?;
        stored.load_reasons(state, DEATHS, |queue| &mut queue.deaths).ok_or("why jobs died")?;
        stored
            .load_reasons(state, FAILURES, |queue| &mut queue.failures)
            .ok_or("why jobs failed")?;
        stored.load_letters(state).ok_or("the dead letters of a queue")?;
        Ok((!stored.queues.is_empty() || !stored.orphans.is_empty()).then_some(stored))
    }

    fn load_ranges<T: prost::Message + Default>(
        &mut self,
        state: &impl StateView,
        prefix: &[u8],
        add: impl Fn(&mut StoredRanges, u64, T) -> Option<()>,
    ) -> Option<()> {
        let mut load = |key: &[u8], value: &[u8]| {
            let (name, partition, first) = stored::range_of(prefix, key)?;
            let Some((_, all)) = self.queues.get_mut(name) else {
                self.orphans.push(key.to_vec());
                return Some(());
            };
            add(all.entry(partition).or_default(), first, T::decode(value).ok()?)
        };
        let mut are_readable = true;
        state.visit(prefix, &mut |key, value| are_readable &= load(key, value).is_some());
        are_readable.then_some(())
    }

    fn load_reasons(
        &mut self,
        state: &impl StateView,
        prefix: &[u8],
        reasons: fn(&mut Queue) -> &mut Reasons,
    ) -> Option<()> {
        for (key, value) in state.scan(prefix) {
            let (name, number) = stored::failure_of(prefix, &key)?;
            match self.queues.get_mut(name) {
                Some((queue, _)) => {
                    reasons(queue).entries.insert(number, Failure::decode(value).ok()?);
                }
                None => self.orphans.push(key.to_vec()),
            }
        }
        Some(())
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
            for (partition, StoredRanges { runs, dead, hurried }) in runs {
                queue.with(turn, partition, |ledger, step| {
                    ledger.runs.load(step, runs, ledger.marks.next);
                    ledger.load_dead(step, dead);
                    ledger.hurried.load(step, hurried);
                    ledger.hurried.remove(step, ledger.marks.next..u64::MAX);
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
