//! [`Examiner`]: decides whether the job that a partition's leader has read is due.
//!
//! The time is in the record, and is checked at each delivery. So the coordinator's timer only says
//! when to look again, and nothing that moves or copies a queue can make a job early.

use super::exchange::{Settlement, Span, Verdict};
use dlog_core::mutants::{self, Mutant};
use dlog_core::queue::{DELIVER_AT, deliver_at, may_mean_later};
use dlog_core::{Header, TimestampMs};
use std::time::Duration;

/// A producer that asks for the longest delay may have a clock that is a little ahead.
const TOLERANCE: Duration = Duration::from_secs(1);
/// The shortest and the longest wait of a job whose leader can't rely on its clock. The next
/// leader's may be right, so a clock that is behind must not hold the job back for long.
const UNCONFIRMED_WAIT_MIN: Duration = Duration::from_secs(1);
const UNCONFIRMED_WAIT_MAX: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug)]
pub struct Examiner {
    /// It is zero in an ordered queue, where a waiting job would hold back its partition.
    pub delay_max: Duration,
    /// The age at which the topic deletes a record, if a job dies of a longer delay than that.
    pub retention: Option<Duration>,
    /// Whether a job dies of a time that looks like seconds.
    pub refuses_seconds: bool,
    pub now: TimestampMs,
    /// Whether a majority of the nodes has this time. Otherwise no job with a time is delivered, or
    /// dies of it.
    pub is_clock_confirmed: bool,
    /// Whether an operator has made the jobs due.
    pub is_hurried: bool,
}

impl Examiner {
    /// The time that a job asks for, unless it would die of its header.
    pub fn due_time(&self, headers: &[Header]) -> Option<TimestampMs> {
        let latest_ms = self.now.0.saturating_add((self.delay_max + TOLERANCE).as_millis() as i64);
        deliver_at(headers)?.ok().filter(|time| time.0 <= latest_ms)
    }

    /// What becomes of a locked job in place of its delivery; `None` if it is due.
    pub fn withhold(&self, job: Span, holder: u64, headers: &[Header]) -> Option<Settlement> {
        if self.is_hurried {
            return None;
        }
        let time = deliver_at(headers)?;
        let reject =
            |reason| Some(Settlement { reason, ..Settlement::new(job, holder, Verdict::Reject) });
        let wait = |delay: Duration| {
            let delay_ms = Some(delay.as_millis() as u64);
            Some(Settlement { delay_ms, ..Settlement::new(job, holder, Verdict::GiveBack) })
        };
        let Ok(TimestampMs(due_ms)) = time else {
            return reject(format!(
                "its header {DELIVER_AT} is not a decimal number of milliseconds since 1970"
            ));
        };
        let left = self.now.until(TimestampMs(due_ms));
        if !self.is_clock_confirmed && !mutants::is(Mutant::DueByOwnClock) {
            return wait(left.clamp(UNCONFIRMED_WAIT_MIN, UNCONFIRMED_WAIT_MAX));
        }
        if self.refuses_seconds && may_mean_later(TimestampMs(due_ms), self.now) {
            return reject(format!(
                "its header {DELIVER_AT} looks like seconds or a duration, and must be milliseconds \
                 since 1970"
            ));
        }
        if self.delay_max.is_zero() && left > TOLERANCE {
            return reject(format!(
                "its header {DELIVER_AT} asks for a delay, which an ordered queue can't give"
            ));
        }
        if left > self.delay_max + TOLERANCE {
            return reject(format!(
                "its header {DELIVER_AT} asks for a longer delay than the queue's --delay-max"
            ));
        }
        // The limit is stored once, and the retention may have become shorter since.
        if self.retention.is_some_and(|retention| left > retention) {
            return reject(format!(
                "its header {DELIVER_AT} asks for a longer delay than its topic's retention.ms"
            ));
        }
        if !left.is_zero() {
            return wait(left);
        }
        assert!(due_ms <= self.now.0, "no job is delivered before its time");
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// At the time 50,000, with a limit of 10 s.
    fn fate(
        values: &[Option<&'static str>],
        is_clock_confirmed: bool,
    ) -> Option<(Verdict, Option<u64>)> {
        let header = |value: &Option<&'static str>| Header {
            key: DELIVER_AT.into(),
            value: value.map(Into::into),
        };
        let examiner = Examiner {
            delay_max: Duration::from_secs(10),
            retention: None,
            refuses_seconds: false,
            now: TimestampMs(50_000),
            is_clock_confirmed,
            is_hurried: false,
        };
        let settlement =
            examiner.withhold(Span::default(), 1, &Vec::from_iter(values.iter().map(header)))?;
        Some((settlement.verdict(), settlement.delay_ms))
    }

    #[test]
    fn a_time_that_can_not_be_waited_for_is_fatal_until_it_has_passed() {
        const NOW_S: i64 = 1_800_000_000;
        for (limit_s, time, reason) in [
            (10, 0, ""),
            (10, -1, ""),
            (10, 600_000, "seconds"),
            (10, NOW_S + 1, "seconds"),
            (10, NOW_S, ""),
            (0, NOW_S * 1000, ""),
            (0, NOW_S * 1000 + 5_000, "ordered"),
        ] {
            let examiner = Examiner {
                delay_max: Duration::from_secs(limit_s),
                retention: None,
                refuses_seconds: true,
                now: TimestampMs(NOW_S * 1000),
                is_clock_confirmed: true,
                is_hurried: false,
            };
            let header = Header { key: DELIVER_AT.into(), value: Some(time.to_string().into()) };
            let found = examiner.withhold(Span::default(), 1, &[header]);
            assert_eq!(found.is_some(), !reason.is_empty(), "{time}");
            assert!(found.is_none_or(|it| it.reason.contains(reason)), "{time}");
        }
    }

    #[test]
    fn a_job_is_due_waits_or_dies_by_its_last_header() {
        let (waits, dies) =
            (|ms| Some((Verdict::GiveBack, Some(ms))), Some((Verdict::Reject, None)));
        for (value, confirmed, unconfirmed) in [
            ("-9223372036854775808", None, waits(1_000)),
            ("50000", None, waits(1_000)),
            ("50001", waits(1), waits(1_000)),
            ("61000", waits(11_000), waits(5_000)),
            ("61001", dies, waits(5_000)),
            ("9223372036854775807", dies, waits(5_000)),
        ] {
            assert_eq!(
                [true, false].map(|it| fate(&[None, Some(value)], it)),
                [confirmed, unconfirmed],
                "{value}"
            );
        }
        for value in
            ["", " 5", "5.0", "1e3", "2027-01-01", "9223372036854775808", "\0\0\0\0\0\0\0\u{5}"]
        {
            assert_eq!(fate(&[Some(value)], false), dies, "{value:?}");
        }
        assert_eq!((fate(&[Some("0"), None], true), fate(&[], false)), (dies, None));
    }
}
