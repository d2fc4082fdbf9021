//! [`Sender`]: writes the jobs of dead letters to their topics again.

use crate::changing::Change;
use dlog_client::{
    Codec, Delivery, Error, ErrorCode, Producer, ProducerOptions, Record, TimestampMs,
};
use dlog_core::text::{command, flag};
use dlog_protocol::dead_letter::{self, Origin};
use std::collections::{BTreeMap, BTreeSet};

#[derive(Clone, Copy)]
struct Topic {
    id: u64,
    is_compacted: bool,
}

/// Why the job of a letter was not acknowledged.
pub enum Unsent {
    NoRecord,
    NoTopic(String),
    NotSubscribed(String),
    Compacted(String),
    Failed(Error),
}

impl Unsent {
    pub fn is_timeout(&self) -> bool {
        matches!(self, Unsent::Failed(error) if error.code() == ErrorCode::Timeout)
    }

    pub fn text(&self, queue: &str) -> String {
        match self {
            Unsent::NoRecord => "it lacks its job's record".to_owned(),
            Unsent::NoTopic(topic) => {
                format!("topic {topic:.250} doesn't exist, or this login may not use it")
            }
            Unsent::NotSubscribed(topic) => {
                let add = command(
                    "dlog queue alter",
                    &[queue],
                    &(flag("--topic", topic) + " --from latest"),
                );
                format!(
                    "the queue doesn't read topic {topic}, and wouldn't get the job; `{add}` adds \
                     it"
                )
            }
            Unsent::Compacted(topic) => {
                format!(
                    "{topic} is compacted, so the job would replace a newer value of its key; \
                     --overwrite allows that"
                )
            }
            Unsent::Failed(error) => error.to_string(),
        }
    }
}

pub struct Sender<'a> {
    change: &'a Change<'a>,
    producer: Option<Producer>,
    /// `None` for those that don't exist.
    topics: BTreeMap<String, Option<Topic>>,
    /// The topics that the queue reads, once they are needed.
    subscribed: Option<Vec<String>>,
    /// The topics that have got jobs, or would in a dry run.
    pub written: BTreeSet<String>,
}

impl<'a> Sender<'a> {
    pub fn new(change: &'a Change<'a>) -> Sender<'a> {
        let (topics, written) = Default::default();
        Sender { change, producer: None, topics, subscribed: None, written }
    }

    /// Looks up what [`Sender::send`] needs for the jobs of a topic, and returns its id if it
    /// exists.
    pub async fn prepare(&mut self, name: &str) -> Result<Option<u64>, Error> {
        let admin = self.change.client.admin();
        if self.subscribed.is_none() {
            self.subscribed = Some(admin.queue_definition(self.change.queue).await?.topics);
        }
        if !self.topics.contains_key(name) {
            let found = match admin.describe_topic(name).await {
                Ok(topic) => Some(Topic { id: topic.id, is_compacted: compacts(&topic.config) }),
                Err(error) if error.is_retryable() => return Err(error),
                Err(_) => None,
            };
            self.topics.insert(name.to_owned(), found);
        }
        Ok(self.topics[name].map(|topic| topic.id))
    }

    /// Returns the results in the order of the letters.
    pub async fn send(&mut self, letters: Vec<(Origin, Record)>) -> Vec<Result<(), Unsent>> {
        let mut started = Vec::new();
        for (origin, record) in letters {
            started.push(self.start(origin, record).await);
        }
        let mut results = Vec::new();
        for delivery in started {
            results.push(match delivery {
                Ok(Some(delivery)) => delivery.await.map(drop).map_err(Unsent::Failed),
                unsent => unsent.map(drop),
            });
        }
        results
    }

    /// A dry run has no delivery.
    async fn start(
        &mut self,
        origin: Origin,
        mut record: Record,
    ) -> Result<Option<Delivery>, Unsent> {
        self.check(&origin)?;
        self.written.insert(origin.topic.clone());
        if self.change.is_dry_run {
            return Ok(None);
        }
        dead_letter::strip(&mut record);
        let job = Record { timestamp: TimestampMs::NONE, ..record };
        let producer = self.producer().map_err(Unsent::Failed)?;
        producer
            .send(&origin.topic, Some(origin.partition), job)
            .await
            .map(Some)
            .map_err(Unsent::Failed)
    }

    fn check(&self, Origin { topic, has_record, .. }: &Origin) -> Result<(), Unsent> {
        if !has_record {
            return Err(Unsent::NoRecord);
        }
        let Some(found) = self.topics[topic] else { return Err(Unsent::NoTopic(topic.clone())) };
        if !self.subscribed.as_ref().is_some_and(|topics| topics.contains(topic)) {
            return Err(Unsent::NotSubscribed(topic.clone()));
        }
        if found.is_compacted && !self.change.overwrites {
            return Err(Unsent::Compacted(topic.clone()));
        }
        Ok(())
    }

    fn producer(&mut self) -> Result<&Producer, Error> {
        // The topic may have taken a job only because it was compressed.
        let options = ProducerOptions {
            create_missing: false,
            codec: Codec::Zstd,
            ..ProducerOptions::default()
        };
        let producer = match self.producer.take() {
            Some(known) => known,
            None => self.change.client.producer(options)?,
        };
        Ok(self.producer.insert(producer))
    }
}

/// Whether a topic with these settings is compacted.
pub fn compacts(config: &BTreeMap<String, String>) -> bool {
    config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}
