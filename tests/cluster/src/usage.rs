//! What a node uses: memory and time from `/proc`, disk from its data directory.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::Duration;

/// Memory of a process, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Memory {
    /// Resident now.
    pub resident: u64,
    /// The most that was ever resident.
    pub peak: u64,
}

impl Memory {
    /// Of the process with this id.
    #[track_caller]
    pub fn of(pid: u32) -> Memory {
        let text = read(&format!("/proc/{pid}/status"));
        let bytes =
            |name| status_bytes(&text, name).unwrap_or_else(|| panic!("no {name} in {text}"));
        Memory { resident: bytes("VmRSS:"), peak: bytes("VmHWM:") }
    }
}

#[track_caller]
fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_else(|e| panic!("can't read {path}: {e}"))
}

/// The system counts time in ticks of 10 ms.
fn ticks_long(ticks: u64) -> Duration {
    Duration::from_millis(10 * ticks)
}

/// What the process with this id has computed so far, all threads together.
#[track_caller]
pub fn cpu_time(pid: u32) -> Duration {
    user_and_system_time(pid, 14)
}

/// The CPU time of this process's children that have ended.
#[track_caller]
pub fn children_cpu_time() -> Duration {
    user_and_system_time(std::process::id(), 16)
}

/// The sum of this field of `/proc/PID/stat` and the next.
#[track_caller]
fn user_and_system_time(pid: u32, field: usize) -> Duration {
    let text = read(&format!("/proc/{pid}/stat"));
    // The name may hold anything, and ends with the last bracket.
    let fields: Vec<&str> =
        text.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |field: usize| fields.get(field - 3).and_then(|text| text.parse::<u64>().ok());
    let both = ticks(field).zip(ticks(field + 1)).unwrap_or_else(|| panic!("no ticks in {text}"));
    ticks_long(both.0 + both.1)
}

/// For how long the machine's cores had nothing to compute so far, all cores together. It may go
/// back a little: how long a core waited for a disk is the system's estimate.
#[track_caller]
pub fn idle_time() -> Duration {
    let text = read("/proc/stat");
    // The first line is of all cores: user, nice, system, idle, and idle with a disk at work.
    let fields = text.lines().next().unwrap_or_default().split_whitespace().skip(4);
    let ticks: Vec<u64> = fields.take(2).filter_map(|text| text.parse().ok()).collect();
    assert_eq!(ticks.len(), 2, "no idle ticks in {text}");
    ticks_long(ticks.iter().sum())
}

/// Whether every thread of the process with this id is stopped, as by `kill -STOP`.
pub fn all_stopped(pid: u32) -> bool {
    let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { return false };
    let stopped = |stat: String| {
        stat.rsplit(')').next().is_some_and(|rest| rest.trim_start().starts_with('T'))
    };
    threads
        .flatten()
        .all(|thread| fs::read_to_string(thread.path().join("stat")).is_ok_and(stopped))
}

/// The bytes that the process with this id has written to disks so far. A change of one block
/// counts as its whole folio in the page cache, so call [`drop_page_cache`] before measuring small
/// writes.
#[track_caller]
pub fn bytes_written(pid: u32) -> u64 {
    io_counter(pid, "write_bytes: ")
}

/// The bytes that the process with this id has read from files so far, cached or not.
#[track_caller]
pub fn bytes_read(pid: u32) -> u64 {
    io_counter(pid, "rchar: ")
}

#[track_caller]
fn io_counter(pid: u32, name: &str) -> u64 {
    let text = read(&format!("/proc/{pid}/io"));
    let count = text.lines().find_map(|line| line.strip_prefix(name)?.parse().ok());
    count.expect("the system counts them")
}

/// Removes the files below a folder from the page cache, as far as they are synced.
pub fn drop_page_cache(dir: &Path) {
    // A node may remove a file meanwhile.
    for file in crate::cluster::files_below(dir).into_iter().flat_map(fs::File::open) {
        rustix::fs::fadvise(file, 0, None, rustix::fs::Advice::DontNeed).expect("an ordinary file");
    }
}

/// How many files, sockets and the like the process with this id has open.
#[track_caller]
pub fn open_files(pid: u32) -> u64 {
    let path = format!("/proc/{pid}/fd");
    fs::read_dir(&path).unwrap_or_else(|e| panic!("can't read {path}: {e}")).count() as u64
}

/// A size in the text of `/proc/PID/status`. A process that has ended has none.
fn status_bytes(status: &str, name: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix(name))?;
    Some(line.trim().strip_suffix(" kB")?.parse::<u64>().ok()? * 1024)
}

/// Disk use of a data directory, in bytes that the file system gave.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Disk {
    /// Journal files.
    pub journal: u64,
    /// How many journal files.
    pub journal_files: usize,
    /// The number of the newest journal file: how many there were so far.
    pub newest_journal: u64,
    /// What lies under `logs`: segments, indexes, producer files.
    pub logs: u64,
    /// Held back for a full disk; made while a node has little else to do.
    pub ballast: u64,
    /// Everything else: state store, checkpoints, identity.
    pub rest: u64,
}

impl Disk {
    /// Of the data directory at this path.
    pub fn of(dir: &Path) -> Disk {
        let mut disk = Disk::default();
        disk.add(dir, dir);
        disk
    }

    /// All of it but the ballast, which says nothing of the load.
    pub fn total(&self) -> u64 {
        self.journal + self.logs + self.rest
    }

    fn add(&mut self, root: &Path, dir: &Path) {
        // Files come and go while this looks.
        for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
            let path = entry.path();
            let Ok(metadata) = fs::symlink_metadata(&path) else { continue };
            if metadata.is_dir() {
                self.add(root, &path);
                continue;
            }
            let below = path.strip_prefix(root).unwrap_or(&path);
            let is_in = |name: &str| below.components().any(|c| c.as_os_str() == name);
            let bytes = metadata.blocks() * 512;
            if is_in("journal") {
                self.journal += bytes;
                self.journal_files += 1;
                let number = below.file_stem().and_then(|stem| stem.to_str()?.parse().ok());
                self.newest_journal = self.newest_journal.max(number.unwrap_or(0));
            } else if is_in("ballast") {
                self.ballast += bytes;
            } else if is_in("logs") {
                self.logs += bytes;
            } else {
                self.rest += bytes;
            }
        }
    }
}

/// The bytes that count against `ulimit -d`, from the text of a process's `/proc/PID/status`.
pub fn data_bytes(status: &str) -> Option<usize> {
    status_bytes(status, "VmData:").map(|bytes| bytes as usize)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_process_uses_memory() {
        let memory = Memory::of(std::process::id());
        assert!(memory.resident > 0 && memory.peak >= memory.resident, "{memory:?}");
        assert!(open_files(std::process::id()) > 0);
        assert!(idle_time() > Duration::ZERO);
    }
}
