//! The report about the records. It is printed at every end, also after an error or Ctrl-C.

use super::ranges::Ranges;
use crate::units;
use serde::Serialize;
use std::collections::BTreeMap;
use std::time::Duration;
use utoipa::ToSchema;

/// Counts while records are sent.
///
/// Invariant: once nothing is in flight every record that was given to the producer counts once, as
/// acked, unknown or rejected, and every line that was asked for is acked, in `missing` or in
/// `unknown_lines`.
#[derive(Debug, Default)]
pub struct Tally {
    acked: u64,
    unknown: u64,
    rejected: u64,
    bytes: u64,
    /// Lines that are certainly not in the log.
    missing: Ranges,
    /// Lines whose outcome is unknown.
    unknown_lines: Ranges,
    /// First and last acked offset of each partition.
    offsets: BTreeMap<u32, (u64, u64)>,
    warning: Option<String>,
}

impl Tally {
    /// Keeps the first.
    pub fn warn(&mut self, warning: Option<String>) {
        self.warning = self.warning.take().or(warning);
    }

    /// A record of `bytes` (key and value) is acked.
    pub fn acked(&mut self, partition: u32, offset: u64, bytes: u64) {
        self.acked_all(partition, offset..offset + 1, bytes);
    }

    /// At least one record is acked. They have `bytes` together.
    pub fn acked_all(&mut self, partition: u32, offsets: std::ops::Range<u64>, bytes: u64) {
        self.acked += offsets.end - offsets.start;
        self.bytes += bytes;
        let (first, last) = self.offsets.entry(partition).or_insert((u64::MAX, 0));
        *first = offsets.start.min(*first);
        *last = (offsets.end - 1).max(*last);
    }

    /// The record of this line may be in the log or not.
    pub fn unknown(&mut self, line: u64) {
        self.unknown += 1;
        self.unknown_lines.add(line, line);
    }

    /// The record of this line is definitely not in the log.
    pub fn rejected(&mut self, line: u64) {
        self.rejected += 1;
        self.missing.add(line, line);
    }

    /// Of the lines that were `asked` for, those from `first` on were never sent. `last`: the
    /// input's last line, if that is known.
    pub fn unsent(&mut self, asked: &Ranges, first: u64, last: Option<u64>) {
        self.missing.add_part(asked, first, last.unwrap_or(u64::MAX));
    }

    /// The transaction of the `asked` lines up to `last` is aborted.
    pub fn reject_all(&mut self, asked: &Ranges, last: u64) {
        let rejected = self.acked + self.unknown + self.rejected;
        let missing = std::mem::take(&mut self.missing);
        *self = Tally { rejected, missing, ..Tally::default() };
        self.missing.add_part(asked, 1, last);
    }

    /// The transaction of the `asked` lines up to `last`, which are all acked, may be committed or
    /// not.
    pub fn doubt_all(&mut self, asked: &Ranges, last: u64) {
        *self = Tally { unknown: self.acked, ..Tally::default() };
        self.unknown_lines.add_part(asked, 1, last);
    }

    /// The number of records whose outcome is unknown.
    pub fn unknown_count(&self) -> u64 {
        self.unknown
    }

    /// Lines that are certainly not in the log.
    pub fn missing(&self) -> &Ranges {
        &self.missing
    }

    /// Lines that may be in the log or not.
    pub fn unknown_lines(&self) -> &Ranges {
        &self.unknown_lines
    }

    /// Whether some lines are in the log, or may be, and others are not: then it matters which.
    pub fn is_partial(&self) -> bool {
        self.acked + self.unknown > 0 && !self.missing.is_empty()
    }

    pub fn report(&self, took: Duration) -> Report {
        let partition = |(partition, (first, last)): (&u32, &(u64, u64))| PartitionReport {
            partition: *partition,
            first_offset: *first,
            last_offset: *last,
        };
        Report {
            records: self.acked,
            unknown: self.unknown,
            rejected: self.rejected,
            bytes: self.bytes,
            seconds: took.as_secs_f64(),
            partitions: self.offsets.iter().map(partition).collect(),
            missing: self.missing.clone(),
            unknown_lines: self.unknown_lines.clone(),
            warning: self.warning.clone(),
        }
    }
}

/// The result of writing one record per line
#[derive(Debug, Serialize, ToSchema, PartialEq)]
pub struct Report {
    records: u64,
    unknown: u64,
    rejected: u64,
    bytes: u64,
    seconds: f64,
    #[schema(inline)]
    partitions: Vec<PartitionReport>,
    /// Lines that are certainly not in the log, as pairs of first and last line. A last line of
    /// null is the end of the input
    #[schema(value_type = Vec<Vec<Option<u64>>>)]
    missing: Ranges,
    /// Lines that may be in the log, in the same form
    #[schema(value_type = Vec<Vec<Option<u64>>>)]
    unknown_lines: Ranges,
    /// What looks like a mistake, although the records were written
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    warning: Option<String>,
}

#[derive(Debug, Serialize, ToSchema, PartialEq)]
struct PartitionReport {
    partition: u32,
    first_offset: u64,
    last_offset: u64,
}

impl Report {
    /// The report as text, without a newline at the end.
    pub fn text(&self) -> String {
        let rate = if self.seconds > 0.0 { self.records as f64 / self.seconds } else { 0.0 };
        let mut text = format!(
            "{} records acked ({}) in {:.3} s, {rate:.0} records/s; {} unknown, {} rejected",
            self.records,
            units::show_bytes(self.bytes),
            self.seconds,
            self.unknown,
            self.rejected
        );
        for p in &self.partitions {
            text.push_str(&format!(
                "\n  partition {}: offsets {} to {}",
                p.partition, p.first_offset, p.last_offset
            ));
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tally() -> Tally {
        let mut tally = Tally::default();
        tally.acked(2, 7, 10);
        tally.acked(0, 5, 10);
        tally.acked(2, 6, 1);
        tally.unknown(4);
        tally.rejected(5);
        tally.unsent(&Ranges::all_from(1), 6, Some(9));
        tally
    }

    #[test]
    fn the_keys_are_the_contract() {
        let json =
            serde_json::to_string(&tally().report(Duration::from_millis(500))).expect("JSON");
        assert_eq!(
            json,
            "{\"records\":3,\"unknown\":1,\"rejected\":1,\"bytes\":21,\"seconds\":0.5,\"partitions\":[{\"partition\":0,\"first_offset\":5,\"last_offset\":5},{\"partition\":2,\"first_offset\":6,\"last_offset\":7}],\"missing\":[[5,9]],\"unknown_lines\":[[4,4]]}"
        );
    }

    #[test]
    fn the_text_says_the_same() {
        assert_eq!(
            tally().report(Duration::from_millis(500)).text(),
            "3 records acked (21 B) in 0.500 s, 6 records/s; 1 unknown, 1 rejected\n\
             \u{20} partition 0: offsets 5 to 5\n\u{20} partition 2: offsets 6 to 7"
        );
        assert!(
            Tally::default()
                .report(Duration::ZERO)
                .text()
                .starts_with("0 records acked (0 B) in 0.000 s, 0 records/s")
        );
    }
}
