//! [`Reading`]: what a coordinator knows of a group in a topic, without a look at any partition.

use crate::monitoring::queues;
use crate::state::Groups;
use crate::state::context::CoordinatorContext;
use dlog_core::{Offset, PartitionIndex, TopicId};
use dlog_groups::committed_offsets::{Summary, TopicOffsets};
use dlog_groups::queue::Progress;
use dlog_groups::request::{CommittedOffset, Listed, Partition};
use dlog_groups::{Answer, Request};
use dlog_node::api::coordinators::REPORT_TIMEOUT;
use dlog_replication::Catalogue;
use futures_util::{StreamExt, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Health warns in the second half of the retention, but no earlier than this.
const WARNED_MS_MAX: u64 = 7 * 86_400_000;
/// The groups that are asked for their topics at the same time.
const ASKED_AT_ONCE: usize = 256;

#[derive(Default)]
pub(super) struct Reading {
    pub stored: Option<Arc<TopicOffsets>>,
    /// A queue's state in the partitions. The finished jobs after its start are no lag.
    pub jobs: BTreeMap<PartitionIndex, Progress>,
    /// Whether members subscribe to the topic, or may do so.
    pub is_read: bool,
    /// When the group's last member left, unless it has one.
    pub empty_since_ms: Option<i64>,
}

#[derive(Default)]
pub(super) struct Readings {
    pub all: BTreeMap<(String, TopicId), Reading>,
    /// As in [`Lags`](crate::state::Lags).
    pub unknown: Vec<String>,
    pub outgrown: Vec<String>,
}

/// What a group's members read.
struct Subscription {
    topics: BTreeSet<String>,
    jobs: BTreeMap<Partition, Progress>,
    is_outgrown: bool,
}

impl Reading {
    /// `None` if the group hasn't begun the partition.
    pub fn offset(&self, partition: PartitionIndex) -> Option<Offset> {
        let handed_out = self.jobs.get(&partition).map(|progress| Offset(progress.next));
        handed_out.or_else(|| self.stored.as_ref()?.get(partition))
    }

    pub fn offset_count(&self) -> usize {
        self.stored.as_ref().map_or(0, |stored| stored.offsets.len()).max(self.jobs.len())
    }

    /// When its first offset expires, if health should tell of that already.
    pub fn expires_ms(&self, catalogue: &Catalogue, now_ms: i64) -> Option<i64> {
        if self.is_read {
            return None;
        }
        let retention = catalogue.expirations().of_offsets();
        let if_soon = |offset: &CommittedOffset| {
            let warned_ms = WARNED_MS_MAX.min(offset.kept_ms(retention)? / 2);
            offset
                .expires_ms(self.empty_since_ms, retention)
                .filter(|at| at.saturating_sub_unsigned(warned_ms) <= now_ms)
        };
        self.stored.as_ref()?.oldest.iter().filter_map(if_soon).min()
    }
}

/// The summaries of the coordinators that this node leads.
pub async fn summaries(context: &CoordinatorContext) -> Vec<Arc<Summary>> {
    let states = context.groups.led_states(&context.node);
    let read = move || states.iter().map(|(_, state)| state.summary()).collect();
    tokio::task::spawn_blocking(read).await.unwrap_or_default()
}

impl Readings {
    /// Those of all groups that this node coordinates, in one topic or in all.
    pub async fn find(context: &Arc<CoordinatorContext>, only: Option<TopicId>) -> Readings {
        let is_wanted = |topic: TopicId| only.is_none_or(|only| only == topic);
        let subscriptions = subscriptions(context).await;
        let catalogue = context.node.catalogue();
        let mut found = Readings::default();
        for summary in summaries(context).await {
            for stored in summary.topics.iter().filter(|stored| is_wanted(stored.topic)) {
                let subscription = subscriptions.get(&stored.group);
                let reading = Reading {
                    stored: Some(Arc::clone(stored)),
                    is_read: subscription.is_some_and(Option::is_none),
                    empty_since_ms: match subscription {
                        Some(_) => None,
                        None => summary.empty_since_ms.get(&stored.group).copied(),
                    },
                    ..Reading::default()
                };
                found.all.insert((stored.group.clone(), stored.topic), reading);
            }
        }
        for (group, subscription) in subscriptions {
            let Some(Subscription { topics, jobs, is_outgrown }) = subscription else {
                found.unknown.push(group);
                continue;
            };
            let topics = topics.iter().filter_map(|name| catalogue.topic_by_name(name));
            for info in topics.filter(|info| is_wanted(info.topic)) {
                found.all.entry((group.clone(), info.topic)).or_default().is_read = true;
            }
            for ((topic, index), progress) in jobs.into_iter().filter(|(at, _)| is_wanted(at.0)) {
                found.all.entry((group.clone(), topic)).or_default().jobs.insert(index, progress);
            }
            found.outgrown.extend(is_outgrown.then_some(group));
        }
        found.all.retain(|_, reading| reading.is_read || reading.offset_count() > 0);
        found
    }
}

/// Each queue and each group with members, with its topics if it tells them in time. One that hangs
/// in its first records has committed nothing.
async fn subscriptions(
    context: &Arc<CoordinatorContext>,
) -> BTreeMap<String, Option<Subscription>> {
    let mut asked = Vec::new();
    let listed = Groups::list_here(context, None).await.into_values().flatten();
    for Listed { group, is_queue, .. } in listed.filter(|it| it.members > 0 || it.is_queue) {
        asked.push(async move {
            let answer = subscription(context, &group, is_queue);
            let subscription = tokio::time::timeout(REPORT_TIMEOUT, answer).await.ok().flatten();
            (group, subscription)
        });
    }
    stream::iter(asked).buffer_unordered(ASKED_AT_ONCE).collect().await
}

async fn subscription(
    context: &Arc<CoordinatorContext>,
    group: &str,
    is_queue: bool,
) -> Option<Subscription> {
    if is_queue {
        let status = queues::status(context, group).await?;
        let topics = status.definition.topics;
        return Some(Subscription { topics, jobs: status.partitions, is_outgrown: false });
    }
    let describe = Request::Describe { group: group.to_owned() };
    let Ok(Ok(Answer::Described(described))) = context.ask_group(group, describe).await else {
        return None;
    };
    let mut members = described.members.iter().filter_map(|member| member.new_protocol.as_ref());
    let is_outgrown = members.any(|member| member.is_outgrown);
    Some(Subscription { topics: described.topics(), jobs: BTreeMap::new(), is_outgrown })
}
