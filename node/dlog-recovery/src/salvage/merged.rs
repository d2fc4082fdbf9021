//! [`Merged`]: one log from the remains of several replicas, which fill each other's holes.

use super::{Batch, Part, Salvage};
use dlog_core::{LogId, Offset};
use dlog_storage::inspect::ShardRemains;
use dlog_storage::{Disk, StorageError};
use std::cmp::Reverse;

/// One replica after the first pass over its frames.
pub struct Source<D> {
    /// The name of its node.
    pub node: String,
    pub salvage: Salvage,
    pub has_known_end: bool,
    /// Whether a recovery has left it out.
    pub is_aside: bool,
    disk: D,
    /// Its later records are not known to belong to the merged log.
    usable_below: Offset,
}

/// Two nodes have acknowledged different records at the same offsets.
#[derive(Debug, thiserror::Error)]
#[error("{0} and {1} have different records at the same offsets, so their histories differ")]
pub struct Fork(String, String);

pub struct Merged<D> {
    /// The first has the newest log.
    pub sources: Vec<Source<D>>,
    /// The nodes whose replicas in `aside/` have another history, and are left out.
    pub forked_aside: Vec<String>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Likeness {
    Same,
    /// A new leader may have replaced one's entries.
    OtherTerm,
    /// No leader writes two entries at one offset.
    Forked,
    /// One has no intact frame there.
    Unknown,
}

impl<D: Disk> Source<D> {
    /// All that a shard has of a log. With `with_unconfirmed`, records after the commit index count
    /// too.
    ///
    /// # Errors
    /// The disk's errors.
    pub fn all_in(
        (node, disk, shard): (&str, &D, &ShardRemains<D>),
        log: LogId,
        with_unconfirmed: bool,
    ) -> Result<Vec<Source<D>>, StorageError> {
        let source = |salvage: Salvage, is_aside: bool| Source {
            node: node.to_owned(),
            has_known_end: shard.is_whole && !is_aside,
            is_aside,
            disk: disk.clone(),
            usable_below: salvage.end(),
            salvage,
        };
        let mut all = Vec::new();
        for replica in shard.replicas_of(log) {
            let mut salvage = Salvage::new(log, shard.ends(replica), with_unconfirmed);
            shard.scan(log, replica, &mut |at| salvage.take(at))?;
            all.push(source(salvage, false));
        }
        for aside in shard.aside.iter().filter(|it| it.log == log) {
            let mut salvage = Salvage::new(log, aside.ends(), with_unconfirmed);
            aside.scan(disk, &mut |at| salvage.take(at))?;
            all.push(source(salvage, true));
        }
        Ok(all)
    }

    /// Compares all below an offset, by the chain of CRCs. Records in the other's gap collide with
    /// nothing.
    fn compare(&self, other: &Source<D>, end: Offset) -> Likeness {
        let end = end.min(self.salvage.end()).min(other.salvage.end());
        let gaps = [self, other].into_iter().filter_map(|it| it.salvage.gap_at(end));
        let Some(last) = gaps.map(|gap| gap.start).fold(end, Ord::min).0.checked_sub(1) else {
            return Likeness::Same;
        };
        match [self, other].map(|it| it.salvage.point_at(&it.disk, Offset(last))) {
            [Some(ours), Some(theirs)] if ours == theirs => Likeness::Same,
            [Some(ours), Some(theirs)] if ours.term == theirs.term => Likeness::Forked,
            [Some(_), Some(_)] => Likeness::OtherTerm,
            _ => Likeness::Unknown,
        }
    }

    fn differs_below(&self, other: &Source<D>, end: Offset) -> bool {
        matches!(self.compare(other, end), Likeness::OtherTerm | Likeness::Forked)
    }

    fn is_fork_of(&self, other: &Source<D>) -> bool {
        self.differs_below(other, self.salvage.confirmed().min(other.salvage.confirmed()))
            || self.compare(other, Offset::MAX) == Likeness::Forked
    }

    fn agrees_with(&self, best: &Source<D>) -> bool {
        match self.compare(best, Offset::MAX) {
            Likeness::Same => true,
            Likeness::Unknown => self.salvage.last.term == best.salvage.last.term,
            Likeness::OtherTerm | Likeness::Forked => false,
        }
    }
}

impl<D: Disk> Merged<D> {
    /// # Errors
    /// If replicas that are in use have different histories.
    pub fn merge(mut all: Vec<Source<D>>) -> Result<Merged<D>, Fork> {
        all.sort_by_key(|it| it.is_aside);
        let mut sources = Vec::<Source<D>>::new();
        let mut forked_aside = Vec::new();
        for source in all {
            match sources.iter().find(|other| source.is_fork_of(other)) {
                None => sources.push(source),
                Some(_) if source.is_aside => forked_aside.push(source.node),
                Some(other) => return Err(Fork(other.node.clone(), source.node)),
            }
        }
        sources.sort_by_key(|it| Reverse((it.salvage.last.term, it.salvage.last.index)));
        // The highest term may be that of a leader who has committed nothing.
        let is_whole = |it: &Source<D>| {
            sources.iter().all(|other| !it.differs_below(other, other.salvage.confirmed()))
        };
        if let Some(best) = sources.iter().position(is_whole) {
            sources[..=best].rotate_right(1);
        }
        if let Some((best, others)) = sources.split_first_mut() {
            for other in others.iter_mut().filter(|it| !it.agrees_with(best)) {
                other.usable_below = other.salvage.confirmed();
            }
        }
        Ok(Merged { sources, forked_aside })
    }

    /// The highest of an offset that each replica has.
    pub fn highest(&self, offset: impl Fn(&Salvage) -> Offset) -> Offset {
        self.sources.iter().map(|it| offset(&it.salvage)).max().unwrap_or_default()
    }

    pub fn start(&self) -> Offset {
        self.highest(|it| it.ends.log_start)
    }

    pub fn end(&self) -> Offset {
        self.sources.iter().map(|it| it.usable_below).max().unwrap_or_default()
    }

    /// The best that any replica has at an offset below the end.
    pub fn read(&self, from: Offset) -> Part {
        let best = &self.sources[0].salvage;
        let mut readable = Vec::from_iter(self.sources.iter().filter(|it| from < it.usable_below));
        // A replica that ends in a recovery's gap has records that the recovery went on without.
        let ends_in_gap =
            |it: &&Source<D>| best.gap_at(from).is_some_and(|gap| it.usable_below < gap.end);
        if readable.iter().any(ends_in_gap) {
            readable.retain(ends_in_gap);
        }
        let next_gap = best
            .gaps
            .iter()
            .map(|gap| gap.start)
            .find(|start| *start > from)
            .unwrap_or(Offset::MAX);
        let mut flawed = Vec::new();
        for source in readable {
            let part =
                source.salvage.read(&source.disk, from).below(source.usable_below.min(next_gap));
            if part.batches.is_some() && !part.has_undecided {
                return part;
            }
            flawed.push(part);
        }
        // With the shortest hole, no replica's records are passed.
        let next = flawed.iter().map(|part| part.next).min().expect("some replica reaches the end");
        let batches = flawed.into_iter().filter_map(|part| part.below(next).batches).reduce(union);
        Part { has_undecided: batches.is_some(), batches, next }
    }
}

/// Each replica may know the end of other transactions.
fn union(mut batches: Vec<Batch>, others: Vec<Batch>) -> Vec<Batch> {
    batches.extend(others);
    batches.sort_by_key(|(header, _)| header.base_offset);
    batches.dedup_by(|(later, _), (earlier, _)| later.base_offset < earlier.next_offset());
    batches
}
