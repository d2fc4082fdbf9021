//! Appends a partition's records at the offsets that they had. Each append names the end that it
//! expects, so it happens once, and the high watermark says where to resume.

use super::comparing::{Comparison, SavedPartition, compare};
use crate::archive::batches::{BatchReader, Damage};
use crate::meter::Meter;
use crate::replicas::Replicas;
use anyhow::{Context, bail};
use dlog_client::{CopyTarget, ErrorCode};
use dlog_core::copy::{BATCHES_MAX, Backlog, convert_batch};
use dlog_core::limits::MIB;
use dlog_core::{Offset, SizeClass};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::block_in_place;

/// The bytes that are read for one append.
const STEP_BYTES: usize = 2 * MIB;
/// The time for an append of an interrupted restore to be committed.
const PAUSE: Duration = Duration::from_millis(50);

/// A partition that ends too early.
pub struct PartitionRestore {
    pub replicas: Replicas,
    pub saved: SavedPartition,
    /// Where it ended when the restore was planned.
    pub end_there: u64,
    pub meter: Arc<Meter>,
}

impl PartitionRestore {
    /// Appends what is missing. It stops at the first damage, which it returns.
    pub async fn run(mut self) -> anyhow::Result<Option<Damage>> {
        let is_overtaken = |it: &dlog_client::Error| it.code() == ErrorCode::OutOfOrderSequence;
        while let Err(error) = self.append().await {
            if !error.downcast_ref().is_some_and(is_overtaken) {
                return error.downcast().map(Some).context("run the same command again to resume");
            }
            tokio::time::sleep(PAUSE).await;
            let marks = self.replicas.offsets().await?;
            if let Comparison::Differs(why) = compare(&self.replicas, &self.saved, &marks).await? {
                let Replicas { topic, partition, .. } = &self.replicas;
                bail!("another producer writes to {topic}/{partition}: it {why}");
            }
            self.end_there = marks.high_watermark;
        }
        Ok(None)
    }

    async fn append(&self) -> anyhow::Result<()> {
        let Replicas { client, topic, id, partition, .. } = &self.replicas;
        let admin = client.admin();
        let topic = topic.to_string();
        let target =
            CopyTarget { topic, topic_id: *id, partition: *partition, source: String::new() };
        let from = Offset(self.end_there.max(self.saved.offsets.start));
        let mut backlog =
            Backlog { end: Offset(self.end_there), batches: [].into(), reach: Offset::ZERO };
        for (path, has) in self.saved.files.0.iter().filter(|(_, has)| from.0 < has.next_offset) {
            let mut saved = BatchReader::whole(path, *has)?;
            block_in_place(|| saved.records_before(from.0))?;
            loop {
                // The batches before damage are appended too.
                let read = block_in_place(|| read_step(&mut saved, from, &mut backlog));
                admin.copy(&target, &mut backlog).await?;
                match read? {
                    0 => break,
                    bytes => self.meter.add(bytes as u64),
                }
            }
        }
        backlog.reach = Offset(self.saved.offsets.end);
        Ok(admin.copy(&target, &mut backlog).await?)
    }
}

/// Adds the records of the next batches from `from` on to the backlog. Returns the batches' size.
fn read_step(
    saved: &mut BatchReader,
    from: Offset,
    backlog: &mut Backlog,
) -> anyhow::Result<usize> {
    let mut bytes = 0;
    while bytes < STEP_BYTES
        && backlog.batches.len() < BATCHES_MAX
        && let Some((header, batch)) = saved.next()?
    {
        backlog.batches.extend(convert_batch(header, &batch, from, SizeClass::Large)?);
        bytes += batch.len();
    }
    Ok(bytes)
}
