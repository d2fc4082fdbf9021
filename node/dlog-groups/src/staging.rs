//! [`Staging`]: offsets that wait for the end of their transaction.
//!
//! A group takes part in a transaction as a partition does. It holds the request, asks the
//! coordinator of the transactional id for the transaction's number, and stores the offsets with
//! it. The marker makes them committed offsets, or deletes them.

use crate::changes::Change;
use crate::connections::Connections;
use crate::machine::StateView;
use crate::message::Message;
use crate::request::Outcome;
use crate::request::{Commit, CommittedOffset, Partition};
use crate::state::{self, STAGED, encode_offset, offset_key, staged_key};
use crate::transactions::TransactionError;
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::{Check, CheckId, Marker, ProducerEpoch};
use dlog_core::{MonotonicTime, ProducerId};
use std::collections::BTreeMap;
use std::time::Duration;

/// The longest wait for the answer to a check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(2);

/// One offset in a transaction.
pub(crate) struct Staged {
    /// The transaction's number.
    pub(crate) number: u64,
    /// Higher for a later request of the group, which wins over an earlier one.
    pub(crate) order: u64,
    pub(crate) offset: CommittedOffset,
}

/// A request that waits for its check.
pub(crate) struct Held<C> {
    pub(crate) commit: Commit,
    pub(crate) caller: C,
    pub(crate) producer: ProducerId,
    /// The highest number of the producer's markers that have come since.
    ended: Option<u64>,
    until: MonotonicTime,
}

impl<C> Held<C> {
    fn is_of(&self, producer: ProducerId, group: &str) -> bool {
        self.producer == producer && self.commit.from.group == group
    }

    /// Whether the transaction that the check has found has ended in this group already.
    pub(crate) fn is_overtaken(&self, number: u64) -> bool {
        self.ended >= Some(number) && !mutants::is(Mutant::MarkerIgnoredInCheck)
    }
}

pub(crate) struct Staging<C> {
    /// By group.
    staged: BTreeMap<String, BTreeMap<(Partition, ProducerId), Staged>>,
    /// What this step has removed. The state has the older committed offset until the next step.
    removed: Vec<(String, Partition)>,
    held: BTreeMap<CheckId, Held<C>>,
    next_check: u64,
    connections: Connections<(String, ProducerEpoch)>,
}

impl<C> Staging<C> {
    pub(crate) fn load(now: MonotonicTime, state: &impl StateView) -> Result<Staging<C>, String> {
        let mut staged = BTreeMap::<String, BTreeMap<_, _>>::new();
        for (key, value) in state.scan(STAGED) {
            let (group, place, offset) =
                state::decode_staged(&key, &value).ok_or("an offset in a transaction")?;
            staged.entry(group.to_owned()).or_default().insert(place, offset);
        }
        // Check ids start at the clock, above those of any earlier coordinator here.
        let next_check = now.0;
        let connections = Connections::new(now);
        Ok(Staging { staged, removed: Vec::new(), held: BTreeMap::new(), next_check, connections })
    }

    pub(crate) fn note_first(&mut self) {
        self.connections.note_first();
    }

    pub(crate) fn has(&self, group: &str) -> bool {
        self.staged.contains_key(group)
    }

    /// The partitions whose committed offset may be about to change, sorted.
    pub(crate) fn unstable(&self, group: &str) -> Vec<Partition> {
        let staged = self
            .staged
            .get(group)
            .into_iter()
            .flat_map(BTreeMap::keys)
            .map(|(partition, _)| *partition);
        let removed =
            self.removed.iter().filter(|(of, _)| of == group).map(|(_, partition)| *partition);
        let mut unstable: Vec<Partition> = staged.chain(removed).collect();
        unstable.sort_unstable();
        unstable.dedup();
        unstable
    }

    pub(crate) fn hold(
        &mut self,
        now: MonotonicTime,
        (commit, check, connected): (Commit, Check, Option<MonotonicTime>),
        caller: C,
        outcome: &mut Outcome<C>,
    ) {
        let id = CheckId(self.next_check);
        let producer = check.producer.id;
        let group = commit.from.group.clone();
        if let Some(Err(late)) =
            connected.map(|at| self.connections.admit(now, (group.clone(), check.producer), at))
        {
            return outcome.answers.push((caller, Err(late.into())));
        }
        self.next_check += 1;
        self.held.insert(
            id,
            Held { commit, caller, producer, ended: None, until: now.plus(CHECK_TIMEOUT) },
        );
        outcome.messages.push(Message::Check { id, check, group });
    }

    pub(crate) fn take_held(&mut self, id: CheckId) -> Option<Held<C>> {
        let held = self.held.remove(&id)?;
        // The producer has given these up. Their offsets must not replace later ones.
        for (_, earlier) in self
            .held
            .range_mut(..id)
            .filter(|(_, earlier)| earlier.is_of(held.producer, &held.commit.from.group))
        {
            earlier.ended = Some(u64::MAX);
        }
        Some(held)
    }

    pub(crate) fn stage(
        &mut self,
        group: &str,
        (producer, number): (ProducerId, u64),
        offsets: BTreeMap<Partition, CommittedOffset>,
        changes: &mut Vec<Change>,
    ) {
        let known = self.staged.get(group).into_iter().flat_map(BTreeMap::values);
        let order = known.map(|staged| staged.order + 1).max().unwrap_or(0);
        for (partition, offset) in offsets {
            let staged = Staged { number, order, offset };
            changes.push((
                staged_key(group, producer, partition),
                Some(state::encode_staged(&staged)),
            ));
            self.staged.entry(group.to_owned()).or_default().insert((partition, producer), staged);
        }
    }

    /// Ends a transaction in a group. If only some of the changes are committed, the repeated
    /// marker makes the others.
    pub(crate) fn end(
        &mut self,
        group: &str,
        marker: &Marker,
        wall_ms: i64,
        changes: &mut Vec<Change>,
    ) {
        let producer = marker.producer.id;
        for held in self.held.values_mut().filter(|held| held.is_of(producer, group)) {
            held.ended = held.ended.max(Some(marker.number));
        }
        let has_number = |staged: &Staged| {
            staged.number == marker.number || mutants::is(Mutant::MarkerOfAnyNumber)
        };
        let all = self.staged.get(group).into_iter().flatten();
        let ended = all.filter(|((_, of), staged)| *of == producer && has_number(staged));
        let ended: Vec<_> = ended
            .map(|((partition, _), staged)| (*partition, staged.order, staged.offset.clone()))
            .collect();
        for (partition, order, offset) in ended {
            if marker.commits {
                let committed = CommittedOffset { at_ms: wall_ms, ..offset };
                changes.push((offset_key(group, partition), Some(encode_offset(&committed))));
                self.remove(group, partition, |_, staged| staged.order < order, changes);
            }
            self.remove(group, partition, |of, _| of == producer, changes);
        }
    }

    /// Deletes the staged offsets of a partition that `goes` chooses.
    pub(crate) fn remove(
        &mut self,
        group: &str,
        partition: Partition,
        goes: impl Fn(ProducerId, &Staged) -> bool,
        changes: &mut Vec<Change>,
    ) {
        let Some(all) = self.staged.get_mut(group) else { return };
        let of_partition =
            all.range((partition, ProducerId(0))..=(partition, ProducerId(i64::MAX)));
        let gone: Vec<_> = of_partition
            .filter(|((_, of), staged)| goes(*of, staged))
            .map(|(key, _)| *key)
            .collect();
        for key in gone {
            all.remove(&key);
            changes.push((staged_key(group, key.1, partition), None));
            self.removed.push((group.to_owned(), partition));
        }
        if all.is_empty() {
            self.staged.remove(group);
        }
    }

    pub(crate) fn finish(&mut self, now: MonotonicTime, outcome: &mut Outcome<C>) {
        self.removed.clear();
        // The ids rise, and so do the times.
        while let Some(late) = self.held.first_entry().filter(|first| first.get().until <= now) {
            outcome.answers.push((late.remove().caller, Err(TransactionError::Ending.into())));
        }
    }

    pub(crate) fn next_step(&self) -> Option<MonotonicTime> {
        self.held.first_key_value().map(|(_, held)| held.until)
    }

    pub(crate) fn into_callers(self) -> impl Iterator<Item = C> {
        self.held.into_values().map(|held| held.caller)
    }
}
