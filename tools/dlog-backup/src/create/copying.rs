//! [`PartitionBackup`]: appends a partition's new batches to its file.

use super::damage::{self, Damage};
use super::gaps::{self, Progress};
use super::origin::Origin;
use super::tail::{Saved, TailBackup};
use crate::archive::batches::{BatchWriter, Extent};
use crate::archive::gaps::Gap;
use crate::archive::tails::Tail;
use crate::meter::Meter;
use crate::missing::{Missing, Why};
use crate::replicas::Replicas;
use anyhow::{Context, bail, ensure};
use dlog_client::{CheckedBatches, Error, ErrorCode, Stage};
use dlog_core::recovery_gaps::lost_text;
use dlog_core::{BatchHeader, Offset, batch_cut};
use dlog_protocol::TopicRef;
use dlog_protocol::v1::SalvageRequest;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::sync::{mpsc, oneshot};

/// A partition that is to be saved.
pub struct PartitionBackup {
    pub origin: Origin,
    /// Its file in the backup.
    pub path: PathBuf,
    /// The part of the file that an earlier backup has synced.
    pub known: Extent,
    /// The partition's `tombstones_below` when the file got its first record.
    pub tombstones_below: u64,
    /// How far an earlier backup has read, if that was beyond the file's last record.
    pub read_to: Option<u64>,
    /// What the file is known to lack.
    pub gaps: Vec<Gap>,
    pub tail: TailBackup,
    pub meter: Arc<Meter>,
    /// Takes the gaps that the copy is about to leave, and answers once they are stored.
    pub skips: mpsc::Sender<(Gap, oneshot::Sender<()>)>,
    /// The first offset that is neither read nor skipped; 0 at first.
    pub position: u64,
}

/// The result for one partition.
pub struct PartitionResult {
    pub has: Extent,
    pub tail: Option<Tail>,
    /// Whether its files end exactly at the cut.
    pub is_at_cut: bool,
    /// Offsets that were trimmed or expired before a backup could save them.
    pub missed: u64,
    /// Whether compaction or transactions may have left some of them without a record.
    pub may_have_gaps: bool,
    /// Whether the copy has ended at an open transaction.
    pub is_held_back: bool,
    /// See [`PartitionBackup::read_to`].
    pub read_to: Option<u64>,
    pub log_start: u64,
    pub hidden_below_start: u64,
    pub tombstones_below: u64,
    /// What a survivor couldn't give.
    pub missing: Vec<Missing>,
    /// What the file lacks now, after this run and all earlier ones.
    pub gaps: Vec<Gap>,
}

impl PartitionBackup {
    pub async fn run(mut self) -> anyhow::Result<PartitionResult> {
        let mut file = tokio::task::block_in_place(|| BatchWriter::open(&self.path, self.known))?;
        self.meter.add(file.has.bytes);
        let had = file.has;
        let before = file.has.next_offset;
        let mut missing = Vec::new();
        let mut missed = 0;
        let mut skipped = Vec::new();
        let mut end = None;
        while end.is_none()
            && self.has_news(file.has)?
            && let Err(error) = self.copy_all(&mut file, &mut missed).await
        {
            // No other replica can help, so a survivor's backup keeps all that is readable.
            let Some(held) = self.origin.held.as_ref() else { return Err(error) };
            if !is_unreadable(&error) {
                return Err(error);
            }
            if let Some(damage) = damage::at(&self.origin, self.position, &error).await? {
                skipped.push(damage.offsets.clone());
                missing.push(self.skip(damage).await?);
            } else {
                missing.push(held.unreadable(&self.origin.name(), file.has, &error));
                end = Some(self.position);
            }
        }
        if end.is_none() {
            missing.extend(self.salvage(&mut file, &mut skipped).await?);
        }
        missing.splice(..0, self.origin.missing(had));
        if file.has != self.known {
            tokio::task::block_in_place(|| file.sync())?;
        }
        let end = end.unwrap_or(self.origin.end());
        let progress = Progress { before, reached: file.has.next_offset.max(end) };
        let reached = progress.reached.max(self.position);
        let saved = self.tail.save(&self.origin, reached).await?;
        let (tail, is_at_cut) = match saved {
            Saved::Done(tail) => {
                (tail, self.origin.cut.as_ref().is_some_and(|cut| reached == cut.stable_end()))
            }
            Saved::Overtaken => (None, false),
        };
        let marks = &self.origin.marks;
        Ok(PartitionResult {
            has: file.has,
            tail,
            is_at_cut,
            missed,
            may_have_gaps: marks.has_transactions || marks.compacted_to > self.known.next_offset,
            is_held_back: self.origin.is_held_back,
            read_to: self.read_to.filter(|read_to| *read_to > file.has.next_offset),
            log_start: marks.log_start,
            hidden_below_start: marks.hidden_below_start,
            tombstones_below: self.tombstones_below,
            missing,
            gaps: gaps::after_copy(self.gaps, &self.origin, progress, skipped),
        })
    }

    /// Adds the records of a survivor that an ordinary read doesn't give: all of a replica that
    /// can't start, and perhaps the unconfirmed ones.
    async fn salvage(
        &mut self,
        file: &mut BatchWriter,
        skipped: &mut Vec<Range<u64>>,
    ) -> anyhow::Result<Vec<Missing>> {
        let Some(held) = &self.origin.held else { return Ok(Vec::new()) };
        let survivor = Arc::clone(&held.survivor);
        let partition = self.known.partition;
        let mut missing = Vec::new();
        let local_start = held.local.replica.as_ref().map_or(0, |replica| replica.local_start);
        let mut request = SalvageRequest {
            topic: Some((&TopicRef::Id(self.origin.replicas.id)).into()),
            partition,
            from: self.origin.end().max(self.origin.start()).max(file.has.next_offset),
            log_end: held.local.replica.as_ref().map_or(0, |replica| replica.log_end),
            with_unconfirmed: held.with_unconfirmed,
        };
        while request.from < request.log_end {
            let part = survivor.salvage(request.clone()).await?;
            let offsets = request.from..part.next;
            if offsets.is_empty() {
                break;
            } else if part.is_unreadable {
                skipped.push(offsets.clone());
                let cause = if offsets.start < local_start {
                    "the node's replica is damaged; if the topic is tiered, the object store has \
                     its older records"
                } else {
                    "they aren't intact on the node's disk"
                };
                missing.push(self.skip(Damage { offsets, cause: cause.to_owned() }).await?);
            } else if part.has_undecided {
                let gap = Gap { partition, why: Why::OpenTransaction, offsets: Some(offsets) };
                missing.push(Missing {
                    subject: self.origin.name(),
                    why: gap.why,
                    detail: gap.detail(Some(&file.has)),
                });
                self.store(gap.clone()).await?;
                self.gaps.push(gap);
            }
            let checked =
                part.batches.into_iter().map(|bytes| Ok((BatchHeader::decode(&bytes)?, bytes)));
            let batches = checked.collect::<anyhow::Result<Vec<_>>>()?;
            tokio::task::block_in_place(|| file.append(&batches))?;
            (request.from, self.read_to) = (part.next, self.read_to.max(Some(part.next)));
            self.origin.set_end(part.next);
        }
        Ok(missing)
    }

    async fn store(&self, gap: Gap) -> anyhow::Result<()> {
        let (done, stored) = oneshot::channel();
        let _ = self.skips.send((gap, done)).await;
        stored.await.context("can't store a gap")
    }

    /// Moves behind damage. The gap is stored first: a run that resumes can't tell what this one
    /// skipped.
    async fn skip(&mut self, Damage { offsets, cause }: Damage) -> anyhow::Result<Missing> {
        let partition = self.known.partition;
        let why = Why::Unreadable;
        self.store(Gap { partition, why, offsets: Some(offsets.clone()) }).await?;
        self.position = offsets.end;
        let detail = format!(
            "offsets {} to {} are left out: {cause}; if they become readable, back up into a new \
             directory",
            offsets.start,
            offsets.end - 1
        );
        Ok(Missing { subject: self.origin.name(), why, detail })
    }

    /// Whether the origin reaches the file's end. A survivor may lag, and the backup of a survivor
    /// may have passed a transaction at which a leader stops.
    fn has_news(&self, has: Extent) -> anyhow::Result<bool> {
        let origin = &self.origin;
        let end = self.origin.end();
        let next = has.next_offset;
        ensure!(
            next <= end.max(origin.marks.uncommitted_end) || origin.held.is_some(),
            "{} ends at offset {end}, but its backup ends at {next}: use another directory",
            origin.name()
        );
        Ok(next <= end)
    }

    /// Saves the new records, and adds those that were deleted too early to `missed`.
    async fn copy_all(&mut self, file: &mut BatchWriter, missed: &mut u64) -> anyhow::Result<()> {
        let mut tried = None;
        loop {
            let log_start = self.origin.marks.log_start;
            *missed += self.keep_deleted_tail(file, log_start)?;
            let before = file.has;
            let until = self.origin.end();
            let copied = self.copy(file, self.origin.start(), until).await;
            let lost_below = self.origin.marks.lost_below();
            let lost = lost_below.saturating_sub(before.next_offset.max(self.read_to.unwrap_or(0)));
            // Each loss is reported once: by the backup that saves the first record after it.
            let has_saved = file.has.records > before.records;
            if has_saved && before.records > 0 {
                *missed += lost;
            }
            if copied.is_ok() && (has_saved || lost == 0) {
                self.read_to = self.read_to.max(Some(until));
            }
            match copied {
                // Retention has moved the log start in the meantime.
                Err(error)
                    if has_code(&error, ErrorCode::OffsetOutOfRange)
                        && tried != Some(log_start) =>
                {
                    // It may even have passed the end, while the partition waited behind other
                    // topics. The end moves only once, or a copy that is slower than the writers
                    // would never end.
                    self.origin.refresh(tried.is_none()).await?;
                    tried = Some(log_start);
                }
                copied => return copied,
            }
        }
    }

    /// Moves the records of the last tail that the cluster has deleted since into the file. Returns
    /// the offsets between them, whose transactions may have committed.
    fn keep_deleted_tail(&self, file: &mut BatchWriter, log_start: u64) -> anyhow::Result<u64> {
        let before = file.has;
        let from = before.next_offset.max(self.read_to.unwrap_or(0));
        self.tail.keep_old(file, from, log_start)?;
        Ok(file.has.next_offset.saturating_sub(from) - (file.has.records - before.records))
    }

    /// Saves the records that the file lacks, from the log start on.
    async fn copy(
        &mut self,
        file: &mut BatchWriter,
        log_start: u64,
        until: u64,
    ) -> anyhow::Result<()> {
        self.position = self.position.max(file.has.next_offset).max(log_start);
        let mut reading = self.origin.read(self.position, until);
        while let Some(CheckedBatches { mut batches, marks }) = reading.next().await? {
            if let Some(lost) = reading.gaps.lost_before(file.has.next_offset) {
                let what =
                    lost_text(self.origin.replicas.topic.as_str(), self.known.partition, &lost);
                bail!("{what}, and this backup has them: keep it, and use another directory");
            }
            self.check_tombstones(file.has, marks.tombstones_below)?;
            // A record that is missing may have been replaced by one after the end.
            if Some(marks.compacted_to) > reading.request.until {
                reading.seek(reading.request.from, Some(marks.compacted_to));
            }
            batches.retain(|(header, _)| !self.origin.is_open(header));
            // A batch may hold the log start. And a replica that hasn't applied a compaction yet
            // has a whole batch where another one had runs of its records.
            let from = Offset(self.position);
            if let Some((header, bytes)) =
                batches.first().filter(|(header, _)| header.base_offset < from)
            {
                let rest = tokio::task::block_in_place(|| batch_cut::from_offset(bytes, from)).with_context(|| {
                    let Replicas { topic, partition, .. } = &self.origin.replicas;
                    let end = header.next_offset();
                    format!(
                        "{topic}/{partition} begins inside a batch that can't be decoded; the next \
                         begins at offset {end}"
                    )
                })?;
                batches.splice(..1, rest);
            }
            tokio::task::block_in_place(|| file.append(&batches))?;
            self.position = reading.request.from;
            self.meter.add(batches.iter().map(|(_, bytes)| bytes.len() as u64).sum());
        }
        Ok(())
    }

    /// Fails if compaction has removed a tombstone that the file lacks, and whose key it may have.
    fn check_tombstones(&mut self, has: Extent, removed_below: u64) -> anyhow::Result<()> {
        if has.records == 0 {
            self.tombstones_below = removed_below;
        } else if removed_below > self.tombstones_below.max(has.next_offset) {
            let Replicas { topic, partition, .. } = &self.origin.replicas;
            let next = has.next_offset;
            let folder = self.path.parent().unwrap_or(&self.path).display();
            bail!(
                "the backup of {topic}/{partition} ends at offset {next}, and compaction has since \
                 removed tombstones after it, so a restore could bring deleted keys back; move \
                 {folder} away and back up again. To prevent this, raise the topic's \
                 delete.retention.ms above the time between two backups"
            );
        }
        Ok(())
    }
}

fn has_code(error: &anyhow::Error, code: ErrorCode) -> bool {
    error.downcast_ref::<Error>().is_some_and(|error| error.code() == code)
}

/// Whether a node has answered that its disk or the object store can't give the records.
fn is_unreadable(error: &anyhow::Error) -> bool {
    let is_of_storage =
        |error: &Error| error.stage() == Stage::Storage || error.code() == ErrorCode::CorruptData;
    error.downcast_ref::<Error>().is_some_and(is_of_storage)
}
