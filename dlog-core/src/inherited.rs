//! The two topic settings by which a topic remembers the cluster's defaults. As settings, they go
//! wherever the others go: into descriptions, backups and mirrors.

use std::collections::{BTreeMap, BTreeSet};

/// The defaults when the topic was created, like `max.batch.bytes=5000000;retention.ms=60000`.
pub const VALUES: &str = "inherited.values";
/// The names of those that it uses, with commas.
pub const KEYS: &str = "inherited.keys";
pub const SETTINGS: [&str; 2] = [VALUES, KEYS];
/// The value of both if there are none.
pub const NONE: &str = "none";
/// The value that gives a setting its inherited one again.
pub const INHERIT: &str = "inherit";

/// The pairs in a value of [`VALUES`].
pub fn values(text: &str) -> BTreeMap<&str, &str> {
    text.split(';').filter_map(|pair| pair.split_once('=')).collect()
}

/// The names in a value of [`KEYS`].
pub fn keys(text: &str) -> BTreeSet<&str> {
    text.split(',').filter(|name| ![NONE, ""].contains(name)).collect()
}

/// A value of [`VALUES`]; empty without pairs.
pub fn values_text(values: &BTreeMap<&str, &str>) -> String {
    Vec::from_iter(values.iter().map(|(name, value)| format!("{name}={value}"))).join(";")
}

/// A value of [`KEYS`]; empty without names.
pub fn keys_text(keys: &BTreeSet<&str>) -> String {
    Vec::from_iter(keys.iter().copied()).join(",")
}

/// Whether a topic with these settings has this one from the cluster.
pub fn has(config: &BTreeMap<String, String>, name: &str) -> bool {
    let text = |key: &str| config.get(key).map_or("", String::as_str);
    keys(text(KEYS)).contains(name) && values(text(VALUES)).get(name) == Some(&text(name))
}
