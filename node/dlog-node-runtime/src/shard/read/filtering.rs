//! Applies a reader's selection to the batches of a read, on threads that never ack.
//!
//! Few scans run at once, which bounds both the cores that they take and the memory of their
//! decompressed records. Admission has its own lanes, so no producer waits for a scan.

use super::Chunk;
use crate::base::errors::{no_memory, shutting_down};
use bytes::Bytes;
use dlog_core::error::ErrorDetail;
use dlog_core::filter::Selection;
use dlog_core::filter::scan::{Scan, Scanned, Unscannable};
use dlog_core::limits::{
    CONSUME_ANSWER_BYTES_MAX, DECOMPRESSED_BYTES_MAX, DECOMPRESSION_FREE_BYTES,
};
use dlog_core::{BatchHeader, Offset, TimestampMs};
use dlog_protocol::ConsumeInput;
use std::sync::{Arc, LazyLock};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

/// Limits on the decompressed size of a batch, each with its permits. They are global, because all
/// nodes of a process share its cores and memory.
static LANES: LazyLock<[(usize, Semaphore); 2]> = LazyLock::new(|| {
    let threads =
        std::thread::available_parallelism().map_or(1, |cores| (cores.get() / 2).clamp(1, 8));
    [
        (DECOMPRESSION_FREE_BYTES, Semaphore::new(threads)),
        (DECOMPRESSED_BYTES_MAX, Semaphore::new(1)),
    ]
});

/// A request's `max_bytes` bounds only what is read. A result that ends inside a batch makes the
/// next scan decompress that batch again, so a small bound would multiply the work.
const RESULT_BYTES_MAX: usize = CONSUME_ANSWER_BYTES_MAX;

/// What one stream selects.
#[derive(Clone, Debug)]
pub struct Filtering {
    pub(super) selection: Arc<Selection>,
    stop_at: Option<TimestampMs>,
}

impl Filtering {
    /// `None` if the request asks for all records, whole.
    pub fn of(input: &ConsumeInput) -> Option<Filtering> {
        let selection =
            Some(&input.selection).filter(|selection| !selection.is_everything())?.clone();
        Some(Filtering { selection: Arc::new(selection), stop_at: input.stop_at })
    }

    /// The selected records of a chunk that was read from `from`. The result may end before the
    /// chunk does. If the first batch can't be split, the result is that batch, for the client to
    /// filter.
    ///
    /// The work is a task of its own, so a caller that stops polling holds up no other scan.
    /// Dropping the future ends it.
    ///
    /// # Errors
    /// If there is no memory for the result in time, or the node stops.
    pub(super) async fn apply(&self, chunk: Chunk, from: Offset) -> Result<Chunk, ErrorDetail> {
        if chunk.read.batches.is_empty() {
            return Ok(Chunk { is_filtered: true, ..chunk });
        }
        let mut task = JoinSet::new();
        task.spawn(self.clone().select(chunk, from));
        task.join_next().await.and_then(Result::ok).unwrap_or_else(|| Err(shutting_down()))
    }

    async fn select(
        self,
        Chunk { mut read, mut memory, .. }: Chunk,
        from: Offset,
    ) -> Result<Chunk, ErrorDetail> {
        let batches = Arc::new(std::mem::take(&mut read.batches));
        while let Some(scanned) = self.scan(&batches, from).await? {
            let bytes = scanned.bytes;
            if memory.try_resize(bytes).is_ok() {
                read.next = if scanned.is_complete { read.next } else { scanned.next };
                read.batches = scanned.batches;
                let scanned_bytes = scanned.scanned_bytes;
                let scanned_timestamp = scanned.timestamp;
                return Ok(Chunk {
                    read,
                    memory,
                    is_filtered: true,
                    scanned_bytes,
                    scanned_timestamp,
                });
            }
            // Short runs aren't compressed, so the result may be larger than what was read.
            drop(scanned);
            memory.resize(bytes).await.map_err(|_| no_memory())?;
        }
        read.batches = Arc::unwrap_or_clone(batches);
        if let Ok(first) = BatchHeader::decode(&read.batches[0]) {
            read.batches.truncate(1);
            read.next = first.next_offset();
        }
        Ok(Chunk::stored(read, memory))
    }

    /// Scans the batches. `None` if the first batch can't be split.
    async fn scan(
        &self,
        batches: &Arc<Vec<Bytes>>,
        from: Offset,
    ) -> Result<Option<Scanned>, ErrorDetail> {
        let Filtering { selection, stop_at } = self.clone();
        let batches = Arc::clone(batches);
        in_lane(move |decompressed_max| {
            Scan { selection: &selection, stop_at, bytes_max: RESULT_BYTES_MAX, decompressed_max }
                .run(&batches, from)
        })
        .await
    }
}

/// Runs work on a batch in the first lane that is large enough, with that lane's limit. `None` if
/// the batch can't be split.
pub(super) async fn in_lane<T: Send + 'static>(
    work: impl Fn(usize) -> Result<T, Unscannable> + Clone + Send + 'static,
) -> Result<Option<T>, ErrorDetail> {
    for (decompressed_max, running) in LazyLock::force(&LANES) {
        let permit = running.acquire().await.map_err(|_| shutting_down())?;
        let work = work.clone();
        let done = tokio::task::spawn_blocking(move || {
            // The thread holds the permit, since it goes on if the stream ends.
            let _permit = permit;
            work(*decompressed_max)
        });
        match done.await.map_err(|_| shutting_down())? {
            Err(Unscannable::TooLarge) => {}
            done => return Ok(done.ok()),
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::batch::{stamp, stamp_max_timestamp};
    use dlog_core::filter::Filter;
    use dlog_core::limits::MIB;
    use dlog_core::{BatchBuilder, Codec, Record, Term};
    use dlog_memory::Pool;
    use dlog_storage::BatchRead;

    /// Four records from `base` on, of which the second matches.
    fn batch(base: u64, value_bytes: usize) -> Bytes {
        let mut builder = BatchBuilder::for_stored(Codec::Zstd);
        for key in ["no", "yes", "no", "no"] {
            builder
                .push(&Record::new(TimestampMs(1), vec![7; value_bytes]).with_key(key))
                .expect("no limits");
        }
        stamp(&builder.build().expect("small when compressed"), Offset(base), Term(1), None)
    }

    async fn apply(batches: Vec<Bytes>, next: u64) -> Chunk {
        let selection = Arc::new(Selection::new(Filter::parse(["key=yes"]).expect("valid")));
        let mut memory = Pool::new(64 * MIB).reservation();
        memory.try_resize(batches.iter().map(Bytes::len).sum()).expect("free");
        let read = BatchRead { batches, next: Offset(next), from_cache: false, aborts: Vec::new() };
        let filtering = Filtering { selection, stop_at: None };
        filtering.apply(Chunk::stored(read, memory), Offset(0)).await.expect("scanned")
    }

    #[tokio::test]
    async fn the_result_is_counted_and_keeps_a_gap_at_the_end() {
        let stored = batch(0, 900);
        let chunk = apply(vec![stored.clone()], 9).await;
        assert_eq!(
            (chunk.is_filtered, chunk.scanned_bytes, chunk.read.next),
            (true, stored.len(), Offset(9))
        );
        assert_eq!(
            Vec::from_iter(chunk.read.batches.iter().map(Bytes::len)),
            [chunk.memory.bytes()]
        );
        assert!(chunk.memory.bytes() > stored.len(), "the reservation has grown");
    }

    #[tokio::test]
    async fn a_large_batch_is_scanned_alone_in_the_large_lane() {
        let chunk = apply(vec![batch(0, 3 * MIB), batch(4, 1)], 8).await;
        assert_eq!(
            (chunk.is_filtered, chunk.read.batches.len(), chunk.read.next),
            (true, 1, Offset(4))
        );
    }

    #[tokio::test]
    async fn a_batch_that_cannot_be_split_goes_to_the_client_as_it_is() {
        let mut malformed = batch(0, 900).to_vec();
        malformed[61] ^= 1;
        let malformed = stamp_max_timestamp(&malformed, TimestampMs(1));
        let chunk = apply(vec![malformed.clone(), batch(4, 1)], 8).await;
        assert_eq!(
            (chunk.is_filtered, chunk.read.batches, chunk.read.next),
            (false, vec![malformed], Offset(4))
        );
    }
}
