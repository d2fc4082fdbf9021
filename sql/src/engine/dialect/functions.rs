//! The functions that DataFusion lacks or computes differently.

use super::casts::{INTERVAL, plain};
use super::{Dialect, FUNCTIONS, Typed, udf};
use crate::error::{Kind, Result};
use crate::records::columns;
use crate::records::numbers::{DIGITS_MAX, Exact};
use crate::records::times::{LOCAL, Written};
use datafusion::arrow::array::AsArray;
use datafusion::arrow::datatypes::DataType::{self, *};
use datafusion::arrow::datatypes::Float64Type;
use datafusion::common::ScalarValue;
use datafusion::functions::expr_fn::{nullif, regexp_match, trunc};
use datafusion::functions_nested::expr_fn::{array_compact, array_element};
use datafusion::functions_nested::length::array_length_udf;
use datafusion::logical_expr::{Expr, Operator, lit};

/// A decimal that holds every `bigint`. PostgreSQL's sums and parts of dates are `numeric`, so they
/// neither overflow nor are divided as integers.
pub const WHOLE: DataType = Decimal128(19, 0);

/// These take decimals as they are.
const ON_DECIMALS: &str = "abs arrow_cast arrow_typeof ceil coalesce floor greatest least \
                           make_array nullif nvl round trunc";
/// These return one of their arguments.
const OF_ONE_TYPE: &str = "coalesce greatest least nullif";
/// These take only floats.
const ON_FLOATS: &str =
    "acos asin atan atan2 cbrt cos degrees exp power radians signum sin sqrt tan";
/// These take a time as its text. A sample may find a time in a field that a query treats as text.
const ON_TEXT: &str = "character_length left replace right split_part starts_with substr";

fn is_among(name: &str, list: &str) -> bool {
    list.split(' ').any(|known| known == name)
}

impl Dialect {
    /// `None` leaves the call to DataFusion.
    pub(super) fn function(&self, name: &str, args: &[Typed]) -> Result<Option<Expr>> {
        Ok(Some(match (name, args) {
            ("dlog_cast", [value, to]) => self.convert(value.clone(), &to.1)?,
            ("dlog_common", [value, other]) => self.widen(value, other)?,
            ("dlog_branch", [value, other]) if other.1.is_numeric() => {
                match udf::literal(&value.0).and_then(Exact::parse) {
                    Some(exact) if !other.1.is_floating() => super::operators::literal(exact).0,
                    _ => self.convert(value.clone(), &other.1)?,
                }
            }
            ("dlog_branch", [value, _]) => value.0.clone(),
            ("dlog_in", [value, items @ ..]) => self.is_in(value, items)?,
            ("dlog_summand" | "dlog_real", [Typed(text, Utf8)]) => {
                let error = Kind::Misfit
                    .error(format!("{} is text, which has no sum or average", text.schema_name()));
                return Err(error.with_advice(
                    "cast it with ::numeric, or declare its type with topic('NAME', 'FIELD \
                     double')",
                ));
            }
            ("dlog_bound", [bound]) => match udf::literal(&bound.0) {
                Some(text) if Written::parse(text).is_some() => {
                    self.convert(bound.clone(), &self.zone.data_type())?
                }
                Some(_) => self.convert(bound.clone(), &INTERVAL)?,
                None if bound.1.is_integer() => plain(bound.clone(), &Int64),
                None => bound.0.clone(),
            },
            ("dlog_percentile", [values, share]) => udf::rows(
                "percentile",
                vec![values.0.clone(), plain(share.clone(), &Float64)],
                &Float64,
                percentile,
            ),
            ("array_remove", [array, item])
                if item.0.as_literal().is_some_and(ScalarValue::is_null) =>
            {
                array_compact(array.0.clone())
            }
            ("array_length", _) => nullif(
                array_length_udf().call(args.iter().map(|arg| arg.0.clone()).collect()),
                lit(0_u64),
            ),
            ("dlog_summand", [value]) if value.1.is_integer() => plain(value.clone(), &WHOLE),
            ("dlog_real", [value]) if value.1.is_decimal() => plain(value.clone(), &Float64),
            ("dlog_spelled", [value]) => self.spelled(value.clone())?,
            ("dlog_summand" | "dlog_real", [value]) => value.0.clone(),
            ("mod", [left, right]) => {
                let remainder = self.arithmetic(Operator::Modulo, left.clone(), right.clone())?;
                remainder.unwrap_or_else(|| left.0.clone() % right.0.clone())
            }
            ("div", [left, right]) => {
                let quotient = self.arithmetic(Operator::Divide, left.clone(), right.clone())?;
                let quotient = quotient.ok_or_else(|| udf::wrong_arguments(name))?;
                if left.1.is_integer() && right.1.is_integer() {
                    quotient
                } else {
                    trunc(vec![quotient])
                }
            }
            ("round", [value, digits @ ..]) if value.1.is_floating() && digits.len() <= 1 => {
                round(value, digits.first())
            }
            ("substr", [text, pattern])
                if udf::literal(&pattern.0).is_some_and(|it| it.parse::<i64>().is_err()) =>
            {
                array_element(regexp_match(text.0.clone(), pattern.0.clone(), None), lit(1_i64))
            }
            ("md5", [value]) => {
                udf::rows(name, vec![plain(value.clone(), &Binary)], &Utf8, |values| {
                    let ScalarValue::Binary(Some(bytes)) = &values[0] else { return Ok(None) };
                    Ok(Some(format!("{:x}", md5::compute(bytes))))
                })
            }
            ("quote_ident", [value]) => udf::rows(name, vec![value.0.clone()], &Utf8, |values| {
                Ok(Some(columns::quote(udf::text(&values[0]))))
            }),
            _ => match self.calendar(name, args)?.or(self.json(name, args)?) {
                None if is_among(name, FUNCTIONS) => return Err(udf::wrong_arguments(name)),
                planned => return Ok(planned),
            },
        }))
    }

    /// The arguments of one of DataFusion's functions, in types with which it gives PostgreSQL's
    /// answer.
    pub(super) fn arguments(&self, name: &str, args: Vec<Typed>) -> Result<Vec<Expr>> {
        let has = |test: fn(&DataType) -> bool| {
            is_among(name, OF_ONE_TYPE) && args.iter().any(|arg| test(&arg.1))
        };
        let time = match () {
            () if has(|kind| matches!(kind, Timestamp(_, Some(_)))) => Some(self.zone.data_type()),
            () if has(|kind| matches!(kind, Timestamp(..))) => Some(LOCAL),
            () => has(|kind| *kind == Date32).then_some(Date32),
        };
        // The client is asked for a parameter in the type of the other arguments.
        let number = args.iter().map(|arg| arg.1.clone()).find(DataType::is_numeric);
        let argument = |arg: Typed| match &arg.1 {
            _ if let Some(time) = &time => self.convert(arg, time),
            Null if is_among(name, OF_ONE_TYPE)
                && let Some(number) = &number =>
            {
                self.convert(arg, number)
            }
            kind if kind.is_numeric() && is_among(name, "ln log log10 log2") => {
                Ok(positive(plain(arg, &Float64)))
            }
            Boolean if name.starts_with("concat") => {
                Ok(udf::rows("to letter", vec![arg.0], &Utf8, |values| {
                    Ok(Some(if values[0] == true.into() { "t" } else { "f" }))
                }))
            }
            _ if name.starts_with("concat") => self.convert(arg, &Utf8),
            Timestamp(..) if is_among(name, ON_TEXT) => self.spelled(arg),
            kind if kind.is_numeric() && is_among(name, ON_FLOATS) => Ok(plain(arg, &Float64)),
            Decimal128(_, 0) if !is_among(name, ON_DECIMALS) => Ok(plain(arg, &Int64)),
            _ => Ok(arg.0),
        };
        args.into_iter().map(argument).collect()
    }

    fn spelled(&self, value: Typed) -> Result<Expr> {
        if value.1.is_temporal() { self.convert(value, &Utf8) } else { Ok(value.0) }
    }
}

/// Takes an array of numbers and a share.
fn percentile(args: &[ScalarValue]) -> Result<Option<f64>> {
    let (ScalarValue::List(list), share @ 0.0..=1.0) = (&args[0], udf::float(&args[1])?) else {
        return Err(Kind::Data.error("a percentile must lie between 0 and 1"));
    };
    let mut values = Vec::from_iter(list.value(0).as_primitive::<Float64Type>().iter().flatten());
    values.sort_unstable_by(f64::total_cmp);
    let place = share * values.len().saturating_sub(1) as f64;
    let around = values.get(place.floor() as usize).zip(values.get(place.ceil() as usize));
    Ok(around
        .map(|(low, high)| if low == high { *low } else { low + (high - low) * place.fract() }))
}

fn positive(number: Expr) -> Expr {
    udf::arrays("positive", vec![number], &Float64, |args| {
        match args[0].as_primitive::<Float64Type>().iter().flatten().find(|it| *it <= 0.0) {
            Some(number) => Err(Kind::Data.error(format!("{number} has no logarithm"))),
            None => Ok(args[0].clone()),
        }
    })
}

/// Rounds the decimal digits of a float, so that 1.005 becomes 1.01 as a `numeric` would.
fn round(value: &Typed, digits: Option<&Typed>) -> Expr {
    let digits = digits.map_or(lit(0_i64), |digits| plain(digits.clone(), &Int64));
    udf::rows("round", vec![plain(value.clone(), &Float64), digits], &Float64, |values| {
        let number = udf::float(&values[0])?;
        let digits = udf::int(&values[1])?.clamp(-400, DIGITS_MAX.into()) as i32;
        let exact = if number.abs() < 1e14 {
            Exact::of_double(number)
        } else {
            Exact::parse(&format!("{number:e}"))
        };
        match exact
            .filter(|exact| digits < exact.scale.into())
            .and_then(|exact| exact.rounded(digits))
        {
            Some(units) => format!("{units}e{}", -digits)
                .parse()
                .map(Some)
                .map_err(|why| Kind::Internal.error(why)),
            None if number.abs() < 1e-20 && digits < 20 => Ok(Some(0.0)),
            None => Ok(Some(exact.map_or(number, |exact| {
                format!("{}e-{}", exact.units, exact.scale).parse().unwrap_or(number)
            }))),
        }
    })
}
