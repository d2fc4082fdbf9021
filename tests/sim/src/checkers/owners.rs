//! The owners of a group's partitions: none reads after its successor, or commits after its
//! removal.

use std::collections::BTreeMap;

/// A member's hold on a partition. Later ones have higher numbers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    pub number: u64,
    pub partition: u32,
    pub member: String,
    /// The member's epoch or generation.
    pub epoch: i32,
}

#[derive(Debug, Default)]
pub struct Owners {
    /// By partition: the last grant that was used, and when.
    last: BTreeMap<u32, (Grant, u64)>,
    /// By member: the epochs below this one are known to be over.
    ended: BTreeMap<String, i32>,
}

impl Owners {
    /// Notes that a member uses a grant.
    ///
    /// # Errors
    /// If the partition has another owner by now.
    pub fn reads(&mut self, grant: &Grant, now: u64) -> Result<(), String> {
        match self.last.insert(grant.partition, (grant.clone(), now)) {
            Some((last, _)) if last.number >= grant.number && last != *grant => {
                Err(format!("two owners: {grant:?} is used after {last:?}"))
            }
            _ => Ok(()),
        }
    }

    /// Notes that a partition is read by a member that can't know whether it is still its owner.
    pub fn note_read(&mut self, partition: u32, now: u64) {
        self.last.entry(partition).and_modify(|(_, at)| *at = now);
    }

    pub fn epochs_end(&mut self, member: &str, below: i32) {
        let ended = self.ended.entry(member.to_owned()).or_default();
        *ended = below.max(*ended);
    }

    pub fn has_successor(&self, grant: &Grant) -> bool {
        self.last.get(&grant.partition).is_some_and(|(last, _)| last.number > grant.number)
    }

    /// Whether a commit under this grant must be refused from now on.
    pub fn is_fenced(&self, grant: &Grant) -> bool {
        self.has_successor(grant)
            && self.ended.get(&grant.member).is_some_and(|ended| grant.epoch < *ended)
    }

    pub fn partitions_read_since(&self, time: u64) -> usize {
        self.last.values().filter(|(_, at)| *at >= time).count()
    }
}
