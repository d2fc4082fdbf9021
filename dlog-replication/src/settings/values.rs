//! The kinds of values that settings have, in dlog's spelling and in Kafka's.
//!
//! Parsing gives one normal text for each value, so that `0.50` equals `0.5`. That text is stored,
//! and must stay as it is in later versions.

use dlog_core::limits::NODE_NAME_BYTES_MAX;
use dlog_core::units::{setting_bytes, setting_ms};
use std::collections::BTreeSet;

/// dlog's word for no limit.
pub(super) const UNLIMITED: &str = "unlimited";
/// dlog's word for an empty list, since an empty value restores the default.
pub(crate) const EMPTY_LIST: &str = "none";
/// The longest value. Kafka has the same limit.
const VALUE_BYTES_MAX: usize = i16::MAX as usize;

/// The values of a setting, with its default.
#[derive(Clone, Copy, Debug)]
pub enum Values {
    Number(Number),
    /// From 0 to 1.
    Ratio(&'static str),
    Switch(bool),
    /// One of these words, each as dlog and as Kafka spell it. The first is the default.
    Word(&'static [(&'static str, &'static str)]),
    /// A list of `compact` and `delete`; `delete` by default.
    Policy,
    /// `*`, or a list of `PARTITION:NODE`; empty by default.
    Replicas,
    /// A list of racks; empty by default.
    Racks,
    /// Any text.
    Text(&'static str),
}

/// The values of an integer setting.
#[derive(Clone, Copy, Debug)]
pub struct Number {
    pub(super) unit: Unit,
    /// The least and the greatest value that is accepted.
    pub(super) range: (i64, i64),
    /// The least and the greatest value in effect. Others act as the nearer one.
    pub(super) limits: (i64, i64),
    /// Kafka's number for no limit, if the setting can have none.
    pub(super) unlimited: Option<i64>,
    pub(super) default: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Unit {
    Bytes,
    Milliseconds,
    None,
}

impl Number {
    /// Whether Kafka keeps it in 32 bits.
    pub fn is_narrow(&self) -> bool {
        self.range.1 <= i64::from(i32::MAX)
    }

    fn text(&self, number: i64) -> String {
        if self.unlimited == Some(number) { UNLIMITED.to_owned() } else { number.to_string() }
    }

    fn checked(&self, number: i64) -> Option<String> {
        (self.range.0..=self.range.1).contains(&number).then(|| self.text(number))
    }

    fn parse(&self, text: &str) -> Option<String> {
        if self.unlimited.is_some() && matches!(text, UNLIMITED | "-1") {
            return Some(UNLIMITED.to_owned());
        }
        let with_unit = match self.unit {
            Unit::Bytes => setting_bytes(text),
            Unit::Milliseconds => setting_ms(text),
            Unit::None => None,
        };
        self.checked(with_unit.map_or_else(|| text.parse().ok(), |number| number.try_into().ok())?)
    }

    fn allowed(&self) -> String {
        let (kind, bare, units): (_, _, &[(i64, &str)]) = match self.unit {
            Unit::Bytes => (
                "a size",
                "",
                &[(1 << 50, "PiB"), (1 << 30, "GiB"), (1 << 20, "MiB"), (1 << 10, "KiB")],
            ),
            Unit::Milliseconds => (
                "a time",
                " (a whole number with ms, s, m, h or d, such as 7d)",
                &[(86_400_000, "d"), (1, "ms")],
            ),
            Unit::None => ("an integer", "", &[]),
        };
        let show =
            |number: i64| match units.iter().find(|(size, _)| number > 0 && number % size == 0) {
                Some((size, unit)) => format!("{}{unit}", number / size),
                None => number.to_string(),
            };
        let least = if self.unlimited.is_some() { self.range.0.max(0) } else { self.range.0 };
        let to = if self.range.1 == i64::MAX {
            String::new()
        } else {
            format!(" to {}", show(self.range.1))
        };
        let or = if self.unlimited.is_some() { ", or unlimited" } else { "" };
        let limits = if self.limits == self.range {
            String::new()
        } else {
            format!("; it takes effect from {} to {}", show(self.limits.0), show(self.limits.1))
        };
        format!("{kind} from {}{to}{bare}{or}{limits}", show(least))
    }
}

impl Values {
    /// The normal text of a value in dlog's spelling or in Kafka's; `None` if it isn't allowed.
    pub(super) fn parse(&self, text: &str) -> Option<String> {
        match (self, text.trim()) {
            (_, "") => None,
            (Values::Number(number), text) => number.parse(text),
            (Values::Policy | Values::Replicas | Values::Racks, EMPTY_LIST) => {
                Some(EMPTY_LIST.to_owned())
            }
            (Values::Word(words), text) if words.iter().any(|(ours, _)| *ours == text) => {
                Some(text.to_owned())
            }
            (_, text) => self.parse_kafka(text),
        }
    }

    /// The normal text of a value in Kafka's spelling, which has no units and none of dlog's words.
    pub fn parse_kafka(&self, text: &str) -> Option<String> {
        let text = Some(text.trim()).filter(|text| text.len() <= VALUE_BYTES_MAX)?;
        match self {
            Values::Number(number) => number.checked(text.parse().ok()?),
            Values::Ratio(_) => {
                text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio)).map(ratio_text)
            }
            Values::Switch(_) => {
                Some(text.to_ascii_lowercase()).filter(|text| text == "true" || text == "false")
            }
            Values::Word(words) => {
                words.iter().find(|(_, kafka)| *kafka == text).map(|(ours, _)| (*ours).to_owned())
            }
            Values::Policy => list(text, |word| matches!(word, "compact" | "delete")),
            Values::Replicas if text == "*" => Some(text.to_owned()),
            Values::Replicas => {
                let is_number =
                    |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
                list(text, |pair| {
                    pair.split_once(':')
                        .is_some_and(|(left, right)| is_number(left) && is_number(right))
                })
            }
            Values::Racks => list(text, is_rack).filter(|racks| racks != "default"),
            // The other two texts restore the default in dlog's own protocol.
            Values::Text(_) => (!matches!(text, "" | "default")).then(|| text.to_owned()),
        }
    }

    /// Kafka's spelling of a normal text.
    pub fn to_kafka(&self, value: &str) -> String {
        match (self, value) {
            (Values::Number(Number { unlimited: Some(number), .. }), UNLIMITED) => {
                number.to_string()
            }
            (Values::Policy | Values::Replicas | Values::Racks, EMPTY_LIST) => String::new(),
            (Values::Word(words), _) => words
                .iter()
                .find(|(ours, _)| *ours == value)
                .map_or(value, |(_, kafka)| kafka)
                .to_owned(),
            _ => value.to_owned(),
        }
    }

    /// The normal text of the default.
    pub fn default_text(&self) -> String {
        match self {
            Values::Number(number) => number.text(number.default),
            Values::Ratio(default) | Values::Text(default) => (*default).to_owned(),
            Values::Switch(default) => default.to_string(),
            Values::Word(words) => words[0].0.to_owned(),
            Values::Policy => "delete".to_owned(),
            Values::Replicas | Values::Racks => EMPTY_LIST.to_owned(),
        }
    }

    /// The value in effect, if a normal text is beyond a limit of dlog.
    pub(super) fn beyond_limit(&self, value: &str) -> Option<String> {
        let Values::Number(Number { limits, unlimited, .. }) = self else { return None };
        let given: i64 = value.parse().ok()?;
        if unlimited.is_some() && (given < 0 || given == i64::MAX) {
            return Some(UNLIMITED.to_owned());
        }
        Some(given.clamp(limits.0, limits.1))
            .filter(|limit| *limit != given)
            .map(|limit| limit.to_string())
    }

    /// What [`parse`](Self::parse) allows, in words.
    pub(super) fn allowed(&self) -> String {
        match self {
            Values::Number(number) => number.allowed(),
            Values::Word(words) => Vec::from_iter(words.iter().map(|(ours, _)| *ours)).join(" or "),
            Values::Policy => "delete, compact, compact,delete or none".to_owned(),
            _ => self.allowed_in_kafka(),
        }
    }

    /// What [`parse_kafka`](Self::parse_kafka) allows, in words.
    pub fn allowed_in_kafka(&self) -> String {
        match self {
            Values::Number(Number { range: (i64::MIN, _), .. }) => "an integer".to_owned(),
            Values::Number(Number { range: (least, i64::MAX), .. }) => {
                format!("an integer from {least}")
            }
            Values::Number(Number { range: (least, most), .. }) => {
                format!("an integer from {least} to {most}")
            }
            Values::Ratio(_) => "a number from 0 to 1".to_owned(),
            Values::Switch(_) => "true or false".to_owned(),
            Values::Word(words) => {
                Vec::from_iter(words.iter().map(|(_, kafka)| *kafka)).join(" or ")
            }
            Values::Policy => "a list of compact and delete".to_owned(),
            Values::Replicas => {
                format!("* or a list of PARTITION:NODE, of at most {VALUE_BYTES_MAX} bytes")
            }
            Values::Racks => "a list of racks such as a,b, or none".to_owned(),
            Values::Text(default) => format!("a text such as {default}"),
        }
    }
}

fn is_rack(name: &str) -> bool {
    (1..=NODE_NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
}

/// A list in its order, without spaces and repeats.
fn list(text: &str, is_element: impl Fn(&str) -> bool) -> Option<String> {
    if text.is_empty() {
        return Some(EMPTY_LIST.to_owned());
    }
    let mut seen = BTreeSet::new();
    let elements =
        Vec::from_iter(text.split(',').map(str::trim).filter(|element| seen.insert(*element)));
    elements.iter().all(|element| is_element(element)).then(|| elements.join(","))
}

/// Writes a ratio as Java does, since tools compare what they read from Kafka as text.
fn ratio_text(ratio: f64) -> String {
    if ratio == 0.0 || ratio >= 0.001 {
        return format!("{:?}", ratio.abs());
    }
    let text = format!("{ratio:E}");
    if text.contains('.') { text } else { text.replace('E', ".0E") }
}
