//! Starts a [`Consumer`]'s readers, and starts them again after a seek or a pause.

use super::added::Added;
use super::range::{self, Range, Wanted};
use super::reader::{Chunk, NewPartitions, Reader};
use super::{CHUNKS_AHEAD, Consumer, ConsumerOptions, PARTITIONS_AHEAD, Start};
use crate::client::Client;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::{NodeInfo, Topic};
use dlog_core::{ErrorCode, Offset, PartitionIndex};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinSet;

/// What a consumer reads.
#[derive(Debug)]
pub(super) struct Plan {
    pub(super) client: Client,
    /// It has all partitions of `ranges`.
    pub(super) topic: Arc<Topic>,
    pub(super) node: Option<NodeInfo>,
    pub(super) options: Arc<ConsumerOptions>,
    /// As of the last start of the readers.
    pub(super) ranges: BTreeMap<u32, Range>,
    pub(super) paused: BTreeSet<u32>,
    /// The partitions that were paused at the last start of the readers.
    pub(super) left_out: BTreeSet<u32>,
}

impl Plan {
    /// Starts a reader for each partition that has something left to read.
    pub(super) fn start(&mut self) -> (mpsc::Receiver<Result<Chunk, Error>>, JoinSet<()>) {
        let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
        let mut readers = JoinSet::new();
        let Plan { client, topic, node, options, .. } = &*self;
        let ahead = Arc::new(Semaphore::new(PARTITIONS_AHEAD));
        if options.follow && options.partitions.is_empty() && options.to.is_none() {
            let client = client.clone();
            let topic = topic.clone();
            let node = node.clone();
            let options = options.clone();
            readers.spawn(
                Added { client, topic, node, options, ahead: ahead.clone() }
                    .run(sender.downgrade()),
            );
        }
        for (partition, range) in
            self.ranges.iter().filter(|(_, range)| !range.position.is_at_end())
        {
            let ahead = ahead.clone();
            let sender = sender.clone();
            if self.paused.contains(partition) {
                // This sender keeps the stream from ending with records unread.
                readers.spawn(async move { sender.closed().await });
                continue;
            }
            let index = PartitionIndex(*partition);
            let reader = Reader::new(
                client.clone(),
                topic.clone(),
                index,
                *range,
                node.clone(),
                options.clone(),
            );
            readers.spawn(reader.run(ahead, sender));
        }
        self.left_out.clone_from(&self.paused);
        (chunks, readers)
    }
}

impl Consumer {
    /// Goes on in a partition at `to`, and returns that offset. It works after the end or an error
    /// too. Without `follow`, the partition then ends where it ends now. Safe to cancel: nothing
    /// has moved then.
    ///
    /// # Errors
    /// `unknown_partition` unless the consumer reads the partition; `offset_out_of_range` as
    /// [`OnGap`](super::OnGap) says; `invalid_argument` if it decrypts, since records would look
    /// replayed or missing; `timeout`.
    pub async fn seek(&mut self, partition: u32, to: Start) -> Result<Offset, Error> {
        let Plan { client, topic, node, options, ranges, .. } = &self.plan;
        if self.opener.is_some() {
            return Err(Error::rejected(
                ErrorCode::InvalidArgument,
                "a consumer that decrypts can't seek; open another",
            ));
        }
        if !ranges.contains_key(&partition) {
            let text = format!("this consumer doesn't read {}/{partition}", topic.name);
            return Err(Error::rejected(ErrorCode::UnknownPartition, text));
        }
        let options = ConsumerOptions { from: to, ..ConsumerOptions::clone(options) };
        let partitions = &[PartitionIndex(partition)];
        let starts = &BTreeMap::new();
        let wanted = Wanted { partitions, starts, ends: None, options: &options };
        let deadline = Deadline::after(options.timeout);
        let range = range::find(client, topic, wanted, node.as_ref(), deadline, &mut self.warnings)
            .await?[0];
        self.passed.remove(&partition);
        self.failed = false;
        self.restart(Some((partition, range)));
        Ok(range.position.next)
    }

    /// Returns no records of this partition until [`Consumer::resume`]. The stream doesn't end
    /// while it has unread records. A change of the paused partitions drops what was read ahead.
    pub fn pause(&mut self, partition: u32) {
        self.plan.paused.insert(partition);
        self.is_steered = true;
    }

    /// Goes on with a paused partition where it stopped.
    pub fn resume(&mut self, partition: u32) {
        self.is_steered |= self.plan.paused.remove(&partition);
    }

    /// Applies the pauses. It waits for a poll, so that one which is undone before costs nothing.
    pub(super) fn follow_pauses(&mut self) {
        if std::mem::take(&mut self.is_steered)
            && !self.failed
            && self.plan.paused != self.plan.left_out
        {
            self.restart(None);
        }
    }

    /// Keeps what a later start of the readers has to know.
    pub(super) fn note_plan(&mut self, until: Option<(u32, Offset)>, added: Option<NewPartitions>) {
        if let Some((partition, until)) = until {
            self.plan
                .ranges
                .entry(partition)
                .and_modify(|range| range.position.until = Some(until));
        }
        let Some(NewPartitions { topic, ranges }) = added else { return };
        self.plan.topic = topic;
        self.plan.ranges.extend(ranges.iter().map(|(partition, range)| (partition.0, *range)));
        if ranges.iter().any(|(partition, _)| self.plan.paused.contains(&partition.0)) {
            self.restart(None);
        }
    }

    fn restart(&mut self, moved: Option<(u32, Range)>) {
        self.positions = self.positions();
        self.positions.extend(moved.map(|(partition, range)| (partition, range.position.next)));
        self.plan.ranges.extend(moved);
        for (partition, range) in &mut self.plan.ranges {
            range.position.next =
                self.positions.get(partition).copied().unwrap_or(range.position.next);
            range.is_behind = true;
        }
        self.current.clear();
        self.chunk_end = None;
        (self.chunks, self.readers) = self.plan.start();
    }
}
