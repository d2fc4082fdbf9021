//! [`Span`]: the part of a topic that a request names, in the words of `dlog consume`.

pub use dlog_client::Bookmark;

use super::TIMEOUT;
use super::page::Ranges;
use super::problem::Problem;
use super::query::Query;
use super::routes::{Call, TOPIC_AGE};
use dlog_client::{ConsumerOptions, Offset, ReadLevel};
use dlog_core::TopicId;
use dlog_core::error::ErrorCode;
use dlog_core::limits::PARTITIONS_PER_TOPIC_MAX;
use dlog_format::records::range::{From, To};
use dlog_format::units;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;
use tonic::codegen::http::StatusCode;

/// The most partitions whose offsets fit into the headers of the next request.
pub const BOOKMARK_PARTITIONS_MAX: usize = 500;
/// The values of `?read`.
pub const READ_LEVELS: &[&str] = &["committed", "linearizable"];

pub struct Span {
    /// Empty for all.
    pub partitions: Vec<u32>,
    pub from: From,
    pub to: Option<To>,
    /// Offsets that count instead of `from`.
    pub starts: Bookmark,
    /// Offsets that count instead of `to`.
    pub ends: Bookmark,
    /// Whether the read waits for open transactions, instead of ending before them.
    pub is_linearizable: bool,
}

/// The topic in which a span was resolved.
pub struct Source {
    pub topic: TopicId,
    /// Whether the span has all its partitions, including those that are added later.
    is_all: bool,
    /// The offset of each partition from which there were no gaps.
    dense_from: BTreeMap<u32, u64>,
    /// The partitions that an open transaction ends early.
    pub held_back: Vec<u32>,
}

impl Source {
    /// One side of each range, as the text of a [`Bookmark`].
    pub fn bookmark(&self, ranges: &Ranges, side: fn(&Range<u64>) -> u64) -> String {
        let offsets = ranges.iter().map(|(partition, range)| (*partition, side(range))).collect();
        Bookmark { offsets, is_of_all: self.is_all, topic: Some(self.topic) }.to_string()
    }

    /// Whether these ranges may have fewer records than offsets.
    pub fn may_have_gaps(&self, ranges: &Ranges) -> bool {
        let is_sparse =
            |partition, offset| self.dense_from.get(partition).is_some_and(|from| offset < *from);
        ranges
            .iter()
            .any(|(partition, range)| !range.is_empty() && is_sparse(partition, range.start))
    }

    /// Passes on the result of a read, if the name still means this topic. Reads go by name, so
    /// otherwise their records, offsets or error may be those of another topic.
    ///
    /// # Errors
    /// 410 if the topic was deleted and created again.
    pub async fn confirm<T>(&self, call: &Call, read: Result<T, Problem>) -> Result<T, Problem> {
        if call.admin().topic_id(call.name()).await? == self.topic {
            read
        } else {
            Err(recreated(call.name()))
        }
    }
}

fn recreated(topic: &str) -> Problem {
    let text = format!(
        "topic {topic} was deleted and created again, so earlier offsets are invalid; read \
         from=earliest"
    );
    Problem::new(StatusCode::GONE, ErrorCode::UnknownTopic, text)
}

fn partitions(text: &str) -> Result<Vec<u32>, String> {
    let wrong = || format!("{text:?} is not a list of partitions; write 3, or 0,2, or 0-99");
    let mut all = BTreeSet::new();
    let mut named = 0;
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let first: u32 = first.parse().map_err(|_| wrong())?;
        let last: u32 = last.parse().map_err(|_| wrong())?;
        named += u64::from(last.checked_sub(first).ok_or_else(wrong)?) + 1;
        if named > PARTITIONS_PER_TOPIC_MAX.into() {
            return Err(wrong());
        }
        all.extend(first..=last);
    }
    Ok(all.into_iter().collect())
}

impl Span {
    pub fn take(query: &mut Query, default: From) -> Result<Span, Problem> {
        let (from, starts) = side(query, "from", From::parse)?;
        let (to, ends) = side(query, "to", To::parse)?;
        let named = || match &starts {
            Bookmark { is_of_all: true, .. } => Vec::new(),
            Bookmark { offsets, .. } if offsets.is_empty() => {
                ends.offsets.keys().copied().collect()
            }
            Bookmark { offsets, .. } => offsets.keys().copied().collect(),
        };
        let partitions = query.read("partition", partitions)?.unwrap_or_else(named);
        // The leaders say where each read ends, so the levels differ only behind an open
        // transaction.
        let is_linearizable = query.choice("read", READ_LEVELS)? == "linearizable";
        // All records of an added partition came after the bookmark.
        let from = if starts.is_of_all { From::Earliest } else { from.unwrap_or(default) };
        Ok(Span { partitions, from, to, starts, ends, is_linearizable })
    }

    /// Asks the leaders which offsets are meant now.
    ///
    /// # Errors
    /// 400 if there are more than `partitions_max` partitions, 410 if a bookmark is from a deleted
    /// topic, 416 if a start isn't in the log, 503 if a linearizable read has waited in vain for a
    /// transaction.
    pub async fn find(
        &self,
        call: &Call,
        partitions_max: usize,
    ) -> Result<(Source, Ranges), Problem> {
        // Cached metadata may lack added partitions. For named ones it either works or fails.
        if !self.partitions.is_empty() {
            match self.find_as_of(call, TOPIC_AGE, partitions_max).await {
                Err(problem)
                    if [StatusCode::NOT_FOUND, StatusCode::GONE].contains(&problem.status) => {}
                found => return found,
            }
        }
        self.find_as_of(call, Duration::ZERO, partitions_max).await
    }

    /// As [`Span::find`], by metadata that is at most `age` old.
    async fn find_as_of(
        &self,
        call: &Call,
        age: Duration,
        partitions_max: usize,
    ) -> Result<(Source, Ranges), Problem> {
        let partitions = self.partitions_as_of(call, age).await?;
        let topic = call.admin().topic_id(call.name()).await?;
        let mut source = Source {
            topic,
            is_all: self.partitions.is_empty(),
            dense_from: BTreeMap::new(),
            held_back: Vec::new(),
        };
        if [&self.starts, &self.ends]
            .iter()
            .any(|bookmark| bookmark.topic.is_some_and(|id| id != source.topic))
        {
            return Err(recreated(call.name()));
        }
        if partitions.len() > partitions_max {
            let count = partitions.len();
            let last = partitions_max - 1;
            return Err(Problem::invalid(format!(
                "{count} partitions are too many for one request: add partition=0-{last}"
            )));
        }
        let ranges = self.ranges(call, &partitions, &mut source).await;
        let ranges = source.confirm(call, ranges).await?;
        Ok((source, ranges))
    }

    /// The span's partitions, by metadata that is at most `age` old.
    async fn partitions_as_of(&self, call: &Call, age: Duration) -> Result<Vec<u32>, Problem> {
        let count = call.admin().refresh_topic(call.name(), age).await?;
        Ok(if self.partitions.is_empty() { (0..count).collect() } else { self.partitions.clone() })
    }

    /// Whether the request says where to end.
    pub fn has_end(&self) -> bool {
        self.to.is_some() || !self.ends.offsets.is_empty()
    }

    async fn ranges(
        &self,
        call: &Call,
        partitions: &[u32],
        source: &mut Source,
    ) -> Result<Ranges, Problem> {
        let admin = call.admin();
        let topic = call.name();
        let options = ConsumerOptions {
            partitions: partitions.to_vec(),
            from: self.from.start(),
            to: self.to.map(To::end),
            read: if self.is_linearizable { ReadLevel::Linearizable } else { ReadLevel::Committed },
            timeout: TIMEOUT,
            ..ConsumerOptions::new(topic)
        };
        let offsets = |of: &Bookmark| {
            of.offsets.iter().map(|(partition, at)| (*partition, Offset(*at))).collect()
        };
        let found = admin.ranges(&options, &offsets(&self.starts), &offsets(&self.ends)).await?;
        let mut ranges = Ranges::new();
        for (partition, range) in partitions.iter().zip(found) {
            // All records of an added partition came after the bookmark.
            let is_added = self.ends.is_of_all && !self.ends.offsets.contains_key(partition);
            let start = range.position.next;
            let end = if is_added { None } else { range.position.until };
            ranges.insert(*partition, start.0..end.unwrap_or(start).max(start).0);
            source.dense_from.insert(*partition, range.dense_from);
            source.held_back.extend((range.is_held_back && !is_added).then_some(*partition));
        }
        // Offsets need less permission than records. A caller without permission to read must get
        // an error, not an empty page.
        if let Some((partition, range)) = ranges.first_key_value()
            && !call.is_open
        {
            admin.read_batches(topic, *partition, range.end..range.end, 0).await?;
        }
        Ok(ranges)
    }
}

/// Takes `from` or `to`: one word for all partitions, or a bookmark.
fn side<T>(
    query: &mut Query,
    name: &str,
    parse: fn(&str, i64) -> Result<T, String>,
) -> Result<(Option<T>, Bookmark), Problem> {
    let read = |text: &str| match Bookmark::parse(text) {
        Some(bookmark) => Ok((None, bookmark)),
        None => Ok((Some(parse(text, units::now_ms())?), Bookmark::default())),
    };
    Ok(query.read(name, read)?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bookmark_names_its_partitions_unless_it_is_of_all() {
        let taken = |text| {
            let span = Span::take(&mut Query::parse(Some(text)).expect("text"), From::Latest)
                .expect("valid");
            (span.partitions, span.from)
        };
        assert_eq!(taken("from=0:1,2:1"), (vec![0, 2], From::Latest));
        assert_eq!(taken("to=1:1@7"), (vec![1], From::Latest));
        assert_eq!(taken("from=0:1,*@7"), (vec![], From::Earliest));
        assert_eq!(taken("from=0:1,*@7&partition=3"), (vec![3], From::Earliest));
    }

    #[test]
    fn partitions_are_numbers_and_ranges() {
        assert_eq!(partitions("0-2,7,1"), Ok(vec![0, 1, 2, 7]));
        for wrong in ["2-1", "x", "0-4294967295", "0-9999,0-9999"] {
            assert!(partitions(wrong).is_err(), "{wrong}");
        }
    }
}
