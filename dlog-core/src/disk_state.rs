//! [`DiskState`]: whether a node's disk has free space and answers. Replicas refuse records
//! according to it.

use crate::units;
use std::fmt;

/// How much free space a disk has, from the best level to the worst.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum SpaceLevel {
    /// All writes are accepted.
    #[default]
    Ample,
    /// Free space is below the reserve. Producers' records are refused. Entries from other leaders
    /// are still accepted, since entries that free space may follow them.
    Full,
    /// Half of the reserve is used too. All records are refused, also from other leaders. Votes,
    /// configurations, log starts and commands are still accepted.
    Exhausted,
}

/// The free space of a disk. The default is [`SpaceLevel::Ample`], with both sizes 0.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    pub level: SpaceLevel,
    /// Free bytes at the last check, minus the bytes that are admitted and not yet written.
    pub free_bytes: u64,
    /// The size of the reserve, in bytes.
    pub reserve_bytes: u64,
    /// The inodes, if they are scarce.
    pub inodes: Option<Inodes>,
}

/// The inodes of a file system that has a fixed number of them. Each file and folder takes one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Inodes {
    pub free: u64,
    /// So many stay free, as the reserve of bytes does.
    pub reserve: u64,
}

impl Inodes {
    /// `None` for a total of 0, which file systems report that create inodes as they need them.
    pub fn of(free: u64, total: u64) -> Option<Inodes> {
        (total > 0).then(|| Inodes { free, reserve: (total / 20).clamp(16, 1024).min(total / 8) })
    }

    /// Whether an operator should know of them.
    pub fn are_scarce(&self) -> bool {
        self.free < 3 * self.reserve
    }
}

/// The state of a node's disk. The default is a healthy disk with free space.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskState {
    /// The disk's free space.
    pub space: Space,
    /// Whether a write or a sync has taken too long and isn't finished yet.
    pub stuck: bool,
}

impl Space {
    /// Whether producers' records are refused.
    pub fn is_full(&self) -> bool {
        self.level > SpaceLevel::Ample
    }
}

/// Writes both sizes, such as "96 MiB are free, 512 MiB are kept in reserve".
impl fmt::Display for Space {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(Inodes { free, reserve }) = self.inodes {
            write!(
                f,
                "only {free} inodes are free (see `df -i`), {reserve} are kept in reserve; of its \
                 bytes, "
            )?;
        }
        let [free, reserve] = units::show_bytes_distinct([self.free_bytes, self.reserve_bytes]);
        write!(f, "{free} are free, {reserve} are kept in reserve")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_are_for_people() {
        let space = Space {
            level: SpaceLevel::Full,
            free_bytes: 96 << 20,
            reserve_bytes: 1 << 30,
            inodes: None,
        };
        assert_eq!(space.to_string(), "96 MiB are free, 1024 MiB are kept in reserve");
        let space = Space { free_bytes: 0, reserve_bytes: 12 << 30, ..space };
        assert_eq!(space.to_string(), "0 bytes are free, 12 GiB are kept in reserve");
        let space =
            Space { free_bytes: (12 << 30) + 1, reserve_bytes: (12 << 30) + (5 << 20), ..space };
        assert_eq!(space.to_string(), "12288 MiB are free, 12293 MiB are kept in reserve");
        assert!(space.is_full() && !Space::default().is_full());
    }
}
