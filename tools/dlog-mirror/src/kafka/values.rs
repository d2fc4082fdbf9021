//! Reads the value of a source's setting, for brokers, topics and groups alike.

use dlog_replication::settings::Setting;

/// The value as Kafka spells it. Redpanda has spellings of its own.
pub fn kafka_value(key: &str, value: &str) -> String {
    let name = Setting::of_broker(key).map_or(key, |setting| setting.name);
    let value = value.trim();
    let is_above_all = value.parse::<u64>().is_ok_and(|number| i64::try_from(number).is_err());
    match (name, value) {
        ("compression.type", "none") => "uncompressed".to_owned(),
        ("delete.retention.ms" | "segment.ms", "-1") => i64::MAX.to_string(),
        ("retention.ms" | "retention.bytes", _) if is_above_all => "-1".to_owned(),
        _ if is_above_all => i64::MAX.to_string(),
        _ => value.to_owned(),
    }
}
