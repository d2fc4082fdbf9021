//! Dates and times in ISO 8601, as nanoseconds since 1970 or since midnight.

use crate::error::Result;
use crate::input::mismatch;
use jiff::SignedDuration;
use jiff::civil::{DateTime, Time};
use jiff::fmt::temporal::Pieces;
use serde_json::Value;

pub const SECOND: i128 = 1_000_000_000;
pub const DAY: i128 = 86_400 * SECOND;
/// A `jiff::Timestamp` would end before the last day of 9999, which often stands for "never".
const EPOCH: DateTime = DateTime::constant(1970, 1, 1, 0, 0, 0, 0);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Temporal {
    Date,
    TimeOfDay,
    /// A date and a time without a zone.
    Local,
    Utc,
}

/// `None` beyond the years 0 to 9999.
pub fn civil(nanos: i128) -> Option<DateTime> {
    let since = SignedDuration::new(
        nanos.div_euclid(SECOND).try_into().ok()?,
        nanos.rem_euclid(SECOND) as i32,
    );
    EPOCH.checked_add(since).ok().filter(|at| at.year() >= 0)
}

impl Temporal {
    /// `None` beyond the years 0 to 9999, or beyond a day.
    pub(crate) fn show(self, nanos: i128) -> Option<String> {
        let at = civil(nanos)?;
        let fraction = at.subsec_nanosecond();
        let digits = [0, 3, 6]
            .into_iter()
            .find(|digits| fraction % 10_i32.pow(9 - digits) == 0)
            .unwrap_or(9) as usize;
        match self {
            Temporal::Date => Some(at.date().to_string()),
            Temporal::TimeOfDay => {
                (0..DAY).contains(&nanos).then(|| format!("{:.digits$}", at.time()))
            }
            Temporal::Local => Some(format!("{at:.digits$}")),
            Temporal::Utc => Some(format!("{at:.digits$}Z")),
        }
    }

    pub(crate) fn read(self, value: &Value) -> Result<i128> {
        let wanted = match self {
            Temporal::Date => "a date like \"2026-03-01\"",
            Temporal::TimeOfDay => "a time of day like \"14:05:00\"",
            Temporal::Local => "a time without a zone, like \"2026-03-01T14:05:00\"",
            Temporal::Utc => "a time with a zone, like \"2026-03-01T14:05:00Z\"",
        };
        value.as_str().and_then(|text| self.parse(text)).ok_or_else(|| mismatch(value, wanted))
    }

    /// Reads a time as people type it: also without leading zeros, seconds, a time of day or a
    /// zone, which is UTC then. The result serves to compare it with others of this type.
    pub fn position(self, text: &str) -> Option<i128> {
        self.parse(text).or_else(|| {
            let mut padded = String::new();
            for run in
                text.trim().as_bytes().chunk_by(|a, b| a.is_ascii_digit() == b.is_ascii_digit())
            {
                if matches!(run, [b'0'..=b'9']) && !padded.ends_with(['.', ',']) {
                    padded.push('0');
                }
                padded += str::from_utf8(run).ok()?;
            }
            let allowed: &[Temporal] = match self {
                Temporal::TimeOfDay => &[Temporal::TimeOfDay],
                Temporal::Date | Temporal::Local => &[Temporal::Date, Temporal::Local],
                Temporal::Utc => &[Temporal::Date, Temporal::Local, Temporal::Utc],
            };
            allowed.iter().find_map(|form| form.parse(&padded))
        })
    }

    fn parse(self, text: &str) -> Option<i128> {
        // The library would take a leap second for the second before it.
        if text.contains(":60") {
            return None;
        }
        if self == Temporal::TimeOfDay {
            let is_plain = text.bytes().all(|sign| b"0123456789:.".contains(&sign));
            return is_plain
                .then(|| Some(text.parse::<Time>().ok()?.duration_since(Time::MIN).as_nanos()))?;
        }
        let pieces = Pieces::parse(text).ok()?;
        let (time, offset) = match (self, pieces.time(), pieces.to_numeric_offset()) {
            (Temporal::Date, None, None) => (Time::MIN, 0),
            (Temporal::Local, Some(time), None) => (time, 0),
            (Temporal::Utc, Some(time), Some(offset)) => (time, offset.seconds()),
            _ => return None,
        };
        Some(
            pieces.date().to_datetime(time).duration_since(EPOCH).as_nanos()
                - i128::from(offset) * SECOND,
        )
    }
}
