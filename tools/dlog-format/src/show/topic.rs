//! Shows topics as tables and as JSON.

use crate::show::compaction::{self, CompactionJson};
use crate::show::to_value;
use crate::units;
use dlog_client::v1::{
    PartitionDescription, PartitionOffsets, Placement, TopicDescription, TopicSummary,
};
use dlog_core::inherited;
use serde::Serialize;
use serde_json::Value;
use std::collections::BTreeMap;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
#[schema(as = TopicSummary)]
pub struct TopicSummaryJson<'a> {
    name: &'a str,
    id: u64,
    partitions: u32,
    replicas: u32,
    bytes: u64,
    // The HTTP API always sends these two; `topic list` leaves them out.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(required, nullable = false)]
    without_leader: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(required, nullable = false)]
    under_replicated: Option<u32>,
    /// The number of records, with aborted ones and the markers of transactions; absent if unknown
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    records: Option<u64>,
    /// Records written in each interval of ten seconds
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    recent: Option<Vec<u64>>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Topic)]
pub struct TopicJson<'a> {
    name: &'a str,
    id: u64,
    config: SettingsJson,
    /// For each setting that has no effect, or is beyond a limit: what happens instead
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    config_notes: Option<SettingsJson>,
    /// The settings in `config` that aren't set, and so have their defaults; absent if unknown
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    config_defaults: Option<Vec<String>>,
    /// The settings in `config` whose values are the cluster's defaults for new topics
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    config_inherited: Option<Vec<&'a str>>,
    partitions: Vec<PartitionJson<'a>>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Settings)]
pub struct SettingsJson(pub BTreeMap<String, String>);

#[derive(Serialize, ToSchema)]
#[schema(as = Partition)]
pub struct PartitionJson<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    topic: Option<&'a str>,
    partition: u32,
    #[schema(required)]
    leader: Option<&'a str>,
    replicas: &'a [String],
    in_sync: &'a [String],
    log_start: u64,
    high_watermark: u64,
    term: u64,
    bytes: u64,
    /// With `retention.discard=new`: the bytes that count against `retention.bytes`
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    held_bytes: Option<u64>,
    /// null if the topic's `cleanup.policy` doesn't compact
    #[schema(required)]
    compaction: Option<CompactionJson>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Offsets)]
pub struct OffsetsJson {
    partition: u32,
    log_start: u64,
    high_watermark: u64,
    /// The first offset of the oldest open transaction; the high watermark if there is none
    last_stable: u64,
    #[schema(required)]
    at: Option<u64>,
}

/// An entry of `dlog offsets`. The HTTP API has the topic in the path instead.
#[derive(Serialize)]
struct TopicOffsetsJson<'a> {
    #[serde(flatten)]
    offsets: OffsetsJson,
    #[serde(skip_serializing_if = "Option::is_none")]
    topic: Option<&'a str>,
}

impl<'a> TopicSummaryJson<'a> {
    fn new(topic: &'a TopicSummary) -> Self {
        TopicSummaryJson {
            name: &topic.name,
            id: topic.id,
            partitions: topic.partitions,
            replicas: topic.replicas,
            bytes: topic.bytes,
            without_leader: None,
            under_replicated: None,
            records: None,
            recent: None,
        }
    }

    /// A row of the HTTP API's list.
    pub fn with_health(topic: &'a TopicSummary, recent: Option<Vec<u64>>) -> Self {
        TopicSummaryJson {
            without_leader: Some(topic.without_leader),
            under_replicated: Some(topic.under_replicated),
            records: topic.records,
            recent,
            ..TopicSummaryJson::new(topic)
        }
    }
}

impl<'a> TopicJson<'a> {
    pub fn new(topic: &'a TopicDescription) -> Self {
        let inherited = Vec::from_iter(
            topic
                .config
                .keys()
                .map(String::as_str)
                .filter(|key| inherited::has(&topic.config, key)),
        );
        TopicJson {
            name: &topic.name,
            id: topic.id,
            config: SettingsJson(topic.config.clone()),
            config_inherited: (!inherited.is_empty()).then_some(inherited),
            config_notes: (!topic.config_notes.is_empty())
                .then(|| SettingsJson(topic.config_notes.clone())),
            config_defaults: None,
            partitions: topic
                .partitions
                .iter()
                .map(|partition| PartitionJson::new(None, partition))
                .collect(),
        }
    }

    /// The HTTP API's description.
    pub fn with_defaults(topic: &'a TopicDescription) -> Self {
        let config_defaults = Some(topic.config_defaults.clone()).filter(|names| !names.is_empty());
        TopicJson { config_defaults, ..TopicJson::new(topic) }
    }
}

impl<'a> PartitionJson<'a> {
    fn new(topic: Option<&'a str>, partition: &'a PartitionDescription) -> Self {
        PartitionJson {
            topic,
            partition: partition.partition,
            leader: partition.leader.as_deref(),
            replicas: &partition.replicas,
            in_sync: &partition.in_sync,
            log_start: partition.log_start,
            high_watermark: partition.high_watermark,
            term: partition.term,
            bytes: partition.bytes,
            held_bytes: partition.held_bytes,
            compaction: partition.compaction.as_ref().map(CompactionJson::new),
        }
    }

    /// The partitions of these topics, each with its topic's name.
    pub fn list(topics: &'a [TopicDescription]) -> Vec<Self> {
        let of_topic = |topic: &'a TopicDescription| {
            topic
                .partitions
                .iter()
                .map(|partition| PartitionJson::new(Some(&topic.name), partition))
        };
        topics.iter().flat_map(of_topic).collect()
    }
}

impl OffsetsJson {
    pub fn new(offsets: &PartitionOffsets) -> Self {
        let PartitionOffsets {
            partition, log_start, high_watermark: last_stable, at_offset, ..
        } = *offsets;
        OffsetsJson {
            partition,
            log_start,
            high_watermark: high_watermark(offsets),
            last_stable,
            at: at_offset,
        }
    }
}

/// The true high watermark. The field of that name has the last stable offset, and nodes of version
/// 0.2 send only that.
pub fn high_watermark(offsets: &PartitionOffsets) -> u64 {
    offsets.high_watermark.max(offsets.uncommitted_end)
}

/// `topic list -o json`.
pub fn list_json(topics: &[TopicSummary]) -> Value {
    to_value(Vec::from_iter(topics.iter().map(TopicSummaryJson::new)))
}

/// The rows of `topic list`, under [`LIST_HEADINGS`].
pub fn list_rows(topics: &[TopicSummary]) -> Vec<Vec<String>> {
    let row = |t: &TopicSummary| {
        let bytes = units::show_bytes(t.bytes);
        vec![
            t.name.clone(),
            t.id.to_string(),
            t.partitions.to_string(),
            t.replicas.to_string(),
            bytes,
        ]
    };
    topics.iter().map(row).collect()
}

pub const LIST_HEADINGS: [&str; 5] = ["NAME", "ID", "PARTITIONS", "REPLICAS", "BYTES"];

/// `topic describe -o json`.
pub fn describe_json(topic: &TopicDescription) -> Value {
    to_value(TopicJson::new(topic))
}

/// Headings over [`partition_row`].
pub const PARTITION_HEADINGS: [&str; 8] =
    ["PARTITION", "LEADER", "REPLICAS", "IN_SYNC", "LOG_START", "HIGH_WATERMARK", "TERM", "BYTES"];

/// A row under [`PARTITION_HEADINGS`].
pub fn partition_row(p: &PartitionDescription) -> Vec<String> {
    vec![
        p.partition.to_string(),
        p.leader.clone().unwrap_or_else(|| "-".into()),
        p.replicas.join(","),
        p.in_sync.join(","),
        p.log_start.to_string(),
        p.high_watermark.to_string(),
        p.term.to_string(),
        units::show_bytes(p.bytes),
    ]
}

/// `topic describe` as text.
pub fn describe_text(topic: &TopicDescription) -> String {
    let mut text = format!("{}  id {}\n", topic.name, topic.id);
    for (key, value) in
        topic.config.iter().filter(|(key, _)| !inherited::SETTINGS.contains(&key.as_str()))
    {
        let note = topic.config_notes.get(key).map(String::as_str);
        let notes =
            inherited::has(&topic.config, key).then_some("inherited").into_iter().chain(note);
        let note = String::from_iter(notes.map(|note| format!("  ({note})")));
        text.push_str(&format!("  {key} = {}{note}\n", value.escape_debug()));
    }
    let rows: Vec<Vec<String>> = topic.partitions.iter().map(partition_row).collect();
    text.push_str(&crate::show::table::render(&PARTITION_HEADINGS, &rows));
    let compacted =
        topic.partitions.iter().filter_map(|one| Some((one.partition, one.compaction.clone()?)));
    let compacted = BTreeMap::from_iter(compacted);
    if !compacted.is_empty() {
        text.push_str(&format!("\n{}", compaction::text(&compacted)));
    }
    let held = held_rows(topic);
    if !held.is_empty() {
        text.push_str(&format!(
            "\n{}",
            crate::show::table::render(&["PARTITION", "HELD", "FULL"], &held)
        ));
    }
    text
}

/// How full the partitions of a topic with `retention.discard=new` are.
fn held_rows(topic: &TopicDescription) -> Vec<Vec<String>> {
    let row = |partition: &PartitionDescription| {
        let held = partition.held_bytes?;
        let percent = partition.held_percent?;
        Some(vec![partition.partition.to_string(), units::show_bytes(held), format!("{percent} %")])
    };
    topic.partitions.iter().filter_map(row).collect()
}

/// Describes where replicas are or would be.
pub fn placement_text(placements: &[Placement]) -> String {
    let rows: Vec<Vec<String>> =
        placements.iter().map(|p| vec![p.partition.to_string(), p.nodes.join(",")]).collect();
    crate::show::table::render(&["PARTITION", "REPLICAS"], &rows)
}

/// `partition list -o json`.
pub fn partitions_json(topics: &[TopicDescription]) -> Value {
    to_value(PartitionJson::list(topics))
}

/// An entry of `offsets -o json`. It names its topic only if there are `several`.
pub fn offsets_json(topic: &str, offsets: &PartitionOffsets, several: bool) -> Value {
    to_value(TopicOffsetsJson {
        offsets: OffsetsJson::new(offsets),
        topic: several.then_some(topic),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn topic() -> TopicDescription {
        TopicDescription {
            name: "t".into(),
            id: 4,
            config: [("b".to_string(), "2".to_string()), ("a".to_string(), "1".to_string())].into(),
            partitions: vec![PartitionDescription {
                partition: 0,
                leader: None,
                replicas: vec!["n1".into(), "n2".into()],
                in_sync: vec![],
                log_start: 1,
                high_watermark: 9,
                term: 3,
                bytes: 77,
                ..PartitionDescription::default()
            }],
            ..TopicDescription::default()
        }
    }

    #[test]
    fn the_keys_of_describe_are_the_contract() {
        assert_eq!(
            describe_json(&topic()).to_string(),
            "{\"name\":\"t\",\"id\":4,\"config\":{\"a\":\"1\",\"b\":\"2\"},\"partitions\":[{\"partition\":0,\"leader\":null,\"replicas\":[\"n1\",\"n2\"],\"in_sync\":[],\"log_start\":1,\"high_watermark\":9,\"term\":3,\"bytes\":77,\"compaction\":null}]}"
        );
        assert!(describe_text(&topic()).contains("\n0          -       n1,n2"));
        let mut compacted = topic();
        compacted.partitions[0].compaction = Some(Default::default());
        assert!(
            describe_text(&compacted).contains("COMPACTED_TO")
                && !describe_text(&topic()).contains("COMPACTED_TO")
        );
    }

    #[test]
    fn a_setting_without_effect_says_so() {
        let config_notes = [("a".to_string(), "no effect: why".to_string())].into();
        let topic = TopicDescription { config_notes, ..topic() };
        assert!(describe_text(&topic).contains("\n  a = 1  (no effect: why)\n  b = 2\n"));
        assert_eq!(describe_json(&topic)["config_notes"].to_string(), "{\"a\":\"no effect: why\"}");
    }

    #[test]
    fn the_keys_of_list_are_the_contract() {
        let topics = [TopicSummary {
            name: "t".into(),
            id: 4,
            partitions: 6,
            replicas: 3,
            bytes: 9,
            ..TopicSummary::default()
        }];
        assert_eq!(
            list_json(&topics).to_string(),
            "[{\"name\":\"t\",\"id\":4,\"partitions\":6,\"replicas\":3,\"bytes\":9}]"
        );
        assert_eq!(list_rows(&topics)[0].len(), LIST_HEADINGS.len());
        assert_eq!(list_json(&[]).to_string(), "[]");
    }
}
