//! What the gateway's child processes share. Parsers of other people work on the bytes of clients
//! there, so a panic, a loop or a lack of memory costs one answer, and no node.

use dlog_core::limits::MIB;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;
use std::path::PathBuf;
use std::process::Command;

/// How much memory a child may use, and how many seconds of a core. That also ends a child whose
/// node was killed.
const DATA_BYTES_MAX: u64 = 512 * MIB as u64;
const CPU_SECONDS_MAX: u64 = 10;
/// The most that is read for one job. Escapes make the text of a record longer than its bytes.
pub const OUTPUT_BYTES_MAX: u64 = 128 * MIB as u64;

/// The first step of a child.
pub fn limit_itself() -> io::Result<()> {
    for (resource, most) in [(Resource::Data, DATA_BYTES_MAX), (Resource::Cpu, CPU_SECONDS_MAX), (Resource::Core, 0)] {
        let most = Some(getrlimit(resource).maximum.map_or(most, |allowed| allowed.min(most)));
        setrlimit(resource, Rlimit { current: most, maximum: most })?;
    }
    Ok(())
}

/// This program with a hidden command of `dlog schema`.
pub fn command(name: &str) -> io::Result<Command> {
    // The file of a running program may have been replaced by another version.
    let own = Some(PathBuf::from("/proc/self/exe")).filter(|path| path.exists());
    let mut command = Command::new(own.map_or_else(std::env::current_exe, Ok)?);
    command.args(["schema", name]).env_clear();
    Ok(command)
}
