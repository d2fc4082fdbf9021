//! The file `timers`: how far a node's long waits have come. It is a hint: without it, they begin
//! again.
//!
//! While a node runs, its monotonic clock counts. The time in which it was down counts only by a
//! wall clock that a majority of the nodes has, before and after.
//!
//! ```text
//! position  size  field, integers little-endian
//!        0     8  magic "DLOGTIME"
//!        8     4  version, 1
//!       12    16  cluster id
//!       28     8  the monotonic clock at the write, in milliseconds
//!       36        bincode 2, standard configuration, of [`Timers`]
//!     last     4  CRC32C over all before
//! ```

use crate::disk::{Disk, whole_file};
use crate::error::StorageError;
use crate::log::offset_times::OffsetTimes;
use crate::timeline::{Timeline, milliseconds};
use dlog_core::{ClusterId, MonotonicTime, TimestampMs};
use std::collections::BTreeMap;

const FILE: &str = "timers";
const MAGIC: &[u8; 8] = b"DLOGTIME";
const VERSION: u32 = 1;
/// A wrong length in the file can't cost more memory.
const DECODED_BYTES_MAX: usize = 128 << 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub struct Timers {
    /// By replica id.
    pub replicas: BTreeMap<u64, ReplicaTimers>,
    /// Each has one note, of its beginning.
    pub waits: BTreeMap<Wait, Timeline>,
    /// The log and the first index of the segment that the scrub reads.
    pub scrub: (u64, u64),
    agreed: Option<Agreed>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, bincode::Encode, bincode::Decode)]
pub struct ReplicaTimers {
    pub offsets: OffsetTimes,
    /// The commit index, for the time in which producers may repeat a batch.
    pub retries: Timeline,
    /// The same for the time after which they are forgotten.
    pub producers: Timeline,
}

/// A wait of the whole node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, bincode::Encode, bincode::Decode)]
pub enum Wait {
    /// No copy of the node has been seen in the object store.
    StoreUnshared,
    /// The log with this id is deleted, and still has objects.
    LogDeleted(u64),
}

/// Both clocks, when a majority last had the node's time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, bincode::Encode, bincode::Decode)]
struct Agreed {
    at_ms: i64,
    wall_ms: i64,
    is_before_start: bool,
}

impl Timers {
    /// Whether the time in which the node was down is still missing.
    pub fn lacks_downtime(&self) -> bool {
        self.agreed.is_some_and(|agreed| agreed.is_before_start)
    }

    /// Takes the time of a majority. Returns whether it is the first since the start.
    pub fn note_wall_clock(&mut self, now: MonotonicTime, wall: TimestampMs) -> bool {
        let at_ms = milliseconds(now);
        let Some(last) =
            self.agreed.replace(Agreed { at_ms, wall_ms: wall.0, is_before_start: false })
        else {
            return true;
        };
        if last.is_before_start {
            let down_ms = wall
                .0
                .saturating_sub(last.wall_ms)
                .saturating_sub(at_ms.saturating_sub(last.at_ms));
            // Later notes may be from after the downtime.
            self.move_back(last.at_ms, down_ms.max(0));
        }
        last.is_before_start
    }

    fn move_back(&mut self, through_ms: i64, by_ms: i64) {
        let of_replicas =
            self.replicas.values_mut().flat_map(|ReplicaTimers { offsets, retries, producers }| {
                [&mut offsets.arrivals, &mut offsets.log_starts, retries, producers]
            });
        of_replicas
            .chain(self.waits.values_mut())
            .for_each(|timeline| timeline.move_back(through_ms, by_ms));
    }

    /// The bytes for [`save`].
    pub fn encode(&self, cluster: ClusterId, now: MonotonicTime) -> Vec<u8> {
        let body = bincode::encode_to_vec(self, bincode::config::standard())
            .expect("numbers can be encoded");
        whole_file::seal(
            [
                MAGIC,
                &VERSION.to_le_bytes()[..],
                &cluster.0,
                &milliseconds(now).to_le_bytes(),
                &body,
            ]
            .concat(),
        )
    }

    fn decode(bytes: &[u8], cluster: ClusterId) -> Result<Timers, String> {
        let mut rest = &whole_file::open(bytes, MAGIC, VERSION)?[12..];
        if whole_file::take(&mut rest)? != cluster.0 {
            return Err("it belongs to another cluster".to_owned());
        }
        let saved_ms = i64::from_le_bytes(whole_file::take(&mut rest)?);
        let config = bincode::config::standard().with_limit::<DECODED_BYTES_MAX>();
        let (mut timers, _): (Timers, _) =
            bincode::decode_from_slice(rest, config).map_err(|error| error.to_string())?;
        timers.move_back(i64::MAX, saved_ms);
        if let Some(agreed) = &mut timers.agreed {
            agreed.at_ms = agreed.at_ms.saturating_sub(saved_ms);
            agreed.is_before_start = true;
        }
        Ok(timers)
    }
}

/// Reads the timers as if this process had started at their write.
///
/// # Errors
/// [`StorageError::Corrupt`], and the disk's errors. A missing file is none.
pub fn load<D: Disk>(disk: &D, cluster: ClusterId) -> Result<Timers, StorageError> {
    let Some(bytes) = whole_file::read(disk, FILE)? else { return Ok(Timers::default()) };
    Timers::decode(&bytes, cluster).map_err(|why| StorageError::corrupt(FILE, 0, why))
}

/// # Errors
/// The disk's errors. The earlier file then stays.
pub fn save<D: Disk>(disk: &D, encoded: &[u8]) -> Result<(), StorageError> {
    whole_file::replace(disk, "", FILE, encoded)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    const CLUSTER: ClusterId = ClusterId([7; 16]);

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime(0).plus(Duration::from_secs(seconds))
    }

    fn begin(timers: &mut Timers, log: u64, second: u64) {
        timers.waits.entry(Wait::LogDeleted(log)).or_default().note_last(at(second), 1, 1);
    }

    fn restarted(timers: &Timers, second: u64) -> Timers {
        Timers::decode(&timers.encode(CLUSTER, at(second)), CLUSTER).expect("its own bytes")
    }

    fn ages(timers: &Timers, second: u64) -> Vec<u64> {
        timers.waits.values().map(|wait| wait.age_of(1, at(second)).as_secs()).collect()
    }

    #[test]
    fn downtime_counts_once_and_only_between_two_agreed_times() {
        let mut timers = Timers::default();
        begin(&mut timers, 1, 10);
        timers.note_wall_clock(at(20), TimestampMs(1_000_000));
        let mut timers = restarted(&timers, 30);
        begin(&mut timers, 2, 5);
        let mut timers = restarted(&timers, 10);
        assert_eq!(ages(&timers, 1), [31, 6], "uptime counts without a wall clock");

        let mut set_back = timers.clone();
        set_back.note_wall_clock(at(1), TimestampMs(0));
        assert_eq!(ages(&set_back, 1), [31, 6]);

        timers.note_wall_clock(at(1), TimestampMs(1_500_000));
        assert_eq!(ages(&timers, 1), [510, 6]);
        timers.note_wall_clock(at(2), TimestampMs(9_000_000));
        assert_eq!(ages(&timers, 2), [511, 7], "a jump while the node runs is no downtime");
    }

    #[test]
    fn a_damaged_or_foreign_file_is_refused() {
        let mut timers = Timers::default();
        begin(&mut timers, 3, 0);
        let bytes = timers.encode(CLUSTER, at(1));
        assert_eq!(
            bytes[36..bytes.len() - 4],
            [0, 1, 1, 3, 1, 0, 1, 0, 0, 0],
            "the body of version 1"
        );
        assert!(Timers::decode(&bytes, ClusterId([8; 16])).is_err());
        for position in 0..bytes.len() {
            let mut damaged = bytes.clone();
            damaged[position] ^= 1;
            assert!(
                Timers::decode(&damaged, CLUSTER).is_err()
                    && Timers::decode(&bytes[..position], CLUSTER).is_err()
            );
        }
    }
}
