//! [`Cursor`]: goes through a range of one partition, in either direction, and keeps the records
//! that a request wants. A consumer would decompress far ahead; a cursor holds one batch at a time.
//! The partition's leader applies the selection; the cursor does so for batches that come whole.

use super::problem::Problem;
use bytes::Bytes;
use dlog_client::{Admin, Record, Selection, StoredBatches};
use dlog_core::Offset;
use dlog_core::batch::{BatchError, BatchHeader, OffsetRecord, Undecodable, decode_records};
use dlog_core::error::ErrorCode;
use dlog_core::limits::MIB;
use dlog_core::text::cut;
use dlog_format::records::format::{RecordJson, RecordView};
use std::collections::VecDeque;
use std::ops::Range;
use tokio::time::Instant;
use tonic::codegen::http::StatusCode;

/// Bytes of batches after which one fetch ends.
const FETCH_BYTES: usize = 2 * MIB;
/// Bytes of records after which a scan begins no further batch.
const SCAN_BYTES: usize = 16 * MIB;

/// What a request wants of each record.
#[derive(Clone, Copy, Debug, Default)]
pub enum Shape {
    #[default]
    Json,
    /// JSON with at most so many bytes of the value.
    Truncated(usize),
    /// The bytes of the value alone.
    Value,
}

/// Which records a request wants, and how.
#[derive(Debug, Default)]
pub struct ReadOptions {
    pub topic: String,
    pub selection: Selection,
    /// Whether the leaders send all records. Only then can the count of scanned records leave out
    /// the gaps of compaction and transactions.
    pub selects_here: bool,
    pub shape: Shape,
    pub newest_first: bool,
}

impl ReadOptions {
    pub fn is_search(&self) -> bool {
        !self.selection.filter.is_empty()
    }
}

/// What one fetch has read.
#[derive(Debug)]
pub struct Fetched {
    /// In the order in which they are to be scanned, each with whether it is selected already.
    pub batches: Vec<(Bytes, bool)>,
    /// These offsets have no other wanted records.
    offsets: Range<u64>,
    /// The timestamp of their last record, if the leader has tested it.
    scanned_until: Option<i64>,
}

/// A record in the wanted shape.
#[derive(Debug)]
pub struct EncodedRecord {
    offset: u64,
    /// The cursor's `scanned` before this record.
    number: u64,
    pub timestamp: i64,
    pub text: Vec<u8>,
}

#[derive(Debug, Default)]
pub struct Cursor {
    pub partition: u32,
    /// The offsets that weren't scanned yet.
    unread: Range<u64>,
    pub found: VecDeque<EncodedRecord>,
    /// The number of records that were scanned.
    scanned: u64,
    /// The timestamp at which the last scan ended.
    reached: Option<i64>,
    /// Whether that is the time of a wanted record for which there was no room.
    pub is_stuck: bool,
    /// Whether the last scan ended before a record that can't be decoded. The next one fails.
    pub is_blocked: bool,
    /// How many offsets the next fetch asks for.
    window: u64,
}

impl Cursor {
    pub fn new(partition: u32, unread: Range<u64>, window: usize) -> Cursor {
        Cursor { partition, unread, window: window as u64, ..Cursor::default() }
    }

    pub fn is_done(&self) -> bool {
        self.found.is_empty() && self.unread.is_empty()
    }

    /// The timestamp at its position; `None` before it has seen a record.
    pub fn time(&self) -> Option<i64> {
        self.found.front().map(|found| found.timestamp).or(self.reached)
    }

    /// The offsets that the next page has to go through.
    pub fn rest(&self, options: &ReadOptions) -> Range<u64> {
        match self.found.front() {
            None => self.unread.clone(),
            Some(next) if options.newest_first => self.unread.start..next.offset + 1,
            Some(next) => next.offset..self.unread.end,
        }
    }

    /// The number of records that it has gone through, apart from those in [`Cursor::rest`].
    pub fn passed(&self) -> u64 {
        self.found.front().map_or(self.scanned, |next| next.number)
    }

    /// Makes the leader load the batch with which this cursor begins. A failure shows in the real
    /// fetch.
    pub async fn warm_up(&self, admin: &Admin, options: &ReadOptions) {
        let first = if options.newest_first {
            self.unread.end.saturating_sub(self.window).max(self.unread.start)
        } else {
            self.unread.start
        };
        let _ = admin
            .read_stored_batches(
                &options.topic,
                self.partition,
                first..first + 1,
                1,
                &options.selection,
            )
            .await;
    }

    /// Reads the next batches.
    pub async fn fetch(
        &mut self,
        admin: &Admin,
        options: &ReadOptions,
    ) -> Result<Fetched, Problem> {
        let selection =
            if options.selects_here { &Selection::default() } else { &options.selection };
        loop {
            let Range { start, end } = self.unread;
            let count = self.window.clamp(1, end - start);
            let offsets =
                if options.newest_first { end - count..end } else { start..start + count };
            let begun = Instant::now();
            let topic = &options.topic;
            let mut read = admin
                .read_stored_batches(topic, self.partition, offsets.clone(), FETCH_BYTES, selection)
                .await?;
            let got = read.next.0.saturating_sub(offsets.start);
            let is_slow =
                !selection.filter.is_empty() && begun.elapsed() >= StoredBatches::SCAN_TIME / 2;
            let is_small = read.bytes() < FETCH_BYTES / 4 && !is_slow;
            self.window = if got < count { got / 2 } else { count << u32::from(is_small) };
            if options.newest_first {
                // Logs are read forwards only. If the newest records didn't fit, a shorter run
                // does.
                if got < count {
                    continue;
                }
                read.batches.reverse();
            }
            let offsets = offsets.start..read.next.0;
            let scanned_until = read.scanned_until.map(|at| at.0);
            return Ok(Fetched { batches: read.batches, offsets, scanned_until });
        }
    }

    /// Scans records until it has `count` wanted ones or `room` bytes of them. A cursor that is
    /// stuck takes its next record whatever the size. Returns the bytes that it has scanned.
    ///
    /// # Errors
    /// If a batch is damaged, or if the cursor is blocked.
    pub fn scan(
        &mut self,
        fetched: &Fetched,
        options: &ReadOptions,
        count: usize,
        mut room: usize,
    ) -> Result<usize, Unreadable> {
        let mut looked_at = 0;
        for (batch, is_selected) in &fetched.batches {
            let header = BatchHeader::decode(batch).map_err(corrupt)?;
            self.skip_to(
                options,
                if options.newest_first { header.next_offset() } else { header.base_offset }.0,
            );
            let mut records = Vec::new();
            let most = (*is_selected || !options.is_search()).then_some(count);
            let decoded = if header.is_control() {
                Ok(())
            } else {
                self.decode(batch, options, most, &mut records)
            };
            if options.newest_first {
                records.reverse();
                // The records before a bad one come after it.
                records.retain(|_| decoded.is_ok());
            }
            for OffsetRecord { offset: Offset(offset), record } in records {
                let timestamp = record.timestamp.0;
                self.reached = Some(timestamp);
                looked_at += record.value.as_ref().map_or(0, Bytes::len) + 100;
                if let Some(record) =
                    if *is_selected { Some(record) } else { options.selection.apply(record) }
                {
                    let text = shaped(options, self.partition, offset, &record);
                    self.is_stuck =
                        !self.is_stuck && (text.len() > room || self.found.len() >= count);
                    if self.is_stuck {
                        return Ok(looked_at);
                    }
                    room = room.saturating_sub(text.len());
                    self.found.push_back(EncodedRecord {
                        offset,
                        number: self.scanned,
                        timestamp,
                        text,
                    });
                }
                self.scanned += 1;
                self.pass(options, offset..offset + 1);
            }
            if let Err(error) = decoded {
                if std::mem::replace(&mut self.is_blocked, true) {
                    return Err(self.undecodable(options, &header, error));
                }
                return Ok(looked_at);
            }
            self.pass(options, header.base_offset.0..header.next_offset().0);
            if looked_at >= SCAN_BYTES {
                return Ok(looked_at);
            }
        }
        self.skip_to(
            options,
            if options.newest_first { fetched.offsets.start } else { fetched.offsets.end },
        );
        if !options.newest_first || looked_at == 0 {
            self.reached = fetched.scanned_until.or(self.reached);
        }
        Ok(looked_at)
    }

    /// Adds the unread records of a batch that a scan may need to `records`, up to the first error.
    /// `most` is how many the scan takes, if it wants every record.
    fn decode(
        &self,
        batch: &Bytes,
        options: &ReadOptions,
        most: Option<usize>,
        records: &mut Vec<OffsetRecord>,
    ) -> Result<(), BatchError> {
        let mut decoded = decode_records(batch)?;
        let skipped = if options.newest_first {
            most.map_or(0, |most| self.unread.end.saturating_sub(most as u64 + 1))
        } else {
            0
        };
        let first = self.unread.start.max(skipped).max(decoded.header().base_offset.0);
        decoded.skip_to(Offset(first))?;
        let unread = usize::try_from(self.unread.end.saturating_sub(first)).unwrap_or(usize::MAX);
        for one in decoded.take(most.map_or(unread, |most| unread.min(most + 1))) {
            records.push(one?);
        }
        Ok(())
    }

    fn undecodable(
        &self,
        options: &ReadOptions,
        header: &BatchHeader,
        error: BatchError,
    ) -> Unreadable {
        let topic = &options.topic;
        let partition = self.partition;
        let next = header.next_offset();
        let (offset, way) = if options.newest_first {
            (self.unread.end.min(next.0) - 1, format!("to={}", header.base_offset))
        } else {
            (self.unread.start, format!("from={next}"))
        };
        let record = Undecodable { offset: Offset(offset), next, error };
        let text =
            format!("{topic}/{partition}: {record}. Go on with `partition={partition}&{way}`");
        Unreadable(ErrorCode::InvalidBatch, text)
    }

    /// Moves to this offset, past gaps and the records that the leader has left out.
    fn skip_to(&mut self, options: &ReadOptions, offset: u64) {
        let before = self.unread.end - self.unread.start;
        self.pass(options, offset..offset);
        if !options.selects_here && !options.selection.is_everything() {
            self.scanned += before - (self.unread.end - self.unread.start);
        }
    }

    fn pass(&mut self, options: &ReadOptions, done: Range<u64>) {
        let Range { start, end } = self.unread;
        self.unread = if options.newest_first {
            start..done.start.clamp(start, end)
        } else {
            done.end.clamp(start, end)..end
        };
    }
}

/// Why a batch can't be read.
#[derive(Debug)]
pub struct Unreadable(ErrorCode, String);

fn corrupt(error: BatchError) -> Unreadable {
    Unreadable(ErrorCode::CorruptData, format!("a batch can't be read: {error}"))
}

/// The status is 500 whatever the code, since the request is not at fault.
pub fn damaged(Unreadable(code, text): Unreadable) -> Problem {
    Problem::new(StatusCode::INTERNAL_SERVER_ERROR, code, text)
}

fn shaped(options: &ReadOptions, partition: u32, offset: u64, record: &Record) -> Vec<u8> {
    let value = match options.shape {
        Shape::Value => return record.value.as_deref().unwrap_or_default().to_vec(),
        Shape::Json => record.value.clone(),
        Shape::Truncated(most) => record.value.as_ref().map(|value| cut(value, most)),
    };
    let view = RecordView {
        topic: &options.topic,
        partition,
        offset,
        timestamp_ms: record.timestamp.0,
        key: record.key.as_ref(),
        value: value.as_ref(),
        headers: &record.headers,
        schemas: Default::default(),
    };
    let value_bytes = options.selection.value_bytes(record);
    let json = if options.selection.omits_values {
        RecordJson::without_value(&view, value_bytes)
    } else {
        RecordJson::new(
            &view,
            if matches!(options.shape, Shape::Truncated(_)) { value_bytes } else { None },
        )
    };
    let mut text = serde_json::to_vec(&json).expect("all keys are strings");
    text.shrink_to_fit();
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::Filter;
    use dlog_core::filter::scan::Scan;
    use dlog_core::{BatchBuilder, Codec, Term, TimestampMs, batch};
    use proptest::prelude::*;

    fn batch_of(offsets: Range<u64>) -> Bytes {
        let mut builder = BatchBuilder::new(Codec::Lz4);
        for offset in offsets.clone() {
            builder.push(&Record::new(TimestampMs(1), offset.to_string())).expect("small");
        }
        batch::stamp(&builder.build().expect("a batch"), Offset(offsets.start), Term(1), None)
    }

    proptest! {
        #[test]
        fn every_wanted_record_comes_once_whatever_the_room(
            (start, length) in (0..20u64, 0..20u64),
            (count, room) in (1..12usize, 0..30usize),
            (newest_first, is_search, has_gaps, is_selected) in any::<(bool, bool, bool, bool)>(),
        ) {
            let selection = Selection::new(Filter::parse(is_search.then_some("value*=1")).expect("a filter"));
            let (selects_here, topic) = (!is_selected, String::new());
            let options = ReadOptions { selection, selects_here, shape: Shape::Value, newest_first, topic };
            let mut batches = [0..7, 7..8, 8..9, 9..14, 14..17, 17..30, 30..40].map(batch_of).to_vec();
            let mut wanted: Vec<u64> = (start..start + length).collect();
            for (at, gap) in [(4, 14..17), (2, 8..9)].into_iter().filter(|_| has_gaps) {
                batches.remove(at);
                wanted.retain(|offset| !gap.contains(offset));
            }
            let existing = if is_selected && is_search { length } else { wanted.len() as u64 };
            if is_selected {
                let scan = Scan { selection: &options.selection, stop_at: None, bytes_max: MIB, decompressed_max: MIB };
                batches = scan.run(&batches, Offset(0)).expect("intact").batches;
            }
            wanted.retain(|offset| !is_search || offset.to_string().contains('1'));
            if newest_first {
                batches.reverse();
                wanted.reverse();
            }
            let batches = batches.into_iter().map(|batch| (batch, is_selected)).collect();
            let fetched = Fetched { batches, offsets: 0..40, scanned_until: None };
            let (mut cursor, mut seen) = (Cursor::new(0, start..start + length, 1), Vec::new());
            while !cursor.is_done() {
                cursor.scan(&fetched, &options, count, room).expect("intact");
                prop_assert!(cursor.found.len() <= count);
                seen.extend(cursor.found.drain(..).map(|found| found.offset));
            }
            prop_assert_eq!((seen, cursor.passed()), (wanted, existing));
        }
    }

    #[test]
    fn cut_text_stays_text() {
        assert_eq!([0, 2, 3, 9].map(|most| cut(&"aäb".into(), most)), ["", "a", "aä", "aäb"]);
        assert_eq!(cut(&Bytes::from_static(b"\xff\xc3\xa4"), 2), b"\xff\xc3"[..]);
    }
}
