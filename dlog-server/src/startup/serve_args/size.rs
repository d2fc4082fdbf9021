//! The memory and the shards of a node, where the operator leaves them to the machine.

use super::ServeArgs;
use dlog_format::units;
use dlog_memory::Budget;
use dlog_memory::budget::BYTES_MIN;
use dlog_node_runtime::base::config::SHARDS_SETTING_MAX;
use dlog_node_runtime::base::limits::memory_of_process;
use dlog_storage::OsDisk;
use dlog_storage::directory::identity;
use std::path::Path;

const CORES_PER_SHARD: usize = 4;
/// A journal takes up to 768 MiB. This is a little less than 1 GiB, as a file system is than its
/// volume.
const JOURNAL_BYTES: u64 = 900 << 20;
/// Beside the records, journals get one of this many parts of the disk.
const PARTS_OF_DATA_DISK: u64 = 4;

/// Parses `--memory`.
pub fn parse_memory(text: &str) -> Result<u64, String> {
    match units::size(text)? {
        ..BYTES_MIN => Err(format!("it must be at least {}MiB", BYTES_MIN >> 20)),
        bytes => Ok(bytes),
    }
}

impl ServeArgs {
    pub(super) fn budget(&self) -> Budget {
        Budget::new(self.memory.unwrap_or_else(memory_of_process))
    }

    /// Without `--shards`, those that the directory has, or that fit the machine if it is new.
    pub(super) fn shards_in(&self, data_dir: &Path) -> u16 {
        self.shards.or_else(|| stored_shards(data_dir)).unwrap_or_else(|| {
            let journal_bytes = self
                .journal_dir
                .as_deref()
                .map_or(disk_bytes(data_dir) / PARTS_OF_DATA_DISK, disk_bytes);
            fitting_shards(
                std::thread::available_parallelism().map_or(1, usize::from),
                self.budget(),
                journal_bytes,
            )
        })
    }
}

/// The start reports a directory that can't be read.
fn stored_shards(data_dir: &Path) -> Option<u16> {
    let disk = data_dir.is_dir().then(|| OsDisk::new(data_dir))?.ok()?;
    Some(identity::load(&disk, "").ok()??.shards)
}

/// The size of the disk on which a directory is, or will be created.
fn disk_bytes(dir: &Path) -> u64 {
    let dir = Path::new(".").join(dir);
    dir.ancestors().find_map(dlog_metrics::process::disk).map_or(u64::MAX, |(_, size)| size)
}

fn fitting_shards(cores: usize, memory: Budget, journal_bytes: u64) -> u16 {
    let journals = usize::try_from(journal_bytes / JOURNAL_BYTES).unwrap_or(usize::MAX);
    (cores / CORES_PER_SHARD)
        .min(memory.shards_max())
        .min(journals)
        .clamp(1, SHARDS_SETTING_MAX.into()) as u16
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scarcest_of_cores_memory_and_journal_disk_decides() {
        for (cores, memory_gib, journal_gib, shards) in [
            (64, 1, 100, 2),
            (64, 64, 4, 4),
            (64, 64, 100, 16),
            (2, 0, 0, 1),
            (512, 512, 512, SHARDS_SETTING_MAX),
        ] {
            assert_eq!(
                fitting_shards(cores, Budget::new(memory_gib << 30), journal_gib << 30),
                shards
            );
        }
        assert_eq!(disk_bytes(Path::new("not/there/yet")), disk_bytes(Path::new(".")));
    }
}
