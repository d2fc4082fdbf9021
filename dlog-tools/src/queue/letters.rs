//! Reads a queue's dead letters, and sends them back to their topics.
//!
//! The start of a second queue, `QUEUE.retried`, says which were sent. A group's offsets would expire, and old
//! letters would then be sent again.

use crate::queue_losses::compacts;
use anyhow::{Context, bail};
use dlog_client::queue::QueueSettings;
use dlog_client::v1::GroupPosition;
use dlog_client::{
    Client, ConsumedRecord, Consumer, ConsumerOptions, Delivery, Error, ErrorCode, Offset, OnGap, Producer,
    ProducerOptions, ReadLevel, Record, TimestampMs,
};
use dlog_core::text::{command, flag};
use dlog_format::cli::runtime::Interrupts;
use dlog_format::out;
use dlog_protocol::dead_letter::{self, NOT_COPIED, Origin};
use futures_util::FutureExt;
use std::collections::BTreeMap;

/// So many letters are sent before the start follows. After `kill -9` they may be sent twice.
const LETTERS_AT_ONCE: usize = 1_000;

pub struct Letters<'a> {
    client: &'a Client,
    queue: &'a str,
    topic: &'a str,
    consumer: Consumer,
    /// Whether each of the jobs' topics is compacted.
    compacted: BTreeMap<String, bool>,
}

/// A letter that was read: its partition and offset, and its job on the way back if it is sent.
type Sent = (u32, u64, anyhow::Result<Option<Delivery>>);

#[derive(Default)]
pub struct Resent {
    pub sent: u64,
    /// Letters without their job's record.
    pub empty: u64,
    pub is_interrupted: bool,
}

/// The queue whose starts say which of a queue's letters were sent back.
pub fn progress_of(queue: &str) -> String {
    format!("{queue}.retried")
}

impl<'a> Letters<'a> {
    /// The letters that `topic` has now, and that weren't sent back.
    pub async fn open(client: &'a Client, queue: &'a str, topic: &'a str) -> Result<Letters<'a>, Error> {
        let partitions = match client.admin().describe_queue(&progress_of(queue)).await {
            Err(error) if error.code() == ErrorCode::UnknownGroup => Vec::new(),
            described => described?.partitions,
        };
        let own = partitions.into_iter().filter(|it| it.topic == topic);
        let starts = BTreeMap::<u32, Offset>::from_iter(own.map(|it| (it.partition, it.start)));
        let options =
            ConsumerOptions { read: ReadLevel::Linearizable, on_gap: OnGap::Earliest, ..ConsumerOptions::new(topic) };
        Ok(Letters {
            client,
            queue,
            topic,
            consumer: client.consumer_at(options, &starts).await?,
            compacted: BTreeMap::new(),
        })
    }

    /// The next record, with its origin if it is one of this queue's letters.
    pub async fn next(&mut self) -> Result<Option<(ConsumedRecord, Option<Origin>)>, Error> {
        let found = self.consumer.next().await.transpose()?;
        self.consumer.take_warnings().into_iter().for_each(|warning| out::note(format!("warning: {warning}")));
        Ok(found.map(|found| {
            let origin = Origin::of(&found.record).filter(|origin| origin.queue == self.queue);
            (found, origin)
        }))
    }

    /// Sends each job to its own topic and partition, and passes its letter once that is acknowledged.
    /// A signal ends it once the start has followed.
    pub async fn resend(
        mut self,
        overwrites: bool,
        mut interrupts: Interrupts,
        resent: &mut Resent,
    ) -> anyhow::Result<()> {
        let (admin, progress) = (self.client.admin(), progress_of(self.queue));
        admin.ensure_queue(&progress, &[self.topic], &QueueSettings::default()).await?;
        let options = ProducerOptions { create_missing: false, ..ProducerOptions::default() };
        let producer = self.client.fail_stop_producer(options)?;
        loop {
            if tokio::task::unconstrained(interrupts.next()).now_or_never().is_some() {
                resent.is_interrupted = true;
                return Ok(());
            }
            let all = self.send_some(&producer, overwrites, resent).await?;
            if all.is_empty() {
                return Ok(());
            }
            let (mut passed, mut failed) = (BTreeMap::new(), BTreeMap::new());
            for (partition, offset, sent) in all {
                let acknowledged = match sent {
                    Ok(Some(delivery)) => delivery.await.map(|_| resent.sent += 1).map_err(anyhow::Error::from),
                    other => other.map(drop),
                };
                match acknowledged {
                    Err(error) => _ = failed.entry(partition).or_insert((offset, error)),
                    Ok(()) if !failed.contains_key(&partition) => _ = passed.insert(partition, offset + 1),
                    Ok(()) => {}
                }
            }
            let position = |(partition, offset)| GroupPosition {
                topic: self.topic.to_owned(),
                partition,
                offset,
                metadata: String::new(),
            };
            if !passed.is_empty() {
                let moved = admin.set_positions(&progress, passed.into_iter().map(position).collect());
                moved.await.context("can't note which letters were sent, so the next retry sends them again")?;
            }
            if let Some((partition, (offset, error))) = failed.pop_first() {
                let place = flag("--topic", &format!("{}:{partition}", self.topic));
                let skip = command("dlog queue seek", &[&progress], &format!("{place} --to {}", offset + 1));
                out::note(format!(
                    "repeat the command once the cause is removed, or after `{skip}` gives that letter up"
                ));
                return Err(error).context(format!("letter {offset} of {}/{partition} was not sent", self.topic));
            }
        }
    }

    async fn is_compacted(&mut self, topic: &str) -> Result<bool, Error> {
        if !self.compacted.contains_key(topic) {
            let config = self.client.admin().describe_topic(topic).await?.config;
            self.compacted.insert(topic.to_owned(), compacts(&config));
        }
        Ok(self.compacted[topic])
    }

    async fn send_some(
        &mut self,
        producer: &Producer,
        overwrites: bool,
        resent: &mut Resent,
    ) -> Result<Vec<Sent>, Error> {
        let mut all = Vec::<Sent>::new();
        while all.len() < LETTERS_AT_ONCE
            && all.last().is_none_or(|(.., sent)| sent.is_ok())
            && let Some((ConsumedRecord { partition, offset, mut record }, origin)) = self.next().await?
        {
            let sent = match origin {
                None => Ok(None),
                Some(origin) if record.value.is_none() && origin.message.ends_with(NOT_COPIED) => {
                    let Origin { topic, partition, offset, .. } = origin;
                    out::note(format!(
                        "job {offset} of {topic}/{partition} is not retried: its letter lacks its record"
                    ));
                    resent.empty += 1;
                    Ok(None)
                }
                Some(origin) => {
                    dead_letter::strip(&mut record);
                    let job = Record { timestamp: TimestampMs::NONE, ..record };
                    let send = async {
                        if !overwrites && self.is_compacted(&origin.topic).await? {
                            bail!(
                                "{} is compacted, so the job would replace a newer value of its key; --overwrite allows that",
                                origin.topic
                            );
                        }
                        Ok(Some(producer.send(&origin.topic, Some(origin.partition), job).await?))
                    };
                    send.await
                }
            };
            all.push((partition, offset.0, sent));
        }
        Ok(all)
    }
}
