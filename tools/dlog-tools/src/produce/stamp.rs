//! Parses a record's timestamp from a line of JSON: RFC 3339, or a number in some unit since 1970.

use dlog_format::records::envelope::UNIT_FLAG;
use dlog_format::records::pick::{Pointer, unquote};
use dlog_format::records::time::Unit;
use dlog_format::units;

/// Where the timestamp is in a line.
#[derive(Clone, Debug)]
pub struct Stamp {
    pub pointer: Pointer,
    /// The unit of numbers; none: milliseconds, and only what is plausible.
    pub unit: Option<Unit>,
}

impl Stamp {
    /// Converts the JSON value at the pointer to milliseconds since the epoch.
    pub fn ms(&self, found: Option<&str>) -> Result<i64, String> {
        let pointer = &self.pointer;
        let json =
            found.ok_or_else(|| format!("{pointer} is absent; each line needs a time there"))?;
        match json.as_bytes()[0] {
            b'"' => {
                let text = unquote(json)?;
                if text.parse::<f64>().is_ok() {
                    return self.number(&text);
                }
                units::timestamp_ms(&text).map_err(|error| format!("{pointer}: {error}"))
            }
            b'-' | b'0'..=b'9' => self.number(json),
            _ => Err(format!(
                "{pointer} is {json}; a timestamp must be an RFC 3339 string or a number since 1970"
            )),
        }
    }

    fn number(&self, number: &str) -> Result<i64, String> {
        let pointer = &self.pointer;
        let bad = || format!("{pointer} is {number}, which is not a valid time since 1970");
        if let Some(unit) = self.unit {
            return unit.ms(number).ok_or_else(bad);
        }
        let not_ms = format_args!(
            "{pointer} is {number}, which is not a time in milliseconds between 1990 and 2100"
        );
        match Unit::guess(number) {
            Some(Unit::Ms) => Unit::Ms.ms(number).ok_or_else(bad),
            Some(unit) => Err(format!("{not_ms}; {}", unit.advice(number, UNIT_FLAG))),
            None => Err(format!(
                "{not_ms}; if the value is correct, specify its unit with --timestamp-unit"
            )),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ms(unit: Option<Unit>, json: &str) -> Result<i64, String> {
        let stamp = Stamp { pointer: Pointer::new("/t").expect("a pointer"), unit };
        stamp.ms(Some(json))
    }

    #[test]
    fn a_number_without_a_unit_is_a_plausible_time_in_milliseconds() {
        assert_eq!(ms(None, "1709618828123"), Ok(1_709_618_828_123));
        assert_eq!(ms(None, r#""1709618828123""#), Ok(1_709_618_828_123));
        for (number, words, flag) in [
            ("1709618828", "looks like seconds (2024-03-05T06:07:08Z)", "--timestamp-unit s"),
            ("1709618828.5", "looks like seconds", "--timestamp-unit s"),
            ("1709618828123456", "microseconds", "--timestamp-unit us"),
            ("1709618828123456789", "nanoseconds", "--timestamp-unit ns"),
            ("77", "not a time in milliseconds between 1990 and 2100", "--timestamp-unit"),
        ] {
            let error = ms(None, number).expect_err(number);
            assert!(
                error.contains(words) && error.contains(flag) && error.contains(number),
                "{error}"
            );
        }
    }

    #[test]
    fn a_number_with_its_unit() {
        for (unit, number, expected) in [
            (Unit::S, "1709618828", 1_709_618_828_000),
            (Unit::S, "1709618828.123", 1_709_618_828_123),
            (Unit::Ms, "77", 77),
            (Unit::Us, "1709618828123456", 1_709_618_828_123),
            (Unit::Ns, "1709618828123456789", 1_709_618_828_123),
        ] {
            assert_eq!(ms(Some(unit), number), Ok(expected), "{number}");
        }
        for bad in ["-1", "9e99", "9223372036854775807", "null", "true", r#""noon""#] {
            assert!(ms(Some(Unit::S), bad).is_err(), "{bad}");
        }
        assert_eq!(ms(Some(Unit::S), r#""1970-01-01T00:00:01Z""#), Ok(1000), "text has no unit");
    }
}
