//! The settings of a broker. Those that can be changed are the cluster's defaults.

use super::configs::{self, Config, Kind, Source, default_of, kind_of, no_effect};
use super::errors::KafkaError;
use super::framing::IDLE_TIMEOUT;
use dlog_node::api::NodeContext;
use dlog_replication::command::SetTopicDefaults;
use dlog_replication::settings::Setting;
use dlog_replication::settings::expirations::{
    Expirations, OFFSETS_RETENTION, PRODUCER_EXPIRATION,
};
use kafka_protocol::ResponseError;

const HOUR_MS: u64 = 3_600_000;

/// All that Kafka's tools read of one node.
pub fn of_node(context: &NodeContext) -> Vec<Config> {
    let auto_create = context.config().auto_create_topics;
    let catalogue = context.catalogue();
    let set = catalogue.topic_defaults().cloned().unwrap_or_default();
    let replicas = if set.replicas > 0 { set.replicas } else { catalogue.replicas_default() };
    let partitions =
        auto_create.filter(|partitions| *partitions > 0).unwrap_or(set.partitions.max(1));
    let hours = set.settings.age_limit().map_or(-1, |ms| ms.div_ceil(HOUR_MS) as i64);
    let default = |setting: &Setting| {
        let own = set.settings.own(setting).map(|own| setting.values.to_kafka(&own));
        let meaning = no_effect(setting)
            .unwrap_or_else(|| format!("The default of the topic setting {}.", setting.kafka_name));
        let value = own.clone().unwrap_or_else(|| default_of(setting, replicas));
        Some(changeable(
            own.is_some(),
            fixed(setting.broker_name?, value, kind_of(setting), &meaning),
        ))
    };
    let others = [
        fixed(
            "auto.create.topics.enable",
            auto_create.is_some(),
            Kind::Boolean,
            "The node's --auto-create-topics.",
        ),
        fixed("broker.id", context.node_id(), Kind::Int, "The node's id."),
        changeable(
            set.replicas > 0,
            fixed(
                "default.replication.factor",
                replicas,
                Kind::Int,
                "The replicas of a new topic.",
            ),
        ),
        fixed("delete.topic.enable", true, Kind::Boolean, "Topics can always be deleted."),
        fixed(
            "inter.broker.protocol.version",
            "3.9-IV0",
            Kind::Text,
            "Tells web consoles which requests to use.",
        ),
        fixed(
            "log.dirs",
            context.config().data_dir.display(),
            Kind::Text,
            "The node's --data-dir.",
        ),
        changeable(
            false,
            fixed(
                "log.retention.hours",
                hours,
                Kind::Int,
                "log.retention.ms, rounded up to hours.",
            ),
        ),
        changeable(
            set.partitions > 0,
            fixed("num.partitions", partitions, Kind::Int, "The partitions of a new topic."),
        ),
    ];
    configs::settings()
        .filter_map(default)
        .chain(others)
        .chain(timeouts(context))
        .chain(expirations(catalogue.expirations()))
        .collect()
}

fn timeouts(context: &NodeContext) -> [Config; 2] {
    [
        fixed(
            "connections.max.idle.ms",
            IDLE_TIMEOUT.as_millis(),
            Kind::Long,
            "How long a connection without requests stays open.",
        ),
        fixed(
            "transaction.max.timeout.ms",
            context.config().transaction_timeout_max.as_millis().min(i32::MAX as u128),
            Kind::Int,
            "The node's --transaction-timeout-max.",
        ),
    ]
}

fn expirations(all: Expirations) -> [Config; 2] {
    // Kafka has no value for "for ever", so its greatest one stands for that.
    let minutes = all.offsets_minutes.unwrap_or(i32::MAX as u32);
    let ms = all.of_producers().as_millis();
    let offsets = fixed(
        OFFSETS_RETENTION,
        minutes,
        Kind::Int,
        "How long a group without members keeps its offsets.",
    );
    let producers = fixed(
        PRODUCER_EXPIRATION,
        ms,
        Kind::Int,
        "How long a partition remembers an idle producer.",
    );
    [
        changeable(all.offsets_minutes.is_some(), offsets),
        changeable(all.producers_ms.is_some(), producers),
    ]
}

/// Those that are set for all nodes together.
pub fn of_cluster(context: &NodeContext) -> Vec<Config> {
    of_node(context).into_iter().filter(|config| config.source == Source::Cluster).collect()
}

fn fixed(name: &'static str, value: impl ToString, kind: Kind, meaning: &str) -> Config {
    let value = value.to_string();
    let documentation = Some(meaning.to_owned());
    Config {
        name,
        value,
        source: Source::Node,
        kind,
        fixed: true,
        default: None,
        inherited: None,
        documentation,
    }
}

fn changeable(is_set: bool, config: Config) -> Config {
    Config { fixed: false, source: if is_set { Source::Cluster } else { Source::Node }, ..config }
}

/// Whether a setting of the broker is a default of topics.
pub fn is_default(name: &str) -> bool {
    SetTopicDefaults::name_of(name).is_some()
}

/// Translates a value to dlog's spelling.
///
/// # Errors
/// If the setting can't be changed, or Kafka doesn't allow the value.
pub fn to_dlog(name: &str, value: &str) -> Result<String, KafkaError> {
    if let Some(setting) = Setting::of_broker(name) {
        return configs::to_dlog(setting.kafka_name, value);
    }
    if !is_default(name) {
        let text = format!(
            "{name:.80} can't be changed: of a broker's settings, dlog takes only the defaults of \
             topics, {OFFSETS_RETENTION} and {PRODUCER_EXPIRATION}"
        );
        return Err((ResponseError::InvalidRequest.code(), text));
    }
    Ok(value.to_owned())
}
