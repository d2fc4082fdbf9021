//! [`Survivor`]: the one node that `--node` reads. No call here needs a leader or another node.

use super::BackupArgs;
use super::source::{SourceGroups, SourceTopic};
use crate::archive::groups::{CommittedOffset, GroupFile, QueueFile};
use crate::missing::{Missing, Why};
use crate::replicas::{Retry, with_timeout};
use crate::selection;
use crate::topics::TopicShape;
use anyhow::{Context, anyhow, bail};
use dlog_client::{Client, Error};
use dlog_core::TopicId;
use dlog_core::limits::COORDINATORS;
use dlog_core::text::escape;
use dlog_protocol::v1::{LocalPosition, LocalTopic, PartitionOffsets};
use dlog_protocol::{TopicRef, services, status, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tonic::transport::Channel;
use tonic::{Request, Response, Status};

pub struct Survivor {
    pub name: String,
    pub address: String,
    /// Whether records that are only in the object store are left out.
    pub without_store: bool,
    pub with_unconfirmed: bool,
    client: Client,
    channel: Channel,
    timeout: Duration,
}

impl Survivor {
    /// Connects to the node of this name.
    pub async fn find(client: &Client, name: &str, args: &BackupArgs) -> anyhow::Result<Survivor> {
        let nodes = client.direct().metadata(v1::MetadataRequest::default()).await?.nodes;
        let Some(node) = nodes.iter().find(|node| node.name == name) else {
            let names = Vec::from_iter(nodes.iter().map(|node| node.name.clone()));
            bail!(
                "there is no node {} in the cluster; it has {}",
                escape(name),
                selection::list(&names)
            );
        };
        let without_store = args.without_store;
        let timeout = args.client.timeout();
        let mut first_error = None;
        // Without a majority, a node that has started under another address can't register it.
        for address in [&node.client_address].into_iter().chain(args.client.server.iter().flatten())
        {
            match connect(client, address, node.id).await {
                Ok(channel) => {
                    let name = name.to_owned();
                    let address = address.clone();
                    let client = client.clone();
                    let with_unconfirmed = args.with_unconfirmed;
                    return Ok(Survivor {
                        name,
                        address,
                        without_store,
                        with_unconfirmed,
                        client,
                        channel,
                        timeout,
                    });
                }
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        let why = first_error.map(|error| format!("{error:#}")).unwrap_or_default();
        bail!(
            "can't reach node {name} ({why}); start it, or give its present address with --server"
        )
    }

    /// The topics that the node knows, with the state of its replicas.
    pub async fn topics(&self) -> anyhow::Result<Vec<SourceTopic>> {
        let mut all: Vec<SourceTopic> = Vec::new();
        loop {
            let request =
                v1::LocalTopicsRequest { after: all.last().map_or(0, |topic| topic.shape.id.0) };
            let call = |channel, request| async move {
                services::cluster_client(channel).local_topics(request).await
            };
            let page = self.ask("topics", request, call).await?.topics;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page.into_iter().map(source_topic));
        }
    }

    /// The node's committed offsets in these topics, merged with those that are `known` to the
    /// backup, and what the node lacks of them.
    pub async fn groups(
        &self,
        known: Vec<GroupFile>,
        topics: &BTreeMap<String, TopicShape>,
    ) -> anyhow::Result<SourceGroups> {
        let mut positions = Vec::new();
        let mut lacking = BTreeSet::new();
        let mut holders = BTreeSet::new();
        for coordinator in 0..COORDINATORS {
            let mut after = None;
            loop {
                let request = v1::LocalPositionsRequest { coordinator, after };
                let call = |channel, request| async move {
                    services::cluster_client(channel).local_positions(request).await
                };
                let page = self.ask("committed offsets", request, call).await?;
                if !page.only_on.is_empty() {
                    lacking.insert(coordinator);
                }
                holders.extend(page.only_on);
                after = page.positions.last().cloned();
                positions.extend(page.positions);
                if after.is_none() {
                    break;
                }
            }
        }
        let missing = (!lacking.is_empty()).then(|| {
            let count = lacking.len();
            let name = &self.name;
            let holders = selection::list(&Vec::from_iter(holders));
            let detail = format!(
                "{name} has no working replica of {count} of the {COORDINATORS} logs that keep \
                 committed offsets and queues; they are on {holders}"
            );
            Missing { subject: "groups".to_owned(), why: Why::NotHeld, detail }
        });
        let mut queues = BTreeMap::from_iter(
            known.iter().filter_map(|it| Some((it.group.clone(), it.queue.clone()?))),
        );
        queues.extend(self.queues().await?);
        let mut all = newest(known, positions, topics);
        all.iter_mut().for_each(|group| group.queue = queues.remove(&group.group));
        all.extend(queues.into_iter().map(|(group, queue)| GroupFile {
            group,
            positions: Vec::new(),
            queue: Some(queue),
        }));
        Ok(SourceGroups { all, lacking: Some(lacking), missing })
    }

    /// The queues in the node's replicas.
    async fn queues(&self) -> anyhow::Result<BTreeMap<String, QueueFile>> {
        let call = |channel, request| async move {
            services::queues_client(channel).list_local(request).await
        };
        let mut all = BTreeMap::new();
        for coordinator in 0..COORDINATORS {
            let mut after = Some(String::new());
            while let Some(last) = after {
                let page = self
                    .ask("queues", v1::ListLocalQueuesRequest { coordinator, after: last }, call)
                    .await?
                    .queues;
                after = page.last().map(|queue| queue.queue.clone());
                all.extend(page.into_iter().map(|queue| (queue.queue.clone(), queue.into())));
            }
        }
        Ok(all)
    }

    /// The users that the node knows. Another survivor may have missed a revocation.
    pub async fn users(&self) -> anyhow::Result<v1::DescribeAccessResponse> {
        let call = |channel, request| async move {
            services::security_client(channel).describe_access(request).await
        };
        self.ask("users", v1::DescribeAccessRequest {}, call).await
    }

    /// The defaults of new topics, as the node knows them.
    pub async fn defaults(&self) -> anyhow::Result<v1::TopicDefaults> {
        let call = |channel, request| async move {
            services::defaults_client(channel).describe_defaults(request).await
        };
        let answer = self.call(v1::DescribeDefaultsRequest { local: true }, call).await;
        answer.with_context(|| format!("can't read the defaults of {}", self.name))
    }

    /// The present offsets of the node's replica of a partition.
    pub async fn offsets(
        &self,
        topic: TopicId,
        partition: u32,
    ) -> anyhow::Result<PartitionOffsets> {
        let topic = Some((&TopicRef::Id(topic)).into());
        let request = v1::ListOffsetsRequest {
            topic,
            partitions: vec![partition],
            local: true,
            ..Default::default()
        };
        let call = |channel, request| async move {
            services::log_client(channel).list_offsets(request).await
        };
        let mut offsets = self
            .ask("offsets", request, call)
            .await?
            .partitions
            .pop()
            .context("the answer is empty")?;
        offsets.error.take().map_or(Ok(offsets), |error| Err(status::from_message(error).into()))
    }

    /// The present state of the node's replica.
    pub async fn replica(
        &self,
        topic: TopicId,
        partition: u32,
    ) -> anyhow::Result<v1::LocalReplica> {
        let request = v1::LocalTopicsRequest { after: topic.0 - 1 };
        let call = |channel, request| async move {
            services::cluster_client(channel).local_topics(request).await
        };
        let found = self
            .ask("topics", request, call)
            .await?
            .topics
            .into_iter()
            .find(|found| found.id == topic.0);
        let replica =
            found.and_then(|found| found.partitions.into_iter().nth(partition as usize)?.replica);
        replica.with_context(|| format!("node {} no longer has the partition", self.name))
    }

    /// The next records that an ordinary read doesn't give.
    pub async fn salvage(
        &self,
        request: v1::SalvageRequest,
    ) -> anyhow::Result<v1::SalvageResponse> {
        let call = |channel, request| async move {
            services::replicas_client(channel).salvage(request).await
        };
        self.ask("files", request, call).await
    }

    /// Makes a call, and repeats it until the timeout.
    async fn ask<M: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        what: &str,
        message: M,
        call: impl Fn(Channel, Request<M>) -> F,
    ) -> anyhow::Result<T> {
        let name = &self.name;
        let answer = self.call(message, call).await;
        answer.map_err(|error| anyhow!("can't read the {what} of {name}: {error}"))
    }

    async fn call<M: Clone, T, F: Future<Output = Result<Response<T>, Status>>>(
        &self,
        message: M,
        call: impl Fn(Channel, Request<M>) -> F,
    ) -> Result<T, Error> {
        let mut retry = Retry::new(self.timeout);
        loop {
            match with_timeout(call(
                self.channel.clone(),
                self.client.direct().request(message.clone()),
            ))
            .await
            {
                Ok(answer) => return Ok(answer.into_inner()),
                Err(error) => retry.wait(error).await?,
            }
        }
    }
}

/// Connects to an address, and checks that the node with this id answers there.
async fn connect(client: &Client, address: &str, id: u32) -> anyhow::Result<Channel> {
    let channel = client.direct().connect(address).await?;
    let request = client.direct().request(v1::MetadataRequest::default());
    let answer = with_timeout(services::cluster_client(channel.clone()).metadata(request))
        .await?
        .into_inner();
    if answer.answered_by != id {
        bail!("another node answers at {address}");
    }
    Ok(channel)
}

fn source_topic(topic: LocalTopic) -> SourceTopic {
    let LocalTopic { name, id, replicas, config, config_defaults, partitions } = topic;
    SourceTopic {
        name: name.clone(),
        shape: TopicShape { id: TopicId(id), partitions: partitions.len() as u32 },
        replicas: Some(replicas),
        cut: None,
        bytes: partitions
            .iter()
            .filter_map(|partition| Some(partition.replica.as_ref()?.bytes))
            .sum(),
        description: Some(v1::TopicDescription {
            name,
            id,
            config,
            config_defaults,
            ..Default::default()
        }),
        local: partitions,
    }
}

/// The later commit of each group in each partition of these topics. The backup may have it from
/// the leaders or from another survivor, so an offset that this node lacks stays.
fn newest(
    known: Vec<GroupFile>,
    local: Vec<LocalPosition>,
    topics: &BTreeMap<String, TopicShape>,
) -> Vec<GroupFile> {
    let mut groups: BTreeMap<String, BTreeMap<(u64, u32), CommittedOffset>> = BTreeMap::new();
    for GroupFile { group, positions, .. } in known {
        let with_key = positions.into_iter().filter_map(|at| {
            let id = topics.get(&at.topic)?.id.0;
            at.topic_id.is_none_or(|known| known == id).then_some(((id, at.partition), at))
        });
        groups.insert(group, with_key.collect());
    }
    let names = BTreeMap::from_iter(topics.iter().map(|(name, shape)| (shape.id.0, name)));
    for LocalPosition { group, topic_id: id, partition, offset, metadata, committed_ms } in local {
        let Some(topic) = names.get(&id).map(|name| (*name).clone()) else { continue };
        let positions = groups.entry(group).or_default();
        let committed_ms = Some(committed_ms);
        // The same start from the leaders may have a queue's jobs with it.
        let is_newer = |known: &CommittedOffset| {
            let is_same = (known.committed_ms, known.offset) == (committed_ms, offset);
            known.committed_ms <= committed_ms && !(is_same && known.jobs.is_some())
        };
        if positions.get(&(id, partition)).is_none_or(is_newer) {
            let at = CommittedOffset {
                topic,
                topic_id: Some(id),
                partition,
                offset,
                metadata,
                committed_ms,
                ..CommittedOffset::default()
            };
            positions.insert((id, partition), at);
        }
    }
    groups
        .into_iter()
        .map(|(group, all)| GroupFile {
            group,
            positions: all.into_values().collect(),
            queue: None,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_later_commit_wins_even_if_it_went_back() {
        let saved = |partition, topic_id, committed_ms| CommittedOffset {
            topic: "t".into(),
            topic_id,
            partition,
            offset: 50,
            committed_ms,
            ..CommittedOffset::default()
        };
        let local = |partition, topic_id| LocalPosition {
            group: "g".into(),
            topic_id,
            partition,
            offset: 10,
            committed_ms: 200,
            ..LocalPosition::default()
        };
        let known = vec![
            saved(0, Some(7), Some(100)),
            saved(1, Some(7), Some(300)),
            saved(2, None, None),
            saved(3, Some(7), Some(100)),
            saved(4, Some(6), Some(100)),
        ];
        let topics = [("t".to_owned(), TopicShape { id: TopicId(7), partitions: 6 })].into();
        let known = vec![GroupFile { group: "g".into(), positions: known, queue: None }];
        let merged =
            newest(known, vec![local(0, 7), local(1, 7), local(2, 7), local(5, 6)], &topics);
        let offsets =
            Vec::from_iter(merged[0].positions.iter().map(|at| (at.partition, at.offset)));
        assert_eq!(offsets, [(0, 10), (1, 50), (2, 10), (3, 50)]);
    }
}
