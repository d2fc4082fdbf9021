//! [`Readers`]: reads a changing set of partitions. All topics share one limit on reading ahead.

use super::member::TopicPartition;
use super::starts::Beginning;
use crate::client::Client;
use crate::consumer::reader::{Chunk, Reader};
use crate::consumer::{CHUNKS_AHEAD, ConsumedRecord, ConsumerOptions, PARTITIONS_AHEAD};
use crate::encryption::{Decryption, Opener};
use crate::error::Error;
use dlog_core::{ErrorCode, Offset, PartitionIndex};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;

#[derive(Debug)]
pub(super) struct Readers {
    client: Client,
    options: Arc<ConsumerOptions>,
    pub(super) decryption: Option<Decryption>,
    pub(super) warnings: Vec<String>,
    ahead: Arc<Semaphore>,
    sender: mpsc::Sender<Result<Chunk, Error>>,
    chunks: mpsc::Receiver<Result<Chunk, Error>>,
    current: Chunk,
    /// By the number in their chunks. No number is used again, so a stopped reader's chunks are dropped.
    running: BTreeMap<u64, Running>,
    started: u64,
}

#[derive(Debug)]
struct Running {
    partition: TopicPartition,
    /// Each reader has its own: after a loss records come again, which an older one would take for a replay.
    opener: Option<Box<Opener>>,
    task: JoinHandle<()>,
}

impl Drop for Running {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// A partition's progress: the next offset, and the record before it unless that is left out.
pub(super) struct Read {
    pub(super) partition: TopicPartition,
    pub(super) next: Offset,
    pub(super) record: Option<ConsumedRecord>,
}

impl Readers {
    pub(super) fn new(client: Client, options: Arc<ConsumerOptions>) -> Readers {
        let ((sender, chunks), ahead) = (mpsc::channel(CHUNKS_AHEAD), Arc::new(Semaphore::new(PARTITIONS_AHEAD)));
        let (decryption, warnings, current, running, started) = Default::default();
        Readers { client, options, decryption, warnings, ahead, sender, chunks, current, running, started }
    }

    pub(super) fn has_started(&self) -> bool {
        self.started > 0
    }

    pub(super) fn start(&mut self, Beginning { partition, topic, mut range, .. }: Beginning) {
        self.started += 1;
        let mut opener = self.decryption.clone().map(|keys| Box::new(Opener::new(keys, &partition.topic)));
        opener.iter_mut().for_each(|opener| opener.goes_on_at(partition.partition, range.position.next));
        let (number, index) = (self.started, PartitionIndex(partition.partition));
        let (client, options) = (self.client.clone(), Arc::clone(&self.options));
        let (ahead, chunks) = (Arc::clone(&self.ahead), self.sender.clone());
        let task = tokio::spawn(async move {
            let end = loop {
                let mut reader = Reader::new(client.clone(), topic.clone(), index, range, None, options.clone());
                reader.number = number;
                match reader.read(&ahead, &chunks).await {
                    // One partition without a leader must not end the member.
                    Err(error) if options.follow && error.is_retryable() => range.position = reader.position,
                    // The coordinator revokes the partitions of a deleted topic.
                    Err(error) if error.code() == ErrorCode::UnknownTopic => break Ok(()),
                    end => break end,
                }
            };
            let _ = chunks.send(Ok(Chunk { reader: number, end: Some(end), ..Chunk::default() })).await;
        });
        self.running.insert(number, Running { partition, opener, task });
    }

    /// Stops the readers of these sorted partitions, and drops what they have read ahead.
    pub(super) fn stop(&mut self, partitions: &[TopicPartition]) {
        self.running.retain(|_, running| partitions.binary_search(&running.partition).is_err());
    }

    /// `None` while no partition has anything left to read.
    pub(super) fn poll(&mut self, context: &mut Context<'_>) -> Poll<Result<Option<Read>, Error>> {
        loop {
            let read = self.next_of_chunk()?;
            if read.is_some() || self.running.is_empty() {
                return Poll::Ready(Ok(read));
            }
            self.current = ready!(self.chunks.poll_recv(context)).expect("this has a sender")?;
        }
    }

    fn next_of_chunk(&mut self) -> Result<Option<Read>, Error> {
        let chunk = &mut self.current;
        let Some(Running { partition, opener, .. }) = self.running.get_mut(&chunk.reader) else { return Ok(None) };
        self.warnings.extend(chunk.warning.take());
        if let (Some(opener), Some((partition, next))) = (opener.as_mut(), chunk.moved.take()) {
            opener.goes_on_at(partition, next);
        }
        let (next, record) = match (chunk.records.pop_front(), opener) {
            (Some(found), Some(opener)) => (Some(found.offset.plus(1)), opener.open(found)?),
            (Some(found), None) => (Some(found.offset.plus(1)), Some(found)),
            (None, _) => (chunk.passed.take().map(|(_, next)| next), None),
        };
        let read = next.map(|next| Read { partition: partition.clone(), next, record });
        if let Some(end) = chunk.end.take() {
            self.running.remove(&chunk.reader);
            end?;
        }
        Ok(read)
    }
}
