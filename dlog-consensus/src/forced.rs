//! What a recovery writes into a stopped replica, in the place of a leader. They are ordinary
//! entries and an ordinary snapshot, so that replicas which join later come to the same membership.

use crate::configuration::{Change, ChangeEntry};
use crate::membership::Membership;
use crate::producers::ProducerTable;
use crate::replica::change_step::{Step, next_step};
use crate::snapshot::Snapshot;
use bytes::Bytes;
use dlog_core::write::{LogPoint, WriteOp};
use dlog_core::{LogId, LogIndex, Offset, ReplicaId};
use dlog_replication::Intent;

/// The payloads of the configuration entries that make these replicas the only members, for this
/// intent. Also returns the membership after them. There must be a replica, and all must have the
/// same log.
pub fn only_members(
    replicas: &[ReplicaId],
    mut membership: Membership,
    version: LogIndex,
) -> (Vec<Bytes>, Membership) {
    let intent = Intent {
        version,
        voters: replicas.iter().copied().collect(),
        learners: [].into(),
        confirmed: false,
    };
    let mut payloads = Vec::new();
    loop {
        let change = match next_step(replicas[0], &membership, Some(&intent), |_| true) {
            Step::Propose(change) => change,
            Step::HandOver => Change::Leave,
            Step::Reached | Step::Rest | Step::Wait(_) => return (payloads, membership),
        };
        let entry = ChangeEntry { change, intent: version };
        membership = entry
            .applied_to(&membership)
            .expect("each step fits the membership that it is made for");
        payloads.push(entry.encode());
    }
}

/// The operations that restart a log with a state machine at a point, and the origin of its new
/// state.
pub fn restart(log: LogId, point: LogPoint, membership: Membership) -> (Vec<WriteOp>, Bytes) {
    let table = ProducerTable::new(1);
    let snapshot = Snapshot {
        point,
        as_of: point.index,
        log_start: Offset::ZERO,
        membership,
        table,
        state: None,
    };
    (snapshot.ops(log), snapshot.to_origin())
}
