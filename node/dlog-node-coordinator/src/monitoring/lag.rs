//! The lag of consumer groups: how many records they have yet to read. All partitions of a topic
//! count once a group has committed an offset in it, and while a member subscribes to it.

mod readings;

pub(crate) use readings::summaries;

use crate::state::context::CoordinatorContext;
use crate::state::{Lags, TopicLag};
use dlog_core::{Offset, TopicId};
use dlog_groups::queue::Progress;
use dlog_node::api::coordinators::unread::{self, Place};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_protocol::v1::UnreadRecords;
use dlog_replication::Catalogue;
use readings::{Reading, Readings};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

/// About so many offsets are measured at once. Each takes some hundred bytes meanwhile.
const OFFSETS_AT_ONCE: usize = 20_000;
/// How often the lag is measured for `/metrics` and the cluster's health.
pub const MEASURE_EVERY: Duration = Duration::from_secs(10);

impl TopicLag {
    /// Adds a partition that the group has read up to `offset`, or hasn't begun.
    fn add(&mut self, offset: Option<Offset>, found: Option<&UnreadRecords>) {
        let Some(found) = found else {
            self.is_partial = true;
            return;
        };
        let offset = offset.map_or(found.log_start, |offset| offset.0);
        let records = found
            .high_watermark
            .saturating_sub(offset.max(found.log_start))
            .saturating_sub(found.removed);
        self.records += records;
        self.lacks_time |= records > 0 && found.since_ms.is_none();
        self.lost +=
            found.log_start.saturating_sub(offset).saturating_sub(found.hidden_below_start);
        self.since_ms = match (self.since_ms, found.since_ms) {
            (Some(known), Some(new)) => Some(known.min(new)),
            (known, new) => known.or(new),
        };
    }
}

/// Some groups, each in one topic.
type Part = Vec<((String, TopicId), Reading)>;

/// A measurement of all groups that begins after this call. Callers share one, so that its memory
/// doesn't grow with their number.
pub async fn of_all_topics(context: Arc<CoordinatorContext>) -> Arc<Lags> {
    let asked = Instant::now();
    let groups = &context.groups;
    let _turn = groups.measuring.lock().await;
    if groups.measurement().began < Some(asked) {
        let began = Some(Instant::now());
        let readings = Readings::find(&context, None).await;
        let offsets: usize = readings.all.values().map(Reading::offset_count).sum();
        groups.room.note_offsets(offsets as u64);
        let lags = Lags { began, ..measure(&context, readings).await };
        *groups.lags.lock().expect("no holder panics") = Arc::new(lags);
    }
    groups.measurement()
}

/// Measures the lag of the groups in one topic.
pub async fn in_topic(context: &Arc<CoordinatorContext>, topic: TopicId) -> Lags {
    measure(context, Readings::find(context, Some(topic)).await).await
}

/// The groups that [`in_topic`] would name, without a question to any partition.
pub async fn readers_of(context: &Arc<CoordinatorContext>, topic: TopicId) -> BTreeSet<String> {
    let Readings { all, unknown, .. } = Readings::find(context, Some(topic)).await;
    all.into_keys().map(|(group, _)| group).chain(unknown).collect()
}

async fn measure(context: &Arc<CoordinatorContext>, readings: Readings) -> Lags {
    let Readings { all, unknown, outgrown } = readings;
    let mut left = all.into_iter().peekable();
    let mut lags = Vec::new();
    while left.peek().is_some() {
        let mut part = Part::new();
        let mut offsets = 0;
        while let Some(next) = left.next_if(|_| offsets < OFFSETS_AT_ONCE) {
            offsets += 1 + next.1.offset_count();
            part.push(next);
        }
        // Both take a step for each group and each partition of its topics.
        let catalogue = context.node.catalogue();
        let with_places = move || (places(&catalogue, &part), catalogue, part);
        let Ok((places, catalogue, part)) = spawn_blocking(with_places).await else { break };
        let found = unread::find(&context.node, places).await;
        lags.extend(
            spawn_blocking(move || sum(&catalogue, part, &found)).await.unwrap_or_default(),
        );
    }
    lags.sort_by_key(|lag| {
        Reverse((lag.is_read, (!lag.is_read).then_some(lag.committed_ms), lag.lost, lag.records))
    });
    Lags { began: None, by_topic: Arc::new(lags), unknown, outgrown }
}

/// The offsets whose unread records [`sum`] needs. A partition that a group hasn't begun is unread
/// from offset 0.
fn places(catalogue: &Catalogue, part: &Part) -> BTreeSet<Place> {
    let mut places = BTreeSet::new();
    for ((_, topic), reading) in part {
        for info in catalogue.partitions_of(*topic) {
            places.insert((info.log, reading.offset(info.index).unwrap_or(Offset::ZERO)));
        }
    }
    places
}

/// Deleted topics are skipped. Their committed offsets expire soon.
fn sum(catalogue: &Catalogue, part: Part, found: &BTreeMap<Place, UnreadRecords>) -> Vec<TopicLag> {
    let mut lags = Vec::new();
    for ((group, topic), reading) in part {
        let Some(info) = catalogue.topic(topic) else { continue };
        let handed_out = || reading.jobs.values();
        let mut lag = TopicLag {
            group,
            topic: info.name.to_string(),
            records: handed_out().map(Progress::unfinished).sum(),
            since_ms: handed_out()
                .filter_map(|progress| super::queues::ready_since_ms(progress, None))
                .min(),
            is_read: reading.is_read,
            committed_ms: reading.stored.as_ref().map_or(0, |stored| stored.committed_ms),
            expires_ms: reading.expires_ms(catalogue, wall_clock().0),
            ..TopicLag::default()
        };
        for partition in catalogue.partitions_of(topic) {
            let offset = reading.offset(partition.index);
            lag.add(offset, found.get(&(partition.log, offset.unwrap_or(Offset::ZERO))));
        }
        lags.push(lag);
    }
    lags
}

/// Measures the lag regularly, for as long as the node runs.
pub async fn keep_measuring(context: Arc<CoordinatorContext>) {
    loop {
        tokio::time::sleep(MEASURE_EVERY).await;
        of_all_topics(Arc::clone(&context)).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::PartitionIndex;
    use dlog_groups::committed_offsets::TopicOffsets;
    use dlog_groups::request::CommittedOffset;

    #[test]
    fn what_was_deleted_unread_is_lost_and_no_lag() {
        let found = |log_start, high_watermark, since_ms| UnreadRecords {
            place: None,
            log_start,
            high_watermark,
            since_ms: Some(since_ms),
            ..UnreadRecords::default()
        };
        let mut lag = TopicLag::default();
        lag.add(Some(Offset(5)), Some(&found(0, 9, 70)));
        lag.add(Some(Offset(5)), Some(&found(8, 10, 60)));
        assert_eq!((lag.records, lag.lost, lag.since_ms, lag.is_partial), (6, 3, Some(60), false));
        lag.add(Some(Offset(12)), Some(&found(0, 10, 80)));
        lag.add(Some(Offset(0)), None);
        assert_eq!(
            (lag.records, lag.lost, lag.is_partial),
            (6, 3, true),
            "a place beyond the end is no lag"
        );
        lag.add(Some(Offset(5)), Some(&UnreadRecords { removed: 90, ..found(0, 100, 80) }));
        assert_eq!(
            (lag.records, lag.lost),
            (6 + 5, 3),
            "what compaction removed is neither lag nor lost"
        );
        lag.add(Some(Offset(5)), Some(&UnreadRecords { hidden_below_start: 4, ..found(8, 8, 80) }));
        assert_eq!(lag.lost, 3, "nor are deleted markers");
    }

    #[test]
    fn partitions_without_an_offset_count_from_their_log_start() {
        let catalogue = dlog_node::testing::catalogue();
        let topic = catalogue.topic_by_name("a").expect("two partitions").topic;
        let reading = |group: &str, offsets: &[i64]| {
            let mut stored = TopicOffsets::default();
            for (index, &offset) in (0..).zip(offsets) {
                stored
                    .add(PartitionIndex(index), &CommittedOffset { offset, ..Default::default() });
            }
            let stored = Some(Arc::new(stored));
            ((group.to_owned(), topic), Reading { stored, ..Reading::default() })
        };
        let known = vec![reading("early", &[8]), reading("half", &[8, -1])];
        let unread = UnreadRecords { log_start: 3, high_watermark: 10, ..UnreadRecords::default() };
        let found = places(&catalogue, &known).into_iter().map(|place| (place, unread)).collect();
        let lag = |group: &str| TopicLag {
            group: group.into(),
            topic: "a".into(),
            records: 2 + 7,
            lacks_time: true,
            ..TopicLag::default()
        };
        assert_eq!(sum(&catalogue, known, &found), [lag("early"), lag("half")]);
    }
}
