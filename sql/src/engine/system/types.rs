//! PostgreSQL's types, as far as results and parameters can have them.

use datafusion::arrow::datatypes::DataType;
use pgwire::api::Type;

/// Each with the type of its arrays, and its name in SQL.
pub const ALL: [(Type, Type, &str); 20] = [
    (Type::BOOL, Type::BOOL_ARRAY, "boolean"),
    (Type::BYTEA, Type::BYTEA_ARRAY, "bytea"),
    (Type::NAME, Type::NAME_ARRAY, "name"),
    (Type::INT8, Type::INT8_ARRAY, "bigint"),
    (Type::INT2, Type::INT2_ARRAY, "smallint"),
    (Type::INT4, Type::INT4_ARRAY, "integer"),
    (Type::TEXT, Type::TEXT_ARRAY, "text"),
    (Type::OID, Type::OID_ARRAY, "oid"),
    (Type::JSON, Type::JSON_ARRAY, "json"),
    (Type::FLOAT4, Type::FLOAT4_ARRAY, "real"),
    (Type::FLOAT8, Type::FLOAT8_ARRAY, "double precision"),
    (Type::VARCHAR, Type::VARCHAR_ARRAY, "character varying"),
    (Type::DATE, Type::DATE_ARRAY, "date"),
    (Type::TIME, Type::TIME_ARRAY, "time without time zone"),
    (Type::TIMESTAMP, Type::TIMESTAMP_ARRAY, "timestamp without time zone"),
    (Type::TIMESTAMPTZ, Type::TIMESTAMPTZ_ARRAY, "timestamp with time zone"),
    (Type::INTERVAL, Type::INTERVAL_ARRAY, "interval"),
    (Type::NUMERIC, Type::NUMERIC_ARRAY, "numeric"),
    (Type::UUID, Type::UUID_ARRAY, "uuid"),
    (Type::JSONB, Type::JSONB_ARRAY, "jsonb"),
];
/// PostgreSQL adds the size of a value's header to a type's modifier.
const HEADER_BYTES: i64 = 4;

/// The type in which a column is sent. What PostgreSQL lacks is text.
pub fn of(data_type: &DataType) -> Type {
    match data_type {
        DataType::Boolean => Type::BOOL,
        DataType::Int8 | DataType::UInt8 | DataType::Int16 => Type::INT2,
        DataType::UInt16 | DataType::Int32 => Type::INT4,
        DataType::UInt32 | DataType::Int64 | DataType::UInt64 => Type::INT8,
        DataType::Float16 | DataType::Float32 => Type::FLOAT4,
        DataType::Float64 => Type::FLOAT8,
        decimal if decimal.is_numeric() => Type::NUMERIC,
        DataType::Binary => Type::BYTEA,
        DataType::Date32 | DataType::Date64 => Type::DATE,
        DataType::Time32(_) | DataType::Time64(_) => Type::TIME,
        DataType::Timestamp(_, None) => Type::TIMESTAMP,
        DataType::Timestamp(_, Some(_)) => Type::TIMESTAMPTZ,
        DataType::Duration(_) | DataType::Interval(_) => Type::INTERVAL,
        DataType::List(item) if !item.data_type().is_nested() => array_of(&of(item.data_type())),
        _ => Type::TEXT,
    }
}

pub fn array_of(item: &Type) -> Type {
    ALL.into_iter()
        .find(|(known, ..)| known == item)
        .map_or(Type::TEXT_ARRAY, |(_, array, _)| array)
}

/// The precision and the scale of a decimal in one number, or else -1.
pub fn modifier(data_type: &DataType) -> i64 {
    match data_type {
        DataType::Decimal128(precision, scale) => {
            (i64::from(*precision) << 16) + i64::from(*scale) + HEADER_BYTES
        }
        _ => -1,
    }
}

/// The name in SQL of the type with this id and modifier.
pub fn name(oid: i64, modifier: i64) -> Option<String> {
    let is_it = |known: &Type| i64::from(known.oid()) == oid;
    let (item, _, name) = ALL.into_iter().find(|(item, array, _)| is_it(item) || is_it(array))?;
    let sizes = modifier - HEADER_BYTES;
    let sizes = if item == Type::NUMERIC && sizes >= 0 {
        format!("({},{})", sizes >> 16, sizes & 0xffff)
    } else {
        String::new()
    };
    Some(format!("{name}{sizes}{}", if is_it(&item) { "" } else { "[]" }))
}

/// The type of a column, as `information_schema` spells it.
pub fn long_name(data_type: &DataType) -> String {
    name(of(data_type).oid().into(), -1).unwrap_or_default()
}
