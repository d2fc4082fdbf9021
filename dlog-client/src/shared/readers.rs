//! [`Readers`]: reads a changing set of partitions. All topics share one limit on reading ahead.

use super::member::TopicPartition;
use super::starts::Beginning;
use crate::client::Client;
use crate::consumer::range::Range;
use crate::consumer::reader::{Chunk, Outages, Reader};
use crate::consumer::{CHUNKS_AHEAD, ConsumerOptions, PARTITIONS_AHEAD};
use crate::encryption::{Decryption, Opener, Refusals};
use crate::error::Error;
use crate::messages::Read;
use crate::metadata::Topic;
use dlog_core::{ErrorCode, PartitionIndex};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;

#[derive(Debug)]
pub(super) struct Readers {
    client: Client,
    options: Arc<ConsumerOptions>,
    pub(super) decryption: Option<Decryption>,
    refusals: Refusals,
    pub(super) warnings: Vec<String>,
    outages: Outages,
    ahead: Arc<Semaphore>,
    sender: mpsc::Sender<Result<Chunk, Error>>,
    chunks: mpsc::Receiver<Result<Chunk, Error>>,
    current: Chunk,
    /// By the number in their chunks. No number is used again, so a stopped reader's chunks are
    /// dropped.
    running: BTreeMap<u64, Running>,
    started: u64,
    paused: BTreeSet<TopicPartition>,
}

#[derive(Debug)]
struct Running {
    partition: TopicPartition,
    topic: Arc<Topic>,
    /// What the consumer hasn't taken yet.
    range: Range,
    /// Each reader has its own: after a loss records come again, which an older one would take for
    /// a replay.
    opener: Option<Box<Opener>>,
    /// `None` from the first chunk that comes during a pause until the pause ends.
    task: Option<Task>,
}

#[derive(Debug)]
struct Task(JoinHandle<()>);

impl Drop for Task {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Readers {
    pub(super) fn new(
        client: Client,
        options: Arc<ConsumerOptions>,
        refusals: Refusals,
    ) -> Readers {
        let (sender, chunks) = mpsc::channel(CHUNKS_AHEAD);
        let ahead = Arc::new(Semaphore::new(PARTITIONS_AHEAD));
        let (decryption, warnings, current, running, started, paused) = Default::default();
        Readers {
            client,
            options,
            decryption,
            refusals,
            warnings,
            outages: Outages::default(),
            ahead,
            sender,
            chunks,
            current,
            running,
            started,
            paused,
        }
    }

    pub(super) fn has_started(&self) -> bool {
        self.started > 0
    }

    pub(super) fn start(&mut self, Beginning { partition, topic, range, .. }: Beginning) {
        let mut opener =
            self.decryption.clone().map(|keys| Box::new(Opener::new(keys, &partition.topic)));
        if let Some(opener) = &mut opener {
            opener.join(&self.refusals);
            opener.goes_on_at(partition.partition, range.position.next);
        }
        self.run(Running { partition, topic, range, opener, task: None });
    }

    /// Replaces a partition's reader. A pause goes on.
    pub(super) fn restart(&mut self, beginning: Beginning) {
        self.running.retain(|_, running| running.partition != beginning.partition);
        self.start(beginning);
    }

    pub(super) fn set_paused(&mut self, partition: &TopicPartition, is_paused: bool) {
        if is_paused {
            self.paused.insert(partition.clone());
            return;
        }
        self.paused.remove(partition);
        let stopped =
            self.running.iter().find(|(_, it)| it.task.is_none() && it.partition == *partition);
        if let Some(running) =
            stopped.map(|(number, _)| *number).and_then(|number| self.running.remove(&number))
        {
            self.run(running);
        }
    }

    fn run(&mut self, running: Running) {
        self.started += 1;
        let number = self.started;
        let index = PartitionIndex(running.partition.partition);
        let topic = Arc::clone(&running.topic);
        let mut range = running.range;
        let client = self.client.clone();
        let options = Arc::clone(&self.options);
        let ahead = Arc::clone(&self.ahead);
        let chunks = self.sender.clone();
        let task = tokio::spawn(async move {
            let end = loop {
                let mut reader =
                    Reader::new(client.clone(), topic.clone(), index, range, None, options.clone());
                reader.number = number;
                match reader.read(&ahead, &chunks).await {
                    // One partition without a leader must not end the member.
                    Err(error) if options.follow && error.is_retryable() => {
                        range.position = reader.position
                    }
                    // The coordinator revokes the partitions of a deleted topic.
                    Err(error) if error.code() == ErrorCode::UnknownTopic => break Ok(()),
                    end => break end,
                }
            };
            let _ =
                chunks.send(Ok(Chunk { reader: number, end: Some(end), ..Chunk::default() })).await;
        });
        self.running.insert(number, Running { task: Some(Task(task)), ..running });
    }

    /// Stops the readers of these sorted partitions, and drops what they have read ahead.
    pub(super) fn stop(&mut self, partitions: &[TopicPartition]) {
        self.running.retain(|_, running| partitions.binary_search(&running.partition).is_err());
        self.paused.retain(|partition| partitions.binary_search(partition).is_err());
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
        let Some(Running { partition, range, opener, task, .. }) =
            self.running.get_mut(&chunk.reader)
        else {
            return Ok(None);
        };
        if !chunk.records.is_empty() && self.paused.contains(partition) {
            (*task, range.is_behind) = (None, true);
        }
        if task.is_none() {
            return Ok(None);
        }
        self.warnings.extend(self.outages.take_warning(chunk));
        if let (Some(opener), Some((partition, next))) = (opener.as_mut(), chunk.moved.take()) {
            opener.goes_on_at(partition, next);
        }
        let (next, record) = match (chunk.records.pop_front(), opener) {
            (Some(found), Some(opener)) => (Some(found.offset.plus(1)), opener.open(found)?),
            (Some(found), None) => (Some(found.offset.plus(1)), Some(found)),
            (None, _) => (chunk.passed.take().map(|(_, next)| next), None),
        };
        range.position.next = next.unwrap_or(range.position.next);
        range.position.until = chunk.until.map(|(_, until)| until).or(range.position.until);
        let read = next.map(|next| Read { partition: partition.clone(), next, record });
        if let Some(end) = chunk.end.take() {
            self.running.remove(&chunk.reader);
            end?;
        }
        Ok(read)
    }
}
