//! [`Exporter`]: extends the chain of files of one partition.

use super::destination::{NEXT_OFFSET, file_name};
use super::{Export, Retry};
use crate::records::parquet::{Writer, writer};
use anyhow::{Context, bail, ensure};
use dlog_client::v1::PartitionOffsets;
use dlog_client::{OffsetsQuery, OnGap};
use dlog_format::cli::sql::AtGap;
use dlog_format::exit::{Exit, ExitError};
use dlog_store::Listed;
use parquet::file::metadata::KeyValue;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::block_in_place;
use tokio::time::Instant;

/// How often `--follow` looks for new records, in a topic of up to 100 partitions.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How often a file is offered to the store, and the pause between two tries.
const CREATE_TRIES: usize = 4;
const CREATE_PAUSE: Duration = Duration::from_millis(500);

pub struct Exporter {
    export: Arc<Export>,
    partition: u32,
    /// The last file at the start, until its footer is read.
    last_file: Option<Listed>,
    /// The name of the next file. The first is named 0 wherever the log starts, so exporters agree.
    next: u64,
    /// Where the export of this partition has begun.
    start: u64,
    /// Whether its first records may be gone: in the first run, or if `start` is unknown.
    may_begin_later: bool,
    /// Where reading goes on: at `next`, or behind offsets without records.
    position: u64,
    /// The estimated bytes of the records from `position` to `counted_to`.
    waiting: u64,
    counted_to: u64,
}

impl Exporter {
    pub fn new(export: Arc<Export>, partition: u32) -> Exporter {
        let last_file = export.last_files.get(&partition).cloned();
        let starts = export.manifest.starts.as_deref();
        // A partition that was added since is owed from its first record.
        let start = starts.and_then(|starts| starts.get(partition as usize).copied());
        let may_begin_later = starts.is_none() || (export.manifest.is_new && start.is_some());
        let start = start.unwrap_or(0);
        Exporter {
            export,
            partition,
            last_file,
            next: 0,
            start,
            may_begin_later,
            position: start,
            waiting: 0,
            counted_to: 0,
        }
    }

    fn name(&self) -> String {
        format!("{}/{}", self.export.topic.name, self.partition)
    }

    pub async fn once(mut self) -> anyhow::Result<()> {
        self.export_all().await.with_context(|| format!("can't export {}", self.name()))
    }

    pub async fn follow(mut self) -> anyhow::Result<Infallible> {
        let interval = self.export.args.interval;
        let mut due = Instant::now();
        let mut retry = Retry::new();
        let pause = LOOK_EVERY * self.export.topic.partitions.div_ceil(100);
        loop {
            let now = Instant::now();
            let result = if now >= due {
                self.export_all().await.map(|()| due = now + interval)
            } else {
                self.export_full_files().await
            };
            retry.after(result.with_context(|| format!("can't export {}", self.name()))).await?;
            tokio::time::sleep_until(due.min(now + pause)).await;
        }
    }

    /// Exports all that is committed.
    async fn export_all(&mut self) -> anyhow::Result<()> {
        if let Some(file) = &self.last_file {
            let _turn = self.export.files.acquire().await;
            self.next = self.export.destination.next_offset(file).await?;
            (self.position, self.last_file) = (self.next, None);
        }
        self.export.report().next_offsets.insert(self.partition, self.next);
        let marks = self.export.topic.stable_offsets(&[self.partition]).await?;
        let end = self.check_position(&marks).await?;
        while self.position < end {
            self.write_file(end).await?;
        }
        // Without a file behind the gap, the next run would find it again.
        if marks.iter().any(|marks| self.next.max(self.start) < marks.lost_below()) {
            self.finish_file(writer(self.export.converter.schema.clone())?, self.position, 0)
                .await?;
        }
        self.may_begin_later = false;
        Ok(())
    }

    async fn export_full_files(&mut self) -> anyhow::Result<()> {
        let marks = self.export.topic.offsets(&[self.partition], OffsetsQuery::default()).await?;
        let end = self.check_position(&marks).await?;
        while self.count_waiting(end).await? >= self.export.args.file_size {
            self.write_file(end).await?;
        }
        Ok(())
    }

    /// Estimates the waiting bytes by the first of the new records. Keeping them all in memory
    /// would take a file for each partition.
    async fn count_waiting(&mut self, end: u64) -> anyhow::Result<u64> {
        let from = self.counted_to.max(self.position);
        if from < end {
            let _turn = self.export.files.acquire().await;
            let mut budget = u64::MAX;
            let mut reader =
                self.export.topic.read(self.partition, from..end, self.on_gap()).await?;
            if let Some(last) =
                reader.next_chunk(&mut budget).await?.and_then(|mut chunk| chunk.pop())
            {
                self.waiting +=
                    (u64::MAX - budget).saturating_mul(end - from) / (last.offset.0 + 1 - from);
            }
            self.counted_to = end;
        }
        Ok(self.waiting)
    }

    fn on_gap(&self) -> OnGap {
        let is_beginning = self.next == 0 && self.may_begin_later;
        if is_beginning || self.export.args.on_gap == AtGap::Earliest {
            OnGap::Earliest
        } else {
            OnGap::Fail
        }
    }

    /// Checks that the log still has the next record, and returns its end.
    async fn check_position(&mut self, marks: &[PartitionOffsets]) -> anyhow::Result<u64> {
        let marks = marks.first().context("the cluster has no such partition")?;
        if self.position > marks.uncommitted_end.max(marks.high_watermark) {
            let message = "the export is ahead of the log, so it has another history\n\
                           next: export to another DEST";
            bail!(ExitError { exit: Exit::Unsafe, message: message.into() });
        }
        let lost_below = marks.lost_below();
        if self.position < lost_below {
            self.catch_up().await?;
        }
        if self.position < lost_below {
            let name = self.name();
            let first = self.position;
            let last = lost_below - 1;
            let text = format!(
                "offsets {first} to {last} of {name} were deleted before they were exported"
            );
            if self.on_gap() == OnGap::Fail {
                bail!(ExitError {
                    exit: Exit::Failed,
                    message: text + "\nnext: --on-gap earliest goes on without them"
                });
            }
            let is_unknown = self.next == 0 && self.export.manifest.starts.is_none();
            let doubt = if is_unknown { ", perhaps before this export began" } else { "" };
            self.export.topic.warnings.add(text + doubt);
        }
        if self.position < marks.log_start {
            self.move_to(marks.log_start);
        }
        Ok(marks.high_watermark)
    }

    fn move_to(&mut self, position: u64) {
        (self.position, self.waiting, self.counted_to) = (position, 0, 0);
    }

    /// Goes on behind a file that ends at `next`.
    fn pass_file(&mut self, next: u64) {
        self.next = next;
        self.move_to(next);
        self.export.report().next_offsets.insert(self.partition, next);
    }

    /// Passes the files that have appeared meanwhile. Returns whether there are any.
    async fn catch_up(&mut self) -> anyhow::Result<bool> {
        let destination = &self.export.destination;
        let name = file_name(self.partition, self.next);
        let files = destination.last_files(name.trim_end_matches(".parquet")).await?;
        let Some(last) = files.get(&self.partition) else { return Ok(false) };
        self.pass_file(destination.next_offset(last).await?);
        Ok(true)
    }

    /// Writes the next file, with records below `end`.
    async fn write_file(&mut self, end: u64) -> anyhow::Result<()> {
        let export = Arc::clone(&self.export);
        let _turn = export.files.acquire().await;
        let mut reader =
            export.topic.read(self.partition, self.position..end, self.on_gap()).await?;
        let mut file = writer(export.converter.schema.clone())?;
        let mut budget = export.args.file_size;
        let mut records = 0;
        while let Some(chunk) = reader.next_chunk(&mut budget).await? {
            let decoded = export.converter.decode(&export.topic, &chunk).await?;
            let good = &chunk[..decoded.failure.as_ref().map_or(chunk.len(), |(index, _)| *index)];
            block_in_place(|| anyhow::Ok(file.write(&export.converter.convert(good, &decoded)?)?))?;
            records += good.len() as u64;
            // The next run begins at the record that can't be decoded.
            if let Some((index, error)) = decoded.failure {
                if records > 0 {
                    self.finish_file(file, chunk[index].offset.0, records).await?;
                }
                return Err(error.into());
            }
        }
        let next = reader.position();
        drop(reader);
        ensure!(
            next > self.position,
            "the read has ended at offset {next}, before the end at {end}"
        );
        if records == 0 {
            self.move_to(next);
            return Ok(());
        }
        self.finish_file(file, next, records).await
    }

    /// Stores a file whose successor begins at `next`.
    async fn finish_file(
        &mut self,
        mut file: Writer,
        next: u64,
        records: u64,
    ) -> anyhow::Result<()> {
        file.append_key_value_metadata(KeyValue::new(NEXT_OFFSET.into(), next.to_string()));
        let bytes = bytes::Bytes::from(block_in_place(|| file.into_inner())?);
        if self.create(&bytes).await? {
            self.pass_file(next);
            let mut report = self.export.report();
            report.files += 1;
            report.records += records;
            report.bytes += bytes.len() as u64;
        }
        Ok(())
    }

    /// Returns `false` if the name is taken, and this exporter has passed that file instead.
    async fn create(&mut self, bytes: &bytes::Bytes) -> anyhow::Result<bool> {
        let name = file_name(self.partition, self.next);
        let mut created = Ok(false);
        for _ in 0..CREATE_TRIES {
            created = self.export.destination.store.create(&name, bytes.clone()).await;
            match created {
                Ok(true) => return Ok(true),
                Ok(false) if self.catch_up().await? => return Ok(false),
                // The next try finds out whether a failed request has created the file.
                _ => tokio::time::sleep(CREATE_PAUSE).await,
            }
        }
        created?;
        bail!("the store says that {name} exists, but doesn't list it")
    }
}
