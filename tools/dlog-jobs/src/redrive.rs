//! [`Redrive`]: sends one batch of dead letters back to their topics, or discards it.
//!
//! ```text
//! claim ─► send ─► settle ─► release what was not sent
//! ```
//!
//! Invariants:
//! - A letter is sent only after its claim, so two retries at once send it once.
//! - It is settled only after its job was acknowledged, so a retry that is killed loses none. That
//!   one repeats at most a batch.
//!
//! The machine is pure. Its caller carries out each [`Step`], and reports the result.

use crate::ranges::{joined, last_of, pair};
use dlog_client::v1::{JobRange, LetterChange, LetterRange};
use dlog_core::mutants::{self, Mutant};
use std::collections::BTreeSet;

/// A record of a dead-letter topic.
#[derive(Clone, Debug)]
pub struct Letter {
    /// It ends with the record. The offsets before it have none.
    pub covered: JobRange,
    /// The records of others are settled too, so that the next retry needn't read them.
    pub is_own: bool,
    /// The job that its headers name. With it, the queue refuses the claim if it can retry the job
    /// in place.
    pub job: Option<JobRange>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    Retry,
    Discard,
}

/// What the caller does next.
#[derive(Clone, Debug, PartialEq)]
pub enum Step {
    /// Claim these letters, and call [`Redrive::claimed`].
    Claim(Vec<LetterRange>),
    /// Send the letters with these indexes in the batch, and call [`Redrive::sent`].
    Send(Vec<usize>),
    /// Make this change, and call [`Redrive::settled`].
    Settle(LetterChange, Vec<LetterRange>),
    /// Release these claims. Nothing follows, and if it fails, they run out.
    Release(Vec<LetterRange>),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    Claiming,
    Sending,
    Settling,
    Done,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LetterStatus {
    /// It is another queue's, or no dead letter.
    Foreign,
    /// Another retry has it, or the queue doesn't allow its claim.
    Unclaimed,
    Claimed,
    Sent,
    Discarded,
}

#[derive(Debug)]
pub struct Redrive {
    action: Action,
    stage: Stage,
    letters: Vec<(JobRange, LetterStatus)>,
}

impl Redrive {
    /// The letters of one partition are in the order of their offsets.
    pub fn begin(action: Action, batch: Vec<Letter>) -> (Redrive, Step) {
        let mut letters = Vec::new();
        let mut claims = Vec::new();
        for Letter { covered, is_own, job } in batch {
            assert!(covered.first < covered.end, "a letter has an offset");
            if is_own {
                claims.push(pair(last_of(&covered), job));
            }
            letters.push((
                covered,
                if is_own { LetterStatus::Unclaimed } else { LetterStatus::Foreign },
            ));
        }
        (Redrive { action, stage: Stage::Claiming, letters }, Step::Claim(claims))
    }

    /// Takes the letters whose claims were granted.
    pub fn claimed(&mut self, granted: &[JobRange]) -> Step {
        assert_eq!(self.stage, Stage::Claiming);
        let key = |letter: &JobRange| (letter.topic_id, letter.partition, letter.end);
        let granted = BTreeSet::from_iter(granted.iter().map(key));
        for (covered, state) in &mut self.letters {
            let is_granted =
                granted.contains(&key(covered)) || mutants::is(Mutant::LetterSentUnclaimed);
            if *state == LetterStatus::Unclaimed && is_granted {
                *state = LetterStatus::Claimed;
            }
        }
        if self.action == Action::Discard {
            return self.settle();
        }
        self.stage = Stage::Sending;
        Step::Send(self.indexes(LetterStatus::Claimed))
    }

    /// Takes, for each letter of [`Step::Send`], whether its job was acknowledged.
    pub fn sent(&mut self, are_acknowledged: &[bool]) -> Step {
        assert_eq!(self.stage, Stage::Sending);
        let indexes = self.indexes(LetterStatus::Claimed);
        assert_eq!(indexes.len(), are_acknowledged.len(), "each letter has a result");
        for (index, is_acknowledged) in indexes.into_iter().zip(are_acknowledged) {
            if *is_acknowledged || mutants::is(Mutant::UnsentLetterSettled) {
                self.letters[index].1 = LetterStatus::Sent;
            }
        }
        self.settle()
    }

    fn settle(&mut self) -> Step {
        self.stage = Stage::Settling;
        let (own, change) = match self.action {
            // Passing other queues' letters needs no entry in the audit log, and no admin.
            Action::Discard if !self.indexes(LetterStatus::Claimed).is_empty() => {
                (LetterStatus::Claimed, LetterChange::Discard)
            }
            _ => (LetterStatus::Sent, LetterChange::Sent),
        };
        let done = self
            .letters
            .iter()
            .filter(|(_, state)| *state == own || *state == LetterStatus::Foreign);
        let ranges = joined(done.map(|(covered, _)| covered.clone()));
        Step::Settle(change, ranges.into_iter().map(|letters| pair(letters, None)).collect())
    }

    /// Takes whether the change has succeeded. If not, letters that were sent keep their claims,
    /// since another retry would send them again at once.
    pub fn settled(&mut self, is_settled: bool) -> Step {
        assert_eq!(self.stage, Stage::Settling);
        self.stage = Stage::Done;
        if is_settled && self.action == Action::Discard {
            for index in self.indexes(LetterStatus::Claimed) {
                self.letters[index].1 = LetterStatus::Discarded;
            }
        }
        let unsent = self.indexes(LetterStatus::Claimed).into_iter();
        Step::Release(unsent.map(|index| pair(last_of(&self.letters[index].0), None)).collect())
    }

    /// The number of the queue's letters that it could not claim.
    pub fn unclaimed(&self) -> usize {
        self.indexes(LetterStatus::Unclaimed).len()
    }

    pub fn discarded(&self) -> usize {
        self.indexes(LetterStatus::Discarded).len()
    }

    fn indexes(&self, wanted: LetterStatus) -> Vec<usize> {
        (0..self.letters.len()).filter(|index| self.letters[*index].1 == wanted).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::ops::Range;

    fn range(offsets: Range<u64>) -> JobRange {
        JobRange { topic_id: 9, first: offsets.start, end: offsets.end, ..JobRange::default() }
    }

    fn letters<const N: usize>(all: [(u64, u64); N]) -> Vec<LetterRange> {
        all.into_iter().map(|(first, end)| pair(range(first..end), None)).collect()
    }

    /// Offset 1 is another queue's, 2 has no record, and another retry has claimed 4.
    fn claimed(action: Action) -> (Redrive, Step) {
        let batch = [(0..1, true), (1..2, false), (2..4, true), (4..5, true), (5..6, true)];
        let batch =
            batch.map(|(offsets, is_own)| Letter { covered: range(offsets), is_own, job: None });
        let (mut redrive, step) = Redrive::begin(action, batch.into());
        assert_eq!(step, Step::Claim(letters([(0, 1), (3, 4), (4, 5), (5, 6)])));
        let step = redrive.claimed(&[range(0..1), range(3..4), range(5..6)]);
        assert_eq!(redrive.unclaimed(), 1);
        (redrive, step)
    }

    #[test]
    fn only_what_was_claimed_and_acknowledged_is_settled() {
        for is_settled in [true, false] {
            let (mut redrive, step) = claimed(Action::Retry);
            assert_eq!(step, Step::Send(vec![0, 2, 4]));
            assert_eq!(
                redrive.sent(&[true, true, false]),
                Step::Settle(LetterChange::Sent, letters([(0, 4)]))
            );
            assert_eq!(redrive.settled(is_settled), Step::Release(letters([(5, 6)])));
        }
    }

    #[test]
    fn a_refused_discard_holds_up_no_retry() {
        let (mut redrive, step) = claimed(Action::Discard);
        assert_eq!(step, Step::Settle(LetterChange::Discard, letters([(0, 4), (5, 6)])));
        assert_eq!(redrive.settled(false), Step::Release(letters([(0, 1), (3, 4), (5, 6)])));
        assert_eq!(redrive.discarded(), 0);

        let (mut redrive, _) = claimed(Action::Discard);
        assert_eq!((redrive.settled(true), redrive.discarded()), (Step::Release(Vec::new()), 3));
    }

    #[test]
    fn passing_the_letters_of_others_is_no_discard() {
        let foreign = Letter { covered: range(0..1), is_own: false, job: None };
        let (mut redrive, _) = Redrive::begin(Action::Discard, vec![foreign]);
        assert_eq!(redrive.claimed(&[]), Step::Settle(LetterChange::Sent, letters([(0, 1)])));
    }
}
