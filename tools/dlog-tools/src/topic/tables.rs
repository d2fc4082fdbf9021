//! Warns of settings that would hide a table's keys, or that do nothing for it.

use dlog_client::v1::TopicDescription;
use dlog_client::{Client, ConsumerOptions, Error};
use dlog_core::partitioner::Partitioner;
use dlog_core::table::PARTITIONER;
use dlog_format::out;
use std::collections::{BTreeMap, HashSet};
use std::hash::{BuildHasher, RandomState};

type Config = BTreeMap<String, String>;

pub fn partitioner(config: &Config) -> Option<Partitioner> {
    Partitioner::named(config.get(PARTITIONER)?)
}

/// `asked` are the settings of a request, and `all` those that the topic has after it.
pub fn warn_of_retention(name: &str, asked: &Config, all: &Config) {
    let is_limit = |key: &&str| {
        all.get(*key).is_some_and(|value| !["", "unlimited", "-1"].contains(&value.as_str()))
    };
    let is_news = |key: &&str| asked.contains_key(*key) || asked.contains_key(PARTITIONER);
    for key in ["retention.ms", "retention.bytes"].into_iter().filter(is_limit).filter(is_news) {
        if partitioner(all).is_some() {
            out::note(format!(
                "warning: {key} has no effect on the table {name}: its keys never expire"
            ));
        }
    }
}

/// Reads a topic that these settings make a table, and says how many keys it would hide.
pub async fn warning_of_conversion(
    client: &Client,
    topic: &TopicDescription,
    asked: &Config,
) -> Option<String> {
    let name = &topic.name;
    let partitions = topic.partitions.len() as u32;
    if partitions == 1 || partitioner(&topic.config).is_some() {
        return None;
    }
    let partitioner = partitioner(asked)?;
    let setting = format!("{PARTITIONER}={}", partitioner.name());
    match misplaced(client, name, |key| partitioner.partition(key, partitions)).await {
        Ok(0) => None,
        Ok(count) => Some(format!(
            "warning: {setting} hides {count} keys of {name}, which are in other partitions than \
             it gives them\n\
             next: murmur2 fits Java, crc32 librdkafka, and fnv1a sarama; {PARTITIONER}=none ends \
             the table"
        )),
        Err(error) => Some(format!(
            "warning: {setting} may hide keys of {name}, which can't be read: {error}"
        )),
    }
}

/// The number of keys that have a value in a partition other than theirs.
async fn misplaced(
    client: &Client,
    name: &str,
    place: impl Fn(&[u8]) -> u32,
) -> Result<usize, Error> {
    let mut consumer = client.consumer(ConsumerOptions::new(name)).await?;
    let hasher = RandomState::new();
    let mut hidden = HashSet::new();
    while let Some(found) = consumer.next().await.transpose()? {
        let Some(key) = found.record.key.filter(|key| place(key) != found.partition) else {
            continue;
        };
        let hash = hasher.hash_one((found.partition, key));
        if found.record.value.is_some() {
            hidden.insert(hash)
        } else {
            hidden.remove(&hash)
        };
    }
    Ok(hidden.len())
}
