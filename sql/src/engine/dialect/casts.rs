//! Conversions between types, both those that a statement asks for and those that an operator
//! needs.

use super::{Dialect, Typed, json, udf};
use crate::engine::text;
use crate::error::{Kind, Result};
use crate::records::numbers::{DIGITS_MAX, Exact};
use crate::records::times::{self, DAY, LOCAL, Written};
use datafusion::arrow::array::{Array, AsArray, Float64Array, StringArray};
use datafusion::arrow::compute::kernels::cast_utils::parse_interval_month_day_nano;
use datafusion::arrow::datatypes::DataType::{self, *};
use datafusion::arrow::datatypes::{
    Field, Float64Type, IntervalMonthDayNano, IntervalUnit, TimeUnit,
};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::expr::Placeholder;
use datafusion::logical_expr::{Expr, cast, lit};
use std::sync::Arc;

pub const INTERVAL: DataType = Interval(IntervalUnit::MonthDayNano);
pub const TIME: DataType = Time64(TimeUnit::Microsecond);
/// The difference of two times.
pub const DURATION: DataType = Duration(TimeUnit::Microsecond);

pub const OF_NUMBERS: &str =
    "make a time with to_timestamp(seconds) or to_timestamp_millis(milliseconds)";

/// A cast that DataFusion makes.
pub(super) fn plain(Typed(expr, from): Typed, to: &DataType) -> Expr {
    if from == *to { expr } else { cast(expr, to.clone()) }
}

/// Reads an interval, also with a part like `-1:30:00`, which Arrow doesn't know.
pub fn parse_interval(text: &str) -> Result<IntervalMonthDayNano> {
    let with_units = |word: &str| {
        let sign = if word.starts_with('-') { "-" } else { "" };
        match Vec::from_iter(word.trim_start_matches('+').split(':'))[..] {
            [hours, minutes] => format!("{hours} hours {sign}{minutes} minutes"),
            [hours, minutes, seconds] => {
                format!("{hours} hours {sign}{minutes} minutes {sign}{seconds} seconds")
            }
            _ if word.parse::<f64>().is_ok() && word == text => format!("{word} seconds"),
            _ => word.to_owned(),
        }
    };
    Ok(parse_interval_month_day_nano(&Vec::from_iter(text.split(' ').map(with_units)).join(" "))?)
}

/// The microseconds by which intervals are compared. A month counts as 30 days.
pub fn span(IntervalMonthDayNano { months, days, nanoseconds }: IntervalMonthDayNano) -> i64 {
    (i64::from(months) * 30 + i64::from(days))
        .saturating_mul(DAY)
        .saturating_add(nanoseconds / 1_000)
}

pub fn interval(value: &ScalarValue) -> Result<IntervalMonthDayNano> {
    match value {
        ScalarValue::IntervalMonthDayNano(Some(interval)) => Ok(*interval),
        duration => Ok(text::interval_of(udf::int(&duration.cast_to(&DURATION)?)?)),
    }
}

fn misfit(value: impl std::fmt::Debug, to: &DataType) -> crate::error::Error {
    Kind::Misfit
        .error(format!("{value:?} can't be read as {}", crate::records::columns::type_name(to)))
}

impl Dialect {
    pub(super) fn convert(&self, Typed(expr, from): Typed, to: &DataType) -> Result<Expr> {
        let expr = json::without_warning(expr);
        let name = format!("to {to}");
        let returns = to.clone();
        Ok(match (&from, to) {
            _ if from == *to => expr,
            // The client is then asked for a value of this type.
            (Null, _) if let Expr::Placeholder(Placeholder { id, .. }) = &expr => {
                Expr::Placeholder(Placeholder {
                    id: id.clone(),
                    field: Some(Field::new("", returns, true).into()),
                })
            }
            (Null, _) | (Utf8View | LargeUtf8 | Utf8, Utf8View | LargeUtf8 | Utf8) => {
                cast(expr, returns)
            }
            (Utf8View | LargeUtf8, _) => self.convert(Typed(cast(expr, Utf8), Utf8), to)?,
            (Utf8, _) => self.parse(expr, to)?,
            (Timestamp(..) | Date32, Timestamp(..) | Date32 | Time64(_)) => {
                self.convert_time(Typed(expr, from), to)
            }
            (_, Utf8)
                if from.is_temporal()
                    || from.is_floating()
                    || from.is_decimal()
                    || matches!(from, List(_)) =>
            {
                let zone = self.zone.clone();
                udf::arrays(&name, vec![expr], to, move |args| {
                    let cell = |row| {
                        args[0].is_valid(row).then(|| text::of(&args[0], row, &zone)).transpose()
                    };
                    Ok(Arc::new((0..args[0].len()).map(cell).collect::<Result<StringArray>>()?))
                })
            }
            (Float32 | Float64, Decimal128(precision, scale)) => {
                to_decimal(expr, *precision, *scale)
            }
            (Float32 | Float64, _) if to.is_integer() => {
                udf::arrays(&name, vec![expr], to, |args| {
                    let rounded: Float64Array = udf::cast(&args[0], &Float64)?
                        .as_primitive::<Float64Type>()
                        .unary(f64::round);
                    Ok(Arc::new(rounded))
                })
            }
            (Decimal128(..), _) if to.is_integer() => udf::arrays(&name, vec![expr], to, |args| {
                udf::cast(&args[0], &Decimal128(DIGITS_MAX, 0))
            }),
            (Duration(_), Interval(_)) => udf::rows(&name, vec![expr], to, |values| {
                Ok(Some(ScalarValue::IntervalMonthDayNano(Some(interval(&values[0])?))))
            }),
            (Interval(_), Duration(_)) => {
                udf::rows(&name, vec![expr], to, |values| Ok(Some(span(interval(&values[0])?))))
            }
            // dlog takes seconds, where PostgreSQL takes no number. These would be milliseconds.
            (_, Timestamp(..)) if from.is_integer() => {
                udf::ints(&name, expr, to, |seconds| match seconds.unsigned_abs() {
                    ..100_000_000_000 => Ok(seconds * times::SECOND),
                    _ => Err(Kind::Misfit
                        .error(format!("{seconds} is too large for seconds since 1970"))
                        .with_advice(OF_NUMBERS)),
                })
            }
            // DataFusion's own cast has the name of its operand, and is mistaken for it in an
            // aggregate.
            _ => udf::arrays(&name, vec![expr], to, |args| Ok(Arc::clone(&args[0]))),
        })
    }

    /// Reads a text. A literal is read at once, so that a wrong one fails even if no row meets it.
    fn parse(&self, expr: Expr, to: &DataType) -> Result<Expr> {
        let zone = self.zone.clone();
        let data_type = to.clone();
        let now = self.now;
        let read = move |text: &str| read(text.trim(), &data_type, &zone, now);
        Ok(match (udf::literal(&expr), to) {
            (Some(text), Binary) if let Some(digits) = text.strip_prefix("\\x") => {
                lit(hex::decode(digits).map_err(|_| misfit(text, to))?)
            }
            (_, Binary) => cast(expr, Binary),
            (Some(text), _) => lit(read(text)?),
            (None, _) => udf::rows(&format!("to {to}"), vec![expr], to, move |values| {
                read(udf::text(&values[0])).map(Some)
            }),
        })
    }

    fn convert_time(&self, from: Typed, to: &DataType) -> Expr {
        let zone = self.zone.clone();
        match (&from.1, to) {
            // A scan sees through this cast.
            (Timestamp(_, a), Timestamp(_, b)) if a.is_some() == b.is_some() => plain(from, to),
            (_, Timestamp(_, Some(_))) => {
                udf::ints("to instant", self.local(from), &self.zone.data_type(), move |local| {
                    Ok(zone.instant(local))
                })
            }
            (_, Date32) => {
                udf::ints("to date", self.local(from), to, |local| Ok(local.div_euclid(DAY)))
            }
            (_, Time64(_)) => {
                udf::ints("to time", self.local(from), &TIME, |local| Ok(local.rem_euclid(DAY)))
            }
            _ => self.local(from),
        }
    }

    /// A date or a time as the session's clocks show it.
    pub(super) fn local(&self, time: Typed) -> Expr {
        let zone = self.zone.clone();
        match &time.1 {
            Timestamp(_, Some(_)) => {
                udf::ints("to local", plain(time, &self.zone.data_type()), &LOCAL, move |instant| {
                    Ok(zone.local(instant))
                })
            }
            Date32 => udf::ints("to midnight", time.0, &LOCAL, |days| Ok(days.saturating_mul(DAY))),
            _ => plain(time, &LOCAL),
        }
    }
}

fn to_decimal(expr: Expr, precision: u8, scale: i8) -> Expr {
    let to = Decimal128(precision, scale);
    let is_literal = expr.as_literal().is_some();
    udf::rows(&format!("to {to}"), vec![expr], &to.clone(), move |values| {
        let number = udf::float(&values[0])?;
        let exact = if is_literal {
            Exact::parse(&format!("{number:e}"))
        } else {
            Exact::of_double(number)
        };
        let exact = exact.or((number.abs() < 1e-20).then_some(Exact { units: 0, scale: 0 }));
        decimal(exact, precision, scale).map(Some).ok_or_else(|| misfit(number, &to))
    })
}

fn decimal(exact: Option<Exact>, precision: u8, scale: i8) -> Option<ScalarValue> {
    let units = exact?
        .rounded(scale.into())
        .filter(|units| units.unsigned_abs() < 10_u128.pow(precision.into()))?;
    Some(ScalarValue::Decimal128(Some(units), precision, scale))
}

/// A time in digits, or by a name such as `today`.
fn written(text: &str, zone: &times::Zone, now: i64) -> Option<Written> {
    Written::parse(text).or_else(|| {
        let now = zone.local(now);
        let today = now.div_euclid(DAY) * DAY;
        let named =
            [("now", now), ("today", today), ("yesterday", today - DAY), ("tomorrow", today + DAY)];
        let (_, local) = named.into_iter().find(|(name, _)| *name == text)?;
        Some(Written { local: times::civil(local).ok()?, has_time: true, offset: None })
    })
}

fn read(text: &str, to: &DataType, zone: &times::Zone, now: i64) -> Result<ScalarValue> {
    Ok(match to {
        Timestamp(..) | Date32 if let Some(time) = written(text, zone, now) => match to {
            Timestamp(_, Some(_)) => {
                ScalarValue::TimestampMicrosecond(Some(time.instant(zone)), Some(zone.name.clone()))
            }
            Timestamp(..) => {
                ScalarValue::TimestampMicrosecond(Some(times::micros(time.local)), None)
            }
            _ => ScalarValue::Date32(Some(times::micros(time.local).div_euclid(DAY) as i32)),
        },
        Interval(_) => ScalarValue::IntervalMonthDayNano(Some(parse_interval(text)?)),
        Duration(_) => ScalarValue::DurationMicrosecond(Some(span(parse_interval(text)?))),
        Decimal128(precision, scale) => {
            decimal(Exact::parse(text), *precision, *scale).ok_or_else(|| misfit(text, to))?
        }
        List(item) => {
            let item = item.data_type();
            let one = |text: Option<String>| {
                text.map_or(Ok(ScalarValue::try_new_null(item)?), |it| read(&it, item, zone, now))
            };
            let items = text::items(text)
                .ok_or_else(|| Kind::Misfit.error(format!("{text:?} is no array like {{1,2}}")))?;
            ScalarValue::List(ScalarValue::new_list_nullable(
                &items.into_iter().map(one).collect::<Result<Vec<_>>>()?,
                item,
            ))
        }
        _ => ScalarValue::from(text).cast_to(to).map_err(|_| misfit(text, to))?,
    })
}
