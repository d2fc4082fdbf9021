//! Times as they are written, and time zones. An instant is a number of microseconds since 1970.

use crate::error::{Kind, Result};
use chrono::{DateTime, LocalResult, NaiveDate, NaiveDateTime, Offset, TimeDelta, TimeZone};
use datafusion::arrow::array::timezone::Tz;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use std::sync::Arc;

/// The time zone of exports, and of sessions that choose none.
pub const UTC: &str = "UTC";
pub const SECOND: i64 = 1_000_000;
pub const DAY: i64 = 86_400 * SECOND;
/// The type of a time without a zone.
pub const LOCAL: DataType = DataType::Timestamp(TimeUnit::Microsecond, None);

/// A date, perhaps with a time of day and an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Written {
    pub local: NaiveDateTime,
    pub has_time: bool,
    /// Seconds east of Greenwich.
    pub offset: Option<i64>,
}

impl Written {
    /// Reads ISO 8601 with dashes, also with a space for `T`, and without seconds.
    pub fn parse(text: &str) -> Option<Written> {
        let mut rest = Digits(text);
        let year = rest.number("", 4)? as i32;
        let date = NaiveDate::from_ymd_opt(year, rest.number("-", 2)?, rest.number("-", 2)?)?;
        let hour = ["T", " ", "t"].into_iter().find_map(|sign| rest.number(sign, 2));
        let mut local = date.into();
        if let Some(hour) = hour {
            local = date.and_hms_opt(hour, rest.number(":", 2)?, 0)?;
            let second =
                rest.number(":", 2).map_or(Some(0), |second| (second <= 60).then_some(second))?;
            local += TimeDelta::new(second.into(), rest.nanoseconds()?)?;
        }
        let offset = match rest.0.trim_start_matches(' ') {
            "" => None,
            "Z" | "z" | "UTC" | "GMT" => Some(0),
            signed => Some(offset(signed.trim_end_matches(" UTC"))?),
        };
        Some(Written { local, has_time: hour.is_some(), offset })
    }

    /// Without an offset, it is a time of `zone`.
    pub fn instant(self, zone: &Zone) -> i64 {
        self.offset.map_or_else(
            || zone.instant(micros(self.local)),
            |offset| micros(self.local) - offset * SECOND,
        )
    }
}

struct Digits<'a>(&'a str);

impl Digits<'_> {
    /// Takes nothing unless `sign` and so many digits follow.
    fn number(&mut self, sign: &str, count: usize) -> Option<u32> {
        let (digits, rest) = self.0.strip_prefix(sign)?.split_at_checked(count)?;
        let number =
            digits.chars().try_fold(0, |number, digit| Some(number * 10 + digit.to_digit(10)?))?;
        self.0 = rest;
        Some(number)
    }

    fn nanoseconds(&mut self) -> Option<u32> {
        let Some(fraction) = self.0.strip_prefix(['.', ',']) else { return Some(0) };
        self.0 = fraction.trim_start_matches(|c: char| c.is_ascii_digit());
        let count = (fraction.len() - self.0.len()).min(9);
        Some(fraction[..count].parse::<u32>().ok()? * 10_u32.pow(9 - count as u32))
    }
}

/// The seconds of `+02`, `+0200` or `+02:00`.
fn offset(signed: &str) -> Option<i64> {
    let mut rest = Digits(signed.strip_prefix(['+', '-'])?);
    let hours = rest.number("", 2).or_else(|| rest.number("", 1)).filter(|hours| *hours < 24)?;
    let minutes = rest.number(":", 2).or_else(|| rest.number("", 2)).unwrap_or(0);
    let seconds = i64::from(hours * 3_600 + minutes * 60 + rest.number(":", 2).unwrap_or(0));
    (rest.0.is_empty() && minutes < 60).then_some(if signed.starts_with('-') {
        -seconds
    } else {
        seconds
    })
}

pub fn micros(time: NaiveDateTime) -> i64 {
    time.and_utc().timestamp_micros()
}

pub fn civil(micros: i64) -> Result<NaiveDateTime> {
    let time = DateTime::from_timestamp_micros(micros)
        .ok_or_else(|| Kind::Data.error("a time is out of range"))?;
    Ok(time.naive_utc())
}

#[derive(Clone, Debug)]
pub struct Zone {
    /// As Arrow spells it.
    pub name: Arc<str>,
    rules: Tz,
}

impl Default for Zone {
    fn default() -> Zone {
        Zone::parse(UTC).expect("it is known")
    }
}

impl Zone {
    /// Reads a name or an offset. As in PostgreSQL and POSIX, `+09:00` and `GMT+9` lie west of
    /// Greenwich.
    pub fn parse(text: &str) -> Result<Zone> {
        let named = chrono_tz::TZ_VARIANTS
            .iter()
            .map(|zone| zone.name())
            .find(|name| name.eq_ignore_ascii_case(text));
        let signed = text.to_uppercase().replace("GMT", "").replace("UTC", "");
        let zone = named.and_then(Zone::of).or_else(|| Zone::fixed(-offset(&signed)?));
        zone.ok_or_else(|| {
            Kind::Data
                .error(format!("there is no time zone {text:?}; use a name like Europe/Berlin"))
        })
    }

    /// The zone that is so many seconds east of Greenwich.
    pub fn fixed(seconds: i64) -> Option<Zone> {
        let minutes = seconds.unsigned_abs() / 60;
        Zone::of(&format!(
            "{}{:02}:{:02}",
            if seconds < 0 { '-' } else { '+' },
            minutes / 60,
            minutes % 60
        ))
    }

    fn of(name: &str) -> Option<Zone> {
        Some(Zone { name: name.into(), rules: name.parse().ok()? })
    }

    /// The type of an instant that is shown in this zone.
    pub fn data_type(&self) -> DataType {
        DataType::Timestamp(TimeUnit::Microsecond, Some(Arc::clone(&self.name)))
    }

    /// Its seconds east of Greenwich at an instant.
    pub fn offset(&self, instant: i64) -> i64 {
        civil(instant).map_or(0, |utc| {
            self.rules.offset_from_utc_datetime(&utc).fix().local_minus_utc().into()
        })
    }

    /// What its clocks show at an instant.
    pub fn local(&self, instant: i64) -> i64 {
        instant + self.offset(instant) * SECOND
    }

    /// When its clocks show `local`. An hour that is repeated or skipped counts as standard time,
    /// as in PostgreSQL.
    pub fn instant(&self, local: i64) -> i64 {
        let offset = match civil(local).map(|time| self.rules.offset_from_local_datetime(&time)) {
            Ok(LocalResult::Single(offset) | LocalResult::Ambiguous(_, offset)) => {
                offset.fix().local_minus_utc().into()
            }
            _ => self.offset(local.saturating_sub(DAY)),
        };
        local - offset * SECOND
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn instant(text: &str, zone: &str) -> Option<i64> {
        Some(Written::parse(text)?.instant(&Zone::parse(zone).expect("known")))
    }

    #[test]
    fn the_usual_spellings_are_one_instant() {
        let spellings = "2025-03-01 06:30:00|2025-03-01T08:30:00.000+0200|2025-03-01 \
                         06:30:00+00|2025-03-01T06:30Z|2025-03-01 06:30:00,0 UTC|2025-03-01 \
                         01:00:00 -05:30|2025-03-01 06:30:00 +0000 UTC";
        for text in spellings.split('|') {
            assert_eq!(instant(text, UTC), Some(1_740_810_600 * SECOND), "{text}");
        }
        for text in [
            "2025-02-30",
            "2025-03-01T",
            "2025-03-01 06",
            "2025-03-01 06:30:61",
            "2025-03-01 06:30 x",
            "é",
        ] {
            assert_eq!(instant(text, UTC), None, "{text}");
        }
    }

    #[test]
    fn repeated_and_skipped_hours_are_standard_time() {
        assert_eq!(instant("2025-03-30 02:30", "europe/berlin"), instant("2025-03-30 01:30", UTC));
        assert_eq!(instant("2025-10-26 02:30", "Europe/Berlin"), instant("2025-10-26 01:30", UTC));
        assert_eq!(instant("2025-10-26 09:00", "GMT-09:00"), instant("2025-10-26", UTC));
    }
}
