//! Where each partition's reading begins and ends, decided once at the start.

use super::position::Position;
use super::{ConsumerOptions, End, OnGap, ReadLevel, Start, jumped, out_of_range};
use crate::client::Client;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::isolation::HeldBack;
use crate::metadata::{NodeInfo, Topic};
use crate::offsets::{Marks, OffsetsQuery};
use dlog_core::{Offset, PartitionIndex};
use dlog_protocol::v1::PartitionOffsets;
use std::collections::BTreeMap;

/// The range of a partition to read.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Range {
    pub(crate) position: Position,
    /// Whether the log already has records to read.
    pub(crate) is_behind: bool,
}

/// The range that a consumer was asked to read.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    pub(crate) partitions: &'a [PartitionIndex],
    /// The start offsets of partitions that don't begin where the options say.
    pub(crate) starts: &'a BTreeMap<u32, Offset>,
    pub(crate) options: &'a ConsumerOptions,
}

/// The range of each partition, in the order given.
pub(crate) async fn find(
    client: &Client,
    topic: &Topic,
    wanted: Wanted<'_>,
    node: Option<&NodeInfo>,
    deadline: Deadline,
    warnings: &mut Vec<String>,
) -> Result<Vec<Range>, Error> {
    let Wanted { partitions, starts, options } = wanted;
    let mut ask = Asking { client, topic, partitions, node, options, deadline, local: false, warnings };
    let query = match options.from {
        Start::Time(at) => OffsetsQuery { at: Some(at), last_records: None },
        Start::Last(count) => OffsetsQuery { at: None, last_records: Some(count) },
        Start::Earliest | Start::Latest | Start::Offset(_) => OffsetsQuery::default(),
    };
    let (mut marks, mut ends) = (ask.offsets(query).await?, ask.ends().await?);
    let mut held = HeldBack::default();
    for (at, marks) in marks.iter().enumerate() {
        let reads_nothing = options.from == Start::Latest && !starts.contains_key(&marks.partition);
        if !options.follow && !reads_nothing {
            held.note(marks, asked_end(options, ends.as_ref().map(|ends| &ends[at])).map(|end| end.0));
        }
    }
    if !held.is_empty() {
        ask.wait_for_transactions(held).await?;
        (marks, ends) = (ask.offsets(query).await?, ask.ends().await?);
    }
    let pairs = marks.iter().enumerate().map(|(at, marks)| (marks, ends.as_ref().map(|ends| &ends[at])));
    let start = |marks: &PartitionOffsets| starts.get(&marks.partition).map_or(options.from, |at| Start::Offset(*at));
    pairs.map(|(marks, end)| range(topic, marks, end, start(marks), options, warnings)).collect()
}

/// The end that the options name. `end` is the answer to the search for their time.
fn asked_end(options: &ConsumerOptions, end: Option<&PartitionOffsets>) -> Option<Offset> {
    match options.to? {
        End::Offset(offset) => Some(offset),
        End::Time(_) => end?.at_offset.map(Offset),
    }
}

fn range(
    topic: &Topic,
    marks: &PartitionOffsets,
    end: Option<&PartitionOffsets>,
    start: Start,
    options: &ConsumerOptions,
    warnings: &mut Vec<String>,
) -> Result<Range, Error> {
    let (log_start, high_watermark) = (Offset(marks.log_start), Offset(marks.high_watermark));
    let lost_below = Offset(marks.log_start.saturating_sub(marks.hidden_below_start));
    // A reader of uncommitted records may have left a group behind an open transaction.
    let existing = lost_below..=high_watermark.max(Offset(marks.uncommitted_end));
    let next = match start {
        Start::Earliest => log_start,
        Start::Latest => high_watermark,
        Start::Last(_) => marks.last_records_offset.map_or(log_start, Offset),
        Start::Time(_) => marks.at_offset.map_or(high_watermark, Offset),
        Start::Offset(offset) if existing.contains(&offset) => offset.max(log_start),
        Start::Offset(offset) => {
            let partition = PartitionIndex(marks.partition);
            let next = match options.on_gap {
                OnGap::Earliest => log_start,
                OnGap::Latest => high_watermark,
                OnGap::Fail => {
                    return Err(out_of_range(topic.name.as_str(), partition, offset, log_start, *existing.end()));
                }
            };
            warnings.push(jumped(topic.name.as_str(), partition, offset, next));
            next
        }
    };
    let asked = asked_end(options, end);
    let until = if options.follow { asked } else { Some(asked.unwrap_or(high_watermark).min(high_watermark)) };
    let until_time = match options.to {
        Some(End::Time(at)) if until.is_none() => Some(at),
        _ => None,
    };
    Ok(Range { position: Position { next, until, until_time }, is_behind: next < high_watermark })
}

/// Asks for the log starts and high watermarks. It asks the leaders; if no leader answers and the
/// options name a node, it asks that node. For a linearizable read from a chosen node it asks only
/// that node, which asks its leader.
struct Asking<'a> {
    client: &'a Client,
    topic: &'a Topic,
    partitions: &'a [PartitionIndex],
    node: Option<&'a NodeInfo>,
    options: &'a ConsumerOptions,
    deadline: Deadline,
    /// Whether no leader answered, so that the chosen node's own offsets count.
    local: bool,
    warnings: &'a mut Vec<String>,
}

impl Asking<'_> {
    async fn offsets(&mut self, query: OffsetsQuery) -> Result<Vec<PartitionOffsets>, Error> {
        let Some(node) = self.node else {
            return self.client.leader_offsets(self.topic, self.partitions, query, self.deadline).await;
        };
        if self.options.read == ReadLevel::Linearizable {
            return self.of_node(node, Marks::Confirmed, query).await;
        }
        if !self.local {
            // If a node was chosen, it can answer instead. So only a third of the time is for
            // finding leaders.
            let within = self.deadline.remaining(self.options.timeout) / 3;
            let asked = self.client.leader_offsets(self.topic, self.partitions, query, Deadline::after(within)).await;
            match asked {
                Err(error) if error.is_retryable() => {
                    self.warnings.push(format!(
                        "no leader of {} answers: what {} itself knows to be committed counts ({error})",
                        self.topic.name, node.name
                    ));
                    self.local = true;
                }
                asked => return asked,
            }
        }
        self.of_node(node, Marks::Local, query).await
    }

    /// Searches for the time at which the read ends, if it has one.
    async fn ends(&mut self) -> Result<Option<Vec<PartitionOffsets>>, Error> {
        let Some(End::Time(at)) = self.options.to else { return Ok(None) };
        self.offsets(OffsetsQuery { at: Some(at), last_records: None }).await.map(Some)
    }

    /// Gives open transactions time to end. If one doesn't, a linearizable read fails, and others
    /// get a warning.
    async fn wait_for_transactions(&mut self, mut held: HeldBack) -> Result<(), Error> {
        let (timeout, name) = (self.options.timeout, self.topic.name.as_str());
        let is_linearizable = self.options.read == ReadLevel::Linearizable;
        let (wait, replica) = match self.node {
            node if is_linearizable => (timeout, node.map(|node| (node, Marks::Confirmed))),
            node => (HeldBack::WAIT.min(timeout), node.filter(|_| self.local).map(|node| (node, Marks::Local))),
        };
        held.wait_at(self.client, self.topic, replica, wait).await?;
        self.deadline = Deadline::after(timeout);
        match held.is_empty() {
            true => {}
            false if is_linearizable => return Err(held.error(name)),
            false => self.warnings.push(held.warning(name)),
        }
        Ok(())
    }

    async fn of_node(
        &self,
        node: &NodeInfo,
        marks: Marks,
        query: OffsetsQuery,
    ) -> Result<Vec<PartitionOffsets>, Error> {
        self.client.replica_offsets(node, marks, self.topic, self.partitions, query, self.deadline).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{ErrorCode, TimestampMs, TopicId, TopicName};
    use tokio::time::Instant;

    fn topic() -> Topic {
        Topic {
            id: TopicId(1),
            name: TopicName::new("t").expect("valid"),
            partitions: Vec::new(),
            max_batch_bytes: 1,
            asked_at: Instant::now(),
        }
    }

    fn found(options: &ConsumerOptions, end_at: Option<u64>) -> Result<(u64, Option<u64>), ErrorCode> {
        let marks = PartitionOffsets {
            log_start: 10,
            high_watermark: 50,
            at_offset: Some(20),
            last_records_offset: Some(45),
            ..PartitionOffsets::default()
        };
        let end = PartitionOffsets { at_offset: end_at, ..marks.clone() };
        let mut warnings = Vec::new();
        match range(&topic(), &marks, Some(&end), options.from, options, &mut warnings) {
            Ok(Range { position: range, .. }) => {
                let gap = matches!(options.from, Start::Offset(offset) if offset != range.next);
                assert_eq!(warnings.len(), usize::from(gap), "a jump is told: {warnings:?}");
                Ok((range.next.0, range.until.map(|until| until.0)))
            }
            Err(error) => Err(error.code()),
        }
    }

    #[tokio::test]
    async fn starts_and_ends() {
        let base = || ConsumerOptions::new("t");
        assert_eq!(found(&base(), None), Ok((10, Some(50))));
        assert_eq!(found(&ConsumerOptions { follow: true, ..base() }, None), Ok((10, None)));
        assert_eq!(found(&ConsumerOptions { from: Start::Latest, ..base() }, None), Ok((50, Some(50))));
        assert_eq!(found(&ConsumerOptions { from: Start::Last(5), ..base() }, None), Ok((45, Some(50))));
        let from_time = Start::Time(TimestampMs(7));
        assert_eq!(found(&ConsumerOptions { from: from_time, ..base() }, None), Ok((20, Some(50))));
        let to = |offset| Some(End::Offset(Offset(offset)));
        assert_eq!(found(&ConsumerOptions { to: to(30), ..base() }, None), Ok((10, Some(30))));
        assert_eq!(found(&ConsumerOptions { to: to(99), ..base() }, None), Ok((10, Some(50))), "never waits");
        assert_eq!(found(&ConsumerOptions { to: to(99), follow: true, ..base() }, None), Ok((10, Some(99))));
        let to_time = Some(End::Time(TimestampMs(9)));
        assert_eq!(found(&ConsumerOptions { to: to_time, ..base() }, Some(33)), Ok((10, Some(33))));
        assert_eq!(found(&ConsumerOptions { to: to_time, ..base() }, None), Ok((10, Some(50))));
    }

    #[tokio::test]
    async fn an_offset_out_of_range_is_never_a_silent_jump() {
        for offset in [9, 51] {
            let base = || ConsumerOptions { from: Start::Offset(Offset(offset)), ..ConsumerOptions::new("t") };
            assert_eq!(found(&base(), None), Err(ErrorCode::OffsetOutOfRange));
            assert_eq!(found(&ConsumerOptions { on_gap: OnGap::Earliest, ..base() }, None), Ok((10, Some(50))));
            assert_eq!(found(&ConsumerOptions { on_gap: OnGap::Latest, ..base() }, None), Ok((50, Some(50))));
        }
        let at_the_end = ConsumerOptions { from: Start::Offset(Offset(50)), ..ConsumerOptions::new("t") };
        assert_eq!(found(&at_the_end, None), Ok((50, Some(50))));
    }
}
