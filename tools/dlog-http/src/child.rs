//! What the gateway's child processes share. Parsers of other people work on the bytes of clients
//! there, so a panic, a loop or a lack of memory costs one answer, and no node.

use dlog_core::limits::MIB;
use dlog_memory::budget::CHILD_BYTES_MAX;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::io;
use std::path::PathBuf;
use std::process::Command;

/// The variable that tells a child how many bytes of memory it may use.
const MEMORY_VARIABLE: &str = "DLOG_CHILD_MEMORY";
/// How many seconds of a core a child may use. That also ends a child whose node was killed.
const CPU_SECONDS_MAX: u64 = 10;
/// The most that is read for one job. Escapes make the text of a record longer than its bytes.
pub const OUTPUT_BYTES_MAX: u64 = 128 * MIB as u64;

/// The first step of a child.
pub fn limit_itself() -> io::Result<()> {
    // If memory runs out, the system should end the child and not the node. Only Linux has this
    // file.
    let _ = std::fs::write("/proc/self/oom_score_adj", "1000");
    let memory = std::env::var(MEMORY_VARIABLE)
        .ok()
        .and_then(|bytes| bytes.parse().ok())
        .unwrap_or(CHILD_BYTES_MAX);
    for (resource, most) in
        [(Resource::Data, memory), (Resource::Cpu, CPU_SECONDS_MAX), (Resource::Core, 0)]
    {
        let most = Some(getrlimit(resource).maximum.map_or(most, |allowed| allowed.min(most)));
        setrlimit(resource, Rlimit { current: most, maximum: most })?;
    }
    Ok(())
}

/// This program with a hidden command of `dlog schema`, which may use `memory` bytes.
pub fn command(name: &str, memory: u64) -> io::Result<Command> {
    // The file of a running program may have been replaced by another version.
    let own = Some(PathBuf::from("/proc/self/exe")).filter(|path| path.exists());
    let mut command = Command::new(own.map_or_else(std::env::current_exe, Ok)?);
    command.args(["schema", name]).env_clear().env(MEMORY_VARIABLE, memory.to_string());
    // Otherwise the allocator maps a writable GiB before `main`, which the limit would not cover.
    command.env("MIMALLOC_ARENA_EAGER_COMMIT", "0");
    Ok(command)
}
