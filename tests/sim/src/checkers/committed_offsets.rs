//! Positions of consumer groups: what was acked is never lost, and nobody is told an older position
//! than anybody was told before the question.
//!
//! Each group has one client that commits. It sends one position after the other, each greater than
//! the last, and waits for the answer.

use std::collections::BTreeMap;

/// A position; -1 stands for none.
pub type At = i64;

#[derive(Clone, Copy, Debug)]
struct Known {
    /// The greatest that was sent.
    sent: At,
    /// The greatest that anybody was told.
    told: At,
}

/// What is known of all groups.
#[derive(Debug, Default)]
pub struct Positions {
    groups: BTreeMap<String, Known>,
}

impl Positions {
    fn of(&mut self, group: &str) -> &mut Known {
        self.groups.entry(group.to_owned()).or_insert(Known { sent: -1, told: -1 })
    }

    /// A group's client sends a position.
    pub fn sent(&mut self, group: &str, at: At) {
        let known = self.of(group);
        known.sent = known.sent.max(at);
    }

    /// It was acked.
    pub fn acked(&mut self, group: &str, at: At) {
        let known = self.of(group);
        known.told = known.told.max(at);
    }

    /// What somebody who asks now must be told at least.
    pub fn told(&self, group: &str) -> At {
        self.groups.get(group).map_or(-1, |known| known.told)
    }

    /// Somebody was told a position, and had to be told `least` at least.
    ///
    /// # Errors
    /// If it is an older one, or one that nobody sent.
    pub fn read(&mut self, group: &str, least: At, at: At) -> Result<(), String> {
        let known = self.of(group);
        if at < least {
            return Err(format!("the position of {group} was told as {at}, but {least} was told before the question"));
        }
        if at > known.sent {
            return Err(format!("the position of {group} was told as {at}, which nobody sent"));
        }
        known.told = known.told.max(at);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_never_goes_back() {
        let mut positions = Positions::default();
        positions.sent("g", 4);
        positions.read("g", -1, -1).expect("not committed yet");
        positions.read("g", -1, 5).expect_err("nobody sent it");
        positions.acked("g", 4);
        positions.read("g", -1, -1).expect("it was asked for before");
        positions.read("g", positions.told("g"), -1).expect_err("lost");
        positions.sent("g", 6);
        positions.read("g", positions.told("g"), 6).expect("committed, though not acked");
        positions.read("g", positions.told("g"), 4).expect_err("seen by another one");
    }
}
