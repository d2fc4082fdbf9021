//! The lag of consumer groups: how many records they have yet to read. All partitions of a topic
//! count once a group has committed an offset in it, and while a member subscribes to it.

mod activity;

use super::report::REPORT_TIMEOUT;
use super::unread::{self, Place};
use crate::base::clock::wall_clock;
use crate::state::context::NodeContext;
use crate::state::groups::{Groups, TopicLag};
use activity::Activity;
use dlog_core::{Offset, PartitionIndex, TopicId};
use dlog_groups::queue::Progress;
use dlog_groups::request::{CommittedOffset, Listed, Partition};
use dlog_groups::{Answer, Request, committed_offsets};
use dlog_protocol::v1::UnreadRecords;
use dlog_replication::Catalogue;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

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

/// The committed offsets of each group in each topic.
type Committed = BTreeMap<(String, TopicId), BTreeMap<PartitionIndex, Offset>>;

/// The states of each queue in the partitions of each topic.
type Queues = BTreeMap<(String, TopicId), Vec<Progress>>;
/// A group's topics, and a queue's state in their partitions.
type Subscription = (BTreeSet<String>, BTreeMap<Partition, Progress>);

/// Measures the lag of all groups that this node coordinates, by group and topic. Running groups
/// come first, and then those that have committed last, so that abandoned ones never hide them.
/// [`Groups::lags`](crate::state::groups::Groups::lags) returns the result until the next
/// measurement. Beside it are the groups whose topics are unknown, so that their sums may be too
/// low.
pub async fn measure(context: &Arc<NodeContext>) -> (Arc<Vec<TopicLag>>, Vec<String>) {
    let states = context.groups.led_states(context);
    let read = move || {
        let offsets = Vec::from_iter(
            states.iter().flat_map(|(_, state)| committed_offsets::of_all_groups(&**state)),
        );
        let empty_since_ms = states
            .iter()
            .flat_map(|(_, state)| committed_offsets::empty_since_ms(&**state))
            .collect();
        (committed(offsets.iter().cloned()), Activity::new(offsets, empty_since_ms))
    };
    let (mut known, mut activity) = tokio::task::spawn_blocking(read).await.unwrap_or_default();
    let subscribed = subscribed(context).await;
    let catalogue = context.catalogue();
    let mut unknown = Vec::new();
    let mut queues = Queues::new();
    for (group, subscription) in subscribed {
        activity.note_members(&group, subscription.as_ref().map(|(topics, _)| topics));
        let Some((topics, partitions)) = subscription else {
            unknown.push(group);
            continue;
        };
        for info in topics.iter().filter_map(|name| catalogue.topic_by_name(name)) {
            known.entry((group.clone(), info.topic)).or_default();
        }
        // The finished jobs after a queue's start are no lag.
        for ((topic, index), progress) in partitions {
            known.entry((group.clone(), topic)).or_default().insert(index, Offset(progress.next));
            queues.entry((group.clone(), topic)).or_default().push(progress);
        }
    }
    let found = unread::find(context, places(&catalogue, &known)).await;
    // This takes a step for each group and each partition of its topics.
    let lags = tokio::task::spawn_blocking(move || {
        let mut lags = sum(&catalogue, known, &queues, &found);
        lags.iter_mut().for_each(|lag| activity.complete(lag, &catalogue, wall_clock().0));
        lags.sort_by_key(|lag| {
            Reverse((
                lag.is_read,
                (!lag.is_read).then_some(lag.committed_ms),
                lag.lost,
                lag.records,
            ))
        });
        lags
    });
    let lags = Arc::new(lags.await.unwrap_or_default());
    *context.groups.lags.lock().expect("no holder panics") = Arc::clone(&lags);
    (lags, unknown)
}

/// Each group with the topics of its members, if it tells them in time. One that hangs in its first
/// records has committed nothing.
async fn subscribed(context: &Arc<NodeContext>) -> Vec<(String, Option<Subscription>)> {
    let mut asked = JoinSet::new();
    for Listed { group, is_queue, .. } in Groups::list_here(context, None)
        .await
        .into_values()
        .flatten()
        .filter(|it| it.members > 0 || it.is_queue)
    {
        let context = Arc::clone(context);
        asked.spawn(async move {
            let ask = async {
                if is_queue {
                    return super::queues::status(&context, &group)
                        .await
                        .map(|it| (it.definition.topics, it.partitions));
                }
                match context.ask_group(&group, Request::Describe { group: group.clone() }).await {
                    Ok(Ok(Answer::Described(described))) => {
                        Some((described.topics(), BTreeMap::new()))
                    }
                    _ => None,
                }
            };
            let subscription = tokio::time::timeout(REPORT_TIMEOUT, ask).await.ok().flatten();
            (group, subscription)
        });
    }
    asked.join_all().await
}

fn committed(positions: impl Iterator<Item = (String, Partition, CommittedOffset)>) -> Committed {
    let mut committed = Committed::new();
    for (group, (topic, index), position) in positions {
        if let Some(offset) = position.next_offset() {
            committed.entry((group, topic)).or_default().insert(index, offset);
        }
    }
    committed
}

/// The offsets whose unread records [`sum`] needs. A partition that a group hasn't begun is unread
/// from offset 0.
fn places(catalogue: &Catalogue, committed: &Committed) -> BTreeSet<Place> {
    let mut places = BTreeSet::new();
    let mut with_unstarted = BTreeSet::new();
    for ((_, topic), offsets) in committed {
        let place = |(index, offset): (&PartitionIndex, &Offset)| {
            Some((catalogue.partition(*topic, *index)?.log, *offset))
        };
        places.extend(offsets.iter().filter_map(place));
        if catalogue.partitions_of(*topic).any(|info| !offsets.contains_key(&info.index)) {
            with_unstarted.insert(*topic);
        }
    }
    let partitions = with_unstarted.into_iter().flat_map(|topic| catalogue.partitions_of(topic));
    places.extend(partitions.map(|info| (info.log, Offset::ZERO)));
    places
}

/// Deleted topics are skipped. Their committed offsets expire soon.
fn sum(
    catalogue: &Catalogue,
    committed: Committed,
    queues: &Queues,
    found: &BTreeMap<Place, UnreadRecords>,
) -> Vec<TopicLag> {
    let mut lags = Vec::new();
    for ((group, topic), offsets) in committed {
        let Some(info) = catalogue.topic(topic) else { continue };
        let handed_out = queues.get(&(group.clone(), topic)).map_or(&[][..], Vec::as_slice);
        let mut lag = TopicLag {
            group,
            topic: info.name.to_string(),
            records: handed_out.iter().map(Progress::unfinished).sum(),
            since_ms: handed_out
                .iter()
                .filter_map(|progress| super::queues::ready_since_ms(progress, None))
                .min(),
            ..TopicLag::default()
        };
        for partition in catalogue.partitions_of(topic) {
            let offset = offsets.get(&partition.index).copied();
            lag.add(offset, found.get(&(partition.log, offset.unwrap_or(Offset::ZERO))));
        }
        lags.push(lag);
    }
    lags
}

/// Measures the lag regularly, for as long as the node runs.
pub async fn keep_measuring(context: Arc<NodeContext>) {
    loop {
        tokio::time::sleep(MEASURE_EVERY).await;
        measure(&context).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let catalogue = crate::testing::catalogue();
        let topic = catalogue.topic_by_name("a").expect("two partitions").topic;
        let at = |group: &str, index, offset| {
            (
                group.to_owned(),
                (topic, PartitionIndex(index)),
                CommittedOffset { offset, ..CommittedOffset::default() },
            )
        };
        let known = committed(
            [at("early", 0, 8), at("half", 0, 8), at("half", 1, -1), at("reset", 0, -1)]
                .into_iter(),
        );
        let unread = UnreadRecords { log_start: 3, high_watermark: 10, ..UnreadRecords::default() };
        let found = places(&catalogue, &known).into_iter().map(|place| (place, unread)).collect();
        let lag = |group: &str| TopicLag {
            group: group.into(),
            topic: "a".into(),
            records: 2 + 7,
            lacks_time: true,
            ..TopicLag::default()
        };
        assert_eq!(sum(&catalogue, known, &Queues::new(), &found), [lag("early"), lag("half")]);
    }
}
