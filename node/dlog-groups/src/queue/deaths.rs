//! [`Deaths`]: why a queue's newest dead jobs have died. An entry stays after a retry, until newer
//! ones push it out.

use super::stored::{Death, death_key};
use crate::changes::Change;
use prost::Message as _;
use std::collections::BTreeMap;

const ENTRIES_MAX: usize = 1_000;
/// A queue keeps so many even if its coordinator has no room.
const ENTRIES_MIN: usize = 10;

/// By their numbers, which rise.
#[derive(Default)]
pub(super) struct Deaths(pub(super) BTreeMap<u64, Death>);

impl Deaths {
    pub(super) fn note(
        &mut self,
        changes: &mut Vec<Change>,
        queue: &str,
        death: Death,
        has_room: bool,
    ) {
        let most =
            if has_room { ENTRIES_MAX } else { self.0.len().clamp(ENTRIES_MIN, ENTRIES_MAX) };
        let number = self.0.last_key_value().map_or(0, |(last, _)| last + 1);
        changes.push((death_key(queue, number), Some(death.encode_to_vec())));
        self.0.insert(number, death);
        while self.0.len() > most {
            changes.extend(self.0.pop_first().map(|(oldest, _)| (death_key(queue, oldest), None)));
        }
    }

    pub(super) fn delete(&mut self, changes: &mut Vec<Change>, queue: &str) {
        changes.extend(
            std::mem::take(&mut self.0).into_keys().map(|number| (death_key(queue, number), None)),
        );
    }
}
