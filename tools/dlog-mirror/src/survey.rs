//! Asks both sides for the [`Facts`].

use super::facts::{
    Committed, CopyTopic, Facts, Group, GroupCopy, Groups, MirrorState, Partition, SourceTopic,
    Topic,
};
use super::plan::Purpose;
use super::reader::{Reader, digests};
use super::selection::Selection;
use super::settings::{self, parsed};
use super::{Mirror, share_starts, together};
use crate::kafka::{self, Kafka, Metadata, Progress};
use anyhow::Context;
use dlog_client::v1::{CopyDescription, GroupPosition, MetadataRequest, TopicDescription};
use dlog_client::{Client, ErrorCode, OffsetsQuery, TimestampMs};
use dlog_format::schemas;
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

/// Records that pass their retention within this time after a promotion count as expiring.
const SOON_MS: i64 = 60_000;
/// Kafka takes commits for the group with the empty name.
pub(super) const NAMELESS: &str = "dlog has no groups without a name";

/// dlog's side of the selected topics, with every change that was acknowledged before the call.
///
/// # Errors
/// If dlog doesn't answer.
pub async fn own_side(client: &Client, selection: &Selection) -> anyhow::Result<Facts> {
    client.direct().metadata(MetadataRequest { fresh: true, ..MetadataRequest::default() }).await?;
    let copies = client
        .admin()
        .list_partitions(None, Default::default())
        .await
        .context("can't list dlog's topics")?
        .topics;
    let notes = client.admin().describe_copies().await;
    let notes = notes.context("can't read dlog's notes on its copies")?;
    let now_ms = notes.now_ms;
    let mut topics =
        BTreeMap::from_iter(copies.into_iter().map(|copy| (copy.name.clone(), topic_of(copy))));
    for notes in notes.copies {
        let named = || Topic { name: notes.topic.clone(), ..Topic::default() };
        topics.entry(notes.topic.clone()).or_insert_with(named).notes =
            Some(CopyDescription::clone(&notes));
    }
    let topics = topics.into_values().filter(|topic| selection.has_topic(&topic.name)).collect();
    Ok(Facts { now_ms, topics, ..Facts::default() })
}

fn topic_of(TopicDescription { name, id, config, partitions, .. }: TopicDescription) -> Topic {
    let copy = Some(CopyTopic { id, partitions: partitions.len(), config });
    let partitions = partitions.iter().map(|it| Partition {
        copy: it.leader.as_ref().map(|_| it.log_start..it.high_watermark),
        bytes: it.bytes,
        ..Partition::default()
    });
    Topic { name, copy, partitions: partitions.collect(), ..Topic::default() }
}

/// Replaces dlog's offsets with those that a majority has confirmed. A partition without a leader
/// fails the request for all, so it is left out.
pub(super) async fn read_offsets(client: &Client, topic: &mut Topic) {
    let led = Vec::from_iter(
        (0..).zip(&mut topic.partitions).filter_map(|(number, it)| it.copy.take().map(|_| number)),
    );
    if led.is_empty() {
        return;
    }
    for found in
        client.admin().offsets(&topic.name, &led, OffsetsQuery::default()).await.unwrap_or_default()
    {
        topic.partitions[found.partition as usize].copy =
            Some(found.log_start..found.uncommitted_end);
    }
}

/// Adds the source's topics and their settings to dlog's.
pub(super) async fn add_source(
    facts: &mut Facts,
    source: &Kafka,
    metadata: &Metadata,
    selection: &Selection,
) -> anyhow::Result<()> {
    let names = Vec::from_iter(
        metadata.topics.keys().map(String::as_str).filter(|name| selection.has_topic(name)),
    );
    let mut found = source.settings(metadata, &names, &settings::keys()).await?;
    let mut topics =
        BTreeMap::from_iter(facts.topics.drain(..).map(|topic| (topic.name.clone(), topic)));
    for name in names {
        let kafka::Topic { id, routes } = &*metadata.topics[name];
        let settings = found.remove(name).context("the source hasn't told a topic's settings")?;
        let topic = topics
            .entry(name.to_owned())
            .or_insert_with(|| Topic { name: name.to_owned(), ..Topic::default() });
        topic.source = Some(SourceTopic {
            id: *id,
            partitions: routes.len(),
            settings: settings.map_err(|it| it.to_string()),
        });
        topic.partitions.resize(routes.len().max(topic.partitions.len()), Partition::default());
    }
    facts.topics = topics.into_values().collect();
    facts.cluster = Some(metadata.cluster_id.clone());
    facts.passed_over =
        metadata.topics.keys().filter(|name| selection.passes_over(name)).cloned().collect();
    facts.leaves_out_schemas =
        metadata.topics.contains_key(schemas::TOPIC) && !selection.has_topic(schemas::TOPIC);
    Ok(())
}

/// Fills in the source's offsets, where their leaders answer.
pub(super) async fn read_bounds(facts: &mut Facts, source: &Kafka, metadata: &Metadata) {
    let pairs = facts.topics.iter_mut().filter_map(|it| {
        Some(metadata.topics.get(&it.name)?.routes.iter().zip(&mut it.partitions))
    });
    let (routes, places): (Vec<_>, Vec<_>) =
        pairs.flatten().filter_map(|(route, place)| Some((route.as_ref()?, place))).unzip();
    for (place, bounds) in places.into_iter().zip(source.bounds(&routes).await) {
        place.source = bounds.ok();
    }
}

/// The source's side of the selected groups. dlog's side is left empty. `facts` have the source's
/// bounds.
pub(super) async fn source_groups(
    facts: &Facts,
    source: &Kafka,
    metadata: &Metadata,
    selection: &Selection,
    is_final: bool,
) -> Groups {
    if selection.no_groups {
        return Groups::default();
    }
    let named = selection.groups.iter().filter(|it| it.prefix().is_none()).map(|it| it.as_str());
    let named = Vec::from_iter(named.filter(|name| selection.has_group(name)));
    let (found, failures) =
        source.groups(metadata, |name| selection.has_group(name), &named, is_final).await;
    let errors =
        failures.iter().chain(found.values().filter_map(|group| group.progress.as_ref().err()));
    let may_pass = errors.into_iter().any(|error| !error.is_permanent());
    let mut all =
        Vec::from_iter(found.into_iter().map(|(name, group)| group_of(facts, name, group)));
    // A share group without starts still has its settings.
    all.retain(|group| group.queue.is_some() || !group.source.as_ref().is_ok_and(Vec::is_empty));
    let unmatched = selection
        .groups
        .iter()
        .filter(|pattern| !all.iter().any(|group| pattern.matches(&group.name)));
    let unmatched = if failures.is_empty() {
        unmatched.map(|pattern| pattern.as_str().to_owned()).collect()
    } else {
        Vec::new()
    };
    Groups {
        all,
        failures: failures.iter().map(ToString::to_string).collect(),
        may_pass,
        hidden: Vec::new(),
        unmatched,
    }
}

fn group_of(
    facts: &Facts,
    name: String,
    kafka::Group { has_members, is_streams, progress }: kafka::Group,
) -> Group {
    let has_open_transaction = progress.as_ref().is_err_and(kafka::Error::is_unstable_commit);
    let (source, queue) = match progress {
        Ok(Progress::Committed(positions)) => (Ok(positions), None),
        Ok(Progress::Shared(group)) => match share_starts::resolve(facts, group) {
            Ok((positions, queue)) => (Ok(positions), Some(queue)),
            Err(why) => (Err(why), None),
        },
        Err(error) => (Err(error.to_string()), None),
    };
    let copy = Ok(GroupCopy::default());
    let failure = None;
    Group {
        name,
        has_members_at_source: has_members,
        has_open_transaction,
        is_streams,
        source,
        queue,
        copy,
        failure,
    }
}

impl Mirror {
    /// The topics of both sides, with what this process has found out `before`. dlog's offsets are
    /// those that its leaders have last reported.
    pub(super) async fn survey(&self, before: &Facts) -> anyhow::Result<Facts> {
        // In this order, a topic that another mirror has just created isn't taken for a deleted
        // one.
        let mut facts = own_side(&self.client, &self.options.selection).await?;
        let metadata = self.source.metadata(Instant::now()).await?;
        add_source(&mut facts, &self.source, &metadata, &self.options.selection).await?;
        let mut topics = std::mem::take(&mut facts.topics);
        for topic in &mut topics {
            if self.options.recopies {
                topic.notes.take_if(|notes| !notes.promoted_from.is_empty());
            }
            before.topic(&topic.name).inspect(|before| topic.remember(before));
        }
        topics.retain(|topic| facts.relation(topic).is_some());
        facts.topics = topics;
        read_bounds(&mut facts, &self.source, &metadata).await;
        facts.hidden = before.hidden.clone();
        facts.groups.hidden.clone_from(&before.groups.hidden);
        Ok(facts)
    }

    /// Makes dlog's offsets exact, and adds what shows whether it lacks records below them.
    pub(super) async fn measure(&self, facts: &mut Facts) {
        let since = Instant::now();
        let now_ms = facts.now_ms;
        let measure = async |topic: &mut Topic| {
            read_offsets(&self.client, topic).await;
            if topic.is_active() && self.options.purpose == Purpose::Promote {
                self.find_aged(topic, now_ms).await;
            }
        };
        together(facts.topics.iter_mut().map(measure)).await;
        let mirrors = facts.topics.iter_mut().filter(|topic| topic.is_active());
        let partitions = mirrors.filter_map(|Topic { name, source, partitions, .. }| {
            let id = source.as_ref()?.id;
            Some(
                (0..)
                    .zip(partitions)
                    .map(move |(number, partition)| (name.clone(), id, number, partition)),
            )
        });
        let probe = async |(name, id, number, partition): (String, _, u32, &mut Partition)| {
            let Some(start) = partition.copy.as_ref().map(|copy| copy.start) else { return };
            if partition.source.is_some_and(|source| source.log_start < start) {
                partition.first_record =
                    self.first_record((&name, id), number, start, since).await.ok();
            }
        };
        together(partitions.flatten().map(probe)).await;
    }

    /// The offset of the source's first record, or `limit` if that is lower.
    async fn first_record(
        &self,
        topic: (&str, uuid::Uuid),
        partition: u32,
        limit: u64,
        since: Instant,
    ) -> anyhow::Result<u64> {
        let mut reader = Reader::open(self, topic, partition, since).await?;
        while reader.position < limit && !reader.is_at_end() {
            if let Some(first) = reader
                .next()
                .await?
                .batches
                .first()
                .and_then(|batch| digests(batch).first().copied())
            {
                return Ok(first.offset.min(limit));
            }
        }
        Ok(limit)
    }

    /// dlog counts a record's age from its arrival, which is no earlier than its time stamp or its
    /// topic.
    async fn find_aged(&self, topic: &mut Topic, now_ms: i64) {
        let Some(limit) = topic.copy.as_ref().and_then(|copy| parsed(&copy.config).age_limit())
        else {
            return;
        };
        let oldest_kept = now_ms.saturating_sub_unsigned(limit);
        if topic.own_notes().is_some_and(|notes| notes.created_ms > oldest_kept + SOON_MS) {
            return;
        }
        let query =
            OffsetsQuery { at: Some(TimestampMs(oldest_kept.max(0))), ..OffsetsQuery::default() };
        topic.partitions.iter_mut().for_each(|partition| partition.aged_below = u64::MAX);
        for found in self.client.admin().offsets(&topic.name, &[], query).await.unwrap_or_default()
        {
            if let Some(partition) = topic.partitions.get_mut(found.partition as usize) {
                partition.aged_below = found.at_offset.unwrap_or(found.high_watermark);
            }
        }
    }

    /// Adds both sides of the groups that have offsets in the topics.
    pub(super) async fn read_groups(
        &self,
        facts: &mut Facts,
        since: Instant,
    ) -> anyhow::Result<()> {
        let metadata = self.source.metadata(since).await?;
        let is_final = self.options.purpose == Purpose::Promote;
        let mut groups =
            source_groups(facts, &self.source, &metadata, &self.options.selection, is_final).await;
        let copied = facts.topics.iter().filter(|it| {
            [MirrorState::Absent, MirrorState::Mirroring, MirrorState::Promoted]
                .iter()
                .any(|state| facts.is(it, *state))
        });
        let copied = BTreeSet::from_iter(copied.map(|topic| &topic.name));
        let is_needed = |all: &Vec<GroupPosition>| {
            all.is_empty() || all.iter().any(|at| copied.contains(&at.topic))
        };
        groups.all.retain(|group| group.source.as_ref().map_or(true, is_needed));
        let describe = async |group: &mut Group| {
            let described = self.describe_group(group).await;
            group.copy = described.map_err(|error| format!("{error:#}"));
        };
        together(groups.all.iter_mut().map(describe)).await;
        facts.groups = Groups { hidden: std::mem::take(&mut facts.groups.hidden), ..groups };
        Ok(())
    }

    async fn describe_group(&self, group: &Group) -> anyhow::Result<GroupCopy> {
        let name = group.name.as_str();
        anyhow::ensure!(!name.is_empty(), NAMELESS);
        let admin = self.client.admin();
        let described = admin.describe_copied(name).await.map(|group| {
            let positions = group.positions.into_iter().map(|at| (at.position, at.copied_offset));
            (group.has_members, Vec::from_iter(positions))
        });
        let (has_members, positions) = match described {
            Err(error) if error.code() == ErrorCode::UnknownGroup => Default::default(),
            described => described?,
        };
        let queue = match group.queue.as_ref().map(|_| admin.queue_definition(name)) {
            None => None,
            Some(definition) => match definition.await {
                Err(error)
                    if matches!(error.code(), ErrorCode::UnknownGroup | ErrorCode::GroupInUse) =>
                {
                    None
                }
                definition => Some(definition?.settings),
            },
        };
        let positions = positions.into_iter().filter_map(|(position, copied)| {
            let at = position?;
            Some((
                (at.topic, at.partition),
                Committed { offset: at.offset, metadata: at.metadata, copied },
            ))
        });
        Ok(GroupCopy { has_members, positions: positions.collect(), queue })
    }
}
