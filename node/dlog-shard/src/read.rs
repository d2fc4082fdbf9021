//! The decisions of a read: whether memory, the disk or the object store has it, and what a reader
//! gets of its batches. Markers are always *hidden*. So are aborted batches, unless the reader
//! wants them.

use crate::tail::{InTail, Tail};
use bytes::Bytes;
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::{Abort, AbortIndex};
use dlog_core::{BatchHeader, Offset};
use dlog_storage::{BatchRead, Disk, LogReader, StorageError};
use std::collections::BTreeMap;
use std::ops::Range;

/// The result of a read of a replica's segments.
#[derive(Debug)]
pub enum Local {
    /// There are none while the segments lack something that the read needs.
    Batches(BatchRead),
    /// The log begins at this later offset.
    BeforeStart(Offset),
    /// The segment is dropped or damaged, and the object store has the first batch.
    InStore(StorageError),
}

/// Reads at least one batch of a range, and at most about `bytes_max` bytes. With an index, it also
/// finds their aborts; the range must then end at a stable offset that was taken before the index.
///
/// # Errors
/// If the first batch can't be read, and isn't tiered.
pub fn from_replica<D: Disk>(
    (segments, tail): (&LogReader<D>, &Tail),
    range: Range<Offset>,
    bytes_max: usize,
    aborts: Option<&AbortIndex>,
) -> Result<Local, StorageError> {
    let written_end = match tail.read(range.clone(), bytes_max) {
        InTail::Batches(_) if range.start < segments.log_start() => range.start,
        InTail::Batches(read) => {
            return with_aborts(read, range.start, segments, aborts).map(Local::Batches);
        }
        InTail::InSegments(_) if mutants::is(Mutant::SegmentsPastTail) => range.end,
        InTail::InSegments(end) => end,
    };
    let mut local = from_segments(segments, range.start..written_end, bytes_max, aborts)?;
    if let Local::Batches(read) = &mut local
        && read.next == written_end
        && read.next < range.end
        && let Some(room) = bytes_max.checked_sub(read.bytes())
        && let InTail::Batches(more) = tail.read(read.next..range.end, room)
        && more.bytes() <= room
        && let Ok(more) = with_aborts(more, read.next, segments, aborts)
    {
        read.batches.extend(more.batches);
        read.aborts.extend(more.aborts);
        read.aborts.sort_unstable_by_key(|abort| (abort.first, abort.marker));
        read.aborts.dedup();
        read.next = more.next;
    }
    Ok(local)
}

/// Adds the aborts to a read of the tail. It becomes empty if their list isn't in a segment yet.
fn with_aborts<D: Disk>(
    read: BatchRead,
    from: Offset,
    segments: &LogReader<D>,
    index: Option<&AbortIndex>,
) -> Result<BatchRead, StorageError> {
    let Some(index) = index else { return Ok(read) };
    if !has_transactions(&read) {
        return Ok(read);
    }
    let aborts = segments.aborts_of(index, &(from..read.next))?;
    Ok(aborts.map_or_else(|| BatchRead::none(from), |aborts| BatchRead { aborts, ..read }))
}

fn has_transactions(read: &BatchRead) -> bool {
    read.batches
        .iter()
        .any(|batch| BatchHeader::decode(batch).is_ok_and(|header| header.is_transactional()))
}

fn from_segments<D: Disk>(
    segments: &LogReader<D>,
    Range { start, end }: Range<Offset>,
    bytes_max: usize,
    aborts: Option<&AbortIndex>,
) -> Result<Local, StorageError> {
    let read = match aborts {
        Some(aborts) => segments.read_with_aborts(start, end, bytes_max, aborts),
        None => segments.read_batches(start, end, bytes_max),
    };
    match read {
        Ok(read) => Ok(Local::Batches(read)),
        Err(StorageError::OutOfRange { log_start, .. }) if start < log_start => {
            Ok(Local::BeforeStart(log_start))
        }
        Err(StorageError::OutOfRange { .. }) => Ok(Local::Batches(BatchRead::none(start))),
        Err(error) if start < segments.tier().end.next_offset => Ok(Local::InStore(error)),
        Err(error) => Err(error),
    }
}

/// The same read of an object's batches, each with the offset after it. A committed reader passes
/// the object's aborts.
pub fn from_object(
    batches: impl Iterator<Item = (Bytes, Offset)>,
    range: Range<Offset>,
    bytes_max: usize,
    aborts: &[Abort],
) -> BatchRead {
    let mut read = BatchRead::none(range.start);
    let mut bytes = 0;
    for (batch, next) in batches.skip_while(|(_, next)| *next <= range.start) {
        if next > range.end || (bytes > 0 && bytes + batch.len() > bytes_max) {
            break;
        }
        (bytes, read.next) = (bytes + batch.len(), next);
        read.batches.push(batch);
    }
    if !aborts.is_empty() && has_transactions(&read) {
        read.aborts = aborts
            .iter()
            .copied()
            .filter(|abort| abort.overlaps(&(range.start..read.next)))
            .collect();
    }
    read
}

/// Drops the batches that begin at or after `until`. If that offset is in a gap, the read ends
/// there.
pub fn trim(mut read: BatchRead, until: Option<Offset>) -> BatchRead {
    let Some(until) = until.filter(|until| read.next > *until) else { return read };
    let header = |batch: &Bytes| BatchHeader::decode(batch).ok();
    while read
        .batches
        .pop_if(|last| header(last).is_some_and(|last| last.base_offset >= until))
        .is_some()
    {}
    read.next =
        read.batches.last().and_then(header).map_or(until, |last| last.next_offset().max(until));
    read
}

/// Removes markers, and the batches of the read's aborts. The read still ends at the same offset.
pub fn drop_hidden(read: &mut BatchRead) {
    let mut aborts = read.aborts.iter().peekable();
    let mut latest = BTreeMap::new();
    read.batches.retain(|batch| {
        let Ok(header) = BatchHeader::decode(batch) else { return true };
        // A producer's transactions don't overlap, so only its latest one can have this batch.
        while let Some(abort) = aborts.next_if(|abort| abort.first <= header.base_offset) {
            latest.insert(abort.producer.0, abort);
        }
        let is_aborted = latest.get(&header.producer_id).is_some_and(|abort| abort.covers(&header));
        !header.is_control() && (!is_aborted || mutants::is(Mutant::AbortedShown))
    });
}

/// Removes the batches of the transactions that were open at a cut, whatever has become of them.
/// `open` has the first offset of each, by its producer.
pub fn drop_open(read: &mut BatchRead, open: &BTreeMap<i64, Offset>) {
    let is_open = |header: BatchHeader| {
        header.is_transactional()
            && open.get(&header.producer_id).is_some_and(|first| header.base_offset >= *first)
    };
    read.batches.retain(|batch| !BatchHeader::decode(batch).is_ok_and(is_open));
}

/// The offsets within `range` of each batch that isn't hidden.
pub fn visible_offsets(mut read: BatchRead, range: &Range<Offset>) -> Vec<Range<Offset>> {
    drop_hidden(&mut read);
    let headers = read.batches.iter().filter_map(|batch| BatchHeader::decode(batch).ok());
    let inside = headers
        .map(|header| header.base_offset.max(range.start)..header.next_offset().min(range.end));
    inside.filter(|offsets| !offsets.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::transaction::{Marker, ProducerEpoch};
    use dlog_core::{BatchBuilder, Codec, ProducerId, Record, Term, TimestampMs, batch};

    /// Two records of a transaction; with `None`, plain ones of producer 1.
    fn records(producer: Option<i64>) -> Bytes {
        let mut builder =
            BatchBuilder::new(Codec::None).producer(ProducerId(producer.unwrap_or(1)), 0, 0);
        builder.set_transactional(producer.is_some());
        (0..2).for_each(|_| builder.push(&Record::new(TimestampMs(1), "v")).expect("fits"));
        builder.build().expect("a batch")
    }

    fn marker(id: i64, commits: bool) -> Bytes {
        Marker { producer: ProducerEpoch { id: ProducerId(id), epoch: 0 }, number: 1, commits }
            .batch(TimestampMs(1))
    }

    #[test]
    fn only_markers_and_the_batches_of_aborts_are_hidden() {
        let log = [
            (0, records(Some(1))),
            (2, records(Some(2))),
            (4, records(Some(1))),
            (6, marker(1, false)),
            (7, records(Some(1))),
            (9, marker(2, true)),
            (10, marker(1, true)),
            (11, records(None)),
            (13, records(Some(1))),
            (15, records(Some(2))),
        ];
        let abort = |id, first, marker| Abort {
            producer: ProducerId(id),
            first: Offset(first),
            marker: Offset(marker),
        };
        let visible = |skipped: usize, aborts: &[Abort], range: Range<u64>| {
            let batches = log[skipped..]
                .iter()
                .map(|(at, bytes)| batch::stamp(bytes, Offset(*at), Term(1), None));
            let (batches, aborts) = (batches.collect(), aborts.to_vec());
            let read = BatchRead { batches, next: Offset(17), from_cache: false, aborts };
            let offsets = visible_offsets(read, &(Offset(range.start)..Offset(range.end)));
            Vec::from_iter(offsets.into_iter().flat_map(|offsets| offsets.start.0..offsets.end.0))
        };
        let aborts = [abort(1, 0, 6), abort(1, 13, 30)];
        assert_eq!(visible(0, &aborts, 0..17), [2, 3, 7, 8, 11, 12, 15, 16]);
        assert_eq!(visible(2, &aborts, 5..12), [7, 8, 11], "the abort began before the read");
        assert_eq!(visible(0, &[], 1..14), [1, 2, 3, 4, 5, 7, 8, 11, 12, 13]);
    }
}
