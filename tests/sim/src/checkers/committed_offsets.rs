//! Committed offsets of consumer groups: an acked one is never lost, and a fetch never returns an
//! older one than any client had seen before the fetch began.
//!
//! Each group has one client that commits. It sends one offset after the other, each greater than
//! the last, and waits for the answer.

use std::collections::BTreeMap;

/// A committed offset; -1 stands for none.
pub type At = i64;

#[derive(Clone, Copy, Debug)]
struct Known {
    /// The greatest that was sent.
    sent: At,
    /// The greatest that any client has seen.
    seen: At,
}

/// What is known of all groups.
#[derive(Debug, Default)]
pub struct CommittedOffsets {
    groups: BTreeMap<String, Known>,
}

impl CommittedOffsets {
    fn of(&mut self, group: &str) -> &mut Known {
        self.groups.entry(group.to_owned()).or_insert(Known { sent: -1, seen: -1 })
    }

    /// A group's client sends a commit.
    pub fn sent(&mut self, group: &str, at: At) {
        let known = self.of(group);
        known.sent = known.sent.max(at);
    }

    /// It was acked.
    pub fn acked(&mut self, group: &str, at: At) {
        let known = self.of(group);
        known.seen = known.seen.max(at);
    }

    /// The least offset that a fetch which begins now may return.
    pub fn seen(&self, group: &str) -> At {
        self.groups.get(group).map_or(-1, |known| known.seen)
    }

    /// A fetch has returned `at`, and had to return `least` or more.
    ///
    /// # Errors
    /// If it is an older one, or one that nobody sent.
    pub fn read(&mut self, group: &str, least: At, at: At) -> Result<(), String> {
        let known = self.of(group);
        if at < least {
            return Err(format!(
                "the committed offset of {group} was fetched as {at}, but {least} was seen before"
            ));
        }
        if at > known.sent {
            return Err(format!(
                "the committed offset of {group} was fetched as {at}, which nobody sent"
            ));
        }
        known.seen = known.seen.max(at);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_committed_offset_never_goes_back() {
        let mut offsets = CommittedOffsets::default();
        offsets.sent("g", 4);
        offsets.read("g", -1, -1).expect("not committed yet");
        offsets.read("g", -1, 5).expect_err("nobody sent it");
        offsets.acked("g", 4);
        offsets.read("g", -1, -1).expect("it was asked for before");
        offsets.read("g", offsets.seen("g"), -1).expect_err("lost");
        offsets.sent("g", 6);
        offsets.read("g", offsets.seen("g"), 6).expect("committed, though not acked");
        offsets.read("g", offsets.seen("g"), 4).expect_err("seen by another one");
    }
}
