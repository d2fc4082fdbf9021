//! Covers the gaps in an answer with fillers, for clients that take a gap for damage.

use bytes::Bytes;
use dlog_core::{BatchHeader, Offset};
use dlog_memory::Reservation;
use dlog_protocol::gaps::fillers;
use dlog_storage::BatchRead;

/// Makes a read that began at `from` cover each of its offsets. With the fillers it has at most
/// `bytes_max` bytes, and no more than `memory` can grow to, so it may end earlier than before. Its
/// first batch or filler always stays.
pub fn fill(
    read: BatchRead,
    from: Offset,
    bytes_max: usize,
    memory: &mut Reservation,
) -> BatchRead {
    let held = memory.bytes();
    memory.grow_if_spare(bytes_max);
    let room = bytes_max.min(memory.bytes());
    let mut batches = Vec::new();
    let mut next = from;
    let mut bytes = 0;
    for (batch, end) in covered(&read, from) {
        if bytes > 0 && bytes + batch.len() > room {
            break;
        }
        (next, bytes) = (end, bytes + batch.len());
        batches.push(batch);
    }
    // The batches that were left out may share a buffer with the others.
    memory.shrink_to(bytes.max(held));
    BatchRead { batches, next, ..read }
}

/// The batches of a read and the fillers around them, each with the offset after it.
fn covered(read: &BatchRead, from: Offset) -> impl Iterator<Item = (Bytes, Offset)> {
    let places =
        read.batches.iter().map_while(|batch| Some((BatchHeader::decode(batch).ok()?, batch)));
    let places =
        places.map(|(header, batch)| (header.base_offset..header.next_offset(), Some(batch)));
    // A read may end inside a gap: at a stream's `until`, or after hidden batches.
    let mut next = from;
    places.chain([(read.next..read.next, None)]).flat_map(move |(offsets, batch)| {
        let gap = std::mem::replace(&mut next, offsets.end)..offsets.start;
        fillers(gap).chain(batch.map(|batch| (batch.clone(), offsets.end)))
    })
}
