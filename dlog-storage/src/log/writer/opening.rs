//! Opens a [`Log`] from its state in a checkpoint, and lists missing and damaged segments.

use super::times::TIME_UNKNOWN;
use super::{Live, Log, Retired};
use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::log::log_state::{LogIdentity, LogOptions, LogState, SegmentName, SegmentState};
use crate::log::quarantine;
use crate::log::segment::{OpenSegment, Segment};
use crate::log::tail_cache::TailCache;
use crate::log::view::{SegmentView, Shared, View};
use dlog_core::compaction::CompactionState;
use dlog_core::tier::TierState;
use dlog_core::write::LogPoint;
use std::collections::BTreeSet;
use std::sync::Arc;

impl<D: Disk> Log<D> {
    /// Creates an empty log that begins after `start`. If `dir` exists because of an earlier crash,
    /// its segments are moved to the quarantine. The caller must sync the names of `dir` and its
    /// parents.
    ///
    /// # Errors
    /// [`StorageError::Io`] or [`StorageError::Full`].
    pub fn create(
        disk: D,
        dir: &str,
        identity: LogIdentity,
        start: LogPoint,
        options: LogOptions,
        cache: TailCache,
    ) -> Result<Log<D>, StorageError> {
        disk.create_dir(dir).map_err(|e| StorageError::io("create", dir, e))?;
        Log::open(disk, dir, identity, &LogState::empty(start), options, cache, &[])
    }

    /// Opens a log with the given state. `direct` names the segments that [`Log::adopt`] will need.
    /// All other unknown files are moved to the quarantine first. A missing, short or foreign
    /// segment is not an error: [`Log::damage`] lists it, reads of it fail, and appends begin a new
    /// segment.
    ///
    /// # Errors
    /// [`StorageError::Invalid`] if the state contradicts itself; [`StorageError::Io`],
    /// [`StorageError::SyncFailed`].
    pub fn open(
        disk: D,
        dir: &str,
        identity: LogIdentity,
        state: &LogState,
        options: LogOptions,
        cache: TailCache,
        direct: &[SegmentName],
    ) -> Result<Log<D>, StorageError> {
        state
            .check()
            .map_err(|detail| StorageError::Invalid { detail: format!("{dir}: {detail}") })?;
        cache.forget(identity.replica);
        let stays = quarantine::set_aside(&disk, dir, state, direct)?;
        let shared_dir: Arc<str> = Arc::from(dir);
        let live = |segment: &SegmentState| {
            let at = SegmentView {
                segment: Arc::new(Segment::new(
                    Arc::clone(&shared_dir),
                    segment.start,
                    segment.generation,
                )),
                end: segment.bytes,
                last: segment.last,
                greatest_time: segment.greatest_time,
                written: TIME_UNKNOWN,
                ended: segment.ended,
            };
            Live::new(at, None)
        };
        let segments: Vec<Live<D>> = state.segments.iter().map(live).collect();
        let term_starts = Arc::new(state.term_starts.clone());
        let view = View {
            local_start: state.local_start,
            log_start: state.log_start,
            last: state.last,
            compaction: CompactionState::default(),
            tier: TierState::default(),
            term_starts: Arc::clone(&term_starts),
            ended: Arc::default(),
            active: None,
        };
        let mut log = Log {
            shared: Arc::new(Shared::new(
                disk,
                dir,
                identity,
                options.index_interval_bytes,
                cache,
                view,
            )),
            segment_bytes: options.segment_bytes,
            segments,
            local_start: state.local_start,
            log_start: state.log_start,
            last: state.last,
            compaction: CompactionState::default(),
            tier: TierState::default(),
            term_starts,
            next_generation: state.next_generation,
            ended: Arc::default(),
            retired: Vec::new(),
            uncut_at: None,
            names_unsynced: false,
            unsynced_bytes: 0,
            damage: Vec::new(),
            poisoned: None,
            replayed_at: None,
        };
        let retired = |name: &String| Retired {
            path: format!("{dir}/{name}"),
            bytes: 0,
            unnamed_since: None,
        };
        log.retired = stays.before_start.iter().map(retired).collect();
        log.find_damage(&stays.names)?;
        log.renew_ended();
        log.publish();
        Ok(log)
    }

    /// Lists missing files, reads the times of the others, and opens the last segment if it is
    /// active.
    fn find_damage(&mut self, present: &BTreeSet<String>) -> Result<(), StorageError> {
        for live in &mut self.segments {
            let path = live.at.segment.path();
            if !present.contains(&live.at.segment.name().file()) {
                self.damage.push(StorageError::corrupt(&path, 0, "the file is missing"));
                live.at.ended = true;
                continue;
            }
            live.read_time(&self.shared.disk)?;
            if !live.at.ended {
                live.open = open_or_end(&self.shared, &mut live.at, &mut self.damage)?;
            }
        }
        Ok(())
    }
}

/// Opens the active segment. If it is damaged or too short, it is ended and added to `damage`.
pub(super) fn open_or_end<D: Disk>(
    shared: &Shared<D>,
    at: &mut SegmentView<D>,
    damage: &mut Vec<StorageError>,
) -> Result<Option<Arc<OpenSegment<D>>>, StorageError> {
    match open_active(shared, at).map_err(missing_is_damage) {
        Ok(open) => Ok(Some(open)),
        Err(error) if error.is_corrupt() => {
            damage.push(error);
            at.ended = true;
            Ok(None)
        }
        Err(error) => Err(error),
    }
}

fn open_active<D: Disk>(
    shared: &Shared<D>,
    at: &SegmentView<D>,
) -> Result<Arc<OpenSegment<D>>, StorageError> {
    let open = at.segment.open(&shared.disk, &shared.identity, shared.index_interval, at)?;
    check_length(&open, at.end)?;
    Ok(open)
}

/// Checks that a segment's file has at least `end` bytes.
pub(super) fn check_length<D: Disk>(open: &OpenSegment<D>, end: u64) -> Result<(), StorageError> {
    let have =
        open.file.len().map_err(|e| StorageError::io("read the length of", &open.path, e))?;
    if have < end {
        let detail = format!("the file ends here, {} bytes early", end - have);
        return Err(StorageError::corrupt(&open.path, have, detail));
    }
    Ok(())
}

/// Converts the error of a missing segment file to [`StorageError::Corrupt`].
pub(super) fn missing_is_damage(error: StorageError) -> StorageError {
    match error {
        StorageError::Io { op: "open", path, source }
            if source.kind() == std::io::ErrorKind::NotFound =>
        {
            StorageError::corrupt(&path, 0, "the file is missing")
        }
        other => other,
    }
}
