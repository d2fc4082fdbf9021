//! [`Presets`]: the settings of names that have no queue.
//!
//! In Kafka a group's settings belong to its name. They can be set before the group exists, and
//! they outlive it. A new queue takes over the preset of its name.

use super::request::{Configure, Definition};
use super::stored::{self, PRESETS};
use crate::changes::Change;
use crate::error::GroupError;
use crate::machine::StateView;
use std::collections::{BTreeMap, BTreeSet};

/// The most presets of one coordinator. None of them expires.
const PRESETS_MAX: usize = 10_000;

/// Each definition has a setting, and no topic.
pub(crate) struct Presets(BTreeMap<String, Definition>);

impl Presets {
    pub(crate) fn load(state: &impl StateView) -> Result<Presets, String> {
        stored::definitions_under(PRESETS, state).map(Presets)
    }

    pub(crate) fn get(&self, name: &str) -> Definition {
        self.0.get(name).cloned().unwrap_or_else(Definition::blank)
    }

    pub(crate) fn change(
        &mut self,
        change: &Configure,
        changes: &mut Vec<Change>,
    ) -> Result<Definition, GroupError> {
        let changed = self.get(&change.queue).changed(change)?;
        if !change.is_dry_run && !change.settings.is_empty() {
            self.set(&change.queue, &changed, changes)?;
        }
        Ok(changed)
    }

    pub(crate) fn set(
        &mut self,
        name: &str,
        of: &Definition,
        changes: &mut Vec<Change>,
    ) -> Result<(), GroupError> {
        if of.own.is_empty() {
            self.remove(name, changes);
            return Ok(());
        }
        if self.0.len() >= PRESETS_MAX && !self.0.contains_key(name) {
            return Err(GroupError::Setting(format!(
                "this group's coordinator has the settings of {PRESETS_MAX} unused names; use \
                 `dlog queue create` and `dlog queue delete`, which keep none"
            )));
        }
        let preset = Definition { topics: BTreeSet::new(), ..of.clone() };
        changes.push((stored::preset_key(name), Some(stored::encode(preset.clone()))));
        self.0.insert(name.to_owned(), preset);
        Ok(())
    }

    pub(crate) fn remove(&mut self, name: &str, changes: &mut Vec<Change>) {
        if self.0.remove(name).is_some() {
            changes.push((stored::preset_key(name), None));
        }
    }
}
