//! [`Keeper`]: a leader's work on one tiered log, in rounds. A round uses the store, and returns
//! what to propose. It acts only on committed facts, so a deposed leader's round does no harm.

mod checking;
mod deleting;
mod limits;
#[cfg(test)]
mod tests;
mod uploading;

use crate::chain::{Chain, Gap, Listing};
use crate::format::Origin;
use crate::object::{Object, ObjectName};
use crate::store::{Store, StoreError, keys};
use checking::Checked;
use dlog_core::compaction::CompactionState;
use dlog_core::limits::MIB;
use dlog_core::tier::{Entry, TierState};
use dlog_core::transaction::AbortIndex;
use dlog_core::{LogIndex, MonotonicTime, Offset, Term, TimestampMs};
use dlog_storage::log::reader::LocalSegment;
use dlog_storage::log::retention::RetentionLimits;
use dlog_storage::{Ages, Disk, LogReader, StorageError};
use std::sync::Arc;
use std::time::Duration;
pub use uploading::waiting_segments;

/// An object ends with the frame that reaches this size. An upload takes twice as much memory.
pub const OBJECT_BYTES_MAX: usize = 32 * MIB;
/// The longest time between two listings of the whole folder, which find gaps and leftovers.
const LIST_EVERY_MAX: Duration = Duration::from_secs(3600);
/// That time while there is a gap, so that health recovers soon after the object is back.
const LIST_EVERY_IF_DAMAGED: Duration = Duration::from_secs(10);

/// The settings of one log.
#[derive(Clone, Debug)]
pub struct Settings {
    pub origin: Origin,
    /// Without uploads, objects still expire.
    pub uploads: bool,
    /// The retention of the whole log.
    pub whole: RetentionLimits,
    /// The retention of the local segments.
    pub local: RetentionLimits,
    /// How long objects stay after the log start has passed them.
    pub delete_delay: Duration,
    pub object_bytes_max: usize,
}

/// What the leader knows when a round begins.
#[derive(Clone, Copy, Debug)]
pub struct Leader<'a> {
    pub now: MonotonicTime,
    /// `None` if the wall clock can't be trusted.
    pub wall: Option<TimestampMs>,
    pub ages: &'a Ages,
    pub term: Term,
    pub commit: LogIndex,
    pub log_start: Offset,
    /// The records below it are readable, and their transactions have ended.
    pub bound: Offset,
    /// Taken after the bound.
    pub aborts: &'a AbortIndex,
    /// Whether no copy of the cluster uses the store.
    pub may_delete: bool,
    /// Whether all nodes use the same store, as far as they answer.
    pub may_drop: bool,
}

/// What the leader has to do after a round.
#[derive(Debug, Default)]
pub struct Round {
    /// Propose it, and begin the next round when the log's reader shows it.
    pub entry: Option<Entry>,
    /// Move the log start there.
    pub log_start: Option<Offset>,
    /// End the active segment, so that it is uploaded.
    pub end_segment: bool,
    /// Whether the next round has work already.
    pub has_more: bool,
    /// The first failure. The other results count all the same.
    pub failure: Option<Failure>,
}

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Log(#[from] StorageError),
    /// The text names an object that is uploaded again, and says why.
    #[error("{0}")]
    Object(String),
}

/// What one replica remembers between its rounds as a leader.
#[derive(Debug)]
pub struct Keeper {
    random: fastrand::Rng,
    listing: Listing,
    /// When the whole folder was last listed, and in which term.
    listed: Option<(MonotonicTime, Term)>,
    gaps: Vec<Gap>,
    checked: Checked,
    /// An upload whose put or read-back has failed, and its term. No other follows until it is
    /// settled.
    unconfirmed: Option<(Object, Term)>,
}

impl Keeper {
    /// The seed must differ between all keepers, since it gives the nonces of names.
    pub fn new(seed: u64) -> Keeper {
        let (listing, listed, gaps, checked, unconfirmed) = Default::default();
        let random = fastrand::Rng::with_seed(seed);
        Keeper { random, listing, listed, gaps, checked, unconfirmed }
    }

    /// The gaps of the chain, as of the last round that could use the store.
    pub fn gaps(&self) -> &[Gap] {
        &self.gaps
    }

    pub fn round<D: Disk>(
        &mut self,
        store: &impl Store,
        log: &LogReader<D>,
        settings: &Settings,
        leader: &Leader<'_>,
    ) -> Round {
        // Until the segments have a frame of this term, they may have some that were truncated.
        if log.last().term != leader.term || log.compaction() != CompactionState::default() {
            return Round::default();
        }
        // The state first: the segments then include all frames up to its tiered end.
        let state = log.tier();
        let mut segments = log.local_segments();
        segments.iter_mut().for_each(|local| {
            local.facts = leader.ages.dated(local.facts, leader.now, leader.wall)
        });
        let mut work = Work {
            keeper: self,
            store,
            log,
            settings,
            leader,
            state,
            segments,
            round: Round::default(),
        };
        work.keeper.checked.forget_old(leader.now);
        work.attempt(Work::list_if_due);
        if settings.uploads {
            work.attempt(Work::upload_ended_segments);
            work.attempt(Work::raise_floor);
        }
        if work.keeper.listed.is_some_and(|(_, term)| term == leader.term) {
            work.keeper.gaps = work.chain().gaps.clone();
            work.retain();
            work.attempt(Work::delete_expired);
        }
        work.round
    }
}

/// One round.
struct Work<'a, S, D: Disk> {
    keeper: &'a mut Keeper,
    store: &'a S,
    log: &'a LogReader<D>,
    settings: &'a Settings,
    leader: &'a Leader<'a>,
    state: TierState,
    segments: Vec<LocalSegment>,
    round: Round,
}

impl<S: Store, D: Disk> Work<'_, S, D> {
    /// A failed part doesn't stop the others: the store may refuse only deletions, for instance.
    fn attempt(&mut self, part: impl FnOnce(&mut Self) -> Result<(), Failure>) {
        if let Err(failure) = part(self) {
            self.round.failure.get_or_insert(failure);
        }
    }

    fn list_if_due(&mut self) -> Result<(), Failure> {
        let at_most =
            if self.keeper.gaps.is_empty() { LIST_EVERY_MAX } else { LIST_EVERY_IF_DAMAGED };
        let every = self.settings.delete_delay.min(at_most);
        match self.keeper.listed {
            Some((at, term)) if term == self.leader.term && self.leader.now.since(at) < every => {
                return Ok(());
            }
            // An operator may have put an object back.
            Some((_, term)) if term != self.leader.term || !self.keeper.gaps.is_empty() => {
                self.keeper.listing.include_all();
            }
            _ => {}
        }
        self.list(Offset::ZERO)?;
        self.keeper.listed = Some((self.leader.now, self.leader.term));
        Ok(())
    }

    /// Lists the objects that end at an offset or later.
    fn list(&mut self, from: Offset) -> Result<(), StoreError> {
        let listed = self.store.list(
            &keys::log(self.settings.origin.log),
            &ObjectName::before_those_ending_at(from),
        )?;
        let chain = Chain::back_from(
            self.state.end,
            from.max(self.leader.log_start),
            listed.iter().filter_map(Object::of),
        );
        if !chain.gaps.is_empty() {
            // The listing of a missing mount is empty, too.
            self.store.verify()?;
        }
        self.keeper.listing.update(from, &listed);
        Ok(())
    }

    fn chain(&mut self) -> Arc<Chain> {
        self.keeper.listing.chain(self.state.end, self.leader.log_start)
    }

    /// The round's entry. At first it changes nothing.
    fn entry(&mut self) -> &mut Entry {
        let TierState { end, floor, greatest_time, .. } = self.state;
        self.round.entry.get_or_insert(Entry {
            from: end,
            to: end,
            floor,
            greatest_time,
            floor_time: None,
        })
    }
}
