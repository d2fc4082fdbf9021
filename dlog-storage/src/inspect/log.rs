//! Reads one replica's log from the checkpoint, the journal and the segments.

use super::readable::Readable;
use super::{Damage, FrameAt, Span, read_header};
use crate::checkpoint::ReplicaCheckpoint;
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::log::log_state::{LogIdentity, LogState, SegmentName, SegmentState};
use crate::log::segment::SegmentHeader;
use crate::log::walk::check_batch;
use crate::recovery::{ShardPicture, inspect_shard};
use bytes::Bytes;
use dlog_core::compaction::entry::Entry;
use dlog_core::frame::FrameHeader;
use dlog_core::tier::TierState;
use dlog_core::write::{DirectFrame, LogPoint, ReplicaWrite, WriteOp};
use dlog_core::{ClusterId, Frame, FrameKind, LogId, LogIndex, Offset, ReplicaId, ShardId};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// How often a log is read again if its node writes a checkpoint at the same time.
const TRIES: usize = 4;

/// The parts of the path of a replica's folder: `<root>/shard-<n>/logs/<log>/<replica>`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogPlace {
    /// The data directory; empty if the path is relative to it.
    pub root: String,
    pub shard: ShardId,
    pub log: LogId,
    pub replica: ReplicaId,
}

impl LogPlace {
    /// Parses a path; `None` if it isn't that of a replica's folder.
    pub fn parse(path: &str) -> Option<LogPlace> {
        let mut parts = path.trim_end_matches('/').rsplitn(5, '/');
        let replica = ReplicaId(parts.next()?.parse().ok()?);
        let log = LogId(parts.next()?.parse().ok()?);
        if parts.next()? != "logs" {
            return None;
        }
        let shard = ShardId(parts.next()?.strip_prefix("shard-")?.parse().ok()?);
        let root = parts.next().unwrap_or("").to_string();
        Some(LogPlace { root, shard, log, replica })
    }
}

/// The content of one replica's log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogReport {
    /// The first Raft index of the log.
    pub first_index: LogIndex,
    /// The last Raft index; one below `first_index` if the log is empty.
    pub last_index: LogIndex,
    /// The first readable offset.
    pub log_start: Offset,
    /// The offset after the last record.
    pub log_end: Offset,
    /// The highest commit index on this disk, at most the last index.
    pub high_watermark: LogIndex,
    /// The tiered end and the floor, as the committed entries on this disk say.
    pub tier: TierState,
    /// The number of intact frames.
    pub frames: u64,
    /// The damaged ranges.
    pub damage: Vec<Damage>,
    /// SHA-256 over index (u64 LE), term (u64 LE), kind (u8) and payload of each intact frame up to
    /// the high watermark. Frames that end at or below a log start above 0 are left out, and so are
    /// frames that compaction has replaced and frames up to the floor. So replicas with the same
    /// log start and the same high watermark have the same digest, even if some keep more old
    /// segments.
    pub digest: [u8; 32],
}

impl LogReport {
    /// The digest as hexadecimal text.
    pub fn digest_hex(&self) -> String {
        hex::encode(self.digest)
    }
}

/// A frame that is newer than the checkpoint.
enum Behind {
    /// The frame is in the journal.
    Journaled(Frame),
    /// According to the journal, the frame is in this segment at this position.
    Placed(SegmentName, u64, FrameHeader),
}

impl Behind {
    fn point(&self) -> LogPoint {
        match self {
            Behind::Journaled(frame) => frame.point(),
            Behind::Placed(_, _, header) => header.point(),
        }
    }
}

/// A replica according to checkpoint and journal. `state` covers frames up to and including
/// `base_last`, `journal` the later ones.
///
/// Invariants: `journal` is contiguous and follows `base_last`.
pub(crate) struct ReplicaPicture {
    pub(crate) log: LogId,
    state: LogState,
    base_last: LogIndex,
    base_end: Offset,
    commit: LogIndex,
    journal: Vec<Behind>,
    /// The last segment that contains frames.
    segment: Option<SegmentName>,
    deleted: bool,
}

/// All replicas of a shard except deleted ones.
pub(crate) fn replica_pictures(shard: &ShardPicture) -> BTreeMap<ReplicaId, ReplicaPicture> {
    let known = shard.checkpoint.iter().flat_map(|checkpoint| &checkpoint.replicas);
    let mut pictures: BTreeMap<ReplicaId, ReplicaPicture> = known
        .map(|replica| (replica.state.replica, ReplicaPicture::of_checkpoint(replica)))
        .collect();
    for write in &shard.writes {
        let empty = || ReplicaPicture::empty(write.log);
        pictures.entry(write.replica).or_insert_with(empty).take(write);
    }
    pictures.retain(|_, picture| !picture.deleted);
    pictures
}

impl ReplicaPicture {
    fn empty(log: LogId) -> ReplicaPicture {
        let state = LogState::default();
        let base_last = LogIndex::ZERO;
        let base_end = Offset::ZERO;
        let commit = LogIndex::ZERO;
        ReplicaPicture {
            log,
            state,
            base_last,
            base_end,
            commit,
            journal: Vec::new(),
            segment: None,
            deleted: false,
        }
    }

    pub(super) fn of_checkpoint(replica: &ReplicaCheckpoint) -> ReplicaPicture {
        let last = replica.log_state.last;
        ReplicaPicture {
            state: replica.log_state.clone(),
            base_last: last.index,
            base_end: last.next_offset,
            commit: replica.state.commit,
            segment: replica.log_state.segments.last().map(SegmentState::name),
            ..ReplicaPicture::empty(replica.state.log)
        }
    }

    fn take(&mut self, write: &ReplicaWrite) {
        self.commit = self.commit.max(write.commit);
        for op in &write.ops {
            match op {
                WriteOp::Create(create) => self.start_at(LogState::empty(create.start)),
                WriteOp::Reset(point) => {
                    self.start_at(LogState {
                        log_start: self.state.log_start,
                        ..LogState::empty(*point)
                    });
                }
                WriteOp::Append(frames) => {
                    self.journal.extend(frames.iter().cloned().map(Behind::Journaled))
                }
                WriteOp::Direct { generation, position, frames } => {
                    self.place(*generation, *position, frames)
                }
                WriteOp::Truncate { from } => {
                    self.journal.retain(|frame| frame.point().index < *from);
                    self.base_last = self.base_last.min(LogIndex(from.0.saturating_sub(1)));
                }
                WriteOp::LogStart(offset) => {
                    self.state.log_start = self.state.log_start.max(*offset)
                }
                WriteOp::Delete { .. } => self.deleted = true,
                WriteOp::HardState { .. }
                | WriteOp::Configuration { .. }
                | WriteOp::Producers { .. } => {}
            }
        }
    }

    fn place(&mut self, generation: u64, mut position: u64, frames: &[DirectFrame]) {
        for DirectFrame { header, .. } in frames {
            let begun = SegmentName { first_index: header.index, generation };
            let segment = *self
                .segment
                .insert(self.segment.filter(|name| name.generation == generation).unwrap_or(begun));
            self.journal.push(Behind::Placed(segment, position, *header));
            position += header.encoded_bytes() as u64;
        }
    }

    fn start_at(&mut self, state: LogState) {
        (self.base_last, self.base_end) = (state.last.index, state.last.next_offset);
        self.state = state;
        self.journal.clear();
    }

    pub(super) fn ends(&self) -> super::LogEnds {
        // A truncation in the journal names the index, but not the offset.
        let base_end =
            if self.base_last < self.state.last.index { Offset::ZERO } else { self.base_end };
        let log_end = self.journal.last().map_or(base_end, |frame| frame.point().next_offset);
        super::LogEnds {
            log_start: self.state.log_start,
            local_start: self.state.local_start.next_offset,
            log_end,
            commit: self.commit,
        }
    }

    fn last_index(&self) -> LogIndex {
        self.journal.last().map_or(self.base_last, |frame| frame.point().index)
    }
}

/// Reads one replica's log on a stopped or running node, and calls `visit` with each intact frame
/// in order.
///
/// # Errors
/// [`StorageError::Invalid`] if the shard doesn't have such a replica;
/// [`StorageError::NeedsOperator`] if the node would refuse to start for the same reason;
/// [`StorageError::Corrupt`] if damage hides whether there is such a replica; [`StorageError::Io`].
/// Other damage is not an error.
pub fn log<D: Disk>(
    disk: &D,
    place: &LogPlace,
    cluster: ClusterId,
    visit: &mut dyn FnMut(FrameAt<'_>),
) -> Result<LogReport, StorageError> {
    let shard_dir = crate::disk::whole_file::join(&place.root, &format!("shard-{}", place.shard));
    let mut tries = 0;
    loop {
        tries += 1;
        let shard = inspect_shard(disk, &shard_dir, (cluster, place.shard))?;
        let pictures = replica_pictures(&shard);
        let Some(picture) = pictures.get(&place.replica).filter(|picture| picture.log == place.log)
        else {
            let replica = place.replica;
            let log = place.log;
            // The unreadable part may have created the replica.
            if let Some(damage) = shard.damage.into_iter().next() {
                return Err(damage);
            }
            return Err(StorageError::Invalid {
                detail: format!("{shard_dir} has no replica {replica} of log {log}"),
            });
        };
        let identity = LogIdentity { cluster, log: place.log, replica: place.replica };
        let mut digest_from = LogIndex::ZERO;
        let mut tier = TierState::default();
        let report =
            inspect_replica(disk, &shard_dir, &identity, picture, LogIndex::MAX, &mut |at| {
                digest_from =
                    digest_from.max(kept_after(at.frame, picture.commit).unwrap_or_default());
                if at.frame.kind == FrameKind::Tier && at.frame.index <= picture.commit {
                    // The entry before may be gone from this disk, so any beginning is accepted. An
                    // entry that can't be decoded changes nothing.
                    _ = tier.apply(at.frame, Offset::MAX);
                }
            })?;
        let changed = || {
            sequence(disk, &shard_dir, (cluster, place.shard))
                != shard.checkpoint.as_ref().map(|c| c.sequence)
        };
        if !report.damage.is_empty() && tries < TRIES && changed() {
            continue; // a running node moved on between the two looks
        }
        let digest_from = digest_from.max(tier.floor.index.next());
        let mut report = inspect_replica(disk, &shard_dir, &identity, picture, digest_from, visit)?;
        report.tier = tier;
        for damage in &shard.damage {
            report.damage.push(Damage::from_error(damage.clone())?);
        }
        return Ok(report);
    }
}

/// The first frame that is kept after this one, if it is a committed end of a pass of compaction.
fn kept_after(frame: &Frame, commit: LogIndex) -> Option<LogIndex> {
    let entry = (frame.kind == FrameKind::Compaction && frame.index <= commit)
        .then(|| Entry::decode(&frame.payload));
    if let Ok(Entry::Finish(finish)) = entry? { Some(finish.pass.keep_from) } else { None }
}

fn sequence<D: Disk>(disk: &D, shard_dir: &str, identity: (ClusterId, ShardId)) -> Option<u64> {
    let picture = inspect_shard(disk, shard_dir, identity).ok()?;
    picture.checkpoint.map(|checkpoint| checkpoint.sequence)
}

/// Reads one replica's log as the checkpoint and the journal describe it. The digest leaves out the
/// frames before `digest_from`.
pub(crate) fn inspect_replica<D: Disk>(
    disk: &D,
    shard_dir: &str,
    identity: &LogIdentity,
    picture: &ReplicaPicture,
    digest_from: LogIndex,
    visit: &mut dyn FnMut(FrameAt<'_>),
) -> Result<LogReport, StorageError> {
    let state = &picture.state;
    let last_index = picture.last_index();
    let mut report = LogReport {
        first_index: state.local_start.index.next(),
        last_index,
        log_start: state.log_start,
        log_end: picture.journal.last().map_or(picture.base_end, |frame| frame.point().next_offset),
        high_watermark: picture.commit.min(last_index),
        tier: TierState::default(),
        frames: 0,
        damage: Vec::new(),
        digest: [0; 32],
    };
    let mut digest = Sha256::new();
    let mut base_end = state.local_start.next_offset;
    let mut take = |at: FrameAt<'_>| {
        let frame = at.frame;
        report.frames += 1;
        let readable = report.log_start == Offset::ZERO || frame.next_offset() > report.log_start;
        if (digest_from..=report.high_watermark).contains(&frame.index) && readable {
            digest.update(frame.index.0.to_le_bytes());
            digest.update(frame.term.0.to_le_bytes());
            digest.update([frame.kind as u8]);
            digest.update(&frame.payload);
        }
        base_end = frame.next_offset();
        visit(at);
    };
    let dir = format!("{shard_dir}/logs/{}/{}", identity.log, identity.replica);
    let mut damage = Vec::new();
    for segment in state.segments.iter().filter(|segment| segment.start.index < picture.base_last) {
        let path = format!("{dir}/{}", segment.name().file());
        scan_named(disk, &path, identity, segment, picture.base_last, &mut damage, &mut take)?;
    }
    let journal = format!("{shard_dir}/journal");
    for behind in &picture.journal {
        match behind {
            Behind::Journaled(frame) => take(FrameAt { path: &journal, position: 0, frame }),
            Behind::Placed(name, position, header) => {
                let path = format!("{dir}/{}", name.file());
                match read_direct(disk, &path, identity.log, *position, header)? {
                    Ok(frame) => take(FrameAt { path: &path, position: *position, frame: &frame }),
                    Err(bad) => damage.push(bad),
                }
            }
        }
    }
    // A truncation in the journal names the index, but not the offset.
    if picture.journal.is_empty() && picture.base_last < state.last.index {
        report.log_end = base_end;
    }
    report.damage = damage;
    report.digest = digest.finalize().into();
    Ok(report)
}

/// Reads one frame that the journal says is in a segment.
fn read_direct<D: Disk>(
    disk: &D,
    path: &str,
    log: LogId,
    position: u64,
    header: &FrameHeader,
) -> Result<Result<Frame, Damage>, StorageError> {
    let bytes = header.encoded_bytes();
    let damaged = |detail: String| Damage {
        path: path.to_string(),
        position,
        bytes: bytes as u64,
        index: Some(header.index),
        offset: Some(header.base_offset),
        detail,
    };
    let file = match Readable::open(disk, path)? {
        Ok(file) => file,
        Err(why) => return Ok(Err(damaged(why))),
    };
    let read = file.read_vec(bytes, position).map_err(|e| StorageError::io("read", path, e))?;
    let frame = match Frame::decode(log, &Bytes::from(read)) {
        Err(error) => Err(error.to_string()),
        Ok(frame) if frame.header() != *header => {
            Err("a different frame is stored here".to_string())
        }
        Ok(frame) => check_batch(&frame).map(|()| frame),
    };
    Ok(frame.map_err(damaged))
}

/// Reads a segment of the checkpoint, up to the end of the log.
fn scan_named<D: Disk>(
    disk: &D,
    path: &str,
    identity: &LogIdentity,
    segment: &SegmentState,
    last: LogIndex,
    damage: &mut Vec<Damage>,
    visit: &mut dyn FnMut(FrameAt<'_>),
) -> Result<(), StorageError> {
    let whole = |position, bytes, detail: String| Damage {
        path: path.to_string(),
        position,
        bytes,
        index: Some(segment.start.index.next()),
        offset: Some(segment.start.next_offset),
        detail,
    };
    let file = match Readable::open(disk, path)? {
        Ok(file) => file,
        Err(why) => {
            damage.push(whole(0, segment.bytes, why));
            return Ok(());
        }
    };
    let expected =
        SegmentHeader { identity: *identity, generation: segment.generation, start: segment.start };
    match read_header(&file, path)? {
        Err(bad) => damage.push(bad),
        Ok(header) if header != expected => {
            let detail = format!("the header is another segment's: {header:?}");
            damage.push(whole(0, crate::log::segment::SEGMENT_HEADER_BYTES as u64, detail));
        }
        Ok(_) => {}
    }
    let have = file.len().map_err(|e| StorageError::io("read the length of", path, e))?;
    if have < segment.bytes {
        let detail = format!("the file ends {} bytes early", segment.bytes - have);
        damage.push(Damage {
            index: None,
            offset: None,
            ..whole(have, segment.bytes - have, detail)
        });
    }
    let span = Span { log: identity.log, start: segment.start, end: segment.bytes.min(have), last };
    span.scan(&file, path, damage, visit)
}
