//! Translates topic settings between Kafka's names and values and dlog's.

use dlog_node::api::NodeContext;
use dlog_replication::TopicSettings;
use dlog_replication::catalogue::{REPLICAS_DEFAULT, TopicInfo};

/// Kafka's resource type for a topic.
pub const TOPIC: i8 = 2;
/// Kafka's resource type for a broker, which is a node here.
pub const NODE: i8 = 4;

/// Where a value comes from, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Set for the topic.
    Topic = 1,
    /// Set when the node started, or fixed.
    Node = 4,
    /// The default of dlog.
    Default = 5,
}

/// The type of a value, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    Boolean = 1,
    Text = 2,
    /// 32 bits.
    Int = 3,
    /// 64 bits.
    Long = 5,
    Double = 6,
    /// Words, separated by commas.
    List = 7,
}

/// A setting, as Kafka's tools show it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Config {
    /// Kafka's name.
    pub name: &'static str,
    pub value: String,
    pub source: Source,
    pub kind: Kind,
    /// Whether it can't be changed.
    pub fixed: bool,
    /// The broker setting that defines the default, and the default itself.
    pub default: Option<(&'static str, String)>,
}

/// Settings that Kafka and dlog share: Kafka's name, dlog's name, and the name of Kafka's broker
/// setting for the default.
const SHARED: [(&str, &str, &str, Kind); 8] = [
    ("cleanup.policy", "cleanup.policy", "log.cleanup.policy", Kind::List),
    ("delete.retention.ms", "delete.retention.ms", "log.cleaner.delete.retention.ms", Kind::Long),
    ("max.message.bytes", "max.batch.bytes", "message.max.bytes", Kind::Int),
    ("message.timestamp.type", "timestamp.type", "log.message.timestamp.type", Kind::Text),
    ("min.compaction.lag.ms", "min.compaction.lag.ms", "log.cleaner.min.compaction.lag.ms", Kind::Long),
    ("retention.bytes", "retention.bytes", "log.retention.bytes", Kind::Long),
    ("retention.ms", "retention.ms", "log.retention.ms", Kind::Long),
    ("segment.bytes", "segment.bytes", "log.segment.bytes", Kind::Int),
];

/// The largest 64-bit value, which means "no limit".
const ENDLESS: &str = "9223372036854775807";

/// Kafka's settings whose value is fixed in dlog, with the reason.
const FIXED: [(&str, &str, Kind, &str); 12] = [
    ("compression.type", "producer", Kind::Text, "records are kept as their producer sent them"),
    ("flush.messages", "1", Kind::Long, SYNCED),
    ("flush.ms", "0", Kind::Long, SYNCED),
    ("max.compaction.lag.ms", ENDLESS, Kind::Long, "nothing is compacted yet"),
    ("message.format.version", "3.0-IV1", Kind::Text, "there is no other format"),
    ("message.timestamp.after.max.ms", ENDLESS, Kind::Long, "every timestamp is accepted"),
    ("message.timestamp.before.max.ms", ENDLESS, Kind::Long, "every timestamp is accepted"),
    ("message.timestamp.difference.max.ms", ENDLESS, Kind::Long, "every timestamp is accepted"),
    ("min.cleanable.dirty.ratio", "0.5", Kind::Double, "nothing is compacted yet"),
    ("preallocate", "false", Kind::Boolean, "segments grow as records come"),
    ("segment.ms", ENDLESS, Kind::Long, "a segment ends by its size, or when retention.ms needs it"),
    (
        "unclean.leader.election.enable",
        "false",
        Kind::Boolean,
        "a replica that lacks committed records never becomes the leader",
    ),
];
const SYNCED: &str = "every record is synced before it is acknowledged";
/// Also fixed: the number of replicas decides it.
const MAJORITY: &str = "min.insync.replicas";

/// The default number of replicas in a cluster of `nodes` nodes.
pub fn replicas_default(nodes: usize) -> u32 {
    nodes.clamp(1, REPLICAS_DEFAULT as usize) as u32
}

/// Translates one of Kafka's settings to dlog's name and value. Returns `None` if dlog always
/// behaves as the value asks.
///
/// # Errors
/// Says why the topic can't have the value.
pub fn to_dlog(name: &str, value: &str, replicas: u32) -> Result<Option<(&'static str, String)>, String> {
    if let Some((_, fixed, _, why)) = FIXED.iter().find(|(known, ..)| *known == name) {
        let is_met = value == *fixed || (*why == SYNCED && value.parse::<u64>().is_ok());
        return if is_met { Ok(None) } else { Err(format!("{name} can only be {fixed}, not {value:?}: {why}")) };
    }
    if name == MAJORITY {
        let majority = replicas / 2 + 1;
        return match value.parse::<u32>() {
            Ok(wanted) if (1..=majority).contains(&wanted) => Ok(None),
            _ => Err(format!(
                "{name} can't be {value:?}: a record is acknowledged by a majority, {majority} of {replicas}"
            )),
        };
    }
    let Some(ours) = name_in_dlog(name)? else { return Ok(None) };
    let value = match (name, value) {
        ("message.timestamp.type", "CreateTime") => "create",
        ("message.timestamp.type", "LogAppendTime") => "append",
        ("retention.ms" | "retention.bytes", ENDLESS) => "unlimited",
        _ => {
            // dlog's own values `default` and times with units aren't valid in Kafka's protocol.
            let is_word = matches!(name, "cleanup.policy" | "message.timestamp.type");
            let is_value = if is_word { !matches!(value, "" | "default") } else { value.parse::<i64>().is_ok() };
            if !is_value {
                return Err(format!("{name} can't be {value:?}"));
            }
            value
        }
    };
    Ok(Some((ours, value.to_string())))
}

/// Returns dlog's name for one of Kafka's settings, or `None` if its value is fixed.
///
/// # Errors
/// If there is no such setting.
pub fn name_in_dlog(name: &str) -> Result<Option<&'static str>, String> {
    if name == MAJORITY || FIXED.iter().any(|(known, ..)| *known == name) {
        return Ok(None);
    }
    let shared = SHARED.iter().find(|(known, ..)| *known == name);
    shared.map(|(_, ours, ..)| Some(*ours)).ok_or_else(|| {
        let known = SHARED.iter().map(|(name, ..)| *name).chain(FIXED.iter().map(|(name, ..)| *name));
        format!("there is no topic setting {name:?}; the settings are {MAJORITY}, {}", Vec::from_iter(known).join(", "))
    })
}

/// All settings of a topic.
pub fn of_topic(info: &TopicInfo) -> Vec<Config> {
    let settings = &info.settings;
    let shared = SHARED.iter().map(|&(name, ours, of_node, kind)| {
        let source = if settings.is_set(ours) { Source::Topic } else { Source::Default };
        let default = Some((of_node, value(&TopicSettings::default(), ours)));
        Config { name, value: value(settings, ours), source, kind, fixed: false, default }
    });
    let fixed_ones = FIXED.iter().map(|&(name, value, kind, _)| fixed(name, value, kind));
    let majority = fixed(MAJORITY, info.replicas / 2 + 1, Kind::Int);
    shared.chain(fixed_ones).chain([majority]).collect()
}

/// The settings of a node that Kafka's tools read.
pub fn of_node(context: &NodeContext) -> Vec<Config> {
    let auto_create = context.config().auto_create_topics;
    let replicas = replicas_default(context.catalogue().nodes().len());
    let defaults =
        SHARED.iter().map(|&(_, ours, name, kind)| fixed(name, value(&TopicSettings::default(), ours), kind));
    let others = [
        fixed("auto.create.topics.enable", auto_create.is_some(), Kind::Boolean),
        fixed("broker.id", context.node_id(), Kind::Int),
        fixed("compression.type", "producer", Kind::Text),
        fixed("default.replication.factor", replicas, Kind::Int),
        fixed("delete.topic.enable", true, Kind::Boolean),
        // Web consoles decide by this version which requests to use.
        fixed("inter.broker.protocol.version", "3.9-IV0", Kind::Text),
        fixed("log.dirs", context.config().data_dir.display(), Kind::Text),
        fixed(MAJORITY, replicas / 2 + 1, Kind::Int),
        fixed("num.partitions", auto_create.unwrap_or(1), Kind::Int),
        fixed("unclean.leader.election.enable", false, Kind::Boolean),
    ];
    defaults.chain(others).collect()
}

fn fixed(name: &'static str, value: impl ToString, kind: Kind) -> Config {
    Config { name, value: value.to_string(), source: Source::Node, kind, fixed: true, default: None }
}

/// Translates the value of one of dlog's settings to Kafka's.
fn value(settings: &TopicSettings, ours: &str) -> String {
    let found = settings.effective().into_iter().find(|(known, _)| *known == ours);
    let (_, value) = found.expect("every one that is shared is dlog's");
    match value.as_str() {
        "unlimited" => "-1".to_string(),
        "create" => "CreateTime".to_string(),
        "append" => "LogAppendTime".to_string(),
        _ => value,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_node::testing::catalogue;

    #[test]
    fn what_kafka_calls_it_dlog_has() {
        let mut settings = TopicSettings::default();
        for (name, value) in [
            ("retention.ms", "60000"),
            ("max.message.bytes", "2000000"),
            ("message.timestamp.type", "LogAppendTime"),
            ("cleanup.policy", "compact"),
        ] {
            let (ours, value) = to_dlog(name, value, 3).expect("taken").expect("a setting of dlog's");
            settings.set(ours, &value).expect("in range");
        }
        let mut info = catalogue().topic_by_name("a").expect("made").clone();
        info.settings = settings;
        let told = of_topic(&info);
        let of = |name: &str| {
            let config = told.iter().find(|config| config.name == name).expect("told");
            (config.value.as_str(), config.source)
        };
        assert_eq!(of("retention.ms"), ("60000", Source::Topic));
        assert_eq!(of("max.message.bytes"), ("2000000", Source::Topic));
        assert_eq!(of("message.timestamp.type"), ("LogAppendTime", Source::Topic));
        assert_eq!(of("cleanup.policy"), ("compact", Source::Topic));
        assert_eq!(of("retention.bytes"), ("-1", Source::Default));
        // Every value that is reported is also accepted.
        for config in &told {
            assert!(to_dlog(config.name, &config.value, 3).is_ok(), "{config:?}");
        }
    }

    #[test]
    fn nothing_is_taken_that_has_no_effect() {
        assert_eq!(to_dlog("min.insync.replicas", "2", 3), Ok(None));
        assert_eq!(to_dlog("flush.messages", "10000", 3), Ok(None), "it asks for less");
        let endless = Ok(Some(("retention.ms", "unlimited".to_string())));
        assert_eq!(to_dlog("retention.ms", &i64::MAX.to_string(), 3), endless);
        for (name, value) in [
            ("min.insync.replicas", "3"),
            ("compression.type", "gzip"),
            ("unclean.leader.election.enable", "true"),
            ("segment.ms", "5"),
            ("min.insync.replicas", "0"),
            ("retention.ms", "7d"),
            ("cleanup.policy", ""),
            ("nonsense", "1"),
        ] {
            assert!(to_dlog(name, value, 3).expect_err("refused").contains(name), "{name}");
        }
    }
}
