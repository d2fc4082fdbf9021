//! The requests that commit offsets, at once or in a transaction.

use super::{Coordinator, Outcome, is_name};
use crate::error::GroupError;
use crate::group::{Caller, Group};
use crate::machine::{Now, StateView};
use crate::request::{Answer, Commit, CommittedOffset, METADATA_BYTES_MAX, Membership, Partition};
use crate::state::{encode_offset, offset_key};
use crate::transactions::TransactionError;
use dlog_core::transaction::CheckId;
use std::collections::BTreeMap;

impl<C: Caller, const EPOCH_MAX: i16> Coordinator<C, EPOCH_MAX> {
    pub(super) fn commit(
        &mut self,
        now: Now,
        commit: Commit,
        outcome: &mut Outcome<C>,
    ) -> Result<Answer, GroupError> {
        let topics = self.topics.clone();
        // A refusal of the whole request would cost a classic member all its partitions.
        let (refused, why) = match self.consumer_groups.get(&commit.from.group) {
            Some(group) => (group.check_commit(&commit, topics.as_deref())?, GroupError::NotOwner),
            None => {
                let group = self.group_of(&commit.from)?;
                group.check_commit(now.monotonic, &commit.from)?;
                let answers = &mut outcome.answers;
                (
                    group.fence(now.monotonic, &commit, topics.as_deref(), answers),
                    GroupError::Rebalancing,
                )
            }
        };
        let Commit { from, positions } = commit;
        let refusal = |partition: &Partition| refused.contains(partition).then(|| why.clone());
        let (offsets, answer) = accept(positions, now.wall_ms(), refusal);
        let changes = &mut outcome.changes;
        for (partition, offset) in offsets {
            changes.push((offset_key(&from.group, partition), Some(encode_offset(&offset))));
            // The later request wins, as in Kafka.
            self.staging.remove(&from.group, partition, |_, _| true, changes);
        }
        Ok(answer)
    }

    /// Stages the offsets that have waited for this check.
    pub(super) fn stage(
        &mut self,
        now: Now,
        id: CheckId,
        result: Result<u64, TransactionError>,
        outcome: &mut Outcome<C>,
    ) {
        let Some(held) = self.staging.take_held(id) else { return };
        let number = result.and_then(|number| {
            if held.is_overtaken(number) { Err(TransactionError::Ending) } else { Ok(number) }
        });
        let commit = held.commit;
        let answer = number.map_err(GroupError::from).and_then(|number| {
            self.check_stage(now, &commit, outcome)?;
            let Commit { from, positions } = commit;
            let (offsets, answer) = accept(positions, now.wall_ms(), |_| None);
            self.staging.stage(&from.group, (held.producer, number), offsets, &mut outcome.changes);
            Ok(answer)
        });
        outcome.answers.push((held.caller, answer));
    }

    /// A transaction must not commit its records without all of its offsets.
    fn check_stage(
        &mut self,
        now: Now,
        commit: &Commit,
        outcome: &mut Outcome<C>,
    ) -> Result<(), GroupError> {
        let topics = self.topics.clone();
        let refused = match self.consumer_groups.get(&commit.from.group) {
            Some(_) if commit.from.is_anonymous() => return Ok(()),
            Some(group) => group.check_commit(commit, topics.as_deref())?,
            None => {
                let group = self.group_of(&commit.from)?;
                group.check_stage(now.monotonic, &commit.from)?;
                group.fence(now.monotonic, commit, topics.as_deref(), &mut outcome.answers)
            }
        };
        if refused.is_empty() { Ok(()) } else { Err(GroupError::NotOwner) }
    }

    pub(super) fn stable_offsets(
        &self,
        state: &impl StateView,
        group: &str,
        of: Option<Vec<Partition>>,
    ) -> Answer {
        let mut offsets = crate::committed_offsets::read(state, group, of.as_deref());
        let mut unstable = self.staging.unstable(group);
        offsets.retain(|(partition, _)| unstable.binary_search(partition).is_err());
        if let Some(mut asked) = of {
            asked.sort_unstable();
            unstable.retain(|partition| asked.binary_search(partition).is_ok());
        }
        Answer::StableOffsets { offsets, unstable }
    }

    /// The sender's group. A client outside a group makes it.
    fn group_of(&mut self, from: &Membership) -> Result<&mut Group<C>, GroupError> {
        if !is_name(&from.group) {
            return Err(GroupError::InvalidName);
        }
        if self.queues.contains_key(&from.group) {
            return Err(GroupError::Queue);
        }
        if from.generation < 0 && !self.groups.contains_key(&from.group) {
            self.groups.insert(from.group.clone(), Group::new());
        }
        self.touch(&from.group).ok_or(GroupError::OldGeneration)
    }
}

/// The valid offsets of a request, and its answer. Of a partition that is named many times, the
/// last offset counts.
fn accept(
    offsets: Vec<(Partition, CommittedOffset)>,
    wall_ms: i64,
    refusal: impl Fn(&Partition) -> Option<GroupError>,
) -> (BTreeMap<Partition, CommittedOffset>, Answer) {
    let mut kept = BTreeMap::new();
    let keep = |(partition, offset): (Partition, CommittedOffset)| {
        if let Some(error) = refusal(&partition) {
            return Err(error);
        }
        if offset.metadata.len() > METADATA_BYTES_MAX {
            return Err(GroupError::Metadata);
        }
        kept.insert(partition, CommittedOffset { at_ms: wall_ms, ..offset });
        Ok(())
    };
    let results = offsets.into_iter().map(keep).collect();
    (kept, Answer::Committed(results))
}
