//! Reads exactly the records of some offsets, for the workers of a queue.
//!
//! Workers take few records at a time, often of one large batch. So the last batches that were
//! split stay in memory for a moment.

use super::filtering::in_lane;
use super::{Answer, PartitionReader, Read, Wait, drop_hidden};
use crate::base::errors::no_memory;
use bytes::Bytes;
use dlog_core::batch_runs::SplitBatch;
use dlog_core::error::ErrorDetail;
use dlog_core::filter::scan::Unscannable;
use dlog_core::limits::{KIB, MIB};
use dlog_core::{BatchHeader, Codec, LogId, Offset};
use dlog_memory::{Memory, Reservation};
use dlog_storage::BatchRead;
use std::collections::{BTreeMap, VecDeque};
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::time::Instant;

const KEPT_FOR: Duration = Duration::from_secs(1);
/// Takes of one step read in any order, so they alternate where one batch ends.
const KEPT_MAX: usize = 2;
/// A larger batch, and any compressed one, is split on another thread.
const SPLIT_HERE_BYTES_MAX: usize = 64 * KIB;
/// How long one call follows a stretch of offsets without records.
const GAP_FOLLOWED_FOR: Duration = Duration::from_millis(200);

/// What some offsets hold.
#[derive(Debug)]
pub struct Piece {
    pub offsets: Range<Offset>,
    pub content: Content,
}

#[derive(Debug)]
pub enum Content {
    /// A batch of exactly these offsets.
    Batch(Bytes),
    /// Markers, and aborted or removed records. The piece may end after the wanted offsets.
    Nothing,
    /// They are below the log start, where the piece ends.
    Deleted,
    /// An earlier version has stored a batch that can't be split.
    Undecodable,
}

/// The offsets to read, and how.
pub struct Wanted {
    pub offsets: Range<Offset>,
    /// A first record may be larger.
    pub bytes_max: usize,
    /// Whether the batches must be uncompressed.
    pub is_plain: bool,
}

/// The recent reads of logs, with either isolation.
#[derive(Clone, Default)]
pub struct Splits(Arc<Mutex<BTreeMap<(LogId, bool), Slot>>>);

/// Locked during a read, so that those who wait find its batch.
type Slot = Arc<tokio::sync::Mutex<Recent>>;

#[derive(Default)]
struct Recent {
    split: VecDeque<(SplitBatch, Reservation)>,
    /// By the last read. It says how much the next should read.
    bytes_per_offset: usize,
    is_cached: bool,
    is_used: bool,
}

impl Splits {
    fn slot(&self, key: (LogId, bool)) -> Slot {
        let new = || {
            let slot = Slot::default();
            tokio::spawn(self.clone().forget_when_idle(key, Arc::clone(&slot)));
            slot
        };
        Arc::clone(self.0.lock().expect("no holder panics").entry(key).or_insert_with(new))
    }

    async fn forget_when_idle(self, key: (LogId, bool), slot: Slot) {
        tokio::time::sleep(KEPT_FOR).await;
        while std::mem::take(&mut slot.lock().await.is_used) {
            tokio::time::sleep(KEPT_FOR).await;
        }
        self.0.lock().expect("no holder panics").remove(&key);
    }
}

impl Piece {
    fn batch((header, batch): (BatchHeader, Bytes)) -> Piece {
        Piece { offsets: header.base_offset..header.next_offset(), content: Content::Batch(batch) }
    }

    pub fn bytes(&self) -> usize {
        if let Content::Batch(batch) = &self.content { batch.len() } else { 0 }
    }
}

impl PartitionReader {
    /// The first consecutive pieces of the wanted offsets; at least one. It waits as long as the
    /// object store takes, or until this replica has the offsets.
    ///
    /// # Errors
    /// If the log can't be read, or memory is short.
    pub async fn pieces(
        &self,
        splits: &Splits,
        memory: &Memory,
        wanted: &Wanted,
    ) -> Result<Vec<Piece>, ErrorDetail> {
        let slot =
            splits.slot((self.replica.log, self.isolation == dlog_protocol::Isolation::Committed));
        let Range { start, end } = wanted.offsets;
        let mut at = start;
        let mut least_bytes = 1;
        let began = Instant::now();
        loop {
            let mut recent = slot.lock().await;
            recent.is_used = true;
            if at == start
                && start >= self.replica.log_start()
                && let Some(run) = recent
                    .split
                    .iter()
                    .find_map(|(split, _)| split.plain_run(start..end, wanted.bytes_max))
            {
                return Ok(vec![Piece::batch(run)]);
            }
            let bound = self.bound(&self.replica.progress());
            let expected =
                (end.0.saturating_sub(at.0) as usize).saturating_mul(recent.bytes_per_offset);
            let mut answer = Answer::new(memory, recent.is_cached);
            let read = if at < bound {
                answer
                    .read(self, at..bound, expected.min(wanted.bytes_max).max(least_bytes))
                    .await?
            } else {
                Some(Read::Wait(Wait::Segment))
            };
            recent.is_cached = answer.is_cached;
            let mut read = match read.ok_or_else(no_memory)? {
                Read::Batches(read) => read,
                _ if at > start => {
                    return Ok(vec![Piece { offsets: start..at, content: Content::Nothing }]);
                }
                Read::BeforeStart(first) => {
                    return Ok(vec![Piece { offsets: start..first, content: Content::Deleted }]);
                }
                Read::Wait(wait) => {
                    drop(recent);
                    wait.over().await;
                    continue;
                }
            };
            let first =
                BatchHeader::decode(&read.batches[0]).map_or(at, |header| header.base_offset);
            recent.bytes_per_offset =
                read.bytes().div_ceil(read.next.0.saturating_sub(first.0).max(1) as usize);
            least_bytes = (2 * read.bytes()).min(MIB);
            drop_hidden(&mut read);
            if !read.batches.is_empty() || began.elapsed() >= GAP_FOLLOWED_FOR {
                return recent.cut(read, memory, wanted).await;
            }
            at = read.next;
        }
    }
}

impl Recent {
    async fn cut(
        &mut self,
        read: BatchRead,
        memory: &Memory,
        wanted: &Wanted,
    ) -> Result<Vec<Piece>, ErrorDetail> {
        let Range { start: mut at, end } = wanted.offsets;
        let mut pieces = Vec::new();
        let mut room = wanted.bytes_max;
        for batch in read.batches {
            let Ok(header) = BatchHeader::decode(&batch) else { continue };
            if at < header.base_offset {
                pieces.push(Piece { offsets: at..header.base_offset, content: Content::Nothing });
                at = header.base_offset;
            }
            if at >= end {
                return Ok(pieces);
            }
            let is_whole =
                at == header.base_offset && header.next_offset() <= end && batch.len() <= room;
            let piece = if is_whole && (header.codec() == Codec::None || !wanted.is_plain) {
                Piece::batch((header, batch))
            } else {
                self.split(&header, batch, at..end, room, memory).await?
            };
            at = piece.offsets.end;
            room = room.saturating_sub(piece.bytes());
            pieces.push(piece);
            if at < header.next_offset() || at >= end || room == 0 {
                return Ok(pieces);
            }
        }
        pieces.extend(
            (at < read.next).then_some(Piece { offsets: at..read.next, content: Content::Nothing }),
        );
        Ok(pieces)
    }

    async fn split(
        &mut self,
        header: &BatchHeader,
        batch: Bytes,
        offsets: Range<Offset>,
        bytes_max: usize,
        memory: &Memory,
    ) -> Result<Piece, ErrorDetail> {
        let split = if header.codec() == Codec::None && batch.len() <= SPLIT_HERE_BYTES_MAX {
            SplitBatch::parse_within(&batch, 0).ok()
        } else {
            in_lane(move |max| SplitBatch::parse_within(&batch, max).map_err(Unscannable::from))
                .await?
        };
        let Some((run, split)) =
            split.and_then(|split| Some((split.plain_run(offsets.clone(), bytes_max)?, split)))
        else {
            let offsets = offsets.start..offsets.end.min(header.next_offset());
            return Ok(Piece { offsets, content: Content::Undecodable });
        };
        if run.0.record_count < header.record_count {
            self.split.truncate(KEPT_MAX - 1);
            let mut reservation = memory.answers.reservation();
            reservation.grow_if_spare(split.memory_bytes());
            if reservation.bytes() >= split.memory_bytes() {
                self.split.push_front((split, reservation));
            }
        }
        Ok(Piece::batch(run))
    }
}
