//! [`Origin`]: where one partition is read, and how far.

use super::missing::Held;
use super::survivor::Survivor;
use crate::archive::batches::Extent;
use crate::concurrent;
use crate::missing::Missing;
use crate::replicas::Replicas;
use dlog_client::BatchStream;
use dlog_client::HeldBack;
use dlog_client::v1::{LocalPartition, OpenTransaction, PartitionCut, PartitionOffsets};
use dlog_core::batch::BatchHeader;
use std::sync::Arc;

pub struct Origin {
    pub replicas: Replicas,
    /// `high_watermark` is the offset up to which it is read.
    pub marks: PartitionOffsets,
    /// Whether an open transaction ends the log there.
    pub is_held_back: bool,
    /// The partition at a survivor; `None` if it is read from its leader.
    pub held: Option<Held>,
    /// Its part of the run's cut, whose last stable offset is in `marks`.
    pub cut: Option<PartitionCut>,
}

impl Origin {
    /// Asks the leaders of a topic's partitions, and waits one moment for all open transactions.
    pub async fn at_leaders(partitions: Vec<Replicas>) -> anyhow::Result<Vec<Origin>> {
        let ask = |replicas: Replicas| async move {
            Ok(Origin {
                marks: replicas.offsets().await?,
                replicas,
                is_held_back: false,
                held: None,
                cut: None,
            })
        };
        let mut all = concurrent::run(Vec::from_iter(partitions.into_iter().map(ask))).await?;
        let mut open = HeldBack::default();
        all.iter().for_each(|origin| open.note(&origin.marks, None));
        let Some(first) = all.first() else { return Ok(all) };
        if open.is_empty() {
            return Ok(all);
        }
        open.wait(&first.replicas.client.admin(), first.replicas.topic.as_str(), HeldBack::WAIT)
            .await?;
        let waited =
            all.iter().filter(|origin| origin.marks.high_watermark < origin.marks.uncommitted_end);
        for now in
            concurrent::run(Vec::from_iter(waited.map(|origin| ask(origin.replicas.clone()))))
                .await?
        {
            let origin = &mut all[now.replicas.partition as usize];
            *origin = Origin {
                is_held_back: now.marks.high_watermark < origin.marks.uncommitted_end,
                ..now
            };
        }
        Ok(all)
    }

    /// A partition of which the survivor has no replica counts as empty.
    pub fn at_survivor(
        replicas: Replicas,
        survivor: &Arc<Survivor>,
        local: LocalPartition,
    ) -> Origin {
        let marks = local.replica.as_ref().map(|replica| PartitionOffsets {
            log_start: replica.log_start,
            high_watermark: replica.end,
            compacted_to: replica.compacted_to,
            tombstones_below: replica.tombstones_below,
            has_transactions: replica.has_transactions,
            ..PartitionOffsets::default()
        });
        let held = Some(Held { survivor: Arc::clone(survivor), local, with_unconfirmed: false });
        Origin { replicas, marks: marks.unwrap_or_default(), is_held_back: false, held, cut: None }
    }

    pub fn at_cut(replicas: Replicas, cut: &PartitionCut) -> Origin {
        let marks = cut.offsets.clone().unwrap_or_default();
        Origin { replicas, marks, is_held_back: false, held: None, cut: Some(cut.clone()) }
    }

    /// `TOPIC/N`.
    pub fn name(&self) -> String {
        format!("{}/{}", self.replicas.topic, self.replicas.partition)
    }

    /// The first offset to read.
    pub fn start(&self) -> u64 {
        self.marks.log_start.max(self.held.as_ref().map_or(0, Held::skipped_below))
    }

    /// The offset to read up to. A record that compaction has removed may have been replaced by one
    /// after the high watermark.
    pub fn end(&self) -> u64 {
        self.marks.high_watermark.max(self.marks.compacted_to)
    }

    /// Moves the end of a survivor's replica.
    pub fn set_end(&mut self, end: u64) {
        if let Some(replica) = self.held.as_mut().and_then(|held| held.local.replica.as_mut()) {
            (self.marks.high_watermark, replica.end) = (end, end);
            replica.open_transactions.retain(|open| open.first_offset < end);
        }
    }

    /// Learns how far retention and compaction have come since. With `moves_end`, a leader is read
    /// up to its present end. A survivor's end stays, because its open transactions are as of that
    /// end.
    pub async fn refresh(&mut self, moves_end: bool) -> anyhow::Result<()> {
        let now = match &self.held {
            Some(held) => held.survivor.offsets(self.replicas.id, self.replicas.partition).await?,
            None => self.replicas.offsets().await?,
        };
        update(&mut self.marks, &now, moves_end && self.held.is_none());
        Ok(())
    }

    /// As [`Replicas::read`]. The caller must leave out the batches for which [`Origin::is_open`]
    /// holds.
    pub fn read(&self, next: u64, until: u64) -> BatchStream {
        let stream = self.replicas.read(next, until);
        match &self.held {
            Some(held) => stream.at_survivor(&held.survivor.name, &held.survivor.address),
            None => stream,
        }
    }

    /// The open transactions that a read goes past.
    pub fn open_transactions(&self) -> &[OpenTransaction] {
        let replica = self.held.as_ref().and_then(|held| held.local.replica.as_ref());
        replica.map_or(&[], |replica| &replica.open_transactions)
    }

    /// Whether a batch belongs to one of them.
    pub fn is_open(&self, batch: &BatchHeader) -> bool {
        self.open_transactions()
            .iter()
            .any(|open| is_of_transaction(batch, open.producer_id, open.first_offset))
    }

    /// What a survivor can't add to a file that has this part.
    pub fn missing(&self, has: Extent) -> Vec<Missing> {
        self.held.as_ref().map(|held| held.missing(&self.name(), has)).unwrap_or_default()
    }
}

/// Takes the start, and perhaps the end, from newer offsets.
fn update(marks: &mut PartitionOffsets, now: &PartitionOffsets, moves_end: bool) {
    (marks.log_start, marks.compacted_to) = (now.log_start, now.compacted_to);
    marks.hidden_below_start = now.hidden_below_start;
    if moves_end {
        marks.high_watermark = marks.high_watermark.max(now.high_watermark);
    }
}

/// Whether this producer has written a batch in a transaction, at the offset `from` or later.
pub fn is_of_transaction(batch: &BatchHeader, producer_id: i64, from: u64) -> bool {
    batch.is_transactional() && batch.producer_id == producer_id && batch.base_offset.0 >= from
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_retention_has_overtaken_gets_a_new_end() {
        let at = |log_start, high_watermark| PartitionOffsets {
            log_start,
            high_watermark,
            ..Default::default()
        };
        let updated = |moves_end| {
            let mut marks = at(0, 100);
            update(&mut marks, &at(300, 400), moves_end);
            (marks.log_start, marks.high_watermark)
        };
        assert_eq!([true, false].map(updated), [(300, 400), (300, 100)]);
    }
}
