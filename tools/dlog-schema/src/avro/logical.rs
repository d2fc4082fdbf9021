//! What a type stands for, by Avro's logical types and by the names of Kafka Connect.

use super::{Type, Width};
use crate::FieldType;
use crate::times::{DAY, Temporal};
use serde_json::Value;

/// What Connect's converter gives a decimal whose precision it doesn't know.
const CONNECT_PRECISION: u32 = 64;

/// The logical type of `plain`. As the specification demands, an unknown or invalid one is ignored.
pub(super) fn of_avro(json: &Value, plain: &Type) -> Option<Type> {
    let name = json["logicalType"].as_str()?;
    match (name, plain) {
        ("decimal", Type::Bytes(size)) => {
            let number = |value: &Value| u32::try_from(value.as_u64()?).ok();
            let precision = number(&json["precision"])?;
            let scale = json.get("scale").map_or(Some(0), number)?;
            (precision > 0 && scale <= precision).then_some(Type::Decimal {
                size: *size,
                precision,
                scale: scale.try_into().ok()?,
            })
        }
        ("uuid", Type::Bytes(Some(16))) => Some(Type::Uuid),
        ("uuid", Type::String(_)) => Some(Type::String(FieldType::Uuid)),
        (_, Type::Integer(width)) => {
            let (temporal, unit) = match (name, width) {
                ("date", Width::Int) => (Temporal::Date, DAY),
                ("time-millis", Width::Int) => (Temporal::TimeOfDay, 1_000_000),
                ("time-micros", Width::Long) => (Temporal::TimeOfDay, 1_000),
                ("timestamp-millis", Width::Long) => (Temporal::Utc, 1_000_000),
                ("timestamp-micros", Width::Long) => (Temporal::Utc, 1_000),
                ("timestamp-nanos", Width::Long) => (Temporal::Utc, 1),
                ("local-timestamp-millis", Width::Long) => (Temporal::Local, 1_000_000),
                ("local-timestamp-micros", Width::Long) => (Temporal::Local, 1_000),
                ("local-timestamp-nanos", Width::Long) => (Temporal::Local, 1),
                _ => return None,
            };
            Some(Type::Temporal(temporal, *width, unit))
        }
        _ => None,
    }
}

/// The type that Connect or Debezium mean, where Avro has none for it.
pub(super) fn of_connect(json: &Value, plain: &Type) -> Option<Type> {
    let name = json["connect.name"].as_str().unwrap_or_default();
    match plain {
        Type::Bytes(size)
            if name == "org.apache.kafka.connect.data.Decimal"
                || json["logicalType"] == "decimal" =>
        {
            let scale = json["scale"]
                .as_i64()
                .or_else(|| json["connect.parameters"]["scale"].as_str()?.parse().ok())?;
            let precision =
                json["precision"].as_u64().map_or(Ok(CONNECT_PRECISION), u32::try_from).ok()?;
            Some(Type::Decimal { size: *size, precision, scale: scale.try_into().ok()? })
        }
        Type::String(_) => match name {
            "io.debezium.time.ZonedTimestamp" => {
                Some(Type::String(FieldType::Temporal(Temporal::Utc)))
            }
            "io.debezium.data.Uuid" => Some(Type::String(FieldType::Uuid)),
            _ => None,
        },
        Type::Integer(width) => {
            let (temporal, unit) = match (name.strip_prefix("io.debezium.time.")?, width) {
                ("Date", _) => (Temporal::Date, DAY),
                ("Time", _) => (Temporal::TimeOfDay, 1_000_000),
                ("MicroTime", Width::Long) => (Temporal::TimeOfDay, 1_000),
                ("NanoTime", Width::Long) => (Temporal::TimeOfDay, 1),
                ("Timestamp", Width::Long) => (Temporal::Local, 1_000_000),
                ("MicroTimestamp", Width::Long) => (Temporal::Local, 1_000),
                ("NanoTimestamp", Width::Long) => (Temporal::Local, 1),
                _ => return None,
            };
            Some(Type::Temporal(temporal, *width, unit))
        }
        _ => None,
    }
}
