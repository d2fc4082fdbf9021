//! Checks that a copy's end is still part of its source's history. A source loses records in an
//! unclean election, and gives their offsets to others.

use super::Mirror;
use super::reader::{Digest, Reader, digests};
use super::verdict::offsets;
use anyhow::Context;
use dlog_client::{BatchStream, CopyTarget, OffsetsQuery};
use dlog_core::SizeClass;
use dlog_core::recovery_gaps::{CONFIG_PREFIX, RecoveryGaps};
use std::ops::Range;
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Limits the last batches that are in memory when thousands of partitions begin.
static READING: Semaphore = Semaphore::const_new(32);

#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Diverged(pub String);

/// How a copy ends.
pub struct Tail {
    pub end: u64,
    last: Option<Digest>,
    log_start: u64,
    /// Below this offset the copy may lack records that its source still has.
    compacted_to: u64,
}

impl Mirror {
    /// The batches of a copy that have records in this range.
    pub(super) fn read_copy(
        &self,
        target: &CopyTarget,
        offsets: Range<u64>,
    ) -> anyhow::Result<BatchStream> {
        let topic = target.topic.parse()?;
        let mut stream =
            BatchStream::new(&self.client, topic, target.topic_id, target.partition, self.timeout);
        stream.seek(offsets.start, Some(offsets.end));
        Ok(stream.patient(self.timeout))
    }

    /// Fails if the source is dlog, and has lost the copy's last offsets in a forced recovery.
    /// `lacking` has the offsets from the copy's end to the source's.
    pub(super) async fn check_recoveries(
        &self,
        target: &CopyTarget,
        lacking: Range<u64>,
        since: Instant,
    ) -> anyhow::Result<()> {
        if lacking.start == 0 || !RecoveryGaps::may_end_in(&lacking) {
            return Ok(());
        }
        let metadata = self.source.metadata(since).await?;
        let key = format!("{CONFIG_PREFIX}{}", target.partition);
        let mut found = self.source.settings(&metadata, &[&target.topic], &[&key]).await?;
        let found = found
            .remove(&target.topic)
            .context("the source hasn't told the topic's settings")??;
        match found
            .first()
            .and_then(|gaps| RecoveryGaps::parse(&gaps.value).lost_before(lacking.start))
        {
            Some(lost) => Err(Diverged(format!(
                "the source has lost {} in a forced recovery",
                offsets(&lost)
            ))
            .into()),
            None => Ok(()),
        }
    }

    /// Whether the source compacts a topic. The copy's own setting may come from `--config`.
    pub(super) async fn source_compacts(
        &self,
        topic: &str,
        since: Instant,
    ) -> anyhow::Result<bool> {
        let metadata = self.source.metadata(since).await?;
        let mut found = self.source.settings(&metadata, &[topic], &["cleanup.policy"]).await?;
        let policy =
            found.remove(topic).context("the source hasn't told the topic's settings")??;
        Ok(policy.iter().any(|setting| setting.value.contains("compact")))
    }
}

impl Tail {
    pub async fn read(mirror: &Mirror, target: &CopyTarget) -> anyhow::Result<Tail> {
        let _turn = READING.acquire().await?;
        let query = OffsetsQuery { last_records: Some(1), ..OffsetsQuery::default() };
        let marks =
            mirror.client.admin().offsets(&target.topic, &[target.partition], query).await?;
        let marks = marks.first().context("dlog hasn't told the partition's offsets")?;
        let from = marks.last_records_offset.unwrap_or(marks.log_start);
        let end = marks.high_watermark;
        let mut stream = mirror.read_copy(target, from..end)?;
        let mut last = None;
        while last.is_none()
            && let Some(answer) = stream.next().await?
        {
            last = answer.batches.first().and_then(|batch| digests(batch).pop());
        }
        Ok(Tail { end, last, log_start: marks.log_start, compacted_to: marks.compacted_to })
    }

    /// Reads the source from the copy's last record to the copy's end. Returns the offset of that
    /// record if the source lacks it, which only compaction explains.
    pub async fn compare(&self, reader: &mut Reader<'_>) -> anyhow::Result<Option<u64>> {
        let mut expected = self.last.filter(|last| last.offset >= reader.bounds.log_start);
        reader.position =
            self.last.map_or(self.log_start, |last| last.offset).max(reader.bounds.log_start);
        while reader.position < self.end {
            let mut chunk = reader.next().await?;
            // A large record may have been skipped with `--accept-loss` before the copy could take
            // it.
            chunk.batches.retain(|(header, batch)| {
                SizeClass::of(batch.len()) == SizeClass::Standard
                    || expected.is_some_and(|last| last.offset == header.base_offset.0)
            });
            for found in
                chunk.batches.iter().flat_map(digests).take_while(|found| found.offset < self.end)
            {
                let why = match expected.take_if(|last| last.offset == found.offset) {
                    Some(last) if last != found => "another record than dlog",
                    None if found.offset >= self.compacted_to => "a record that dlog lacks",
                    _ => continue,
                };
                return Err(
                    Diverged(format!("at offset {} the source has {why}", found.offset)).into()
                );
            }
        }
        Ok(expected.map(|last| last.offset))
    }
}
