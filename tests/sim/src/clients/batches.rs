//! The workload's batches: each is different from all others, so that a log tells what it holds.

use crate::trace::fingerprint;
use bytes::Bytes;
use dlog_core::batch::{BATCH_HEADER_BYTES, stamp};
use dlog_core::{BatchBuilder, Codec, Offset, ProducerId, Record, Term, TimestampMs, copy};

/// A batch and how to find it again in a log.
#[derive(Clone, Debug)]
pub struct Made {
    /// As a producer sends it.
    pub bytes: Bytes,
    /// The fingerprint of its records, which no stamp of a leader changes.
    pub key: u64,
    /// How many.
    pub records: u32,
}

/// The fingerprint of a batch's records.
pub fn key_of(batch: &[u8]) -> u64 {
    fingerprint(&batch[BATCH_HEADER_BYTES..])
}

/// Batch `number` of `producer`; `sequence` is for an idempotent one. With `keys`, records share so
/// many keys, and some are tombstones or have no key.
pub fn make(
    random: &mut fastrand::Rng,
    producer: usize,
    number: u64,
    sequence: Option<(ProducerId, i32)>,
    value_bytes_max: usize,
    keys: Option<u32>,
) -> Made {
    let codec = [Codec::None, Codec::None, Codec::None, Codec::Lz4][random.usize(0..4)];
    let mut builder = BatchBuilder::new(codec);
    if let Some((id, base_sequence)) = sequence {
        builder = builder.producer(id, 0, base_sequence);
    }
    let records = random.u32(1..=4);
    for record in 0..records {
        let key = Bytes::from(format!("producer {producer} batch {number} record {record}"));
        let value = vec![random.u8(..); random.usize(0..=value_bytes_max)];
        let timestamp = TimestampMs(1_000_000 + number as i64);
        let mut record = Record::new(timestamp, value).with_key(key.clone());
        if let Some(keys) = keys {
            record.key = (random.u8(0..100) > 0)
                .then(|| Bytes::from(format!("key {}", random.u32(0..keys))));
            record.value.take_if(|_| random.u8(0..5) == 0);
            record = record.with_header("id", Some(key));
        }
        builder.push(&record).expect("records of the workload are small");
    }
    let bytes = builder.build().expect("a batch of the workload is small");
    Made { key: key_of(&bytes), bytes, records }
}

/// The fingerprint of a copied batch, which must also keep its offset.
pub fn key_of_copy(batch: &[u8]) -> u64 {
    key_of(batch) ^ fingerprint(&batch[..8])
}

/// Places a batch in a copy that ends at `end`, and moves that. Some get a gap, and some become
/// markers.
pub fn copied(random: &mut fastrand::Rng, made: Made, end: &mut Offset) -> Made {
    let base = end.plus(if random.u8(0..4) == 0 { random.u64(1..20) } else { 0 });
    let (bytes, records) = match random.u8(0..10) {
        0 => (copy::closing_marker(base.plus(1)), 1),
        _ => (stamp(&made.bytes, base, Term::ZERO, None), made.records),
    };
    *end = base.plus(records.into());
    Made { key: key_of_copy(&bytes), bytes, records }
}
