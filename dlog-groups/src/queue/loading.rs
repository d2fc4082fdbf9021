//! [`Stored`]: the queues that earlier leaders have left. They come to life in the first step,
//! since that knows the wall time and can complete what was half written.

use super::ledger::Ledger;
use super::stored::{self, DEAD, DeadValue, NEXTS, NextValue, RUNS, RunValue};
use super::{Queue, Turn};
use crate::machine::StateView;
use crate::request::Partition;
use prost::Message as _;
use std::collections::BTreeMap;

/// The runs and the dead jobs of each partition, by first offset.
type StoredRuns = BTreeMap<Partition, (BTreeMap<u64, RunValue>, BTreeMap<u64, DeadValue>)>;

pub(crate) struct Stored {
    queues: BTreeMap<String, (Queue, StoredRuns)>,
    /// The keys of queues that were half created or half deleted.
    orphans: Vec<Vec<u8>>,
}

impl Stored {
    /// `None` if there is nothing.
    pub(crate) fn load(state: &impl StateView) -> Result<Option<Stored>, String> {
        let mut queues = BTreeMap::<_, (_, StoredRuns)>::new();
        let mut orphans = Vec::new();
        for (name, definition) in stored::definitions(state)? {
            let queue = Queue::new(&name, definition, crate::committed_offsets::read(state, &name, None));
            queues.insert(name, (queue, BTreeMap::new()));
        }
        for (key, value) in state.scan(NEXTS) {
            let ((name, partition), marks) =
                stored::next_of(&key).zip(NextValue::decode(value).ok()).ok_or("the state of a queue's partition")?;
            let Some((queue, _)) = queues.get_mut(name) else {
                orphans.push(key.to_vec());
                continue;
            };
            let start = queue.ledgers.get(&partition).map_or(0, |ledger| ledger.marks.next);
            queue.ledgers.insert(partition, Ledger::new(partition, start, Some(marks)));
        }
        for (key, value) in state.scan(RUNS) {
            let run = RunValue::decode(value).ok().filter(|run| run.state.is_some());
            let ((name, partition, first), run) = stored::range_of(RUNS, &key).zip(run).ok_or("the jobs of a queue")?;
            match queues.get_mut(name) {
                Some((_, runs)) => _ = runs.entry(partition).or_default().0.insert(first, run),
                None => orphans.push(key.to_vec()),
            }
        }
        for (key, value) in state.scan(DEAD) {
            let ((name, partition, first), dead) =
                stored::range_of(DEAD, &key).zip(DeadValue::decode(value).ok()).ok_or("the dead jobs of a queue")?;
            match queues.get_mut(name) {
                Some((_, runs)) => _ = runs.entry(partition).or_default().1.insert(first, dead),
                None => orphans.push(key.to_vec()),
            }
        }
        Ok((!queues.is_empty() || !orphans.is_empty()).then_some(Stored { queues, orphans }))
    }

    pub(crate) fn resume(self, turn: &mut Turn<'_>) -> BTreeMap<String, Queue> {
        turn.changes.extend(self.orphans.into_iter().map(|key| (key, None)));
        let mut queues = BTreeMap::new();
        for (name, (mut queue, runs)) in self.queues {
            for (partition, (runs, dead)) in runs {
                queue.with(turn, partition, |ledger, step| {
                    ledger.runs.load(step, runs, ledger.marks.next);
                    ledger.load_dead(step, dead);
                });
            }
            queue.has_restarted_locks = true;
            queue.touched.extend(queue.ledgers.keys());
            queues.insert(name, queue);
        }
        queues
    }
}
