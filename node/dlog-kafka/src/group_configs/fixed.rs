//! Kafka's group settings that have the same value in all groups of dlog. Tools read all settings
//! and write them back, so each can be set to that value. Any other is refused with the reason.

use crate::configs::{Config, Kind, Source, invalid};
use crate::errors::KafkaError;
use dlog_node::api::NodeContext;

const AT_ONCE: &str = "dlog assigns partitions at once";
const NO_STREAMS: &str = "dlog lacks the group protocol `streams`; use `group.protocol=classic`";

/// Each with Kafka's default, and the reason why it can't be changed.
const OF_KAFKA: [(&str, &str, &str); 13] = [
    ("consumer.assignment.interval.ms", "1000", AT_ONCE),
    ("consumer.assignor.offload.enable", "true", AT_ONCE),
    ("streams.acceptable.recovery.lag", "10000", NO_STREAMS),
    ("streams.assignment.interval.ms", "1000", NO_STREAMS),
    ("streams.assignor.name", "", NO_STREAMS),
    ("streams.assignor.offload.enable", "true", NO_STREAMS),
    ("streams.heartbeat.interval.ms", "5000", NO_STREAMS),
    ("streams.initial.rebalance.delay.ms", "3000", NO_STREAMS),
    ("streams.num.standby.replicas", "0", NO_STREAMS),
    ("streams.num.warmup.replicas", "2", NO_STREAMS),
    ("streams.rack.aware.assignment.tags", "", NO_STREAMS),
    ("streams.session.timeout.ms", "45000", NO_STREAMS),
    ("streams.task.offset.interval.ms", "60000", NO_STREAMS),
];

fn kind_of(default: &str) -> Kind {
    match default {
        "true" | "false" => Kind::Boolean,
        number if number.parse::<i32>().is_ok() => Kind::Int,
        _ => Kind::Text,
    }
}

/// The documentation of each says why it can't be changed.
pub fn all(context: &NodeContext) -> Vec<Config> {
    let config = |(name, value, why): (&'static str, &str, &str)| Config {
        name,
        value: value.to_owned(),
        source: Source::Default,
        kind: kind_of(value),
        fixed: true,
        default: None,
        inherited: None,
        documentation: Some(why.to_owned()),
    };
    let millis = context.config().kafka_members.heartbeat_interval.as_millis().to_string();
    let heartbeat = (
        "consumer.heartbeat.interval.ms",
        &*millis,
        "all groups have the nodes' --kafka-heartbeat-interval",
    );
    OF_KAFKA.into_iter().chain([heartbeat]).map(config).collect()
}

/// # Errors
/// Unless this is one of these settings, with its value.
pub fn check(context: &NodeContext, name: &str, value: &str) -> Result<(), KafkaError> {
    let Some(config) = all(context).into_iter().find(|config| config.name == name) else {
        return Err(invalid(format!("there is no group setting {name:.80}")));
    };
    if config.value.eq_ignore_ascii_case(value.trim()) {
        return Ok(());
    }
    Err(invalid(format!(
        "{name} can only be {:?}: {}",
        config.value,
        config.documentation.unwrap_or_default()
    )))
}
