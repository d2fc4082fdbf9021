//! [`Page`]: records of several partitions, merged by their timestamps. Within a partition the
//! order never changes, even if its timestamps go back.

use super::cursor::{Cursor, EncodedRecord, ReadOptions, damaged};
use super::problem::Problem;
use super::response::Text;
use super::routes::Call;
use super::{Gateway, TIMEOUT};
use bytes::Bytes;
use dlog_client::Admin;
use dlog_core::limits::{KIB, MIB};
use dlog_core::{BatchHeader, Codec};
use dlog_memory::Reservation;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The most bytes of a page, unless its only record is larger.
const BYTES_MAX: usize = 8 * MIB;
/// The bytes that a page may have even if memory is short.
const BYTES_IF_SHORT: usize = 16 * KIB;
/// The most records of a light page, which doesn't wait behind the others.
const LIGHT_RECORDS_MAX: u64 = 16;
/// The most bytes of uncompressed batches that are scanned without a permit.
const LIGHT_BYTES_MAX: usize = 16 * KIB;
/// The most partitions that one page merges.
pub const PARTITIONS_MAX: usize = 100;
/// The time after which a search returns what it has found.
const SEARCH_TIME: Duration = Duration::from_secs(2);
/// The bytes of records that it may get from the leaders before it returns as well.
const SEARCH_BYTES: usize = 64 * MIB;
/// The offsets in the first fetches of all partitions together. A search can't end before these,
/// and a leader scans them however large their records are.
const SEARCH_FIRST_OFFSETS: usize = 512;

/// A first fetch that takes this long has probably waited for the object store.
const SLOW_FETCH: Duration = Duration::from_millis(25);
/// How many partitions load their first batch at the same time.
const WARM_AT_ONCE: usize = 16;

/// The offsets of each partition that are still to be read.
pub type Ranges = BTreeMap<u32, Range<u64>>;

/// The number of offsets in these ranges. After compaction or a transaction, not all have a record.
pub fn left(ranges: &Ranges) -> u64 {
    ranges.values().map(|range| range.end - range.start).sum()
}

#[derive(Default)]
pub struct Page {
    pub records: Vec<EncodedRecord>,
    /// The timestamp up to which all partitions were scanned.
    pub reached: Option<i64>,
    /// The number of records that it has gone through.
    pub scanned: u64,
    /// Held until the page has its reservation among the answers.
    permits: Vec<OwnedSemaphorePermit>,
    /// Whether its permit is one of those for light pages.
    must_be_light: bool,
    memory: Option<Reservation>,
}

pub async fn wait_for(all: &Arc<Semaphore>, what: &str) -> Result<OwnedSemaphorePermit, Problem> {
    let taken = tokio::time::timeout(TIMEOUT, Arc::clone(all).acquire_owned()).await;
    taken.ok().and_then(Result::ok).ok_or_else(|| Problem::busy(what))
}

/// Whether batches are so small that scanning them needs neither a thread nor a permit.
fn is_light(batches: &[(Bytes, bool)]) -> bool {
    let is_plain = |(batch, _): &(Bytes, bool)| {
        BatchHeader::decode(batch)
            .is_ok_and(|header| header.codec() == Codec::None || header.is_control())
    };
    batches.iter().map(|(batch, _)| batch.len()).sum::<usize>() <= LIGHT_BYTES_MAX
        && batches.iter().all(is_plain)
}

/// A page needs the first record of every partition, and each may take several calls of the object
/// store.
async fn warm_up(cursors: &[Cursor], admin: &Admin, options: &ReadOptions) {
    let cold = Vec::from_iter(
        cursors.iter().filter(|cursor| cursor.time().is_none() && !cursor.is_done()),
    );
    for some in cold.chunks(WARM_AT_ONCE) {
        futures_util::future::join_all(some.iter().map(|cursor| cursor.warm_up(admin, options)))
            .await;
    }
}

/// Runs a scan that may take long and much memory, once a permit is free.
async fn unpack<T: Send + 'static>(
    gateway: &Gateway,
    scan: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Problem> {
    let permit = wait_for(&gateway.unpackers, "readers").await?;
    let scanning = tokio::task::spawn_blocking(move || {
        let _permit = permit;
        scan()
    });
    scanning.await.map_err(|_| Problem::unavailable("the node is shutting down"))
}

impl Page {
    /// Waits until the page may be assembled. With `may_be_light` it also takes a permit for light
    /// pages. Returns the most bytes that it may have, which are fewer while memory is short.
    async fn begin(
        &mut self,
        gateway: &Gateway,
        is_search: bool,
        may_be_light: bool,
    ) -> Result<usize, Problem> {
        if is_search {
            self.permits.push(wait_for(&gateway.searches, "searches").await?);
        }
        let permit;
        (permit, self.must_be_light) = tokio::select! {
            biased;
            permit = wait_for(&gateway.readers, "readers") => (permit?, false),
            permit = wait_for(&gateway.light_readers, "readers"), if may_be_light => (permit?, true),
        };
        self.permits.push(permit);
        let memory = self.memory.insert(gateway.memory.answers.reservation());
        memory.grow_if_spare(BYTES_MAX);
        Ok(memory.bytes().max(BYTES_IF_SHORT))
    }

    /// Reads up to `count` records, and takes what it has gone through out of `ranges`. After an
    /// error, `ranges` are as before.
    pub async fn read(
        call: &Call,
        options: &Arc<ReadOptions>,
        ranges: &mut Ranges,
        count: usize,
    ) -> Result<Page, Problem> {
        let most = if options.is_search() { left(ranges) } else { left(ranges).min(count as u64) };
        let may_be_light = most <= LIGHT_RECORDS_MAX;
        if may_be_light
            && let Some(page) = Page::try_read(call, options, ranges, count, true).await?
        {
            return Ok(page);
        }
        Ok(Page::try_read(call, options, ranges, count, false).await?.unwrap_or_default())
    }

    /// Returns `None` if it got a permit for light pages, and then met batches that aren't light.
    async fn try_read(
        call: &Call,
        options: &Arc<ReadOptions>,
        ranges: &mut Ranges,
        count: usize,
        may_be_light: bool,
    ) -> Result<Option<Page>, Problem> {
        let gateway = &call.gateway;
        let admin = call.admin();
        let mut page = Page::default();
        let mut open: Vec<_> = ranges.iter().filter(|(_, range)| !range.is_empty()).collect();
        if open.is_empty() {
            return Ok(Some(page));
        }
        // Of too many partitions, those with the most records go first, so each gets its turn.
        open.sort_by_key(|(_, range)| Reverse(range.end - range.start));
        open.truncate(PARTITIONS_MAX);
        let bytes_max =
            page.begin(gateway, options.is_search() && !may_be_light, may_be_light).await?;
        let share = count.min(2 * count / open.len() + 1);
        let room = bytes_max / open.len();
        let window =
            if options.is_search() { SEARCH_FIRST_OFFSETS.div_ceil(open.len()) } else { share };
        let mut cursors: Vec<_> =
            open.into_iter().map(|(at, range)| Cursor::new(*at, range.clone(), window)).collect();
        let begun = Instant::now();
        let mut bytes = 0;
        let mut looked_at = 0;
        let mut is_warm = false;
        let turn = |cursor: &&mut Cursor| {
            (cursor.time().map(|ms| if options.newest_first { !ms } else { ms }), cursor.partition)
        };
        while page.records.len() < count {
            let Some(cursor) =
                cursors.iter_mut().filter(|cursor| !cursor.is_done()).min_by_key(turn)
            else {
                break;
            };
            page.reached = cursor.time();
            if let Some(next) = cursor.found.front() {
                bytes += next.text.len();
                if bytes > bytes_max && !page.records.is_empty() {
                    break;
                }
                page.records.extend(cursor.found.pop_front());
                continue;
            }
            let is_spent = if options.is_search() {
                looked_at >= SEARCH_BYTES || begun.elapsed() >= SEARCH_TIME
            } else {
                begun.elapsed() >= TIMEOUT || bytes >= bytes_max - bytes_max / 8
            };
            // A page that ended before it got anywhere would be asked for again and again.
            if is_spent && cursor.time().is_some() && !(cursor.is_stuck && page.records.is_empty())
            {
                break;
            }
            // The records before one that can't be decoded get a page of their own.
            if cursor.is_blocked && !page.records.is_empty() {
                break;
            }
            let most = if cursor.time().is_some() { count - page.records.len() } else { share };
            let is_first = cursor.time().is_none();
            let asked_at = Instant::now();
            let fetched = cursor.fetch(&admin, options).await?;
            let is_cold = is_first && asked_at.elapsed() >= SLOW_FETCH;
            let is_light = is_light(&fetched.batches);
            if page.must_be_light && !is_light {
                return Ok(None);
            }
            let mut moved = std::mem::take(cursor);
            let shared = Arc::clone(options);
            let scan =
                move || moved.scan(&fetched, &shared, most, room).map(|bytes| (moved, bytes));
            let scanned =
                if is_light { scan() } else { unpack(gateway, scan).await? }.map_err(damaged)?;
            (*cursor, looked_at) = (scanned.0, looked_at + scanned.1);
            page.reached = cursor.time();
            if is_cold && !std::mem::replace(&mut is_warm, true) {
                warm_up(&cursors, &admin, options).await;
            }
        }
        ranges.extend(cursors.iter().map(|cursor| (cursor.partition, cursor.rest(options))));
        page.scanned = cursors.iter().map(Cursor::passed).sum();
        Ok(Some(page))
    }

    /// The records with `between` them, inside `before` and `after`.
    pub async fn join(
        self,
        call: &Call,
        [before, between, after]: [&str; 3],
    ) -> Result<Text, Problem> {
        let records: usize =
            self.records.iter().map(|found| found.text.len() + between.len()).sum();
        let bytes = before.len() + records + after.len();
        let mut memory = self.memory.unwrap_or_else(|| call.gateway.memory.answers.reservation());
        memory.resize(bytes).await?;
        let mut text = Vec::with_capacity(bytes);
        text.extend_from_slice(before.as_bytes());
        for (number, found) in self.records.into_iter().enumerate() {
            text.extend_from_slice(if number == 0 { b"" } else { between.as_bytes() });
            text.extend(found.text);
        }
        text.extend_from_slice(after.as_bytes());
        Ok(Text { bytes: text.into(), memory: Some(memory) })
    }
}
