//! [`Survey`]: groups the logs of a store into topics, by what their objects say of themselves.

use super::logs::{StoredLog, Unusable};
use dlog_backup::{concurrent, selection};
use dlog_core::limits::PARTITIONS_PER_TOPIC_MAX;
use dlog_core::{Offset, TopicId, TopicName};
use dlog_tier::Origin;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

pub struct StoredTopic {
    pub name: TopicName,
    pub id: TopicId,
    /// The greatest number of partitions that an object knows.
    pub partitions: u32,
    /// The partitions that have objects.
    pub logs: BTreeMap<u32, StoredLog>,
}

impl StoredTopic {
    pub fn bytes(&self) -> u64 {
        self.logs.values().flat_map(|log| &log.chain).map(|object| object.bytes).sum()
    }
}

#[derive(Default)]
pub struct Survey {
    /// Of each name, the topic that was asked for, or else the newest.
    pub topics: BTreeMap<String, StoredTopic>,
    /// The offsets of each log of which no object can be read.
    pub unknown: Vec<Range<Offset>>,
}

impl Survey {
    pub async fn of(logs: Vec<StoredLog>, wanted: &[TopicId]) -> anyhow::Result<Survey> {
        let jobs = logs.into_iter().map(|log| async move { Ok((origin(&log).await?, log)) });
        let mut logs = concurrent::run(jobs).await?;
        // A topic that is created again gets a greater id.
        let rank = |origin: &Origin| (wanted.contains(&origin.topic), origin.topic);
        logs.sort_by_key(|(origin, log)| {
            (Reverse(origin.as_ref().map(|(_, origin)| rank(origin))), log.id)
        });
        let mut survey = Survey::default();
        let mut replaced = BTreeSet::new();
        for (origin, log) in logs {
            let Some((name, origin)) = origin else {
                survey.unknown.push(log.offsets());
                continue;
            };
            let new = StoredTopic { name, id: origin.topic, partitions: 0, logs: BTreeMap::new() };
            let topic = survey.topics.entry(origin.topic_name.clone()).or_insert(new);
            if topic.id == origin.topic {
                topic.partitions = topic.partitions.max(origin.partitions);
                topic.logs.insert(origin.partition, log);
            } else {
                replaced.insert(format!("{} (--topic-id {})", origin.topic_name, origin.topic));
            }
        }
        selection::print_left_out(
            &Vec::from_iter(replaced),
            "because they were deleted and created again, these topics",
        );
        Ok(survey)
    }
}

/// The origin in the newest intact object, which knows the most partitions.
async fn origin(log: &StoredLog) -> anyhow::Result<Option<(TopicName, Origin)>> {
    for object in log.chain.iter().rev().chain(&log.spares) {
        match log.summary(object).await.and_then(|summary| Ok(checked(summary.origin)?)) {
            Ok(origin) => return Ok(Some(origin)),
            Err(error) => log.pass_over(object, error)?,
        }
    }
    Ok(None)
}

/// The name becomes a path, and the numbers an index and a size.
fn checked(origin: Origin) -> Result<(TopicName, Origin), Unusable> {
    let is_in_range =
        origin.partition < origin.partitions && origin.partitions <= PARTITIONS_PER_TOPIC_MAX;
    match TopicName::new(&origin.topic_name) {
        Ok(name) if is_in_range => Ok((name, origin)),
        _ => Err(Unusable("its topic or partition is invalid".to_owned())),
    }
}
