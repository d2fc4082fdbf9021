//! Messages between the threads of a shard about damaged segments.

use dlog_core::{Fault, Repaired, ReplicaId};
use dlog_shard::Loaded;
use dlog_storage::SegmentName;

/// One step of the repair of damaged segments.
pub enum RepairMessage {
    /// A reader found damage in this segment.
    Met { replica: ReplicaId, segment: SegmentName },
    /// A segment was examined.
    Found {
        replica: ReplicaId,
        segment: SegmentName,
        /// The damaged ranges; empty if there are none.
        faults: Vec<Fault>,
    },
    /// Frames of a fault were written, or couldn't be.
    Repaired {
        replica: ReplicaId,
        fault: Fault,
        /// The result of the write.
        result: Result<Repaired, String>,
    },
    /// A replica was loaded after its repair.
    Loaded {
        replica: ReplicaId,
        /// The replica, which runs or needs further repairs.
        loaded: Loaded,
    },
}
