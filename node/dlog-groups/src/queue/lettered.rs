//! What a queue does with the dead jobs that have letters.

use super::exchange::{Buried, LettersFound, Span};
use super::request::{LetterChange, LetterPage, LetterRange};
use super::{PAGE_RANGES_MAX, QUEUE_DEAD_RANGES_MAX, Queue, Turn};
use crate::error::GroupError;
use crate::request::Partition;
use dlog_core::{PartitionIndex, TopicId};
use std::ops::Range;
use std::time::Duration;

/// How long a letter is left to the retry that has claimed it. A new coordinator knows no claims.
const CLAIM_LASTS: Duration = Duration::from_secs(60);
const CLAIMS_MAX: usize = 100_000;
/// Counted letters leave the other half of a queue's room to the jobs that die later.
const COUNTED_BELOW_RANGES: usize = QUEUE_DEAD_RANGES_MAX / 2;

impl Queue {
    /// Comes before the jobs stop dying, so that no prefix of the step loses one.
    pub(super) fn note_letters(
        &mut self,
        turn: &mut Turn<'_>,
        Buried { letters, jobs, .. }: &Buried,
    ) {
        let Some(letters) = *letters else { return };
        if !(self.definition.settings.remembers_dead && self.keeps_dead()) {
            return self.letters.pass(turn.changes, letters);
        }
        let mut first = letters.first;
        for jobs in jobs {
            let end = first + (jobs.end - jobs.first);
            self.letters.remember(
                turn.changes,
                LetterRange::new(Span { first, end, ..letters }, Some(*jobs)),
                false,
            );
            first = end;
        }
    }

    pub(crate) fn list_letters(&self, from: Option<(Partition, u64)>) -> LetterPage {
        let mut all = self.letters.from(from.unwrap_or((Span::default().partition(), 0)));
        let ranges = all.by_ref().take(PAGE_RANGES_MAX).collect();
        let mut page = LetterPage {
            ranges,
            next: all.next().map(|range| range.letters),
            ..LetterPage::default()
        };
        if from.is_none() {
            page.tails = self
                .letters
                .tails
                .iter()
                .map(|(partition, tail)| (*partition, tail.first))
                .collect();
            page.deaths = self.deaths.newest_first().cloned().collect();
            let with_history = self.letters.tails.iter().filter(|(_, tail)| tail.has_history);
            page.topics_with_history = with_history.map(|((topic, _), _)| *topic).collect();
        }
        page
    }

    /// Returns the next offsets to read in that partition.
    pub(crate) fn count_letters(
        &mut self,
        turn: &mut Turn<'_>,
        found: &LettersFound,
    ) -> Result<Range<u64>, GroupError> {
        let has_room = self.allowance.may_keep_dead && self.dead_ranges() < COUNTED_BELOW_RANGES;
        if !has_room && !found.letters.is_empty() {
            return Err(GroupError::Full);
        }
        self.letters.count(turn.changes, found);
        // A former dead-letter topic gets no further letters, so what others write there needs no
        // read.
        let is_former = self
            .definition
            .settings
            .dead_letter
            .as_ref()
            .is_none_or(|name| name.as_str() != found.topic);
        if is_former && found.is_at_end {
            self.letters.complete_tail(turn.changes, found.read.partition());
        }
        Ok(self.letters.uncounted(found.read.partition()))
    }

    /// Returns the parts that have changed.
    pub(crate) fn change_letters(
        &mut self,
        turn: &mut Turn<'_>,
        change: LetterChange,
        given: &[LetterRange],
    ) -> Vec<LetterRange> {
        let now = turn.now.monotonic;
        self.claims.retain(|_, until| now < *until);
        let mut changed = Vec::new();
        for range in given {
            match change {
                LetterChange::Retry => changed.extend(self.retry_in_place(turn, range.letters)),
                LetterChange::Settle => changed.extend(self.settle_letters(turn, range.letters)),
                LetterChange::Claim if self.may_claim(range) => {
                    self.claims.insert(range.letters, now.plus(CLAIM_LASTS));
                    changed.push(*range);
                }
                LetterChange::Restore if self.keeps_dead() => {
                    self.letters.remember(turn.changes, *range, true);
                    changed.push(*range);
                }
                LetterChange::Expire => self.expire_letters(turn, range.letters),
                LetterChange::Claim | LetterChange::Release | LetterChange::Restore => {}
            }
            if matches!(change, LetterChange::Settle | LetterChange::Release) {
                let of = |first| Span { first, end: 0, ..range.letters };
                let ended = Vec::from_iter(
                    self.claims
                        .range(of(range.letters.first)..of(range.letters.end))
                        .map(|it| *it.0),
                );
                ended.iter().for_each(|letter| _ = self.claims.remove(letter));
            }
        }
        if change == LetterChange::Restore {
            self.forget_revived(turn);
        }
        changed
    }

    /// A caller names the job if it knows that only from the letter. The job may be dying, or be
    /// remembered by now, and must then be retried in place.
    fn may_claim(&self, &LetterRange { letters, jobs, .. }: &LetterRange) -> bool {
        if self.claims.len() >= CLAIMS_MAX
            || self.claims.contains_key(&letters)
            || !self.letters.waits(letters)
        {
            return false;
        }
        let Some(jobs) = jobs else { return true };
        let is_dying = self
            .ledgers
            .get(&jobs.partition())
            .is_some_and(|ledger| ledger.is_dying(jobs.offsets()));
        let is_remembered = self.letters.within(letters).iter().any(|range| range.jobs.is_some());
        !is_dying && !is_remembered
    }

    fn settle_letters(&mut self, turn: &mut Turn<'_>, letters: Span) -> Vec<LetterRange> {
        let settled = Vec::from_iter(self.letters.settle(turn.changes, letters));
        for jobs in settled.iter().filter_map(|part| part.jobs) {
            if self.ledgers.contains_key(&jobs.partition()) {
                self.with(turn, jobs.partition(), |ledger, step| {
                    ledger.forget_hurried(step, jobs.offsets())
                });
            }
        }
        settled
    }

    fn retry_in_place(&mut self, turn: &mut Turn<'_>, letters: Span) -> Vec<LetterRange> {
        let mut parts = self.letters.within(letters);
        parts.retain(|part| {
            part.jobs.is_some_and(|jobs| self.ledgers.contains_key(&jobs.partition()))
        });
        for (letters, jobs) in parts.iter().filter_map(|part| Some((part.letters, part.jobs?))) {
            self.with(turn, jobs.partition(), |ledger, step| ledger.revive(step, jobs.offsets()));
            self.letters.settle(turn.changes, letters);
        }
        parts
    }

    /// Settles the letters of jobs that are unfinished again, or are kept without a letter. That
    /// follows a seek, a restore, and a step of which only a prefix was committed.
    pub(crate) fn forget_revived(&mut self, turn: &mut Turn<'_>) {
        let mut revived = Vec::new();
        for LetterRange { letters, jobs, .. } in self.letters.from((Span::default().partition(), 0))
        {
            let Some((jobs, ledger)) =
                jobs.and_then(|jobs| Some((jobs, self.ledgers.get(&jobs.partition())?)))
            else {
                continue;
            };
            let letter_of = |job: u64| letters.first + (job - jobs.first);
            revived.extend(
                ledger.known(jobs.offsets()).map(|it| {
                    Span::new(letters.partition(), letter_of(it.start)..letter_of(it.end))
                }),
            );
        }
        revived.into_iter().for_each(|letters| drop(self.letters.settle(turn.changes, letters)));
    }

    /// For topics that are taken out of the queue.
    pub(crate) fn forget_letters_of(
        &mut self,
        turn: &mut Turn<'_>,
        goes: impl Fn(TopicId) -> bool,
    ) {
        let all = self.letters.from((Span::default().partition(), 0));
        let theirs = Vec::from_iter(
            all.filter(|range| range.jobs.is_some_and(|jobs| goes(TopicId(jobs.topic)))),
        );
        theirs.into_iter().for_each(|range| drop(self.letters.settle(turn.changes, range.letters)));
    }

    /// The jobs of deleted letters are kept as those that never had any.
    fn expire_letters(&mut self, turn: &mut Turn<'_>, deleted: Span) {
        for LetterRange { letters, jobs, is_counted } in self.letters.within(deleted) {
            match jobs {
                Some(jobs) if self.ledgers.contains_key(&jobs.partition()) => {
                    self.with(turn, jobs.partition(), |ledger, step| {
                        ledger.keep_finished(step, jobs.offsets())
                    });
                }
                Some(jobs) => {
                    self.drop_jobs(turn, jobs, "their topic and their letters were deleted")
                }
                None if is_counted && self.definition.settings.remembers_dead => {
                    self.drop_jobs(
                        turn,
                        letters,
                        "the queue knew them only by these letters, which were deleted",
                    );
                }
                None => {}
            }
            self.letters.cut(turn.changes, letters);
        }
    }

    /// Makes sure that the letters in a topic are still found once another one takes its place.
    pub(crate) fn keep_letter_topic(&mut self, turn: &mut Turn<'_>, topic: TopicId) {
        self.letters.keep_tail(turn.changes, (topic, PartitionIndex(0)));
    }

    /// For dead-letter topics that were deleted.
    pub(super) fn expire_letter_topics(
        &mut self,
        turn: &mut Turn<'_>,
        goes: impl Fn(TopicId) -> bool,
    ) {
        for partition in
            Vec::from_iter(self.letters.tails.keys().copied().filter(|(topic, _)| goes(*topic)))
        {
            self.expire_letters(turn, Span::new(partition, 0..u64::MAX));
            self.letters.drop_tail(turn.changes, partition);
        }
    }

    /// The offset of the first range in each partition that has any.
    pub(super) fn first_letters(&self) -> Vec<(Partition, u64)> {
        let first = |partition: &Partition| {
            self.letters
                .from((*partition, 0))
                .next()
                .filter(|it| it.letters.partition() == *partition)
        };
        self.letters
            .tails
            .keys()
            .filter_map(first)
            .map(|it| (it.letters.partition(), it.letters.first))
            .collect()
    }
}
