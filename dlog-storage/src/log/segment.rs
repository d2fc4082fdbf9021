//! A segment: one file of a log. It has a header of [`SEGMENT_HEADER_BYTES`] bytes, followed by
//! contiguous frames.
//!
//! ```text
//! position  size  field
//!        0     8  magic "DLOGSEG\0"
//!        8     4  version, u32 LE, 1
//!       12     4  header bytes, u32 LE, 128: where the first frame begins
//!       16    16  cluster id
//!       32     8  log id, u64 LE
//!       40     8  replica id, u64 LE
//!       48     8  generation, u64 LE
//!       56     8  index of the first frame, u64 LE
//!       64     8  its base offset, u64 LE
//!       72     8  term of the frame before, u64 LE (0 if none)
//!       80     4  CRC of the frame before, u32 LE (0 if none)
//!       84    40  reserved, 0
//!      124     4  CRC32C over bytes 0..124, u32 LE
//! ```
//!
//! The file is named `<index of the first frame, 20 digits>-<generation, 10 digits or
//! more>.segment`. The checkpoint says where the log ends in a file. Later bytes, which a
//! truncation or a crash has left, are not part of the log.

use crate::disk::{Disk, DiskFile};
use crate::error::StorageError;
use crate::log::index::{IndexEntry, IndexName, SparseIndex};
use crate::log::log_state::{LogIdentity, SegmentName};
use crate::log::untimed::Untimed;
use crate::log::view::SegmentView;
use crate::log::walk::Walk;
use dlog_core::frame::FRAME_HEADER_BYTES;
use dlog_core::write::{DirectFrame, LogPoint};
use dlog_core::{ClusterId, Frame, LogId, LogIndex, Offset, ReplicaId, Term, TimestampMs};
use std::fmt;
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};

/// Where a segment's first frame begins.
pub const SEGMENT_HEADER_BYTES: usize = 128;
const MAGIC: &[u8; 8] = b"DLOGSEG\0";
const VERSION: u32 = 1;

/// A segment's header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentHeader {
    /// The log that the segment belongs to.
    pub identity: LogIdentity,
    /// See [`SegmentName::generation`].
    pub generation: u64,
    /// The point before the first frame.
    pub start: LogPoint,
}

impl SegmentHeader {
    /// The header's bytes.
    pub fn encode(&self) -> [u8; SEGMENT_HEADER_BYTES] {
        let mut bytes = [0u8; SEGMENT_HEADER_BYTES];
        bytes[0..8].copy_from_slice(MAGIC);
        bytes[8..12].copy_from_slice(&VERSION.to_le_bytes());
        bytes[12..16].copy_from_slice(&(SEGMENT_HEADER_BYTES as u32).to_le_bytes());
        bytes[16..32].copy_from_slice(&self.identity.cluster.0);
        bytes[32..40].copy_from_slice(&self.identity.log.0.to_le_bytes());
        bytes[40..48].copy_from_slice(&self.identity.replica.0.to_le_bytes());
        bytes[48..56].copy_from_slice(&self.generation.to_le_bytes());
        bytes[56..64].copy_from_slice(&self.start.index.next().0.to_le_bytes());
        bytes[64..72].copy_from_slice(&self.start.next_offset.0.to_le_bytes());
        bytes[72..80].copy_from_slice(&self.start.term.0.to_le_bytes());
        bytes[80..84].copy_from_slice(&self.start.crc.to_le_bytes());
        let crc = crc32c::crc32c(&bytes[..124]);
        bytes[124..128].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// The version of a whole header that [`SegmentHeader::decode`] can't read. Magic, version and
    /// checksum have the same positions in every version, so damage and another version can't be
    /// confused.
    pub fn other_version(bytes: &[u8]) -> Option<u32> {
        let fixed = bytes.first_chunk::<SEGMENT_HEADER_BYTES>()?;
        let whole =
            &fixed[0..8] == MAGIC && crc32c::crc32c(&fixed[..124]).to_le_bytes() == fixed[124..128];
        let version = u32::from_le_bytes(fixed[8..12].try_into().expect("four bytes"));
        (whole && version != VERSION).then_some(version)
    }

    /// Reads a header.
    ///
    /// # Errors
    /// A text that says what is wrong: too short, no segment, damaged, another version.
    pub fn decode(bytes: &[u8]) -> Result<SegmentHeader, String> {
        let Some(fixed) = bytes.first_chunk::<SEGMENT_HEADER_BYTES>() else {
            return Err(format!(
                "a segment's header has {SEGMENT_HEADER_BYTES} bytes, here are {}",
                bytes.len()
            ));
        };
        let u32_at =
            |at: usize| u32::from_le_bytes(fixed[at..at + 4].try_into().expect("four bytes"));
        let u64_at =
            |at: usize| u64::from_le_bytes(fixed[at..at + 8].try_into().expect("eight bytes"));
        if &fixed[0..8] != MAGIC {
            return Err("it does not begin with a segment's magic number".to_string());
        }
        let crc = crc32c::crc32c(&fixed[..124]);
        if crc != u32_at(124) {
            return Err(format!(
                "the header's checksum is {crc:#010x}, it says {:#010x}",
                u32_at(124)
            ));
        }
        if u32_at(8) != VERSION
            || u32_at(12) as usize != SEGMENT_HEADER_BYTES
            || fixed[84..124] != [0; 40]
        {
            return Err(format!(
                "segment version {} is not known; use the dlog that wrote it",
                u32_at(8)
            ));
        }
        let first = u64_at(56).checked_sub(1).ok_or("the first frame can't have index 0")?;
        let start = LogPoint {
            index: LogIndex(first),
            term: Term(u64_at(72)),
            next_offset: Offset(u64_at(64)),
            crc: u32_at(80),
        };
        if !start.can_be_followed() {
            return Err(format!("it begins after {start:?}, which nothing can follow"));
        }
        Ok(SegmentHeader {
            identity: LogIdentity {
                cluster: ClusterId(fixed[16..32].try_into().expect("sixteen bytes")),
                log: LogId(u64_at(32)),
                replica: ReplicaId(u64_at(40)),
            },
            generation: u64_at(48),
            start,
        })
    }
}

impl SegmentHeader {
    /// Checks that the file with these first bytes is this segment.
    pub(crate) fn check(&self, bytes: &[u8], path: &str) -> Result<(), StorageError> {
        if let Some(version) = SegmentHeader::other_version(bytes) {
            let detail = format!(
                "it is a segment of version {version}, which this dlog doesn't know; use the dlog \
                 that wrote it"
            );
            return Err(StorageError::NeedsOperator { path: path.to_string(), detail });
        }
        let found = SegmentHeader::decode(bytes)
            .map_err(|detail| StorageError::corrupt(path, 0, detail))?;
        if found != *self {
            let detail = format!("the header is another segment's: {found:?}, expected {self:?}");
            return Err(StorageError::corrupt(path, 0, detail));
        }
        Ok(())
    }
}

impl fmt::Display for SegmentName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:010}", self.first_index.0, self.generation)
    }
}

impl SegmentName {
    /// The name of the segment's file.
    pub fn file(&self) -> String {
        format!("{self}.segment")
    }

    /// The name of the index beside it.
    pub fn index_file(&self) -> String {
        format!("{self}.index")
    }

    /// Parses the name of a segment file or of its index.
    pub fn parse(file: &str) -> Option<SegmentName> {
        let stem = file.strip_suffix(".segment").or_else(|| file.strip_suffix(".index"))?;
        let (first, generation) = stem.split_once('-')?;
        let name = SegmentName {
            first_index: LogIndex(first.parse().ok()?),
            generation: generation.parse().ok()?,
        };
        (name.to_string() == stem).then_some(name)
    }
}

/// Writes contiguous frames to a segment's file, beginning at `position`. At position 0 the header
/// is written first. Doesn't sync.
pub(crate) fn write_frames<'a, F: DiskFile>(
    file: &F,
    path: &str,
    header: &SegmentHeader,
    frames: impl Iterator<Item = &'a Frame> + Clone,
    position: u64,
) -> Result<(), StorageError> {
    let header = if position == 0 { &header.encode()[..] } else { &[] };
    let headers: Vec<[u8; FRAME_HEADER_BYTES]> = frames.clone().map(Frame::encode_header).collect();
    let parts =
        headers.iter().zip(frames).flat_map(|(header, frame)| [&header[..], &frame.payload[..]]);
    let parts: Vec<&[u8]> =
        std::iter::once(header).chain(parts).filter(|part| !part.is_empty()).collect();
    file.write_at(&parts, position).map_err(|error| StorageError::io("write", path, error))
}

/// Locks a mutex, also after a panic in another thread. Every change under these locks is a single
/// assignment, and the process ends after a panic anyway.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// One segment of a log, open or not.
pub(crate) struct Segment<D: Disk> {
    /// The point before its first frame.
    pub(crate) start: LogPoint,
    pub(crate) generation: u64,
    pub(crate) dir: Arc<str>,
    pub(crate) untimed: Arc<Mutex<Untimed>>,
    open: Mutex<Weak<OpenSegment<D>>>,
}

/// A segment's file handle, and as much of its index as is loaded. Readers and the writer share it.
pub(crate) struct OpenSegment<D: Disk> {
    pub(crate) file: D::File,
    pub(crate) path: String,
    header: SegmentHeader,
    index_path: String,
    index_name: IndexName,
    /// Whether the segment was already closed for appends when it was opened. Then a complete index
    /// is saved to a file.
    ended: bool,
    index: Mutex<KnownIndex>,
    untimed: Arc<Mutex<Untimed>>,
}

/// The index in memory. `entries` cover the segment from `known_from` on; earlier entries are
/// loaded from the index file, or rebuilt, by the first reader that needs them. So a start never
/// reads whole segments.
struct KnownIndex {
    entries: SparseIndex,
    known_from: u64,
    /// Whether the index was found wrong and rebuilt. If a read fails again, the segment itself
    /// must be damaged.
    rebuilt: bool,
}

impl<D: Disk> Segment<D> {
    pub(crate) fn new(dir: Arc<str>, start: LogPoint, generation: u64) -> Segment<D> {
        Segment {
            start,
            generation,
            dir,
            untimed: Arc::new(Mutex::new(Untimed::UNKNOWN)),
            open: Mutex::new(Weak::new()),
        }
    }

    pub(crate) fn name(&self) -> SegmentName {
        SegmentName { first_index: self.start.index.next(), generation: self.generation }
    }

    pub(crate) fn path(&self) -> String {
        format!("{}/{}", self.dir, self.name().file())
    }

    pub(crate) fn index_path(&self) -> String {
        format!("{}/{}", self.dir, self.name().index_file())
    }

    /// Makes the file and writes its header.
    pub(crate) fn create(
        &self,
        disk: &D,
        identity: &LogIdentity,
        interval: u64,
    ) -> Result<Arc<OpenSegment<D>>, StorageError> {
        let path = self.path();
        let file = disk.create(&path).map_err(|e| StorageError::io("create", &path, e))?;
        let header =
            SegmentHeader { identity: *identity, generation: self.generation, start: self.start };
        file.write_at(&[&header.encode()], 0).map_err(|e| StorageError::io("write", &path, e))?;
        let entries = SparseIndex::new(interval, TimestampMs::NONE);
        Ok(self.opened(file, path, identity, entries, SEGMENT_HEADER_BYTES as u64, false))
    }

    /// Opens the segment, or shares the handle if it is open already. The header of an active
    /// segment is checked here; that of an ended one is checked when its first frame is read.
    pub(crate) fn open(
        &self,
        disk: &D,
        identity: &LogIdentity,
        interval: u64,
        at: &SegmentView<D>,
    ) -> Result<Arc<OpenSegment<D>>, StorageError> {
        if let Some(open) = lock(&self.open).upgrade() {
            return Ok(open);
        }
        let path = self.path();
        let file = disk.open(&path).map_err(|e| StorageError::io("open", &path, e))?;
        let entries = SparseIndex::new(interval, at.greatest_time);
        let open = self.opened(file, path, identity, entries, at.end, at.ended);
        if !at.ended {
            open.check_header()?;
        }
        Ok(open)
    }

    /// Drops the loaded index, if the segment is open: it may have been built from damaged bytes.
    pub(crate) fn forget_index(&self, end: u64) {
        if let Some(open) = lock(&self.open).upgrade() {
            let mut index = lock(&open.index);
            index.entries.drop_below(end);
            (index.known_from, index.rebuilt) = (end, false);
        }
    }

    fn opened(
        &self,
        file: D::File,
        path: String,
        identity: &LogIdentity,
        entries: SparseIndex,
        known_from: u64,
        ended: bool,
    ) -> Arc<OpenSegment<D>> {
        let mut slot = lock(&self.open);
        if let Some(open) = slot.upgrade() {
            // Another reader was faster, and two indexes of one active segment would disagree.
            return open;
        }
        let index_name = IndexName {
            log: identity.log,
            replica: identity.replica,
            first_index: self.start.index.next(),
            generation: self.generation,
        };
        let index = Mutex::new(KnownIndex { entries, known_from, rebuilt: false });
        let header =
            SegmentHeader { identity: *identity, generation: self.generation, start: self.start };
        let index_path = self.index_path();
        let untimed = Arc::clone(&self.untimed);
        let open = Arc::new(OpenSegment {
            file,
            path,
            header,
            index_path,
            index_name,
            ended,
            index,
            untimed,
        });
        *slot = Arc::downgrade(&open);
        open
    }
}

impl<D: Disk> OpenSegment<D> {
    /// Reads the header, and checks it.
    pub(crate) fn check_header(&self) -> Result<(), StorageError> {
        let bytes = self.file.read_vec(SEGMENT_HEADER_BYTES, 0);
        self.header.check(&bytes.map_err(|e| StorageError::io("read", &self.path, e))?, &self.path)
    }

    /// A walk from the first frame, or from the frame of an index entry.
    fn walk(&self, entry: Option<&IndexEntry>, end: u64, chunk: usize) -> Walk<'_, D::File> {
        let log = self.header.identity.log;
        let start = self.header.start;
        let walk = match entry {
            Some(entry) => Walk::from_entry(&self.file, &self.path, log, entry, start, end, chunk),
            None => Walk::new(&self.file, &self.path, log, start, end, chunk),
        };
        walk.behind(&self.header)
    }

    /// Notes a frame that was written at `position`.
    pub(crate) fn note(&self, frame: &DirectFrame, position: u64) {
        lock(&self.index).entries.note_direct(frame, position);
        lock(&self.untimed).note(frame, position);
    }

    /// Forgets the index at and above `position`: a write there failed, or a truncation ended the
    /// segment there.
    pub(crate) fn forget_from(&self, position: u64) {
        lock(&self.index).entries.truncate(position);
        let mut untimed = lock(&self.untimed);
        untimed.inspected = untimed.inspected.min(position);
    }

    /// Loads or rebuilds the part of the index that isn't in memory.
    pub(crate) fn load_index(&self, disk: &D) {
        self.entry(disk, |_| false);
    }

    /// A walk over the frames up to `end`, from the last index entry for which `choose` returns
    /// true. `choose` is called with entries in rising order, and returns whether the wanted frame
    /// is at or after the entry.
    pub(crate) fn walk_to(
        &self,
        disk: &D,
        end: u64,
        chunk: usize,
        choose: impl Fn(&IndexEntry) -> bool,
    ) -> Walk<'_, D::File> {
        self.walk(self.entry(disk, &choose).as_ref(), end, chunk)
    }

    fn entry(&self, disk: &D, choose: impl Fn(&IndexEntry) -> bool) -> Option<IndexEntry> {
        {
            let index = lock(&self.index);
            let found = index.entries.last_where(&choose);
            if found.is_some() || index.known_from <= SEGMENT_HEADER_BYTES as u64 {
                return found;
            }
        }
        let is_news = self.complete(disk);
        if is_news && self.ended {
            // The index is a cache, so an error is harmless: the next reader tries again.
            let _ = self.save_index(disk);
        }
        lock(&self.index).entries.last_where(&choose)
    }

    /// Completes the index from its file, and from the frames for the part that the file lacks. If
    /// that part is short, it gets no entries, and a seek reads through it. Returns whether the
    /// index has more entries than the file. This runs without the lock; if two readers do it at
    /// once, one result is dropped.
    fn complete(&self, disk: &D) -> bool {
        let (known_from, rebuilt, interval) = {
            let index = lock(&self.index);
            (index.known_from, index.rebuilt, index.entries.interval())
        };
        let loaded = if rebuilt { None } else { self.load(disk, known_from) };
        let mut prefix = loaded.unwrap_or_else(|| SparseIndex::new(interval, TimestampMs::NONE));
        let in_file = prefix.entries().len();
        let mut walk = match prefix.last() {
            Some(entry)
                if known_from - u64::from(entry.position) <= interval + UNINDEXED_BYTES_MAX =>
            {
                None
            }
            entry => Some(self.walk(entry.as_ref(), known_from, SCAN_BYTES)),
        };
        // Damage ends the walk. A reader of later frames begins at the last entry before the
        // damage, and reports it.
        while let Some(Ok(Some((position, frame)))) =
            walk.as_mut().map(|walk| walk.next_checked(|_| true))
        {
            prefix.note(&frame, position);
        }
        let is_news = prefix.entries().len() > in_file;
        let mut index = lock(&self.index);
        if index.known_from == known_from {
            index.entries.put_before(prefix);
            index.known_from = SEGMENT_HEADER_BYTES as u64;
        }
        is_news
    }

    /// Writes the index file of an ended segment, if the index is complete. Otherwise the first
    /// reader that completes the index writes it. The file isn't synced: a torn one fails its
    /// checksum and is rebuilt. If another thread is writing the file, nothing is done.
    pub(crate) fn save_index(&self, disk: &D) -> Result<(), StorageError> {
        // A missing index is rebuilt, so it must not take the inodes that a checkpoint or a start
        // needs.
        if disk.inodes().is_ok_and(|inodes| inodes.is_some_and(|inodes| inodes.are_scarce())) {
            return Ok(());
        }
        let mut entries = {
            let index = lock(&self.index);
            if index.known_from > SEGMENT_HEADER_BYTES as u64 {
                return Ok(());
            }
            index.entries.clone()
        };
        entries.timed_bytes = lock(&self.untimed).timed_bytes();
        let path = format!("{}.tmp", self.index_path);
        let file = match disk.create(&path) {
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
            made => made.map_err(|e| StorageError::io("create", &path, e))?,
        };
        let written = file.write_at(&[&entries.encode(&self.index_name)], 0);
        let named = written.and_then(|()| disk.rename(&path, &self.index_path));
        named.map_err(|e| {
            // A leftover temporary file would block the next attempt.
            let _ = disk.remove(&path);
            StorageError::io("write", &self.index_path, e)
        })
    }

    /// The index entries for frames after a position, from the file and from memory. They are not
    /// checked.
    pub(crate) fn entries_behind(&self, disk: &D, position: u64, end: u64) -> Vec<IndexEntry> {
        let mut entries =
            self.load(disk, end).map_or_else(Vec::new, |index| index.entries().to_vec());
        entries.extend_from_slice(lock(&self.index).entries.entries());
        entries.retain(|entry| {
            u64::from(entry.position) > position && u64::from(entry.position) < end
        });
        entries.sort_unstable_by_key(|entry| entry.position);
        entries.dedup_by_key(|entry| entry.position);
        entries
    }

    fn load(&self, disk: &D, below: u64) -> Option<SparseIndex> {
        let file = disk.open(&self.index_path).ok()?;
        let bytes = file.read_vec(usize::try_from(file.len().ok()?).ok()?, 0).ok()?;
        let (name, mut index) =
            SparseIndex::decode(&bytes, lock(&self.index).entries.interval()).ok()?;
        if name != self.index_name {
            return None;
        }
        index.truncate(below);
        lock(&self.untimed).extend(index.timed_bytes.min(below), TimestampMs::NONE);
        Some(index)
    }

    /// Drops the index below `end`, so that it is rebuilt from the frames. Returns `false` if this
    /// was done before: then the index isn't the cause of the error.
    pub(crate) fn distrust_index(&self, end: u64) -> bool {
        let mut index = lock(&self.index);
        if index.rebuilt {
            return false;
        }
        index.rebuilt = true;
        index.entries.drop_below(end);
        index.known_from = end;
        true
    }
}

/// The most bytes after the last index entry, beyond one interval, that need no entries of their
/// own. A longer part without entries would cost another disk read in a seek.
const UNINDEXED_BYTES_MAX: u64 = 16 << 10;

/// Bytes per read when many frames are read in sequence.
pub(crate) const SCAN_BYTES: usize = 1 << 20;

#[cfg(test)]
#[path = "segment_tests.rs"]
mod tests;
