//! Tables: compacted topics in which each key has a fixed partition.
//!
//! A put is a record, a delete is a tombstone, and a key's *revision* is the offset of its record.
//! Every replica keeps the newest record of each key in an index, whose [`Coverage`] says how far
//! it goes. A [`ConditionalWrite`] is decided by that index and by the keys that the leader has
//! appended since.

mod condition;
mod coverage;

pub use condition::{Condition, ConditionalWrite, Guard, Seen};
pub use coverage::{Coverage, LogMarks};

use crate::batch::{OffsetRecord, decode_records};
use crate::batch_records::check_each;
use crate::partitioner::Partitioner;
use crate::{
    BatchError, BatchHeader, ErrorCode, ErrorDetail, ErrorReason, Offset, Stage, TimestampMs, text,
};
use bytes::Bytes;

/// The setting that makes a topic a table.
pub const PARTITIONER: &str = "kv.partitioner";
pub const KEY_BYTES_MAX: usize = 4096;
pub const PREFIX_BYTES_MAX: usize = 1024;
/// The most entries in one page of a list.
pub const PAGE_ENTRIES_MAX: u32 = 1000;

/// # Errors
/// If no table can have this key.
pub fn check_key(key: &[u8]) -> Result<(), String> {
    match key.len() {
        1..=KEY_BYTES_MAX => Ok(()),
        bytes => Err(format!("a table's key has 1 to {KEY_BYTES_MAX} bytes, not {bytes}")),
    }
}

/// # Errors
/// If the prefix is too long for a list or a watch.
pub fn check_prefix(prefix: &[u8]) -> Result<(), String> {
    match prefix.len() {
        ..=PREFIX_BYTES_MAX => Ok(()),
        bytes => Err(format!("a prefix has at most {PREFIX_BYTES_MAX} bytes, not {bytes}")),
    }
}

/// The hash by which a leader remembers a recent key.
pub fn key_hash(key: &[u8]) -> u32 {
    crc32c::crc32c(key)
}

pub fn not_a_table(topic: &str, stage: Stage) -> ErrorDetail {
    let alter =
        text::command("dlog topic alter", &[topic], "--config kv.partitioner=murmur2 --dry-run");
    let text = format!(
        "topic {topic} is not a table; `dlog kv create` makes one. `{alter}` shows what converting \
         a compacted topic would hide; take crc32 if librdkafka has written it"
    );
    ErrorDetail::rejected(ErrorCode::InvalidArgument, stage, text)
        .with_reason(ErrorReason::NotATable)
}

/// The puts and deletes of a batch from an offset on, each with its key. A converted topic may have
/// records without a valid key, and a restored one records that can't be decoded. Those are left
/// out.
pub fn changes(batch: &Bytes, from: Offset) -> impl Iterator<Item = (Bytes, OffsetRecord)> + use<> {
    let records = decode_records(batch).into_iter().flatten().map_while(Result::ok);
    records.filter(move |found| found.offset >= from).filter_map(|mut found| {
        Some((found.record.key.take().filter(|key| check_key(key).is_ok())?, found))
    })
}

/// Which keys one partition of a table takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyRule {
    pub partitioner: Partitioner,
    pub partitions: u32,
    pub partition: u32,
}

/// The hashes of a batch's keys, or why one of them is refused.
pub type KeyHashes = Result<Vec<u32>, String>;

impl KeyRule {
    pub fn takes(self, key: &[u8]) -> bool {
        self.partitioner.partition(key, self.partitions) == self.partition
    }

    /// # Errors
    /// If the key is invalid, or belongs to another partition.
    pub fn check(self, key: &[u8]) -> Result<(), String> {
        check_key(key)?;
        let advice = match self.partitioner {
            _ if self.takes(key) => return Ok(()),
            Partitioner::Murmur2 => "Java's default; in librdkafka, set partitioner=murmur2",
            Partitioner::Crc32 => "librdkafka's default",
            Partitioner::Fnv1a => "sarama's default",
        };
        let name = self.partitioner.name();
        let right = self.partitioner.partition(key, self.partitions);
        let wrong = self.partition;
        Err(format!(
            "the key belongs to partition {right}, not {wrong}: the table's partitioner is {name} \
             ({advice})"
        ))
    }

    /// As [`check_records`](crate::batch::check_records), and checks the keys in the same pass.
    ///
    /// # Errors
    /// If a record is malformed.
    pub fn check_records(
        self,
        header: &BatchHeader,
        batch: &[u8],
        class: crate::SizeClass,
        memory_max: usize,
    ) -> Result<(TimestampMs, KeyHashes), BatchError> {
        let mut found = Ok(Vec::new());
        let greatest = check_each(header, batch, class, memory_max, |key| {
            let Ok(hashes) = &mut found else { return };
            let key = key.ok_or_else(|| "a table's record needs a key".to_owned());
            match key.and_then(|key| self.check(key).map(|()| key_hash(key))) {
                Ok(hash) => hashes.push(hash),
                Err(why) => found = Err(format!("record {} of the batch: {why}", hashes.len())),
            }
        })?;
        Ok((greatest, found))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{BatchBuilder, Codec, Record};

    fn batch_of(keys: &[Option<&str>]) -> Bytes {
        let mut builder = BatchBuilder::new(Codec::Lz4);
        for key in keys {
            let key = key.map(|key| Bytes::from(key.to_owned()));
            builder.push(&Record { key, ..Record::new(TimestampMs(1), "v") }).expect("fits");
        }
        builder.build().expect("records")
    }

    #[test]
    fn the_first_bad_key_refuses_its_batch() {
        // The CRC-32 of "a" and "b" is odd, and that of "d" is even.
        let rule = KeyRule { partitioner: Partitioner::Crc32, partitions: 2, partition: 1 };
        let checked = |keys: &[Option<&str>]| {
            let batch = batch_of(keys);
            rule.check_records(
                &BatchHeader::decode(&batch).expect("a batch"),
                &batch,
                crate::SizeClass::Standard,
                usize::MAX,
            )
            .expect("valid")
            .1
        };
        assert_eq!(checked(&[Some("a"), Some("b")]), Ok(vec![key_hash(b"a"), key_hash(b"b")]));
        let long = "k".repeat(KEY_BYTES_MAX + 1);
        for (key, why) in [
            (None, "needs a key"),
            (Some(""), "not 0"),
            (Some(&*long), "not 4097"),
            (Some("d"), "0, not 1"),
        ] {
            let refusal = checked(&[Some("a"), key, None]).expect_err(why);
            assert!(refusal.starts_with("record 1 ") && refusal.contains(why), "{refusal}");
        }
    }

    #[test]
    fn changes_begin_inside_a_batch_and_have_valid_keys() {
        let batch = batch_of(&[Some("a"), Some("b"), None, Some(""), Some("c")]);
        let found =
            Vec::from_iter(changes(&batch, Offset(1)).map(|(key, found)| (key, found.offset.0)));
        assert_eq!(found, [("b".into(), 1), ("c".into(), 4)]);
    }
}
