//! What both sides have of each topic, and the [`State`] that follows from it.

use super::history::Diverged;
use super::retries::retry;
use super::{Mirror, together};
use crate::format::base64::kafka_id;
use crate::kafka::{self, Bounds, Metadata};
use anyhow::Context;
use dlog_client::v1::{MetadataRequest, TopicDescription};
use dlog_client::{Client, CopyTarget, OffsetsQuery};
use dlog_core::{TopicId, copy};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use tokio::time::Instant;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Absent,
    Mirroring,
    Promoted,
    Conflict,
    SourceDeleted,
    SourceRecreated,
    Diverged,
    Failed,
}

impl State {
    pub fn name(self) -> &'static str {
        match self {
            State::Absent => "absent",
            State::Mirroring => "mirroring",
            State::Promoted => "promoted",
            State::Conflict => "conflict",
            State::SourceDeleted => "source_deleted",
            State::SourceRecreated => "source_recreated",
            State::Diverged => "diverged",
            State::Failed => "failed",
        }
    }

    /// Whether the topic needs an operator.
    pub fn is_stopped(self) -> bool {
        !matches!(self, State::Absent | State::Mirroring | State::Promoted)
    }
}

pub struct Survey {
    pub metadata: Arc<Metadata>,
    pub topics: Vec<Topic>,
}

pub struct Topic {
    pub name: String,
    pub state: State,
    /// Why it is stopped.
    pub detail: Option<String>,
    pub source: Option<Arc<kafka::Topic>>,
    /// dlog's topic.
    pub copy: Option<TopicDescription>,
    pub partitions: Vec<Offsets>,
}

/// A partition's offsets on both sides, as far as they are known.
#[derive(Clone, Default)]
pub struct Offsets {
    pub copy: Option<Range<u64>>,
    pub source: Option<Bounds>,
}

/// dlog's topics, with every change that was acknowledged before the call.
pub async fn copies(client: &Client) -> anyhow::Result<Vec<TopicDescription>> {
    client.direct().metadata(MetadataRequest { fresh: true, ..MetadataRequest::default() }).await?;
    client.admin().list_partitions(None).await.context("can't list dlog's topics")
}

impl Mirror {
    pub(super) async fn survey(&self) -> anyhow::Result<Survey> {
        // In this order, a topic that another mirror has just created isn't taken for a deleted one.
        let copies = copies(&self.client).await?;
        let metadata = self.source.metadata(Instant::now()).await?;
        let mut copies = BTreeMap::from_iter(copies.into_iter().map(|copy| (copy.name.clone(), copy)));
        let names = BTreeSet::from_iter(metadata.topics.keys().chain(copies.keys()).cloned());
        let topics = names.into_iter().filter(|name| self.args.has_topic(name)).filter_map(|name| {
            let mut topic = Topic::new(metadata.topics.get(&name).cloned(), copies.remove(&name), name);
            (topic.state, topic.detail) = topic.judge(&metadata.cluster_id)?;
            Some(topic)
        });
        Ok(Survey { topics: topics.collect(), metadata })
    }

    /// The survey with which a command begins.
    pub(super) async fn first_survey(&self) -> anyhow::Result<Survey> {
        let survey = retry(self.timeout, async || self.survey().await).await?;
        let names = survey.topics.iter().map(|topic| &topic.name).chain(survey.metadata.topics.keys());
        self.args.check_topics(names.map(String::as_str), "topic that the source shows")?;
        Ok(survey)
    }

    /// A new survey with all offsets, in which the topics stay stopped that are so in `before`.
    pub(super) async fn measure(&self, before: &Survey) -> anyhow::Result<Survey> {
        let mut survey = retry(self.timeout, async || self.survey().await).await?;
        for topic in survey.topics.iter_mut().filter(|topic| topic.is_wanted()) {
            if let Some(old) = before.topic(&topic.name).filter(|old| old.state.is_stopped()) {
                (topic.state, topic.detail) = (old.state, old.detail.clone());
            }
        }
        together(survey.topics.iter_mut().map(|topic| topic.read_offsets(&self.client))).await;
        self.read_bounds(&mut survey).await;
        Ok(survey)
    }

    /// Fills in the source's offsets, where their leaders answer.
    pub(super) async fn read_bounds(&self, survey: &mut Survey) {
        let pairs =
            survey.topics.iter_mut().filter_map(|it| Some(it.source.as_ref()?.routes.iter().zip(&mut it.partitions)));
        let (routes, places): (Vec<_>, Vec<_>) =
            pairs.flatten().filter_map(|(route, place)| Some((route.as_ref()?, place))).unzip();
        for (place, bounds) in places.into_iter().zip(self.source.bounds(&routes).await) {
            place.source = bounds.ok();
        }
    }
}

impl Survey {
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.binary_search_by_key(&name, |topic| &topic.name).ok().map(|at| &self.topics[at])
    }

    pub fn mirroring(&self) -> impl Iterator<Item = &Topic> {
        self.topics.iter().filter(|topic| topic.state == State::Mirroring)
    }
}

impl Topic {
    /// Its state follows from dlog's settings alone.
    pub fn new(source: Option<Arc<kafka::Topic>>, copy: Option<TopicDescription>, name: String) -> Topic {
        let known = copy
            .iter()
            .flat_map(|copy| &copy.partitions)
            .map(|it| it.leader.as_ref().map(|_| it.log_start..it.high_watermark));
        let mut partitions = Vec::from_iter(known.map(|copy| Offsets { copy, source: None }));
        partitions.resize(source.as_ref().map_or(0, |it| it.routes.len()).max(partitions.len()), Offsets::default());
        let mut topic = Topic { name, state: State::Absent, detail: None, source, copy, partitions };
        if topic.mirrors().is_some() {
            topic.state = if topic.active_source().is_some() { State::Mirroring } else { State::Promoted };
        }
        topic
    }

    /// `None` if it has nothing to do with this source.
    fn judge(&self, cluster: &str) -> Option<(State, Option<String>)> {
        let stopped = |state, why: &str| Some((state, Some(why.to_owned())));
        let copied_id = self.mirrors().and_then(|source| source.strip_prefix(cluster)?.strip_prefix('/'));
        if copied_id.is_some() && self.state == State::Promoted {
            return Some((State::Promoted, None));
        }
        let Some(source) = &self.source else {
            return copied_id
                .and(stopped(State::SourceDeleted, "the source has deleted it, or hides it from this login"));
        };
        // A source that is upgraded to Kafka 2.8 gives its topics their first ids.
        let is_same =
            |id: &str| source.id.is_nil() || [source.id.as_bytes(), &[0; 16]].iter().any(|it| kafka_id(it) == id);
        match (copied_id, self.mirrors()) {
            (Some(id), _) if !is_same(id) => {
                stopped(State::SourceRecreated, "the source has deleted it, and created it again")
            }
            (None, Some(other)) => stopped(State::Conflict, &format!("dlog's topic is a copy of another one, {other}")),
            (None, None) if self.has_had_records() => {
                stopped(State::Conflict, "dlog's topic has records from elsewhere")
            }
            _ if self.partitions.len() > source.routes.len() => {
                stopped(State::Conflict, "dlog's topic has more partitions")
            }
            _ => Some((self.state, None)),
        }
    }

    pub fn has_had_records(&self) -> bool {
        self.partitions.iter().any(|offsets| offsets.copy.as_ref().is_some_and(|copy| copy.end > 0))
    }

    pub fn lacks_partitions(&self) -> bool {
        self.copy.as_ref().is_some_and(|copy| copy.partitions.len() < self.partitions.len())
    }

    /// Whether `run` copies it.
    pub fn is_wanted(&self) -> bool {
        matches!(self.state, State::Absent | State::Mirroring)
    }

    /// The value of `mirror.source`.
    pub fn mirrors(&self) -> Option<&str> {
        copy::source(&self.copy.as_ref()?.config)
    }

    fn active_source(&self) -> Option<&str> {
        copy::active_source(&self.copy.as_ref()?.config)
    }

    /// The partitions of dlog's topic.
    pub fn targets(&self) -> impl Iterator<Item = CopyTarget> {
        let source = self.mirrors().filter(|_| self.state != State::Promoted).unwrap_or_default();
        let all = self.copy.iter().flat_map(|copy| copy.partitions.iter().map(|it| (TopicId(copy.id), it.partition)));
        all.map(|(topic_id, partition)| CopyTarget {
            topic: self.name.clone(),
            topic_id,
            partition,
            source: source.into(),
        })
    }

    pub fn stop(&mut self, error: &anyhow::Error) {
        self.state = if error.is::<Diverged>() { State::Diverged } else { State::Failed };
        self.detail = Some(format!("{error:#}"));
    }

    /// Replaces dlog's offsets with those that a majority has confirmed.
    pub async fn read_offsets(&mut self, client: &Client) -> anyhow::Result<()> {
        if self.copy.is_some() {
            self.partitions.iter_mut().for_each(|offsets| offsets.copy = None);
            let all = client.admin().offsets(&self.name, &[], OffsetsQuery::default()).await?;
            for (offsets, found) in self.partitions.iter_mut().zip(all) {
                offsets.copy = Some(found.log_start..found.uncommitted_end);
            }
        }
        Ok(())
    }
}
