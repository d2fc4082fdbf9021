//! [`Refusals`]: the records that a group has refused for their order, kept in its commits.
//!
//! A replayed record is genuine, and only the records before it give it away. A reader that began
//! at it would accept it. So the metadata of each commit up to that record says
//! `dlog-refused OFFSET CAUSE LAST NUMBER…`.

use super::{Cause, Unverified};
use dlog_core::Offset;
use dlog_protocol::v1::GroupPosition;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

const FIRST_WORD: &str = "dlog-refused";

/// A topic's name, and a partition.
type Partition = (String, u32);

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Refusal {
    pub offset: Offset,
    pub cause: Cause,
    /// The highest number of the record's data key so far.
    pub last: u32,
}

impl Refusal {
    /// `None` for the causes that every reader finds by itself.
    fn text(&self) -> Option<String> {
        let numbers = match self.cause {
            Cause::Repeated { number } => number.to_string(),
            Cause::OutOfOrder { number, after } => format!("{number} {after}"),
            Cause::Gap { number, expected } => format!("{number} {expected}"),
            _ => return None,
        };
        Some(format!("{FIRST_WORD} {} {} {} {numbers}", self.offset, self.cause.name(), self.last))
    }

    fn parse(text: &str) -> Option<Refusal> {
        let [FIRST_WORD, offset, cause, last, ref numbers @ ..] =
            Vec::from_iter(text.split(' '))[..]
        else {
            return None;
        };
        let numbers: Vec<u32> = numbers.iter().map(|it| it.parse().ok()).collect::<Option<_>>()?;
        let cause = match (cause, &numbers[..]) {
            ("repeated", &[number]) => Cause::Repeated { number },
            ("out_of_order", &[number, after]) => Cause::OutOfOrder { number, after },
            ("gap", &[number, expected]) => Cause::Gap { number, expected },
            _ => return None,
        };
        Some(Refusal { offset: Offset(offset.parse().ok()?), cause, last: last.parse().ok()? })
    }
}

/// At most one refusal for each partition. Clones share them.
#[derive(Clone, Debug, Default)]
pub(crate) struct Refusals(Arc<Mutex<Noted>>);

#[derive(Debug, Default)]
struct Noted {
    noted: BTreeMap<Partition, Refusal>,
    new: BTreeSet<Partition>,
}

impl Refusals {
    fn state(&self) -> MutexGuard<'_, Noted> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Takes what the group has committed for some partitions.
    pub(crate) fn load(&self, positions: &[GroupPosition]) {
        let mut state = self.state();
        for at in positions {
            let partition = (at.topic.clone(), at.partition);
            match Refusal::parse(&at.metadata) {
                Some(refusal) => state.noted.insert(partition, refusal),
                None => state.noted.remove(&partition),
            };
        }
    }

    pub(super) fn of_topic(&self, topic: &str) -> BTreeMap<u32, Refusal> {
        let state = self.state();
        let of_topic = state.noted.iter().filter(|((name, _), _)| name == topic);
        of_topic.map(|((_, partition), refusal)| (*partition, refusal.clone())).collect()
    }

    pub(super) fn note(&self, unverified: &Unverified, last: u32) {
        let refusal = Refusal { offset: unverified.offset, cause: unverified.cause.clone(), last };
        if refusal.text().is_some() {
            let partition = (unverified.topic.clone(), unverified.partition);
            let mut state = self.state();
            state.new.insert(partition.clone());
            state.noted.insert(partition, refusal);
        }
    }

    /// The partitions with a refusal since the last call. Each needs a commit, even of the same
    /// offset.
    pub(crate) fn take_new(&self) -> BTreeSet<Partition> {
        std::mem::take(&mut self.state().new)
    }

    /// What to commit for a partition whose next record is `next`.
    pub(crate) fn position(&self, topic: &str, partition: u32, next: Offset) -> GroupPosition {
        let state = self.state();
        let ahead = state.noted.get(&(topic.to_owned(), partition)).filter(|it| it.offset >= next);
        let metadata = ahead.and_then(Refusal::text).unwrap_or_default();
        GroupPosition { topic: topic.to_owned(), partition, offset: next.0, metadata }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_is_in_every_commit_until_the_group_has_passed_it() {
        for cause in [
            Cause::Repeated { number: 1 },
            Cause::OutOfOrder { number: 1, after: 2 },
            Cause::Gap { number: 4, expected: 3 },
        ] {
            let offset = Offset(7);
            let first = Refusals::default();
            first.note(
                &Unverified { topic: "t".into(), partition: 2, offset, cause: cause.clone() },
                5,
            );
            for (next, is_kept) in [(5, true), (7, true), (8, false)] {
                let second = Refusals::default();
                second.load(&[first.position("t", 2, Offset(next))]);
                let expected = is_kept.then(|| Refusal { offset, cause: cause.clone(), last: 5 });
                assert_eq!(second.of_topic("t").remove(&2), expected);
            }
        }
    }
}
