//! Comparisons and arithmetic.
//!
//! A literal like `0.1` is a `numeric` in PostgreSQL and a `double` here. To get the same answers,
//! it counts as a decimal beside integers and decimals. A result that only such literals make
//! fractional is a `double` again.

use super::casts::{self, DURATION, INTERVAL, plain};
use super::{Dialect, Typed, json, udf};
use crate::error::{Kind, Result};
use crate::records::numbers::{DIGITS_MAX, Exact};
use crate::records::times::{DAY, LOCAL, UTC, Written};
use datafusion::arrow::array::AsArray;
use datafusion::arrow::compute::kernels::numeric;
use datafusion::arrow::datatypes::DataType::{self, *};
use datafusion::arrow::datatypes::Float64Type;
use datafusion::arrow::error::ArrowError;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::functions::expr_fn::{lower, power, starts_with};
use datafusion::functions_nested::expr_fn::array_has_any;
use datafusion::logical_expr::{Expr, ExprSchemable, Operator, binary_expr, cast, lit};
use datafusion::sql::sqlparser::ast::BinaryOperator as Op;

/// The largest integer up to which a double holds all.
const EXACT_MAX: u64 = 1 << 53;
/// DataFusion analyses the list of an `IN` in quadratic time, so a longer one is hidden in a call.
const VISIBLE_ITEMS_MAX: usize = 1_000;
/// The name of a call that makes a `double` from an exact result, with the digits that this can
/// have.
const INEXACT: &str = "to double";

impl Dialect {
    /// `None` leaves the operator to DataFusion.
    pub(super) fn operator(&self, op: &Op, left: Typed, right: Typed) -> Result<Option<Expr>> {
        let arithmetic = |op| self.arithmetic(op, left.clone(), right.clone());
        let compare = |op| Ok(Some(self.compare(op, left.clone(), right.clone())?));
        let text = |operand: Typed| self.convert(operand, &Utf8);
        match op {
            Op::Arrow | Op::HashArrow => {
                Ok(Some(self.warn_of_order(json::step(left, right, op, false))))
            }
            Op::LongArrow | Op::HashLongArrow => Ok(Some(json::step(left, right, op, true))),
            Op::AtArrow | Op::ArrowAt | Op::Question if left.1 == Utf8 => {
                let error =
                    Kind::Unsupported.error(format!("the operator {op} on JSON is not supported"));
                Err(error
                    .with_advice("compare a member, as in x->>'a' = 'b' or x->'a' is not null"))
            }
            Op::PGExp => Ok(Some(power(plain(left, &Float64), plain(right, &Float64)))),
            Op::PGOverlap => Ok(Some(array_has_any(left.0, right.0))),
            Op::PGStartsWith => Ok(Some(starts_with(left.0, right.0))),
            Op::StringConcat if matches!(left.1, List(_)) && right.0 == lit(ScalarValue::Null) => {
                Ok(Some(left.0))
            }
            // DataFusion infers the type of a parameter from the other operand.
            _ if left.1 == Null || right.1 == Null => Ok(None),
            Op::Eq => compare(Operator::Eq),
            Op::NotEq => compare(Operator::NotEq),
            Op::Lt => compare(Operator::Lt),
            Op::LtEq => compare(Operator::LtEq),
            Op::Gt => compare(Operator::Gt),
            Op::GtEq => compare(Operator::GtEq),
            Op::Plus => arithmetic(Operator::Plus),
            Op::Minus => arithmetic(Operator::Minus),
            Op::Multiply => arithmetic(Operator::Multiply),
            Op::Divide => arithmetic(Operator::Divide),
            Op::Modulo => arithmetic(Operator::Modulo),
            Op::StringConcat
                if ![&left.1, &right.1].iter().any(|kind| matches!(kind, List(_) | Binary)) =>
            {
                Ok(Some(binary_expr(text(left)?, Operator::StringConcat, text(right)?)))
            }
            _ => Ok(None),
        }
    }

    fn compare(&self, op: Operator, left: Typed, right: Typed) -> Result<Expr> {
        if matches!(op, Operator::Eq | Operator::NotEq) {
            let [left, right] =
                [left, right].map(|Typed(expr, kind)| Typed(json::without_warning(expr), kind));
            return self.align(left, right).map(|(left, right)| binary_expr(left, op, right));
        }
        for (text, other) in [(&left, &right), (&right, &left)] {
            let is_time =
                udf::literal(&other.0).and_then(Written::parse).is_some_and(|time| time.has_time);
            if is_time && text.1.is_string() && text.0.as_literal().is_none() {
                let name = text.0.schema_name();
                self.warnings.add(format!(
                    "{name} is text, and is compared with a time as text; cast it with \
                     ::timestamptz"
                ));
            }
        }
        self.align(left, right).map(|(left, right)| binary_expr(left, op, right))
    }

    /// Whether `value` equals one of `items`.
    pub(super) fn is_in(&self, value: &Typed, items: &[Typed]) -> Result<Expr> {
        let value = Typed(json::without_warning(value.0.clone()), value.1.clone());
        // The value may be cast to another type for some of the items.
        let mut lists: Vec<(Expr, Vec<Expr>)> = Vec::new();
        for item in items {
            let (own, item) = self.align(value.clone(), item.clone())?;
            match lists.iter_mut().find(|(known, _)| *known == own) {
                Some((_, list)) => list.push(item),
                None => lists.push((own, vec![item])),
            }
        }
        let any = lists
            .into_iter()
            .map(|(own, list)| own.in_list(list, false))
            .reduce(Expr::or)
            .unwrap_or(lit(false));
        if items.len() <= VISIBLE_ITEMS_MAX {
            return Ok(any);
        }
        Ok(udf::arrays("in", vec![any], &Boolean, |args| Ok(args[0].clone())))
    }

    /// The letters of UUIDs may have either case.
    fn are_uuids(&self, column: &Typed, other: &Typed) -> bool {
        let is_column = |it: &Typed| {
            it.1.is_string() && it.0.try_as_col().is_some_and(|it| self.uuids.contains(&it.name))
        };
        is_column(column) && (is_column(other) || udf::literal(&other.0).is_some())
    }

    /// Gives two values types that DataFusion compares as PostgreSQL does.
    fn align(&self, left: Typed, right: Typed) -> Result<(Expr, Expr)> {
        let is = |test: fn(&DataType) -> bool| test(&left.1) || test(&right.1);
        let (text, other) = if left.1.is_string() { (&left, &right) } else { (&right, &left) };
        let is_text = text.1.is_string();
        let common = match () {
            () if is(DataType::is_null) => return Ok((left.0, right.0)),
            () if self.are_uuids(&left, &right) || self.are_uuids(&right, &left) => {
                return Ok((lower(left.0), lower(right.0)));
            }
            () if is(DataType::is_numeric) && is(|kind| matches!(kind, Timestamp(..) | Date32)) => {
                return Err(Kind::Syntax
                    .error("a time can't be compared with a number")
                    .with_advice(casts::OF_NUMBERS));
            }
            () if is(|kind| matches!(kind, Duration(_) | Interval(_))) => DURATION,
            () if is(|kind| matches!(kind, Timestamp(_, Some(_)))) => self.zone.data_type(),
            () if is(|kind| matches!(kind, Timestamp(..))) => LOCAL,
            () if is_text && matches!(other.1, Date32 | Time64(_) | Boolean) => other.1.clone(),
            () if other.1 == Binary && udf::literal(&text.0).is_some() => Binary,
            () if is_text && other.1.is_numeric() => match udf::literal(&text.0) {
                Some(digits)
                    if !other.1.is_floating()
                        && let Some(exact) = Exact::parse(digits.trim()) =>
                {
                    let [left, right] = [&left, &right]
                        .map(|it| if it.1.is_string() { literal(exact).0 } else { it.0.clone() });
                    return Ok((left, right));
                }
                None if other
                    .0
                    .as_literal()
                    .and_then(|it| udf::int(it).ok())
                    .is_some_and(|it| it.unsigned_abs() < EXACT_MAX) =>
                {
                    Float64
                }
                _ => other.1.clone(),
            },
            () if left.1.is_numeric() && right.1.is_numeric() => {
                match as_exact(&left).zip(as_exact(&right)) {
                    Some((left, right)) => return Ok((left.0, right.0)),
                    None => return Ok((plain(left, &Float64), plain(right, &Float64))),
                }
            }
            () => return Ok((left.0, right.0)),
        };
        Ok((self.convert(left, &common)?, self.convert(right, &common)?))
    }

    /// `value` in the type that PostgreSQL chooses for a column that also has `other`.
    pub(super) fn widen(&self, value: &Typed, other: &Typed) -> Result<Expr> {
        let is = |test: fn(&DataType) -> bool| test(&value.1) || test(&other.1);
        let both = |test: fn(&DataType) -> bool| test(&value.1) && test(&other.1);
        let common =
            if value.1 == other.1 || is(DataType::is_null) || udf::literal(&other.0).is_some() {
                value.1.clone()
            } else if udf::literal(&value.0).is_some() {
                other.1.clone()
            } else if both(|kind| matches!(kind, Timestamp(..) | Date32)) {
                if is(|kind| matches!(kind, Timestamp(_, Some(_)))) {
                    self.zone.data_type()
                } else {
                    LOCAL
                }
            } else if both(|kind| matches!(kind, Duration(_) | Interval(_))) {
                INTERVAL
            } else if both(DataType::is_integer) {
                Int64
            } else if !both(DataType::is_numeric) {
                value.1.clone()
            } else if is(DataType::is_decimal)
                && let Some((value, other)) = as_exact(value).zip(as_exact(other))
            {
                let [(digits, scale), (other_digits, other_scale)] = [sizes(&value), sizes(&other)];
                let whole = (digits as i8 - scale).max(other_digits as i8 - other_scale);
                let scale = scale.max(other_scale);
                return self
                    .convert(value, &Decimal128(DIGITS_MAX.min((whole + scale) as u8), scale));
            } else {
                Float64
            };
        self.convert(value.clone(), &common)
    }

    pub(super) fn arithmetic(
        &self,
        op: Operator,
        left: Typed,
        right: Typed,
    ) -> Result<Option<Expr>> {
        let read = |text: Typed, other: &DataType| -> Result<Typed> {
            let to = match other {
                _ if udf::literal(&text.0).is_none() || other.is_string() => return Ok(text),
                Timestamp(..) | Date32 if op == Operator::Plus => INTERVAL,
                other => other.clone(),
            };
            Ok(Typed(self.convert(text, &to)?, to))
        };
        let left = read(left, &right.1)?;
        let right = read(right, &left.1)?;
        if left.1.is_numeric() && right.1.is_numeric() {
            return Ok(Some(numbers(op, left, right)?));
        }
        let as_time = |time: Typed| if time.1 == Date32 { self.local(time) } else { time.0 };
        Ok(Some(match (op, &left.1, &right.1) {
            (Operator::Minus, Date32, Date32) => numbers(op, left, right)?,
            (Operator::Minus, Timestamp(..) | Date32, Timestamp(..) | Date32) => {
                let (left, right) = self.align(left, right)?;
                left - right
            }
            (Operator::Plus | Operator::Minus, Date32, days) if days.is_numeric() => {
                cast(numbers(op, left, right)?, Date32)
            }
            // Arrow fails where the result lies in an hour that the zone skips or repeats.
            (
                Operator::Plus | Operator::Minus,
                Timestamp(_, Some(_)),
                Interval(_) | Duration(_),
            ) if &*self.zone.name != UTC => {
                self.shift(left, op == Operator::Minus, self.convert(right, &INTERVAL)?)
            }
            (
                Operator::Plus | Operator::Minus,
                Timestamp(..) | Date32,
                Interval(_) | Duration(_),
            ) => binary_expr(as_time(left), op, self.convert(right, &INTERVAL)?),
            (Operator::Plus | Operator::Minus, Interval(_), Duration(_))
            | (Operator::Plus | Operator::Minus, Duration(_), Interval(_)) => {
                binary_expr(self.convert(left, &INTERVAL)?, op, self.convert(right, &INTERVAL)?)
            }
            (Operator::Multiply | Operator::Divide, Interval(_) | Duration(_), factor)
                if factor.is_numeric() =>
            {
                scaled(op, left.0, right.0)
            }
            (Operator::Plus, Interval(_) | Duration(_) | Int64, Timestamp(..) | Date32) => {
                return self.arithmetic(op, right, left);
            }
            (Operator::Multiply, factor, Interval(_) | Duration(_)) if factor.is_numeric() => {
                scaled(op, right.0, left.0)
            }
            _ => return Ok(None),
        }))
    }
}

pub(super) fn literal(exact: Exact) -> Typed {
    let value = match i64::try_from(exact.units) {
        Ok(whole) if exact.scale == 0 => ScalarValue::from(whole),
        _ => ScalarValue::Decimal128(Some(exact.units), exact.digits(), exact.scale as i8),
    };
    let kind = value.data_type();
    Typed(lit(value), kind)
}

/// The same number as an integer or a decimal, unless it comes from a real `double`.
fn as_exact(number: &Typed) -> Option<Typed> {
    match &number.0 {
        _ if !number.1.is_floating() => Some(number.clone()),
        Expr::Literal(ScalarValue::Float64(Some(value)), _) => Exact::parse(&format!("{value:e}"))
            .filter(|exact| exact.digits() <= DIGITS_MAX / 2)
            .map(literal),
        Expr::ScalarFunction(call) if call.name() == INEXACT => {
            Some(Typed(call.args[0].clone(), call.args[1].as_literal()?.data_type()))
        }
        _ => None,
    }
}

/// The precision and the scale of an integer or a decimal.
fn sizes(number: &Typed) -> (u8, i8) {
    match (&number.1, number.0.as_literal().and_then(|value| udf::int(value).ok())) {
        (Decimal128(precision, scale), _) => (*precision, *scale),
        (_, Some(whole)) => (Exact { units: whole.into(), scale: 0 }.digits(), 0),
        _ => (19, 0),
    }
}

fn numbers(op: Operator, left: Typed, right: Typed) -> Result<Expr> {
    let is = |test: fn(&DataType) -> bool| test(&left.1) || test(&right.1);
    let is_of_dates = is(|kind| *kind == Date32);
    if is_of_dates || !is(|kind| !kind.is_integer()) {
        return Ok(checked(op, plain(left, &Int64), plain(right, &Int64), &Int64));
    }
    let is_inexact = is(DataType::is_floating) && !is(|kind| matches!(kind, Decimal128(_, 1..)));
    let fits = |(left, right): &(Typed, Typed)| {
        !is_inexact || op != Operator::Multiply || sizes(left).0 + sizes(right).0 < DIGITS_MAX
    };
    let exact =
        as_exact(&left).zip(as_exact(&right)).filter(|pair| op != Operator::Divide && fits(pair));
    let Some((left, right)) = exact else {
        return Ok(checked(op, plain(left, &Float64), plain(right, &Float64), &Float64));
    };
    let [left, right] = [left, right].map(|number| {
        let (precision, scale) = sizes(&number);
        let kind = Decimal128(precision, scale);
        (plain(number, &kind), Expr::Literal(ScalarValue::Decimal128(None, precision, scale), None))
    });
    let result = binary_expr(left.0, op, right.0);
    if !is_inexact {
        return Ok(result);
    }
    let kind = binary_expr(left.1, op, right.1).get_type(&DFSchema::empty())?;
    let args = vec![result, lit(ScalarValue::try_new_null(&kind)?)];
    Ok(udf::arrays(INEXACT, args, &Float64, |args| Ok(args[0].clone())))
}

/// An overflow and a division by zero are errors.
fn checked(op: Operator, left: Expr, right: Expr, kind: &DataType) -> Expr {
    udf::arrays(&op.to_string(), vec![left, right], kind, move |args| {
        let left = &args[0];
        let right = &args[1];
        let floats =
            left.as_primitive_opt::<Float64Type>().zip(right.as_primitive_opt::<Float64Type>());
        let divides_by_zero = matches!(op, Operator::Divide | Operator::Modulo)
            && floats.is_some_and(|(left, right)| {
                left.iter().zip(right).any(|pair| matches!(pair, (Some(_), Some(0.0))))
            });
        let result = match op {
            _ if divides_by_zero => Err(ArrowError::DivideByZero),
            Operator::Plus => numeric::add(left, right),
            Operator::Minus => numeric::sub(left, right),
            Operator::Multiply => numeric::mul(left, right),
            Operator::Divide => numeric::div(left, right),
            _ => numeric::rem(left, right),
        };
        result.map_err(|error| match error {
            ArrowError::DivideByZero => {
                Kind::Data.error("division by zero").with_advice("divide by nullif(x, 0)")
            }
            ArrowError::ArithmeticOverflow(_) => Kind::Data
                .error("bigint out of range")
                .with_advice("cast an operand with ::decimal(38,0)"),
            other => other.into(),
        })
    })
}

/// An interval times a number, or divided by it. Fractions of months become days, and those of days
/// time.
fn scaled(op: Operator, interval: Expr, factor: Expr) -> Expr {
    udf::rows(&format!("interval {op}"), vec![interval, factor], &INTERVAL, move |values| {
        let interval = casts::interval(&values[0])?;
        let factor = udf::float(&values[1])?;
        let scale =
            |count: f64| if op == Operator::Divide { count / factor } else { count * factor };
        let months = scale(interval.months.into());
        let days = scale(interval.days.into()) + (months.fract() * 30e6).round() / 1e6;
        let micros =
            (scale((interval.nanoseconds / 1_000) as f64) + days.fract() * DAY as f64).round();
        if !(months.abs() < 2e9 && days.abs() < 2e9 && micros.abs() < 9e15) {
            return Err(Kind::Data.error("interval out of range"));
        }
        Ok(Some(ScalarValue::new_interval_mdn(months as i32, days as i32, micros as i64 * 1_000)))
    })
}
