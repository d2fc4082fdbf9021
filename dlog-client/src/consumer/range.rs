//! Where each partition's reading begins and ends, decided once at the start.

use super::position::Position;
use super::{ConsumerOptions, End, OnGap, ReadLevel, Start, jumped, out_of_range};
use crate::admin::{Admin, topic_name};
use crate::client::Client;
use crate::cut::Cut;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::isolation::HeldBack;
use crate::metadata::{NodeInfo, Topic};
use crate::offsets::{Marks, OffsetsQuery};
use dlog_core::{ErrorCode, Offset, PartitionIndex};
use dlog_protocol::Isolation;
use dlog_protocol::v1::PartitionOffsets;
use std::collections::BTreeMap;

/// The range of a partition to read.
#[derive(Clone, Copy, Debug)]
pub struct Range {
    pub position: Position,
    /// The offset from which the log has no gaps.
    pub dense_from: u64,
    /// Whether an open transaction has ended it early.
    pub is_held_back: bool,
    /// Whether the log already has records to read.
    pub(crate) is_behind: bool,
}

/// The range that a consumer was asked to read.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    pub(crate) partitions: &'a [PartitionIndex],
    /// The start offsets of partitions that don't begin where the options say.
    pub(crate) starts: &'a BTreeMap<u32, Offset>,
    /// The end offsets of a page. Only a linearizable page waits for open transactions.
    pub(crate) ends: Option<&'a BTreeMap<u32, Offset>>,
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
    let Wanted { partitions, starts, ends: named_ends, options } = wanted;
    let mut ask =
        Asking { client, topic, partitions, node, options, deadline, local: false, warnings };
    if client.cut.is_some() && (options.follow || matches!(options.from, Start::Last(_))) {
        let text = "a consumer at a cut can't follow, or begin with the last records";
        return Err(Error::rejected(ErrorCode::InvalidArgument, text));
    }
    let query = options.from.query();
    let mut marks = ask.offsets(query).await?;
    let mut ends = ask.ends(named_ends).await?;
    let mut held = HeldBack::default();
    for marks in &marks {
        let reads = !options.follow
            && (options.from != Start::Latest || starts.contains_key(&marks.partition));
        if named_ends.map_or(reads, |_| options.read == ReadLevel::Linearizable) {
            held.note(marks, ends.get(&marks.partition).map(|end| end.0));
        }
    }
    if !held.is_empty() {
        ask.wait_for_transactions(held).await?;
        (marks, ends) = (ask.offsets(query).await?, ask.ends(named_ends).await?);
    }
    let of_partition = |marks: &PartitionOffsets| {
        let start = starts.get(&marks.partition).map_or(options.from, |at| Start::Offset(*at));
        range(topic, marks, ends.get(&marks.partition).copied(), start, options, warnings)
    };
    marks.iter().map(of_partition).collect()
}

impl Admin {
    /// The ranges of a page, in the order of [`ConsumerOptions::partitions`], which must be sorted.
    /// `starts` and `ends` count instead of the options. This is for dlog's own gateway.
    #[doc(hidden)]
    pub async fn ranges(
        &self,
        options: &ConsumerOptions,
        starts: &BTreeMap<u32, Offset>,
        ends: &BTreeMap<u32, Offset>,
    ) -> Result<Vec<Range>, Error> {
        let client = &self.client;
        let deadline = self.client.deadline();
        let topic = client.topic(&topic_name(&options.topic)?, false, deadline).await?;
        let partitions = Vec::from_iter(options.partitions.iter().copied().map(PartitionIndex));
        let wanted = Wanted { partitions: &partitions, starts, ends: Some(ends), options };
        find(client, &topic, wanted, None, deadline, &mut Vec::new()).await
    }
}

impl Start {
    /// All records of a partition that is added came after the consumer began, so `Latest` includes
    /// them.
    pub(crate) fn in_added_partition(self) -> Start {
        if let Start::Time(_) = self { self } else { Start::Earliest }
    }

    /// What to ask a partition for, so that [`Start::offset_in`] can find this start.
    #[doc(hidden)]
    pub fn query(self) -> OffsetsQuery {
        match self {
            Start::Time(at) => OffsetsQuery { at: Some(at), last_records: None },
            Start::Last(count) => OffsetsQuery { at: None, last_records: Some(count) },
            Start::Earliest | Start::Latest | Start::Offset(_) => OffsetsQuery::default(),
        }
    }

    /// This start as an offset, which may be outside the log.
    #[doc(hidden)]
    pub fn offset_in(self, marks: &PartitionOffsets) -> u64 {
        match self {
            Start::Earliest => marks.log_start,
            Start::Latest => marks.high_watermark,
            Start::Offset(offset) => offset.0,
            Start::Last(_) => marks.last_records_offset.unwrap_or(marks.log_start),
            Start::Time(_) => marks.at_offset.unwrap_or(marks.high_watermark),
        }
    }
}

fn range(
    topic: &Topic,
    marks: &PartitionOffsets,
    asked: Option<Offset>,
    start: Start,
    options: &ConsumerOptions,
    warnings: &mut Vec<String>,
) -> Result<Range, Error> {
    let log_start = Offset(marks.log_start);
    let high_watermark = Offset(marks.high_watermark);
    // A reader of uncommitted records may have left a group behind an open transaction.
    let existing = Offset(marks.lost_below())..=high_watermark.max(Offset(marks.uncommitted_end));
    let next = match start {
        Start::Offset(offset) if !existing.contains(&offset) => {
            let partition = PartitionIndex(marks.partition);
            let next = match options.on_gap {
                OnGap::Earliest => log_start,
                OnGap::Latest => high_watermark,
                OnGap::Fail => {
                    return Err(out_of_range(
                        topic.name.as_str(),
                        partition,
                        offset,
                        log_start,
                        *existing.end(),
                    ));
                }
            };
            warnings.push(jumped(topic.name.as_str(), partition, offset, next));
            next
        }
        _ => Offset(start.offset_in(marks)).max(log_start),
    };
    let until = if options.follow {
        asked
    } else {
        Some(asked.unwrap_or(high_watermark).min(high_watermark))
    };
    let until_time = match options.to {
        Some(End::Time(at)) if until.is_none() => Some(at),
        _ => None,
    };
    let dense_from = if marks.has_transactions { u64::MAX } else { marks.compacted_to };
    Ok(Range {
        position: Position { next, until, until_time },
        is_behind: next < high_watermark,
        dense_from,
        is_held_back: high_watermark.0
            < asked.map_or(u64::MAX, |end| end.0).min(marks.uncommitted_end),
    })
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
        if let Some(cut) = &self.client.cut {
            return self.at_cut(cut, query).await;
        }
        let Some(node) = self.node else {
            return self
                .client
                .leader_offsets(self.topic, self.partitions, query, self.deadline)
                .await;
        };
        if self.options.read == ReadLevel::Linearizable {
            return self.of_node(node, Marks::Confirmed, query).await;
        }
        if !self.local {
            // If a node was chosen, it can answer instead. So only a third of the time is for
            // finding leaders.
            let within = self.deadline.remaining(self.options.timeout) / 3;
            let asked = self
                .client
                .leader_offsets(self.topic, self.partitions, query, Deadline::after(within))
                .await;
            match asked {
                Err(error) if error.is_retryable() => {
                    self.warnings.push(format!(
                        "no leader of {} answers: what {} itself knows to be committed counts \
                         ({error})",
                        self.topic.name, node.name
                    ));
                    self.local = true;
                }
                asked => return asked,
            }
        }
        self.of_node(node, Marks::Local, query).await
    }

    /// The offsets of a cut, in which no transaction holds records back.
    async fn at_cut(&self, cut: &Cut, query: OffsetsQuery) -> Result<Vec<PartitionOffsets>, Error> {
        let Asking { topic, partitions, deadline, .. } = *self;
        let mut all = Vec::with_capacity(partitions.len());
        for partition in partitions {
            let found = cut.partition((topic.name.as_str(), topic.id), *partition)?;
            let offsets = found.offsets.clone().unwrap_or_default();
            all.push(PartitionOffsets { high_watermark: found.end, ..offsets });
        }
        if query.at.is_some() {
            // A search among committed records would stop at an open transaction.
            let client = self.client.clone().with_isolation(Isolation::Uncommitted);
            let now = client.leader_offsets(topic, partitions, query, deadline).await?;
            for (marks, now) in all.iter_mut().zip(now) {
                marks.at_offset = now.at_offset.filter(|offset| *offset < marks.high_watermark);
            }
        }
        Ok(all)
    }

    /// The end of each partition for which the options or `named` have one.
    async fn ends(
        &mut self,
        named: Option<&BTreeMap<u32, Offset>>,
    ) -> Result<BTreeMap<u32, Offset>, Error> {
        Ok(match self.options.to {
            None => named.cloned().unwrap_or_default(),
            Some(End::Offset(end)) => {
                self.partitions.iter().map(|partition| (partition.0, end)).collect()
            }
            Some(End::Time(at)) => {
                let found = self.offsets(Start::Time(at).query()).await?;
                found
                    .iter()
                    .filter_map(|marks| Some((marks.partition, Offset(marks.at_offset?))))
                    .collect()
            }
        })
    }

    /// Gives open transactions time to end. If one doesn't, a linearizable read fails, and others
    /// get a warning.
    async fn wait_for_transactions(&mut self, mut held: HeldBack) -> Result<(), Error> {
        let timeout = self.options.timeout;
        let name = self.topic.name.as_str();
        let is_linearizable = self.options.read == ReadLevel::Linearizable;
        let (wait, replica) = match self.node {
            node if is_linearizable => (timeout, node.map(|node| (node, Marks::Confirmed))),
            node => (
                HeldBack::WAIT.min(timeout),
                if self.local { node.map(|node| (node, Marks::Local)) } else { None },
            ),
        };
        held.wait_at(self.client, self.topic, replica, wait).await?;
        self.deadline = Deadline::after(timeout);
        if !held.is_empty() {
            if is_linearizable {
                return Err(held.error(name));
            }
            self.warnings.push(held.warning(name));
        }
        Ok(())
    }

    async fn of_node(
        &self,
        node: &NodeInfo,
        marks: Marks,
        query: OffsetsQuery,
    ) -> Result<Vec<PartitionOffsets>, Error> {
        self.client
            .replica_offsets(node, marks, self.topic, self.partitions, query, self.deadline)
            .await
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
            partitioner: None,
            asked_at: Instant::now(),
        }
    }

    fn found(
        options: &ConsumerOptions,
        end_at: Option<u64>,
    ) -> Result<(u64, Option<u64>), ErrorCode> {
        let marks = PartitionOffsets {
            log_start: 10,
            high_watermark: 50,
            at_offset: Some(20),
            last_records_offset: Some(45),
            ..PartitionOffsets::default()
        };
        let end =
            if let Some(End::Offset(end)) = options.to { Some(end) } else { end_at.map(Offset) };
        let mut warnings = Vec::new();
        match range(&topic(), &marks, end, options.from, options, &mut warnings) {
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
        assert_eq!(
            found(&ConsumerOptions { from: Start::Latest, ..base() }, None),
            Ok((50, Some(50)))
        );
        assert_eq!(
            found(&ConsumerOptions { from: Start::Last(5), ..base() }, None),
            Ok((45, Some(50)))
        );
        let from_time = Start::Time(TimestampMs(7));
        assert_eq!(found(&ConsumerOptions { from: from_time, ..base() }, None), Ok((20, Some(50))));
        let to = |offset| Some(End::Offset(Offset(offset)));
        assert_eq!(found(&ConsumerOptions { to: to(30), ..base() }, None), Ok((10, Some(30))));
        assert_eq!(
            found(&ConsumerOptions { to: to(99), ..base() }, None),
            Ok((10, Some(50))),
            "never waits"
        );
        assert_eq!(
            found(&ConsumerOptions { to: to(99), follow: true, ..base() }, None),
            Ok((10, Some(99)))
        );
        let to_time = Some(End::Time(TimestampMs(9)));
        assert_eq!(found(&ConsumerOptions { to: to_time, ..base() }, Some(33)), Ok((10, Some(33))));
        assert_eq!(found(&ConsumerOptions { to: to_time, ..base() }, None), Ok((10, Some(50))));
    }

    #[tokio::test]
    async fn an_offset_out_of_range_is_never_a_silent_jump() {
        for offset in [9, 51] {
            let base = || ConsumerOptions {
                from: Start::Offset(Offset(offset)),
                ..ConsumerOptions::new("t")
            };
            assert_eq!(found(&base(), None), Err(ErrorCode::OffsetOutOfRange));
            assert_eq!(
                found(&ConsumerOptions { on_gap: OnGap::Earliest, ..base() }, None),
                Ok((10, Some(50)))
            );
            assert_eq!(
                found(&ConsumerOptions { on_gap: OnGap::Latest, ..base() }, None),
                Ok((50, Some(50)))
            );
        }
        let at_the_end =
            ConsumerOptions { from: Start::Offset(Offset(50)), ..ConsumerOptions::new("t") };
        assert_eq!(found(&at_the_end, None), Ok((50, Some(50))));
    }
}
