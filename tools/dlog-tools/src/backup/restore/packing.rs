//! [`Repacker`]: prepares a partition's batches for sending. Large ones are sent unchanged. Small
//! ones are joined, since each batch that is sent waits for a sync. A batch whose records are
//! malformed or above a limit can't be built again, so it is sent unchanged too. No batch is
//! part of a transaction afterwards.

use crate::backup::archive::batches::{BatchReader, Extent};
use anyhow::Context;
use bytes::Bytes;
use dlog_core::batch::{
    self, BATCH_HEADER_BYTES, BatchHeader, TimestampType, check_records, decode_records,
};
use dlog_core::limits::STANDARD_BATCH_BYTES_MAX;
use dlog_core::{BatchBuilder, Codec, Record};
use std::collections::VecDeque;
use std::path::Path;

/// Batches of at least this size are sent unchanged.
const LARGE_BYTES: usize = 64 << 10;
/// Small batches are joined up to this many bytes, before compression.
const PACKED_BYTES: usize = 512 << 10;

/// A batch whose offset and producer are not yet assigned.
#[derive(Clone, Debug)]
pub struct Packed {
    pub bytes: Bytes,
    pub records: u32,
}

pub struct Repacker {
    batches: BatchReader,
    /// The number of the first record that is wanted, counted from 0.
    from: u64,
    open: Option<(Codec, BatchBuilder)>,
    ready: VecDeque<Packed>,
    /// An error, which is returned after the intact batches before it.
    failed: Option<anyhow::Error>,
}

impl Repacker {
    /// Starts at the record with the number `from`.
    ///
    /// # Errors
    /// As [`BatchReader::open`].
    pub fn open(path: &Path, has: Extent, from: u64) -> anyhow::Result<Repacker> {
        let mut batches = BatchReader::open(path, Extent::empty(has.partition), has.bytes)?;
        batches.skip_to(from)?;
        Ok(Repacker { batches, from, open: None, ready: VecDeque::new(), failed: None })
    }

    /// The next batch. Nothing follows an error.
    ///
    /// # Errors
    /// As [`BatchReader::next`], after all intact batches were returned.
    pub fn next(&mut self) -> anyhow::Result<Option<Packed>> {
        while self.ready.is_empty() {
            if let Some(error) = self.failed.take() {
                return Err(error);
            }
            match self.batches.next() {
                Ok(Some((header, bytes))) => self.take(&header, bytes)?,
                Ok(None) => {
                    self.close()?;
                    break;
                }
                Err(error) => {
                    self.close()?;
                    self.failed = Some(error);
                }
            }
        }
        Ok(self.ready.pop_front())
    }

    fn take(&mut self, header: &BatchHeader, bytes: Bytes) -> anyhow::Result<()> {
        let first = self.batches.passed().records - u64::from(header.record_count);
        let is_large =
            bytes.len() >= LARGE_BYTES && header.timestamp_type() == TimestampType::Create;
        if first >= self.from
            && (is_large
                || check_records(
                    header,
                    &bytes,
                    dlog_core::SizeClass::Standard,
                    STANDARD_BATCH_BYTES_MAX - BATCH_HEADER_BYTES,
                )
                .is_err())
        {
            self.close()?;
            self.ready.push_back(Packed {
                bytes: without_transaction(*header, bytes),
                records: header.record_count,
            });
            return Ok(());
        }
        let records = decode_records(&bytes).context("a batch can't be read")?;
        for found in records.skip(usize::try_from(self.from.saturating_sub(first))?) {
            self.push(header.codec(), &found.context("a batch can't be read")?.record)?;
        }
        Ok(())
    }

    fn push(&mut self, codec: Codec, record: &Record) -> anyhow::Result<()> {
        if let Some((before, builder)) = &mut self.open {
            // A batch that compression doesn't make smaller is uncompressed, even among compressed
            // ones.
            let same = codec == *before || codec == Codec::None;
            let fits = same && builder.estimated_bytes_with(record) <= PACKED_BYTES;
            if fits && builder.push(record).is_ok() {
                return Ok(());
            }
            self.close()?;
        }
        let mut builder = BatchBuilder::new(codec);
        builder.push(record).context("a record is too large for a new batch")?;
        self.open = Some((codec, builder));
        Ok(())
    }

    fn close(&mut self) -> anyhow::Result<()> {
        if let Some((_, builder)) = self.open.take() {
            let records = builder.record_count();
            self.ready.push_back(Packed {
                bytes: builder.build().context("can't build a batch")?,
                records,
            });
        }
        Ok(())
    }
}

fn without_transaction(mut header: BatchHeader, bytes: Bytes) -> Bytes {
    if !std::mem::take(&mut header.attributes.transactional) {
        return bytes;
    }
    // Stamping computes the CRC.
    batch::stamp_max_timestamp(
        &[&header.encode()[..], &bytes[BATCH_HEADER_BYTES..]].concat(),
        header.max_timestamp,
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::backup::archive::batches::BatchWriter;
    use dlog_core::batch::stamp;
    use dlog_core::{Offset, Term, TimestampMs};

    /// A file with a batch for each list of value sizes; with `appended`, with the leader's time.
    fn file(dir: &Path, codec: Codec, batches: &[&[usize]], appended: bool) -> Extent {
        let mut file =
            BatchWriter::open(&dir.join("0.batches"), Extent::empty(0)).expect("a new file");
        let mut number = 0;
        for sizes in batches {
            let first = number;
            let mut builder = BatchBuilder::new(codec);
            for size in *sizes {
                builder
                    .push(&Record::new(TimestampMs(number as i64), vec![7; *size]))
                    .expect("fits");
                number += 1;
            }
            let time = appended.then_some(TimestampMs(1000 + first as i64));
            let bytes = stamp(&builder.build().expect("a batch"), Offset(first), Term(1), time);
            file.append(&[(BatchHeader::decode(&bytes).expect("whole"), bytes)]).expect("written");
        }
        file.has
    }

    /// Records a batch, and the time of every record.
    fn packed(dir: &Path, has: Extent, from: u64) -> (Vec<u32>, Vec<i64>) {
        let mut packing = Repacker::open(&dir.join("0.batches"), has, from).expect("readable");
        let (mut counts, mut times) = (Vec::new(), Vec::new());
        while let Some(packed) = packing.next().expect("whole") {
            counts.push(packed.records);
            let records = decode_records(&packed.bytes).expect("a batch");
            assert_eq!(records.header().timestamp_type(), TimestampType::Create);
            times.extend(records.map(|found| found.expect("a record").record.timestamp.0));
        }
        (counts, times)
    }

    #[test]
    fn small_ones_go_together_and_large_ones_as_they_are() {
        let dir = tempfile::tempdir().expect("a folder");
        let has = file(
            dir.path(),
            Codec::None,
            &[&[9], &[9, 9], &[70_000, 70_000], &[9], &[300_000], &[9]],
            false,
        );
        assert_eq!(packed(dir.path(), has, 0), (vec![3, 2, 1, 1, 1], (0..8).collect()));
        assert_eq!(packed(dir.path(), has, 2), (vec![1, 2, 1, 1, 1], (2..8).collect()));
        assert_eq!(
            packed(dir.path(), has, 4),
            (vec![2, 1, 1], (4..8).collect()),
            "in the middle of a large one"
        );
        assert_eq!(packed(dir.path(), has, 8), (vec![], vec![]));
    }

    #[test]
    fn a_leaders_time_becomes_the_records_own() {
        let dir = tempfile::tempdir().expect("a folder");
        let has = file(dir.path(), Codec::Lz4, &[&[9, 100_000], &[9, 9]], true);
        assert_eq!(packed(dir.path(), has, 0), (vec![4], vec![1000, 1000, 1002, 1002]));
    }
}
