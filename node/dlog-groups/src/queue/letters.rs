//! [`Letters`]: which offsets of dead-letter topics may have letters of a queue that aren't
//! settled.
//!
//! Each partition of such a topic has a *tail*, from which on nothing is known. Below it, a letter
//! waits only if it is in a range. There are three kinds of ranges:
//!
//! - A *remembered* one names the jobs of its letters.
//! - An *unread* one may have other queues' letters too.
//! - A *counted* one was read, and has only this queue's letters.
//!
//! So a queue that knows nothing, as after an upgrade, takes all its letters for waiting.
//!
//! The driver may commit only the first changes of a step. They are in an order in which that loses
//! no waiting letter.

use super::exchange::{LettersFound, Span};
use super::request::LetterRange;
use super::stored::{LettersValue, TailValue, letters_key, tail_key};
use crate::changes::Change;
use crate::request::Partition;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Invariants: no ranges overlap; each is below its tail; the last three fields follow from the
/// ranges.
pub(super) struct Letters {
    queue: String,
    ranges: BTreeMap<(Partition, u64), LetterRange>,
    pub(super) tails: BTreeMap<Partition, TailValue>,
    pub(super) remembered: u64,
    pub(super) counted: u64,
    /// The keys of the unread ranges.
    unread: BTreeSet<(Partition, u64)>,
}

impl LetterRange {
    /// Without jobs, it is unread.
    pub fn new(letters: Span, jobs: Option<Span>) -> LetterRange {
        LetterRange { letters, jobs, is_counted: false }
    }

    /// The part with the letters at these offsets.
    pub fn part(self, offsets: Range<u64>) -> LetterRange {
        let first = offsets.start.max(self.letters.first);
        let end = offsets.end.min(self.letters.end);
        let job_of = |jobs: Span, letter: u64| jobs.first + (letter - self.letters.first);
        let jobs = self.jobs.map(|jobs| Span {
            first: job_of(jobs, first),
            end: job_of(jobs, end),
            ..jobs
        });
        LetterRange { letters: Span { first, end, ..self.letters }, jobs, ..self }
    }

    fn is_unread(&self) -> bool {
        self.jobs.is_none() && !self.is_counted
    }

    /// The number of dead jobs that it is known to have.
    pub fn job_count(&self) -> u64 {
        if self.is_unread() { 0 } else { self.letters.end - self.letters.first }
    }
}

impl Letters {
    pub(super) fn new(queue: &str) -> Letters {
        let (ranges, tails, unread) = Default::default();
        Letters { queue: queue.to_owned(), ranges, tails, remembered: 0, counted: 0, unread }
    }

    /// Takes the stored ranges in their order, and completes a half-written step.
    pub(super) fn load(&mut self, changes: &mut Vec<Change>, stored: Vec<LetterRange>) {
        for (index, range) in stored.iter().enumerate() {
            let next = stored
                .get(index + 1)
                .filter(|next| next.letters.partition() == range.letters.partition());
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
    pub(super) fn from(
        &self,
        (partition, offset): (Partition, u64),
    ) -> impl Iterator<Item = LetterRange> {
        let before = self.ranges.range(..(partition, offset)).next_back().map(|(_, range)| *range);
        let before =
            before.filter(|it| it.letters.partition() == partition && it.letters.end > offset);
        before
            .map(|it| it.part(offset..u64::MAX))
            .into_iter()
            .chain(self.ranges.range((partition, offset)..).map(|it| *it.1))
    }

    /// The parts of ranges that lie in a span.
    pub(super) fn within(&self, span: Span) -> Vec<LetterRange> {
        let is_inside = |it: &LetterRange| {
            it.letters.partition() == span.partition() && it.letters.first < span.end
        };
        self.from((span.partition(), span.first))
            .take_while(is_inside)
            .map(|it| it.part(span.offsets()))
            .collect()
    }

    pub(super) fn waits(&self, letter: Span) -> bool {
        letter.first >= self.tail(letter.partition()).first || !self.within(letter).is_empty()
    }

    fn tail(&self, partition: Partition) -> TailValue {
        self.tails.get(&partition).copied().unwrap_or_default()
    }

    /// Notes new letters whose jobs it remembers. If all earlier ones were noted, those between
    /// them and the tail are other queues', or copies that a failover has repeated.
    pub(super) fn remember(
        &mut self,
        changes: &mut Vec<Change>,
        range: LetterRange,
        is_restored: bool,
    ) {
        let partition = range.letters.partition();
        let tail = self.tail(range.letters.partition());
        if !tail.is_complete || is_restored {
            self.keep_unread(changes, Span::new(partition, tail.first..range.letters.first));
        }
        self.cut(changes, range.letters);
        self.put(changes, range);
        let first = tail.first.max(range.letters.end);
        let is_complete = !is_restored;
        self.set_tail(changes, partition, TailValue { first, is_complete, has_history: true });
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
        let partition = letters.partition();
        let tail = self.tail(letters.partition());
        let settled = self.cut(changes, letters);
        self.keep_unread(changes, Span::new(partition, tail.first..letters.first));
        self.set_tail(
            changes,
            partition,
            TailValue { first: tail.first.max(letters.end), has_history: true, ..tail },
        );
        settled
    }

    /// The first offsets of a partition at which letters may wait that no count has.
    pub(super) fn uncounted(&self, partition: Partition) -> Range<u64> {
        if let Some(key) = self.unread.range((partition, 0)..=(partition, u64::MAX)).next() {
            return self.ranges[key].letters.offsets();
        }
        let tail = self.tail(partition);
        tail.first..if tail.is_complete { tail.first } else { u64::MAX }
    }

    /// Replaces unread offsets with the letters that were found there. Letters that were settled or
    /// remembered since the read stay so.
    pub(super) fn count(
        &mut self,
        changes: &mut Vec<Change>,
        LettersFound { read, letters, .. }: &LettersFound,
    ) {
        if read.offsets().is_empty() {
            return;
        }
        let partition = read.partition();
        let tail = self.tail(read.partition());
        if !tail.is_complete && tail.first < read.end {
            self.keep_unread(changes, Span::new(partition, tail.first..read.end));
            self.set_tail(changes, partition, TailValue { first: read.end, ..tail });
        }
        for unread in self.within(*read).into_iter().filter(LetterRange::is_unread) {
            let parts = letters
                .iter()
                .map(|own| LetterRange { is_counted: true, ..unread.part(own.offsets()) });
            let counted = Vec::from_iter(parts.filter(|part| !part.letters.offsets().is_empty()));
            self.replace(changes, unread.letters, &counted);
        }
    }

    /// Stores a partition's tail, even if nothing is known of it.
    pub(super) fn keep_tail(&mut self, changes: &mut Vec<Change>, partition: Partition) {
        let tail = self.tails.entry(partition).or_default();
        changes.push((tail_key(&self.queue, partition), Some(tail.encode_to_vec())));
    }

    /// Notes that no letter waits in a partition's tail.
    pub(super) fn complete_tail(&mut self, changes: &mut Vec<Change>, partition: Partition) {
        self.set_tail(changes, partition, TailValue { is_complete: true, ..self.tail(partition) });
    }

    /// Forgets a partition whose ranges are gone.
    pub(super) fn drop_tail(&mut self, changes: &mut Vec<Change>, partition: Partition) {
        changes.extend(
            self.tails.remove(&partition).map(|_| (tail_key(&self.queue, partition), None)),
        );
    }

    /// The tails go first, since more letters wait without them.
    pub(super) fn delete(&mut self, changes: &mut Vec<Change>) {
        changes
            .extend(self.tails.keys().map(|partition| (tail_key(&self.queue, *partition), None)));
        changes.extend(
            self.ranges
                .keys()
                .map(|(partition, first)| (letters_key(&self.queue, *partition, *first), None)),
        );
        *self = Letters::new(&self.queue);
    }

    fn keep_unread(&mut self, changes: &mut Vec<Change>, letters: Span) {
        if letters.first < letters.end {
            self.put(changes, LetterRange::new(letters, None));
        }
    }

    /// Takes a span out of the ranges, and returns the parts that it had.
    pub(super) fn cut(&mut self, changes: &mut Vec<Change>, span: Span) -> Vec<LetterRange> {
        let parts = if span.first < span.end { self.within(span) } else { Vec::new() };
        parts.iter().for_each(|part| self.replace(changes, part.letters, &[]));
        parts
    }

    /// Replaces a part of one range. Later pieces are written first, since a load ends each range
    /// where the next begins.
    fn replace(&mut self, changes: &mut Vec<Change>, part: Span, pieces: &[LetterRange]) {
        let key = *self
            .ranges
            .range(..=(part.partition(), part.first))
            .next_back()
            .expect("it has this part")
            .0;
        let whole = self.unlink(key);
        if part.end < whole.letters.end {
            self.put(changes, whole.part(part.end..u64::MAX));
        }
        pieces.iter().rev().for_each(|piece| self.put(changes, *piece));
        if whole.letters.first < part.first {
            self.put(changes, whole.part(0..part.first));
        }
        if !self.ranges.contains_key(&key) {
            changes.push((letters_key(&self.queue, key.0, key.1), None));
        }
    }

    fn put(
        &mut self,
        changes: &mut Vec<Change>,
        range @ LetterRange { letters, jobs, is_counted }: LetterRange,
    ) {
        let value = LettersValue { length: letters.end - letters.first, jobs, is_counted };
        changes.push((
            letters_key(&self.queue, letters.partition(), letters.first),
            Some(value.encode_to_vec()),
        ));
        self.link(range);
    }

    fn link(&mut self, range: LetterRange) {
        let key = (range.letters.partition(), range.letters.first);
        let length = |span: Span| span.end - span.first;
        assert!(
            range.jobs.is_none_or(|jobs| length(jobs) == length(range.letters)),
            "each letter has one job"
        );
        assert!(self.within(range.letters).is_empty(), "no ranges of letters overlap");
        *self.sum_of(&range) += range.job_count();
        self.unread.extend(range.is_unread().then_some(key));
        self.ranges.insert(key, range);
    }

    fn unlink(&mut self, key: (Partition, u64)) -> LetterRange {
        let range = self.ranges.remove(&key).expect("it is a range's key");
        *self.sum_of(&range) -= range.job_count();
        self.unread.remove(&key);
        range
    }

    fn sum_of(&mut self, range: &LetterRange) -> &mut u64 {
        if range.is_counted { &mut self.counted } else { &mut self.remembered }
    }

    fn set_tail(&mut self, changes: &mut Vec<Change>, partition: Partition, tail: TailValue) {
        if tail != self.tail(partition) {
            self.tails.insert(partition, tail);
            self.keep_tail(changes, partition);
        }
    }
}
