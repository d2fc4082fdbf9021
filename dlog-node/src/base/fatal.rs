//! Ends the process after a failure from which it can't recover.

use dlog_core::text::escape_lines;
use std::io::Write;

/// Says why and ends the process at once: for failures after which nothing this process believes
/// can be trusted (an fdatasync that failed, a broken invariant). What was acked is on a majority's
/// disks and is found again at the next start.
pub fn fatal(reason: &str) -> ! {
    tracing::error!(reason, "fatal");
    note(format!("fatal: {reason}"));
    note("This process ends at once so that nothing wrong is acked; restart it once the cause is gone.");
    std::process::abort();
}

/// Says why and ends the process with exit code 1: for a cause outside of it that leaves it of no
/// use. Where the end itself hangs, as it may on a disk that doesn't answer, it is aborted.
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
