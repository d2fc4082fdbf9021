//! [`Holds`]: a coordinator's part in a cut. While the partitions are read, no transaction in them
//! may commit, or some partitions would be read before its marker and others after it.
//!
//! A hold is only in memory. It puts off commits until its time is over, and then only watches for
//! them. Its release says whether one was decided, so no clock decides whether a cut is right.

use super::{Answer, Target, TransactionError, active};
use crate::request::Outcome;
use dlog_core::{MonotonicTime, TopicId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The longest time for which a hold puts off a commit.
pub const HOLD_MAX: Duration = Duration::from_secs(2);
/// A hold that nobody releases is forgotten after this time.
const FORGET_AFTER: Duration = Duration::from_secs(30);

/// The transactions that a cut concerns.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Scope {
    pub topics: BTreeSet<TopicId>,
    /// Whether the cut has committed offsets. A coordinator knows the groups of a transaction, but
    /// not the topics of their offsets.
    pub has_groups: bool,
}

impl Scope {
    pub(super) fn has(&self, target: &Target) -> bool {
        match target {
            Target::Partition((topic, _)) => self.topics.contains(topic),
            Target::Group(_) => self.has_groups,
        }
    }
}

struct Hold<C> {
    scope: Arc<Scope>,
    until: MonotonicTime,
    /// Its caller, while a commit that was decided earlier lacks a marker.
    waiting: Option<C>,
    has_put_off: bool,
    is_broken: bool,
}

impl<C> Hold<C> {
    fn concerns(&self, targets: &BTreeSet<Target>) -> bool {
        !self.is_broken && targets.iter().any(|target| self.scope.has(target))
    }
}

pub(super) struct Holds<C>(BTreeMap<u64, Hold<C>>);

impl<C> Holds<C> {
    pub fn new() -> Holds<C> {
        Holds(BTreeMap::new())
    }

    pub fn begin(
        &mut self,
        id: u64,
        (scope, until): (Arc<Scope>, MonotonicTime),
        caller: C,
        outcome: &mut Outcome<C>,
    ) {
        // A second hold of this id would hide a commit that has broken the first.
        if self.0.contains_key(&id) {
            return active::answer(caller, Err(TransactionError::Ending), outcome);
        }
        let waiting = Some(caller);
        self.0.insert(id, Hold { scope, until, waiting, has_put_off: false, is_broken: false });
    }

    pub fn release(&mut self, id: u64, outcome: &mut Outcome<C>) -> Answer {
        let Some(hold) = self.0.remove(&id) else {
            return Answer::Released { has_lasted: false, has_put_off: false };
        };
        let has_lasted = !hold.is_broken && hold.waiting.is_none();
        if let Some(caller) = hold.waiting {
            active::answer(caller, Err(TransactionError::Ending), outcome);
        }
        Answer::Released { has_lasted, has_put_off: hold.has_put_off }
    }

    /// Until when the commit of a transaction with these targets has to wait, if it has to.
    pub fn put_off(
        &mut self,
        now: MonotonicTime,
        targets: &BTreeSet<Target>,
    ) -> Option<MonotonicTime> {
        let mut latest = None;
        for hold in self.0.values_mut().filter(|hold| now < hold.until && hold.concerns(targets)) {
            hold.has_put_off = true;
            latest = latest.max(Some(hold.until));
        }
        latest
    }

    pub fn note_commit(&mut self, targets: &BTreeSet<Target>) {
        for hold in self.0.values_mut().filter(|hold| hold.concerns(targets)) {
            hold.is_broken = true;
        }
    }

    /// Answers the holds in whose scope no commit lacks a marker, and those that can't last.
    pub fn finish(
        &mut self,
        now: MonotonicTime,
        lacks_marker: impl Fn(&Scope) -> bool,
        outcome: &mut Outcome<C>,
    ) {
        for hold in self.0.values_mut() {
            let Some(caller) = hold.waiting.take() else { continue };
            if !lacks_marker(&hold.scope) {
                active::answer(caller, Ok(Answer::Held), outcome);
            } else if hold.is_broken || now >= hold.until {
                hold.is_broken = true;
                active::answer(caller, Err(TransactionError::Ending), outcome);
            } else {
                hold.waiting = Some(caller);
            }
        }
        self.0.retain(|_, hold| now < hold.until.plus(FORGET_AFTER));
    }

    pub fn next_step(&self) -> Option<MonotonicTime> {
        self.0.values().filter(|hold| hold.waiting.is_some()).map(|hold| hold.until).min()
    }

    pub fn into_callers(self) -> impl Iterator<Item = C> {
        self.0.into_values().filter_map(|hold| hold.waiting)
    }
}
