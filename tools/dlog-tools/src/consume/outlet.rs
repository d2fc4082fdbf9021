//! [`Outlet`]: standard output, and how much of what was written to it has arrived.

use std::fs::File;
use std::io::{self, IsTerminal, Write};
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt;
use std::time::{Duration, Instant};

/// A group commits no more often than this, so more syncs would gain nothing.
const SYNC_EVERY: Duration = Duration::from_secs(1);

enum Kind {
    /// Bytes have arrived when the reader has taken them.
    Pipe,
    /// Bytes have arrived when they are on the disk. Otherwise a commit could outlive them.
    File { synced: u64, synced_at: Instant, has_failed: bool },
    /// A terminal, a socket or a device tells no more than that it has accepted them.
    Other,
}

/// It has no buffer, so it knows how many bytes were written before an error.
pub struct Outlet {
    file: File,
    kind: Kind,
    written: u64,
}

impl Outlet {
    pub fn stdout() -> io::Result<Outlet> {
        Outlet::new(io::stdout().as_fd().try_clone_to_owned()?.into())
    }

    pub fn new(file: File) -> io::Result<Outlet> {
        let kind = match file.metadata()?.file_type() {
            kind if kind.is_fifo() => Kind::Pipe,
            kind if kind.is_file() => {
                Kind::File { synced: 0, synced_at: Instant::now(), has_failed: false }
            }
            _ => Kind::Other,
        };
        Ok(Outlet { file, kind, written: 0 })
    }

    pub fn is_pipe(&self) -> bool {
        matches!(self.kind, Kind::Pipe)
    }

    pub fn is_terminal(&self) -> bool {
        self.file.is_terminal()
    }

    pub fn written(&self) -> u64 {
        self.written
    }

    /// How many of the written bytes have arrived. A file is synced now if `is_urgent`, and else
    /// once a second.
    pub fn arrived(&mut self, is_urgent: bool) -> io::Result<u64> {
        match &mut self.kind {
            // Bytes of the pipe's other writers make this number too low, and never too high.
            Kind::Pipe => Ok(self.written.saturating_sub(rustix::io::ioctl_fionread(&self.file)?)),
            Kind::File { synced, synced_at, has_failed } => {
                let is_due = is_urgent || synced_at.elapsed() >= SYNC_EVERY;
                // After a failed sync, the next one succeeds without having written the lost pages.
                if is_due && *synced < self.written && !*has_failed {
                    self.file.sync_data().inspect_err(|_| *has_failed = true)?;
                    *synced = self.written;
                    *synced_at = Instant::now();
                }
                Ok(*synced)
            }
            Kind::Other => Ok(self.written),
        }
    }
}

impl Write for Outlet {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes).inspect(|count| self.written += *count as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
