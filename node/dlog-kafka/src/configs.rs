//! Translates topic settings between Kafka's names and values and dlog's.

use super::errors::KafkaError;
use dlog_core::TopicName;
use dlog_replication::catalogue::TopicInfo;
use dlog_replication::settings::{
    LEADER_RACKS, MIN_IN_SYNC, SETTINGS, Setting, SettingError, Values,
};
use dlog_replication::{Catalogue, TopicSettings};
use kafka_protocol::ResponseError;

/// Kafka's resource type for a topic.
pub const TOPIC: i8 = 2;
/// Kafka's resource type for a broker, which is a node here.
pub const NODE: i8 = 4;
/// Kafka's resource type for a consumer group.
pub const GROUP: i8 = 32;

/// Where a value comes from, with Kafka's numbers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    /// Set for the topic.
    Topic = 1,
    /// Set for the whole cluster.
    Cluster = 3,
    /// Set when the node started, or fixed.
    Node = 4,
    /// The default of dlog.
    Default = 5,
    /// Set for the group.
    Group = 8,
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
    /// The value from the cluster that a reset would leave.
    pub inherited: Option<String>,
    /// What a user of Kafka must know about it in dlog.
    pub documentation: Option<String>,
}

pub fn invalid(why: impl ToString) -> KafkaError {
    (ResponseError::InvalidConfig.code(), why.to_string())
}

/// The error for a topic that the catalogue doesn't have.
pub fn missing_topic(name: &str) -> (ResponseError, &'static str) {
    match TopicName::new(name) {
        Ok(_) => (ResponseError::UnknownTopicOrPartition, "there is no such topic"),
        Err(_) => (ResponseError::InvalidTopicException, "the topic name is not valid"),
    }
}

/// The settings that Kafka's protocol shows and changes.
pub fn settings() -> impl Iterator<Item = &'static Setting> {
    SETTINGS.iter().filter(|setting| setting.is_of_kafka())
}

/// Finds a setting by Kafka's name.
///
/// # Errors
/// If there is no such setting.
pub fn named(name: &str) -> Result<&'static Setting, KafkaError> {
    settings().find(|setting| setting.kafka_name == name).ok_or_else(|| {
        let known = Vec::from_iter(settings().map(|setting| setting.kafka_name)).join(", ");
        invalid(format!("there is no topic setting {name:.80}; the settings are {known}"))
    })
}

/// Translates a value of one of Kafka's settings to dlog's spelling. The node accepts Kafka's name,
/// and uses it in its errors.
///
/// # Errors
/// If there is no such setting, or Kafka doesn't allow the value.
pub fn to_dlog(name: &str, value: &str) -> Result<String, KafkaError> {
    let values = named(name)?.values;
    values.parse_kafka(value).ok_or_else(|| {
        invalid(SettingError::Value {
            key: name.into(),
            value: value.into(),
            allowed: values.allowed_in_kafka(),
        })
    })
}

/// All settings of a topic.
pub fn of_topic(catalogue: &Catalogue, info: &TopicInfo) -> Vec<Config> {
    configs(catalogue, info, settings())
}

/// The settings that only dlog has. They are shown only to a client that names them, such as a
/// mirror.
pub fn only_of_dlog(catalogue: &Catalogue, info: &TopicInfo) -> Vec<Config> {
    // Without a value, `leader.racks` follows the cluster's, so it has no default to show.
    let is_shown = |setting: &&Setting| !setting.is_of_mirror() && setting.name != LEADER_RACKS;
    configs(
        catalogue,
        info,
        SETTINGS.iter().filter(|setting| !setting.is_of_kafka()).filter(is_shown),
    )
}

fn configs(
    catalogue: &Catalogue,
    info: &TopicInfo,
    settings: impl Iterator<Item = &'static Setting>,
) -> Vec<Config> {
    let config = |setting: &'static Setting| {
        let own = info.settings.own(setting);
        let default = default_of(setting, info.replicas);
        (own.is_some() || !setting.is_hidden).then(|| Config {
            name: setting.kafka_name,
            source: match own {
                Some(_) if info.settings.is_inherited(setting) => Source::Cluster,
                Some(_) => Source::Topic,
                None => Source::Default,
            },
            value: own.map_or_else(|| default.clone(), |own| setting.values.to_kafka(&own)),
            kind: kind_of(setting),
            fixed: false,
            default: setting.broker_name.map(|name| (name, default)),
            inherited: catalogue
                .default_after_reset(info, setting)
                .map(|value| setting.values.to_kafka(&value)),
            documentation: no_effect(setting),
        })
    };
    settings.filter_map(config).collect()
}

pub fn no_effect(setting: &Setting) -> Option<String> {
    setting.ignored.map(no_effect_because)
}

pub fn no_effect_because(why: &str) -> String {
    format!("This has no effect in dlog: {why}.")
}

/// The default for a topic with this many replicas, in Kafka's spelling.
pub fn default_of(setting: &Setting, replicas: u32) -> String {
    match setting.name {
        MIN_IN_SYNC => (replicas / 2 + 1).to_string(),
        _ => setting.values.to_kafka(&TopicSettings::default().value(setting)),
    }
}

pub fn kind_of(setting: &Setting) -> Kind {
    match setting.values {
        Values::Number(number) if number.is_narrow() => Kind::Int,
        Values::Number(_) => Kind::Long,
        Values::Ratio(_) => Kind::Double,
        Values::Switch(_) => Kind::Boolean,
        Values::Word(_) | Values::Text(_) => Kind::Text,
        Values::Policy | Values::Replicas | Values::Racks => Kind::List,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_node::testing::catalogue;

    fn told(pairs: &[(&str, &str)]) -> Vec<Config> {
        let mut info = catalogue().topic_by_name("a").expect("made").clone();
        for (name, value) in pairs {
            info.settings.set(name, &to_dlog(name, value).expect(name)).expect(name);
        }
        of_topic(&catalogue(), &info)
    }

    #[test]
    fn what_is_set_reads_back_as_the_topics_own_and_nothing_else_does() {
        let given = [
            ("cleanup.policy", ""),
            ("compression.type", "producer"),
            ("max.message.bytes", "10485760"),
            ("retention.ms", "9223372036854775807"),
            ("segment.ms", "9223372036854775807"),
            ("message.timestamp.type", "LogAppendTime"),
            ("local.retention.ms", "-2"),
            ("min.insync.replicas", "1"),
            ("leader.replication.throttled.replicas", ""),
            ("message.downconversion.enable", "false"),
        ];
        let told = told(&given);
        let own = told.iter().filter(|config| config.source != Source::Default);
        assert_eq!(Vec::from_iter(own.map(|config| (config.name, config.value.as_str()))), given);
        assert!(told.iter().all(|config| !config.fixed));
        let is_explained =
            |name| told.iter().any(|config| config.name == name && config.documentation.is_some());
        assert!(
            is_explained("leader.replication.throttled.replicas") && !is_explained("retention.ms")
        );
    }

    #[test]
    fn all_that_is_reported_can_be_written_back() {
        let defaults = told(&[]);
        let pairs =
            Vec::from_iter(defaults.iter().map(|config| (config.name, config.value.as_str())));
        assert!(
            pairs.contains(&("min.insync.replicas", "2"))
                && pairs.contains(&("retention.bytes", "-1"))
        );
        let again = told(&pairs);
        assert_eq!(
            Vec::from_iter(again.iter().map(|config| (config.name, config.value.as_str()))),
            pairs
        );
    }

    #[test]
    fn dlogs_own_spelling_is_refused_by_the_name_that_the_client_used() {
        for (name, value) in [
            ("retention.ms", "7d"),
            ("retention.ms", "unlimited"),
            ("segment.ms", "-1"),
            ("max.message.bytes", "2147483648"),
            ("message.timestamp.type", "append"),
            ("cleanup.policy", "none"),
            ("min.insync.replicas", "0"),
            ("max.batch.bytes", "2048"),
            ("retention.discard", "new"),
            ("nonsense", "1"),
        ] {
            assert!(to_dlog(name, value).expect_err("refused").1.contains(name), "{name}");
        }
    }
}
