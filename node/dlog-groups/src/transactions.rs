//! The coordinator of transactional ids: gives producers their epochs, keeps which partitions and
//! groups a transaction has, stores the decision, and repeats the markers until all are
//! acknowledged. An id belongs to the same log as a group of that name.
//!
//! `id.rs` has the rules for one id, `active.rs` its timeouts, markers and waiting callers, and
//! `stored.rs` its format. Only ids with a transaction that is open or ending stay in memory.
//! `holds.rs` puts off commits for a cut.

mod active;
mod holds;
mod id;
pub mod recovery;
mod request;
mod stored;

pub use holds::{HOLD_MAX, Scope};
pub use request::{
    Answer, Described, GROUPS_MAX, PARTITIONS_MAX, Protocol, Request, Target, TransactionError,
    TransactionState,
};
pub use stored::{IDLE_KEPT, busy, expired, idle};

use crate::connections::Connections;
use crate::machine::{Now, StateView};
use crate::request::Outcome;
use active::Active;
use dlog_core::MonotonicTime;
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::{ProducerEpoch, TRANSACTIONAL_ID_BYTES_MAX};
use holds::Holds;
use id::Id;
use std::collections::BTreeMap;

/// The greatest epoch that a producer gets. The one above it only fences.
pub const EPOCH_MAX: i16 = i16::MAX - 1;

/// The transactional ids of one log, while this node leads it.
pub(crate) struct Transactions<C> {
    epoch_max: i16,
    /// The ids that aren't idle, or whose state in the store is outdated.
    active: BTreeMap<String, Active<C>>,
    connections: Connections<String>,
    holds: Holds<C>,
}

impl<C> Transactions<C> {
    pub(crate) fn load(
        now: MonotonicTime,
        state: &impl StateView,
        epoch_max: i16,
    ) -> Result<Transactions<C>, String> {
        let load = |(name, id): (String, Id)| (name.clone(), Active::new(name, id, now, epoch_max));
        let active = stored::load_busy(state)?.into_iter().map(load).collect();
        Ok(Transactions {
            epoch_max,
            active,
            connections: Connections::new(now),
            holds: Holds::new(),
        })
    }

    pub(crate) fn note_first(&mut self) {
        self.connections.note_first();
    }

    pub(crate) fn take(
        &mut self,
        now: Now,
        state: &impl StateView,
        request: Request,
        caller: C,
        outcome: &mut Outcome<C>,
    ) {
        match request {
            Request::Marked { id, marker, target, is_acknowledged } => {
                if let Some(active) = self.active.get_mut(&id) {
                    active.marked(now.monotonic, (&marker, &target), is_acknowledged);
                }
            }
            Request::Forget(ids) => {
                let ids = ids.into_iter().filter(|(name, _)| !self.active.contains_key(name));
                outcome.changes.extend(
                    ids.filter_map(|(name, used_ms)| stored::forget(state, &name, used_ms, now)),
                );
                active::answer(caller, Ok(Answer::Listed(Vec::new())), outcome);
            }
            Request::List => {
                outcome.reads = true;
                active::answer(
                    caller,
                    Ok(Answer::Listed(self.active.values().map(Active::describe).collect())),
                    outcome,
                );
            }
            Request::Hold { hold, scope, within } => {
                let until = now.monotonic.plus(within.min(HOLD_MAX));
                self.holds.begin(hold, (scope, until), caller, outcome);
            }
            Request::Release { hold } => {
                // A newer coordinator may have decided commits.
                outcome.reads = true;
                let released = self.holds.release(hold, outcome);
                active::answer(caller, Ok(released), outcome);
            }
            request => {
                // A deposed coordinator must neither confirm nor refuse anything.
                outcome.reads |= !(matches!(request, Request::Check { .. })
                    && mutants::is(Mutant::CheckUnconfirmed));
                match self.activate(now, state, &request) {
                    Ok((active, holds)) => active.take(now, (request, caller), holds, outcome),
                    Err(error) => active::answer(caller, Err(error), outcome),
                }
            }
        }
    }

    /// Loads or creates the state of a request's transactional id.
    fn activate(
        &mut self,
        now: Now,
        state: &impl StateView,
        request: &Request,
    ) -> Result<(&mut Active<C>, &mut Holds<C>), TransactionError> {
        let name = request.id().filter(|id| (1..=TRANSACTIONAL_ID_BYTES_MAX).contains(&id.len()));
        let name = name.ok_or(TransactionError::InvalidId)?;
        if !self.active.contains_key(name) {
            let id = match (stored::idle_id(state, name), request) {
                (Some(id), _) => id,
                (None, Request::Init { spare, .. }) => {
                    Id::new(spare.ok_or(TransactionError::NeedsProducerId)?)
                }
                (None, _) => return Err(TransactionError::UnknownId),
            };
            self.active.insert(
                name.to_owned(),
                Active::new(name.to_owned(), id, now.monotonic, self.epoch_max),
            );
        }
        self.note_connection(now.monotonic, name, request)?;
        Ok((self.active.get_mut(name).expect("just inserted"), &mut self.holds))
    }

    fn note_connection(
        &mut self,
        now: MonotonicTime,
        name: &str,
        request: &Request,
    ) -> Result<(), TransactionError> {
        let is_current = |producer: &ProducerEpoch| *producer == self.active[name].producer();
        match request {
            // A new epoch follows, which fences whatever is late.
            Request::Init { connected: Some(at), producer, .. }
                if producer.as_ref().is_none_or(is_current) =>
            {
                self.connections.set(now, name.to_owned(), *at);
                Ok(())
            }
            Request::Register { producer, protocol: Protocol::Old { connected }, .. }
            | Request::End { producer, protocol: Protocol::Old { connected }, .. }
                if is_current(producer) =>
            {
                self.connections.admit(now, name.to_owned(), *connected)
            }
            _ => Ok(()),
        }
    }

    pub(crate) fn finish(&mut self, now: Now, outcome: &mut Outcome<C>) {
        self.active.retain(|_, active| active.finish(now, &mut self.holds, outcome));
        let lacks_marker = |scope: &Scope| {
            self.active.values().any(|active| active.lacks_commit_marker(scope))
                && !mutants::is(Mutant::HoldBeforeMarkers)
        };
        self.holds.finish(now.monotonic, lacks_marker, outcome);
    }

    pub(crate) fn next_step(&self) -> Option<MonotonicTime> {
        self.active.values().filter_map(Active::next_step).chain(self.holds.next_step()).min()
    }

    pub(crate) fn into_callers(self) -> impl Iterator<Item = C> {
        self.active.into_values().flat_map(Active::into_callers).chain(self.holds.into_callers())
    }
}
