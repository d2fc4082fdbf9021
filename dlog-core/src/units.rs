//! Parses and prints sizes and durations.
//!
//! There are two grammars. [`size`] and [`duration`] read flags and query parameters, and accept
//! fractions and compound durations. [`setting_bytes`] and [`setting_ms`] read topic settings on a
//! node. They accept only an integer and one unit, and must never change: during an upgrade, old
//! and new nodes must agree on which settings are valid.

use std::time::Duration;

/// Splits a text into a decimal number and the rest.
fn split(text: &str) -> (&str, &str) {
    let at = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    (&text[..at], text[at..].trim_start())
}

/// Parses `250ms`, `10s`, `1.5h`, `1m30s`, `2d`, `1w`; a bare number is seconds.
///
/// # Errors
/// A message that says what is allowed.
pub fn duration(text: &str) -> Result<Duration, String> {
    let allowed = || {
        format!(
            "{text:?} is not a duration: write a number and us, ms, s, m, h, d or w, like 250ms or \
             1m30s"
        )
    };
    if let Ok(seconds) = text.parse::<f64>() {
        return Duration::try_from_secs_f64(seconds).map_err(|_| allowed());
    }
    let mut rest = text.trim_end();
    let mut total = Duration::ZERO;
    let mut larger = f64::INFINITY;
    while !rest.is_empty() {
        let (number, tail) = split(rest);
        let (unit, next) =
            tail.split_at(tail.find(|c: char| !c.is_alphabetic()).unwrap_or(tail.len()));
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
        let part = number
            .parse::<f64>()
            .ok()
            .and_then(|count| Duration::try_from_secs_f64(count * seconds).ok());
        // Each unit must be smaller than the one before: 30s1m is a typo.
        if seconds >= larger {
            return Err(allowed());
        }
        total = part.and_then(|part| total.checked_add(part)).ok_or_else(allowed)?;
        (rest, larger) = (next.trim_start(), seconds);
    }
    if larger.is_finite() { Ok(total) } else { Err(allowed()) }
}

/// Parses `64MiB`, `256KiB`, `1000` or `1kB` into bytes, ignoring case.
///
/// # Errors
/// A message that says what is allowed.
pub fn size(text: &str) -> Result<u64, String> {
    let allowed = || {
        format!(
            "{text:?} is not a size: write a number and B, KiB, MiB, GiB (or kB, MB, GB), like \
             64MiB"
        )
    };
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
    if bytes.is_finite() && (0.0..=9e18).contains(&bytes) {
        Ok(bytes.round() as u64)
    } else {
        Err(allowed())
    }
}

/// Splits a text into an integer and its unit.
fn split_integer(text: &str) -> Option<(u64, &str)> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = text.split_at(digits);
    Some((number.parse().ok()?, unit.trim_start()))
}

/// Parses the size in a topic setting: `4096`, `64KiB`, `1 MiB`, `1GB`. Returns `None` if it isn't
/// a size or exceeds 64 bits.
pub fn setting_bytes(text: &str) -> Option<u64> {
    let (number, unit) = split_integer(text)?;
    let factor: u64 = match unit {
        "" | "B" => 1,
        "KiB" => 1 << 10,
        "MiB" => 1 << 20,
        "GiB" => 1 << 30,
        "TiB" => 1 << 40,
        "PiB" => 1 << 50,
        "KB" | "kB" => 1_000,
        "MB" => 1_000_000,
        "GB" => 1_000_000_000,
        "TB" => 1_000_000_000_000,
        _ => return None,
    };
    number.checked_mul(factor)
}

/// Parses the duration in a topic setting into milliseconds: `604800000`, `250ms`, `90s`, `7d`.
/// Returns `None` if it isn't a duration or exceeds 64 bits.
pub fn setting_ms(text: &str) -> Option<u64> {
    let (number, unit) = split_integer(text)?;
    let factor: u64 = match unit {
        "" | "ms" => 1,
        "s" => 1_000,
        "m" => 60_000,
        "h" => 3_600_000,
        "d" => 86_400_000,
        _ => return None,
    };
    number.checked_mul(factor)
}

/// Formats a size: `1.5 MiB`.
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

/// Formats a duration with its two largest units, like `3d 4h` or `5m 2s`.
pub fn show_duration(duration: Duration) -> String {
    let seconds = duration.as_secs();
    let parts = [
        (seconds / 86400, "d"),
        (seconds / 3600 % 24, "h"),
        (seconds / 60 % 60, "m"),
        (seconds % 60, "s"),
    ];
    let first = parts.iter().position(|(count, _)| *count > 0).unwrap_or(parts.len() - 1);
    let shown: Vec<String> =
        parts[first..].iter().take(2).map(|(count, unit)| format!("{count}{unit}")).collect();
    shown.join(" ")
}

/// Formats two sizes as integers, in smaller units if they would otherwise look equal.
pub fn show_bytes_distinct(sizes: [u64; 2]) -> [String; 2] {
    const UNITS: [(&str, u32); 3] = [("GiB", 30), ("MiB", 20), ("KiB", 10)];
    // The largest unit that leaves at least two digits, without the `skipped` largest units.
    let show = |bytes: u64, skipped: usize| match UNITS
        .into_iter()
        .skip(skipped)
        .find(|(_, shift)| bytes >= 10 << shift)
    {
        Some((unit, shift)) => format!("{} {unit}", bytes >> shift),
        None => format!("{bytes} bytes"),
    };
    let both = |skipped| sizes.map(|bytes| show(bytes, skipped));
    (0..=UNITS.len()).map(both).find(|[a, b]| a != b).unwrap_or_else(|| both(0))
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
        for bad in [
            "", " ", "ms", "-1s", "-1", "1y", "1M", "1e400s", "nans", "nan", "inf", "1m30",
            "30s1m", "1s1s", "1h-5m",
        ] {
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
    }

    #[test]
    fn sizes() {
        assert_eq!(size("64MiB"), Ok(64 << 20));
        assert_eq!(size("1kB"), Ok(1000));
        assert_eq!(
            (size("7"), size("1g"), size("64mib"), size("2 TiB")),
            (Ok(7), Ok(1 << 30), Ok(64 << 20), Ok(2 << 40))
        );
        assert!(size("1XB").is_err() && size("").is_err() && size("-1").is_err());
    }

    #[test]
    fn formatting() {
        assert_eq!(show_bytes(1536), "1.5 KiB");
        let shown =
            [0, 59, 62, 3600, 100_000].map(|seconds| show_duration(Duration::from_secs(seconds)));
        assert_eq!(shown, ["0s", "59s", "1m 2s", "1h 0m", "1d 3h"]);
    }

    #[test]
    fn topic_settings_accept_only_an_integer_and_one_unit() {
        assert_eq!(
            ["7", "1 MiB", "1PiB", "1KB"].map(setting_bytes),
            [7, 1 << 20, 1 << 50, 1000].map(Some)
        );
        assert_eq!(["7", "90s", "7d"].map(setting_ms), [7, 90_000, 604_800_000].map(Some));
        for text in ["", "1.5GiB", "1mib", "1k", "1MiB ", "99999PiB"] {
            assert_eq!(setting_bytes(text), None, "{text}");
        }
        for text in ["", "1.5s", "1m30s", "1w", "1us", "-1"] {
            assert_eq!(setting_ms(text), None, "{text}");
        }
    }
}
