//! Checks a whole data directory without writing, for `dlog verify`: every checksum of identity,
//! checkpoints, journal, segments, indexes and producer files.

use crate::checkpoint::producers;
use crate::directory::{boots, identity};
use crate::disk::Disk;
use crate::disk::whole_file;
use crate::error::StorageError;
use crate::inspect::{Damage, inspect_replica, replica_pictures};
use crate::log::index::SparseIndex;
use crate::log::log_state::{LogIdentity, SegmentName};
use crate::log::quarantine::QUARANTINE;
use crate::recovery::inspect_shard;
use dlog_core::{Identity, ReplicaId, ShardId};
use std::io;

/// The result of [`data_directory`].
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct VerifyReport {
    /// Shards that were checked.
    pub shards: u64,
    /// Logs that were checked.
    pub logs: u64,
    /// The number of intact frames.
    pub frames: u64,
    /// Files that earlier starts moved to the quarantine. They aren't needed and aren't checked.
    pub set_aside: u64,
    /// The damage. If there is none, all acknowledged data is intact.
    pub damage: Vec<Damage>,
    /// For each log with a state machine, the last index that it has dropped. Its state must have
    /// that.
    pub state_starts: Vec<(ReplicaId, dlog_core::LogIndex)>,
}

/// Checks the data directory `root` of `disk` (empty: the disk's own root). The node should be
/// stopped: a running one changes its files during the check, which can look like damage. `good`
/// gets the size of each intact frame, in bytes.
///
/// # Errors
/// [`StorageError::NeedsOperator`] if `root` isn't a data directory; [`StorageError::Io`]. Damage
/// is not an error.
pub fn data_directory<D: Disk>(
    disk: &D,
    root: &str,
    good: &mut dyn FnMut(u64),
) -> Result<VerifyReport, StorageError> {
    let mut report = VerifyReport::default();
    let identity = match identity::load(disk, root) {
        Ok(Some(identity)) => identity,
        Ok(None) => {
            let detail =
                "there is no file `identity` here, so this is not a data directory; check \
                 --data-dir"
                    .to_string();
            return Err(StorageError::NeedsOperator { path: root.to_string(), detail });
        }
        Err(error) => {
            // Without the identity no other file can be checked, because every checksum includes
            // the cluster id.
            report.damage.push(told(error)?);
            return Ok(report);
        }
    };
    for name in [identity::IDENTITY_FILE, identity::SPARE_FILE] {
        if let Err(error) = identity::load_file(disk, root, name) {
            let detail =
                "the file is damaged (nothing is lost: a start writes it again from its copy)"
                    .to_owned();
            report.damage.push(Damage { detail, ..told(error)? });
        }
    }
    if let Err(error) = boots::load(disk, root) {
        report.damage.push(told(error)?);
    }
    for shard in 0..identity.shards {
        let dir = whole_file::join(root, &format!("shard-{shard}"));
        if list(disk, &dir)?.is_empty() {
            continue; // never used
        }
        report.shards += 1;
        report.check_shard(disk, &dir, &identity, ShardId(shard), good)?;
    }
    Ok(report)
}

impl VerifyReport {
    fn check_shard<D: Disk>(
        &mut self,
        disk: &D,
        dir: &str,
        identity: &Identity,
        shard: ShardId,
        good: &mut dyn FnMut(u64),
    ) -> Result<(), StorageError> {
        let picture = match inspect_shard(disk, dir, (identity.cluster, shard)) {
            Ok(picture) => picture,
            Err(error) => {
                self.damage.push(told(error)?);
                return Ok(());
            }
        };
        for error in &picture.damage {
            self.damage.push(told(error.clone())?);
        }
        for (replica, of_replica) in replica_pictures(&picture) {
            let whose = LogIdentity { cluster: identity.cluster, log: of_replica.log, replica };
            let report = inspect_replica(
                disk,
                dir,
                &whose,
                &of_replica,
                dlog_core::LogIndex::MAX,
                &mut |at| good(at.frame.encoded_bytes() as u64),
            )?;
            self.logs += 1;
            self.state_starts
                .extend(whose.log.has_state().then(|| (replica, report.first_index.previous())));
            self.frames += report.frames;
            self.damage.extend(report.damage);
            let folder = format!("{dir}/logs/{}/{replica}", whose.log);
            self.check_beside(disk, &folder, replica)?;
            let named = picture
                .checkpoint
                .iter()
                .flat_map(|it| &it.replicas)
                .find(|it| it.state.replica == replica);
            if let Some(name) = named
                .filter(|it| it.table.is_none())
                .and_then(|it| it.producers)
                .map(producers::file_name)
                && !list(disk, &folder)?.contains(&name)
            {
                self.damage.push(told(StorageError::corrupt(
                    &format!("{folder}/{name}"),
                    0,
                    "the file is missing",
                ))?);
            }
        }
        Ok(())
    }

    /// Checks the indexes and producer files of one replica, and the files in quarantine.
    fn check_beside<D: Disk>(
        &mut self,
        disk: &D,
        folder: &str,
        replica: ReplicaId,
    ) -> Result<(), StorageError> {
        let names = list(disk, folder)?;
        for name in names
            .iter()
            .filter(|name| name.ends_with(".index") && SegmentName::parse(name).is_some())
        {
            let path = format!("{folder}/{name}");
            if let Some(bytes) = whole_file::read(disk, &path)?
                && let Err(error) = SparseIndex::decode(&bytes, 1)
            {
                let damage = told(error)?;
                let detail = format!(
                    "{} (nothing is lost: an index is rebuilt when it is needed)",
                    damage.detail
                );
                self.damage.push(Damage { path, bytes: bytes.len() as u64, detail, ..damage });
            }
        }
        if names.iter().any(|name| name.ends_with(".producers")) {
            for index in producers::indexes(disk, folder)? {
                let found = producers::load(disk, folder, replica, &[index])?;
                if found.map(|(found, _)| found) != Some(index) {
                    let path = format!("{folder}/{}", producers::file_name(index));
                    self.damage.push(told(StorageError::corrupt(
                        &path,
                        0,
                        "the producer file is damaged",
                    ))?);
                }
            }
        }
        self.set_aside += list(disk, &format!("{folder}/{QUARANTINE}"))?.len() as u64;
        Ok(())
    }
}

/// Converts an error that reports damage.
fn told(error: StorageError) -> Result<Damage, StorageError> {
    match error {
        StorageError::NeedsOperator { path, detail } => {
            Ok(Damage { path, position: 0, bytes: 0, index: None, offset: None, detail })
        }
        other => Damage::from_error(other),
    }
}

fn list<D: Disk>(disk: &D, path: &str) -> Result<Vec<String>, StorageError> {
    match disk.list(path) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        names => names.map_err(|e| StorageError::io("list", path, e)),
    }
}

#[cfg(test)]
#[path = "verify_tests.rs"]
mod tests;
