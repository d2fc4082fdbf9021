//! [`TailBackup`]: writes a partition's [`Tail`].

use super::origin::Origin;
use crate::archive::batches::{BatchReader, BatchWriter, Extent};
use crate::archive::tails::Tail;
use dlog_client::ErrorCode;
use std::path::PathBuf;
use tokio::task::block_in_place;

pub struct TailBackup {
    pub run: u64,
    /// The file that this run writes.
    pub path: PathBuf,
    /// That of the last run.
    pub old: Option<(PathBuf, Extent)>,
}

/// What has become of a tail.
pub enum Saved {
    Done(Option<Tail>),
    /// Retention or compaction has passed the cut.
    Overtaken,
}

impl TailBackup {
    /// Adds the old tail's batches that begin below `until`, if the file lacks them.
    pub fn keep_old(&self, file: &mut BatchWriter, from: u64, until: u64) -> anyhow::Result<()> {
        let is_needed =
            |(_, has): &&(PathBuf, Extent)| has.first_offset < until && from < has.next_offset;
        let Some((path, has)) = self.old.as_ref().filter(is_needed) else { return Ok(()) };
        block_in_place(|| {
            let mut batches = BatchReader::whole(path, *has)?;
            while let Some(batch) = batches.next()?.filter(|(it, _)| it.base_offset.0 < until) {
                if batch.0.base_offset.0 >= from {
                    file.append(&[batch])?;
                }
            }
            Ok(())
        })
    }

    /// Saves the records of the cut from `from` on, where the main file ends. Without a cut, those
    /// of the old tail stay.
    pub async fn save(&self, origin: &Origin, from: u64) -> anyhow::Result<Saved> {
        let old_end = self.old.as_ref().map_or(0, |(_, has)| has.next_offset);
        let end = origin.cut.as_ref().map_or(old_end, |cut| cut.end);
        if from >= end {
            return Ok(Saved::Done(None));
        }
        let empty = Extent::empty(origin.replicas.partition);
        let mut file = block_in_place(|| BatchWriter::open(&self.path, empty))?;
        if origin.cut.is_none() {
            self.keep_old(&mut file, from, end)?;
        } else if let Err(error) = copy(origin, from..end, &mut file).await {
            let code = error.downcast_ref().map(dlog_client::Error::code);
            return match code {
                Some(ErrorCode::UnsafeRefused | ErrorCode::OffsetOutOfRange) => {
                    Ok(Saved::Overtaken)
                }
                _ => Err(error),
            };
        }
        block_in_place(|| file.sync())?;
        Ok(Saved::Done((file.has.records > 0).then_some(Tail { run: self.run, has: file.has })))
    }
}

async fn copy(
    origin: &Origin,
    offsets: std::ops::Range<u64>,
    file: &mut BatchWriter,
) -> anyhow::Result<()> {
    let mut reading = origin.replicas.read(offsets.start, offsets.end);
    reading.request.cut.clone_from(&origin.cut);
    while let Some(answer) = reading.next().await? {
        block_in_place(|| file.append(&answer.batches))?;
    }
    Ok(())
}
