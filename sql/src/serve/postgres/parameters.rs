//! Decodes the values of `$1`, `$2` and so on.

use super::values::{self, EPOCH_DAYS, EPOCH_MICROS, NEGATIVE};
use crate::engine::dialect::parse_interval;
use crate::engine::system::types;
use crate::engine::text;
use crate::error::{Kind, Result};
use crate::records::numbers::{DIGITS_MAX, Exact};
use crate::records::times::{self, DAY, Written, Zone};
use bytes::Buf;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::ScalarValue;
use pgwire::api::Type;
use pgwire::messages::extendedquery::Bind;
use pgwire::types::FromSqlText;
use pgwire::types::format::FormatOptions;

/// With a larger scale, a parameter's last zeros would take the digits that arithmetic needs.
const ZEROS_SCALE_MAX: u8 = 12;

/// The type that a parameter has in a statement. A `numeric` later gets the digits of its value.
pub fn arrow_type(postgres: &Type, zone: &Zone) -> DataType {
    match *postgres {
        // Drivers choose the smallest type for a number, in which arithmetic would overflow.
        Type::INT2 | Type::INT4 | Type::OID => DataType::Int64,
        Type::NUMERIC => text::NUMERIC,
        _ if let Some(item) = values::item_type(postgres) => {
            DataType::new_list(arrow_type(&item, zone), true)
        }
        _ => values::arrow_type(postgres, zone).unwrap_or(DataType::Utf8),
    }
}

/// The type in which a client is asked for a parameter.
pub fn postgres_type(implied: &DataType) -> Type {
    match implied {
        DataType::UInt32 => Type::OID,
        DataType::List(item) => types::array_of(&postgres_type(item.data_type())),
        other => types::of(other),
    }
}

pub fn decode(bind: &Bind, types: &[Type], zone: &Zone) -> Result<Vec<ScalarValue>> {
    let given = bind.parameters.len();
    let needed = types.len();
    if given != needed {
        return Err(
            Kind::Protocol.error(format!("the statement has {needed} parameters, and got {given}"))
        );
    }
    let are_binary = values::are_binary(&bind.parameter_format_codes, needed)?;
    let one = |place: usize| {
        let value =
            value(bind.parameters[place].as_deref(), &types[place], are_binary[place], zone);
        let is_time = [Type::DATE, Type::TIMESTAMP, Type::TIMESTAMPTZ].contains(&types[place]);
        let hint =
            if is_time { "; it is invalid, or infinity, which is not supported" } else { "" };
        value.ok_or_else(|| {
            Kind::Misfit.error(format!("can't read ${} as {}{hint}", place + 1, types[place]))
        })
    };
    (0..needed).map(one).collect()
}

fn value(
    bytes: Option<&[u8]>,
    postgres: &Type,
    is_binary: bool,
    zone: &Zone,
) -> Option<ScalarValue> {
    let Some(bytes) = bytes else {
        return ScalarValue::try_new_null(&arrow_type(postgres, zone)).ok();
    };
    if let Some(item) = values::item_type(postgres) {
        let as_bytes = |items: Vec<Option<String>>| {
            items.into_iter().map(|item| item.map(String::into_bytes)).collect()
        };
        let items = if is_binary {
            binary_items(bytes)?
        } else {
            text::items(str::from_utf8(bytes).ok()?).map(as_bytes)?
        };
        let items = items.iter().map(|bytes| value(bytes.as_deref(), &item, is_binary, zone));
        return list(items.collect::<Option<_>>()?, arrow_type(&item, zone));
    }
    let value = if is_binary {
        from_binary(bytes, postgres)?
    } else {
        from_text(str::from_utf8(bytes).ok()?, postgres, zone)?
    };
    if *postgres != Type::NUMERIC {
        return value.cast_to(&arrow_type(postgres, zone)).ok();
    }
    let text = value.try_as_str()??.trim();
    let mut exact = Exact::parse(text)?;
    // As in PostgreSQL, 1.50 keeps its zero. The binary form has its scale in the fourth number.
    let scale = if is_binary {
        usize::from((&bytes[6..]).get_u16())
    } else {
        text.split_once('.')
            .filter(|(_, digits)| !digits.contains(['e', 'E']))
            .map_or(0, |(_, digits)| digits.len())
    };
    if let Ok(scale @ ..=ZEROS_SCALE_MAX) = u8::try_from(scale)
        && let Some(units) = exact.in_decimal(DIGITS_MAX, scale)
    {
        exact = Exact { units, scale };
    }
    Some(ScalarValue::Decimal128(Some(exact.units), exact.digits(), exact.scale as i8))
}

/// Decimals get the scale of the finest.
fn list(items: Vec<ScalarValue>, usual: DataType) -> Option<ScalarValue> {
    let scale = |item: &ScalarValue| {
        if let ScalarValue::Decimal128(Some(_), _, scale) = item { Some(*scale) } else { None }
    };
    let common =
        items.iter().filter_map(scale).max().map_or(usual, |scale| DataType::Decimal128(38, scale));
    let items = items.iter().map(|item| item.cast_to(&common).ok()).collect::<Option<Vec<_>>>()?;
    Some(ScalarValue::List(ScalarValue::new_list_nullable(&items, &common)))
}

/// An array has its number of dimensions, a flag, its items' type, the length and first index of
/// each dimension, and the items.
fn binary_items(mut bytes: &[u8]) -> Option<Vec<Option<Vec<u8>>>> {
    let mut next = || bytes.try_get_i32().ok();
    let count = match [next()?, next()?, next()?] {
        [0, ..] => 0,
        [1, ..] => [next()?, next()?][0],
        _ => return None,
    };
    let item = |_| match usize::try_from(bytes.try_get_i32().ok()?) {
        Ok(length) => Some(Some(bytes.split_off(..length)?.to_vec())),
        Err(_) => Some(None),
    };
    (0..count).map(item).collect()
}

/// Drivers add their offset also to dates and local times, where PostgreSQL ignores it.
fn from_text(text: &str, postgres: &Type, zone: &Zone) -> Option<ScalarValue> {
    let written = Written::parse(text.trim());
    Some(match (postgres, written) {
        (&Type::DATE, Some(time)) => (times::micros(time.local).div_euclid(DAY) as i32).into(),
        (&Type::TIMESTAMP, Some(time)) => times::micros(time.local).into(),
        (&Type::TIMESTAMPTZ, Some(time)) => time.instant(zone).into(),
        (&Type::TIME, _) => text.split(['+', '-']).next()?.into(),
        (&Type::BYTEA, _) => ScalarValue::Binary(Some(
            Vec::from_sql_text(postgres, text.as_bytes(), &FormatOptions::default()).ok()?,
        )),
        (&Type::UUID, _) => from_binary(uuid::Uuid::try_parse(text).ok()?.as_bytes(), postgres)?,
        (&Type::INTERVAL, _) => ScalarValue::IntervalMonthDayNano(Some(parse_interval(text).ok()?)),
        _ => text.into(),
    })
}

/// Dates and times come as their numbers, which the caller casts.
fn from_binary(mut bytes: &[u8], postgres: &Type) -> Option<ScalarValue> {
    Some(match (postgres, bytes.len()) {
        (&Type::BOOL, 1) => (bytes.get_u8() != 0).into(),
        (&Type::INT2, 2) => bytes.get_i16().into(),
        (&Type::INT4, 4) => bytes.get_i32().into(),
        (&Type::OID, 4) => bytes.get_u32().into(),
        (&Type::JSONB, 1..) => str::from_utf8(&bytes[1..]).ok()?.into(),
        (&Type::INT8 | &Type::TIME, 8) => bytes.get_i64().into(),
        (&Type::FLOAT4, 4) => bytes.get_f32().into(),
        (&Type::FLOAT8, 8) => bytes.get_f64().into(),
        (&Type::DATE, 4) => bytes.get_i32().checked_add(EPOCH_DAYS)?.into(),
        (&Type::TIMESTAMP | &Type::TIMESTAMPTZ, 8) => {
            bytes.get_i64().checked_add(EPOCH_MICROS)?.into()
        }
        (&Type::INTERVAL, 16) => {
            let micros = bytes.get_i64();
            let days = bytes.get_i32();
            let months = bytes.get_i32();
            ScalarValue::new_interval_mdn(months, days, micros.checked_mul(1_000)?)
        }
        (&Type::NUMERIC, 8..) => {
            let count = bytes.get_u16();
            let weight = bytes.get_i16();
            let sign = bytes.get_u16();
            let _scale = bytes.get_u16();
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
