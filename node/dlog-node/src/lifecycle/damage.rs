//! Damage that stops a node's start, and the ways back from it.

use dlog_core::{LogIndex, ShardId, text};
use dlog_node_runtime::base::config::NodeConfig;
use dlog_node_runtime::base::errors::StartError;
use dlog_replication::catalogue::LoadError;
use dlog_shard::restore::RestoreError;
use dlog_storage::directory::identity;
use dlog_storage::recovery::is_shard_empty;
use dlog_storage::{Disk, Identity, OsDisk, StorageError};
use std::path::Path;

/// Fails if a shard is gone, since a new one would give its offsets again. `applied` is the state's
/// index.
///
/// # Errors
/// [`StorageError::Corrupt`], and the disk's errors.
pub fn check_shards(
    disk: &OsDisk,
    identity: &Identity,
    applied: LogIndex,
) -> Result<(), StorageError> {
    let has_run = applied > LogIndex::ZERO || disk.modified(identity::SPARE_FILE).is_ok();
    for shard in 0..identity.shards {
        if has_run && is_shard_empty(disk, ShardId(shard))? {
            let detail = "the folder is missing or empty, although the node has run here (is its \
                          disk mounted?)";
            return Err(StorageError::corrupt(&format!("shard-{shard}"), 0, detail));
        }
    }
    Ok(())
}

/// What to do with a directory that doesn't start, from the best way to the last.
pub fn ways_back(data_dir: &Path, name: &str) -> String {
    let dir = text::flag("--data-dir", &data_dir.to_string_lossy());
    let remove = text::command("dlog node remove", &[name], "--force");
    format!(
        "keep this directory. If a majority of the nodes runs, replace this one: `{remove}`, and \
         `dlog serve --join` on an empty directory. If not, try `dlog recover {dir} \
         --accept-loss`, with --survivors if other nodes have their data too. If that refuses, \
         `dlog cluster backup DIR {dir}` saves every intact record"
    )
}

/// Adds the ways back to an error that no restart can mend.
pub(super) fn explain(error: anyhow::Error, config: &NodeConfig) -> anyhow::Error {
    let is_damage = error.chain().any(|cause| match (cause.downcast_ref(), cause.downcast_ref()) {
        (Some(error), _) | (_, Some(RestoreError::Storage(error))) => {
            matches!(error, StorageError::Corrupt { .. } | StorageError::NeedsOperator { .. })
        }
        (_, Some(_)) => true,
        _ => cause.is::<LoadError>(),
    });
    if !is_damage {
        return error;
    }
    StartError::needs_operator(format!(
        "{error:#}\nnext: {}",
        ways_back(&config.data_dir, &config.name)
    ))
}
