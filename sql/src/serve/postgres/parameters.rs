//! Decodes the values of `$1`, `$2` and so on.

use super::values::{self, EPOCH_DAYS, EPOCH_MICROS, NEGATIVE};
use crate::error::{Kind, Result};
use bytes::Buf;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use pgwire::api::Type;
use pgwire::messages::extendedquery::Bind;
use pgwire::types::FromSqlText;
use pgwire::types::format::FormatOptions;

/// The type that a parameter has in a statement.
pub fn arrow_type(postgres: &Type) -> DataType {
    match *postgres {
        // Drivers choose the smallest type for a number, in which arithmetic would overflow.
        Type::INT2 | Type::INT4 => DataType::Int64,
        Type::NUMERIC => DataType::Float64,
        _ => values::arrow_type(postgres).unwrap_or(DataType::Utf8),
    }
}

pub fn decode(bind: &Bind, types: &[Type]) -> Result<Vec<ScalarValue>> {
    let (given, needed) = (bind.parameters.len(), types.len());
    if given != needed {
        return Err(Kind::Protocol.error(format!("the statement has {needed} parameters, and got {given}")));
    }
    let are_binary = values::are_binary(&bind.parameter_format_codes, needed)?;
    let one = |place: usize| {
        let postgres = &types[place];
        let value = match &bind.parameters[place] {
            None => Some(ScalarValue::Null),
            Some(bytes) if are_binary[place] => from_binary(bytes, postgres),
            Some(bytes) => from_text(bytes, postgres),
        };
        let value = value.and_then(|value| value.cast_to(&arrow_type(postgres)).ok());
        value.ok_or_else(|| Kind::Misfit.error(format!("can't read ${} as {postgres}", place + 1)))
    };
    (0..needed).map(one).collect()
}

fn from_text(bytes: &[u8], postgres: &Type) -> Option<ScalarValue> {
    Some(match *postgres {
        Type::BYTEA => ScalarValue::Binary(Some(Vec::from_sql_text(postgres, bytes, &FormatOptions::default()).ok()?)),
        Type::UUID => {
            let number = u128::from_str_radix(&str::from_utf8(bytes).ok()?.replace('-', ""), 16).ok()?;
            from_binary(&number.to_be_bytes(), postgres)?
        }
        Type::INTERVAL => Vec::from_iter(str::from_utf8(bytes).ok()?.split(' ').map(with_units)).join(" ").into(),
        _ => str::from_utf8(bytes).ok()?.into(),
    })
}

/// Spells out a part of an interval like `-1:30:00`, which Arrow doesn't read.
fn with_units(word: &str) -> String {
    let sign = if word.starts_with('-') { "-" } else { "" };
    match Vec::from_iter(word.trim_start_matches('+').split(':'))[..] {
        [hours, minutes, seconds] => format!("{hours} hours {sign}{minutes} minutes {sign}{seconds} seconds"),
        _ => word.to_owned(),
    }
}

/// Dates and times come as their numbers, which the caller casts.
fn from_binary(mut bytes: &[u8], postgres: &Type) -> Option<ScalarValue> {
    Some(match (postgres, bytes.len()) {
        (&Type::BOOL, 1) => (bytes.get_u8() != 0).into(),
        (&Type::INT2, 2) => bytes.get_i16().into(),
        (&Type::INT4, 4) => bytes.get_i32().into(),
        (&Type::INT8 | &Type::TIME, 8) => bytes.get_i64().into(),
        (&Type::FLOAT4, 4) => bytes.get_f32().into(),
        (&Type::FLOAT8, 8) => bytes.get_f64().into(),
        (&Type::DATE, 4) => bytes.get_i32().checked_add(EPOCH_DAYS)?.into(),
        (&Type::TIMESTAMP | &Type::TIMESTAMPTZ, 8) => bytes.get_i64().checked_add(EPOCH_MICROS)?.into(),
        (&Type::INTERVAL, 16) => {
            let (micros, days, months) = (bytes.get_i64(), bytes.get_i32(), bytes.get_i32());
            ScalarValue::new_interval_mdn(months, days, micros.checked_mul(1_000)?)
        }
        (&Type::NUMERIC, 8..) => {
            let (count, weight, sign, _scale) = (bytes.get_u16(), bytes.get_i16(), bytes.get_u16(), bytes.get_u16());
            let digits: Option<String> =
                (0..count).map(|_| Some(format!("{:04}", bytes.try_get_u16().ok()?))).collect();
            let sign = [(0, ""), (NEGATIVE, "-")].into_iter().find(|(code, _)| *code == sign)?.1;
            format!("{sign}0.{}0e{}", digits?, 4 * (i32::from(weight) + 1)).into()
        }
        (&Type::UUID, 16) => {
            let hex = format!("{:032x}", bytes.get_u128());
            [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-").into()
        }
        (&Type::BYTEA, _) => ScalarValue::Binary(Some(bytes.to_vec())),
        (&Type::TEXT | &Type::VARCHAR | &Type::BPCHAR | &Type::NAME | &Type::JSON, _) => {
            str::from_utf8(bytes).ok()?.into()
        }
        _ => return None,
    })
}
