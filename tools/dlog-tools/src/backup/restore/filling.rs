//! Writes the missing records of a partition exactly once, however often a restore is interrupted.
//!
//! A record's number in the backup is its offset in the target, so the high watermark says where to
//! resume. A batch of an interrupted restore may still be in flight at that point. Each batch
//! therefore carries a producer sequence derived from the previous batch in the log, so the leader
//! accepts only one of two batches for the same offset.

use super::packing::{Packed, Repacker};
use crate::backup::archive::batches::{Damage, Extent};
use crate::backup::meter::Meter;
use crate::backup::replicas::Replicas;
use anyhow::{Context, bail};
use dlog_client::ErrorCode;
use dlog_core::ProducerId;
use dlog_core::batch::{BatchHeader, ProducerSequence, stamp_producer};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// Batches that are read ahead.
const AHEAD: usize = 2;
/// Pause before a partition is checked again after another batch came first.
const PAUSE: Duration = Duration::from_millis(50);

/// A partition that lacks records.
pub struct PartitionRestore {
    pub replicas: Replicas,
    /// The settings that the leader must know before it gets a batch.
    pub config: BTreeMap<String, String>,
    /// Its file in the backup.
    pub path: PathBuf,
    /// The valid part of the file.
    pub has: Extent,
    pub meter: Arc<Meter>,
}

/// The sequence of a producer that begins at this offset. A cluster assigns far lower producer
/// ids, so these don't collide with them.
fn begin(at: u64) -> ProducerSequence {
    ProducerSequence { id: ProducerId(i64::MAX - at as i64), epoch: 0, base_sequence: 0 }
}

/// The sequence after this batch, if a restore wrote it.
pub fn after(last: &BatchHeader) -> Option<ProducerSequence> {
    let producer = last.producer().filter(ProducerSequence::is_restore)?;
    let base_sequence = ProducerSequence::advance(producer.base_sequence, last.record_count);
    Some(ProducerSequence { base_sequence, ..producer })
}

impl PartitionRestore {
    /// Writes all missing records, up to the first damage, which it returns.
    pub async fn run(self) -> anyhow::Result<Option<Damage>> {
        let mut stuck = (0, Instant::now());
        loop {
            let end = self.replicas.offsets().await?.high_watermark;
            if end >= self.has.records {
                return Ok(None);
            }
            if end > stuck.0 {
                stuck = (end, Instant::now());
            } else if stuck.1.elapsed() > self.replicas.timeout {
                let Replicas { topic, partition, .. } = &self.replicas;
                bail!(
                    "another producer writes to {topic}/{partition}; stop it, and run the same \
                     command again"
                );
            }
            match self.fill(end).await {
                Ok(reached) if reached >= self.has.records => return Ok(None),
                Ok(_) => tokio::time::sleep(PAUSE).await,
                Err(error) => return error.downcast::<Damage>().map(Some),
            }
        }
    }

    /// Writes from this record on, until all are there or another batch was faster. Returns the
    /// offset after the last record that it knows to be written.
    async fn fill(&self, from: u64) -> anyhow::Result<u64> {
        let mut sequence = self.sequence(from).await?;
        let mut appender = self.replicas.appender(self.config.clone());
        let mut batches = self.read(from);
        let mut at = from;
        while let Some(packed) = batches.recv().await {
            let Packed { bytes, records } = packed?;
            let offset = loop {
                match appender.append(stamp_producer(&bytes, sequence)).await {
                    Ok(offset) => break offset,
                    Err(error) if error.code() == ErrorCode::OutOfOrderSequence => return Ok(at),
                    // The producer expired after a day of inactivity, so none of its batches is
                    // still in flight.
                    Err(error)
                        if error.code() == ErrorCode::UnknownProducerId
                            && sequence != begin(at) =>
                    {
                        sequence = begin(at);
                    }
                    Err(error) => {
                        return Err(error).context("run the same command again to resume");
                    }
                }
            };
            if offset != at {
                let Replicas { topic, partition, .. } = &self.replicas;
                bail!(
                    "another producer writes to {topic}/{partition}: record {at} got offset \
                     {offset}"
                );
            }
            sequence.base_sequence = ProducerSequence::advance(sequence.base_sequence, records);
            at += u64::from(records);
            self.meter.add(bytes.len() as u64);
        }
        Ok(at)
    }

    /// The next batch's sequence, which follows from the batch before it.
    async fn sequence(&self, from: u64) -> anyhow::Result<ProducerSequence> {
        let Some(last) = from.checked_sub(1) else { return Ok(begin(0)) };
        // Compaction keeps the last record of a log, with its producer and sequence number.
        let batch = self.replicas.first_batch(last..from).await?;
        let Replicas { topic, partition, .. } = &self.replicas;
        let after = batch.and_then(|(header, _)| after(&header));
        after.with_context(|| format!("another producer has written to {topic}/{partition}"))
    }

    /// The batches from this record on, read ahead on a thread of their own.
    fn read(&self, from: u64) -> mpsc::Receiver<anyhow::Result<Packed>> {
        let (sender, receiver) = mpsc::channel(AHEAD);
        let path = self.path.clone();
        let has = self.has;
        tokio::task::spawn_blocking(move || {
            let mut packing = match Repacker::open(&path, has, from) {
                Ok(packing) => packing,
                Err(error) => return drop(sender.blocking_send(Err(error))),
            };
            // Ends after an error, or when the receiver is gone.
            while let Some(next) = packing.next().transpose() {
                let is_last = next.is_err();
                if sender.blocking_send(next).is_err() || is_last {
                    return;
                }
            }
        });
        receiver
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{BatchBuilder, Codec, Record, TimestampMs};

    #[test]
    fn a_sequence_follows_from_the_batch_before() {
        let batch = |producer: Option<ProducerSequence>| {
            let mut builder = BatchBuilder::new(Codec::None);
            builder.set_producer(producer);
            for value in ["one", "two"] {
                builder.push(&Record::new(TimestampMs(5), value)).expect("fits");
            }
            BatchHeader::decode(&builder.build().expect("a batch")).expect("whole")
        };
        let second = after(&batch(Some(begin(7)))).expect("ours");
        assert_eq!((second.id, second.base_sequence), (begin(7).id, 2));
        let wrapped = ProducerSequence { base_sequence: i32::MAX, ..begin(7) };
        assert_eq!(after(&batch(Some(wrapped))).expect("ours").base_sequence, 1);
        let other = ProducerSequence { id: ProducerId(1000), ..begin(0) };
        assert!(after(&batch(Some(other))).is_none() && after(&batch(None)).is_none());
        assert_ne!(begin(0).id, begin(1).id);
    }
}
