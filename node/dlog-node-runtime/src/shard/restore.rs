//! Loads replicas with the options that nodes use, and logs which of them wait for a repair by
//! their peers.

use crate::base::names::Names;
use dlog_consensus::ReplicaOptions;
use dlog_core::write::RestoredReplica;
use dlog_shard::{Loaded, RestoreError, RestoreOptions, StatesFound};
use dlog_storage::{LogReader, OsDisk};

/// Bytes of frames read at once while producers are replayed.
const REPLAY_BYTES: usize = 4 << 20;

/// As [`dlog_shard::restore()`].
///
/// # Errors
/// Damage that can't be repaired.
pub fn restore(
    reader: Option<&LogReader<OsDisk>>,
    restored: RestoredReplica,
    states: &StatesFound,
    seed: u64,
    names: &Names,
) -> Result<Loaded, RestoreError> {
    let partition = names.of_log(restored.state.log);
    let options =
        RestoreOptions { states, replica: ReplicaOptions::of_node(), read_bytes: REPLAY_BYTES };
    dlog_shard::restore(reader, restored, &options, seed, |error, faults| {
        tracing::warn!(
            partition,
            %error,
            faults = faults.len(),
            "a replica is waiting for its log to be repaired from its peers"
        );
    })
}
