//! `groups.json`: the committed offsets of consumer groups, and the topics and settings of queues.

use super::jobs::{self, JobsFile};
use super::letters::LettersFile;
use super::staging::staged;
use super::{Archive, BadFile, TopicFile, read_json, write_json};
use crate::concurrent;
use anyhow::Context;
use dlog_client::{Admin, Client, Cut, Error, ErrorCode, v1};
use dlog_core::text::escape;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(super) const FILE: &str = "groups.json";

/// A group's committed offsets.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct GroupFile {
    pub group: String,
    pub positions: Vec<CommittedOffset>,
    /// Only a queue has this. Its positions are its starts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub queue: Option<QueueFile>,
}

#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct QueueFile {
    pub topics: Vec<String>,
    /// Those that were set.
    pub settings: BTreeMap<String, String>,
    #[serde(default, skip_serializing_if = "LettersFile::is_empty")]
    pub letters: LettersFile,
}

impl From<v1::QueueDefinition> for QueueFile {
    fn from(v1::QueueDefinition { topics, settings, .. }: v1::QueueDefinition) -> QueueFile {
        QueueFile { topics, settings, letters: LettersFile::default() }
    }
}

/// A committed offset in one partition.
#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct CommittedOffset {
    pub topic: String,
    /// The topic's id; `None` in files of version 0.2.
    pub topic_id: Option<u64>,
    pub partition: u32,
    /// The next offset to read, in the source cluster.
    pub offset: u64,
    /// The metadata that the consumer committed with the offset.
    pub metadata: String,
    /// When it was committed, in milliseconds since the Unix epoch; `None` in files of version 0.2.
    pub committed_ms: Option<i64>,
    /// For a queue: the most finished jobs after this start. `None` if they weren't counted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub finished: Option<u64>,
    /// The dead jobs that a queue keeps itself: each first offset, and the one after the last.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dead: Vec<[u64; 2]>,
    /// For a queue: all its jobs, unless only the start was saved. Version 0.8 reads the other
    /// fields instead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub jobs: Option<JobsFile>,
    /// Whether its topic was saved again by a login that didn't see its group.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_older: bool,
}

impl CommittedOffset {
    /// Whether it belongs to this topic, and not to another one that had its name.
    pub fn is_in(&self, topic: &TopicFile) -> bool {
        self.topic == topic.name && self.topic_id.is_none_or(|id| id == topic.id)
    }
}

/// The committed offsets of a cluster's groups. Read them before records are copied, so that no
/// group is ahead of the copy. The cluster doesn't say the topics' ids.
pub async fn of_cluster(client: &Client) -> anyhow::Result<Vec<GroupFile>> {
    read_listed(client, |_| true).await
}

/// As [`of_cluster`], but only the queues.
pub async fn queues_of(
    client: &Client,
    is_wanted: impl Fn(&str) -> bool,
) -> anyhow::Result<Vec<GroupFile>> {
    let is_queue =
        |it: &v1::GroupSummary| it.kind == dlog_core::queue::KIND && is_wanted(&it.group);
    let mut all = read_listed(client, is_queue).await?;
    all.retain(|group| group.queue.is_some());
    Ok(all)
}

async fn read_listed(
    client: &Client,
    is_wanted: impl Fn(&v1::GroupSummary) -> bool,
) -> anyhow::Result<Vec<GroupFile>> {
    let listed = client.admin().list_group_names(None).await;
    let listed = listed.context("can't list the consumer groups")?;
    let wanted = listed.into_iter().filter(is_wanted);
    let jobs = Vec::from_iter(wanted.map(|group| of_group(client.admin(), group)));
    Ok(concurrent::topics(jobs).await?.into_iter().flatten().collect())
}

/// The committed offsets in a cut of these topics.
pub fn of_cut(cut: &Cut, topics: &[&str]) -> Vec<GroupFile> {
    let taken = topics.iter().filter_map(|name| cut.topic(name).ok());
    let names = BTreeMap::from_iter(taken.map(|topic| (topic.id, &topic.name)));
    let position = |at: &v1::CutPosition| {
        Some(CommittedOffset {
            topic: (*names.get(&at.topic_id)?).clone(),
            partition: at.partition,
            offset: at.offset,
            metadata: at.metadata.clone(),
            committed_ms: Some(at.committed_ms),
            ..CommittedOffset::default()
        })
    };
    let file = |group: &v1::GroupCut| GroupFile {
        group: group.group.clone(),
        positions: group.positions.iter().filter_map(position).collect(),
        queue: None,
    };
    cut.groups().iter().map(file).collect()
}

/// `None` if the group was deleted meanwhile.
async fn of_group(
    admin: Admin,
    v1::GroupSummary { group, kind, .. }: v1::GroupSummary,
) -> anyhow::Result<Option<GroupFile>> {
    let mut queue: Option<QueueFile> = match (kind == dlog_core::queue::KIND)
        .then(|| admin.queue_definition(&group))
    {
        None => None,
        Some(definition) => match definition.await {
            Err(error)
                if matches!(error.code(), ErrorCode::UnknownGroup | ErrorCode::GroupInUse) =>
            {
                None
            }
            definition => Some(
                definition.with_context(|| format!("can't read queue {}", escape(&group)))?.into(),
            ),
        },
    };
    if let Some(queue) = &mut queue {
        let letters = LettersFile::read(&admin, &group).await;
        queue.letters = letters
            .with_context(|| format!("can't read the dead letters of queue {}", escape(&group)))?;
    }
    let cannot = || format!("can't read the committed offsets of group {}", escape(&group));
    let positions = if queue.is_some() {
        starts(&admin, &group).await
    } else {
        positions(&admin, &group).await
    };
    let positions = match positions {
        Err(error) if error.code() == ErrorCode::UnknownGroup => return Ok(None),
        positions => positions.with_context(cannot)?,
    };
    Ok(Some(GroupFile { group, positions, queue }))
}

async fn positions(admin: &Admin, group: &str) -> Result<Vec<CommittedOffset>, Error> {
    let position = |lag: v1::GroupLag| {
        let v1::GroupPosition { topic, partition, offset, metadata } = lag.position?;
        let committed_ms = Some(lag.committed_ms);
        Some(CommittedOffset {
            topic,
            partition,
            offset,
            metadata,
            committed_ms,
            ..CommittedOffset::default()
        })
    };
    Ok(admin.describe_group(group).await?.positions.into_iter().filter_map(position).collect())
}

/// A queue's starts, with its jobs.
async fn starts(admin: &Admin, queue: &str) -> Result<Vec<CommittedOffset>, Error> {
    let mut starts = positions(admin, queue).await?;
    // A queue that was deleted meanwhile has no starts either.
    let Some(mut all) = jobs::read(admin, queue).await? else {
        return positions(admin, queue).await;
    };
    for at in &mut starts {
        let Some(jobs) = all.remove(&(at.topic.clone(), at.partition)) else { continue };
        at.offset = jobs.start();
        at.finished = Some(jobs.finished());
        at.dead = jobs.dead();
        at.jobs = Some(jobs);
    }
    Ok(starts)
}

impl Archive {
    /// Every group that it has committed offsets of.
    ///
    /// # Errors
    /// [`BadFile`], also if it is missing, since every backup writes it; that it can't be read.
    pub fn groups(&self) -> anyhow::Result<Vec<GroupFile>> {
        let path = self.current(self.dir.join(FILE));
        Ok(read_json(&path)?.ok_or_else(|| BadFile::new(&path, "the file is missing"))?)
    }

    /// As [`Archive::groups`], for a backup, which may be the first.
    ///
    /// # Errors
    /// If it can't be read.
    pub fn groups_so_far(&self) -> anyhow::Result<Vec<GroupFile>> {
        let known = read_json(&self.dir.join(FILE));
        Ok(known
            .context("can't update the committed offsets; move the file away to save them again")?
            .unwrap_or_default())
    }

    /// Drops the committed offsets in topics whose directories were removed. Otherwise those
    /// without an id would pass for committed offsets in a new topic of the same name.
    ///
    /// # Errors
    /// If it can't be read or written.
    pub fn drop_stale_offsets(&self) -> anyhow::Result<()> {
        let known = self.groups_so_far()?;
        let mut groups = known.clone();
        groups
            .iter_mut()
            .for_each(|group| group.positions.retain(|at| self.topic_dir(&at.topic).exists()));
        if groups == known { Ok(()) } else { write_json(&self.dir.join(FILE), &groups) }
    }

    /// Stages the groups' committed offsets in these topics. Committed offsets in other topics
    /// stay, and so do those of other groups unless `groups` are all that the cluster has.
    ///
    /// # Errors
    /// If it can't be read or written.
    pub fn stage_groups(
        &self,
        groups: &[GroupFile],
        are_all: bool,
        topics: &[&TopicFile],
    ) -> anyhow::Result<()> {
        let ids = topics.iter().map(|topic| (topic.name.as_str(), topic.id)).collect();
        let all = merged(self.groups_so_far()?, groups, are_all, &ids);
        write_json(&staged(&self.dir.join(FILE)), &all)
    }
}

/// The committed offsets in the topics of `ids` as they are now, all others as they were.
fn merged(
    known: Vec<GroupFile>,
    now: &[GroupFile],
    are_all: bool,
    ids: &BTreeMap<&str, u64>,
) -> Vec<GroupFile> {
    let queues = known.iter().chain(now).map(|group| (group.group.clone(), group.queue.clone()));
    let mut queues = BTreeMap::from_iter(queues);
    let mut merged: BTreeMap<String, Vec<CommittedOffset>> =
        known.into_iter().map(|group| (group.group, group.positions)).collect();
    let is_other = |at: &CommittedOffset| !ids.contains_key(at.topic.as_str());
    if are_all {
        merged.values_mut().for_each(|positions| positions.retain(is_other));
    }
    merged.values_mut().flatten().filter(|at| !is_other(at)).for_each(|at| at.is_older = true);
    let with_id = |at: &CommittedOffset| {
        Some(CommittedOffset { topic_id: Some(*ids.get(at.topic.as_str())?), ..at.clone() })
    };
    for group in now {
        let positions = merged.entry(group.group.clone()).or_default();
        positions.retain(is_other);
        positions.extend(group.positions.iter().filter_map(with_id));
    }
    // A queue has no start in a topic that was made again, until its first take. The jobs of a
    // deleted topic may have letters.
    let reads_saved = |queue: &QueueFile| {
        queue
            .topics
            .iter()
            .map(String::as_str)
            .chain(queue.letters.topics())
            .any(|topic| ids.contains_key(topic))
    };
    let unstarted = Vec::from_iter(
        now.iter()
            .filter(|group| group.queue.as_ref().is_some_and(reads_saved))
            .map(|group| &group.group),
    );
    merged.retain(|group, positions| !positions.is_empty() || unstarted.contains(&group));
    let file =
        |(group, positions)| GroupFile { queue: queues.remove(&group).flatten(), group, positions };
    merged.into_iter().map(file).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(topic: &str, topic_id: Option<u64>, offset: u64) -> CommittedOffset {
        CommittedOffset { topic: topic.into(), topic_id, offset, ..CommittedOffset::default() }
    }

    fn of(group: &str, positions: &[CommittedOffset]) -> GroupFile {
        GroupFile { group: group.into(), positions: positions.into(), queue: None }
    }

    #[test]
    fn a_backup_of_some_topics_or_groups_keeps_the_other_positions() {
        let (old, new) = (|topic| at(topic, None, 1), |topic| at(topic, None, 5));
        let known = vec![of("b", &[old("t"), old("u")]), of("unlisted", &[old("t")])];
        let now = [of("b", &[new("t"), new("u")]), of("a", &[new("t")]), of("c", &[new("u")])];
        let (ids, saved) = ([("t", 7)].into(), at("t", Some(7), 5));
        let unseen = of("unlisted", &[CommittedOffset { is_older: true, ..old("t") }]);
        let expected = [of("a", std::slice::from_ref(&saved)), of("b", &[old("u"), saved]), unseen];
        assert_eq!(merged(known.clone(), &now, true, &ids), expected[..2]);
        assert_eq!(merged(known, &now, false, &ids), expected);
    }

    #[test]
    fn positions_never_pass_to_another_topic_of_the_same_name() {
        let topic = TopicFile { name: "kept".into(), id: 7, ..TopicFile::default() };
        assert_eq!(
            [Some(7), Some(6), None].map(|id| at("kept", id, 1).is_in(&topic)),
            [true, false, true]
        );
        let dir = tempfile::tempdir().expect("a folder");
        let archive = Archive::for_backup(dir.path(), "c").expect("an empty folder");
        archive.write_topic(&topic).expect("written");
        write_json(
            &dir.path().join(FILE),
            &[of("g", &[at("kept", None, 1), at("moved", None, 1)])],
        )
        .expect("written");
        archive.drop_stale_offsets().expect("written");
        assert_eq!(archive.groups().expect("readable"), [of("g", &[at("kept", None, 1)])]);
    }
}
