//! Finds the values of a column that a condition allows, so that a scan can skip the others.
//! The bounds may be too wide, since DataFusion applies the condition too.

use crate::records::columns::Column;
use datafusion::arrow::datatypes::{DataType, TimeUnit};
use datafusion::common::ScalarValue;
use datafusion::logical_expr::{BinaryExpr, Expr, Operator};
use std::ops::RangeInclusive;

pub type Bounds = RangeInclusive<i64>;

pub const ALL: Bounds = i64::MIN..=i64::MAX;

/// The bounds that all conditions together set. Times are in milliseconds.
pub fn of(column: &str, conditions: &[Expr]) -> Bounds {
    conditions.iter().map(|condition| of_one(column, condition)).fold(ALL, both)
}

fn both(a: Bounds, b: Bounds) -> Bounds {
    *a.start().max(b.start())..=*a.end().min(b.end())
}

fn either(a: Bounds, b: Bounds) -> Bounds {
    *a.start().min(b.start())..=*a.end().max(b.end())
}

fn of_one(column: &str, condition: &Expr) -> Bounds {
    match condition {
        Expr::BinaryExpr(BinaryExpr { left, op, right }) => match op {
            Operator::And => both(of_one(column, left), of_one(column, right)),
            Operator::Or => either(of_one(column, left), of_one(column, right)),
            _ if is_column(left, column) => compared(*op, right),
            _ if is_column(right, column) => op.swap().map_or(ALL, |op| compared(op, left)),
            _ => ALL,
        },
        Expr::InList(list) if !list.negated && is_column(&list.expr, column) => list
            .list
            .iter()
            .map(|value| compared(Operator::Eq, value))
            .reduce(either)
            .unwrap_or(ALL),
        _ => ALL,
    }
}

fn is_column(expr: &Expr, column: &str) -> bool {
    match expr {
        Expr::Column(found) => found.name == column,
        // A comparison with a finer time casts `_timestamp`, which keeps its instants.
        Expr::Cast(cast) if column == Column::Timestamp.name() => {
            let is_finer = matches!(
                cast.field.data_type(),
                DataType::Timestamp(TimeUnit::Microsecond | TimeUnit::Nanosecond, _)
            );
            is_finer && is_column(&cast.expr, column)
        }
        _ => false,
    }
}

fn compared(op: Operator, value: &Expr) -> Bounds {
    // The step to the next value is unknown for a time that was rounded.
    let (value, step) = match value.as_literal() {
        Some(ScalarValue::Int32(Some(value))) => (i64::from(*value), 1),
        Some(
            ScalarValue::Int64(Some(value)) | ScalarValue::TimestampMillisecond(Some(value), _),
        ) => (*value, 1),
        Some(ScalarValue::TimestampMicrosecond(Some(value), _)) => (value.div_euclid(1_000), 0),
        Some(ScalarValue::TimestampNanosecond(Some(value), _)) => (value.div_euclid(1_000_000), 0),
        _ => return ALL,
    };
    match op {
        Operator::Eq => value..=value,
        Operator::Gt => value.saturating_add(step)..=i64::MAX,
        Operator::GtEq => value..=i64::MAX,
        Operator::Lt => i64::MIN..=value.saturating_sub(step),
        Operator::LtEq => i64::MIN..=value,
        _ => ALL,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use datafusion::prelude::{col, lit};

    #[test]
    fn bounds_never_exclude_a_row_that_matches() {
        let (a, of_a) = (|| col("a"), |condition| of("a", &[condition]));
        assert_eq!(of("a", &[a().gt(lit(3)), lit(9).gt(a()), col("b").eq(lit(5))]), 4..=8);
        assert_eq!(of_a(a().eq(lit(1)).or(a().in_list(vec![lit(7), lit(4)], false))), 1..=7);
        assert_eq!(of_a(a().eq(lit(1)).or(col("b").eq(lit(1)))), ALL);
        assert_eq!(of_a(a().in_list(vec![lit(7)], true)), ALL);
        assert_eq!(of_a(a().not_eq(lit(7))), ALL);
        assert_eq!(
            of_a(a().lt(lit(ScalarValue::TimestampMicrosecond(Some(1_500), None)))),
            i64::MIN..=1
        );
    }
}
