//! What a node takes from its system, apart from disk space and [file descriptors](super::handles).
//! Where running out ends the process without a message of its own, the limit is named at the
//! start.

use anyhow::anyhow;
use dlog_core::{Inodes, memory_limit, units};
use dlog_memory::Budget;
use rustix::process::{Resource, getrlimit};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::RwLock;

/// What to do if a thread can't be started.
pub const MORE_THREADS: &str = "raise the limit of threads (`ulimit -u`, TasksMax= and LimitNPROC= \
                                for systemd, --pids-limit for a container), or that of memory \
                                (`ulimit -v`)";
/// Threads beside those of the shards and the network: for the state store, background work, and
/// calls that block.
const THREADS_FIXED: usize = 20;
/// A shard's committer, flusher and reader.
const THREADS_PER_SHARD: usize = 3;
/// The memory that the manual asks for.
const MEMORY_BYTES_MIN: u64 = 512 << 20;
/// The size of the allocator's mappings.
const ARENA_VARIABLE: &str = "MIMALLOC_ARENA_RESERVE";
/// A replica has two folders, a segment and its index, and soon a second segment with its index.
const INODES_PER_REPLICA: u64 = 6;

/// Checks that a node's threads can run, by starting as many. RocksDB ends the process without a
/// reason if it gets none.
///
/// # Errors
/// If they can't.
pub fn check_threads(shards: u16, for_sockets: usize) -> anyhow::Result<()> {
    let needed = THREADS_FIXED + THREADS_PER_SHARD * usize::from(shards) + for_sockets;
    let gate = RwLock::new(());
    std::thread::scope(|scope| {
        let closed = gate.write();
        let start = |_| std::thread::Builder::new().spawn_scoped(scope, || drop(gate.read()));
        let (started, failed): (Vec<_>, Vec<_>) = (0..needed).map(start).partition(Result::is_ok);
        drop(closed);
        let count = started.into_iter().flatten().flat_map(|thread| thread.join()).count();
        let error = failed.into_iter().find_map(Result::err);
        error.map_or(Ok(()), |error| {
            Err(anyhow!("a node needs {needed} threads and gets {count} ({error}): {MORE_THREADS}"))
        })
    })
}

/// Starts this program anew with smaller mappings of the allocator, if its address space or data
/// are limited. mimalloc would take a GiB of that at once, and leave too little for threads. It
/// reads its settings only at the start.
pub fn restart_if_memory_is_limited() {
    let is_limited = |resource| getrlimit(resource).current.is_some();
    if ![Resource::As, Resource::Data].into_iter().any(is_limited)
        || std::env::var_os(ARENA_VARIABLE).is_some()
    {
        return;
    }
    let Ok(program) = std::env::current_exe() else { return };
    // If that fails, the node may still work as it is.
    let _ =
        Command::new(program).args(std::env::args_os().skip(1)).env(ARENA_VARIABLE, "64MiB").exec();
}

/// Logs the limits at which the system would end the node.
pub fn warn_if_limited(budget: Budget) {
    let limits = [
        (Resource::As, "address space, in bytes", "`ulimit -v`, LimitAS="),
        (Resource::Data, "memory, in bytes", "`ulimit -d`, LimitDATA="),
        (Resource::Cpu, "processor time, in seconds", "`ulimit -t`, LimitCPU="),
        (Resource::Fsize, "size of a file, in bytes", "`ulimit -f`, LimitFSIZE="),
    ];
    for (resource, what, setting) in limits {
        if let Some(limit) = getrlimit(resource).current {
            tracing::warn!(
                limit,
                "the node ends when it reaches its limit of {what}: remove it ({setting} for \
                 systemd)"
            );
        }
    }
    let wanted = budget.bytes().max(MEMORY_BYTES_MIN);
    if let Some(limit) = memory_limit::of_cgroup(read).filter(|limit| *limit < wanted) {
        let [limit, wanted] = units::show_bytes_distinct([limit, wanted]);
        tracing::warn!(
            limit,
            wanted,
            "the system may kill the node for lack of memory: raise its limit (MemoryMax= for \
             systemd, --memory for a container)"
        );
    }
}

/// The memory that this process can have: the limit of its cgroup, or else the machine's.
pub fn memory_of_process() -> u64 {
    memory_limit::of_process(read).unwrap_or(u64::MAX)
}

fn read(path: &Path) -> Option<String> {
    std::fs::read_to_string(path).ok()
}

/// The inodes of the file system that holds `dir`; `None` if it has no fixed number.
pub fn inodes(dir: &Path) -> Option<Inodes> {
    let stat = rustix::fs::statvfs(dir).ok()?;
    Inodes::of(stat.f_favail, stat.f_files)
}

/// How many more replicas have inodes there, above the reserve.
pub fn room_for_replicas(dir: &Path) -> Option<u64> {
    inodes(dir).map(|inodes| inodes.free.saturating_sub(inodes.reserve) / INODES_PER_REPLICA)
}
