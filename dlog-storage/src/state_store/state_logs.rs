//! How much is kept of the logs that have a state machine.

use dlog_core::limits::{
    COORDINATOR_KEPT_BYTES, COORDINATOR_KEPT_ENTRIES, COORDINATOR_SEGMENT_BYTES,
    GROUP_ZERO_KEPT_BYTES, GROUP_ZERO_KEPT_ENTRIES, GROUP_ZERO_SEGMENT_BYTES,
};
use dlog_core::{LogId, LogKind};

/// Compaction of a log with a state machine. Entries that the state includes are removed, except
/// the last ones. These are kept so that followers that were briefly offline need no snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateLogOptions {
    /// The most bytes of a segment. Only whole segments are removed.
    pub segment_bytes: u64,
    /// How many of the last entries are kept.
    pub kept_entries: u64,
    /// The most bytes of segments that are kept for them.
    pub kept_bytes: u64,
}

/// The compaction settings of each kind of log with a state machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StateLogs {
    /// The settings of the catalogue's log.
    pub group_zero: StateLogOptions,
    /// The settings of the coordinators' logs.
    pub coordinators: StateLogOptions,
}

impl StateLogs {
    /// The settings of `log`; `None` if it has no state machine.
    pub fn of(&self, log: LogId) -> Option<StateLogOptions> {
        match log.kind() {
            LogKind::Metadata => Some(self.group_zero),
            LogKind::Coordinator => Some(self.coordinators),
            LogKind::Records => None,
        }
    }
}

impl Default for StateLogs {
    fn default() -> StateLogs {
        StateLogs {
            group_zero: StateLogOptions {
                segment_bytes: GROUP_ZERO_SEGMENT_BYTES,
                kept_entries: GROUP_ZERO_KEPT_ENTRIES,
                kept_bytes: GROUP_ZERO_KEPT_BYTES,
            },
            coordinators: StateLogOptions {
                segment_bytes: COORDINATOR_SEGMENT_BYTES,
                kept_entries: COORDINATOR_KEPT_ENTRIES,
                kept_bytes: COORDINATOR_KEPT_BYTES,
            },
        }
    }
}
