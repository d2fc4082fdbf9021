//! [`PartitionBackup`]: appends a partition's new batches to its file.

use crate::cli::backup::archive::batches::{BatchWriter, Extent};
use crate::cli::backup::meter::Meter;
use crate::cli::backup::replicas::{Answer, Replicas};
use anyhow::{Context, bail};
use dlog_client::v1::PartitionOffsets;
use dlog_client::{Error, ErrorCode, HeldBack};
use dlog_core::{Offset, batch_cut};
use std::path::PathBuf;
use std::sync::Arc;

/// A partition that is to be saved.
pub struct PartitionBackup {
    pub replicas: Replicas,
    /// Its file in the backup.
    pub path: PathBuf,
    /// The part of the file that an earlier backup has synced.
    pub known: Extent,
    /// The partition's `tombstones_below` when the file got its first record.
    pub tombstones_below: u64,
    /// How far an earlier backup has read, if that was beyond the file's last record.
    pub read_to: Option<u64>,
    pub meter: Arc<Meter>,
}

/// The result for one partition.
pub struct PartitionResult {
    pub has: Extent,
    pub new: u64,
    /// Offsets that were trimmed or expired before a backup could save them.
    pub missed: u64,
    /// Whether compaction or transactions may have left some of them without a record.
    pub may_have_gaps: bool,
    /// Whether the copy has ended at an open transaction.
    pub is_held_back: bool,
    /// See [`PartitionBackup::read_to`].
    pub read_to: Option<u64>,
    pub log_start: u64,
    pub tombstones_below: u64,
}

impl PartitionBackup {
    pub async fn run(mut self) -> anyhow::Result<PartitionResult> {
        let mut file = tokio::task::block_in_place(|| BatchWriter::open(&self.path, self.known))?;
        self.meter.add(file.has.bytes);
        let (mut marks, is_held_back) = self.stable_offsets().await?;
        let (mut until, mut tried, mut missed) = (marks.high_watermark, None, 0);
        loop {
            let (before, next) = (file.has, file.has.next_offset);
            until = until.max(marks.compacted_to);
            if next > until {
                let Replicas { topic, partition, .. } = &self.replicas;
                bail!(
                    "{topic}/{partition} ends at offset {until}, but its backup ends at {next}: use another directory"
                );
            }
            let copied = self.copy(&mut file, marks.log_start, until).await;
            let lost = marks.log_start.saturating_sub(next.max(self.read_to.unwrap_or(0)));
            // Each loss is reported once: by the backup that saves the first record after it.
            let has_saved = file.has.records > before.records;
            if has_saved && before.records > 0 {
                missed += lost;
            }
            if copied.is_ok() && (has_saved || lost == 0) {
                self.read_to = Some(until);
            }
            match copied {
                // Retention has moved the log start in the meantime.
                Err(error) if has_code(&error, ErrorCode::OffsetOutOfRange) && tried != Some(marks.log_start) => {
                    (tried, marks) = (Some(marks.log_start), self.replicas.offsets().await?);
                }
                copied => break copied?,
            }
        }
        if file.has != self.known {
            tokio::task::block_in_place(|| file.sync())?;
        }
        Ok(PartitionResult {
            has: file.has,
            new: file.has.records - self.known.records,
            missed,
            may_have_gaps: marks.has_transactions || marks.compacted_to > self.known.next_offset,
            is_held_back,
            read_to: self.read_to.filter(|read_to| *read_to > file.has.next_offset),
            log_start: marks.log_start,
            tombstones_below: self.tombstones_below,
        })
    }

    /// The partition's offsets after a short wait for its open transactions, and whether one of
    /// them is still open.
    async fn stable_offsets(&self) -> Result<(PartitionOffsets, bool), Error> {
        let (marks, mut held) = (self.replicas.offsets().await?, HeldBack::default());
        held.note(&marks, None);
        if held.is_empty() {
            return Ok((marks, false));
        }
        held.wait(&self.replicas.client.admin(), &self.replicas.topic, HeldBack::WAIT).await?;
        Ok((self.replicas.offsets().await?, !held.is_empty()))
    }

    /// Saves the records that the file lacks, from the log start on.
    async fn copy(&mut self, file: &mut BatchWriter, log_start: u64, until: u64) -> anyhow::Result<()> {
        let mut reading = self.replicas.read(file.has.next_offset.max(log_start), until);
        while let Some(Answer { mut batches, compacted_to, tombstones_below }) = reading.next().await? {
            self.check_tombstones(file.has, tombstones_below)?;
            // A record that is missing may have been replaced by one after the end.
            reading.extend_to(compacted_to);
            // A batch may hold the log start. And a replica that hasn't applied a compaction yet has
            // a whole batch where another one had runs of its records.
            let from = Offset(file.has.next_offset.max(log_start));
            if let Some((header, bytes)) = batches.first().filter(|(header, _)| header.base_offset < from) {
                let rest = tokio::task::block_in_place(|| batch_cut::from_offset(bytes, from)).with_context(|| {
                    let (Replicas { topic, partition, .. }, end) = (&self.replicas, header.next_offset());
                    format!(
                        "{topic}/{partition} begins inside a batch that can't be decoded; the next begins at \
                         offset {end}"
                    )
                })?;
                batches.splice(..1, rest);
            }
            tokio::task::block_in_place(|| file.append(&batches))?;
            self.meter.add(batches.iter().map(|(_, bytes)| bytes.len() as u64).sum());
        }
        Ok(())
    }

    /// Fails if compaction has removed a tombstone that the file lacks, and whose key it may have.
    fn check_tombstones(&mut self, has: Extent, removed_below: u64) -> anyhow::Result<()> {
        if has.records == 0 {
            self.tombstones_below = removed_below;
        } else if removed_below > self.tombstones_below.max(has.next_offset) {
            let (Replicas { topic, partition, .. }, next) = (&self.replicas, has.next_offset);
            let folder = self.path.parent().unwrap_or(&self.path).display();
            bail!(
                "the backup of {topic}/{partition} ends at offset {next}, and compaction has since removed \
                 tombstones after it, so a restore could bring deleted keys back; move {folder} away and back up \
                 again. To prevent this, raise the topic's delete.retention.ms above the time between two backups"
            );
        }
        Ok(())
    }
}

fn has_code(error: &anyhow::Error, code: ErrorCode) -> bool {
    error.downcast_ref::<Error>().is_some_and(|error| error.code() == code)
}
