//! Runs a plan so that it stops soon after it is cancelled. DataFusion yields where it reads,
//! but a join can work for hours on what it has read.

use super::dialect::guards;
use crate::error::Kind;
use datafusion::arrow::array::RecordBatch;
use datafusion::arrow::datatypes::DataType;
use datafusion::common::Result;
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::execution::SessionState;
use datafusion::logical_expr::{ColumnarValue, LogicalPlan, ScalarUDF, Volatility, create_udf};
use datafusion::physical_plan::coop::CooperativeExec;
use datafusion::physical_plan::{ExecutionPlan, execute_stream};
use futures::StreamExt;
use futures::stream::BoxStream;
use std::sync::{Arc, Weak};

pub type Batches = BoxStream<'static, Result<RecordBatch>>;

/// The statement counts as cancelled once the owner of `wanted` drops it.
pub async fn execute(
    state: &SessionState,
    plan: &LogicalPlan,
    wanted: Weak<()>,
) -> Result<Batches> {
    let guard = guard(wanted);
    // A join whose condition rejects all pairs does nothing but evaluate it.
    let guarded = state.optimize(plan)?.transform_up_with_subqueries(|node| match node {
        LogicalPlan::Join(mut join) => {
            join.filter = join
                .filter
                .map(guards::in_turn)
                .transpose()?
                .map(|condition| guard.call(vec![condition]));
            Ok(Transformed::yes(LogicalPlan::Join(join)))
        }
        filter @ LogicalPlan::Filter(_) => {
            filter.map_expressions(|condition| guards::in_turn(condition).map(Transformed::yes))
        }
        other => Ok(Transformed::no(other)),
    })?;
    // Any other join makes rows, and can yield between them.
    let yielding =
        state.query_planner().create_physical_plan(&guarded.data, state).await?.transform_up(
            |node| {
                Ok(match node.children().len() {
                    0 | 1 => Transformed::no(node),
                    _ => Transformed::yes(
                        Arc::new(CooperativeExec::new(node)) as Arc<dyn ExecutionPlan>
                    ),
                })
            },
        )?;
    Ok(execute_stream(yielding.data, state.task_ctx())?.boxed())
}

/// A function that returns its argument, and fails once `wanted` is gone.
fn guard(wanted: Weak<()>) -> ScalarUDF {
    let check = move |args: &[ColumnarValue]| match wanted.strong_count() {
        0 => Err(Kind::Cancelled.error("the statement was cancelled").into()),
        _ => Ok(args[0].clone()),
    };
    create_udf(
        "unless_cancelled",
        vec![DataType::Boolean],
        DataType::Boolean,
        Volatility::Stable,
        Arc::new(check),
    )
}
