//! Puts the values of `$1`, `$2` and so on into a statement, so that each is planned as a literal
//! would be.

use super::tree::{call, number};
use crate::error::{Kind, Result};
use datafusion::arrow::datatypes::DataType;
use datafusion::common::{DFSchema, ScalarValue};
use datafusion::logical_expr::Expr;
use datafusion::logical_expr::planner::{ExprPlanner, PlannerResult, RawScalarExpr};
use datafusion::sql::sqlparser::ast::{self, visit_expressions_mut};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// Its argument is the index of a value.
pub const FUNCTION: &str = "dlog_parameter";

#[derive(Debug, Default)]
pub struct Parameters {
    values: Vec<ScalarValue>,
    /// The highest number in the statement.
    pub count: usize,
    /// The indexes of those without a type that stand in `any` or `all`. Each is planned as one
    /// item there.
    pub arrays: BTreeSet<usize>,
}

/// The index of `$1`, `$2` and so on.
pub fn place(name: &str) -> Result<usize> {
    let number = name
        .strip_prefix('$')
        .and_then(|number| number.parse::<i16>().ok())
        .filter(|number| *number > 0);
    number
        .map(|number| number as usize - 1)
        .ok_or_else(|| Kind::Syntax.error(format!("{name} is no parameter like $1")))
}

fn name(expr: &ast::Expr) -> Option<&str> {
    match expr {
        ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) => {
            Some(name)
        }
        _ => None,
    }
}

impl Parameters {
    /// While a statement is prepared, `known` has a NULL for each parameter whose type is declared.
    pub fn insert(
        statement: &mut ast::Statement,
        known: &[Option<ScalarValue>],
    ) -> Result<Parameters> {
        let mut parameters = Parameters::default();
        let visit = |expr: &mut _| {
            parameters.visit(expr, known).map_or_else(ControlFlow::Break, ControlFlow::Continue)
        };
        visit_expressions_mut(statement, visit).break_value().map_or(Ok(parameters), Err)
    }

    fn visit(&mut self, expr: &mut ast::Expr, known: &[Option<ScalarValue>]) -> Result<()> {
        if let ast::Expr::AnyOp { right, .. } | ast::Expr::AllOp { right, .. } = expr
            && let Some(name) = name(right)
        {
            self.arrays.insert(place(name)?);
            **right = array(vec![(**right).clone()]);
        }
        let Some(place) = name(expr).map(place).transpose()? else { return Ok(()) };
        self.count = self.count.max(place + 1);
        match known.get(place).and_then(Option::as_ref) {
            Some(whole @ ScalarValue::List(list))
                if !whole.is_null() && !list.value(0).is_empty() =>
            {
                let items = list.value(0);
                let values = (0..items.len())
                    .map(|row| Ok(self.add(ScalarValue::try_from_array(&items, row)?)));
                *expr = array(values.collect::<Result<_>>()?);
            }
            Some(value) => *expr = self.add(value.clone()),
            None => {}
        }
        Ok(())
    }

    fn add(&mut self, value: ScalarValue) -> ast::Expr {
        self.values.push(value);
        call(FUNCTION, [number(self.values.len() - 1)])
    }

    /// The type of a parameter, from the one that its place in the statement implies.
    pub fn type_of(&self, place: usize, implied: Option<DataType>) -> Option<DataType> {
        let as_array = || DataType::new_list(implied.clone().unwrap_or(DataType::Utf8), true);
        self.arrays.contains(&place).then(as_array).or(implied)
    }
}

fn array(elem: Vec<ast::Expr>) -> ast::Expr {
    ast::Expr::Array(ast::Array { elem, named: true })
}

impl ExprPlanner for Parameters {
    fn plan_scalar(
        &self,
        raw: RawScalarExpr,
        _: &DFSchema,
    ) -> datafusion::common::Result<PlannerResult<RawScalarExpr>> {
        if let (FUNCTION, [Expr::Literal(ScalarValue::Int64(Some(index)), _)]) =
            (raw.func.name(), &raw.args[..])
            && let Some(value) = self.values.get(*index as usize)
        {
            return Ok(PlannerResult::Planned(Expr::Literal(value.clone(), None)));
        }
        Ok(PlannerResult::Original(raw))
    }
}
