//! [`DirectWriter`]: writes the frames of large writes directly to their segment. The journal only
//! records their position. So their bytes are written once instead of twice, which helps when the
//! disk is the bottleneck.
//!
//! But each ack then waits for a second sync, that of a growing file. So a log is written this way
//! only while most of its writes are large, or while the caller finds the disk short of bytes. This
//! side begins such a segment and is its only writer, until the log's next ordinary append,
//! truncation or reset. The next direct write then begins another segment.

use super::ShardIdentity;
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::journal::group::frames;
use crate::log::index::direct;
use crate::log::log_state::{DIRECT_GENERATIONS_FROM, LogIdentity, SegmentName};
use crate::log::quarantine;
use crate::log::segment::{SEGMENT_HEADER_BYTES, SegmentHeader, write_frames};
use crate::recovery::ShardPaths;
use crate::recovery::replica_meta::ReplicaMeta;
use dlog_core::compaction::entry::is_roll;
use dlog_core::limits::{
    DIRECT_AFTER_BYTES, DIRECT_CHECKPOINT_BYTES, DIRECT_FIRST_BYTES, DIRECT_WRITE_BYTES,
};
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::{LogPoint, ReplicaWrite, WriteOp};
use dlog_core::{Frame, LogId, Offset, ReplicaId};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

const FIRST_AT: u64 = SEGMENT_HEADER_BYTES as u64;
/// The most small writes in a row that don't end a stream. A producer's full batches are often
/// followed by one with the rest.
const SMALL_WRITES_MAX: u8 = 4;
/// How many segments a log may begin for small writes before it has had `after_bytes` for each.
const EARLY_BEGINNINGS_MAX: u64 = 3;

/// Decides which writes are large.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DirectWriteOptions {
    /// A write is large if one log has at least this many bytes of frames in a group. For a log
    /// that is already written directly, a quarter of this is enough.
    pub write_bytes: usize,
    /// A log is written directly after this many bytes of large writes.
    pub first_bytes: u64,
    /// The same for a log whose direct writes have ended before.
    pub after_bytes: u64,
    /// A checkpoint is due after this many bytes of direct writes.
    pub checkpoint_bytes: u64,
}

impl Default for DirectWriteOptions {
    fn default() -> DirectWriteOptions {
        DirectWriteOptions {
            write_bytes: DIRECT_WRITE_BYTES,
            first_bytes: DIRECT_FIRST_BYTES,
            after_bytes: DIRECT_AFTER_BYTES,
            checkpoint_bytes: DIRECT_CHECKPOINT_BYTES,
        }
    }
}

/// The place of a write's frames.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Placement {
    /// The write's number in its group.
    pub(super) write: usize,
    /// Generation of the segment.
    pub(super) generation: u64,
    /// Position of the first frame in its file.
    pub(super) position: u64,
}

/// A log with large writes.
struct Stream<F> {
    /// The bytes of large writes that still go through the journal.
    bytes_left: u64,
    /// How many small writes the stream may still have. Each large write adds one.
    small_left: u8,
    open: Option<Open<F>>,
}

/// A segment that this side writes to.
///
/// Invariant: all bytes before `end` are durable and recorded in the journal.
struct Open<F> {
    file: F,
    path: String,
    generation: u64,
    end: u64,
    /// The position after the newest frames. It becomes `end` when their group is durable.
    next: u64,
    /// The log start, if it has moved since the segment began.
    log_start: Option<Offset>,
}

/// What must be durable before the group.
enum Unsynced<'a, F> {
    Segment(&'a Open<F>),
    Folder(String),
}

/// One replica's part of a group.
#[derive(Default)]
struct Share<'a> {
    log: LogId,
    bytes: usize,
    /// The frames, with the number of their write.
    frames: Vec<(usize, &'a [Frame])>,
    /// Whether the group ends direct writing: another operation changes the log, a write has
    /// several appends, or a frame must begin a segment.
    ends: bool,
    log_start: Option<Offset>,
}

/// Writes the frames of large writes directly into their segments.
pub(super) struct DirectWriter<D: Disk> {
    disk: D,
    paths: ShardPaths,
    identity: ShardIdentity,
    options: DirectWriteOptions,
    streams: BTreeMap<ReplicaId, Stream<D::File>>,
    /// Replicas whose direct writes have ended before.
    ended: BTreeSet<ReplicaId>,
    /// Replicas that are newer than the last checkpoint that was made: their folders may not be
    /// durable. First those created since a checkpoint was begun, then those created before.
    young: [BTreeSet<ReplicaId>; 2],
    /// Those whose folders may not even exist, with the groups that created them.
    without_folder: BTreeMap<ReplicaId, u64>,
    /// Replicas whose small writes are direct too.
    pub(super) once: BTreeSet<ReplicaId>,
    /// The bytes that such replicas must still get for the segments that they have begun.
    owed: BTreeMap<ReplicaId, u64>,
    /// The bytes written since the last checkpoint began.
    since_checkpoint: u64,
    segment_bytes: u64,
    segment_bytes_of: BTreeMap<ReplicaId, u64>,
}

impl<D: Disk> DirectWriter<D> {
    pub(super) fn new(
        disk: D,
        paths: ShardPaths,
        identity: ShardIdentity,
        options: DirectWriteOptions,
        segment_bytes: u64,
    ) -> DirectWriter<D> {
        let (streams, ended, young, without_folder, once, owed, segment_bytes_of) =
            Default::default();
        DirectWriter {
            disk,
            paths,
            identity,
            options,
            streams,
            ended,
            young,
            without_folder,
            once,
            owed,
            since_checkpoint: 0,
            segment_bytes,
            segment_bytes_of,
        }
    }

    /// Writes the frames of large writes durably to their segments. Returns their positions in the
    /// order of the writes. `group` is the number of the next group, which records them. When it is
    /// durable, call [`DirectWriter::settle`]. If the disk is full, the frames go to the journal.
    ///
    /// # Errors
    /// The disk's: a sync that failed leaves bytes in doubt.
    pub(super) fn place(
        &mut self,
        writes: &[ReplicaWrite],
        metas: &BTreeMap<ReplicaId, ReplicaMeta>,
        group: u64,
    ) -> Result<Vec<Placement>, StorageError> {
        let mut placements = Vec::new();
        let mut folders = BTreeSet::new();
        let is_unused = self.streams.is_empty() && self.once.is_empty() && self.owed.is_empty();
        if is_unused
            && frames(writes).map(Frame::encoded_bytes).sum::<usize>() < self.options.write_bytes
        {
            return Ok(placements);
        }
        self.streams
            .values_mut()
            .filter_map(|stream| stream.open.as_mut())
            .for_each(|open| open.next = open.end);
        for (replica, share) in shares(writes) {
            let start = metas.get(&replica).and_then(|meta| meta.last);
            if let Some(start) = start
                && self.goes_directly(replica, &share)
            {
                match self.write(replica, &share, (start, group), &mut folders) {
                    Err(StorageError::Full { .. }) => self.give_up(replica)?,
                    direct => placements.extend(direct?),
                }
            }
            if let Some(open) =
                self.streams.get_mut(&replica).and_then(|stream| stream.open.as_mut())
            {
                open.log_start = open.log_start.max(share.log_start);
            }
            if let Some(owed) =
                self.owed.remove(&replica).and_then(|owed| owed.checked_sub(share.bytes as u64))
            {
                self.owed.insert(replica, owed);
            }
        }
        if !placements.is_empty() {
            self.sync(folders)?;
        }
        placements.sort_unstable_by_key(|placement| placement.write);
        Ok(placements)
    }

    /// Syncs the segments with new frames, and these folders.
    fn sync(&self, folders: BTreeSet<String>) -> Result<(), StorageError> {
        let all = self.streams.values().filter_map(|stream| stream.open.as_ref());
        let mut written = Vec::from_iter(all.filter(|open| open.next > open.end));
        if mutants::is(Mutant::PlacedUnsynced) || mutants::is(Mutant::OneSegmentSynced) {
            written.truncate(mutants::is(Mutant::OneSegmentSynced).into());
        }
        if written.len() > 1 {
            // This starts the writes, so that the file system commits their metadata once. For
            // large ones that gains nothing. The last page must stay in the cache for the next
            // write.
            let small = written
                .iter()
                .filter(|open| open.next - open.end < self.options.write_bytes as u64 / 4);
            small.for_each(|open| open.file.evict(open.end..open.next - 1));
        }
        let unsynced = written
            .into_iter()
            .map(Unsynced::Segment)
            .chain(folders.into_iter().map(Unsynced::Folder));
        self.disk.sync_each(&Vec::from_iter(unsynced), |unsynced| match unsynced {
            Unsynced::Segment(open) => {
                open.file.sync_data().map_err(|error| StorageError::sync(&open.path, error))
            }
            Unsynced::Folder(dir) => {
                self.disk.sync_dir(dir).map_err(|error| StorageError::sync(dir, error))
            }
        })
    }

    /// Ends a stream that has found no room, and removes a segment that the journal doesn't name.
    fn give_up(&mut self, replica: ReplicaId) -> Result<(), StorageError> {
        self.once.remove(&replica);
        let unnamed = self
            .streams
            .remove(&replica)
            .and_then(|stream| stream.open)
            .filter(|open| open.end == FIRST_AT);
        unnamed.map_or(Ok(()), |open| quarantine::remove_if_there(&self.disk, &open.path))
    }

    fn has_segment(&self, replica: ReplicaId) -> bool {
        self.streams.get(&replica).is_some_and(|stream| stream.open.is_some())
    }

    /// Short bursts of load must not leave many small files.
    pub(super) fn can_write_once(&self, replica: ReplicaId) -> bool {
        let may_begin = self
            .owed
            .get(&replica)
            .is_none_or(|it| it / EARLY_BEGINNINGS_MAX < self.options.after_bytes);
        self.has_segment(replica) || (may_begin && !self.without_folder.contains_key(&replica))
    }

    /// Decides whether a replica's part of a group is written directly.
    fn goes_directly(&mut self, replica: ReplicaId, share: &Share<'_>) -> bool {
        if share.bytes == 0 && !share.ends {
            return false;
        }
        if !share.ends && self.once.contains(&replica) && self.can_write_once(replica) {
            if !self.has_segment(replica) {
                *self.owed.entry(replica).or_default() += self.options.after_bytes;
                self.streams.insert(replica, Stream { bytes_left: 0, small_left: 0, open: None });
            }
            return true;
        }
        let stream = self.streams.get_mut(&replica);
        let under_way = stream.as_ref().is_some_and(|stream| stream.bytes_left == 0);
        let least = if under_way { self.options.write_bytes / 4 } else { self.options.write_bytes };
        if share.ends || share.bytes < least {
            if let Some(stream) = stream.filter(|stream| !share.ends && stream.small_left > 0) {
                stream.small_left -= 1;
                // An open segment has no other writer, and a small write isn't worth a new one.
                return stream.open.is_some();
            }
            self.streams.remove(&replica);
            self.ended.extend(under_way.then_some(replica));
            return false;
        }
        let bytes_left = if self.ended.contains(&replica) {
            self.options.after_bytes
        } else {
            self.options.first_bytes
        };
        let stream =
            self.streams.entry(replica).or_insert(Stream { bytes_left, small_left: 0, open: None });
        stream.bytes_left = stream.bytes_left.saturating_sub(share.bytes as u64);
        stream.small_left = SMALL_WRITES_MAX.min(stream.small_left + 1);
        under_way && !self.without_folder.contains_key(&replica)
    }

    /// Writes without a sync. Adds the `folders` that a new segment depends on.
    fn write(
        &mut self,
        replica: ReplicaId,
        share: &Share<'_>,
        (start, group): (LogPoint, u64),
        folders: &mut BTreeSet<String>,
    ) -> Result<Vec<Placement>, StorageError> {
        let dir = self.paths.replica(share.log, replica);
        let full_at = self.segment_bytes_of.get(&replica).copied().unwrap_or(self.segment_bytes);
        let stream = self.streams.get_mut(&replica).expect("it is under way");
        let is_full =
            |open: &Open<D::File>| open.end > FIRST_AT && open.end + share.bytes as u64 > full_at;
        if stream.open.as_ref().is_some_and(is_full) {
            stream.open = None;
        }
        let open = match &mut stream.open {
            Some(open) => open,
            none => none.insert(begin(&self.disk, &dir, start, DIRECT_GENERATIONS_FROM + group)?),
        };
        let identity = LogIdentity { cluster: self.identity.cluster, log: share.log, replica };
        let header = SegmentHeader { identity, generation: open.generation, start };
        let frames = share.frames.iter().flat_map(|(_, frames)| *frames);
        // The header is written with the frames as long as the journal doesn't name the file.
        let is_new = open.end == FIRST_AT;
        write_frames(&open.file, &open.path, &header, frames, if is_new { 0 } else { open.end })?;
        if is_new {
            folders.insert(dir);
            if self.young.iter().any(|young| young.contains(&replica))
                && !mutants::is(Mutant::NewFolderUnsynced)
            {
                folders.extend([self.paths.log(share.log), self.paths.logs.clone()]);
            }
        }
        let generation = open.generation;
        let mut position = open.end;
        let placement = |(write, frames): &(usize, &[Frame])| {
            let placement = Placement { write: *write, generation, position };
            position += frames.iter().map(|frame| frame.encoded_bytes() as u64).sum::<u64>();
            placement
        };
        let placements = share.frames.iter().map(placement).collect();
        open.next = position;
        self.since_checkpoint += share.bytes as u64;
        Ok(placements)
    }

    /// Notes that the group with the frames' positions is durable.
    pub(super) fn settle(&mut self) {
        self.streams
            .values_mut()
            .filter_map(|stream| stream.open.as_mut())
            .for_each(|open| open.end = open.next);
    }

    /// Notes that a new replica's create record is durable.
    pub(super) fn created(&mut self, replica: ReplicaId, group: u64) {
        self.young[0].insert(replica);
        self.without_folder.insert(replica, group);
    }

    pub(super) fn note_written(&mut self, group: u64) {
        self.without_folder.retain(|_, created| *created > group);
    }

    pub(super) fn wants_checkpoint(&self) -> bool {
        self.since_checkpoint >= self.options.checkpoint_bytes
    }

    /// Notes that a checkpoint begins, which includes all earlier groups. Returns the replicas
    /// whose segments this side keeps: all but those that retention may remove.
    pub(super) fn checkpoint_begins(
        &mut self,
        metas: &BTreeMap<ReplicaId, ReplicaMeta>,
    ) -> BTreeSet<ReplicaId> {
        for (replica, stream) in &mut self.streams {
            let end = metas.get(replica).and_then(|meta| meta.last).map(|last| last.next_offset);
            stream.open.take_if(|open| open.log_start >= end || open.end == FIRST_AT);
        }
        self.since_checkpoint = 0;
        let [since, before] = &mut self.young;
        before.append(since);
        self.streams.keys().copied().filter(|replica| self.has_segment(*replica)).collect()
    }

    /// Notes that the checkpoint is finished.
    pub(super) fn checkpoint_is_made(&mut self) {
        let durable = std::mem::take(&mut self.young[1]);
        self.without_folder.retain(|replica, _| !durable.contains(replica));
    }

    /// Stops writing to this replica's segment. The next large write begins a new one.
    pub(super) fn release(&mut self, replica: ReplicaId) {
        if let Some(stream) = self.streams.get_mut(&replica) {
            stream.open = None;
        }
    }

    /// Sets the size at which a segment of this replica is full.
    pub(super) fn set_segment_bytes(&mut self, replica: ReplicaId, bytes: u64) {
        self.segment_bytes_of.insert(replica, bytes);
    }

    /// Forgets a deleted replica.
    pub(super) fn forget(&mut self, replica: ReplicaId) {
        self.segment_bytes_of.remove(&replica);
        self.streams.remove(&replica);
        self.owed.remove(&replica);
        self.without_folder.remove(&replica);
        self.ended.remove(&replica);
        for young in &mut self.young {
            young.remove(&replica);
        }
    }
}

fn begin<D: Disk>(
    disk: &D,
    dir: &str,
    start: LogPoint,
    generation: u64,
) -> Result<Open<D::File>, StorageError> {
    let name = SegmentName { first_index: start.index.next(), generation };
    let path = format!("{dir}/{}", name.file());
    // An existing file with this name belongs to a failed group with the same number.
    quarantine::remove_if_there(disk, &path)?;
    let file = disk.create(&path).map_err(|error| StorageError::io("create", &path, error))?;
    Ok(Open { file, path, generation, end: FIRST_AT, next: FIRST_AT, log_start: None })
}

fn shares(writes: &[ReplicaWrite]) -> BTreeMap<ReplicaId, Share<'_>> {
    let mut shares = BTreeMap::<ReplicaId, Share<'_>>::new();
    for (number, write) in writes.iter().enumerate() {
        let share = shares.entry(write.replica).or_default();
        share.log = write.log;
        for op in &write.ops {
            match op {
                WriteOp::Append(frames) => {
                    share.ends |= share.frames.last().is_some_and(|(last, _)| *last == number);
                    share.ends |= frames.iter().any(is_roll);
                    share.frames.push((number, frames));
                    share.bytes += frames.iter().map(Frame::encoded_bytes).sum::<usize>();
                }
                WriteOp::LogStart(offset) => share.log_start = share.log_start.max(Some(*offset)),
                WriteOp::HardState { .. } | WriteOp::Configuration { .. } => {}
                _ => share.ends = true,
            }
        }
    }
    shares
}

/// The writes as the journal records them.
pub(super) fn recorded<'a>(
    writes: &'a [ReplicaWrite],
    placements: &[Placement],
) -> Cow<'a, [ReplicaWrite]> {
    let mut recorded = Cow::Borrowed(writes);
    for Placement { write, generation, position } in placements.iter().copied() {
        for op in &mut recorded.to_mut()[write].ops {
            if let WriteOp::Append(frames) = op {
                *op = WriteOp::Direct {
                    generation,
                    position,
                    frames: frames.iter().map(direct).collect(),
                };
            }
        }
    }
    recorded
}
