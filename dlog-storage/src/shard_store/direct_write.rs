//! [`DirectWriter`]: writes the frames of large writes directly to their segment. The journal only
//! records their position. So their bytes are written once instead of twice, which helps when the
//! disk is the bottleneck.
//!
//! But each ack then waits for a second sync, that of a growing file. So a log is written this way
//! only while most of its writes are large. This side begins such a segment and is its only writer,
//! until the log's next ordinary append, truncation or reset, or until a checkpoint begins. The next
//! large write then begins another segment.

use super::ShardIdentity;
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::index::direct;
use crate::journal::group::frames;
use crate::log_state::{DIRECT_GENERATIONS_FROM, LogIdentity, SegmentName};
use crate::quarantine;
use crate::recovery::ShardPaths;
use crate::replica_meta::ReplicaMeta;
use crate::segment::{SEGMENT_HEADER_BYTES, SegmentHeader, write_frames};
use dlog_core::compaction::entry::is_roll;
use dlog_core::limits::{DIRECT_AFTER_BYTES, DIRECT_FIRST_BYTES, DIRECT_WRITE_BYTES};
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::{LogPoint, ReplicaWrite, WriteOp};
use dlog_core::{Frame, LogId, ReplicaId};
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

/// The most small writes in a row that don't end a stream. A producer's full batches are often followed
/// by one with the rest.
const SMALL_WRITES_MAX: u8 = 4;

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
}

impl Default for DirectWriteOptions {
    fn default() -> DirectWriteOptions {
        DirectWriteOptions {
            write_bytes: DIRECT_WRITE_BYTES,
            first_bytes: DIRECT_FIRST_BYTES,
            after_bytes: DIRECT_AFTER_BYTES,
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
}

/// One replica's part of a group.
#[derive(Default)]
struct Share<'a> {
    log: LogId,
    bytes: usize,
    /// The frames, with the number of their write.
    frames: Vec<(usize, &'a [Frame])>,
    /// Whether the group ends direct writing: another operation changes the log, a write has several
    /// appends, or a frame must begin a segment.
    ends: bool,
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
    /// Replicas that are newer than the last checkpoint that was made: their folders may not exist
    /// yet. First those created since a checkpoint was begun, then those created before.
    young: [BTreeSet<ReplicaId>; 2],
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
        let (streams, ended, young, segment_bytes_of) = Default::default();
        DirectWriter { disk, paths, identity, options, streams, ended, young, segment_bytes, segment_bytes_of }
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
        if self.streams.is_empty() && frames(writes).map(Frame::encoded_bytes).sum::<usize>() < self.options.write_bytes
        {
            return Ok(placements);
        }
        self.streams.values_mut().filter_map(|stream| stream.open.as_mut()).for_each(|open| open.next = open.end);
        for (replica, share) in shares(writes) {
            let start = metas.get(&replica).and_then(|meta| meta.last);
            let Some(start) = start.filter(|_| self.goes_directly(replica, &share)) else { continue };
            match self.write(replica, &share, start, group) {
                Err(StorageError::Full { .. }) => drop(self.streams.remove(&replica)),
                direct => placements.extend(direct?),
            }
        }
        placements.sort_unstable_by_key(|placement| placement.write);
        Ok(placements)
    }

    /// Decides whether a replica's part of a group is written directly.
    fn goes_directly(&mut self, replica: ReplicaId, share: &Share<'_>) -> bool {
        if share.bytes == 0 && !share.ends {
            return false;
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
        let bytes_left =
            if self.ended.contains(&replica) { self.options.after_bytes } else { self.options.first_bytes };
        let stream = self.streams.entry(replica).or_insert(Stream { bytes_left, small_left: 0, open: None });
        stream.bytes_left = stream.bytes_left.saturating_sub(share.bytes as u64);
        stream.small_left = SMALL_WRITES_MAX.min(stream.small_left + 1);
        under_way && !self.young.iter().any(|young| young.contains(&replica))
    }

    fn write(
        &mut self,
        replica: ReplicaId,
        share: &Share<'_>,
        start: LogPoint,
        group: u64,
    ) -> Result<Vec<Placement>, StorageError> {
        const FIRST_AT: u64 = SEGMENT_HEADER_BYTES as u64;
        let dir = self.paths.replica(share.log, replica);
        let full_at = self.segment_bytes_of.get(&replica).copied().unwrap_or(self.segment_bytes);
        let stream = self.streams.get_mut(&replica).expect("it is under way");
        let is_full = |open: &Open<D::File>| open.end > FIRST_AT && open.end + share.bytes as u64 > full_at;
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
        if !mutants::is(Mutant::PlacedUnsynced) {
            open.file.sync_data().map_err(|error| StorageError::sync(&open.path, error))?;
        }
        if is_new {
            self.disk.sync_dir(&dir).map_err(|error| StorageError::sync(&dir, error))?;
        }
        let (generation, mut position) = (open.generation, open.end);
        let placement = |(write, frames): &(usize, &[Frame])| {
            let placement = Placement { write: *write, generation, position };
            position += frames.iter().map(|frame| frame.encoded_bytes() as u64).sum::<u64>();
            placement
        };
        let placements = share.frames.iter().map(placement).collect();
        open.next = position;
        Ok(placements)
    }

    /// Notes that the group with the frames' positions is durable.
    pub(super) fn settle(&mut self) {
        self.streams.values_mut().filter_map(|stream| stream.open.as_mut()).for_each(|open| open.end = open.next);
    }

    /// Notes that a new replica's create record is durable.
    pub(super) fn created(&mut self, replica: ReplicaId) {
        self.young[0].insert(replica);
    }

    /// Notes that a checkpoint begins, which includes all earlier groups. After this call only the
    /// segments' side writes to the existing segments.
    pub(super) fn checkpoint_begins(&mut self) {
        self.streams.values_mut().for_each(|stream| stream.open = None);
        let [since, before] = &mut self.young;
        before.append(since);
    }

    /// Notes that the checkpoint is finished.
    pub(super) fn checkpoint_is_made(&mut self) {
        self.young[1].clear();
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
        self.ended.remove(&replica);
        for young in &mut self.young {
            young.remove(&replica);
        }
    }
}

fn begin<D: Disk>(disk: &D, dir: &str, start: LogPoint, generation: u64) -> Result<Open<D::File>, StorageError> {
    let name = SegmentName { first_index: start.index.next(), generation };
    let path = format!("{dir}/{}", name.file());
    // An existing file with this name belongs to a failed group with the same number.
    quarantine::remove_if_there(disk, &path)?;
    let file = disk.create(&path).map_err(|error| StorageError::io("create", &path, error))?;
    let end = SEGMENT_HEADER_BYTES as u64;
    Ok(Open { file, path, generation, end, next: end })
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
                WriteOp::HardState { .. } | WriteOp::Configuration { .. } | WriteOp::LogStart(_) => {}
                _ => share.ends = true,
            }
        }
    }
    shares
}

/// The writes as the journal records them.
pub(super) fn recorded<'a>(writes: &'a [ReplicaWrite], placements: &[Placement]) -> Cow<'a, [ReplicaWrite]> {
    let mut recorded = Cow::Borrowed(writes);
    for Placement { write, generation, position } in placements.iter().copied() {
        for op in &mut recorded.to_mut()[write].ops {
            if let WriteOp::Append(frames) = op {
                *op = WriteOp::Direct { generation, position, frames: frames.iter().map(direct).collect() };
            }
        }
    }
    recorded
}
