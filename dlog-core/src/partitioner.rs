//! The ways in which Kafka's clients give a key its partition.

/// The seed that Kafka's Java client uses.
const SEED: u32 = 0x9747_b28c;
/// Murmur2's multiplier.
const MULTIPLIER: u32 = 0x5bd1_e995;

/// The 32-bit Murmur2 hash, as computed by Kafka's Java client.
pub fn murmur2(key: &[u8]) -> u32 {
    // Java's lengths are ints, and no key is that long.
    let mut hash = SEED ^ key.len() as u32;
    let (words, rest) = key.as_chunks::<4>();
    for word in words {
        let mut word = u32::from_le_bytes(*word).wrapping_mul(MULTIPLIER);
        word ^= word >> 24;
        hash = hash.wrapping_mul(MULTIPLIER) ^ word.wrapping_mul(MULTIPLIER);
    }
    if !rest.is_empty() {
        for (number, byte) in rest.iter().enumerate() {
            hash ^= u32::from(*byte) << (8 * number);
        }
        hash = hash.wrapping_mul(MULTIPLIER);
    }
    hash ^= hash >> 13;
    hash = hash.wrapping_mul(MULTIPLIER);
    hash ^ (hash >> 15)
}

/// The partition, from 0, of a record with this key in a topic of `partitions`: Kafka's
/// `toPositive(murmur2(key)) % n`.
///
/// # Panics
/// If `partitions` is 0.
pub fn partition_for_key(key: &[u8], partitions: u32) -> u32 {
    (murmur2(key) & 0x7fff_ffff) % partitions
}

/// The partition, from 0, that librdkafka and the clients built on it give a record with this key
/// by default: the remainder of its CRC-32. These clients treat an empty key as no key.
///
/// # Panics
/// If `partitions` is 0.
pub fn partition_for_key_by_crc32(key: &[u8], partitions: u32) -> u32 {
    crc32fast::hash(key) % partitions
}

/// The 32-bit FNV-1a hash.
fn fnv1a(key: &[u8]) -> u32 {
    key.iter().fold(0x811c_9dc5, |hash, byte| (hash ^ u32::from(*byte)).wrapping_mul(0x0100_0193))
}

/// A value of the setting `kv.partitioner`, other than `none`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Partitioner {
    #[default]
    Murmur2,
    Crc32,
    Fnv1a,
}

impl Partitioner {
    pub fn named(name: &str) -> Option<Partitioner> {
        [Partitioner::Murmur2, Partitioner::Crc32, Partitioner::Fnv1a]
            .into_iter()
            .find(|known| known.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Partitioner::Murmur2 => "murmur2",
            Partitioner::Crc32 => "crc32",
            Partitioner::Fnv1a => "fnv1a",
        }
    }

    pub fn partition(self, key: &[u8], partitions: u32) -> u32 {
        match self {
            Partitioner::Murmur2 => partition_for_key(key, partitions),
            Partitioner::Crc32 => partition_for_key_by_crc32(key, partitions),
            // sarama takes the hash as a signed number, and drops the sign of the remainder.
            Partitioner::Fnv1a => fnv1a(key).cast_signed().unsigned_abs() % partitions,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fnv1a_gives_the_partitions_that_sarama_gave() {
        let keys: [&[u8]; 5] = [b"a", b"key", b"order-17", b"\xff\x00", b"foobar"];
        assert_eq!(
            keys.map(|key| Partitioner::Fnv1a.partition(key, 1_000)),
            [76, 28, 194, 234, 576]
        );
    }
}
