//! [`Source`]: what a backup reads from, which is either the leaders or one survivor.

use super::BackupArgs;
use super::origin::Origin;
use super::survivor::Survivor;
use crate::archive::groups::{self, GroupFile};
use crate::archive::{Archive, users};
use crate::missing::{Missing, Why};
use crate::replicas::Replicas;
use crate::topics::{self, TopicShape};
use anyhow::{Context, ensure};
use dlog_client::v1::{
    DescribeAccessResponse, ListPartitionsRequest, LocalPartition, MetadataRequest, PartitionCut,
    TopicDescription,
};
use dlog_client::{Client, Cut, ErrorCode};
use dlog_core::TopicName;
use dlog_core::limits::COORDINATORS;
use dlog_format::{out, schemas};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// Each description of a topic costs a round of reports from all nodes. So if a backup has more
/// topics than this, it lists them all instead.
const DESCRIBED_MAX: usize = 16;
/// The partitions in one page of that list.
const PAGE_PARTITIONS: u32 = 10_000;
/// How long a backup that has failed looks for a node that still answers.
const SURVIVOR_WITHIN: Duration = Duration::from_secs(5);

pub struct Source {
    pub client: Client,
    timeout: Duration,
    /// `None` for the leaders.
    survivor: Option<Arc<Survivor>>,
}

/// A topic, as far as the source's lists describe it.
pub struct SourceTopic {
    pub name: String,
    pub shape: TopicShape,
    pub replicas: Option<u32>,
    pub bytes: u64,
    /// Its settings.
    pub description: Option<TopicDescription>,
    /// Its partitions at a survivor.
    pub local: Vec<LocalPartition>,
    /// Its partitions in the run's cut, or why it isn't in that.
    pub cut: Option<Result<Vec<PartitionCut>, dlog_client::Error>>,
}

impl SourceTopic {
    /// Lets it end at a cut, without the partitions that were added since.
    pub fn end_at(&mut self, cut: &Cut) {
        let partitions = cut.topic(&self.name).map(|topic| topic.partitions.clone());
        if let Ok(partitions) = &partitions {
            self.shape.partitions = partitions.len() as u32;
        }
        self.cut = Some(partitions);
    }
}

/// The committed offsets to save.
pub struct SourceGroups {
    pub all: Vec<GroupFile>,
    /// The coordinators of which a survivor has no replica; `None` for the leaders.
    pub lacking: Option<BTreeSet<u32>>,
    /// The warning about them.
    pub missing: Option<Missing>,
}

impl Source {
    pub async fn connect(args: &BackupArgs) -> anyhow::Result<Source> {
        let client = args.client.connect().await?;
        let survivor = match &args.node {
            Some(name) => Some(Arc::new(Survivor::find(&client, name, args).await?)),
            None => None,
        };
        Ok(Source { client, timeout: args.client.timeout(), survivor })
    }

    /// The name of the survivor; `None` for the leaders.
    pub fn node(&self) -> Option<&str> {
        self.survivor.as_ref().map(|survivor| survivor.name.as_str())
    }

    /// The topics that exist now, by name.
    pub async fn topics(&self) -> anyhow::Result<BTreeMap<String, TopicShape>> {
        match &self.survivor {
            Some(survivor) => {
                Ok(survivor.topics().await?.into_iter().map(|it| (it.name, it.shape)).collect())
            }
            None => topics::current(&self.client).await,
        }
    }

    /// The committed offsets to save, and the cut of the chosen topics that they belong to, if the
    /// source can take one.
    pub async fn moment(
        &self,
        archive: &Archive,
        topics: &BTreeMap<String, TopicShape>,
        chosen: &[String],
    ) -> anyhow::Result<(SourceGroups, Option<Cut>)> {
        if let Some(survivor) = &self.survivor {
            return Ok((survivor.groups(archive.groups_so_far()?, topics).await?, None));
        }
        match self.at_leaders(&Vec::from_iter(chosen.iter().map(String::as_str))).await {
            // The records matter more than the groups.
            Err(error) if super::lacks_leader(&error) => {
                let detail = format!(
                    "their committed offsets stay as earlier backups have saved them: {error:#}"
                );
                let subject = "groups".to_owned();
                let missing = Some(Missing { subject, why: Why::Unreadable, detail });
                let lacking = Some((0..COORDINATORS).collect());
                Ok((SourceGroups { all: archive.groups_so_far()?, lacking, missing }, None))
            }
            read => {
                read.map(|(all, cut)| (SourceGroups { all, lacking: None, missing: None }, cut))
            }
        }
    }

    async fn at_leaders(&self, topics: &[&str]) -> anyhow::Result<(Vec<GroupFile>, Option<Cut>)> {
        // The jobs come before the ends, so that no queue is ahead of the records.
        let mut all = groups::queues_of(&self.client, |_| true).await?;
        let cut = match self.client.admin().cut_with_groups(topics).await {
            Ok(cut) => cut,
            Err(error) => {
                // Forbidden topics are reported one by one.
                if !matches!(error.code(), ErrorCode::Unsupported | ErrorCode::PermissionDenied) {
                    out::note(format!("warning: each topic is saved at its own moment: {error}"));
                }
                return Ok((groups::of_cluster(&self.client).await?, None));
            }
        };
        let queues = BTreeSet::from_iter(all.iter().map(|queue| queue.group.clone()));
        let others = groups::of_cut(&cut, topics).into_iter();
        all.extend(others.filter(|group| !queues.contains(&group.group)));
        Ok((all, Some(cut)))
    }

    /// The users, with their grants and quotas.
    pub async fn users(&self) -> anyhow::Result<DescribeAccessResponse> {
        match &self.survivor {
            Some(survivor) => survivor.users().await,
            None => users::of_cluster(&self.client).await,
        }
    }

    /// The defaults of new topics.
    pub async fn defaults(&self) -> anyhow::Result<dlog_client::v1::TopicDefaults> {
        match &self.survivor {
            Some(survivor) => survivor.defaults().await,
            None => self
                .client
                .admin()
                .topic_defaults()
                .await
                .context("can't read the defaults of new topics"),
        }
    }

    /// As [`Source::topics`], with more about each, for a backup of `wanted` of them.
    pub async fn survey(&self, wanted: usize) -> anyhow::Result<BTreeMap<String, SourceTopic>> {
        if let Some(survivor) = &self.survivor {
            return Ok(survivor
                .topics()
                .await?
                .into_iter()
                .map(|topic| (topic.name.clone(), topic))
                .collect());
        }
        let shapes = topics::current(&self.client).await?;
        let summaries = self
            .client
            .admin()
            .list_topics(Default::default())
            .await
            .context("can't list the topics")?
            .topics;
        let summaries = BTreeMap::from_iter(summaries.into_iter().map(|topic| (topic.id, topic)));
        let mut descriptions =
            if wanted > DESCRIBED_MAX { self.descriptions().await? } else { BTreeMap::new() };
        let topic = |(name, shape): (String, TopicShape)| {
            let summary = summaries.get(&shape.id.0);
            let description = descriptions.remove(&shape.id.0);
            let replicas = summary.map(|it| it.replicas);
            let bytes = summary.map_or(0, |it| it.bytes);
            (
                name.clone(),
                SourceTopic {
                    name,
                    shape,
                    replicas,
                    bytes,
                    description,
                    local: Vec::new(),
                    cut: None,
                },
            )
        };
        Ok(shapes.into_iter().map(topic).collect())
    }

    /// The descriptions of all topics by id, each with only some of its partitions.
    async fn descriptions(&self) -> anyhow::Result<BTreeMap<u64, TopicDescription>> {
        let admin = self.client.admin();
        let mut all = BTreeMap::new();
        let mut skip = 0;
        loop {
            let request = ListPartitionsRequest {
                skip,
                limit: PAGE_PARTITIONS,
                ..ListPartitionsRequest::default()
            };
            let page = admin
                .list_partitions(None, request)
                .await
                .context("can't list the topics' settings")?;
            all.extend(page.topics.into_iter().map(|topic| (topic.id, topic)));
            skip += PAGE_PARTITIONS;
            if skip >= page.total {
                return Ok(all);
            }
        }
    }

    /// A topic's settings.
    pub async fn describe(&self, topic: &SourceTopic) -> anyhow::Result<TopicDescription> {
        if let Some(description) = &topic.description {
            return Ok(description.clone());
        }
        let described = self.client.admin().describe_topic(&topic.name).await?;
        ensure!(
            described.id == topic.shape.id.0,
            "a node still knows an earlier topic of this name"
        );
        Ok(described)
    }

    /// Where the first `count` partitions of a topic are read, and how far.
    pub async fn origins(&self, topic: &SourceTopic, count: u32) -> anyhow::Result<Vec<Origin>> {
        let name = TopicName::new(&topic.name)?;
        let id = topic.shape.id;
        let timeout = self.timeout;
        let replicas = |partition| Replicas {
            client: self.client.clone(),
            topic: name.clone(),
            id,
            partition,
            timeout,
        };
        if let Some(cut) = topic.cut.clone().transpose()? {
            // A record of the cut may have a schema that was registered while the cut was taken.
            if topic.name != schemas::TOPIC || cut.iter().any(PartitionCut::has_transactions) {
                ensure!(cut.len() == count as usize, "it has fewer partitions than its backup");
                let at_cut = |(partition, cut)| Origin::at_cut(replicas(partition), cut);
                return Ok((0..).zip(&cut).map(at_cut).collect());
            }
        }
        let Some(survivor) = &self.survivor else {
            return Origin::at_leaders((0..count).map(replicas).collect()).await;
        };
        // The backup may know partitions that the survivor hasn't heard of.
        let local =
            |partition: u32| topic.local.get(partition as usize).cloned().unwrap_or_default();
        Ok((0..count)
            .map(|partition| Origin::at_survivor(replicas(partition), survivor, local(partition)))
            .collect())
    }

    /// The name of a node that answers, unless the backup reads from a survivor already.
    pub async fn possible_survivor(&self) -> Option<String> {
        if self.survivor.is_some() {
            return None;
        }
        let asked = self.client.direct().metadata(MetadataRequest::default());
        let known = tokio::time::timeout(SURVIVOR_WITHIN, asked).await.ok()?.ok()?;
        known.nodes.into_iter().find(|node| node.id == known.answered_by).map(|node| node.name)
    }
}
