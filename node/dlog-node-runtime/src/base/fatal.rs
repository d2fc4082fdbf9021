//! Exits the process after an unrecoverable failure.

use dlog_core::text::escape_lines;
use std::io::Write;

/// Prints the reason and ends the process at once. This is for failures after which its state can't
/// be trusted, such as a failed fdatasync or a broken invariant. Acked records are on the disks of
/// a majority, and are recovered at the next start.
pub fn fatal(reason: &str) -> ! {
    tracing::error!(reason, "fatal");
    note(format!("fatal: {reason}"));
    note(
        "The process exits immediately so that it acknowledges nothing incorrectly; fix the cause, \
         then restart it.",
    );
    std::process::abort();
}

/// Prints the reason and exits with code 1. This is for external causes that make the process
/// useless. If exiting hangs, as it may on an unresponsive disk, the process is aborted.
pub fn give_up(reason: &str) -> ! {
    tracing::error!(reason, "giving up");
    note(format!("fatal: {reason}"));
    std::thread::spawn(|| std::process::exit(1));
    std::thread::sleep(std::time::Duration::from_secs(2));
    std::process::abort();
}

/// Prints a line on standard error, whatever the filter of the log allows.
pub fn note(text: impl AsRef<str>) {
    let _ = writeln!(std::io::stderr(), "{}", escape_lines(text.as_ref()));
}
