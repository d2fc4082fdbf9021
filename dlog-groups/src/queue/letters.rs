//! [`Letters`]: which offsets of dead-letter topics may have letters of a queue that aren't settled.
//!
//! Each partition of such a topic has a *tail*, from which on nothing is known. Below it, a letter
//! waits only if it is in a range. A range either names the jobs of its letters, which the queue
//! then *remembers*, or it has to be read: other queues' letters may be in it too. So a queue that
//! knows nothing, as after an upgrade, takes all its letters for waiting.
//!
//! The driver may commit only the first changes of a step. They are in an order in which that loses
//! no waiting letter.

use super::exchange::Span;
use super::request::LetterRange;
use super::stored::{LettersValue, TailValue, letters_key, tail_key};
use crate::changes::Change;
use crate::request::Partition;
use prost::Message as _;
use std::collections::BTreeMap;
use std::ops::Range;

/// Invariants: no ranges overlap; each is below its tail; `remembered` is the number of their jobs.
pub(super) struct Letters {
    queue: String,
    ranges: BTreeMap<(Partition, u64), LetterRange>,
    pub(super) tails: BTreeMap<Partition, TailValue>,
    pub(super) remembered: u64,
}

impl LetterRange {
    /// The part with the letters at these offsets.
    pub fn part(self, offsets: Range<u64>) -> LetterRange {
        let (first, end) = (offsets.start.max(self.letters.first), offsets.end.min(self.letters.end));
        let job_of = |jobs: Span, letter: u64| jobs.first + (letter - self.letters.first);
        let jobs = self.jobs.map(|jobs| Span { first: job_of(jobs, first), end: job_of(jobs, end), ..jobs });
        LetterRange { letters: Span { first, end, ..self.letters }, jobs }
    }

    fn job_count(&self) -> u64 {
        self.jobs.map_or(0, |jobs| jobs.end - jobs.first)
    }
}

impl Letters {
    pub(super) fn new(queue: &str) -> Letters {
        Letters { queue: queue.to_owned(), ranges: BTreeMap::new(), tails: BTreeMap::new(), remembered: 0 }
    }

    /// Takes the stored ranges in their order, and completes a half-written step.
    pub(super) fn load(&mut self, changes: &mut Vec<Change>, stored: Vec<LetterRange>) {
        for (index, range) in stored.iter().enumerate() {
            let next = stored.get(index + 1).filter(|next| next.letters.partition() == range.letters.partition());
            match next.filter(|next| next.letters.first < range.letters.end) {
                Some(next) => self.put(changes, range.part(0..next.letters.first)),
                None => self.link(*range),
            }
            let tail = self.tail(range.letters.partition());
            self.set_tail(
                changes,
                range.letters.partition(),
                TailValue { first: tail.first.max(range.letters.end), ..tail },
            );
        }
    }

    pub(super) fn len(&self) -> usize {
        self.ranges.len()
    }

    /// The ranges from a partition and an offset on.
    pub(super) fn from(&self, (partition, offset): (Partition, u64)) -> impl Iterator<Item = LetterRange> {
        let before = self.ranges.range(..(partition, offset)).next_back().map(|(_, range)| *range);
        let before = before.filter(|it| it.letters.partition() == partition && it.letters.end > offset);
        before
            .map(|it| it.part(offset..u64::MAX))
            .into_iter()
            .chain(self.ranges.range((partition, offset)..).map(|it| *it.1))
    }

    /// The parts of ranges that lie in a span.
    pub(super) fn within(&self, span: Span) -> Vec<LetterRange> {
        let is_inside = |it: &LetterRange| it.letters.partition() == span.partition() && it.letters.first < span.end;
        self.from((span.partition(), span.first)).take_while(is_inside).map(|it| it.part(span.offsets())).collect()
    }

    pub(super) fn waits(&self, letter: Span) -> bool {
        letter.first >= self.tail(letter.partition()).first || !self.within(letter).is_empty()
    }

    fn tail(&self, partition: Partition) -> TailValue {
        self.tails.get(&partition).copied().unwrap_or_default()
    }

    /// Notes new letters whose jobs it remembers. If all earlier ones were noted, those between them
    /// and the tail are other queues', or copies that a failover has repeated.
    pub(super) fn remember(&mut self, changes: &mut Vec<Change>, range: LetterRange, is_restored: bool) {
        let (partition, tail) = (range.letters.partition(), self.tail(range.letters.partition()));
        if !tail.is_complete || is_restored {
            self.keep_unread(changes, Span::new(partition, tail.first..range.letters.first));
        }
        self.cut(changes, range.letters);
        self.put(changes, range);
        let (first, is_complete) = (tail.first.max(range.letters.end), !is_restored);
        self.set_tail(changes, partition, TailValue { first, is_complete });
    }

    /// Notes new letters whose jobs it doesn't remember. That usually needs no write.
    pub(super) fn pass(&mut self, changes: &mut Vec<Change>, letters: Span) {
        let tail = self.tail(letters.partition());
        let below = Span { end: letters.end.min(tail.first), ..letters };
        self.cut(changes, below);
        self.keep_unread(changes, below);
        self.set_tail(changes, letters.partition(), TailValue { is_complete: false, ..tail });
    }

    /// Makes sure that no letter in the span waits. Returns the parts of ranges that it had.
    pub(super) fn settle(&mut self, changes: &mut Vec<Change>, letters: Span) -> Vec<LetterRange> {
        let (partition, tail) = (letters.partition(), self.tail(letters.partition()));
        let settled = self.cut(changes, letters);
        self.keep_unread(changes, Span::new(partition, tail.first..letters.first));
        self.set_tail(changes, partition, TailValue { first: tail.first.max(letters.end), ..tail });
        settled
    }

    /// Forgets a partition whose ranges are gone.
    pub(super) fn drop_tail(&mut self, changes: &mut Vec<Change>, partition: Partition) {
        changes.extend(self.tails.remove(&partition).map(|_| (tail_key(&self.queue, partition), None)));
    }

    /// The tails go first, since more letters wait without them.
    pub(super) fn delete(&mut self, changes: &mut Vec<Change>) {
        changes.extend(self.tails.keys().map(|partition| (tail_key(&self.queue, *partition), None)));
        changes
            .extend(self.ranges.keys().map(|(partition, first)| (letters_key(&self.queue, *partition, *first), None)));
        *self = Letters::new(&self.queue);
    }

    fn keep_unread(&mut self, changes: &mut Vec<Change>, letters: Span) {
        if letters.first < letters.end {
            self.put(changes, LetterRange { letters, jobs: None });
        }
    }

    /// Takes a span out of the ranges. The later part of a split one is written first.
    fn cut(&mut self, changes: &mut Vec<Change>, span: Span) -> Vec<LetterRange> {
        let parts = if span.first < span.end { self.within(span) } else { Vec::new() };
        for LetterRange { letters, .. } in &parts {
            let key = *self.ranges.range(..=(span.partition(), letters.first)).next_back().expect("it has this part").0;
            let whole = self.ranges.remove(&key).expect("it was just found");
            self.remembered -= whole.job_count();
            if letters.end < whole.letters.end {
                self.put(changes, whole.part(letters.end..u64::MAX));
            }
            match whole.letters.first < letters.first {
                true => self.put(changes, whole.part(0..letters.first)),
                false => changes.push((letters_key(&self.queue, key.0, key.1), None)),
            }
        }
        parts
    }

    fn put(&mut self, changes: &mut Vec<Change>, range @ LetterRange { letters, jobs }: LetterRange) {
        let value = LettersValue { length: letters.end - letters.first, jobs };
        changes.push((letters_key(&self.queue, letters.partition(), letters.first), Some(value.encode_to_vec())));
        self.link(range);
    }

    fn link(&mut self, range: LetterRange) {
        self.remembered += range.job_count();
        self.ranges.insert((range.letters.partition(), range.letters.first), range);
    }

    fn set_tail(&mut self, changes: &mut Vec<Change>, partition: Partition, tail: TailValue) {
        if tail != self.tail(partition) {
            self.tails.insert(partition, tail);
            changes.push((tail_key(&self.queue, partition), Some(tail.encode_to_vec())));
        }
    }
}
