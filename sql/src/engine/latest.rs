//! The newest record of each key, without deleted ones.
//!
//! One pass finds where those are, and a second reads them, so only a hash of each key is in
//! memory. If even those don't fit, the keys are divided into classes by their hash, and each class
//! has its two passes.

use super::catalog::Rows;
use super::table::{self, Part};
use crate::error::Result;
use crate::records::source::Topic;
use datafusion::execution::memory_pool::MemoryReservation;
use dlog_client::{ConsumedRecord, OffsetsQuery};
use futures::TryStreamExt;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use tokio::sync::mpsc;

/// So many keys are held whatever the limit says.
const KEYS_MIN: usize = 4_096;

/// With 128 bits, no two keys of a topic are expected to share one.
type Hash = [u64; 2];

#[derive(Clone, Copy)]
struct Newest {
    timestamp: i64,
    offset: u64,
    partition: u32,
    is_deleted: bool,
}

/// The keys whose hash has these bits.
#[derive(Clone, Copy, Default)]
struct Class {
    mask: u64,
    bits: u64,
}

impl Class {
    fn has(self, hash: &Hash) -> bool {
        hash[0] & self.mask == self.bits
    }
}

pub struct Latest {
    topic: Topic,
    hasher: RandomState,
    memory: MemoryReservation,
    class: Class,
    waiting: Vec<Class>,
    /// The keys of `class` whose newest record has yet to be sent.
    keys: HashMap<Hash, Newest>,
    /// Whether the records without a key are rows too, since compaction keeps them.
    keeps_keyless: bool,
    /// Whether some of those have yet to be sent; `None` once they are.
    has_keyless: Option<bool>,
}

impl Latest {
    pub fn new(topic: Topic, memory: MemoryReservation, rows: Rows) -> Latest {
        let class = Class::default();
        Latest {
            topic,
            hasher: RandomState::new(),
            memory,
            class,
            waiting: vec![class],
            keys: HashMap::new(),
            keeps_keyless: rows == Rows::Current,
            has_keyless: Some(false),
        }
    }

    pub async fn send(
        mut self,
        parts: Vec<Part>,
        chunks: mpsc::Sender<Vec<ConsumedRecord>>,
    ) -> Result<()> {
        while let Some(class) = self.waiting.pop() {
            self.class = class;
            self.keys.clear();
            let mut parts = parts.clone();
            self.find(&parts, true).await?;
            loop {
                self.read(&parts, &chunks).await?;
                // Between the passes, compaction may have removed a record for a newer one behind
                // the end.
                if self.keys.is_empty() {
                    break;
                }
                parts = self.behind(&parts).await?;
                if !self.find(&parts, false).await? {
                    break;
                }
            }
        }
        Ok(())
    }

    fn hash(&self, found: &ConsumedRecord) -> Option<Hash> {
        let key = found.record.key.as_deref()?;
        Some([0_u8, 1].map(|half| self.hasher.hash_one((half, key))))
    }

    /// Notes the newest records, of all keys of the class or of the known ones. Returns whether
    /// there are any.
    async fn find(&mut self, parts: &[Part], adds_keys: bool) -> Result<bool> {
        let mut chunks = table::read(&self.topic, parts, table::READERS);
        let mut has_found = false;
        while let Some(chunk) = chunks.try_next().await? {
            for found in &chunk {
                let Some(hash) = self.hash(found) else {
                    if self.keeps_keyless {
                        self.has_keyless = self.has_keyless.and(Some(true));
                    } else {
                        self.warn("has records without a key, which are left out");
                    }
                    continue;
                };
                if adds_keys && self.keys.len() == self.keys.capacity() {
                    self.make_room();
                }
                if self.class.has(&hash) && (adds_keys || self.keys.contains_key(&hash)) {
                    self.note(hash, found);
                    has_found = true;
                }
            }
        }
        self.keys.retain(|_, newest| !newest.is_deleted);
        Ok(has_found)
    }

    fn note(&mut self, hash: Hash, ConsumedRecord { partition, offset, record }: &ConsumedRecord) {
        let is_deleted = record.value.is_none();
        let new = Newest {
            timestamp: record.timestamp.0,
            offset: offset.0,
            partition: *partition,
            is_deleted,
        };
        let known = self.keys.entry(hash).or_insert(new);
        let has_moved = known.partition != new.partition;
        if !has_moved || (known.timestamp, known.partition) < (new.timestamp, new.partition) {
            *known = new;
        }
        if has_moved {
            self.warn(
                "has keys in several partitions; of those, the record with the later _timestamp \
                 counts",
            );
        }
    }

    fn warn(&self, what: &str) {
        self.topic.warnings.add(format!("latest.{} {what}", self.topic.name));
    }

    /// Doubles the table, or else leaves half of the class for later.
    fn make_room(&mut self) {
        // While it grows or is divided, the table exists twice. An eighth of its places stays
        // empty.
        let bytes = |keys: usize| keys * (size_of::<(Hash, Newest)>() + 1) * 8 / 7;
        let count = self.keys.len();
        if count < KEYS_MIN || self.memory.try_resize(bytes(3 * count)).is_ok() {
            return self.keys.reserve(count.max(1));
        }
        let bit = self.class.mask + 1;
        self.class.mask |= bit;
        self.waiting.push(Class { bits: self.class.bits | bit, ..self.class });
        // Removing entries in place would leave markers, which take the room that was to be freed.
        let kept = Vec::from_iter(self.keys.drain().filter(|(hash, _)| self.class.has(hash)));
        self.keys.extend(kept);
    }

    async fn read(
        &mut self,
        parts: &[Part],
        sender: &mpsc::Sender<Vec<ConsumedRecord>>,
    ) -> Result<()> {
        let mut chunks = table::read(&self.topic, parts, table::READERS);
        let sends_keyless = self.has_keyless.take() == Some(true);
        while (sends_keyless || !self.keys.is_empty())
            && let Some(mut chunk) = chunks.try_next().await?
        {
            chunk.retain(|found| {
                if found.record.key.is_none() {
                    return sends_keyless;
                }
                let is_it = |newest: &Newest| {
                    (newest.partition, newest.offset) == (found.partition, found.offset.0)
                };
                let hash = self.hash(found).filter(|hash| self.keys.get(hash).is_some_and(is_it));
                hash.is_some_and(|hash| self.keys.remove(&hash).is_some())
            });
            // If nobody receives, this task is about to be dropped.
            drop(sender.send(chunk).await);
        }
        Ok(())
    }

    /// What has been written since these parts were fixed.
    async fn behind(&self, parts: &[Part]) -> Result<Vec<Part>> {
        let partitions = Vec::from_iter(parts.iter().map(|part| part.partition));
        let now = self.topic.offsets(&partitions, OffsetsQuery::default()).await?;
        let mut rest = Vec::new();
        for (part, now) in parts.iter().zip(now) {
            let end = if self.topic.may_pass_end(&now)? { now.high_watermark } else { 0 };
            rest.push(Part { offsets: part.offsets.end..end.max(part.offsets.end), ..*part });
        }
        Ok(rest)
    }
}
