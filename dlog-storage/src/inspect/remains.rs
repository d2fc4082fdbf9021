//! Finds the intact frames of a shard that may not start. It needs neither identity nor checkpoint.

use super::folder::{files, scan_folder};
use super::log::ReplicaPicture;
use super::{FrameAt, inspect_replica, journal, replica_pictures};
use crate::recovery::aside::{self, AsideReplica};
use crate::recovery::{ShardPaths, inspect_shard, list};
use crate::{Disk, LogIdentity, ShardIdentity, StorageError};
use dlog_core::write::{ReplicaWrite, WriteOp};
use dlog_core::{ClusterId, Frame, LogId, LogIndex, Offset, ReplicaId, ShardId};
use std::collections::{BTreeMap, BTreeSet};

/// How far a log has come at least.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LogEnds {
    pub log_start: Offset,
    /// Earlier records are compacted or tiered.
    pub local_start: Offset,
    pub log_end: Offset,
    pub commit: LogIndex,
}

pub struct ShardRemains<D> {
    disk: D,
    paths: ShardPaths,
    /// From the header of a segment.
    pub cluster: ClusterId,
    pub replicas: BTreeSet<(LogId, ReplicaId)>,
    /// The replicas that recoveries have left out.
    pub aside: Vec<AsideReplica>,
    /// Whether a checkpoint and the journal after it are intact. Otherwise no log's end is known.
    pub is_whole: bool,
    pictures: BTreeMap<ReplicaId, ReplicaPicture>,
    /// What a journal that isn't whole still has.
    journaled: BTreeMap<ReplicaId, BTreeMap<LogIndex, Frame>>,
}

impl<D: Disk> ShardRemains<D> {
    /// `None` if neither `cluster` nor any segment says whose shard it is.
    ///
    /// # Errors
    /// The disk's errors. Damage is not an error.
    pub fn open(
        disk: &D,
        shard: ShardId,
        cluster: Option<ClusterId>,
    ) -> Result<Option<Self>, StorageError> {
        let paths = ShardPaths::new("", shard);
        let mut replicas = BTreeSet::new();
        let numbers = |dir: &str| {
            list(disk, dir).map(|names| Vec::from_iter(names.iter().flat_map(|it| it.parse())))
        };
        for log in numbers(&paths.logs)?.into_iter().map(LogId) {
            replicas.extend(
                numbers(&paths.log(log))?.into_iter().map(|replica| (log, ReplicaId(replica))),
            );
        }
        let mut files = replicas
            .iter()
            .flat_map(|(log, replica)| files(disk, &paths.replica(*log, *replica)))
            .flatten();
        let Some(cluster) =
            cluster.or_else(|| files.find_map(|it| Some(it.header?.identity.cluster)))
        else {
            return Ok(None);
        };
        let picture = inspect_shard(disk, &paths.dir, (cluster, shard))
            .ok()
            .filter(|it| it.checkpoint.is_some());
        let is_in_journal = |error: &StorageError| matches!(error, StorageError::Corrupt { path, .. } if path.starts_with(&paths.journal));
        let is_whole =
            picture.as_ref().is_some_and(|picture| !picture.damage.iter().any(is_in_journal));
        let pictures = picture.as_ref().map(replica_pictures).unwrap_or_default();
        replicas.retain(|_| !is_whole);
        replicas.extend(pictures.iter().map(|(replica, picture)| (picture.log, *replica)));
        let mut remains = ShardRemains {
            disk: disk.clone(),
            paths,
            cluster,
            replicas,
            aside: aside::replicas(disk, ShardIdentity { cluster, shard })?,
            is_whole,
            pictures,
            journaled: BTreeMap::new(),
        };
        if !is_whole {
            for name in list(disk, &remains.paths.journal)? {
                let path = format!("{}/{name}", remains.paths.journal);
                // The caller reports that the ends are unknown, so a file that can't be read adds
                // nothing.
                _ = journal(disk, &path, shard, Some(cluster), &mut |_, writes| {
                    writes.iter().for_each(|it| remains.take(it))
                });
            }
        }
        Ok(Some(remains))
    }

    fn take(&mut self, write: &ReplicaWrite) {
        self.replicas.insert((write.log, write.replica));
        let known = self.journaled.entry(write.replica).or_default();
        for op in &write.ops {
            match op {
                WriteOp::Append(frames) => {
                    known.extend(frames.iter().map(|frame| (frame.index, frame.clone())))
                }
                WriteOp::Truncate { from } => drop(known.split_off(from)),
                WriteOp::Reset(_) | WriteOp::Delete { .. } => known.clear(),
                _ => {}
            }
        }
    }

    pub fn replicas_of(&self, log: LogId) -> impl Iterator<Item = ReplicaId> {
        self.replicas
            .range((log, ReplicaId(0))..=(log, ReplicaId(u64::MAX)))
            .map(|(_, replica)| *replica)
    }

    pub fn ends(&self, replica: ReplicaId) -> LogEnds {
        self.pictures.get(&replica).map(ReplicaPicture::ends).unwrap_or_default()
    }

    /// Shows a replica's intact frames in order.
    ///
    /// # Errors
    /// The disk's errors.
    pub fn scan(
        &self,
        log: LogId,
        replica: ReplicaId,
        visit: &mut dyn FnMut(FrameAt<'_>),
    ) -> Result<(), StorageError> {
        if let Some(picture) = self.pictures.get(&replica)
            && self.is_whole
        {
            let identity = LogIdentity { cluster: self.cluster, log, replica };
            return inspect_replica(
                &self.disk,
                &self.paths.dir,
                &identity,
                picture,
                LogIndex::MAX,
                visit,
            )
            .map(drop);
        }
        let mut journaled =
            self.journaled.get(&replica).into_iter().flat_map(BTreeMap::values).peekable();
        let of_journal = |frame| FrameAt { path: &self.paths.journal, position: 0, frame };
        scan_folder(&self.disk, &self.paths.replica(log, replica), log, Offset::ZERO, &mut |at| {
            while let Some(frame) = journaled.next_if(|frame| frame.index < at.frame.index) {
                visit(of_journal(frame));
            }
            // A truncation reaches the journal before the segments.
            match journaled.next_if(|frame| frame.index == at.frame.index) {
                Some(frame) if frame.term > at.frame.term => visit(of_journal(frame)),
                _ => visit(at),
            }
        })?;
        journaled.for_each(|frame| visit(of_journal(frame)));
        Ok(())
    }
}

impl AsideReplica {
    pub fn ends(&self) -> LogEnds {
        self.checkpoint
            .as_ref()
            .map(|it| ReplicaPicture::of_checkpoint(it).ends())
            .unwrap_or_default()
    }

    /// Shows its intact frames in order.
    ///
    /// # Errors
    /// The disk's errors.
    pub fn scan<D: Disk>(
        &self,
        disk: &D,
        visit: &mut dyn FnMut(FrameAt<'_>),
    ) -> Result<(), StorageError> {
        let last = self.checkpoint.as_ref().map_or(LogIndex::MAX, |it| it.log_state.last.index);
        scan_folder(disk, &self.dir, self.log, Offset::ZERO, &mut |at| {
            if at.frame.index <= last {
                visit(at);
            }
        })
    }
}

/// Shows the intact frames in a replica's segments, from the segment that holds the offset `from`.
///
/// # Errors
/// The disk's errors.
pub fn segments<D: Disk>(
    disk: &D,
    (shard, log, replica): (ShardId, LogId, ReplicaId),
    from: Offset,
    visit: &mut dyn FnMut(FrameAt<'_>),
) -> Result<(), StorageError> {
    scan_folder(disk, &ShardPaths::new("", shard).replica(log, replica), log, from, visit)
}
