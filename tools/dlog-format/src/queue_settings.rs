//! A queue's settings as flags, in files and in JSON. All of them follow from the table in
//! [`dlog_core::queue::settings`].

mod flags;
mod json;

pub use json::{NewSettingsJson, SettingsJson};

use crate::records::range::From;
use crate::units;
use dlog_client::queue::QueueDescription;
use dlog_core::TimestampMs;
use dlog_core::queue::settings::{self, COMMITTED, Setting, TABLE, UNCOMMITTED, Values};
use dlog_core::queue::{Begin, Settings};
use std::collections::BTreeMap;
use std::time::Duration;

/// The values of the isolation, as users write them and as they are stored.
const ISOLATIONS: [(&str, &str); 2] = [("committed", COMMITTED), ("uncommitted", UNCOMMITTED)];

/// Some settings of a queue, as the cluster stores them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredSettings(pub BTreeMap<String, String>);

/// The settings that have a key, each with it.
pub fn keyed() -> impl Iterator<Item = (&'static str, &'static Setting)> {
    TABLE.iter().filter_map(|setting| Some((setting.key?, setting)))
}

impl StoredSettings {
    /// The value in effect of each setting that has a key.
    pub fn in_effect(queue: &QueueDescription) -> StoredSettings {
        let mut all = StoredSettings::default();
        for (_, setting) in keyed() {
            let text = setting.value_in(&queue.own_settings);
            // Kafka's clients may have written `TRUE` or `+5`.
            let plain = match (&setting.values, text.parse::<u32>()) {
                (Values::Switch, _) => text.to_lowercase(),
                (Values::Millis(..) | Values::Count(..), Ok(number)) => number.to_string(),
                _ => text.to_owned(),
            };
            all.set(setting.name, plain);
        }
        all.set(settings::DELAY_MAX, queue.delay_max.as_millis().to_string());
        all
    }

    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str)
    }

    pub fn set(&mut self, name: &str, text: String) {
        self.0.insert(name.to_owned(), text);
    }

    /// Sets where the queue begins in the topics that it gains, as
    /// [`beginning`](crate::records::range::beginning) has read it.
    pub fn begin_at(&mut self, from: From) {
        let begin = match from {
            From::Earliest => Begin::Earliest,
            From::Latest => Begin::Latest,
            From::At(time) => Begin::At(TimestampMs(time)),
            From::Offset(_) | From::Last(_) => unreachable!("no queue begins at {from:?}"),
        };
        self.set(settings::FROM, begin.text());
    }

    /// The limit on delays, if it is among them.
    pub fn delay_max(&self) -> Option<Duration> {
        self.get(settings::DELAY_MAX)?.parse().ok().map(Duration::from_millis)
    }

    /// Checks the ranges, as the cluster will.
    ///
    /// # Errors
    /// What is allowed.
    pub fn check(&self) -> Result<(), String> {
        Settings::parse(&self.0).map(drop)
    }
}

/// Converts a value of a flag or a file to the text that is stored.
///
/// # Errors
/// How to write it.
pub fn parse(setting: &Setting, text: &str) -> Result<String, String> {
    match setting.values {
        Values::Millis(..) => units::duration(text).map(|time| time.as_millis().to_string()),
        // The range is checked later, for every number that somebody may type.
        Values::Count(..) | Values::Interval => text
            .parse::<i128>()
            .map(|count| count.to_string())
            .map_err(|_| format!("{text:?} is not a whole number")),
        Values::Switch => units::switch(text).map(|is_on| is_on.to_string()),
        Values::Isolation => ISOLATIONS
            .into_iter()
            .find(|(word, _)| *word == text)
            .map(|(_, stored)| stored.to_owned())
            .ok_or_else(|| "write committed or uncommitted".to_owned()),
        Values::Topic | Values::Begin => Ok(text.trim().to_owned()),
    }
}

/// The reverse of [`parse`], without rounding.
pub fn show(setting: &Setting, stored: &str) -> String {
    match (&setting.values, stored.parse::<u64>()) {
        (Values::Millis(..), Ok(millis)) if millis % 1000 == 0 => format!("{}s", millis / 1000),
        (Values::Millis(..), _) => format!("{stored}ms"),
        (Values::Isolation, _) => stored.trim_start_matches("read_").to_owned(),
        _ => stored.to_owned(),
    }
}
