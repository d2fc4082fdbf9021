//! [`Facts`]: what both sides have reported. Whatever a side didn't answer is there as unknown.

use crate::kafka::{Bounds, Setting};
use dlog_client::CopyTarget;
use dlog_client::v1::{CopyDescription, CopyLoss, GroupPosition};
use dlog_core::{TopicId, copy};
use dlog_format::base64::kafka_id;
use std::collections::BTreeMap;
use std::ops::Range;
use uuid::Uuid;

/// Settings by dlog's names.
pub type Config = BTreeMap<String, String>;
/// An answer, or why there is none.
pub type Known<T> = Result<T, String>;

#[derive(Clone, Debug, Default)]
pub struct Facts {
    /// The source's id; `None` if it wasn't asked, or didn't answer.
    pub cluster: Option<String>,
    /// dlog's time.
    pub now_ms: i64,
    /// Sorted by name.
    pub topics: Vec<Topic>,
    /// The source's topics that are neither selected nor excluded.
    pub passed_over: Vec<String>,
    /// Whether the source has the topic of a schema registry, and that isn't selected.
    pub leaves_out_schemas: bool,
    pub hidden: HiddenTopics,
    pub groups: Groups,
}

/// Why the source's login may fail to see topics that are selected.
#[derive(Clone, Debug, Default)]
pub struct HiddenTopics {
    /// It sees only what it was granted.
    pub by_default: bool,
    /// The names and patterns in ACLs that it may not see, although it sees other topics without a
    /// grant.
    pub named: Vec<String>,
    /// There may be such names, but it can't read the ACLs.
    pub is_unproven: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Topic {
    pub name: String,
    pub source: Option<SourceTopic>,
    pub copy: Option<CopyTopic>,
    /// dlog's notes on the copy, or on a promoted one of that name that was deleted.
    pub notes: Option<CopyDescription>,
    /// As many as the side with more of them has.
    pub partitions: Vec<Partition>,
    pub attempts: Attempts,
}

#[derive(Clone, Debug)]
pub struct SourceTopic {
    /// Nil before Kafka 2.8.
    pub id: Uuid,
    pub partitions: usize,
    pub settings: Known<Vec<Setting>>,
}

#[derive(Clone, Debug, Default)]
pub struct CopyTopic {
    pub id: u64,
    pub partitions: usize,
    pub config: Config,
}

/// What this process has done with a topic so far.
#[derive(Clone, Debug, Default)]
pub struct Attempts {
    /// Why the last step has failed.
    pub failure: Option<String>,
    /// Why tiering couldn't be turned on.
    pub tiering_failure: Option<String>,
    /// Whether the topic has had the values of `--config`, so that an operator's later ones hold.
    pub has_had_config: bool,
    /// The result of comparing all records.
    pub differences: Option<Known<Vec<Difference>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, serde::Serialize)]
pub struct Difference {
    pub partition: u32,
    pub offset: u64,
    /// What the record is in dlog.
    pub why: &'static str,
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    pub source: Option<Bounds>,
    pub copy: Option<Range<u64>>,
    /// The size of the copy.
    pub bytes: u64,
    /// The offset of the source's first record, if the copy begins later than the source.
    pub first_record: Option<u64>,
    /// The copy's records below this offset are older than its `retention.ms`.
    pub aged_below: u64,
    pub task: Task,
    /// The source's high watermark when a promotion began.
    pub earlier_end: Option<u64>,
}

/// What a partition's task has found.
#[derive(Clone, Debug, Default)]
pub struct Task {
    pub history: History,
    /// Why it makes no progress.
    pub failure: Option<String>,
    /// Whether the cause is a batch that dlog can't take.
    pub is_unfit: bool,
    pub losses: Vec<CopyLoss>,
}

/// Whether the copy's end is part of its source's history. Only then do the source's log start,
/// settings and committed offsets apply to it: those of another log could delete all its records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum History {
    #[default]
    Unchecked,
    Same,
    Diverged(String),
}

#[derive(Clone, Debug, Default)]
pub struct Groups {
    /// The selected groups that have offsets in selected topics, or may have. Sorted by name.
    pub all: Vec<Group>,
    /// Why the list may lack groups.
    pub failures: Vec<String>,
    /// Whether one of the failures, also of a single group, may pass by itself.
    pub may_pass: bool,
    /// The patterns under which the source's login may not see every group.
    pub hidden: Vec<String>,
    /// The patterns that match no group with committed offsets.
    pub unmatched: Vec<String>,
}

#[derive(Clone, Debug)]
pub struct Group {
    pub name: String,
    pub has_members_at_source: bool,
    /// Whether the source withholds its offsets until a transaction ends.
    pub has_open_transaction: bool,
    /// Whether its members use `group.protocol=streams`.
    pub is_streams: bool,
    pub source: Known<Vec<GroupPosition>>,
    /// Only a share group has this.
    pub queue: Option<SourceQueue>,
    pub copy: Known<GroupCopy>,
    /// Why the last commit has failed.
    pub failure: Option<String>,
}

#[derive(Clone, Debug, Default)]
pub struct SourceQueue {
    pub settings: Config,
    /// The most finished jobs after its starts. A copy doesn't know them.
    pub redelivered: u64,
    /// The partitions with records in which only the group's setting says where it begins.
    pub unstarted: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub struct GroupCopy {
    pub has_members: bool,
    /// By topic and partition.
    pub positions: BTreeMap<(String, u32), Committed>,
    /// Its settings, if the source has a share group and dlog a queue.
    pub queue: Option<Config>,
}

#[derive(Clone, Debug, Default)]
pub struct Committed {
    pub offset: u64,
    pub metadata: String,
    /// The offset that a mirror has committed last, if that is known.
    pub copied: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MirrorState {
    Absent,
    Mirroring,
    Promoted,
    Conflict,
    SourceDeleted,
    SourceRecreated,
    Diverged,
    Failed,
}

impl MirrorState {
    pub fn name(self) -> &'static str {
        match self {
            MirrorState::Absent => "absent",
            MirrorState::Mirroring => "mirroring",
            MirrorState::Promoted => "promoted",
            MirrorState::Conflict => "conflict",
            MirrorState::SourceDeleted => "source_deleted",
            MirrorState::SourceRecreated => "source_recreated",
            MirrorState::Diverged => "diverged",
            MirrorState::Failed => "failed",
        }
    }
}

impl Facts {
    pub fn topic(&self, name: &str) -> Option<&Topic> {
        self.topics.binary_search_by_key(&name, |topic| &topic.name).ok().map(|at| &self.topics[at])
    }

    pub fn has_dlog_as_source(&self) -> bool {
        let mut settings =
            self.topics.iter().filter_map(|topic| topic.source.as_ref()?.settings.as_ref().ok());
        settings.next().is_some_and(|settings| super::settings::is_of_dlog(settings))
    }

    /// How a topic's two sides are related, and why it can't be copied if so. `None` if dlog's
    /// topic has nothing to do with this source.
    pub fn relation(&self, topic: &Topic) -> Option<(MirrorState, String)> {
        let found = |state, why: &str| Some((state, why.to_owned()));
        let Some(cluster) = &self.cluster else {
            return topic.mirrors().and(found(
                if topic.is_active() { MirrorState::Mirroring } else { MirrorState::Promoted },
                "",
            ));
        };
        let id_in = |source: &'_ str| {
            Some(source.strip_prefix(cluster.as_str())?.strip_prefix('/')?.to_owned())
        };
        let copied_id = topic.mirrors().and_then(id_in);
        let was_promoted =
            topic.notes.as_ref().is_some_and(|notes| id_in(&notes.promoted_from).is_some());
        if (copied_id.is_some() && !topic.is_active())
            || (was_promoted && copied_id.is_none() && topic.source.is_some())
        {
            return found(MirrorState::Promoted, "");
        }
        let Some(source) = &topic.source else {
            return copied_id.and(found(
                MirrorState::SourceDeleted,
                "the source has deleted it, or hides it from this login",
            ));
        };
        match (copied_id, topic.mirrors()) {
            (Some(_), _) if self.is_recreated(topic) => found(
                MirrorState::SourceRecreated,
                "the source has deleted it, and created it again",
            ),
            (None, Some(other)) => found(
                MirrorState::Conflict,
                &format!("dlog's topic is a copy of another one, {other}"),
            ),
            (None, None) if topic.has_had_records() => {
                found(MirrorState::Conflict, "dlog's topic has records from elsewhere")
            }
            _ if topic.partitions.len() > source.partitions => {
                found(MirrorState::Conflict, "dlog's topic has more partitions")
            }
            (None, None) => found(MirrorState::Absent, ""),
            (Some(_), _) => topic.divergence().map_or(found(MirrorState::Mirroring, ""), |why| {
                Some((MirrorState::Diverged, why))
            }),
        }
    }

    /// Whether the source's topic is another than the one that was copied, as far as ids show it.
    pub fn is_recreated(&self, topic: &Topic) -> bool {
        let copied =
            topic.mirrors().or(topic.notes.as_ref().map(|notes| notes.promoted_from.as_str()));
        let copied_id = copied
            .and_then(|source| source.strip_prefix(self.cluster.as_deref()?)?.strip_prefix('/'));
        let Some((copied_id, source)) = copied_id.zip(topic.source.as_ref()) else { return false };
        // A source that is upgraded to Kafka 2.8 gives its topics their first ids.
        !source.id.is_nil()
            && [source.id.as_bytes(), &[0; 16]].iter().all(|id| kafka_id(id) != copied_id)
    }

    pub fn is(&self, topic: &Topic, state: MirrorState) -> bool {
        self.relation(topic).is_some_and(|(found, _)| found == state)
    }

    /// The value of `mirror.source` for a copy of this topic.
    pub fn source_of(&self, topic: &Topic) -> Option<String> {
        Some(format!(
            "{}/{}",
            self.cluster.as_ref()?,
            kafka_id(topic.source.as_ref()?.id.as_bytes())
        ))
    }

    /// The time since a mirror's copy last had all of its source.
    pub fn age_ms(&self, topic: &Topic) -> Option<u64> {
        Some(self.now_ms.abs_diff(topic.current_ms()?))
    }
}

impl Topic {
    /// The value of `mirror.source`.
    pub fn mirrors(&self) -> Option<&str> {
        copy::source(&self.copy.as_ref()?.config)
    }

    /// Whether dlog's topic is a mirror that isn't promoted.
    pub fn is_active(&self) -> bool {
        self.copy.as_ref().is_some_and(|copy| copy::active_source(&copy.config).is_some())
    }

    /// The notes, unless they are about an earlier topic.
    pub fn own_notes(&self) -> Option<&CopyDescription> {
        self.notes
            .as_ref()
            .filter(|notes| self.copy.as_ref().is_some_and(|copy| copy.id == notes.topic_id))
    }

    /// When a mirror's copy last had all of its source.
    pub fn current_ms(&self) -> Option<i64> {
        self.own_notes().map(|notes| notes.current_ms).filter(|ms| *ms != 0 && self.is_active())
    }

    /// Where a partition ended when it was promoted. One that the source has added since was empty.
    pub fn promoted_end(&self, partition: usize) -> Option<u64> {
        if self.is_active() {
            return None;
        }
        let ends = &self.notes.as_ref()?.ends;
        (!ends.is_empty()).then(|| ends.get(partition).copied().unwrap_or(0))
    }

    /// The source's offsets that the copy has yet to get, also those behind an open transaction.
    pub fn lag(&self, partition: usize, state: MirrorState) -> Option<u64> {
        let Partition { source, copy, .. } = &self.partitions[partition];
        let end = if state == MirrorState::Promoted {
            self.promoted_end(partition)?
        } else {
            copy.as_ref()?.end
        };
        Some(source.as_ref()?.high_watermark.saturating_sub(end))
    }

    /// The partitions that dlog's topic has.
    pub fn copied_partitions(&self) -> &[Partition] {
        &self.partitions[..self.copy.as_ref().map_or(0, |copy| copy.partitions)]
    }

    pub fn lacks_partitions(&self) -> bool {
        self.copied_partitions().len() < self.partitions.len()
    }

    pub fn has_had_records(&self) -> bool {
        self.partitions
            .iter()
            .any(|partition| partition.copy.as_ref().is_some_and(|copy| copy.end > 0))
    }

    pub fn has_same_history(&self) -> bool {
        self.copied_partitions().iter().all(|partition| partition.task.history == History::Same)
    }

    fn divergence(&self) -> Option<String> {
        self.partitions.iter().enumerate().find_map(|(number, partition)| {
            match &partition.task.history {
                History::Diverged(why) => Some(format!("partition {number}: {why}")),
                _ => None,
            }
        })
    }

    /// The source's high watermarks, if all are known.
    pub fn source_ends(&self) -> Option<Vec<u64>> {
        self.partitions.iter().map(|partition| Some(partition.source?.high_watermark)).collect()
    }

    /// Whether the copy has all records of a source with these ends.
    pub fn has_reached(&self, ends: &[u64]) -> bool {
        let reaches = |(partition, end): (&Partition, &u64)| {
            partition.task.history == History::Same
                && partition.copy.as_ref().is_some_and(|copy| copy.end >= *end)
        };
        ends.len() <= self.partitions.len() && self.partitions.iter().zip(ends).all(reaches)
    }

    /// The partitions of dlog's topic.
    pub fn targets(&self) -> impl Iterator<Item = CopyTarget> {
        let source = if self.is_active() { self.mirrors().unwrap_or_default() } else { "" };
        let all = self
            .copy
            .iter()
            .flat_map(|copy| (0..copy.partitions as u32).map(|number| (copy.id, number)));
        all.map(|(id, partition)| CopyTarget {
            topic: self.name.clone(),
            topic_id: TopicId(id),
            partition,
            source: source.into(),
        })
    }

    /// Takes over what this process has found out about the same two topics.
    pub fn remember(&mut self, before: &Topic) {
        let ids = |topic: &Topic| {
            (topic.source.as_ref().map(|it| it.id), topic.copy.as_ref().map(|it| it.id))
        };
        if ids(self).0 != ids(before).0 {
            return;
        }
        let is_same_copy = ids(self).1 == ids(before).1;
        if is_same_copy {
            self.attempts = before.attempts.clone();
        }
        for (partition, before) in self.partitions.iter_mut().zip(&before.partitions) {
            partition.earlier_end = before.earlier_end;
            if is_same_copy {
                partition.task = before.task.clone();
            }
        }
    }
}
