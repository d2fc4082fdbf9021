//! [`Settings`]: what `SET` changes in a session, and `SHOW` prints.

use super::catalog::SCHEMAS;
use super::{PUBLIC, script};
use crate::error::{Kind, Result};
use crate::records::times::Zone;
use datafusion::sql::sqlparser::tokenizer::Token;
use dlog_format::units::show_duration;
use std::collections::BTreeMap;
use std::time::Duration;

/// The version of PostgreSQL that the server reports.
pub const VERSION: &str = "15.0";
pub const TIME_ZONE: &str = "timezone";

/// These have one value here.
const FIXED: [(&str, &str); 17] = [
    ("server_version", VERSION),
    ("server_version_num", "150000"),
    ("server_encoding", "UTF8"),
    ("client_encoding", "UTF8"),
    ("datestyle", "ISO, MDY"),
    ("intervalstyle", "postgres"),
    ("bytea_output", "hex"),
    ("integer_datetimes", "on"),
    ("standard_conforming_strings", "on"),
    ("is_superuser", "off"),
    ("in_hot_standby", "off"),
    ("transaction_isolation", "read committed"),
    ("transaction_read_only", "on"),
    ("default_table_access_method", "heap"),
    ("max_identifier_length", "255"),
    ("max_index_keys", "32"),
    ("lc_collate", "C"),
];
/// These change no answer, and are only remembered.
const HARMLESS: [(&str, &str); 8] = [
    ("application_name", ""),
    ("client_min_messages", "notice"),
    ("default_transaction_read_only", "on"),
    ("extra_float_digits", "1"),
    ("jit", "off"),
    ("lock_timeout", "0"),
    ("row_security", "on"),
    ("work_mem", "4MB"),
];
const DEFAULTS: [(&str, &str); 3] =
    [(TIME_ZONE, "UTC"), ("search_path", PUBLIC), ("statement_timeout", "0")];

#[derive(Clone, Debug, Default)]
pub struct Settings {
    pub zone: Zone,
    pub timeout: Option<Duration>,
    /// The names of the open cursors.
    pub cursors: Vec<String>,
    /// As they were set, by their names in lower case.
    texts: BTreeMap<String, String>,
}

/// A `SET` or a `RESET`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub name: String,
    /// `None` is the value at the start of the session.
    pub value: Option<String>,
    /// Whether it ends with the transaction.
    pub is_local: bool,
}

impl Change {
    pub fn parse(sql: &str) -> Option<Change> {
        let text = |token: &Token| match token {
            Token::SingleQuotedString(text) => text.clone(),
            Token::Word(word) if word.quote_style.is_some() => word.value.clone(),
            other => other.to_string().to_lowercase(),
        };
        let texts = Vec::from_iter(script::tokens(sql).iter().map(text));
        let words = Vec::from_iter(texts.iter().map(String::as_str));
        let (verb, rest) =
            words.split_first().filter(|(verb, _)| ["set", "reset"].contains(*verb))?;
        let is_local = rest.first() == Some(&"local");
        let (name, value) =
            match rest.strip_prefix(&["session"]).or(rest.strip_prefix(&["local"])).unwrap_or(rest)
            {
                // This offset counts east of Greenwich, and one in a name west.
                ["time", "zone", "interval", offset, ..] if offset.starts_with('-') => {
                    (TIME_ZONE, offset.replace('-', "+"))
                }
                ["time", "zone", "interval", offset, ..] => {
                    (TIME_ZONE, format!("-{}", offset.trim_start_matches('+')))
                }
                ["time", "zone", "local"] => (TIME_ZONE, "default".to_owned()),
                ["time", "zone", value @ ..] => (TIME_ZONE, value.concat()),
                ["schema", value] => ("search_path", (*value).to_owned()),
                ["names", value] => ("client_encoding", (*value).to_owned()),
                [name, "=" | "to", value @ ..] => (*name, value.concat()),
                [name, value @ ..] => (*name, value.join(" ")),
                [] => return None,
            };
        let value = Some(value).filter(|value| *verb == "set" && value != "default");
        Some(Change { name: name.to_lowercase(), value, is_local })
    }
}

impl Settings {
    pub fn all(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let defaults = DEFAULTS.into_iter().chain(HARMLESS).chain(FIXED);
        defaults.map(|(name, default)| (name, self.texts.get(name).map_or(default, String::as_str)))
    }

    pub fn get(&self, name: &str) -> Result<&str> {
        let found = self.all().find(|(known, _)| known.eq_ignore_ascii_case(name));
        Ok(found.ok_or_else(|| Kind::Unsupported.error(format!("there is no setting {name}")))?.1)
    }

    pub fn is_harmless(name: &str) -> bool {
        HARMLESS.iter().any(|(known, _)| known.eq_ignore_ascii_case(name))
    }

    /// The schema of names without one. Each has all topics, so only the first of the path counts.
    pub fn schema(&self) -> Option<&'static str> {
        let mut path = self.get("search_path").unwrap_or_default().split(',');
        path.find_map(|name| {
            SCHEMAS.into_iter().find(|known| *known == name.trim().trim_matches('"'))
        })
    }

    /// Returns `false` if the change can have no effect here.
    pub fn apply(
        &mut self,
        Change { name, value, .. }: &Change,
        initial: &Settings,
    ) -> Result<bool> {
        if name == "all" && value.is_none() {
            self.clone_from(initial);
            return Ok(true);
        }
        let Ok(first) = initial.get(name) else { return Ok(value.is_none()) };
        let mut value = value.as_deref().unwrap_or(first).to_owned();
        match name.as_str() {
            TIME_ZONE => {
                let hours = value
                    .parse::<f64>()
                    .ok()
                    .and_then(|hours| Zone::fixed((hours * 3_600.0) as i64));
                self.zone = hours.map_or_else(|| Zone::parse(&value), Ok)?;
                // Clients read this name by PostgreSQL's rules, and Arrow's offsets have the other
                // sign.
                if !self.zone.name.starts_with(['+', '-']) {
                    value = self.zone.name.to_string();
                }
            }
            "statement_timeout" => {
                self.timeout = Some(timeout(&value)?).filter(|time| !time.is_zero())
            }
            "search_path" => {}
            _ if Settings::is_harmless(name) => {}
            _ => {
                let letters =
                    |text: &str| text.to_lowercase().replace(|c: char| !c.is_alphanumeric(), "");
                return Ok(
                    letters(first).starts_with(&letters(&value)) || letters(&value) == "unicode"
                );
            }
        }
        self.texts.insert(name.clone(), value);
        Ok(true)
    }

    /// When a statement that begins now must end.
    pub fn deadline(&self) -> Deadline {
        Deadline(self.timeout.map(|timeout| (tokio::time::Instant::now() + timeout, timeout)))
    }
}

fn timeout(text: &str) -> Result<Duration> {
    let number = text.trim_end_matches(char::is_alphabetic);
    let units = [
        ("", 1e-3),
        ("us", 1e-6),
        ("ms", 1e-3),
        ("s", 1.0),
        ("min", 60.0),
        ("h", 3_600.0),
        ("d", 86_400.0),
    ];
    let unit = units.into_iter().find(|(unit, _)| *unit == &text[number.len()..]);
    let seconds =
        unit.zip(number.trim().parse::<f64>().ok()).map(|((_, seconds), count)| seconds * count);
    let time = seconds
        .filter(|seconds| *seconds < 1e9)
        .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok());
    time.ok_or_else(|| {
        Kind::Data.error(format!("statement_timeout can't be {text:?}; write it like '30s'"))
    })
}

#[derive(Clone, Copy, Default)]
pub struct Deadline(Option<(tokio::time::Instant, Duration)>);

impl Deadline {
    pub async fn limit<T>(self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let Some((end, timeout)) = self.0 else { return work.await };
        let late = || {
            Kind::Timeout.error(format!(
                "canceling statement due to statement timeout of {}",
                show_duration(timeout)
            ))
        };
        // Work that is always ready would never be stopped by the timer alone.
        if end < tokio::time::Instant::now() {
            return Err(late());
        }
        tokio::time::timeout_at(end, work).await.map_err(|_| late())?
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(sql: &str) -> Result<(bool, Settings)> {
        let mut settings = Settings::default();
        Ok((settings.apply(&Change::parse(sql).expect(sql), &Settings::default())?, settings))
    }

    #[test]
    fn each_form_of_a_zone_has_the_sign_of_postgresql() {
        for (sql, hours) in [
            ("SET TIME ZONE 'asia/tokyo'", 9),
            ("set session timezone to -3", -3),
            ("set TimeZone = 'GMT-09:00'", 9),
            ("set local time zone interval '-08:00' hour to minute", -8),
            ("reset time zone", 0),
        ] {
            assert_eq!(set(sql).expect(sql).1.zone.offset(0), hours * 3_600, "{sql}");
        }
    }

    #[test]
    fn a_setting_is_applied_or_refused_or_said_to_have_no_effect() {
        assert_eq!(
            set("set statement_timeout = '2min'").expect("valid").1.timeout,
            Some(Duration::from_secs(120))
        );
        assert_eq!(
            set("set search_path to \"$user\", raw, public").expect("valid").1.schema(),
            Some("raw")
        );
        for (sql, has_effect) in [
            ("set datestyle to iso", true),
            ("set datestyle = german", false),
            ("set role x", false),
        ] {
            assert_eq!(set(sql).expect(sql).0, has_effect, "{sql}");
        }
        assert!(
            set("set timezone = 'Mars'").is_err() && set("set statement_timeout = -1").is_err()
        );
    }
}
