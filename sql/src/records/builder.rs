//! [`Builder`]: collects the members of one field as an array of its type.

use super::columns::Type;
use super::json;
use super::numbers::Exact;
use super::times::Zone;
use datafusion::arrow::array::{
    ArrayRef, BinaryBuilder, BooleanBuilder, Date32Builder, Decimal128Builder, Float64Builder,
    Int64Builder, StringBuilder, Time64MicrosecondBuilder, TimestampMicrosecondBuilder,
};
use std::sync::Arc;

pub enum Builder {
    Bigint(Int64Builder),
    /// With its precision and scale.
    Decimal(Decimal128Builder, u8, u8),
    Double(Float64Builder),
    Boolean(BooleanBuilder),
    Date(Date32Builder),
    /// With the zone of times that name none.
    Time(TimestampMicrosecondBuilder, Zone),
    TimeOfDay(Time64MicrosecondBuilder),
    Text(StringBuilder),
    Bytes(BinaryBuilder),
}

impl Builder {
    pub fn new(kind: Type, rows: usize) -> Builder {
        match kind {
            Type::Bigint => Builder::Bigint(Int64Builder::with_capacity(rows)),
            Type::Decimal(precision, scale) => Builder::Decimal(
                Decimal128Builder::with_capacity(rows).with_data_type(kind.arrow()),
                precision,
                scale,
            ),
            Type::Double => Builder::Double(Float64Builder::with_capacity(rows)),
            Type::Boolean => Builder::Boolean(BooleanBuilder::with_capacity(rows)),
            Type::Date => Builder::Date(Date32Builder::with_capacity(rows)),
            Type::Timestamp | Type::Timestamptz => {
                let times =
                    TimestampMicrosecondBuilder::with_capacity(rows).with_data_type(kind.arrow());
                Builder::Time(times, Zone::default())
            }
            Type::Time => Builder::TimeOfDay(Time64MicrosecondBuilder::with_capacity(rows)),
            Type::Bytea => Builder::Bytes(BinaryBuilder::with_capacity(rows, rows)),
            Type::Text => Builder::Text(StringBuilder::with_capacity(rows, rows)),
        }
    }

    /// Appends a member, or NULL if it is missing or doesn't fit. Returns whether it fits.
    pub fn push(&mut self, json: Option<&str>) -> bool {
        fn append<T>(value: Option<T>, append: impl FnOnce(Option<T>)) -> bool {
            let is_some = value.is_some();
            append(value);
            is_some
        }
        let has_value = match self {
            Builder::Bigint(to) => {
                append(json.and_then(json::bigint), |value| to.append_option(value))
            }
            Builder::Decimal(to, precision, scale) => {
                let units = json.and_then(|json| {
                    Exact::parse(json::bare(json))?.in_decimal(*precision, *scale)
                });
                append(units, |value| to.append_option(value))
            }
            Builder::Double(to) => {
                append(json.and_then(json::double), |value| to.append_option(value))
            }
            Builder::Boolean(to) => {
                append(json.and_then(|json| json::bare(json).parse().ok()), |value| {
                    to.append_option(value)
                })
            }
            Builder::Date(to) => append(json.and_then(json::date), |value| to.append_option(value)),
            Builder::Time(to, zone) => {
                append(json.and_then(json::time).map(|time| time.instant(zone)), |value| {
                    to.append_option(value)
                })
            }
            Builder::TimeOfDay(to) => {
                append(json.and_then(json::time_of_day).map(|nanos| nanos / 1_000), |value| {
                    to.append_option(value)
                })
            }
            Builder::Bytes(to) => {
                append(json.and_then(json::bytes), |value| to.append_option(value))
            }
            Builder::Text(to) => append(json.map(json::text), |value| to.append_option(value)),
        };
        has_value || json.is_none()
    }

    pub fn finish(self) -> ArrayRef {
        match self {
            Builder::Bigint(mut built) => Arc::new(built.finish()),
            Builder::Decimal(mut built, ..) => Arc::new(built.finish()),
            Builder::Double(mut built) => Arc::new(built.finish()),
            Builder::Boolean(mut built) => Arc::new(built.finish()),
            Builder::Date(mut built) => Arc::new(built.finish()),
            Builder::Time(mut built, _) => Arc::new(built.finish()),
            Builder::TimeOfDay(mut built) => Arc::new(built.finish()),
            Builder::Bytes(mut built) => Arc::new(built.finish()),
            Builder::Text(mut built) => Arc::new(built.finish()),
        }
    }
}
