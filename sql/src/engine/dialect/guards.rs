//! Lets one condition protect another, as in `n <> 0 and total / n > 5`. DataFusion may evaluate
//! both for all rows. This is for an optimised plan, since it hides the conditions from the
//! optimiser.

use super::udf;
use datafusion::common::Result;
use datafusion::common::tree_node::TreeNode;
use datafusion::logical_expr::utils::{conjunction, split_binary_owned};
use datafusion::logical_expr::{BinaryExpr, Expr, Operator, lit, when};

/// A condition that holds for the same rows, and evaluates what can fail only where the rest allows
/// the row.
pub fn in_turn(condition: Expr) -> Result<Expr> {
    let may_fail = |expr: &Expr| expr.exists(|part| Ok(udf::is_own(part))).unwrap_or(false);
    let op = match &condition {
        Expr::BinaryExpr(BinaryExpr { op: op @ (Operator::And | Operator::Or), .. })
            if may_fail(&condition) =>
        {
            *op
        }
        _ => return Ok(condition),
    };
    let (risky, safe): (Vec<_>, Vec<_>) =
        split_binary_owned(condition, op).into_iter().partition(may_fail);
    let safe = if op == Operator::And { Vec::from_iter(conjunction(safe)) } else { safe };
    let mut all = when(lit(false), lit(false));
    for part in safe.into_iter().chain(risky) {
        let part = in_turn(part)?;
        all = if op == Operator::And {
            all.when(part.is_not_true(), lit(false))
        } else {
            all.when(part, lit(true))
        };
    }
    all.otherwise(lit(op == Operator::And))
}
