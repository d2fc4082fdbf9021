//! Reads a replica's records from the object store.

use super::{PartitionReader, Read, Wait};
use crate::tier::Flight;
use crate::tier::objects::{ANY_TIME, AtOffset};
use bytes::Bytes;
use dlog_core::error::{ErrorCode, ErrorDetail};
use dlog_core::{Offset, TimestampMs};
use dlog_protocol::Isolation;
use dlog_shard::read::from_object;
use std::collections::BTreeMap;
use std::ops::Range;
use std::pin::pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;
use tokio::time::Instant;

/// The timeout for asking the leader whether retention has deleted a missing object.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(3);
/// How long the error of a fetch waits for its reader.
const ERROR_KEPT: Duration = Duration::from_secs(5);

/// A fetch that a read has started. It ends with an error and its time, or with nothing.
pub type Fetch = Flight<Option<(ErrorDetail, Instant)>>;
/// The fetches of one replica, by the offset that was asked for.
pub type Fetches = BTreeMap<Offset, Fetch>;

impl PartitionReader {
    /// As `LogObjects::find`. A record that is deleted meanwhile gives the new log start.
    pub(super) async fn find_tiered(
        &self,
        offset: Offset,
        time: TimestampMs,
    ) -> Result<AtOffset, ErrorDetail> {
        let found = self.replica.tiering.objects.find(self.replica.tiered(), offset, time).await;
        if let Some(damage) =
            found.as_ref().err().filter(|error| error.code == ErrorCode::CorruptData)
        {
            // This replica may be cut off, and not know that the log start has passed the object.
            self.replica.catch_up(Instant::now() + CONFIRM_TIMEOUT).await.map_err(|error| {
                let text = format!(
                    "{}; they may also have expired, which only a leader knows",
                    damage.message
                );
                ErrorDetail::rejected(error.code, damage.stage, text)
            })?;
        }
        let log_start = self.replica.committed_log_start();
        if offset < log_start { Ok(AtOffset::Nothing(log_start)) } else { found }
    }

    /// Reads from one block of the store, if that is in the cache. Otherwise a fetch goes on
    /// without the reader, and its error waits for the next read of the offset.
    pub(super) fn read_tiered(
        &self,
        range: Range<Offset>,
        bytes_max: usize,
    ) -> Result<Read, ErrorDetail> {
        let offset = range.start;
        let mut fetches = self.replica.tiering.fetches.lock().expect("no holder panics");
        fetches.retain(|_, fetch| {
            fetch
                .result()
                .is_none_or(|error| error.is_some_and(|(_, at)| at.elapsed() < ERROR_KEPT))
        });
        if let Some(fetch) = fetches.get(&offset).cloned() {
            let Some(ended) = fetch.result() else { return Ok(Read::Wait(Wait::Store(fetch))) };
            fetches.remove(&offset);
            ended.map_or(Ok(()), |(error, _)| Err(error))?;
        }
        let found = pin!(self.find_tiered(offset, ANY_TIME));
        if let Poll::Ready(found) = found.poll(&mut Context::from_waker(Waker::noop())) {
            return Ok(self.take(found?, range, bytes_max));
        }
        let reader = self.clone();
        let (fetch, task) = Flight::of(async move {
            Some((reader.find_tiered(offset, ANY_TIME).await.err()?, Instant::now()))
        });
        tokio::spawn(task);
        Ok(Read::Wait(Wait::Store(fetches.entry(offset).or_insert(fetch).clone())))
    }

    fn take(&self, found: AtOffset, range: Range<Offset>, bytes_max: usize) -> Read {
        let (place, batches) = match found {
            AtOffset::Block(place, batches) => (place, batches),
            AtOffset::Nothing(log_start) => return Read::BeforeStart(log_start),
        };
        let aborts =
            if self.isolation == Isolation::Committed { &place.summary.aborts[..] } else { &[] };
        let mut read =
            from_object(batches.ending_after(range.start), range.clone(), bytes_max, aborts);
        if 2 * read.bytes() < batches.bytes() {
            // Slices would keep the whole block in memory, outside every limit.
            read.batches.iter_mut().for_each(|batch| *batch = Bytes::copy_from_slice(batch));
        }
        self.replica.tiering.objects.note_read(
            &place,
            read.next,
            range.end.min(self.replica.local_start()),
        );
        Read::of(read)
    }
}
