//! The setting `cleanup.policy`.

use std::fmt;

/// How old records are removed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CleanupPolicy {
    /// Retention deletes them by age and by size.
    Delete,
    /// Compaction keeps only the newest record of each key.
    Compact,
    /// Both.
    CompactDelete,
    /// Neither: all records are kept.
    Keep,
}

impl CleanupPolicy {
    /// Whether retention deletes records.
    pub fn deletes(self) -> bool {
        matches!(self, CleanupPolicy::Delete | CleanupPolicy::CompactDelete)
    }

    /// Whether only the newest record of each key must be kept.
    pub fn compacts(self) -> bool {
        matches!(self, CleanupPolicy::Compact | CleanupPolicy::CompactDelete)
    }

    /// The policy of a valid value.
    pub(super) fn parse(value: &str) -> CleanupPolicy {
        match (value.contains("compact"), value.contains("delete")) {
            (false, true) => CleanupPolicy::Delete,
            (true, false) => CleanupPolicy::Compact,
            (true, true) => CleanupPolicy::CompactDelete,
            (false, false) => CleanupPolicy::Keep,
        }
    }
}

impl fmt::Display for CleanupPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            CleanupPolicy::Delete => "delete",
            CleanupPolicy::Compact => "compact",
            CleanupPolicy::CompactDelete => "compact,delete",
            CleanupPolicy::Keep => super::values::EMPTY_LIST,
        })
    }
}
