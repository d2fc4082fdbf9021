//! Timestamps that are given as numbers: their units, and how a wrong unit is recognized.

use dlog_client::TimestampMs;
use jiff::Timestamp;

/// 1990 and 2100 in seconds. A number between them counts as a time even without a unit.
const PLAUSIBLE: std::ops::Range<f64> = 631_152_000.0..4_102_444_800.0;

/// The unit of a numeric timestamp.
#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Seconds.
    S,
    /// Milliseconds.
    Ms,
    /// Microseconds.
    Us,
    /// Nanoseconds.
    Ns,
}

impl Unit {
    const ALL: [Unit; 4] = [Unit::S, Unit::Ms, Unit::Us, Unit::Ns];

    /// The name, the same in words, and how many are a second.
    const fn facts(self) -> (&'static str, &'static str, i64) {
        match self {
            Unit::S => ("s", "seconds", 1),
            Unit::Ms => ("ms", "milliseconds", 1_000),
            Unit::Us => ("us", "microseconds", 1_000_000),
            Unit::Ns => ("ns", "nanoseconds", 1_000_000_000),
        }
    }

    /// The unit with this name.
    ///
    /// # Errors
    /// The names that exist.
    pub fn named(name: &str) -> Result<Unit, String> {
        let found = Unit::ALL.into_iter().find(|unit| unit.facts().0 == name);
        found.ok_or_else(|| format!("{name:?} is not one of s, ms, us, ns"))
    }

    /// The unit in which the number is a time between 1990 and 2100.
    pub fn guess(number: &str) -> Option<Unit> {
        let value: f64 = number.parse().ok()?;
        Unit::ALL.into_iter().find(|unit| PLAUSIBLE.contains(&(value / unit.facts().2 as f64)))
    }

    /// The number in milliseconds; `None` if it is no time since 1970.
    pub fn ms(self, number: &str) -> Option<i64> {
        let (_, _, a_second) = self.facts();
        match number.parse::<i64>() {
            Ok(whole) => {
                i64::try_from((i128::from(whole) * 1000).div_euclid(i128::from(a_second))).ok()
            }
            Err(_) => {
                // Exact to the millisecond for some hundred thousand years.
                let ms = number.parse::<f64>().ok()? * 1000.0 / a_second as f64;
                (ms.abs() < 9e15).then(|| (ms + 1e-3).floor() as i64)
            }
        }
        .filter(|ms| *ms >= 0)
    }

    /// What to tell the sender of a number for which this unit was guessed. A unit's name completes
    /// `option`.
    pub fn advice(self, number: &str, option: &str) -> String {
        let (name, words, _) = self.facts();
        let time =
            self.ms(number).and_then(|ms| Timestamp::from_millisecond(ms).ok()).unwrap_or_default();
        format!("it looks like {words} ({time}): if so, add {option}{name}")
    }
}

/// Reads the field `timestamp` of a whole record. Without a unit it is in milliseconds, and must
/// not look like another unit. A record that `was_read` from a topic keeps whatever time it had
/// there, so that every topic can be copied.
///
/// # Errors
/// What is wrong with the number. A unit's name completes `option`.
pub fn of_record(
    number: &str,
    unit: Option<Unit>,
    was_read: bool,
    option: &str,
) -> Result<TimestampMs, String> {
    let whole = number.parse::<i64>().ok().map(TimestampMs);
    let found = match (unit, Unit::guess(number)) {
        _ if whole == Some(TimestampMs::NONE) => whole,
        (Some(unit), _) => unit.ms(number).map(TimestampMs),
        (None, _) if was_read && whole.is_some() => whole,
        (None, None | Some(Unit::Ms)) => whole.filter(|time| time.0 >= 0),
        (None, Some(other)) => {
            let advice = other.advice(number, option);
            return Err(format!(
                "timestamp is {number}, which should be milliseconds; {advice}, otherwise \
                 {option}ms"
            ));
        }
    };
    let wanted = unit.map_or("whole milliseconds", |unit| unit.facts().1);
    found.ok_or_else(|| format!("timestamp is {number:.40}, not a number of {wanted} since 1970"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_in_another_unit_is_refused_unless_it_was_read_or_has_the_unit() {
        let ms =
            |number, unit, was_read| of_record(number, unit, was_read, "unit=").map(|time| time.0);
        for (number, says) in [
            ("1766400000", "looks like seconds (2025-12-22T10:40:00Z): if so, add unit=s"),
            ("1766400000.5", "unit=s"),
            ("1766400000000000", "unit=us"),
            ("1766400000000000000", "unit=ns"),
            ("-5", "not a number of whole milliseconds"),
            ("\"noon\"", "not a number of whole milliseconds"),
        ] {
            let error = ms(number, None, false).expect_err(number);
            assert!(error.contains(says), "{error}");
        }
        for (number, unit, was_read, expected) in [
            ("1766400000123", None, false, 1_766_400_000_123),
            ("77", None, false, 77),
            ("-1", Some(Unit::S), false, -1),
            ("1766400000.5", Some(Unit::S), false, 1_766_400_000_500),
            ("1766400000", Some(Unit::Ms), false, 1_766_400_000),
            ("1766400000", None, true, 1_766_400_000),
            ("1766400000", Some(Unit::S), true, 1_766_400_000_000),
        ] {
            assert_eq!(ms(number, unit, was_read), Ok(expected), "{number}");
        }
    }
}
