//! [`Page`]: records of several partitions, merged by their time stamps. Within a partition the
//! order never changes, even if its time stamps go back.

use super::answer::PART_BYTES;
use super::cursor::{Cursor, Found, Wish, damaged};
use super::problem::Problem;
use super::routes::Call;
use super::{PAGES_BYTES_MAX, TIMEOUT};
use bytes::Bytes;
use dlog_core::limits::MIB;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Instant;

/// The most bytes of a page, unless its only record is larger.
const BYTES_MAX: usize = 8 * MIB;
/// The most partitions that one page merges.
pub const PARTITIONS_MAX: usize = 100;
/// The time after which a search returns what it has found.
const SEARCH_TIME: Duration = Duration::from_secs(2);
/// The bytes of records after which it returns as well.
const SEARCH_BYTES: usize = 64 * MIB;

/// The offsets of each partition that are still to be read.
pub type Ranges = BTreeMap<u32, Range<u64>>;

/// The number of records in these ranges.
pub fn left(ranges: &Ranges) -> u64 {
    ranges.values().map(|range| range.end - range.start).sum()
}

#[derive(Default)]
pub struct Page {
    pub records: Vec<Found>,
    /// The time stamp up to which all partitions were looked at.
    pub reached: Option<i64>,
    /// Held until the page has room among those that are sent.
    places: Vec<OwnedSemaphorePermit>,
}

async fn wait_for(all: &Arc<Semaphore>, count: usize, what: &str) -> Result<OwnedSemaphorePermit, Problem> {
    let taken = tokio::time::timeout(TIMEOUT, Arc::clone(all).acquire_many_owned(count as u32)).await;
    taken.ok().and_then(Result::ok).ok_or_else(|| Problem::busy(what))
}

impl Page {
    /// Reads up to `count` records, and takes what it has gone through out of `ranges`. After an
    /// error, `ranges` are as before.
    pub async fn read(call: &Call, wish: &Arc<Wish>, ranges: &mut Ranges, count: usize) -> Result<Page, Problem> {
        let (gateway, admin, mut page) = (&call.gateway, call.admin(), Page::default());
        let mut open: Vec<_> = ranges.iter().filter(|(_, range)| !range.is_empty()).collect();
        if open.is_empty() {
            return Ok(page);
        }
        // Of too many partitions, those with the most records go first, so each gets its turn.
        open.sort_by_key(|(_, range)| Reverse(range.end - range.start));
        open.truncate(PARTITIONS_MAX);
        let (share, room) = (count.min(2 * count / open.len() + 1), BYTES_MAX / open.len());
        let window = if wish.filter.is_some() { 256 } else { share };
        let mut cursors: Vec<_> = open.into_iter().map(|(at, range)| Cursor::new(*at, range.clone(), window)).collect();
        if wish.filter.is_some() {
            page.places.push(wait_for(&gateway.searches, 1, "searches").await?);
        }
        page.places.push(wait_for(&gateway.readers, 1, "readers").await?);
        let (begun, mut bytes, mut looked_at) = (Instant::now(), 0, 0);
        let turn =
            |cursor: &&mut Cursor| (cursor.time().map(|ms| if wish.newest_first { !ms } else { ms }), cursor.partition);
        while page.records.len() < count {
            let Some(cursor) = cursors.iter_mut().filter(|cursor| !cursor.is_done()).min_by_key(turn) else { break };
            page.reached = cursor.time();
            if let Some(next) = cursor.found.front() {
                bytes += next.text.len();
                if bytes > BYTES_MAX && !page.records.is_empty() {
                    break;
                }
                page.records.extend(cursor.found.pop_front());
                continue;
            }
            let is_spent = match wish.filter {
                Some(_) => looked_at >= SEARCH_BYTES || begun.elapsed() >= SEARCH_TIME,
                None => begun.elapsed() >= TIMEOUT || bytes >= BYTES_MAX - BYTES_MAX / 8,
            };
            // A page that ended before it got anywhere would be asked for again and again.
            if is_spent && cursor.time().is_some() && !(cursor.is_stuck && page.records.is_empty()) {
                break;
            }
            // The records before one that can't be decoded get a page of their own.
            if cursor.is_blocked && !page.records.is_empty() {
                break;
            }
            let most = if cursor.time().is_some() { count - page.records.len() } else { share };
            let batches = cursor.fetch(&admin, wish).await?;
            let place = wait_for(&gateway.unpackers, 1, "readers").await?;
            let (mut moved, wish) = (std::mem::take(cursor), Arc::clone(wish));
            let scan = tokio::task::spawn_blocking(move || {
                let _place = place;
                moved.scan(&batches, &wish, most, room).map(|bytes| (moved, bytes))
            });
            let scanned = scan.await.map_err(|_| Problem::unavailable("the node stops"))?.map_err(damaged)?;
            (*cursor, looked_at) = (scanned.0, looked_at + scanned.1);
            page.reached = cursor.time();
        }
        ranges.extend(cursors.iter().map(|cursor| (cursor.partition, cursor.rest(wish))));
        Ok(page)
    }

    /// The records with `between` them, inside `before` and `after`. The bytes count against
    /// [`PAGES_BYTES_MAX`] until they are dropped.
    pub async fn join(self, call: &Call, [before, between, after]: [&str; 3]) -> Result<Bytes, Problem> {
        struct Counted {
            text: Vec<u8>,
            _room: OwnedSemaphorePermit,
        }
        impl AsRef<[u8]> for Counted {
            fn as_ref(&self) -> &[u8] {
                &self.text
            }
        }
        let bytes: usize = self.records.iter().map(|found| found.text.len() + between.len()).sum();
        // Small pages never wait behind large ones.
        let counted = if bytes > PART_BYTES { bytes.min(PAGES_BYTES_MAX) } else { 0 };
        let _room = wait_for(&call.gateway.pages, counted, "bytes in answers").await?;
        let mut text = Vec::with_capacity(before.len() + bytes + after.len());
        text.extend_from_slice(before.as_bytes());
        for (number, found) in self.records.into_iter().enumerate() {
            text.extend_from_slice(if number == 0 { b"" } else { between.as_bytes() });
            text.extend(found.text);
        }
        text.extend_from_slice(after.as_bytes());
        Ok(Bytes::from_owner(Counted { text, _room }))
    }
}
