//! [`Work`]: what a committer or a flusher spends its time on. A stall is named after it.

/// One kind of work on the disk, or of waiting for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Work {
    /// The committer writes and syncs a group.
    JournalSync,
    /// The committer prepares, seals or frees a journal file.
    JournalFile,
    /// The committer writes ballast.
    Ballast,
    /// A group waits, because the flusher is far behind.
    SegmentsBehind,
    /// A group waits, because the journal or the disk is full.
    NoRoom,
    /// The flusher writes segments, or begins a new one.
    SegmentWrite,
    /// The flusher syncs segments.
    SegmentSync,
    /// The flusher makes a checkpoint.
    Checkpoint,
    /// The flusher makes a checkpoint that removes the segments below log starts.
    Retention,
    /// The flusher removes the files of a replica.
    Deletion,
}

impl Work {
    /// Its name in the log and in metrics.
    pub fn name(self) -> &'static str {
        match self {
            Work::JournalSync => "journal_sync",
            Work::JournalFile => "journal_file",
            Work::Ballast => "ballast",
            Work::SegmentsBehind => "segments_behind",
            Work::NoRoom => "no_room",
            Work::SegmentWrite => "segment_write",
            Work::SegmentSync => "segment_sync",
            Work::Checkpoint => "checkpoint",
            Work::Retention => "retention",
            Work::Deletion => "deletion",
        }
    }
}
