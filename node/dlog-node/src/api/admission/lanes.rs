//! [`Lanes`]: validates and compresses the records of batches on separate threads, with bounded
//! memory.
//!
//! A lane is a limit on the decompressed size, and a number of checks that may run at once. A batch
//! begins in the lane of its expected size, and moves to the next one if it turns out larger. So a
//! small batch waits only for other small ones, whatever the large ones declare.

use super::NotAdmitted;
use bytes::Bytes;
use dlog_core::batch::{
    BATCH_HEADER_BYTES, BatchError, BatchHeader, check_compressed, check_records, compress,
};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::{DECOMPRESSED_BYTES_MAX, DECOMPRESSION_FREE_BYTES, KIB, MIB};
use dlog_core::{Codec, CodecError, SizeClass, TimestampMs};
use dlog_node_runtime::base::errors::shutting_down;
use std::num::NonZero;
use std::sync::{Arc, LazyLock};
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// The limit of the first lane. Uncompressed batches up to this size are checked in place: that
/// needs no memory, and reads only the lengths of keys and values.
const SMALL_BYTES: usize = MIB;
/// Compressed batches are checked in place while their records fit this size, which is twice Java's
/// default batch. The way to another thread and back would cost about as much as the check.
const IN_PLACE_BYTES: usize = 32 * KIB;
/// Gzip is several times slower, and each few bytes of it can make the decoder build new tables.
const IN_PLACE_GZIP_BYTES: usize = KIB;
/// The compression ratio that is assumed if a batch declares no size.
const USUAL_RATIO: usize = 4;

/// The lanes are global, because all nodes of a process share its cores and memory.
pub static LANES: LazyLock<Lanes> =
    LazyLock::new(|| Lanes::new(std::thread::available_parallelism().map_or(1, NonZero::get)));

/// The lanes by rising size. Together they hold at most 74 MiB of records on two cores, and 104 MiB
/// on eight or more.
pub struct Lanes([Lane; 3]);

/// A function like [`check_records`].
pub trait Check<T>:
    Fn(&BatchHeader, &[u8], usize) -> Result<T, BatchError> + Copy + Send + 'static
{
}

impl<T, F: Fn(&BatchHeader, &[u8], usize) -> Result<T, BatchError> + Copy + Send + 'static> Check<T>
    for F
{
}

struct Lane {
    bytes_max: usize,
    running: Arc<Semaphore>,
}

impl Lanes {
    fn new(cores: usize) -> Lanes {
        let lane =
            |bytes_max, at_once| Lane { bytes_max, running: Arc::new(Semaphore::new(at_once)) };
        Lanes([
            lane(SMALL_BYTES, cores.clamp(2, 8)),
            lane(DECOMPRESSION_FREE_BYTES, (cores / 2).clamp(1, 4)),
            lane(DECOMPRESSED_BYTES_MAX, 1),
        ])
    }

    /// Checks the records of a valid batch, and returns their greatest time stamp.
    pub async fn check(
        &self,
        header: BatchHeader,
        batch: &Bytes,
        class: SizeClass,
        deadline: Instant,
    ) -> Result<TimestampMs, NotAdmitted> {
        let check = move |header: &BatchHeader, batch: &[u8], memory_max| {
            check_records(header, batch, class, memory_max)
        };
        self.check_with(check, header, batch, class, deadline).await
    }

    /// The same with another check.
    pub async fn check_with<T: Send + 'static>(
        &self,
        check: impl Check<T>,
        header: BatchHeader,
        batch: &Bytes,
        class: SizeClass,
        deadline: Instant,
    ) -> Result<T, NotAdmitted> {
        let expected = match (
            header.codec(),
            check_compressed(&header, batch, class).map_err(NotAdmitted::Invalid)?,
        ) {
            (Codec::None, bytes) if bytes <= SMALL_BYTES => {
                return check(&header, batch, bytes).map_err(NotAdmitted::Invalid);
            }
            (_, 0) => batch.len() * USUAL_RATIO,
            (_, declared) => declared,
        };
        let in_place =
            if header.codec() == Codec::Gzip { IN_PLACE_GZIP_BYTES } else { IN_PLACE_BYTES };
        if expected.max(batch.len()) <= in_place {
            // A request with thousands of batches must not hold up the replicas on this thread.
            tokio::task::coop::consume_budget().await;
            match check(&header, batch, in_place) {
                Err(BatchError::Codec(CodecError::TooLarge { .. })) => {}
                done => return done.map_err(NotAdmitted::Invalid),
            }
        }
        let [smaller @ .., largest] = &self.0;
        let allowed = class.decompressed_bytes_max(batch.len() - BATCH_HEADER_BYTES);
        for lane in smaller.iter().filter(|lane| lane.bytes_max >= expected) {
            match lane.check(check, header, batch.clone(), deadline).await {
                Err(NotAdmitted::Invalid(BatchError::Codec(CodecError::TooLarge {
                    max, ..
                }))) if max < allowed => {}
                done => return done,
            }
        }
        largest.check(check, header, batch.clone(), deadline).await
    }

    /// Runs [`compress`] in the lane of the batch's size.
    pub async fn compress(
        &self,
        header: BatchHeader,
        batch: &Bytes,
        codec: Codec,
        deadline: Instant,
    ) -> Result<Option<Bytes>, NotAdmitted> {
        let [smaller @ .., largest] = &self.0;
        let lane = smaller
            .iter()
            .find(|lane| lane.bytes_max >= batch.len() - BATCH_HEADER_BYTES)
            .unwrap_or(largest);
        let work = move |header: &BatchHeader, batch: &[u8], _| Ok(compress(header, batch, codec));
        lane.check(work, header, batch.clone(), deadline).await
    }
}

impl Lane {
    async fn check<T: Send + 'static>(
        &self,
        check: impl Check<T>,
        header: BatchHeader,
        batch: Bytes,
        deadline: Instant,
    ) -> Result<T, NotAdmitted> {
        let Ok(permit) =
            tokio::time::timeout_at(deadline, Arc::clone(&self.running).acquire_owned()).await
        else {
            let text = "the node was busy with other compressed batches until the deadline; retry, \
                        or send smaller batches";
            return Err(NotAdmitted::Unchecked(ErrorDetail::rejected(
                ErrorCode::Timeout,
                Stage::Admission,
                text,
            )));
        };
        let bytes_max = self.bytes_max;
        let checked = tokio::task::spawn_blocking(move || {
            // The thread holds the permit, since it goes on if the request is cancelled.
            let _permit = permit;
            check(&header, &batch, bytes_max)
        });
        checked
            .await
            .map_err(|_| NotAdmitted::Unchecked(shutting_down()))?
            .map_err(NotAdmitted::Invalid)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::batch::{BatchLimits, validate};
    use dlog_core::{BatchBuilder, Record};
    use std::time::Duration;

    /// Lz4 declares no size, so the batch looks small.
    fn batch_of(bytes: usize) -> Bytes {
        let mut builder = BatchBuilder::for_stored(Codec::Lz4);
        for _ in 0..4 {
            builder.push(&Record::new(TimestampMs(5), vec![7; bytes / 4])).expect("no limits");
        }
        builder.build().expect("small when compressed")
    }

    async fn check(lanes: &Lanes, batch: &Bytes, wait: Duration) -> Result<TimestampMs, ErrorCode> {
        let header = validate(batch, BatchLimits::HARD).expect("valid");
        lanes
            .check(header, batch, SizeClass::Standard, Instant::now() + wait)
            .await
            .map_err(|error| ErrorDetail::from(error).code)
    }

    #[tokio::test]
    async fn a_batch_waits_only_for_batches_of_its_size() {
        let (lanes, long) = (Lanes::new(2), Duration::from_secs(60));
        let batches = [1000, 100 * KIB, 2 * MIB, 9 * MIB].map(batch_of);
        for (busy, lane) in lanes.0.iter().enumerate() {
            let _running = lane
                .running
                .acquire_many(lane.running.available_permits() as u32)
                .await
                .expect("open");
            for smaller in &batches[..=busy] {
                assert_eq!(check(&lanes, smaller, long).await, Ok(TimestampMs(5)));
            }
            assert_eq!(
                check(&lanes, &batches[busy + 1], Duration::ZERO).await,
                Err(ErrorCode::Timeout)
            );
        }
        assert_eq!(check(&lanes, &batches[3], long).await, Ok(TimestampMs(5)));
    }
}
