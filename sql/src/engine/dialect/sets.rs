//! `EXCEPT ALL` and `INTERSECT ALL`. DataFusion plans them as joins that only ask whether a row
//! exists on the other side. With the copies of each row numbered, the same joins count them.

use datafusion::common::tree_node::Transformed;
use datafusion::common::{Column, JoinType, NullEquality, Result};
use datafusion::functions_window::expr_fn::row_number;
use datafusion::logical_expr::{Expr, ExprFunctionExt, Join, LogicalPlan, LogicalPlanBuilder};

pub fn count_copies(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mend = |node| match node {
        LogicalPlan::Join(join) if keeps_copies(&join) => {
            let (left, left_keys) = numbered(&join.left, "left copy")?;
            let (right, right_keys) = numbered(&join.right, "right copy")?;
            let keys = (left_keys, right_keys);
            let joined =
                left.join_detailed(right.build()?, join.join_type, keys, None, join.null_equality)?;
            Ok(Transformed::yes(joined.project(columns(&join.left))?.build()?))
        }
        other => Ok(Transformed::no(other)),
    };
    Ok(plan.transform_up_with_subqueries(mend)?.data)
}

/// Before a plan is optimised, only set operations have such joins.
fn keeps_copies(join: &Join) -> bool {
    matches!(join.join_type, JoinType::LeftAnti | JoinType::LeftSemi)
        && join.null_equality == NullEquality::NullEqualsNull
        && !matches!(*join.left, LogicalPlan::Distinct(_))
}

fn columns(plan: &LogicalPlan) -> Vec<Expr> {
    plan.schema().columns().into_iter().map(Expr::Column).collect()
}

fn numbered(plan: &LogicalPlan, name: &str) -> Result<(LogicalPlanBuilder, Vec<Column>)> {
    let number = row_number().partition_by(columns(plan)).build()?.alias(name);
    let numbered = LogicalPlanBuilder::from(plan.clone()).window([number])?;
    let keys = numbered.schema().columns();
    Ok((numbered, keys))
}
