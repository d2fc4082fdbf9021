//! Durations, sizes, rates and times as people write them.

use jiff::Timestamp;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// 1990 and 2100 in seconds: a number between them counts seconds, not milliseconds.
const SECONDS: std::ops::Range<i64> = 631_152_000..4_102_444_800;

/// Splits a number from what follows it.
fn split(text: &str) -> (&str, &str) {
    let at = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    (&text[..at], text[at..].trim_start())
}

/// `250ms`, `10s`, `1.5h`, `1m30s`, `2d`, `1w`; a bare number is seconds.
///
/// # Errors
/// What is allowed.
pub fn duration(text: &str) -> Result<Duration, String> {
    let allowed =
        || format!("{text:?} is no duration: write a number and us, ms, s, m, h, d or w, like 250ms or 1m30s");
    if let Ok(seconds) = text.parse::<f64>() {
        return Duration::try_from_secs_f64(seconds).map_err(|_| allowed());
    }
    let (mut rest, mut total, mut larger) = (text.trim_end(), Duration::ZERO, f64::INFINITY);
    while !rest.is_empty() {
        let (number, tail) = split(rest);
        let (unit, next) = tail.split_at(tail.find(|c: char| !c.is_alphabetic()).unwrap_or(tail.len()));
        let seconds = match unit {
            "us" | "µs" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            "d" => 86_400.0,
            "w" => 604_800.0,
            _ => return Err(allowed()),
        };
        let part = number.parse::<f64>().ok().and_then(|count| Duration::try_from_secs_f64(count * seconds).ok());
        // Each unit is smaller than the one before: 30s1m is a slip.
        total = part.filter(|_| seconds < larger).and_then(|part| total.checked_add(part)).ok_or_else(allowed)?;
        (rest, larger) = (next.trim_start(), seconds);
    }
    if larger.is_finite() { Ok(total) } else { Err(allowed()) }
}

/// `64MiB`, `256KiB`, `1000`, `1kB`: bytes, whatever the case of the letters.
///
/// # Errors
/// What is allowed.
pub fn size(text: &str) -> Result<u64, String> {
    let allowed = || format!("{text:?} is no size: write a number and B, KiB, MiB, GiB (or kB, MB, GB), like 64MiB");
    let (number, unit) = split(text);
    let factor: f64 = match unit.trim_end().to_ascii_lowercase().as_str() {
        "" | "b" => 1.0,
        "kib" | "k" => 1024.0,
        "mib" | "m" => 1024.0 * 1024.0,
        "gib" | "g" => 1024.0 * 1024.0 * 1024.0,
        "tib" | "t" => 1024.0 * 1024.0 * 1024.0 * 1024.0,
        "kb" => 1e3,
        "mb" => 1e6,
        "gb" => 1e9,
        "tb" => 1e12,
        _ => return Err(allowed()),
    };
    let bytes = number.parse::<f64>().map_err(|_| allowed())? * factor;
    if bytes.is_finite() && (0.0..=9e18).contains(&bytes) { Ok(bytes.round() as u64) } else { Err(allowed()) }
}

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
/// What is allowed.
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
/// What is allowed.
pub fn rate(text: &str) -> Result<f64, String> {
    let number = text.strip_suffix("/s").unwrap_or(text);
    match number.parse::<f64>() {
        Ok(rate) if rate.is_finite() && rate > 0.0 => Ok(rate),
        _ => Err(format!("{text:?} is no rate: write a number above 0, with or without /s, like 200/s")),
    }
}

/// RFC 3339 (`2013-07-01T00:00:00-05:00`) to milliseconds since the epoch.
///
/// # Errors
/// What is allowed; for a time without a zone, that the zone is missing.
pub fn timestamp_ms(text: &str) -> Result<i64, String> {
    if let Ok(time) = text.parse::<Timestamp>() {
        return Ok(time.as_millisecond());
    }
    Err(match text.parse::<DateTime>() {
        Ok(_) if text.contains(':') => {
            format!("{text:?} has no time zone: add Z for UTC, or an offset like +02:00")
        }
        _ => format!("{text:?} is no RFC 3339 time, like 2013-07-01T00:00:00-05:00"),
    })
}

/// This machine's time, in milliseconds since the epoch.
pub fn now_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as i64)
}

/// A point in time in milliseconds since the epoch: RFC 3339, a date (its midnight in UTC), such
/// milliseconds, or an age like `-1h30m`, counted back from `now_ms`. An `@` before it means
/// nothing.
///
/// # Errors
/// What is allowed.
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
        && let Ok(midnight) = text.parse::<Date>().and_then(|date| date.to_zoned(TimeZone::UTC))
    {
        return Ok(midnight.timestamp().as_millisecond());
    }
    timestamp_ms(text).map_err(|error| match error.contains("RFC 3339") {
        true => format!("{error}, nor a date, milliseconds since 1970, or an age like -1h30m"),
        false => error,
    })
}

/// Digits as milliseconds since the epoch, unless they are a time in another unit by their looks.
fn epoch_ms(digits: &str) -> Result<i64, String> {
    let ms = digits.parse().ok().filter(|ms| Timestamp::from_millisecond(*ms).is_ok());
    match ms {
        Some(seconds) if SECONDS.contains(&seconds) => {
            Err(format!("{digits} looks like seconds since 1970; times count milliseconds: {digits}000"))
        }
        Some(ms) => Ok(ms),
        None => Err(format!("{digits} is no time in milliseconds since 1970, like 1372636800000")),
    }
}

/// Bytes for people: `1.5 MiB`.
pub fn show_bytes(bytes: u64) -> String {
    const UNITS: [&str; 5] = ["B", "KiB", "MiB", "GiB", "TiB"];
    let mut value = bytes as f64;
    let mut unit = 0;
    while value >= 1024.0 && unit + 1 < UNITS.len() {
        value /= 1024.0;
        unit += 1;
    }
    if unit == 0 { format!("{bytes} B") } else { format!("{value:.1} {}", UNITS[unit]) }
}

/// A length of time for people: its two largest units, like `3d 4h` or `5m 2s`.
pub fn show_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let parts = [(seconds / 86400, "d"), (seconds / 3600 % 24, "h"), (seconds / 60 % 60, "m"), (seconds % 60, "s")];
    let first = parts.iter().position(|(count, _)| *count > 0).unwrap_or(parts.len() - 1);
    let shown: Vec<String> = parts[first..].iter().take(2).map(|(count, unit)| format!("{count}{unit}")).collect();
    shown.join(" ")
}

/// Milliseconds since the epoch as an RFC 3339 time in UTC, to the second.
pub fn show_time(ms: i64) -> String {
    Timestamp::from_millisecond(ms).map_or_else(|_| ms.to_string(), |time| format!("{time:.0}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        for (text, ms) in [
            ("250ms", 250),
            ("1.5s", 1500),
            ("0", 0),
            ("5", 5_000),
            ("0.5", 500),
            ("2h", 7_200_000),
            ("1m30s", 90_000),
            ("1h 30m", 5_400_000),
            ("1d12h", 129_600_000),
            ("1w", 604_800_000),
            ("1.5d", 129_600_000),
        ] {
            assert_eq!(duration(text), Ok(Duration::from_millis(ms)), "{text}");
        }
        for bad in
            ["", " ", "ms", "-1s", "-1", "1y", "1M", "1e400s", "nans", "nan", "inf", "1m30", "30s1m", "1s1s", "1h-5m"]
        {
            assert!(duration(bad).is_err(), "{bad}");
        }
    }

    proptest::proptest! {
        #[test]
        fn a_duration_is_the_sum_of_its_parts(w in 0..9u64, d in 0..9u64, h in 0..99u64, m in 0..99u64, s in 0..99u64, ms in 0..999u64) {
            let seconds = (((w * 7 + d) * 24 + h) * 60 + m) * 60 + s;
            let expected = Duration::from_secs(seconds) + Duration::from_millis(ms);
            proptest::prop_assert_eq!(duration(&format!("{w}w{d}d{h}h{m}m{s}s{ms}ms")), Ok(expected));
            // What people are shown can be typed.
            let shown = Duration::from_secs(seconds % 3600);
            proptest::prop_assert_eq!(duration(&show_duration(shown)), Ok(shown));
        }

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
        assert_eq!(["1", "TRUE", "Yes", "on"].map(switch), [Ok(true), Ok(true), Ok(true), Ok(true)]);
        assert_eq!(["0", "False", "no", "OFF"].map(switch), [Ok(false), Ok(false), Ok(false), Ok(false)]);
        assert!(["", "2", "maybe"].iter().all(|text| switch(text).is_err()));
    }

    #[test]
    fn sizes_and_rates() {
        assert_eq!(size("64MiB"), Ok(64 << 20));
        assert_eq!(size("1kB"), Ok(1000));
        assert_eq!(
            (size("7"), size("1g"), size("64mib"), size("2 TiB")),
            (Ok(7), Ok(1 << 30), Ok(64 << 20), Ok(2 << 40))
        );
        assert!(size("1XB").is_err() && size("").is_err() && size("-1").is_err());
        assert_eq!(rate("200/s"), Ok(200.0));
        assert!(rate("0").is_err() && rate("inf").is_err() && rate("x").is_err());
        assert_eq!(show_bytes(1536), "1.5 KiB");
        let shown = [0, 59, 62, 3600, 100_000].map(|seconds| show_duration(Duration::from_secs(seconds)));
        assert_eq!(shown, ["0s", "59s", "1m 2s", "1h 0m", "1d 3h"]);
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
            assert_eq!((moment_ms(text, NOW), moment_ms(&format!("@{text}"), NOW)), (Ok(ms), Ok(ms)), "{text}");
        }
        for (text, says) in [
            ("2013-07-04T10:00:00", "no time zone: add Z"),
            ("2013-07-04 10:00", "no time zone: add Z"),
            ("1372896000", "seconds since 1970"),
            ("1372896000000000", "no time in milliseconds"),
            ("yesterday", "nor a date"),
            ("2013-02-30", "nor a date"),
            ("", "nor a date"),
            ("-1y", "no duration"),
            ("@@0", "nor a date"),
        ] {
            let error = moment_ms(text, NOW).expect_err(text);
            assert!(error.contains(says), "{error}");
        }
    }
}
