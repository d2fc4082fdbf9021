//! The topics that a cluster has now, with their ids and numbers of partitions.

use anyhow::Context;
use dlog_client::Client;
use dlog_client::v1::MetadataRequest;
use dlog_core::{TopicId, TopicName};
use dlog_protocol::TopicRef;
use std::collections::BTreeMap;

/// What a topic's name stands for at one moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TopicShape {
    /// A topic that is deleted and created again gets a greater id.
    pub id: TopicId,
    /// The number of partitions, which only grows.
    pub partitions: u32,
}

/// The topics that this login may see, by name. Unlike a list from one node, it includes every
/// change that was acknowledged before the call.
pub async fn current(client: &Client) -> anyhow::Result<BTreeMap<String, TopicShape>> {
    let request = MetadataRequest { all_topics: true, fresh: true, ..MetadataRequest::default() };
    let topics = client.direct().metadata(request).await.context("can't list the topics")?.topics;
    let topics = topics
        .into_iter()
        .filter(|topic| TopicName::new(&topic.name).is_ok_and(|name| !name.is_reserved()));
    Ok(topics
        .map(|topic| {
            (
                topic.name,
                TopicShape { id: TopicId(topic.id), partitions: topic.partitions.len() as u32 },
            )
        })
        .collect())
}

/// The id that [`current`] would give for one name.
pub async fn current_id(client: &Client, name: &str) -> anyhow::Result<Option<TopicId>> {
    let topics = vec![(&TopicRef::Name(TopicName::new(name)?)).into()];
    let request = MetadataRequest { topics, fresh: true, ..MetadataRequest::default() };
    let found = client
        .direct()
        .metadata(request)
        .await
        .with_context(|| format!("can't look up topic {name}"))?;
    Ok(found.topics.first().map(|topic| TopicId(topic.id)))
}
