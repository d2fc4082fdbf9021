//! Restores a partition with the offsets that its records had. Each append names the end that it
//! expects, so the high watermark says where to resume.

use super::comparing::{Comparison, compare};
use super::filling::PartitionRestore;
use crate::backup::archive::batches::{BatchReader, Damage, Extent};
use crate::backup::replicas::Replicas;
use anyhow::{Context, bail};
use dlog_client::{CopyTarget, ErrorCode};
use dlog_core::Offset;
use dlog_core::copy::{BATCHES_MAX, Backlog, convert_batch};
use dlog_core::limits::MIB;
use std::ops::Range;
use std::time::Duration;
use tokio::task::block_in_place;

/// The bytes that are read for one append.
const STEP_BYTES: usize = 2 * MIB;
/// The time for an append of an interrupted restore to be committed.
const PAUSE: Duration = Duration::from_millis(50);

/// Makes the log cover `offsets`. It stops at the first damage, which it returns.
pub async fn fill(
    restore: PartitionRestore,
    offsets: Range<u64>,
) -> anyhow::Result<Option<Damage>> {
    let Replicas { client, topic, partition, .. } = &restore.replicas;
    let is_overtaken = |error: &dlog_client::Error| error.code() == ErrorCode::OutOfOrderSequence;
    let log_start = loop {
        let marks = restore.replicas.offsets().await?;
        let saved = (restore.has, Some(offsets.end));
        if let Comparison::Differs(why) =
            compare(&restore.replicas, &restore.path, saved, &marks).await?
        {
            bail!("another producer writes to {topic}/{partition}: it {why}");
        }
        match append(&restore, marks.high_watermark..offsets.end).await {
            Ok(()) => break marks.log_start,
            Err(error) if error.downcast_ref().is_some_and(is_overtaken) => {
                tokio::time::sleep(PAUSE).await
            }
            Err(error) => {
                return error.downcast().map(Some).context("run the same command again to resume");
            }
        }
    };
    if log_start < offsets.start {
        client.admin().trim(topic.as_str(), &[(*partition, Offset(offsets.start))].into()).await?;
    }
    Ok(None)
}

async fn append(
    PartitionRestore { replicas, path, has, meter, .. }: &PartitionRestore,
    offsets: Range<u64>,
) -> anyhow::Result<()> {
    let admin = replicas.client.admin();
    let topic = replicas.topic.to_string();
    let target = CopyTarget {
        topic,
        topic_id: replicas.id,
        partition: has.partition,
        source: String::new(),
    };
    let mut backlog =
        Backlog { end: Offset(offsets.start), batches: [].into(), reach: Offset::ZERO };
    if has.records > 0 && offsets.start < has.next_offset {
        let mut saved = BatchReader::open(path, Extent::empty(has.partition), has.bytes)?;
        block_in_place(|| saved.records_before(offsets.start))?;
        loop {
            // The batches before damage are appended too.
            let read = block_in_place(|| read_step(&mut saved, &mut backlog));
            admin.copy(&target, &mut backlog).await?;
            match read? {
                0 => break,
                bytes => meter.add(bytes as u64),
            }
        }
    }
    backlog.reach = Offset(offsets.end);
    Ok(admin.copy(&target, &mut backlog).await?)
}

/// Adds the next batches to the backlog, and returns their size.
fn read_step(saved: &mut BatchReader, backlog: &mut Backlog) -> anyhow::Result<usize> {
    let mut bytes = 0;
    while bytes < STEP_BYTES
        && backlog.batches.len() < BATCHES_MAX
        && let Some((header, batch)) = saved.next()?
    {
        backlog.batches.extend(convert_batch(
            header,
            &batch,
            backlog.end,
            dlog_core::SizeClass::Large,
        )?);
        bytes += batch.len();
    }
    Ok(bytes)
}
