//! Translates a broker's settings into dlog's defaults for new topics.

use crate::kafka::kafka_value;
use crate::verdict::{Finding, Severity};
use dlog_format::defaults_command;
use dlog_replication::TopicSettings;
use dlog_replication::command::SetTopicDefaults;
use dlog_replication::settings::Setting;
use std::collections::BTreeMap;

/// What decides which records a topic takes and keeps. Of the three units of retention, Kafka uses
/// the last that has a value.
const KEYS: [&str; 14] = [
    "num.partitions",
    "default.replication.factor",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "log.retention.bytes",
    "log.cleanup.policy",
    "log.cleaner.delete.retention.ms",
    "log.cleaner.min.compaction.lag.ms",
    "log.cleaner.max.compaction.lag.ms",
    "log.cleaner.min.cleanable.ratio",
    "log.message.timestamp.type",
    "message.max.bytes",
    "compression.type",
];

/// The command, unless dlog's own defaults do the same, and a warning for each value that it leaves
/// out.
pub fn translate(broker: &BTreeMap<String, String>) -> (Option<String>, Vec<Finding>) {
    let mut config = BTreeMap::new();
    let mut findings = Vec::new();
    for (key, value) in
        KEYS.into_iter().filter_map(|key| Some((key, kafka_value(key, broker.get(key)?))))
    {
        let value =
            Setting::of_broker(key).and_then(|it| it.values.parse_kafka(&value)).unwrap_or(value);
        let set = match SetTopicDefaults::requested(&[(key.to_owned(), value.clone())].into()) {
            Ok(set) => set,
            Err(error) => {
                let detail =
                    format!("dlog can't have the source's default for new topics: {error}");
                let next = "choose another value with `dlog cluster defaults`";
                findings.push(Finding::new("default_refused", Severity::Warning, detail, next));
                continue;
            }
        };
        // Kafka's default of one replica must not replace dlog's three.
        for (name, count, own) in [("partitions", set.partitions, 1), ("replicas", set.replicas, 3)]
        {
            if count > Some(own) {
                config.insert(name.to_owned(), value.clone());
            }
        }
        for (setting, value) in set.settings.all_own() {
            if value == TopicSettings::default().value(setting) {
                config.remove(setting.name);
            } else {
                config.insert(setting.name.to_owned(), value);
            }
        }
    }
    ((!config.is_empty()).then(|| defaults_command(&config)), findings)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(pairs: &[(&str, &str)]) -> (Option<String>, Vec<Finding>) {
        translate(&pairs.iter().map(|(key, it)| (key.to_string(), it.to_string())).collect())
    }

    #[test]
    fn the_command_has_only_what_dlog_takes() {
        let huge = "18446744073709551615";
        let (command, findings) = translated(&[
            ("log.retention.bytes", huge),
            ("log.cleaner.delete.retention.ms", "-1"),
            ("log.message.timestamp.type", "Sometimes"),
        ]);
        assert_eq!(
            command,
            Some(format!("dlog cluster defaults --config delete.retention.ms={}", i64::MAX))
        );
        assert_eq!(
            Vec::from_iter(findings.iter().map(|finding| finding.code)),
            ["default_refused"]
        );
    }

    #[test]
    fn the_finest_unit_counts_and_no_replica_is_lost() {
        let of = |pairs: &[(&str, &str)]| translated(pairs).0;
        let (week, one_replica) =
            (("log.retention.hours", "168"), ("default.replication.factor", "1"));
        assert_eq!(
            of(&[week, one_replica]).as_deref(),
            Some("dlog cluster defaults --config retention.ms=604800000")
        );
        assert_eq!(
            of(&[week, ("log.retention.ms", "-1"), ("log.message.timestamp.type", "CreateTime")]),
            None
        );
        assert_eq!(of(&[("compression.type", "producer")]), None);
        assert!(
            of(&[("compression.type", "zstd")])
                .is_some_and(|line| line.ends_with("compression.type=zstd"))
        );
    }
}
