//! A partition's file in a backup: a sequence of record batches, whose CRCs are checked on every
//! read. Version 0.2 also saves the fillers that it gets for gaps; readers here skip them.

use anyhow::Context;
use bytes::Bytes;
use dlog_core::batch::{BATCH_HEADER_BYTES, BatchHeader, BatchLimits, validate};
use serde::{Deserialize, Serialize};
use std::fs::{File, OpenOptions};
use std::io::{BufReader, ErrorKind, Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

/// The size of the read buffer. It is small, because a search for a record reads only headers.
const READ_BYTES: usize = 16 << 10;

/// The part of a partition that a file holds.
#[derive(Serialize, Deserialize, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    pub partition: u32,
    /// The valid length of the file.
    pub bytes: u64,
    /// Records in them.
    pub records: u64,
    /// The first record's offset in the cluster that it came from.
    pub first_offset: u64,
    /// The offset after the last record, in the same cluster.
    pub next_offset: u64,
}

impl Extent {
    /// A partition of which there is nothing.
    pub fn empty(partition: u32) -> Extent {
        Extent { partition, ..Extent::default() }
    }

    /// Whether some of its offsets have no record.
    pub fn has_gaps(&self) -> bool {
        self.next_offset.saturating_sub(self.first_offset) > self.records
    }

    fn add(&mut self, header: &BatchHeader) {
        if self.records == 0 {
            self.first_offset = header.base_offset.0;
        }
        self.bytes += header.total_bytes() as u64;
        self.records += if is_filler(header) { 0 } else { u64::from(header.record_count) };
        self.next_offset = header.next_offset().0;
    }
}

/// Damaged bytes of a backup.
#[derive(Debug, thiserror::Error)]
#[error(
    "{path} is damaged at byte {} ({why}); intact before it: records {}, next_offset {}",
    intact.bytes, intact.records, intact.next_offset
)]
pub struct Damage {
    pub path: String,
    /// The intact part before the damage.
    pub intact: Extent,
    pub why: String,
}

/// Reads a file's batches in order.
#[derive(Debug)]
pub struct BatchReader {
    path: PathBuf,
    file: BufReader<File>,
    /// The part that was read or skipped.
    passed: Extent,
    /// The valid length of the file.
    end: u64,
    has_met_fillers: bool,
}

impl BatchReader {
    /// Reads the batches after `passed`, up to the byte `end`.
    ///
    /// # Errors
    /// [`Damage`] if the file is missing, or an I/O error.
    pub fn open(path: &Path, passed: Extent, end: u64) -> anyhow::Result<BatchReader> {
        let cannot = || format!("can't read {}", path.display());
        let mut file = match File::open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let path = path.display().to_string();
                let why = "the file is missing".to_owned();
                return Err(Damage { path, intact: Extent::empty(passed.partition), why }.into());
            }
            file => file.with_context(cannot)?,
        };
        file.seek(SeekFrom::Start(passed.bytes)).with_context(cannot)?;
        let file = BufReader::with_capacity(READ_BYTES, file);
        Ok(BatchReader { path: path.to_owned(), file, passed, end, has_met_fillers: false })
    }

    /// Reads the valid part of a file.
    ///
    /// # Errors
    /// As [`BatchReader::open`].
    pub fn whole(path: &Path, has: Extent) -> anyhow::Result<BatchReader> {
        BatchReader::open(path, Extent::empty(has.partition), has.bytes)
    }

    /// Whether a batch was part of a transaction. It passes those before the first such batch.
    ///
    /// # Errors
    /// As [`BatchReader::next`].
    pub fn has_transactions(&mut self) -> anyhow::Result<bool> {
        while let Some(header) = self.peek()? {
            if header.is_transactional() {
                return Ok(true);
            }
            self.pass(&header)?;
        }
        Ok(false)
    }

    /// The part that was read or skipped so far.
    pub fn passed(&self) -> Extent {
        self.passed
    }

    /// The next batch.
    ///
    /// # Errors
    /// [`Damage`], or an I/O error.
    pub fn next(&mut self) -> anyhow::Result<Option<(BatchHeader, Bytes)>> {
        let Some(header) = self.peek()? else { return Ok(None) };
        let mut bytes = vec![0; header.total_bytes()];
        self.read(&mut bytes)?;
        validate(&bytes, BatchLimits::HARD).map_err(|error| self.damage(error))?;
        self.passed.add(&header);
        Ok(Some((header, bytes.into())))
    }

    /// Passes over whole batches, without checking them, so that the next one has the record with
    /// this number (from 0), or is the first after it.
    ///
    /// # Errors
    /// As [`BatchReader::next`].
    pub fn skip_to(&mut self, record: u64) -> anyhow::Result<()> {
        while let Some(header) = self.peek()?
            && self.passed.records + u64::from(header.record_count) <= record
        {
            self.pass(&header)?;
        }
        Ok(())
    }

    /// How many records come before this offset of the cluster that they came from. Call it first.
    ///
    /// # Errors
    /// As [`BatchReader::next`].
    pub fn records_before(&mut self, offset: u64) -> anyhow::Result<u64> {
        while let Some(header) = self.peek()? {
            if header.next_offset().0 > offset {
                return Ok(self.passed.records + offset.saturating_sub(header.base_offset.0));
            }
            self.pass(&header)?;
        }
        Ok(self.passed.records)
    }

    /// Corrects an extent that version 0.2 wrote, which counts the offsets of fillers as records.
    ///
    /// # Errors
    /// An I/O error. Damage is left to whoever reads the records.
    pub fn recount(path: &Path, has: Extent) -> anyhow::Result<Extent> {
        let count = || {
            let mut headers = BatchReader::whole(path, has)?;
            headers.skip_to(u64::MAX)?;
            let is_whole = headers.passed.next_offset == has.next_offset;
            anyhow::Ok(if headers.has_met_fillers && is_whole { headers.passed } else { has })
        };
        count().or_else(|error| if error.is::<Damage>() { Ok(has) } else { Err(error) })
    }

    /// Skips the next batch, which has this header.
    fn pass(&mut self, header: &BatchHeader) -> anyhow::Result<()> {
        let bytes = i64::try_from(header.total_bytes()).unwrap_or(i64::MAX);
        self.file
            .seek_relative(bytes)
            .with_context(|| format!("can't read {}", self.path.display()))?;
        self.passed.add(header);
        Ok(())
    }

    /// The header of the next batch with records.
    fn peek(&mut self) -> anyhow::Result<Option<BatchHeader>> {
        loop {
            match self.peek_any()? {
                Some(filler) if is_filler(&filler) => {
                    validate(&filler.encode(), BatchLimits::HARD)
                        .map_err(|error| self.damage(error))?;
                    self.pass(&filler)?;
                    self.has_met_fillers = true;
                }
                other => return Ok(other),
            }
        }
    }

    fn peek_any(&mut self) -> anyhow::Result<Option<BatchHeader>> {
        if self.passed.bytes == self.end {
            return Ok(None);
        }
        let mut fixed = [0; BATCH_HEADER_BYTES];
        self.read(&mut fixed)?;
        let back = -(BATCH_HEADER_BYTES as i64);
        self.file
            .seek_relative(back)
            .with_context(|| format!("can't read {}", self.path.display()))?;
        let header = BatchHeader::decode(&fixed).map_err(|error| self.damage(error))?;
        let bytes = header.total_bytes();
        if bytes > BatchLimits::HARD.bytes || self.passed.bytes + bytes as u64 > self.end {
            return Err(self.damage(format!("a batch of {bytes} bytes doesn't fit")).into());
        }
        if header.base_offset.0 < self.passed.next_offset {
            let why =
                format!("offset {} comes after {}", header.base_offset, self.passed.next_offset);
            return Err(self.damage(why).into());
        }
        Ok(Some(header))
    }

    fn read(&mut self, bytes: &mut [u8]) -> anyhow::Result<()> {
        match self.file.read_exact(bytes) {
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => {
                Err(self.damage("the file ends unexpectedly").into())
            }
            read => read.with_context(|| format!("can't read {}", self.path.display())),
        }
    }

    fn damage(&self, why: impl ToString) -> Damage {
        Damage { path: self.path.display().to_string(), intact: self.passed, why: why.to_string() }
    }
}

/// Appends batches to a partition's file.
#[derive(Debug)]
pub struct BatchWriter {
    path: PathBuf,
    file: File,
    /// The file's content, in whole batches.
    pub has: Extent,
}

impl BatchWriter {
    /// Opens the file to continue it after its last intact batch. `known` is the part that an
    /// earlier backup has synced.
    ///
    /// # Errors
    /// [`Damage`] if the file is shorter than that, or an I/O error.
    pub fn open(path: &Path, known: Extent) -> anyhow::Result<BatchWriter> {
        let cannot = || format!("can't write {}", path.display());
        let mut options = OpenOptions::new();
        let mut file = super::private_file(path, options.create(known.bytes == 0).truncate(false))
            .with_context(cannot)?;
        let end = file.metadata().with_context(cannot)?.len();
        if end < known.bytes {
            // Reading the file finds the damaged place.
            let mut all = BatchReader::whole(path, known)?;
            while all.next()?.is_some() {}
        }
        let mut batches = BatchReader::open(path, known, end)?;
        loop {
            match batches.next() {
                Ok(Some(_)) => {}
                Ok(None) => break,
                // An interrupted write.
                Err(error) if error.is::<Damage>() => break,
                Err(error) => return Err(error),
            }
        }
        let has = batches.passed();
        file.set_len(has.bytes).with_context(cannot)?;
        file.seek(SeekFrom::End(0)).with_context(cannot)?;
        Ok(BatchWriter { path: path.to_owned(), file, has })
    }

    /// Appends batches, without syncing them.
    pub fn append(&mut self, batches: &[(BatchHeader, Bytes)]) -> anyhow::Result<()> {
        let mut together = Vec::with_capacity(batches.iter().map(|(_, bytes)| bytes.len()).sum());
        batches.iter().for_each(|(_, bytes)| together.extend_from_slice(bytes));
        self.file
            .write_all(&together)
            .with_context(|| format!("can't write {}", self.path.display()))?;
        batches.iter().for_each(|(header, _)| self.has.add(header));
        Ok(())
    }

    /// Makes everything appended so far durable.
    pub fn sync(&self) -> anyhow::Result<()> {
        self.file.sync_all().with_context(|| format!("can't sync {}", self.path.display()))
    }
}

/// Whether a batch only covers a gap: a control batch that is only a header.
fn is_filler(header: &BatchHeader) -> bool {
    header.is_control() && header.total_bytes() == BATCH_HEADER_BYTES
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::batch::stamp;
    use dlog_core::{BatchBuilder, Codec, Offset, Record, Term, TimestampMs};
    use std::fs;

    /// Batches of two records each, from this offset on.
    fn batches(first: u64, count: u64) -> Vec<(BatchHeader, Bytes)> {
        let batch = |number: u64| {
            let mut builder = BatchBuilder::new(Codec::None);
            for value in ["one", "two"] {
                builder.push(&Record::new(TimestampMs(5), value)).expect("fits");
            }
            let bytes = stamp(
                &builder.build().expect("a batch"),
                Offset(first + 2 * number),
                Term(1),
                None,
            );
            (BatchHeader::decode(&bytes).expect("whole"), bytes)
        };
        (0..count).map(batch).collect()
    }

    fn offsets(mut batches: BatchReader) -> Result<Vec<u64>, String> {
        let mut found = Vec::new();
        loop {
            match batches.next() {
                Ok(Some((header, _))) => found.push(header.base_offset.0),
                Ok(None) => return Ok(found),
                Err(error) => return Err(format!("{error:#}")),
            }
        }
    }

    #[test]
    fn it_goes_on_behind_what_is_whole() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("0.batches");
        let mut file = BatchWriter::open(&path, Extent::empty(0)).expect("a new file");
        file.append(&batches(10, 2)).expect("written");
        let known = file.has;
        assert_eq!((known.records, known.first_offset, known.next_offset), (4, 10, 14));
        // Cut off in the middle of the last one.
        file.append(&batches(14, 2)).expect("written");
        let cut = file.has.bytes - 3;
        file.file.set_len(cut).expect("our own file");
        let mut again = BatchWriter::open(&path, known).expect("the same file");
        assert_eq!((again.has.records, again.has.next_offset), (6, 16));
        // Retention took some in between.
        again.append(&batches(30, 1)).expect("written");
        let all = |from, end| offsets(BatchReader::open(&path, from, end).expect("readable"));
        assert_eq!(all(Extent::empty(0), again.has.bytes), Ok(vec![10, 12, 14, 30]));
        assert_eq!(all(Extent::empty(0), known.bytes), Ok(vec![10, 12]));
        let mut some =
            BatchReader::open(&path, Extent::empty(0), again.has.bytes).expect("readable");
        some.skip_to(5).expect("whole");
        assert_eq!(
            (some.passed().records, offsets(some)),
            (4, Ok(vec![14, 30])),
            "record 5 is in the batch at 14"
        );
    }

    #[test]
    fn fillers_are_skipped_and_are_no_records() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("0.batches");
        let filler = |base: u64, count: u32| {
            let mut header = batches(base, 1)[0].0;
            header.batch_length = (BATCH_HEADER_BYTES - dlog_core::batch::BATCH_LENGTH_END) as u32;
            header.attributes.codec = dlog_core::Codec::Gzip;
            header.attributes.control = true;
            (header.last_offset_delta, header.record_count) = (count - 1, count);
            // Stamping computes the CRC.
            let bytes = dlog_core::batch::stamp_max_timestamp(&header.encode(), TimestampMs::NONE);
            (BatchHeader::decode(&bytes).expect("whole"), bytes)
        };
        let gap = |from: u64, to: u64| {
            let bases = (from..to).step_by(1 << 18);
            Vec::from_iter(bases.map(|base| filler(base, (to - base).min(1 << 18) as u32)))
        };
        let mut file = BatchWriter::open(&path, Extent::empty(0)).expect("a new file");
        let all = [
            gap(0, 5),
            batches(5, 1),
            gap(7, 1_000_000),
            batches(1_000_000, 1),
            gap(1_000_002, 1_000_003),
        ];
        file.append(&all.concat()).expect("written");
        let released = Extent { records: 1_000_003, first_offset: 0, ..file.has };
        let has = BatchReader::recount(&path, released).expect("readable");
        assert_eq!(
            (has.records, has.first_offset, has.next_offset, has.bytes),
            (4, 5, 1_000_003, released.bytes)
        );
        let open = || BatchReader::open(&path, Extent::empty(0), has.bytes).expect("readable");
        assert_eq!(offsets(open()), Ok(vec![5, 1_000_000]));
        let before = [3, 6, 500_000, 1_000_001, 1_000_003]
            .map(|at| open().records_before(at).expect("intact"));
        assert_eq!(before, [0, 1, 2, 3, 4]);
    }

    #[test]
    fn damage_is_named_with_its_place() {
        let dir = tempfile::tempdir().expect("a folder");
        let path = dir.path().join("0.batches");
        let mut file = BatchWriter::open(&path, Extent::empty(0)).expect("a new file");
        file.append(&batches(0, 3)).expect("written");
        let (intact, one) = (fs::read(&path).expect("readable"), file.has.bytes / 3);
        let read = || {
            offsets(BatchReader::open(&path, Extent::empty(0), file.has.bytes).expect("readable"))
        };
        for at in 0..one as usize {
            let mut damaged = intact.clone();
            damaged[one as usize + at] ^= 0x10;
            fs::write(&path, &damaged).expect("our own file");
            // The leader's term and the offset aren't covered by the CRC, and no restored record
            // depends on them.
            if (0..8).contains(&at) || (12..16).contains(&at) {
                continue;
            }
            let said = read().expect_err("damaged");
            assert!(
                said.contains(&format!("0.batches is damaged at byte {one} (")),
                "{at}: {said}"
            );
        }
        fs::write(&path, &intact[..intact.len() - 1]).expect("our own file");
        let said = read().expect_err("short");
        assert!(
            said.contains(&format!("at byte {} (", 2 * one))
                && said.contains("records 4, next_offset 4"),
            "{said}"
        );
        assert!(BatchWriter::open(&path, file.has).expect_err("short").is::<Damage>());
        fs::remove_file(&path).expect("our own file");
        let missing = BatchReader::open(&path, Extent::empty(0), 1).expect_err("no file");
        assert!(format!("{missing:#}").contains("the file is missing"));
    }
}
