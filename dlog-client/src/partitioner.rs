//! Chooses the partition of a record. Records with a key go where Kafka's Java client would send
//! them, so that all clients agree on the partition of a key. Records without a key go to one
//! partition until a batch is full, then to another.

pub use dlog_core::partitioner::{murmur2, partition_for_key, partition_for_key_by_crc32};
use std::collections::BTreeMap;

/// Chooses partitions for records without a key. Keeps a partition until it has got one batch's
/// bytes.
///
/// Invariant: an entry's `left` is the number of bytes that its partition may still get.
#[derive(Debug)]
pub(crate) struct Sticky<K> {
    chosen: BTreeMap<K, Chosen>,
    random: fastrand::Rng,
}

#[derive(Debug)]
struct Chosen {
    partition: u32,
    left: usize,
}

impl<K: Ord> Sticky<K> {
    pub(crate) fn new(seed: u64) -> Sticky<K> {
        Sticky { chosen: BTreeMap::new(), random: fastrand::Rng::with_seed(seed) }
    }

    /// The partition, from 0 to `count` exclusive, for the next `bytes` bytes of `topic`. A
    /// partition for which `can_be_used` is false is chosen only if it is false for all.
    ///
    /// # Panics
    /// If `count` is 0.
    pub(crate) fn choose(
        &mut self,
        topic: K,
        (count, can_be_used): (u32, impl Fn(u32) -> bool),
        bytes: usize,
        batch_bytes: usize,
    ) -> u32 {
        let chosen = self.chosen.get_mut(&topic);
        let last = chosen.as_ref().map(|chosen| chosen.partition);
        if let Some(chosen) = chosen
            && chosen.left > 0
            && (can_be_used(chosen.partition) || !(0..count).any(&can_be_used))
        {
            chosen.left = chosen.left.saturating_sub(bytes);
            return chosen.partition;
        }
        // The list is made only once for each batch. With a thousand partitions it costs more than
        // all other work for a record.
        let mut from: Vec<u32> = (0..count).filter(|partition| can_be_used(*partition)).collect();
        if from.is_empty() {
            from = (0..count).collect();
        }
        if from.len() > 1 {
            from.retain(|partition| Some(*partition) != last);
        }
        let partition = from[self.random.usize(..from.len())];
        self.chosen.insert(topic, Chosen { partition, left: batch_bytes.saturating_sub(bytes) });
        partition
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// The vectors of Kafka's own tests (UtilsTest.testMurmur2).
    #[test]
    fn murmur2_is_kafkas() {
        let vectors: [(&str, i32); 6] = [
            ("21", -973_932_308),
            ("foobar", -790_332_482),
            ("a-little-bit-long-string", -985_981_536),
            ("a-little-bit-longer-string", -1_486_304_829),
            ("lkjh234lh9fiuh90y23oiuhsafujhadof229phr9h19h89h8", -58_897_971),
            ("abc", 479_470_107),
        ];
        for (key, expected) in vectors {
            assert_eq!(murmur2(key.as_bytes()) as i32, expected, "{key}");
        }
    }

    #[test]
    fn partitions_follow_from_the_positive_hash() {
        assert_eq!(partition_for_key(b"abc", 10), 7);
        assert_eq!(partition_for_key(b"foobar", 10), ((-790_332_482i32 & 0x7fff_ffff) % 10) as u32);
        assert_eq!(partition_for_key(b"", 1), 0);
    }

    proptest! {
        #[test]
        fn every_key_has_a_partition(key in proptest::collection::vec(any::<u8>(), 0..64), partitions in 1u32..1000) {
            let chosen = partition_for_key(&key, partitions);
            prop_assert!(chosen < partitions);
            prop_assert_eq!(chosen, partition_for_key(&key, partitions));
        }
    }

    #[test]
    fn sticky_stays_for_a_batch_then_moves() {
        let mut sticky = Sticky::new(1);
        let any = |_| true;
        let first = sticky.choose("t", (3, any), 40, 100);
        assert_eq!(sticky.choose("t", (3, any), 40, 100), first);
        assert_eq!(sticky.choose("t", (3, any), 40, 100), first, "20 bytes were left");
        let second = sticky.choose("t", (3, any), 40, 100);
        assert_ne!(second, first);
        let third = sticky.choose("t", (3, |partition| partition != second), 1, 100);
        assert_ne!(third, second, "left at once when it can't be used");
        assert_eq!(sticky.choose("t", (3, |_| false), 1, 100), third, "no other is better");
        assert_eq!(sticky.choose("u", (1, any), 200, 100), 0);
        assert_eq!(sticky.choose("u", (1, any), 200, 100), 0, "the only one there is");
    }
}
