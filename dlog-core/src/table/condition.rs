//! [`ConditionalWrite`]: what a leader's node decides about a write with a condition.
//!
//! 1. The node looks at its index, or for an end at its high watermark.
//! 2. If the condition fails, the node may be a deposed leader. It takes a read index, and looks
//!    again.
//! 3. It proposes the batch with a [`Guard`], even after a failure: only the replica knows whether
//!    the batch repeats one that was appended.
//! 4. If the replica has appended a write that the look has missed, the node waits for it and
//!    starts over.

use crate::mutants::{self, Mutant};
use crate::{ErrorCode, ErrorDetail, Offset, Stage};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// The partition ends at this offset.
    End(Offset),
    /// The key has this revision.
    Revision(Offset),
    Absent,
    Exists,
}

/// A key's revision in the committed records below `end`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Seen {
    pub revision: Option<Offset>,
    pub end: Offset,
}

impl Condition {
    pub fn holds(self, seen: Seen) -> bool {
        match self {
            Condition::End(end) => seen.end == end,
            Condition::Revision(revision) => seen.revision == Some(revision),
            Condition::Absent => seen.revision.is_none(),
            Condition::Exists => seen.revision.is_some(),
        }
    }
}

/// A replica appends a batch with a guard only if the condition held, and nothing has changed
/// since.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Guard {
    /// The hash of the key. Without one, every record is a change.
    pub key: Option<u32>,
    pub since: Offset,
    pub holds: bool,
    pub is_retry: bool,
}

/// One attempt of a client.
#[derive(Clone, Copy, Debug)]
pub struct ConditionalWrite {
    condition: Condition,
    key: Option<u32>,
    /// An earlier attempt has an unknown outcome, and may still arrive.
    is_retry: bool,
    is_confirmed: bool,
}

impl ConditionalWrite {
    /// `key` is `None` for an end.
    pub fn new(condition: Condition, key: Option<&[u8]>, is_retry: bool) -> ConditionalWrite {
        ConditionalWrite { condition, key: key.map(super::key_hash), is_retry, is_confirmed: false }
    }

    /// The guard to propose. `None`: take a read index, wait until a look covers it, and call this
    /// again.
    pub fn guard(&mut self, seen: Seen) -> Option<Guard> {
        let holds = self.condition.holds(seen);
        let is_decided = holds || std::mem::replace(&mut self.is_confirmed, true);
        let guard = Guard { key: self.key, since: seen.end, holds, is_retry: self.is_retry };
        (is_decided || mutants::is(Mutant::ConflictUnconfirmed)).then_some(guard)
    }

    /// The answer after the replica has refused a guard that didn't hold.
    ///
    /// # Errors
    /// With outcome unknown, if an earlier attempt may yet find the condition true.
    pub fn conflict(&self, seen: Seen) -> Result<Seen, ErrorDetail> {
        let is_past =
            matches!(self.condition, Condition::End(at) | Condition::Revision(at) if at < seen.end);
        if is_past || !self.is_retry {
            return Ok(seen);
        }
        let text = "the condition doesn't hold now, but an earlier attempt got no answer and may \
                    still be applied";
        Err(ErrorDetail::unknown(ErrorCode::UnsafeRefused, Stage::Admission, text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SEEN: Seen = Seen { revision: Some(Offset(7)), end: Offset(10) };

    #[test]
    fn only_a_failure_needs_a_read_index() {
        let mut write = ConditionalWrite::new(Condition::Revision(Offset(7)), Some(b"k"), false);
        assert!(write.guard(SEEN).is_some_and(|guard| guard.holds && guard.since == SEEN.end));
        let later = Seen { revision: None, end: Offset(11) };
        assert_eq!(
            [write.guard(later), write.guard(later)].map(|guard| guard.map(|it| it.holds)),
            [None, Some(false)]
        );
    }

    #[test]
    fn a_retry_is_a_conflict_only_if_its_condition_can_never_hold() {
        use Condition::{Absent, End, Revision};
        for (condition, is_final) in [
            (Revision(Offset(9)), true),
            (Revision(Offset(10)), false),
            (End(Offset(9)), true),
            (End(Offset(11)), false),
            (Absent, false),
        ] {
            let is_conflict =
                |is_retry| ConditionalWrite::new(condition, None, is_retry).conflict(SEEN).is_ok();
            assert_eq!((is_conflict(false), is_conflict(true)), (true, is_final), "{condition:?}");
        }
    }
}
