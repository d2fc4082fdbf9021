//! Finds where a queue must begin, so that it goes on where a share group stopped. It is pure.
//!
//! Kafka's start is not the first unfinished offset. It is missing until something is acknowledged,
//! and it stays before the last acknowledged jobs.

use super::facts::{Facts, Known, SourceQueue};
use crate::kafka::{Bounds, ShareGroup, ShareStart};
use dlog_client::v1::GroupPosition;
use dlog_core::queue::{Begin, Settings};
use std::collections::BTreeMap;

/// The source's bounds in `facts` must be older than the group's starts. A lag of 0 then holds for
/// all their records.
pub(super) fn resolve(
    facts: &Facts,
    group: ShareGroup,
) -> Known<(Vec<GroupPosition>, SourceQueue)> {
    let from = Settings::parse(&group.settings)?.from;
    let mut queue = SourceQueue { settings: group.settings, ..SourceQueue::default() };
    let mut starts =
        BTreeMap::from_iter(group.starts.iter().map(|it| ((&it.topic, it.partition), it.clone())));
    // Kafka has no row for a partition that was added since the last consumer left.
    for name in group.starts.iter().map(|it| &it.topic) {
        let count = facts
            .topic(name)
            .and_then(|topic| topic.source.as_ref())
            .map_or(0, |source| source.partitions);
        for partition in 0..count as u32 {
            let unstarted =
                || ShareStart { topic: name.clone(), partition, offset: None, lag: None };
            starts.entry((name, partition)).or_insert_with(unstarted);
        }
    }
    let mut positions = Vec::new();
    for ShareStart { topic, partition, offset, lag } in starts.into_values() {
        let found = facts.topic(&topic).and_then(|topic| topic.partitions.get(partition as usize));
        let offset = match (found.map(|it| it.source), offset) {
            // The topic isn't selected, or the next survey has the partition.
            (None, offset) => offset.unwrap_or(0),
            (Some(None), _) => {
                return Err(format!("the source hasn't told where {topic}/{partition} ends"));
            }
            (Some(Some(bounds)), None) => {
                if from != Begin::Earliest && bounds.log_start < bounds.high_watermark {
                    queue.unstarted.push(format!("{topic}/{partition}"));
                }
                if from == Begin::Latest { bounds.high_watermark } else { bounds.log_start }
            }
            (Some(Some(Bounds { log_start, high_watermark, .. })), Some(start)) => {
                let after = high_watermark.saturating_sub(start.max(log_start));
                match lag {
                    // dlog's start is exact, and its lag leaves out the jobs that wait for the
                    // dead-letter topic.
                    Some(0) if !facts.has_dlog_as_source() => start.max(high_watermark),
                    lag => {
                        queue.redelivered += after.saturating_sub(lag.unwrap_or(0));
                        start
                    }
                }
            }
        };
        positions.push(GroupPosition { topic, partition, offset, metadata: String::new() });
    }
    Ok((positions, queue))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::facts::{Partition, SourceTopic, Topic};
    use dlog_core::queue::settings::FROM;

    /// The topic `t`, whose two partitions have the offsets 10 to 29.
    fn facts() -> Facts {
        let bounds = Bounds { log_start: 10, last_stable: 30, high_watermark: 30 };
        let source =
            Some(SourceTopic { id: uuid::Uuid::nil(), partitions: 2, settings: Ok(Vec::new()) });
        let partitions = vec![Partition { source: Some(bounds), ..Partition::default() }; 2];
        Facts {
            topics: vec![Topic { name: "t".into(), source, partitions, ..Topic::default() }],
            ..Facts::default()
        }
    }

    fn group(from: &str, offset: Option<u64>, lag: Option<u64>) -> ShareGroup {
        let starts = vec![ShareStart { topic: "t".into(), partition: 0, offset, lag }];
        ShareGroup { settings: [(FROM.to_owned(), from.to_owned())].into(), starts }
    }

    #[test]
    fn a_queue_begins_at_the_first_job_that_may_be_unfinished() {
        for (from, offset, lag, wanted, redelivered, unstarted) in [
            ("latest", None, None, [30, 30], 0, 2),
            ("earliest", None, None, [10, 10], 0, 0),
            ("by_duration:PT1H", None, None, [10, 10], 0, 2),
            ("earliest", Some(20), Some(0), [30, 10], 0, 0),
            ("earliest", Some(20), Some(3), [20, 10], 7, 0),
            ("earliest", Some(20), None, [20, 10], 10, 0),
        ] {
            let (positions, queue) = resolve(&facts(), group(from, offset, lag)).expect("known");
            assert_eq!(
                Vec::from_iter(positions.iter().map(|at| at.offset)),
                wanted,
                "{from} {offset:?} {lag:?}"
            );
            assert_eq!((queue.redelivered, queue.unstarted.len()), (redelivered, unstarted));
        }
    }

    #[test]
    fn a_partition_without_bounds_makes_the_group_unknown() {
        let mut facts = facts();
        facts.topics[0].partitions[1].source = None;
        assert!(
            resolve(&facts, group("latest", Some(20), Some(0)))
                .is_err_and(|why| why.contains("t/1"))
        );
    }
}
