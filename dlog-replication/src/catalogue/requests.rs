//! The recent commands with their outcomes, so that a command that is sent again is applied only
//! once.
//!
//! If a sender doesn't learn the outcome of a command, it sends the command again with the same id.
//! The log then has the command at two indexes.

use super::state::{Key, RequestValue};
use crate::changes::Changes;
use crate::command::CommandId;
use crate::outcome::{CommandOutcome, OutcomeValue};
use crate::shared_map::SharedMap;
use dlog_core::LogIndex;

/// How many commands are remembered. A retry must arrive before this many other commands; at 100
/// commands a second that is 40 seconds. Each takes about 200 bytes in memory and in a snapshot.
pub const REQUESTS_MAX: usize = 4096;

/// The last commands, by the index at which they were applied.
///
/// Invariants: at most [`REQUESTS_MAX`]; `by_id` holds the same commands as `by_index`, each once.
/// The oldest is forgotten first, so the content follows from the log alone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Requests {
    by_index: SharedMap<LogIndex, (CommandId, CommandOutcome)>,
    by_id: SharedMap<CommandId, LogIndex>,
}

impl Requests {
    pub(crate) fn load(&mut self, index: LogIndex, value: RequestValue) -> Result<(), String> {
        let id = CommandId((u128::from(value.id_high) << 64) | u128::from(value.id_low));
        let outcome = value
            .outcome
            .and_then(OutcomeValue::into_outcome)
            .ok_or("the outcome is of no known kind")?;
        self.by_index.insert(index, (id, outcome));
        match self.by_id.insert(id, index) {
            None => Ok(()),
            Some(other) => Err(format!("{id:?} stands at {other} too")),
        }
    }

    pub(crate) fn save_all(&self, changes: &mut Changes) {
        for (&index, (id, outcome)) in self.by_index.iter() {
            put(index, *id, outcome, changes);
        }
    }

    pub(crate) fn outcome(&self, id: CommandId) -> Option<&CommandOutcome> {
        self.by_id.get(&id).and_then(|index| self.by_index.get(index)).map(|(_, outcome)| outcome)
    }

    /// Adds a new command, and removes the oldest one if there are too many.
    pub(crate) fn insert(
        &mut self,
        index: LogIndex,
        id: CommandId,
        outcome: CommandOutcome,
        changes: &mut Changes,
    ) {
        put(index, id, &outcome, changes);
        self.by_index.insert(index, (id, outcome));
        self.by_id.insert(id, index);
        while self.by_index.len() > REQUESTS_MAX {
            let Some((oldest, (id, _))) = self.by_index.pop_first() else { break };
            self.by_id.remove(&id);
            changes.delete(Key::Request(oldest));
        }
    }

    pub(crate) fn check(&self, applied: LogIndex) -> Result<(), String> {
        if self.by_index.len() > REQUESTS_MAX || self.by_id.len() != self.by_index.len() {
            return Err(format!(
                "{} recent commands, {} ids",
                self.by_index.len(),
                self.by_id.len()
            ));
        }
        match self.by_index.range(..).next_back() {
            Some((&last, _)) if last > applied => {
                Err(format!("a command at {last} is newer than the applied {applied}"))
            }
            _ => Ok(()),
        }
    }
}

fn put(index: LogIndex, id: CommandId, outcome: &CommandOutcome, changes: &mut Changes) {
    let id_high = (id.0 >> 64) as u64;
    let id_low = id.0 as u64;
    changes
        .put(Key::Request(index), &RequestValue { id_high, id_low, outcome: Some(outcome.into()) });
}
