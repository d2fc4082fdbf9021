//! Reads the time stamps of a stored batch's records, without holding the records in memory.

use crate::batch::{BATCH_HEADER_BYTES, BatchHeader, TimestampType};
use crate::limits::STORED_DECOMPRESSED_BYTES_MAX;
use crate::varint::{self, VARLONG_BYTES_MAX};
use crate::{Offset, TimestampMs};
use std::io::{self, Read};

/// The offset and time stamp of each record of `batch`, whose header is `header`. Ends early at a
/// record whose time stamp can't be read.
pub fn timestamps<'a>(
    header: &BatchHeader,
    batch: &'a [u8],
) -> impl Iterator<Item = (Offset, TimestampMs)> + use<'a> {
    let header = *header;
    let is_append_time = header.timestamp_type() == TimestampType::Append;
    let body = if is_append_time { None } else { batch.get(BATCH_HEADER_BYTES..) };
    let mut records =
        body.and_then(|body| header.codec().reader(body, STORED_DECOMPRESSED_BYTES_MAX).ok());
    let times = (0..header.record_count).map_while(move |number| {
        let time = if is_append_time {
            header.max_timestamp
        } else {
            TimestampMs(header.base_timestamp.0.checked_add(next_delta(records.as_mut()?)?)?)
        };
        Some((header.base_offset.plus(u64::from(number)), time))
    });
    times.fuse()
}

/// The greatest time stamp of a batch. It is the header's, if that has one, and otherwise that of
/// the readable records. Without any it is the base time stamp.
pub fn greatest_timestamp(header: &BatchHeader, batch: &[u8]) -> TimestampMs {
    let of_records = || timestamps(header, batch).map(|(_, time)| time).max();
    header.greatest_timestamp().or_else(of_records).unwrap_or(header.base_timestamp)
}

/// Reads past one record, and returns its time stamp delta.
fn next_delta(records: &mut impl Read) -> Option<i64> {
    let length = u64::try_from(read_varlong(records)?).ok()?;
    let mut record = records.take(length);
    let mut attributes = [0];
    record.read_exact(&mut attributes).ok()?;
    let delta = read_varlong(&mut record)?;
    io::copy(&mut record, &mut io::sink()).ok()?;
    (record.limit() == 0).then_some(delta)
}

fn read_varlong(input: &mut impl Read) -> Option<i64> {
    let mut bytes = [0; VARLONG_BYTES_MAX];
    for byte in &mut bytes {
        input.read_exact(std::slice::from_mut(byte)).ok()?;
        if *byte < 0x80 {
            break;
        }
    }
    varint::read_i64(&bytes, &mut 0).ok()
}
