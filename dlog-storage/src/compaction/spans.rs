//! [`Spans`]: the ages of the records in a pass. Each former segment keeps its arrival time for
//! retention, and the time of its first pass for its tombstones.

use crate::log::retention::SegmentFacts;
use dlog_core::compaction::entry::{Span, TIME_UNTRUSTED};
use dlog_core::limits::COMPACTION_SPANS_MAX;
use dlog_core::{Offset, TimestampMs};

/// The spans of the next clean part, each with whether a record survives in it.
pub(super) struct Spans(Vec<(Span, bool)>);

impl Spans {
    /// The spans of the clean part, and one for each dirty segment below `to`.
    pub fn new<'a>(
        clean: &[Span],
        dirty: impl Iterator<Item = &'a SegmentFacts>,
        to: Offset,
    ) -> Spans {
        let new = dirty.filter(|segment| segment.start < to).map(|segment| Span {
            end: segment.end.min(to),
            arrived: segment.written,
            compacted: TIME_UNTRUSTED,
            has_tombstones: false,
        });
        let old = clean.iter().map(|span| Span { has_tombstones: false, ..*span });
        Spans(old.chain(new).map(|span| (span, false)).collect())
    }

    pub fn note_tombstone(&mut self, offset: Offset) {
        if let Some((span, _)) = self.ending_after(offset).first_mut() {
            span.has_tombstones = true;
        }
    }

    /// Notes that records may survive anywhere from `from` to before `end`.
    pub fn note_survivors(&mut self, from: Offset, end: Offset) {
        for (span, survives) in self.ending_after(from) {
            *survives = true;
            if span.end >= end {
                break;
            }
        }
    }

    fn ending_after(&mut self, offset: Offset) -> &mut [(Span, bool)] {
        let first = self.0.partition_point(|(span, _)| span.end <= offset);
        &mut self.0[first..]
    }

    /// The spans with records, for a pass that ends at the time `at`.
    pub fn finish(&self, at: TimestampMs) -> Vec<Span> {
        // An arrival that is unknown, or in the future, counts from now.
        let stamped = |span: &Span| Span {
            compacted: if span.compacted == TIME_UNTRUSTED { at } else { span.compacted },
            arrived: span.arrived.min(at),
            ..*span
        };
        let mut spans: Vec<Span> = self
            .0
            .iter()
            .filter(|(_, survives)| *survives)
            .map(|(span, _)| stamped(span))
            .collect();
        while spans.len() > COMPACTION_SPANS_MAX {
            merge_two(&mut spans);
        }
        spans
    }
}

/// Merges two neighbours, which take the later times. It chooses those whose records then stay
/// the least longer, relative to their age. Choosing the two closest in time would merge each new
/// span into the one before, whose records would never get old.
fn merge_two(spans: &mut Vec<Span>) {
    let time = |at: usize| spans[at].arrived.0 as f64;
    let newest = time(spans.len() - 1);
    let cost = |first: usize| {
        (time(first + 1) - time(first - 1)).abs() / ((newest - time(first + 1)).abs() + 1.0)
    };
    // Nothing tells how old the first span's records are, so it stays as it is.
    let first = (1..spans.len() - 1)
        .min_by(|one, other| cost(*one).total_cmp(&cost(*other)))
        .expect("there are two");
    let earlier = spans.remove(first);
    let later = &mut spans[first];
    later.arrived = later.arrived.max(earlier.arrived);
    later.compacted = later.compacted.max(earlier.compacted);
    later.has_tombstones |= earlier.has_tombstones;
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn merged_spans_keep_their_age_within_a_fraction() {
        const PASSES: u64 = 3_000;
        let mut clean = Vec::new();
        for pass in 1..=PASSES {
            let (start, end, written) =
                (Offset(pass - 1), Offset(pass), TimestampMs(pass as i64 * 300_000));
            let segment =
                SegmentFacts { start, end, bytes: 1, written, ended: true, generation: pass };
            let mut spans = Spans::new(&clean, [&segment].into_iter(), end);
            spans.note_survivors(Offset::ZERO, end);
            clean = spans.finish(written);
        }
        assert_eq!(clean.len(), COMPACTION_SPANS_MAX);
        for pass in 1..=PASSES {
            let span = clean.iter().find(|span| span.end >= Offset(pass)).expect("covered");
            let later_by = span.compacted.0 as u64 / 300_000 - pass;
            assert!(
                later_by * 10 <= PASSES - pass,
                "the records of pass {pass} count as {later_by} passes younger"
            );
        }
    }
}
