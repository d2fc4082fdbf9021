//! Parses and prints times, rates and booleans. Sizes and durations come from [`dlog_core::units`].

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use std::time::{SystemTime, UNIX_EPOCH};

pub use dlog_core::units::{duration, show_bytes, show_duration, size};

/// 1990 and 2100 in seconds: a number between them counts seconds, not milliseconds.
const SECONDS: std::ops::Range<i64> = 631_152_000..4_102_444_800;

/// Converts the value of a topic's setting for the cluster: if its name ends in `.ms` or `.bytes`,
/// a time or size with a unit becomes a whole number. Everything else stays as it is, and the
/// cluster checks it.
pub fn setting(key: &str, value: &str) -> String {
    let whole = match key.rsplit_once('.') {
        _ if value.parse::<f64>().is_ok() => None,
        Some((_, "ms")) => {
            let ms = duration(value).ok().filter(|time| time.subsec_nanos() % 1_000_000 == 0);
            ms.map(|time| time.as_millis().to_string())
        }
        Some((_, "bytes")) => size(value).ok().map(|bytes| bytes.to_string()),
        _ => None,
    };
    whole.unwrap_or_else(|| value.to_owned())
}

/// `1`, `true`, `yes`, `on` and their opposites, in any case.
///
/// # Errors
/// A message that says what is allowed.
pub fn switch(text: &str) -> Result<bool, String> {
    match text.trim().to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(true),
        "0" | "false" | "no" | "off" => Ok(false),
        _ => Err("it must be true or false (or 1, yes, on; 0, no, off)".to_owned()),
    }
}

/// `200` or `200/s`: per second.
///
/// # Errors
/// A message that says what is allowed.
pub fn rate(text: &str) -> Result<f64, String> {
    let number = text.strip_suffix("/s").unwrap_or(text);
    match number.parse::<f64>() {
        Ok(rate) if rate.is_finite() && rate > 0.0 => Ok(rate),
        _ => Err(format!(
            "{text:?} is not a rate: write a number above 0, with or without /s, like 200/s"
        )),
    }
}

/// RFC 3339 (`2013-07-01T00:00:00-05:00`) to milliseconds since the epoch.
///
/// # Errors
/// A message that says what is allowed, or that the time zone is missing.
pub fn timestamp_ms(text: &str) -> Result<i64, String> {
    if let Ok(time) = text.parse::<Timestamp>() {
        return Ok(time.as_millisecond());
    }
    if is_date_and_time(text) {
        return Err(format!("{text:?} has no time zone: add Z for UTC, or an offset like +02:00"));
    }
    Err(format!("{text:?} is not an RFC 3339 time, like 2013-07-01T00:00:00-05:00"))
}

fn is_date_and_time(text: &str) -> bool {
    text.contains(':') && text.parse::<DateTime>().is_ok()
}

/// This machine's time, in milliseconds since the epoch.
pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

/// A point in time in milliseconds since the epoch: RFC 3339, a date (its midnight in UTC), such
/// milliseconds, or an age like `-1h30m`, counted back from `now_ms`. A leading `@` is ignored.
///
/// # Errors
/// A message that says what is allowed.
pub fn moment_ms(text: &str, now_ms: i64) -> Result<i64, String> {
    let text = text.strip_prefix('@').unwrap_or(text);
    if let Some(age) = text.strip_prefix('-') {
        let back = i64::try_from(duration(age)?.as_millis()).unwrap_or(i64::MAX);
        return Ok(now_ms.saturating_sub(back));
    }
    if !text.is_empty() && text.bytes().all(|letter| letter.is_ascii_digit()) {
        return epoch_ms(text);
    }
    if !text.contains(':')
        && let Ok(midnight) =
            text.parse::<Date>().and_then(|date| date.to_zoned_datetime(TimeZone::UTC))
    {
        return Ok(midnight.timestamp().as_millisecond());
    }
    if is_date_and_time(text) {
        return timestamp_ms(text);
    }
    timestamp_ms(text).map_err(|error| {
        format!("{error}, nor a date, milliseconds since 1970, or an age like -1h30m")
    })
}

/// Parses milliseconds since the epoch. Rejects a number that looks like a time in another unit.
fn epoch_ms(digits: &str) -> Result<i64, String> {
    let ms = digits.parse().ok().filter(|ms| Timestamp::from_millisecond(*ms).is_ok());
    match ms {
        Some(seconds) if SECONDS.contains(&seconds) => Err(format!(
            "{digits} looks like seconds since 1970; write milliseconds instead: {digits}000"
        )),
        Some(ms) => Ok(ms),
        None => {
            Err(format!("{digits} is not a time in milliseconds since 1970, like 1372636800000"))
        }
    }
}

/// Milliseconds since the epoch as an RFC 3339 time in UTC, to the second.
pub fn show_time(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| ms.to_string(), |time| format!("{time:.0}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn a_time_is_the_same_however_it_is_written(ms in 4_102_444_800i64..253_402_200_000_000, now in 0..i64::MAX) {
            let time = Timestamp::from_millisecond(ms).expect("before the year 10000");
            for text in [format!("{time}"), format!("@{time}"), format!("{ms}"), format!("@{ms}")] {
                proptest::prop_assert_eq!(moment_ms(&text, now), Ok(ms));
            }
        }
    }

    #[test]
    fn settings_go_out_as_whole_numbers() {
        for (key, value, sent) in [
            ("retention.ms", "1w", "604800000"),
            ("retention.ms", "1d12h", "129600000"),
            ("retention.ms", "5", "5"),
            ("retention.ms", "0.5ms", "0.5ms"),
            ("retention.ms", "unlimited", "unlimited"),
            ("retention.ms", "-1", "-1"),
            ("retention.bytes", "1.5gib", "1610612736"),
            ("segment.bytes", "", ""),
            ("timestamp.type", "append", "append"),
            ("nonsense", "1w", "1w"),
        ] {
            assert_eq!(setting(key, value), sent, "{key}={value}");
        }
    }

    #[test]
    fn switches() {
        assert_eq!(
            ["1", "TRUE", "Yes", "on"].map(switch),
            [Ok(true), Ok(true), Ok(true), Ok(true)]
        );
        assert_eq!(
            ["0", "False", "no", "OFF"].map(switch),
            [Ok(false), Ok(false), Ok(false), Ok(false)]
        );
        assert!(["", "2", "maybe"].iter().all(|text| switch(text).is_err()));
    }

    #[test]
    fn rates() {
        assert_eq!(rate("200/s"), Ok(200.0));
        assert!(rate("0").is_err() && rate("inf").is_err() && rate("x").is_err());
    }

    #[test]
    fn moments() {
        assert_eq!(timestamp_ms("1970-01-01T00:00:01Z"), Ok(1000));
        assert_eq!(timestamp_ms("2013-07-01T00:00:00-05:00"), Ok(1_372_654_800_000));
        assert!(timestamp_ms("2013-07-01").is_err(), "a record's time is a time");
        const NOW: i64 = 1_400_000_000_000;
        for (text, ms) in [
            ("2013-07-04", 1_372_896_000_000),
            ("2013-07-04T00:00:00Z", 1_372_896_000_000),
            ("2013-07-04 02:00+02:00", 1_372_896_000_000),
            ("1372896000000", 1_372_896_000_000),
            ("0", 0),
            ("77", 77),
            ("-1s", NOW - 1000),
            ("-1h30m", NOW - 5_400_000),
            ("-2d", NOW - 172_800_000),
            ("-1w", NOW - 604_800_000),
        ] {
            assert_eq!(
                (moment_ms(text, NOW), moment_ms(&format!("@{text}"), NOW)),
                (Ok(ms), Ok(ms)),
                "{text}"
            );
        }
        for (text, says) in [
            ("2013-07-04T10:00:00", "no time zone: add Z"),
            ("2013-07-04 10:00", "no time zone: add Z"),
            ("1372896000", "seconds since 1970"),
            ("1372896000000000", "not a time in milliseconds"),
            ("yesterday", "nor a date"),
            ("2013-02-30", "nor a date"),
            ("", "nor a date"),
            ("-1y", "not a duration"),
            ("@@0", "nor a date"),
        ] {
            let error = moment_ms(text, NOW).expect_err(text);
            assert!(error.contains(says), "{error}");
        }
    }
}
