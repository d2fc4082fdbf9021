//! Who changed what. A command carries its own entry, so the audit has no gap and no double.

use super::state::Key;
use crate::changes::Changes;
use crate::command::AuditEntry;
use crate::shared_map::SharedMap;
use dlog_core::LogIndex;
use dlog_core::limits::AUDIT_ENTRIES_MAX;
use std::sync::Arc;

/// The newest [`AUDIT_ENTRIES_MAX`] entries, by the index of their command. Copies of the catalogue
/// share them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Audit(SharedMap<LogIndex, Arc<AuditEntry>>);

impl Audit {
    pub(super) fn load(&mut self, index: LogIndex, entry: AuditEntry) {
        self.0.insert(index, Arc::new(entry));
    }

    pub(super) fn insert(&mut self, index: LogIndex, entry: AuditEntry, changes: &mut Changes) {
        changes.put(Key::Audit(index), &entry);
        self.load(index, entry);
        if self.0.len() > AUDIT_ENTRIES_MAX
            && let Some((oldest, _)) = self.0.pop_first()
        {
            changes.delete(Key::Audit(oldest));
        }
    }

    pub(super) fn save_all(&self, changes: &mut Changes) {
        self.iter().for_each(|(index, entry)| changes.put(Key::Audit(index), entry));
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (LogIndex, &AuditEntry)> {
        self.0.iter().map(|(index, entry)| (*index, &**entry))
    }
}
