//! [`Encoder`]: Arrow's values as PostgreSQL's, in text or binary form.

use super::wire::without_nul;
use crate::engine::rows;
use crate::error::{Kind, Result};
use crate::records::columns::{self, UTC};
use bytes::{BufMut, BytesMut};
use datafusion::arrow::array::{Array, AsArray, RecordBatch};
use datafusion::arrow::datatypes::{
    DataType, Date32Type, Field, Float32Type, Float64Type, Int16Type, Int32Type, Int64Type, IntervalMonthDayNano,
    IntervalMonthDayNanoType, IntervalUnit, Schema, SchemaRef, Time64MicrosecondType, TimeUnit,
    TimestampMicrosecondType,
};
use datafusion::arrow::util::display::{ArrayFormatter, FormatOptions};
use pgwire::api::Type;
use pgwire::messages::data::{DataRow, FORMAT_CODE_BINARY, FieldDescription, RowDescription};
use std::collections::VecDeque;

/// PostgreSQL counts time from the year 2000.
pub const EPOCH_DAYS: i32 = 10_957;
pub const EPOCH_MICROS: i64 = EPOCH_DAYS as i64 * 86_400_000_000;
/// The sign of a negative `numeric`.
pub const NEGATIVE: u16 = 0x4000;

const FORMAT: FormatOptions<'_> = FormatOptions::new()
    .with_timestamp_format(Some("%Y-%m-%d %H:%M:%S%.f"))
    .with_timestamp_tz_format(Some("%Y-%m-%d %H:%M:%S%.f+00"));

/// The type in which a column is sent. What PostgreSQL lacks is text.
pub fn postgres_type(data_type: &DataType) -> Type {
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
        _ => Type::TEXT,
    }
}

/// The type of Arrow that has the same values.
pub fn arrow_type(postgres: &Type) -> Option<DataType> {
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
        Type::TIMESTAMP => DataType::Timestamp(TimeUnit::Microsecond, None),
        Type::TIMESTAMPTZ => DataType::Timestamp(TimeUnit::Microsecond, Some(UTC.into())),
        Type::INTERVAL => DataType::Interval(IntervalUnit::MonthDayNano),
        _ => return None,
    })
}

/// The type of a table's column, as `information_schema` spells it.
pub fn long_name(data_type: &DataType) -> &'static str {
    match data_type {
        DataType::Float64 => "double precision",
        DataType::Timestamp(..) => "timestamp with time zone",
        other => columns::type_name(other),
    }
}

/// Whether each of `count` values is binary. A single code counts for all.
pub fn are_binary(codes: &[i16], count: usize) -> Result<Vec<bool>> {
    match codes {
        [] | [_] => Ok(vec![codes == [FORMAT_CODE_BINARY]; count]),
        _ if codes.len() == count => Ok(codes.iter().map(|code| *code == FORMAT_CODE_BINARY).collect()),
        _ => Err(Kind::Protocol.error(format!("there are {} formats for {count} values", codes.len()))),
    }
}

pub struct Encoder {
    /// With the types of [`arrow_type`].
    schema: SchemaRef,
    are_binary: Vec<bool>,
    count: i16,
}

impl Encoder {
    pub fn new(schema: &Schema, format_codes: &[i16]) -> Result<Encoder> {
        let fields = Vec::from_iter(schema.fields().iter().map(|field| {
            let data_type = arrow_type(&postgres_type(field.data_type()));
            Field::new(without_nul(field.name()), data_type.unwrap_or_else(|| field.data_type().clone()), true)
        }));
        let count = fields.len().try_into().map_err(|_| Kind::Unsupported.error("the result has too many columns"))?;
        Ok(Encoder { are_binary: are_binary(format_codes, fields.len())?, schema: Schema::new(fields).into(), count })
    }

    pub fn description(&self) -> RowDescription {
        let fields = self.schema.fields().iter().zip(&self.are_binary).map(|(field, is_binary)| {
            let oid = postgres_type(field.data_type()).oid();
            FieldDescription::new(field.name().clone(), 0, 0, oid, -1, -1, i16::from(*is_binary))
        });
        RowDescription::new(fields.collect())
    }

    pub fn encode(&self, batch: &RecordBatch) -> Result<VecDeque<DataRow>> {
        let batch = rows::conform(batch, &self.schema)?;
        let formatters = batch.columns().iter().map(|array| ArrayFormatter::try_new(array, &FORMAT));
        let (formatters, mut out) = (formatters.collect::<Result<Vec<_>, _>>()?, BytesMut::new());
        let encode_row = |row| {
            for ((array, formatter), is_binary) in batch.columns().iter().zip(&formatters).zip(&self.are_binary) {
                // The length of NULL, until a value replaces it.
                out.put_i32(-1);
                if array.is_valid(row) {
                    let (start, put) = (out.len(), if *is_binary { put_binary } else { put_text });
                    put(array, formatter, row, &mut out)?;
                    let length = (out.len() - start) as i32;
                    out[start - 4..start].copy_from_slice(&length.to_be_bytes());
                }
            }
            Ok(DataRow::new(out.split(), self.count))
        };
        (0..batch.num_rows()).map(encode_row).collect()
    }
}

fn put_text(array: &dyn Array, formatter: &ArrayFormatter<'_>, row: usize, out: &mut BytesMut) -> Result<()> {
    match array.data_type() {
        DataType::Boolean => out.put_u8(if array.as_boolean().value(row) { b't' } else { b'f' }),
        DataType::Float32 | DataType::Float64 => {
            let text = formatter.value(row).try_to_string()?;
            out.put_slice(text.trim_end_matches(".0").replace("inf", "Infinity").as_bytes());
        }
        DataType::Binary => {
            out.put_slice(b"\\x");
            formatter.value(row).write(out)?;
        }
        DataType::Interval(_) => {
            out.put_slice(interval_text(array.as_primitive::<IntervalMonthDayNanoType>().value(row)).as_bytes())
        }
        _ => formatter.value(row).write(out)?,
    }
    Ok(())
}

fn interval_text(IntervalMonthDayNano { months, days, nanoseconds }: IntervalMonthDayNano) -> String {
    let part = |count: i32, unit: &str| if count == 0 { String::new() } else { format!("{count} {unit} ") };
    let (sign, micros) = (if nanoseconds < 0 { "-" } else { "" }, nanoseconds.unsigned_abs() / 1_000);
    let (seconds, fraction) = (micros / 1_000_000, micros % 1_000_000);
    let time = format!("{sign}{:02}:{:02}:{:02}.{fraction:06}", seconds / 3_600, seconds / 60 % 60, seconds % 60);
    part(months, "mons") + &part(days, "days") + time.trim_end_matches(".000000")
}

fn put_binary(array: &dyn Array, formatter: &ArrayFormatter<'_>, row: usize, out: &mut BytesMut) -> Result<()> {
    match array.data_type() {
        DataType::Boolean => out.put_u8(array.as_boolean().value(row).into()),
        DataType::Int16 => out.put_i16(array.as_primitive::<Int16Type>().value(row)),
        DataType::Int32 => out.put_i32(array.as_primitive::<Int32Type>().value(row)),
        DataType::Int64 => out.put_i64(array.as_primitive::<Int64Type>().value(row)),
        DataType::Float32 => out.put_f32(array.as_primitive::<Float32Type>().value(row)),
        DataType::Float64 => out.put_f64(array.as_primitive::<Float64Type>().value(row)),
        decimal if decimal.is_numeric() => put_numeric(&formatter.value(row).try_to_string()?, out),
        DataType::Binary => out.put_slice(array.as_binary::<i32>().value(row)),
        DataType::Date32 => out.put_i32(array.as_primitive::<Date32Type>().value(row).saturating_sub(EPOCH_DAYS)),
        DataType::Time64(_) => out.put_i64(array.as_primitive::<Time64MicrosecondType>().value(row)),
        DataType::Timestamp(..) => {
            out.put_i64(array.as_primitive::<TimestampMicrosecondType>().value(row).saturating_sub(EPOCH_MICROS));
        }
        DataType::Interval(_) => {
            let interval = array.as_primitive::<IntervalMonthDayNanoType>().value(row);
            out.put_i64(interval.nanoseconds / 1_000);
            out.put_i32(interval.days);
            out.put_i32(interval.months);
        }
        _ => formatter.value(row).write(out)?,
    }
    Ok(())
}

/// A `numeric` has digits of base 10,000, after their count, the exponent, the sign and the scale.
fn put_numeric(decimal: &str, out: &mut BytesMut) {
    let unsigned = decimal.trim_start_matches('-');
    let (whole, fraction) = unsigned.split_once('.').unwrap_or((unsigned, ""));
    let (before, after) = (whole.len().next_multiple_of(4), fraction.len().next_multiple_of(4));
    let padded = format!("{whole:0>before$}{fraction:0<after$}");
    let groups =
        padded.as_bytes().chunks(4).map(|group| group.iter().fold(0, |sum, digit| sum * 10 + u16::from(digit - b'0')));
    let digits = Vec::from_iter(groups.skip_while(|digit| *digit == 0));
    out.put_u16(digits.len() as u16);
    out.put_i16(if digits.is_empty() { 0 } else { digits.len() as i16 - (after / 4) as i16 - 1 });
    out.put_u16(if decimal.starts_with('-') { NEGATIVE } else { 0 });
    out.put_u16(fraction.len() as u16);
    digits.into_iter().for_each(|digit| out.put_u16(digit));
}
