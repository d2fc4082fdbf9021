//! [`StorageError`]: every error of the engine. Each message says what to do next.

use crate::log::log_state::SegmentName;
use dlog_core::{LogIndex, Offset, ReplicaId};
use rustix::io::Errno;
use std::io;
use std::sync::Arc;

/// An error of the storage engine. Clones share the operating system's error.
#[derive(Clone, Debug, thiserror::Error)]
pub enum StorageError {
    /// A read, a write, or another operation on a file failed. Durable data isn't lost.
    #[error("{op} {path}: {source}; {}, then start the node again", cure(.source))]
    Io {
        /// The operation that failed: "read", "write", "open"…
        op: &'static str,
        /// The file or folder, relative to the disk's root.
        path: String,
        /// The operating system's answer.
        source: Arc<io::Error>,
    },
    /// No space is left. The caller may retry when there is space.
    #[error(
        "{op} {path}: the disk is full ({source}); free some space or inodes (see `df -h` and `df \
         -i`) or shorten retention, then writes resume automatically"
    )]
    Full {
        /// The operation that failed.
        op: &'static str,
        /// The file or folder.
        path: String,
        /// The operating system's answer.
        source: Arc<io::Error>,
    },
    /// A sync failed. It is unknown which unsynced bytes of the file are on the disk, and a second
    /// sync may succeed although they are lost.
    #[error("sync of {} failed: {source}; {}", named(.path), after_sync(.source))]
    SyncFailed {
        /// The file or folder.
        path: String,
        /// The operating system's answer.
        source: Arc<io::Error>,
    },
    /// The file's bytes are damaged. They were not returned to any reader.
    #[error("{path} is damaged at byte {position}{}: {detail}; `dlog verify` on the stopped node \
             lists all damage", place(.index, .offset))]
    Corrupt {
        /// The file.
        path: String,
        /// The position in the file, in bytes.
        position: u64,
        /// The Raft index expected there, if known.
        index: Option<LogIndex>,
        /// The offset expected there, if known.
        offset: Option<Offset>,
        /// What doesn't match.
        detail: String,
    },
    /// The offset isn't readable on this replica.
    #[error(
        "the offset is out of range: readable are {log_start} up to but not including {end}; start \
         at one of these two"
    )]
    OutOfRange {
        /// The first readable offset.
        log_start: Offset,
        /// The offset after the last record of this replica.
        end: Offset,
    },
    /// The offset is before the segments' own records: it is tiered, or in a compacted part that
    /// this replica is still copying.
    #[error(
        "this replica doesn't have the partition's older records yet; try again, or ask the \
         partition's leader"
    )]
    Incomplete,
    /// The Raft index isn't in this replica's log.
    #[error(
        "the index is out of range: the log has {first} to {last}; older entries come from a \
         snapshot"
    )]
    IndexOutOfRange {
        /// The first index of this log.
        first: LogIndex,
        /// The last index of this log; one below `first` if the log is empty.
        last: LogIndex,
    },
    /// The caller broke a rule, such as the order of operations: a fault in the program, not in the
    /// data.
    #[error("invalid operation: {detail}; this is a bug in dlog, please report it")]
    Invalid {
        /// What was expected.
        detail: String,
    },
    /// The journal has no room for a group until a checkpoint frees a file. Nothing was written.
    #[error(
        "the journal has no room for {needed} bytes until a checkpoint is made; try again after it"
    )]
    JournalFull {
        /// Bytes of the group.
        needed: u64,
    },
    /// A replica with this id exists, or was deleted or retired. Ids are never reused.
    #[error(
        "replica {replica} was started on this node before; a replica id is never used twice, \
         place a new replica"
    )]
    ReplicaExists { replica: ReplicaId },
    /// An earlier failure made this store unusable.
    #[error(
        "the store is unusable since an earlier failure ({reason}); end the process and start the \
         node again"
    )]
    Poisoned {
        /// The earlier failure.
        reason: String,
    },
    /// An operator must decide (exit code 12), because continuing could lose data.
    #[error("{path}: {detail}")]
    NeedsOperator {
        /// The file or folder.
        path: String,
        /// The problem, and the command that helps.
        detail: String,
    },
    /// Another process uses the directory.
    #[error(
        "the data directory {path} is in use by another process; stop that node, or give this one \
         its own --data-dir"
    )]
    Locked {
        /// The directory.
        path: String,
    },
}

fn cure(source: &io::Error) -> &'static str {
    if lacks_handles(source) {
        "raise the hard limit of file handles (`ulimit -Hn`, LimitNOFILE= for systemd)"
    } else if source.kind() == io::ErrorKind::FileTooLarge {
        "remove the limit on the size of files (`ulimit -f`, LimitFSIZE= for systemd)"
    } else {
        "check the disk and the folder's permissions"
    }
}

/// Whether the process, or the whole system, has no file handle left.
pub(crate) fn lacks_handles(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE))
}

fn place(index: &Option<LogIndex>, offset: &Option<Offset>) -> String {
    match (index, offset) {
        (Some(index), Some(offset)) => format!(" (index {index}, offset {offset})"),
        (Some(index), None) => format!(" (index {index})"),
        (None, Some(offset)) => format!(" (offset {offset})"),
        (None, None) => String::new(),
    }
}

/// Paths are relative to the data directory.
fn named(path: &str) -> &str {
    if path.is_empty() { "the data directory" } else { path }
}

fn after_sync(error: &io::Error) -> &'static str {
    if matches!(Errno::from_io_error(error), Some(Errno::INVAL | Errno::NOTSUP | Errno::NOSYS)) {
        return "its file system can't sync, and so is unsuitable: use a local one, such as ext4 or \
                XFS";
    }
    "the process must exit, and the data will be recovered at the next start"
}

impl StorageError {
    /// The error of an operation `op` on `path`; a full disk or an exhausted quota becomes
    /// [`StorageError::Full`].
    pub fn io(op: &'static str, path: &str, source: io::Error) -> StorageError {
        let full =
            matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        let path = path.to_string();
        let source = Arc::new(source);
        if full {
            StorageError::Full { op, path, source }
        } else {
            StorageError::Io { op, path, source }
        }
    }

    /// The error of a failed sync of `path`. If the process had no free file handle, the sync never
    /// began, so this isn't [`StorageError::SyncFailed`].
    pub fn sync(path: &str, source: io::Error) -> StorageError {
        if lacks_handles(&source) {
            return StorageError::io("open", path, source);
        }
        StorageError::SyncFailed { path: path.to_string(), source: Arc::new(source) }
    }

    /// Whether the caller may retry when there is room on the disk or in the journal.
    pub fn is_full(&self) -> bool {
        matches!(self, StorageError::Full { .. } | StorageError::JournalFull { .. })
    }

    /// Returns `done`, or `full` if [`StorageError::is_full`] holds for the error.
    ///
    /// # Errors
    /// All other errors.
    pub fn or_if_full<T>(done: Result<T, StorageError>, full: T) -> Result<T, StorageError> {
        match done {
            Err(error) if error.is_full() => Ok(full),
            done => done,
        }
    }

    /// Creates an error for damage whose index and offset are unknown.
    pub fn corrupt(path: &str, position: u64, detail: impl Into<String>) -> StorageError {
        StorageError::Corrupt {
            path: path.to_string(),
            position,
            index: None,
            offset: None,
            detail: detail.into(),
        }
    }

    /// The damaged, missing or unreadable segment, if the error is about one.
    pub fn segment(&self) -> Option<SegmentName> {
        match self {
            StorageError::Corrupt { path, .. }
            | StorageError::Io { op: "read", path, .. }
            | StorageError::Io { op: "open", path, .. } => {
                SegmentName::parse(path.rsplit('/').next()?)
            }
            _ => None,
        }
    }

    /// Whether the error reports damaged bytes.
    pub fn is_corrupt(&self) -> bool {
        matches!(self, StorageError::Corrupt { .. })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_full_disk_is_told_apart() {
        let error = StorageError::io("write", "a/b", io::Error::from(io::ErrorKind::StorageFull));
        assert!(matches!(error, StorageError::Full { .. }), "{error}");
        let error = StorageError::io("write", "a/b", io::Error::from(io::ErrorKind::Other));
        assert!(matches!(error, StorageError::Io { .. }), "{error}");
    }

    #[test]
    fn too_few_file_handles_are_no_failing_disk() {
        let error = StorageError::sync("shard-0/journal", Errno::MFILE.into()).to_string();
        assert!(
            error.contains("raise the hard limit of file handles") && !error.contains("disk"),
            "{error}"
        );
    }

    #[test]
    fn a_file_system_that_cannot_sync_promises_no_recovery() {
        let error = StorageError::sync("", Errno::INVAL.into()).to_string();
        assert!(
            error.starts_with("sync of the data directory failed") && error.contains("unsuitable"),
            "{error}"
        );
        assert!(
            StorageError::sync("shard-0", Errno::IO.into())
                .to_string()
                .contains("will be recovered")
        );
    }

    #[test]
    fn damage_names_its_place() {
        let error = StorageError::Corrupt {
            path: "x.segment".into(),
            position: 128,
            index: Some(LogIndex(3)),
            offset: Some(Offset(7)),
            detail: "bad checksum".into(),
        };
        let text = error.to_string();
        assert!(
            text.starts_with("x.segment is damaged at byte 128 (index 3, offset 7): bad checksum"),
            "{text}"
        );
    }
}
