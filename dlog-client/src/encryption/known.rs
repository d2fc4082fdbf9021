//! [`KnownKeys`]: the data keys that a reader has unwrapped, and how far it has counted under each.

use super::Cause;
use super::cipher::{DataKey, EnvelopeHash};
use std::collections::{BTreeMap, HashMap};

/// So many of the latest data keys are remembered at least, and twice as many at most.
const REMEMBERED: usize = 1 << 16;

/// What a reader knows of its way through one partition.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct History {
    /// Whether it has met and remembers all data keys, so that a new one must begin at number 0.
    pub(super) is_complete: bool,
    /// How often it was moved past records.
    pub(super) moves: u32,
}

/// One data key and its count.
#[derive(Debug)]
pub(super) struct Known {
    pub(super) key: DataKey,
    pub(super) partition: u32,
    /// The first and the last of the latest numbers without a gap.
    run: Option<(u32, u32)>,
    /// Records since the last number that weren't genuine. Each was reported, and may have had one.
    pub(super) damaged: u32,
    /// [`History::moves`] as of the last number.
    moves: u32,
}

impl Known {
    pub(super) fn new(key: DataKey, partition: u32) -> Known {
        Known { key, partition, run: None, damaged: 0, moves: 0 }
    }

    /// The highest number so far.
    pub(super) fn last(&self) -> Option<u32> {
        self.run.map(|(_, last)| last)
    }

    /// Takes the highest number that an earlier reader has had.
    pub(super) fn has_counted(&mut self, last: u32) {
        if self.last() < Some(last) {
            self.run = Some((last, last));
        }
    }

    /// Takes the number of a genuine record. After a gap the count goes on from it.
    pub(super) fn count(
        &mut self,
        number: u32,
        history: History,
        allows_gaps: bool,
    ) -> Result<(), Cause> {
        let (first, expected, is_strict) = match self.run {
            Some((first, last)) if (first..=last).contains(&number) => {
                return Err(Cause::Repeated { number });
            }
            Some((_, last)) if number < last => {
                return Err(Cause::OutOfOrder { number, after: last });
            }
            Some((first, last)) => (first, last + 1, self.moves == history.moves),
            None => (number, 0, history.is_complete),
        };
        self.run = Some((if number == expected { first } else { number }, number));
        self.moves = history.moves;
        let is_excused = number - expected <= std::mem::take(&mut self.damaged);
        if is_excused || allows_gaps || !is_strict {
            Ok(())
        } else {
            Err(Cause::Gap { number, expected })
        }
    }
}

/// Two generations of data keys: when the recent one is full, the older one is forgotten.
pub(super) struct KnownKeys {
    recent: HashMap<EnvelopeHash, Known>,
    older: HashMap<EnvelopeHash, Known>,
    pub(super) generation: usize,
    pub(super) histories: BTreeMap<u32, History>,
}

impl KnownKeys {
    pub(super) fn new() -> KnownKeys {
        KnownKeys {
            recent: HashMap::new(),
            older: HashMap::new(),
            generation: REMEMBERED,
            histories: BTreeMap::new(),
        }
    }

    pub(super) fn take(&mut self, hash: &EnvelopeHash) -> Option<Known> {
        self.recent.remove(hash).or_else(|| self.older.remove(hash))
    }

    pub(super) fn put(&mut self, hash: EnvelopeHash, known: Known) {
        if self.recent.len() >= self.generation {
            for (_, forgotten) in self.older.drain() {
                // Its next record will look like the first of a new data key.
                self.histories.entry(forgotten.partition).or_default().is_complete = false;
            }
            std::mem::swap(&mut self.recent, &mut self.older);
        }
        self.recent.insert(hash, known);
    }

    pub(super) fn len(&self) -> usize {
        self.recent.len() + self.older.len()
    }
}
