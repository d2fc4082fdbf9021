//! [`View`]: the state of a log at one moment. The writer publishes a new view with each change. A
//! reader uses the latest view, and later changes don't affect it.

use crate::disk::Disk;
use crate::error::StorageError;
use crate::log::clean_part::CleanPart;
use crate::log::log_state::LogIdentity;
use crate::log::segment::{OpenSegment, Segment, lock};
use crate::log::tail_cache::TailCache;
use dlog_core::compaction::CompactionState;
use dlog_core::tier::TierState;
use dlog_core::write::{LogPoint, TermStart};
use dlog_core::{LogIndex, Offset, TimestampMs};
use std::collections::VecDeque;
use std::io;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};

/// Ended segments that a log keeps open after a read: a file handle and an index (about 64 KiB)
/// each.
const RECENT_SEGMENTS: usize = 2;
/// How often a reader tries again with a newer view if a file was removed. Several tries are needed
/// only if retention removes files during each of them.
const VIEW_TRIES: usize = 4;

/// The state that a log's writer and its readers share.
pub(crate) struct Shared<D: Disk> {
    pub(crate) disk: D,
    pub(crate) dir: Arc<str>,
    pub(crate) identity: LogIdentity,
    pub(crate) index_interval: u64,
    pub(crate) cache: TailCache,
    /// Whether records were read since the log was opened.
    pub(crate) was_read: AtomicBool,
    view: Mutex<Arc<View<D>>>,
    recent: Mutex<VecDeque<Arc<OpenSegment<D>>>>,
    clean_part: Mutex<Option<Arc<CleanPart>>>,
}

/// The state of a log at one moment.
///
/// Invariants: those of [`LogState`](crate::log::log_state::LogState); `active` is the last
/// segment, if it isn't ended.
pub(crate) struct View<D: Disk> {
    pub(crate) local_start: LogPoint,
    pub(crate) log_start: Offset,
    pub(crate) last: LogPoint,
    pub(crate) compaction: CompactionState,
    pub(crate) tier: TierState,
    pub(crate) term_starts: Arc<Vec<TermStart>>,
    pub(crate) ended: Arc<Vec<SegmentView<D>>>,
    pub(crate) active: Option<SegmentView<D>>,
}

/// The state of a segment at one moment.
pub(crate) struct SegmentView<D: Disk> {
    pub(crate) segment: Arc<Segment<D>>,
    pub(crate) end: u64,
    pub(crate) last: LogPoint,
    pub(crate) greatest_time: TimestampMs,
    /// When the segment's last records arrived, according to the file's time.
    pub(crate) written: TimestampMs,
    pub(crate) ended: bool,
}

impl<D: Disk> Clone for SegmentView<D> {
    fn clone(&self) -> SegmentView<D> {
        let SegmentView { segment, end, last, greatest_time, written, ended } = self;
        SegmentView {
            segment: Arc::clone(segment),
            end: *end,
            last: *last,
            greatest_time: *greatest_time,
            written: *written,
            ended: *ended,
        }
    }
}

impl<D: Disk> View<D> {
    /// The segments from the first one for which `before` doesn't hold. The segments for which it
    /// holds must be a prefix of all segments.
    pub(crate) fn segments_from(
        &self,
        before: impl Fn(&SegmentView<D>) -> bool,
    ) -> impl Iterator<Item = &SegmentView<D>> {
        let first = self.ended.partition_point(&before);
        self.ended[first..].iter().chain(self.active.iter().filter(move |active| !before(active)))
    }
}

impl<D: Disk> Shared<D> {
    pub(crate) fn new(
        disk: D,
        dir: &str,
        identity: LogIdentity,
        index_interval: u64,
        cache: TailCache,
        view: View<D>,
    ) -> Shared<D> {
        let view = Mutex::new(Arc::new(view));
        let recent = Mutex::default();
        Shared {
            was_read: AtomicBool::new(false),
            disk,
            dir: Arc::from(dir),
            identity,
            index_interval,
            cache,
            view,
            recent,
            clean_part: Mutex::default(),
        }
    }

    /// The latest view.
    pub(crate) fn view(&self) -> Arc<View<D>> {
        Arc::clone(&lock(&self.view))
    }

    /// Publishes a new view for readers.
    pub(crate) fn publish(&self, view: View<D>) {
        *lock(&self.view) = Arc::new(view);
    }

    /// The clean part whose finish entry has this index, if it is the one in memory.
    pub(crate) fn loaded_clean_part(&self, index: LogIndex) -> Option<Arc<CleanPart>> {
        lock(&self.clean_part).clone().filter(|clean| clean.index == index)
    }

    /// Keeps a clean part in memory, unless a later one is there.
    pub(crate) fn keep_clean_part(&self, clean: CleanPart) -> Arc<CleanPart> {
        let clean = Arc::new(clean);
        let mut kept = lock(&self.clean_part);
        if kept.as_ref().is_none_or(|kept| kept.index < clean.index) {
            *kept = Some(Arc::clone(&clean));
        }
        clean
    }

    /// Closes recently read segments, since their files may have been removed.
    pub(crate) fn close_recent(&self) {
        lock(&self.recent).clear();
    }

    /// Opens a segment, or shares it if it is open, and keeps it open for a while.
    pub(crate) fn open(&self, at: &SegmentView<D>) -> Result<Arc<OpenSegment<D>>, StorageError> {
        let open = at.segment.open(&self.disk, &self.identity, self.index_interval, at)?;
        let mut recent = lock(&self.recent);
        if !recent.iter().any(|other| Arc::ptr_eq(other, &open)) {
            if recent.len() == RECENT_SEGMENTS {
                recent.pop_front();
            }
            recent.push_back(Arc::clone(&open));
        }
        Ok(open)
    }

    /// Runs `read` on a segment. If it meets damage, runs it once more with a rebuilt index,
    /// because the index may have been wrong.
    pub(crate) fn in_segment<T>(
        &self,
        at: &SegmentView<D>,
        read: impl Fn(&OpenSegment<D>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let open = self.open(at)?;
        match read(&open) {
            Err(e) if e.is_corrupt() && open.distrust_index(at.end) => read(&open),
            done => done,
        }
    }

    /// Runs `read` on the latest view. If one of the view's files was removed during the read, runs
    /// it again on a newer view.
    pub(crate) fn with_view<T>(
        &self,
        read: impl Fn(&View<D>) -> Result<T, StorageError>,
    ) -> Result<T, StorageError> {
        let mut tries = 0;
        loop {
            tries += 1;
            match read(&self.view()) {
                // A read opens a closed file again by its name, so it fails like this if the file
                // was removed.
                Err(StorageError::Io { op: "open" | "read", path, source })
                    if source.kind() == io::ErrorKind::NotFound =>
                {
                    if tries == VIEW_TRIES {
                        return Err(StorageError::corrupt(&path, 0, "the file is missing"));
                    }
                }
                done => return done,
            }
        }
    }
}
