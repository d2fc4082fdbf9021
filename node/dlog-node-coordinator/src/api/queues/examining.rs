//! Separates the jobs of a batch that are due from those that wait for their time, or die of it.

use bytes::Bytes;
use dlog_core::batch::decode_records;
use dlog_core::batch_runs::SplitBatch;
use dlog_core::queue::{DELIVER_AT, deliver_at, looks_like_seconds};
use dlog_core::{Offset, TimestampMs};
use dlog_groups::queue::exchange::{Settlement, Span, Verdict};
use dlog_groups::queue::schedule::Examiner;
use memchr::memmem::Finder;
use std::sync::LazyLock;

static HEADER: LazyLock<Finder<'static>> = LazyLock::new(|| Finder::new(DELIVER_AT));

/// What becomes of some locked offsets.
#[derive(Debug)]
pub(super) enum Part {
    /// A worker gets this batch of exactly these offsets.
    Due(Span, Bytes),
    Withheld(Settlement),
}

impl Part {
    pub(super) fn undecodable(span: Span, holder: u64) -> Part {
        let reason = "its batch can't be decoded".to_owned();
        Part::Withheld(Settlement { reason, ..Settlement::new(span, holder, Verdict::Reject) })
    }

    pub(super) fn span(&self) -> Span {
        match self {
            Part::Due(span, _) | Part::Withheld(Settlement { span, .. }) => *span,
        }
    }
}

pub(super) struct Examined {
    pub(super) parts: Vec<Part>,
    /// The offset of a job whose time looks like seconds, and that time.
    pub(super) in_seconds: Option<(u64, TimestampMs)>,
}

/// The consecutive parts of an uncompressed batch. They end before the first due job beyond
/// `wanted`.
pub(super) fn examine(
    examiner: &Examiner,
    holder: u64,
    span: Span,
    batch: Bytes,
    wanted: u64,
) -> Examined {
    // Few jobs have the header, and a search of the bytes is much faster than decoding them.
    if span.end - span.first <= wanted && HEADER.find(&batch).is_none() {
        return Examined { parts: vec![Part::Due(span, batch)], in_seconds: None };
    }
    try_examine(examiner, holder, span, batch, wanted).unwrap_or_else(|| Examined {
        parts: vec![Part::undecodable(span, holder)],
        in_seconds: None,
    })
}

fn try_examine(
    examiner: &Examiner,
    holder: u64,
    span: Span,
    batch: Bytes,
    mut wanted: u64,
) -> Option<Examined> {
    let mut in_seconds = None;
    let mut withheld = Vec::<Settlement>::new();
    let mut end = span.first;
    for found in decode_records(&batch).ok()? {
        let found = found.ok()?;
        let job = Span { first: found.offset.0, end: found.offset.0 + 1, ..span };
        match examiner.withhold(job, holder, &found.record.headers) {
            Some(settlement) => push_joined(&mut withheld, settlement),
            None if wanted == 0 => break,
            None => wanted -= 1,
        }
        end = job.end;
        if let Some(Ok(time)) = deliver_at(&found.record.headers)
            && looks_like_seconds(time)
        {
            in_seconds = Some((job.first, time));
        }
    }
    if withheld.is_empty() && end == span.end {
        return Some(Examined { parts: vec![Part::Due(span, batch)], in_seconds });
    }
    let split = SplitBatch::parse_within(&batch, 0).ok()?;
    let mut parts = Vec::new();
    let mut withheld = withheld.into_iter().peekable();
    let mut first = span.first;
    while first < end {
        let part = if let Some(settlement) = withheld.next_if(|next| next.span.first == first) {
            Part::Withheld(settlement)
        } else {
            let due_end = withheld.peek().map_or(end, |next| next.span.first);
            let (header, run) = split.plain_run(Offset(first)..Offset(due_end), usize::MAX)?;
            Part::Due(Span { first, end: header.next_offset().0, ..span }, run)
        };
        first = part.span().end;
        parts.push(part);
    }
    Some(Examined { parts, in_seconds })
}

/// Neighbours with the same time cost the coordinator one run.
fn push_joined(all: &mut Vec<Settlement>, next: Settlement) {
    match all.last_mut() {
        Some(last)
            if last.span.end == next.span.first
                && *last == (Settlement { span: last.span, ..next.clone() }) =>
        {
            last.span.end = next.span.end;
        }
        _ => all.push(next),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{BatchBuilder, Codec, Record};
    use std::time::Duration;

    /// Each part's offsets, with the values of its records or else its delay.
    fn parts(wanted: u64) -> String {
        let mut batch = BatchBuilder::new(Codec::None);
        for (value, due_ms) in
            ["a", "b", "c", "d", "e", "f", "g"].into_iter().zip([0, 0, 15, 15, 17, 0, 0])
        {
            batch
                .push(&Record::new(TimestampMs(1), value).with_deliver_at(TimestampMs(due_ms)))
                .expect("it fits");
        }
        let examiner = Examiner {
            delay_max: Duration::from_secs(1),
            retention: None,
            refuses_seconds: false,
            now: TimestampMs(10),
            is_clock_confirmed: true,
            is_hurried: false,
        };
        let value = |found: dlog_core::batch::OffsetRecord| {
            char::from(found.record.value.expect("a value")[0])
        };
        let text = |part: &Part| match part {
            Part::Due(span, batch) => {
                let values =
                    String::from_iter(decode_records(batch).expect("a batch").flatten().map(value));
                format!("{:?} {values}", span.offsets())
            }
            Part::Withheld(it) => {
                format!("{:?} {}ms", it.span.offsets(), it.delay_ms.expect("it waits"))
            }
        };
        let parts = examine(
            &examiner,
            1,
            Span { end: 7, ..Span::default() },
            batch.build().expect("a batch"),
            wanted,
        );
        Vec::from_iter(parts.parts.iter().map(text)).join(", ")
    }

    #[test]
    fn a_batch_is_cut_around_the_jobs_that_wait_and_after_the_last_wanted_one() {
        assert_eq!(parts(9), "0..2 ab, 2..4 5ms, 4..5 7ms, 5..7 fg");
        assert_eq!(parts(3), "0..2 ab, 2..4 5ms, 4..5 7ms, 5..6 f");
        assert_eq!(parts(2), "0..2 ab, 2..4 5ms, 4..5 7ms");
        assert_eq!((parts(1), parts(0)), ("0..1 a".into(), String::new()));
    }
}
