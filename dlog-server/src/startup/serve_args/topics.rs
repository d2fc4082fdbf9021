//! The settings of a node that concern topics.

use dlog_core::TopicName;
use dlog_core::limits::PARTITIONS_PER_TOPIC_MAX;
use dlog_format::units;
use dlog_replication::command::SetTopicDefaults;
use std::collections::BTreeMap;

/// Parses `--create-topics`. 0 stands for the default number of partitions.
pub fn parse_declared(list: &str) -> Result<BTreeMap<TopicName, u32>, String> {
    let mut topics = BTreeMap::new();
    for part in list.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        let (name, partitions) =
            match part.split_once(':').map(|(name, count)| (name, count.parse())) {
                None => (part, 0),
                Some((name, Ok(count @ 1..=PARTITIONS_PER_TOPIC_MAX))) => (name, count),
                Some(_) => {
                    return Err(format!(
                        "{part:?} must be NAME or NAME:PARTITIONS, with 1 to \
                         {PARTITIONS_PER_TOPIC_MAX} partitions"
                    ));
                }
            };
        let name = TopicName::new(name).map_err(|error| error.to_string())?;
        if name.is_reserved() {
            return Err(format!("the name {name} is dlog's own; choose another"));
        }
        if topics.insert(name.clone(), partitions).is_some() {
            return Err(format!("the topic {name} is given twice"));
        }
    }
    Ok(topics)
}

/// Parses `--topic-defaults`.
pub fn parse_defaults(list: &str) -> Result<SetTopicDefaults, String> {
    let mut pairs: Vec<(&str, String)> = Vec::new();
    for part in list.split(',').map(str::trim).filter(|part| !part.is_empty()) {
        match (part.split_once('='), pairs.last_mut()) {
            (Some((key, value)), _) => pairs.push((key.trim(), value.trim().to_owned())),
            // A value may be a list too, as in `cleanup.policy=compact,delete`.
            (None, Some((_, value))) => *value += &format!(",{part}"),
            (None, None) => {
                return Err(format!("{part:?} must be KEY=VALUE, like retention.ms=7d"));
            }
        }
    }
    let mut config = BTreeMap::new();
    for (key, value) in pairs {
        if config.insert(key.to_owned(), units::setting(key, &value)).is_some() {
            return Err(format!("{key} is given twice"));
        }
    }
    SetTopicDefaults::requested(&config).map_err(|error| error.to_string())
}
