//! [`Encoder`]: Arrow's values as PostgreSQL's, in text or binary form.

use super::wire::without_nul;
use crate::engine::dialect::udf::cast;
use crate::engine::system::types;
use crate::engine::text;
use crate::error::{Kind, Result};
use crate::records::times::{LOCAL, Zone};
use crate::records::warnings::Warnings;
use bytes::{BufMut, BytesMut};
use datafusion::arrow::array::{Array, ArrayRef, AsArray, IntervalMonthDayNanoArray, RecordBatch};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, DurationMicrosecondType, Float32Type, Float64Type, Int16Type, Int32Type,
    Int64Type, IntervalMonthDayNanoType, IntervalUnit, Schema, Time64MicrosecondType, TimeUnit,
    TimestampMicrosecondType,
};
use pgwire::api::Type;
use pgwire::messages::data::{DataRow, FORMAT_CODE_BINARY, FieldDescription, RowDescription};
use std::sync::Arc;

/// PostgreSQL counts time from the year 2000.
pub const EPOCH_DAYS: i32 = 10_957;
pub const EPOCH_MICROS: i64 = EPOCH_DAYS as i64 * 86_400_000_000;
/// The sign of a negative `numeric`.
pub const NEGATIVE: u16 = 0x4000;

/// The type of an array's items.
pub fn item_type(array: &Type) -> Option<Type> {
    types::ALL.into_iter().find(|(_, known, _)| known == array).map(|(item, ..)| item)
}

/// The type of Arrow that has the same values.
pub fn arrow_type(postgres: &Type, zone: &Zone) -> Option<DataType> {
    Some(match *postgres {
        Type::BOOL => DataType::Boolean,
        Type::INT2 => DataType::Int16,
        Type::INT4 => DataType::Int32,
        Type::INT8 => DataType::Int64,
        Type::FLOAT4 => DataType::Float32,
        Type::FLOAT8 => DataType::Float64,
        Type::BYTEA => DataType::Binary,
        Type::DATE => DataType::Date32,
        Type::TIME => DataType::Time64(TimeUnit::Microsecond),
        Type::TIMESTAMP => LOCAL,
        Type::TIMESTAMPTZ => zone.data_type(),
        Type::INTERVAL => DataType::Interval(IntervalUnit::MonthDayNano),
        _ => return None,
    })
}

/// Whether each of `count` values is binary. A single code counts for all.
pub fn are_binary(codes: &[i16], count: usize) -> Result<Vec<bool>> {
    match codes {
        [] | [_] => Ok(vec![codes == [FORMAT_CODE_BINARY]; count]),
        _ if codes.len() == count => {
            Ok(codes.iter().map(|code| *code == FORMAT_CODE_BINARY).collect())
        }
        _ => {
            Err(Kind::Protocol
                .error(format!("there are {} formats for {count} values", codes.len())))
        }
    }
}

/// A statement's result may get other types at each run, since parameters count as literals. The
/// types that the client was told stay.
pub struct Encoder {
    columns: Vec<Column>,
    zone: Zone,
    warnings: Warnings,
}

struct Column {
    name: String,
    postgres: Type,
    is_binary: bool,
}

impl Encoder {
    pub fn new(
        schema: &Schema,
        format_codes: &[i16],
        zone: &Zone,
        warnings: &Warnings,
    ) -> Result<Encoder> {
        i16::try_from(schema.fields().len())
            .map_err(|_| Kind::Unsupported.error("the result has too many columns"))?;
        let columns =
            schema.fields().iter().zip(are_binary(format_codes, schema.fields().len())?).map(
                |(field, is_binary)| Column {
                    name: without_nul(field.name()),
                    postgres: types::of(field.data_type()),
                    is_binary,
                },
            );
        Ok(Encoder { columns: columns.collect(), zone: zone.clone(), warnings: warnings.clone() })
    }

    pub fn description(&self) -> RowDescription {
        let field = |it: &Column| {
            FieldDescription::new(
                it.name.clone(),
                0,
                0,
                it.postgres.oid(),
                -1,
                -1,
                it.is_binary.into(),
            )
        };
        RowDescription::new(self.columns.iter().map(field).collect())
    }

    pub fn encode(&self, batch: &RecordBatch) -> Result<Vec<DataRow>> {
        let arrays = batch
            .columns()
            .iter()
            .zip(&self.columns)
            .map(|(array, column)| self.conform(array, &column.postgres));
        let arrays = arrays.collect::<Result<Vec<_>>>()?;
        let mut out = BytesMut::new();
        let encode_row = |row| {
            for (array, column) in arrays.iter().zip(&self.columns) {
                self.put(array, row, &column.postgres, column.is_binary, &mut out)?;
            }
            Ok(DataRow::new(out.split(), self.columns.len() as i16))
        };
        (0..batch.num_rows()).map(encode_row).collect()
    }

    fn conform(&self, array: &ArrayRef, postgres: &Type) -> Result<ArrayRef> {
        match (array.data_type(), arrow_type(postgres, &self.zone)) {
            (DataType::Duration(_), _) => {
                let micros = cast(array, &DataType::Duration(TimeUnit::Microsecond))?;
                let intervals: IntervalMonthDayNanoArray =
                    micros.as_primitive::<DurationMicrosecondType>().unary(text::interval_of);
                Ok(Arc::new(intervals))
            }
            (from, Some(to))
                if to.is_integer()
                    && !from.is_integer()
                    && cast(&cast(array, &to)?, from)? != Arc::clone(array) =>
            {
                Err(Kind::Data
                    .error("a parameter has made an integer column fractional")
                    .with_advice("cast the parameter, as in $1::double"))
            }
            (_, Some(to)) => cast(array, &to),
            (_, None) => Ok(Arc::clone(array)),
        }
    }

    /// Appends a value after its length.
    fn put(
        &self,
        array: &ArrayRef,
        row: usize,
        postgres: &Type,
        is_binary: bool,
        out: &mut BytesMut,
    ) -> Result<()> {
        // The length of NULL, until a value replaces it.
        out.put_i32(-1);
        if array.is_null(row) {
            return Ok(());
        }
        let start = out.len();
        match (postgres, array.as_list_opt::<i32>().zip(item_type(postgres))) {
            (_, Some((list, item))) if is_binary => self.put_array(&list.value(row), &item, out)?,
            (&Type::NUMERIC, _) if is_binary && array.data_type().is_floating() => {
                put_numeric(
                    &cast(&array.slice(row, 1), &DataType::Float64)?
                        .as_primitive::<Float64Type>()
                        .value(0)
                        .to_string(),
                    out,
                )?;
            }
            (&Type::NUMERIC, _) if is_binary => {
                put_numeric(&text::of(array, row, &self.zone)?, out)?
            }
            _ if is_binary && *postgres != Type::TEXT => put_binary(array, row, out)?,
            _ => self.put_text(&text::of(array, row, &self.zone)?, out),
        }
        let length = (out.len() - start) as i32;
        out[start - 4..start].copy_from_slice(&length.to_be_bytes());
        Ok(())
    }

    /// Clients in C would end the text at a zero byte.
    fn put_text(&self, text: &str, out: &mut BytesMut) {
        if !text.contains('\0') {
            return out.put_slice(text.as_bytes());
        }
        self.warnings.add(
            "PostgreSQL's text can't have a zero byte, so it is sent as U+FFFD; ::bytea keeps it"
                .to_owned(),
        );
        out.put_slice(without_nul(text).as_bytes());
    }

    fn put_array(&self, items: &ArrayRef, postgres: &Type, out: &mut BytesMut) -> Result<()> {
        let items = self.conform(items, postgres)?;
        out.put_i32((!items.is_empty()).into());
        out.put_i32((items.null_count() > 0).into());
        out.put_u32(postgres.oid());
        if !items.is_empty() {
            out.put_i32(items.len() as i32);
            out.put_i32(1);
        }
        (0..items.len()).try_for_each(|row| self.put(&items, row, postgres, true, out))
    }
}

fn put_binary(array: &dyn Array, row: usize, out: &mut BytesMut) -> Result<()> {
    match array.data_type() {
        DataType::Boolean => out.put_u8(array.as_boolean().value(row).into()),
        DataType::Int16 => out.put_i16(array.as_primitive::<Int16Type>().value(row)),
        DataType::Int32 => out.put_i32(array.as_primitive::<Int32Type>().value(row)),
        DataType::Int64 => out.put_i64(array.as_primitive::<Int64Type>().value(row)),
        DataType::Float32 => out.put_f32(array.as_primitive::<Float32Type>().value(row)),
        DataType::Float64 => out.put_f64(array.as_primitive::<Float64Type>().value(row)),
        DataType::Binary => out.put_slice(array.as_binary::<i32>().value(row)),
        DataType::Date32 => {
            out.put_i32(array.as_primitive::<Date32Type>().value(row).saturating_sub(EPOCH_DAYS))
        }
        DataType::Time64(_) => {
            out.put_i64(array.as_primitive::<Time64MicrosecondType>().value(row))
        }
        DataType::Timestamp(..) => {
            out.put_i64(
                array
                    .as_primitive::<TimestampMicrosecondType>()
                    .value(row)
                    .saturating_sub(EPOCH_MICROS),
            );
        }
        DataType::Interval(_) => {
            let interval = array.as_primitive::<IntervalMonthDayNanoType>().value(row);
            out.put_i64(interval.nanoseconds / 1_000);
            out.put_i32(interval.days);
            out.put_i32(interval.months);
        }
        other => return Err(Kind::Internal.error(format!("{other} has no binary form"))),
    }
    Ok(())
}

/// A `numeric` has digits of base 10,000, after their count, the exponent, the sign and the scale.
fn put_numeric(decimal: &str, out: &mut BytesMut) -> Result<()> {
    if decimal.contains(char::is_alphabetic) {
        return Err(Kind::Data.error(format!("{decimal} is no numeric")));
    }
    let unsigned = decimal.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let before = whole.len().next_multiple_of(4);
    let after = fraction.len().next_multiple_of(4);
    let padded = format!("{whole:0>before$}{fraction:0<after$}");
    let groups = padded
        .as_bytes()
        .chunks(4)
        .map(|group| group.iter().fold(0, |sum, digit| sum * 10 + u16::from(digit - b'0')));
    let digits = Vec::from_iter(groups.skip_while(|digit| *digit == 0));
    out.put_u16(digits.len() as u16);
    out.put_i16(if digits.is_empty() { 0 } else { digits.len() as i16 - (after / 4) as i16 - 1 });
    out.put_u16(if decimal.starts_with('-') { NEGATIVE } else { 0 });
    out.put_u16(fraction.len() as u16);
    digits.into_iter().for_each(|digit| out.put_u16(digit));
    Ok(())
}
