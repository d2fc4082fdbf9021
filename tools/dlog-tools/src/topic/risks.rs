//! The changes of a topic that delete, hide or reorder records. `dlog topic alter` and `dlog apply`
//! warn of them, and need `--yes`.

use super::tables;
use crate::confirm::warn;
use dlog_client::v1::TopicDescription;
use dlog_client::{Client, ConsumerOptions, Error, Selection, Start};
use dlog_format::deletion::DeletionJson;
use dlog_format::queue_losses::{self, Queues};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::OnceCell;

type Config = BTreeMap<String, String>;

/// So many of each partition's newest records show whether a topic has keys.
const SAMPLE_RECORDS: u64 = 1_000;
const SAMPLE_WITHIN: Duration = Duration::from_secs(5);

/// The cluster's queues, which one command asks for at most once, however many topics it changes.
#[derive(Default)]
pub struct KnownQueues(OnceCell<Queues>);

impl KnownQueues {
    async fn get(&self, client: &Client) -> &Queues {
        self.0.get_or_init(|| Queues::find(client)).await
    }
}

/// Warns of what the `changed` settings take away, and returns whether they do. The topic has the
/// settings `after` then. The `excepted` queues are about to get another limit on delays.
pub async fn of_settings(
    client: &Client,
    queues: &KnownQueues,
    topic: &TopicDescription,
    changed: &Config,
    after: &Config,
    excepted: &[&str],
) -> bool {
    let name = &topic.name;
    let mut is_risky = warn(tables::warning_of_conversion(client, topic, changed).await);
    tables::warn_of_retention(name, changed, after);
    let deletion = DeletionJson::of(&client.admin(), name, changed).await;
    if deletion.is_none() && !queue_losses::changes_retention(changed) {
        return is_risky;
    }
    let queues = queues.get(client).await;
    if dlog_jobs::compacts(after) && !dlog_jobs::compacts(&topic.config) {
        is_risky |= warn(queues.warnings_of_compaction(name));
    }
    is_risky |= warn(queues.warnings_of_delays(name, after, excepted));
    if let Some(deletion) = deletion {
        is_risky |= warn([deletion.warning(name)]);
        warn(queues.warnings_of_retention(name));
    }
    is_risky
}

/// Warns of what more partitions do to the order of a key's records, and returns whether that
/// concerns the topic.
pub async fn of_added_partitions(
    client: &Client,
    queues: &KnownQueues,
    topic: &TopicDescription,
) -> bool {
    let name = &topic.name;
    let is_ordered = warn(queues.get(client).await.warnings_of_added_partitions(name));
    let has_keys = tokio::time::timeout(SAMPLE_WITHIN, has_keys(client, name)).await;
    // A topic that can't be read may have keys.
    if matches!(has_keys, Ok(Ok(false))) {
        return is_ordered;
    }
    let harm = if dlog_jobs::compacts(&topic.config) {
        "its old value then stays, even after a tombstone"
    } else {
        "they may be read before its older ones"
    };
    warn([format!(
        "warning: with more partitions in topic {name}, a key's new records may go to another one; \
         {harm}"
    )]);
    true
}

async fn has_keys(client: &Client, topic: &str) -> Result<bool, Error> {
    let client = client.clone().with_selection(Selection::default().without_values());
    let newest =
        ConsumerOptions { from: Start::Last(SAMPLE_RECORDS), ..ConsumerOptions::new(topic) };
    let mut consumer = client.consumer(newest).await?;
    while let Some(found) = consumer.next().await.transpose()? {
        if found.record.key.is_some() {
            return Ok(true);
        }
    }
    Ok(false)
}
