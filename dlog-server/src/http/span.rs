//! [`Span`]: the part of a topic that a request names, in the words of `dlog consume`.

use super::page::Ranges;
use super::problem::Problem;
use super::query::Query;
use super::routes::Call;
use crate::records::range::{From, To};
use crate::units;
use dlog_client::{Offset, OffsetsQuery, TimestampMs};
use dlog_core::error::ErrorCode;
use dlog_core::limits::PARTITIONS_PER_TOPIC_MAX;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use tonic::codegen::http::StatusCode;

/// The most partitions whose positions fit into the headers of the next request.
pub const POSITIONS_MAX: usize = 500;

pub struct Span {
    /// Empty for all.
    pub partitions: Vec<u32>,
    pub from: From,
    pub to: Option<To>,
    /// Offsets that count instead of `from`.
    pub starts: BTreeMap<u32, u64>,
    /// Offsets that count instead of `to`.
    pub ends: BTreeMap<u32, u64>,
}

/// Parses an offset for each partition, such as `0:17,1:5`.
pub fn positions(text: &str) -> Option<BTreeMap<u32, u64>> {
    let one = |part: &str| {
        let (partition, offset) = part.split_once(':')?;
        Some((partition.parse().ok()?, offset.parse().ok().filter(|offset| *offset <= Offset::MAX.0)?))
    };
    text.split(',').map(one).collect()
}

/// One side of each range, as [`positions`] parses it.
pub fn token(ranges: &Ranges, side: fn(&Range<u64>) -> u64) -> String {
    let parts: Vec<String> = ranges.iter().map(|(partition, range)| format!("{partition}:{}", side(range))).collect();
    parts.join(",")
}

fn partitions(text: &str) -> Result<Vec<u32>, String> {
    let wrong = || format!("{text:?} are no partitions; write 3, or 0,2, or 0-99");
    let (mut all, mut named) = (BTreeSet::new(), 0);
    for part in text.split(',') {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        let (first, last): (u32, u32) = (first.parse().map_err(|_| wrong())?, last.parse().map_err(|_| wrong())?);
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
        let named = || if starts.is_empty() { &ends } else { &starts }.keys().copied().collect();
        let partitions = query.read("partition", partitions)?.unwrap_or_else(named);
        // The leaders say where each read ends, so every read meets both levels.
        query.choice("read", &["committed", "linearizable"])?;
        Ok(Span { partitions, from: from.unwrap_or(default), to, starts, ends })
    }

    /// Asks the leaders which offsets are meant now.
    ///
    /// # Errors
    /// 400 if there are more than `partitions_max` partitions, 416 if a start isn't in the log.
    pub async fn find(&self, call: &Call, partitions_max: usize) -> Result<Ranges, Problem> {
        let (admin, topic) = (call.admin(), call.name());
        let count = match self.partitions.len() {
            0 => call.with_topic(|| admin.partition_count(topic)).await? as usize,
            some => some,
        };
        if count > partitions_max {
            let last = partitions_max - 1;
            return Err(Problem::wrong(format!(
                "these are {count} partitions, too many at once: add partition=0-{last}"
            )));
        }
        let ask = |query| admin.offsets(topic, &self.partitions, query);
        let at = |ms| OffsetsQuery { at: Some(TimestampMs(ms)), last_records: None };
        let query = match self.from {
            From::At(ms) => at(ms),
            From::Last(count) => OffsetsQuery { at: None, last_records: Some(count) },
            _ => OffsetsQuery::default(),
        };
        let all = call.with_topic(|| ask(query)).await?;
        let mut ends = self.ends.clone();
        match self.to {
            Some(To::At(ms)) => {
                ends.extend(ask(at(ms)).await?.iter().filter_map(|one| Some((one.partition, one.at_offset?))))
            }
            Some(To::Offset(offset)) => ends.extend(all.iter().map(|one| (one.partition, offset))),
            None => {}
        }
        let mut ranges = Ranges::new();
        for one in all {
            let (partition, first, last) = (one.partition, one.log_start, one.high_watermark);
            let start = self.starts.get(&partition).copied().unwrap_or(match self.from {
                From::Earliest => first,
                From::Latest => last,
                From::Offset(offset) => offset,
                From::Last(_) => one.last_records_offset.unwrap_or(first),
                From::At(_) => one.at_offset.unwrap_or(last),
            });
            if !(first..=last).contains(&start) {
                let text = format!(
                    "offset {start} of {topic}/{partition} can't be read; there are {first} to {last}, exclusive"
                );
                return Err(Problem::new(StatusCode::RANGE_NOT_SATISFIABLE, ErrorCode::OffsetOutOfRange, text));
            }
            ranges.insert(partition, start..ends.get(&partition).map_or(last, |end| (*end).clamp(start, last)));
        }
        // Seeing a topic is enough for its offsets. Who may not read it must not be told that
        // there is nothing to read.
        if let Some((partition, range)) = ranges.first_key_value().filter(|_| !call.gateway.callers.are_open()) {
            admin.read_batches(topic, *partition, range.end..range.end, 0).await?;
        }
        Ok(ranges)
    }
}

/// Takes `from` or `to`: one word for all partitions, or positions.
fn side<T>(
    query: &mut Query,
    name: &str,
    parse: fn(&str, i64) -> Result<T, String>,
) -> Result<(Option<T>, BTreeMap<u32, u64>), Problem> {
    let read = |text: &str| match positions(text) {
        Some(positions) => Ok((None, positions)),
        None => Ok((Some(parse(text, units::now_ms())?), BTreeMap::new())),
    };
    Ok(query.read(name, read)?.unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn where_a_page_ended_is_text_and_back() {
        assert_eq!(token(&Ranges::from([(0, 17..20), (3, 5..5)]), |range| range.start), "0:17,3:5");
        assert_eq!(positions("0:17,3:5"), Some(BTreeMap::from([(0, 17), (3, 5)])));
        for other in ["earliest", "-10", "17", "@2013-07-01T00:00:00Z", "0:x", "", "0:1,"] {
            assert_eq!(positions(other), None, "{other}");
        }
        assert_eq!(partitions("0-2,7,1"), Ok(vec![0, 1, 2, 7]));
        for wrong in ["2-1", "x", "0-4294967295", "0-9999,0-9999"] {
            assert!(partitions(wrong).is_err(), "{wrong}");
        }
    }
}
