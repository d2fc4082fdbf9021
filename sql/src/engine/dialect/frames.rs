//! Sums and spreads of floats in a moving window. DataFusion subtracts what leaves the frame, which
//! leaves rounding errors and NaN behind. Like PostgreSQL, these compute each frame anew.

use datafusion::arrow::array::{ArrayRef, AsArray};
use datafusion::arrow::datatypes::{DataType, Float64Type};
use datafusion::common::tree_node::{Transformed, TreeNode};
use datafusion::common::{Result, ScalarValue, internal_err};
use datafusion::logical_expr::{
    Accumulator, Expr, ExprSchemable, LogicalPlan, Volatility, WindowFunctionDefinition,
    create_udaf,
};
use std::collections::VecDeque;
use std::sync::Arc;

/// Takes the number of values, their sum, and the sum of their squared distances from the mean.
type Formula = fn(f64, f64, f64) -> Option<f64>;

const FORMULAS: [(&str, Formula); 6] = [
    ("sum", |_, sum, _| Some(sum)),
    ("avg", |count, sum, _| Some(sum / count)),
    ("var", |count, _, squares| (count > 1.0).then(|| squares / (count - 1.0))),
    ("var_pop", |count, _, squares| Some(squares / count)),
    ("stddev", |count, _, squares| (count > 1.0).then(|| (squares / (count - 1.0)).sqrt())),
    ("stddev_pop", |count, _, squares| Some((squares / count).sqrt())),
];

pub fn compute_anew(plan: LogicalPlan) -> Result<LogicalPlan> {
    let mend = |node: LogicalPlan| {
        let LogicalPlan::Window(window) = &node else { return Ok(Transformed::no(node)) };
        let schema = Arc::clone(window.input.schema());
        node.map_expressions(|expr| {
            expr.transform_up(|mut expr| {
                if let Expr::WindowFunction(call) = &mut expr
                    && let Some((name, formula)) = FORMULAS.into_iter().find(|(name, _)| *name == call.fun.name())
                    && !call.params.window_frame.start_bound.is_unbounded()
                    && !call.params.distinct
                    && matches!(&call.params.args[..], [arg] if arg.get_type(&schema)? == DataType::Float64)
                {
                    let frame = Arc::new(move |_: datafusion::logical_expr::function::AccumulatorArgs<'_>| {
                        Ok(Box::new(Frame { values: VecDeque::new(), formula }) as Box<dyn Accumulator>)
                    });
                    let double = DataType::Float64;
                    let function = create_udaf(
                        name,
                        vec![double.clone()],
                        double.into(),
                        Volatility::Immutable,
                        frame,
                        Arc::default(),
                    );
                    call.fun = WindowFunctionDefinition::AggregateUDF(function.into());
                }
                Ok(Transformed::yes(expr))
            })
        })
    };
    Ok(plan.transform_up_with_subqueries(mend)?.data)
}

#[derive(Debug)]
struct Frame {
    values: VecDeque<f64>,
    formula: Formula,
}

impl Accumulator for Frame {
    fn update_batch(&mut self, args: &[ArrayRef]) -> Result<()> {
        self.values.extend(args[0].as_primitive::<Float64Type>().iter().flatten());
        Ok(())
    }

    fn supports_retract_batch(&self) -> bool {
        true
    }

    /// Values leave in the order in which they came.
    fn retract_batch(&mut self, args: &[ArrayRef]) -> Result<()> {
        self.values.drain(..(args[0].len() - args[0].null_count()).min(self.values.len()));
        Ok(())
    }

    fn evaluate(&mut self) -> Result<ScalarValue> {
        let count = self.values.len() as f64;
        let sum: f64 = self.values.iter().sum();
        let squares = self.values.iter().map(|value| (value - sum / count).powi(2)).sum();
        let result = if count > 0.0 { (self.formula)(count, sum, squares) } else { None };
        Ok(result.into())
    }

    fn size(&self) -> usize {
        size_of::<Frame>() + self.values.capacity() * size_of::<f64>()
    }

    fn state(&mut self) -> Result<Vec<ScalarValue>> {
        internal_err!("a frame is never divided")
    }

    fn merge_batch(&mut self, _: &[ArrayRef]) -> Result<()> {
        internal_err!("a frame is never divided")
    }
}
