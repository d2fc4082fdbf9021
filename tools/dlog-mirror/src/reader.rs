//! [`Reader`]: the committed records of a source's partition, from one leader in one epoch.

use super::Mirror;
use crate::kafka::{Bounds, Error, Route};
use anyhow::{Context, ensure};
use bytes::Bytes;
use dlog_core::SizeClass;
use dlog_core::batch::{BATCH_HEADER_BYTES, decode_records};
use dlog_core::copy::{Converted, convert};
use dlog_core::{BatchHeader, Offset};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};
use std::ops::Range;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::Instant;
use uuid::Uuid;

pub struct Reader<'a> {
    mirror: &'a Mirror,
    route: Route,
    /// Fetches keep only the last stable offset up to date.
    pub bounds: Bounds,
    pub position: u64,
    /// Whether it passes records that dlog can't take. Otherwise they are an error.
    pub skips_unfit: bool,
    /// The topic that must take what is read. Without one, all that any topic can take is fit.
    pub copies_to: Option<String>,
}

/// The batches of one fetch.
#[derive(Default)]
pub struct Chunk {
    pub batches: Vec<(BatchHeader, Bytes)>,
    /// The offsets that were passed as unfit.
    pub skipped: Vec<Range<u64>>,
    _memory: Option<OwnedSemaphorePermit>,
}

impl<'a> Reader<'a> {
    /// Begins at the log start, by metadata that is no older than `since`.
    pub async fn open(
        mirror: &'a Mirror,
        (name, id): (&str, Uuid),
        partition: u32,
        since: Instant,
    ) -> anyhow::Result<Reader<'a>> {
        let metadata = mirror.source.metadata(since).await?;
        let topic = metadata.topics.get(name).filter(|topic| topic.id == id);
        let topic =
            topic.ok_or_else(|| Error::Refused("the source no longer shows the topic".into()))?;
        let route = topic
            .routes
            .get(partition as usize)
            .cloned()
            .flatten()
            .context("it has no leader at the source")?;
        let bounds = mirror.source.bounds_of(&route).await?;
        Ok(Reader {
            mirror,
            route,
            bounds,
            position: bounds.log_start,
            skips_unfit: false,
            copies_to: None,
        })
    }

    pub fn is_at_end(&self) -> bool {
        self.position >= self.bounds.last_stable
    }

    /// Asks anew for each large fetch, since the copy's limit follows the source's.
    async fn class_for(&self, fetched_bytes: usize) -> anyhow::Result<SizeClass> {
        let topic = if SizeClass::of(fetched_bytes) == SizeClass::Large {
            self.copies_to.as_deref()
        } else {
            None
        };
        let Some(topic) = topic else { return Ok(SizeClass::Large) };
        let metadata = self.mirror.client.admin().metadata(&[topic], false).await?;
        let limit =
            metadata.topics.first().map(|topic| topic.max_batch_bytes).filter(|bytes| *bytes > 0);
        Ok(SizeClass::of(limit.context("dlog hasn't told the topic's limit")? as usize))
    }

    /// Advances the position. At the end it waits for new records.
    pub async fn next(&mut self) -> anyhow::Result<Chunk> {
        let Mirror { source, fetcher, timeout, progress, .. } = self.mirror;
        let from = Offset(self.position);
        let mut empty_since = None;
        loop {
            let polls = self.is_at_end();
            let fetched = fetcher.fetch(source, &self.route, from, polls).await?;
            if fetched.was_throttled {
                progress.warn(
                    "reading is slow",
                    "the source throttles this login by a quota".to_owned(),
                );
            }
            self.bounds.last_stable = self.bounds.last_stable.max(fetched.last_stable.0);
            let class = self.class_for(fetched.records.len()).await?;
            let (Converted { batches, next }, skipped) =
                match convert(&fetched.records, from, fetched.aborts, class) {
                    // The end of a damaged batch may be wrong too.
                    Err(unfit) if self.skips_unfit => unfit.skip(Offset(self.bounds.last_stable)),
                    converted => (converted?, Vec::new()),
                };
            if next > from {
                self.position = next.0;
                return Ok(Chunk { batches, skipped, _memory: fetched.memory });
            }
            let is_overdue =
                !polls && empty_since.get_or_insert_with(Instant::now).elapsed() >= *timeout;
            ensure!(
                !is_overdue,
                "the source gives no records from offset {from} on, although it ends later"
            );
        }
    }
}

/// What a comparison needs of a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Digest {
    pub offset: u64,
    /// The hash of key, value, headers and time stamp.
    pub content: u64,
    pub key: Option<u64>,
    pub is_tombstone: bool,
}

fn hash(value: impl Hash) -> u64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one(value)
}

/// The digests of a batch's records. Those that can't be decoded get the hash of the batch's body.
pub fn digests((header, batch): &(BatchHeader, Bytes)) -> Vec<Digest> {
    let mut records = decode_records(batch).into_iter().flatten().flatten();
    let mut body = None;
    let digest = |offset| match records.next().map(|found| found.record) {
        Some(record) => {
            let headers =
                Vec::from_iter(record.headers.iter().map(|header| (&header.key, &header.value)));
            let content = hash((&record.key, &record.value, headers, record.timestamp.0));
            Digest {
                offset,
                content,
                key: record.key.map(hash),
                is_tombstone: record.value.is_none(),
            }
        }
        None => {
            let content = *body.get_or_insert_with(|| hash(&batch[BATCH_HEADER_BYTES..]));
            Digest { offset, content, key: None, is_tombstone: false }
        }
    };
    (header.base_offset.0..header.next_offset().0).map(digest).collect()
}
