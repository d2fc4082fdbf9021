//! [`Log`]: the segments of one replica. The shard's flusher writes them, and readers use a
//! [`LogReader`].
//!
//! Writes are not synced: the journal makes them durable, and [`Log::sync`] is for checkpoints. A
//! truncation overwrites nothing: it ends the segment at that frame, and the next append begins a
//! new segment. After [`Log::open`], appends begin at the checkpoint's end of the log and overwrite
//! later bytes. So recovery rewrites all bytes that a crash may have damaged.

mod cutting;
mod direct;
mod opening;
mod repair;
mod shorten;
pub(crate) mod times;

use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::log::index::direct;
use crate::log::log_state::{LogState, SegmentState};
use crate::log::reader::LogReader;
use crate::log::segment::{OpenSegment, SCAN_BYTES, SEGMENT_HEADER_BYTES, Segment};
use crate::log::view::{SegmentView, Shared, View};
use dlog_core::compaction::CompactionState;
use dlog_core::compaction::entry::is_roll;
use dlog_core::frame::{FRAME_HEADER_BYTES, FrameHeader};
use dlog_core::mutants::{self, Mutant};
use dlog_core::tier::TierState;
use dlog_core::write::{DirectFrame, LogPoint, TermStart};
use dlog_core::{Frame, LogIndex, Offset, TimestampMs};
use smallvec::SmallVec;
use std::sync::Arc;
use times::TIME_UNKNOWN;

/// The writer of one replica's segments. A folder may have only one `Log` at a time.
///
/// Invariants: those of [`LogState::check`], which `assert_invariants` runs; readers see the same
/// state.
pub struct Log<D: Disk> {
    shared: Arc<Shared<D>>,
    segment_bytes: u64,
    segments: Vec<Live<D>>,
    local_start: LogPoint,
    log_start: Offset,
    last: LogPoint,
    compaction: CompactionState,
    tier: TierState,
    term_starts: Arc<Vec<TermStart>>,
    next_generation: u64,
    /// The ended segments, as readers see them. The list is rebuilt only when a segment ends or is
    /// removed.
    ended: Arc<Vec<SegmentView<D>>>,
    /// Files before the local start. They are kept as long as a checkpoint names them.
    retired: Vec<Retired>,
    /// The log start at which the first segment was found not worth a cut, or damaged.
    uncut_at: Option<Offset>,
    names_unsynced: bool,
    /// Bytes appended since the last sync.
    unsynced_bytes: u64,
    damage: Vec<StorageError>,
    poisoned: Option<String>,
    /// During a replay, the original arrival time of the appended frames. `None` for new frames.
    replayed_at: Option<TimestampMs>,
}

/// A file that isn't part of the log, and waits for its removal.
struct Retired {
    path: String,
    bytes: u64,
    /// The first checkpoint that doesn't name the file; `None` if there is none yet.
    unnamed_since: Option<u64>,
}

impl Retired {
    /// A segment's file and its index.
    fn files_of<D: Disk>(at: &SegmentView<D>) -> [Retired; 2] {
        [(at.segment.path(), at.end), (at.segment.index_path(), 0)].map(|(path, bytes)| Retired {
            path,
            bytes,
            unnamed_since: None,
        })
    }
}

/// A segment, and the work that the writer still has to do for it.
#[derive(Clone)]
struct Live<D: Disk> {
    at: SegmentView<D>,
    /// Set while the segment is active or has unsynced bytes. The system may forget a write error
    /// if the file is closed before its sync.
    open: Option<Arc<OpenSegment<D>>>,
    unsynced: bool,
    index_owed: bool,
    /// The last frame with records, or an upper bound of it.
    records_to: LogIndex,
    /// The file's modification time must be set to `at.written`.
    time_owed: bool,
    /// The file's time was set, and direct writes that aren't adopted yet may be older than that
    /// call.
    time_was_set: bool,
    /// The journal's side may still write to the file. So bytes after `at.end` must not be changed,
    /// and the file must not be removed.
    shared: bool,
}

/// The state before an append, to restore it if a write fails.
struct Undo<D: Disk> {
    segments: usize,
    tail: Option<Live<D>>,
    last: LogPoint,
    term_starts: usize,
}

impl<D: Disk> Log<D> {
    /// The segments that [`Log::open`] found missing, too short, or from another log. Empty in an
    /// intact log.
    pub fn damage(&self) -> &[StorageError] {
        &self.damage
    }

    /// The point after the last frame; in an empty log, the point before the first.
    pub fn last(&self) -> LogPoint {
        self.last
    }

    /// The point before the first frame of this log.
    pub fn local_start(&self) -> LogPoint {
        self.local_start
    }

    /// The first readable offset.
    pub fn log_start(&self) -> Offset {
        self.log_start
    }

    /// The bytes of all segments, including those that only an older checkpoint names.
    pub fn bytes(&self) -> u64 {
        let retired: u64 = self.retired.iter().map(|retired| retired.bytes).sum();
        retired + self.segments.iter().map(|live| live.at.end).sum::<u64>()
    }

    /// Whether there are unsynced changes.
    pub fn is_dirty(&self) -> bool {
        self.names_unsynced || self.segments.iter().any(|live| live.unsynced)
    }

    /// A reader of this log.
    pub fn reader(&self) -> LogReader<D> {
        LogReader::new(Arc::clone(&self.shared))
    }

    /// Sets the size at which a segment is full, from the next append on.
    pub fn set_segment_bytes(&mut self, bytes: u64) {
        self.segment_bytes = bytes;
    }

    /// The state for a checkpoint. Take it at the checkpoint's journal position, then call
    /// [`Log::sync`], then write the checkpoint.
    pub fn state(&self) -> LogState {
        let segment = |live: &Live<D>| SegmentState {
            start: live.at.segment.start,
            generation: live.at.segment.generation,
            bytes: live.at.end,
            last: live.at.last,
            greatest_time: live.at.greatest_time,
            ended: live.at.ended,
        };
        LogState {
            local_start: self.local_start,
            log_start: self.log_start,
            last: self.last,
            next_generation: self.next_generation,
            segments: self.segments.iter().map(segment).collect(),
            term_starts: self.term_starts.to_vec(),
        }
    }

    /// Appends frames without a sync, and adds them to the tail cache. After an error the log is
    /// unchanged and the call may be repeated.
    ///
    /// # Errors
    /// [`StorageError::Invalid`] if the frames don't follow the last one; [`StorageError::Full`] or
    /// [`StorageError::Io`].
    pub fn append(&mut self, frames: &[Frame]) -> Result<(), StorageError> {
        self.usable()?;
        self.check_follows(frames.iter().map(Frame::header))?;
        let undo = Undo {
            segments: self.segments.len(),
            tail: self.segments.last().cloned(),
            last: self.last,
            term_starts: self.term_starts.len(),
        };
        let mut rest = frames;
        while !rest.is_empty() {
            match self.append_some(rest) {
                Ok(count) => rest = &rest[count..],
                Err(e) => {
                    self.undo(undo);
                    return Err(e);
                }
            }
        }
        if self.segments.len() > undo.segments {
            self.renew_ended();
        }
        self.publish();
        self.shared.cache.push(self.shared.identity.replica, frames);
        Ok(())
    }

    fn check_follows(&self, frames: impl Iterator<Item = FrameHeader>) -> Result<(), StorageError> {
        let mut at = self.last;
        for frame in frames {
            let follows = frame.index == at.index.next()
                && frame.base_offset == at.next_offset
                && frame.previous_crc == at.crc;
            if !follows || frame.term < at.term {
                let dir = &self.shared.dir;
                let index = frame.index;
                let offset = frame.base_offset;
                let detail =
                    format!("{dir}: the frame {index:?} at {offset:?} does not follow {at:?}");
                return Err(StorageError::Invalid { detail });
            }
            at = frame.point();
        }
        Ok(())
    }

    /// Writes as many of the first frames as fit into one segment. Returns their number.
    fn append_some(&mut self, frames: &[Frame]) -> Result<usize, StorageError> {
        let first = frames[0].encoded_bytes() as u64;
        let room = self.segments.last().is_some_and(|live| {
            let empty = live.at.end == SEGMENT_HEADER_BYTES as u64;
            !live.at.ended
                && (empty || (live.at.end + first <= self.segment_bytes && !is_roll(&frames[0])))
        });
        if !room {
            self.roll()?;
        }
        let live = self.segments.last_mut().expect("there is one, or roll made one");
        let open = live.open.as_ref().expect("an active segment is open");
        let mut count = 0;
        let mut end = live.at.end;
        for frame in frames {
            let bytes = frame.encoded_bytes() as u64;
            if count > 0 && (end + bytes > self.segment_bytes || is_roll(frame)) {
                break;
            }
            count += 1;
            end += bytes;
        }
        let headers: SmallVec<[u8; FRAME_HEADER_BYTES], 4> =
            frames[..count].iter().map(Frame::encode_header).collect();
        let parts: SmallVec<&[u8], 8> = headers
            .iter()
            .zip(frames)
            .flat_map(|(header, frame)| [&header[..], &frame.payload[..]])
            .collect();
        (live.unsynced, live.shared) = (true, false);
        if !mutants::is(Mutant::EqualBytesSkipped)
            || open.file.read_vec(parts.concat().len(), live.at.end).ok() != Some(parts.concat())
        {
            open.file
                .write_at(&parts, live.at.end)
                .map_err(|e| StorageError::io("write", &open.path, e))?;
        }
        self.unsynced_bytes += parts.iter().map(|part| part.len() as u64).sum::<u64>();
        frames[..count].iter().for_each(|frame| self.advance(&direct(frame)));
        self.note_write(frames[..count].iter().any(|frame| frame.record_count > 0));
        debug_assert_eq!(self.segments.last().map(|live| live.at.end), Some(end));
        Ok(count)
    }

    /// Updates the log's state for a frame that was added to the last segment.
    fn advance(&mut self, frame: &DirectFrame) {
        let header = &frame.header;
        if self.last.term != header.term || self.term_starts.is_empty() {
            let term = header.term;
            let index = header.index;
            let offset = header.base_offset;
            Arc::make_mut(&mut self.term_starts).push(TermStart { term, index, offset });
        }
        self.last = header.point();
        let live = self.segments.last_mut().expect("the frame stands in it");
        if let Some(open) = &live.open {
            open.note(frame, live.at.end);
        }
        live.at.end += header.encoded_bytes() as u64;
        live.at.last = self.last;
        if header.record_count > 0 {
            live.records_to = header.index;
        }
        live.at.greatest_time = live.at.greatest_time.max(frame.greatest_time);
    }

    /// Ends the active segment, if there is one, and opens the next.
    fn roll(&mut self) -> Result<(), StorageError> {
        self.truncate_tail()?;
        let at = self.next_segment(self.next_generation);
        // The generation is used up even if the file can't be created, so that no name is used
        // twice.
        self.next_generation += 1;
        let made =
            at.segment.create(&self.shared.disk, &self.shared.identity, self.shared.index_interval);
        let open = made.inspect_err(|_| {
            // An error is harmless: the next start moves the file to the quarantine.
            let _ = self.shared.disk.remove(&at.segment.path());
        })?;
        self.names_unsynced = true;
        self.go_on_in(Live { unsynced: true, ..Live::new(at, Some(open)) });
        Ok(())
    }

    /// Describes a new, empty segment after the last frame.
    fn next_segment(&self, generation: u64) -> SegmentView<D> {
        SegmentView {
            segment: Arc::new(Segment::new(Arc::clone(&self.shared.dir), self.last, generation)),
            end: SEGMENT_HEADER_BYTES as u64,
            last: self.last,
            greatest_time: TimestampMs::NONE,
            written: TIME_UNKNOWN,
            ended: false,
        }
    }

    /// Makes `next` the active segment and ends the previous one.
    fn go_on_in(&mut self, next: Live<D>) {
        if let Some(live) = self.segments.last_mut() {
            live.end_here(live.at.end, live.at.last);
        }
        self.segments.push(next);
    }

    fn undo(&mut self, undo: Undo<D>) {
        for live in self.segments.drain(undo.segments..) {
            // An error is harmless, as in `roll`.
            let _ = self.shared.disk.remove(&live.at.segment.path());
        }
        self.segments.pop();
        self.segments.extend(undo.tail);
        if let Some(live) = self.segments.last_mut()
            && let Some(open) = &live.open
        {
            open.forget_from(live.at.end);
            live.unsynced = true;
        }
        self.last = undo.last;
        Arc::make_mut(&mut self.term_starts).truncate(undo.term_starts);
        self.assert_invariants();
    }

    /// Removes bytes after the last frame of the active segment, which a crash may have left and
    /// recovery did not overwrite. This is the last step of a log's recovery.
    ///
    /// # Errors
    /// [`StorageError::Io`].
    pub fn truncate_tail(&mut self) -> Result<(), StorageError> {
        let Some(live) = self.segments.last_mut().filter(|live| !live.at.ended) else {
            return Ok(());
        };
        let open = live.open.as_ref().expect("an active segment is open");
        let have =
            open.file.len().map_err(|e| StorageError::io("read the length of", &open.path, e))?;
        if have > live.at.end {
            live.unsynced = true;
            open.file
                .set_len(live.at.end)
                .map_err(|e| StorageError::io("truncate", &open.path, e))?;
        }
        Ok(())
    }

    /// Finds the frame at `index` in a segment. Returns its point and the position after it.
    fn find_end(
        &self,
        at: &SegmentView<D>,
        index: LogIndex,
    ) -> Result<(LogPoint, u64), StorageError> {
        if index == at.last.index {
            return Ok((at.last, at.end));
        }
        let found = self.shared.in_segment(at, |open| {
            let mut walk =
                open.walk_to(&self.shared.disk, at.end, SCAN_BYTES, |entry| entry.index <= index);
            while let Some((_, frame)) = walk.next()? {
                if frame.index == index {
                    return Ok((frame.point(), walk.position()));
                }
            }
            Err(walk.damaged(format!("the segment ends before index {index}")))
        });
        found.map_err(opening::missing_is_damage)
    }

    /// Bytes appended since the last sync.
    pub fn unsynced_bytes(&self) -> u64 {
        self.unsynced_bytes
    }

    /// Makes all earlier writes durable: first the segments, then their names. Also writes the
    /// indexes of ended segments.
    ///
    /// # Errors
    /// [`StorageError::SyncFailed`]: the log is unusable from then on, and the process must end.
    pub fn sync(&mut self) -> Result<(), StorageError> {
        self.usable()?;
        self.unsynced_bytes = 0;
        // An ended segment is closed below. If another program has removed it, its frames would be
        // gone.
        if let Err(e) = self.shared.disk.rescue_removed(&self.shared.dir) {
            return Err(self.poison(StorageError::io(
                "save a removed file in",
                &self.shared.dir,
                e,
            )));
        }
        for at in 0..self.segments.len() {
            let live = &mut self.segments[at];
            let Some(open) = live.open.clone() else { continue };
            if live.unsynced {
                if let Err(e) = open.file.sync_data() {
                    return Err(self.poison(StorageError::sync(&open.path, e)));
                }
                self.segments[at].unsynced = false;
            }
            let live = &mut self.segments[at];
            if live.time_owed {
                live.restore_time(&self.shared.disk);
            }
            if live.index_owed {
                live.index_owed = false;
                self.names_unsynced = true;
                save_index(&self.shared.disk, &open);
            }
            let live = &mut self.segments[at];
            if live.at.ended {
                live.open = None;
            }
        }
        if self.names_unsynced && !mutants::is(Mutant::DirectoryUnsynced) {
            self.sync_names()?;
        }
        Ok(())
    }

    fn sync_names(&mut self) -> Result<(), StorageError> {
        if let Err(e) = self.shared.disk.sync_dir(&self.shared.dir) {
            return Err(self.poison(StorageError::sync(&self.shared.dir, e)));
        }
        self.names_unsynced = false;
        Ok(())
    }

    /// Syncs the log and writes the active segment's index, so that the next start needn't read the
    /// whole segment.
    ///
    /// # Errors
    /// The same as for [`Log::sync`].
    pub fn close(&mut self) -> Result<(), StorageError> {
        self.sync()?;
        if let Some(open) = self.segments.last().and_then(|live| live.open.as_ref()) {
            save_index(&self.shared.disk, open);
            self.sync_names()?;
        }
        Ok(())
    }

    fn usable(&self) -> Result<(), StorageError> {
        match &self.poisoned {
            Some(reason) => Err(StorageError::Poisoned { reason: reason.clone() }),
            None => Ok(()),
        }
    }

    fn poison(&mut self, error: StorageError) -> StorageError {
        self.poisoned = Some(error.to_string());
        error
    }

    fn renew_ended(&mut self) {
        let ended = self.segments.iter().filter(|live| live.at.ended).map(|live| live.at.clone());
        self.ended = Arc::new(ended.collect());
    }

    fn publish(&self) {
        self.assert_invariants();
        self.shared.publish(View {
            local_start: self.local_start,
            log_start: self.log_start,
            last: self.last,
            compaction: self.compaction,
            tier: self.tier,
            term_starts: Arc::clone(&self.term_starts),
            ended: Arc::clone(&self.ended),
            active: self.segments.last().filter(|live| !live.at.ended).map(|live| live.at.clone()),
        });
    }

    fn assert_invariants(&self) {
        if cfg!(debug_assertions) {
            let last = self.segments.last();
            assert_eq!(
                last.map_or(self.local_start, |live| live.at.last),
                self.last,
                "the last segment ends the log"
            );
            assert!(
                last.is_none_or(|live| live.at.ended || live.open.is_some()),
                "an active segment is open"
            );
            assert!(
                self.segments.iter().rev().skip(1).all(|live| live.at.ended),
                "only the last may be active"
            );
        }
    }
}

impl<D: Disk> Live<D> {
    fn new(at: SegmentView<D>, open: Option<Arc<OpenSegment<D>>>) -> Live<D> {
        let records_to = at.last.index;
        Live {
            at,
            open,
            unsynced: false,
            index_owed: false,
            records_to,
            time_owed: false,
            time_was_set: false,
            shared: false,
        }
    }

    fn end_here(&mut self, position: u64, last: LogPoint) {
        self.at.end = position;
        self.at.last = last;
        self.at.ended = true;
        self.index_owed = self.open.is_some();
        self.shared = false;
    }
}

/// Writes an index. An error is only traced, because a missing index is rebuilt from the segment.
fn save_index<D: Disk>(disk: &D, open: &OpenSegment<D>) {
    if let Err(error) = open.save_index(disk) {
        tracing::debug!(%error, "an index was not written; it will be rebuilt when it is needed");
    }
}

#[cfg(test)]
#[path = "writer_damage_tests.rs"]
mod damage_tests;
#[cfg(test)]
#[path = "writer_retention_tests.rs"]
mod retention_tests;
#[cfg(test)]
#[path = "writer_tests.rs"]
pub(crate) mod tests;
#[cfg(test)]
#[path = "writer_times_tests.rs"]
mod times_tests;
