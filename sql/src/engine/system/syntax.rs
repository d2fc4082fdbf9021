//! Brings the statements of tools into a form that DataFusion can plan, with the same result.

use super::{INFORMATION_SCHEMA, PG_CATALOG, tables};
use crate::engine::dialect::names::{self, last_word};
use crate::engine::dialect::tree::{call, has_expr, null, selects, take};
use datafusion::sql::sqlparser::ast::{
    self, Expr, FunctionArguments, GroupByExpr, Ident, JoinOperator, ObjectName, ObjectNamePart,
    Query, Select, SelectItem, SetExpr, TableFactor, TableWithJoins, Value, VisitMut, VisitorMut,
    visit_expressions, visit_expressions_mut, visit_relations, visit_relations_mut,
};
use std::ops::ControlFlow::{self, Break, Continue};

const AGGREGATES: [&str; 9] =
    ["count", "sum", "avg", "min", "max", "array_agg", "string_agg", "bool_and", "bool_or"];

fn schema_of(name: &ObjectName) -> Option<String> {
    Some(name.0.iter().nth_back(1)?.as_ident()?.value.to_lowercase())
}

fn is_system(name: &ObjectName) -> bool {
    schema_of(name)
        .is_some_and(|schema| [PG_CATALOG, INFORMATION_SCHEMA].contains(&schema.as_str()))
}

/// What a statement needs of the system.
#[derive(Default)]
pub struct Needs {
    pub relations: bool,
    /// Whether it reads `pg_attribute` only for relations that it reads from `pg_class`.
    pub joins_columns: bool,
}

pub fn rewrite(statement: &mut ast::Statement) -> Needs {
    let mut needs = Needs::default();
    let _ = visit_relations_mut(statement, |name| {
        // As in PostgreSQL, these come before all schemas of the path.
        if name.0.len() == 1 && tables::Layout::of(PG_CATALOG, &last_word(name)).is_some() {
            name.0.insert(0, ObjectNamePart::Identifier(Ident::new(PG_CATALOG)));
        }
        needs.relations |= is_system(name);
        Continue::<()>(())
    });
    let has_topics = visit_relations(statement, |name| {
        if is_system(name) || last_word(name) == "generate_series" {
            Continue(())
        } else {
            Break(())
        }
    });
    if needs.relations {
        let mut pruner = Pruner { folds_case: has_topics.is_continue(), joins: 0 };
        let _ = statement.visit(&mut pruner);
        let mut reads = 0;
        let _ = visit_relations(statement, |name| {
            reads += usize::from(last_word(name) == "pg_attribute");
            Continue::<()>(())
        });
        needs.joins_columns = (reads, pruner.joins) == (1, 1);
    }
    let _ = visit_expressions_mut(statement, |expr| {
        if let Expr::Cast { expr: inner, data_type, .. } = expr
            && let kind @ ("regclass" | "regtype" | "regproc") =
                data_type.to_string().to_lowercase().trim_start_matches("pg_catalog.")
        {
            *expr = call(&format!("to_{kind}"), [take(inner)]);
        }
        needs.relations |=
            matches!(expr, Expr::Function(function) if last_word(&function.name) == "to_regclass");
        Continue::<()>(())
    });
    needs
}

struct Pruner {
    /// Only names from records are case-sensitive.
    folds_case: bool,
    /// The `select`s that join `pg_attribute` to `pg_class`.
    joins: usize,
}

impl VisitorMut for Pruner {
    type Break = ();

    fn pre_visit_ident(&mut self, name: &mut Ident) -> ControlFlow<()> {
        if self.folds_case && name.quote_style.is_none() {
            name.value.make_ascii_lowercase();
        }
        Continue(())
    }

    fn post_visit_select(&mut self, select: &mut Select) -> ControlFlow<()> {
        let names = select.projection.iter().map(names::of_item).collect::<Option<Vec<_>>>();
        if let Some(names) = names
            && has_no_input(select)
            && !is_one_group(select)
        {
            let item = |name| SelectItem::ExprWithAlias {
                expr: null(),
                alias: Ident::with_quote('"', name),
            };
            select.projection = names.into_iter().map(item).collect();
            select.from.clear();
            select.selection = Some(never());
            select.group_by = GroupByExpr::Expressions(Vec::new(), Vec::new());
            (select.having, select.distinct) = (None, None);
        }
        self.joins += usize::from(joins_columns(select));
        Continue(())
    }

    fn post_visit_query(&mut self, query: &mut Query) -> ControlFlow<()> {
        if has_no_rows(query) {
            query.order_by = None;
        }
        Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
        match expr {
            Expr::Subquery(query) if has_no_rows(query) => *expr = null(),
            Expr::Subquery(query) if query.limit_clause.is_none() => {
                // DataFusion needs an aggregate to know that a subquery has one row.
                if let [select] = &mut selects(&mut query.body)[..]
                    && !is_one_group(select)
                    && is_by_oid(select)
                    && let [
                        SelectItem::UnnamedExpr(only)
                        | SelectItem::ExprWithAlias { expr: only, .. },
                    ] = &mut select.projection[..]
                {
                    *only = call("max", [take(only)]);
                }
            }
            // No table has options or privileges, which such calls put together.
            Expr::Function(function) if is_of_arrays(function) => *expr = null(),
            _ => {}
        }
        Continue(())
    }
}

fn never() -> Expr {
    Expr::value(Value::Boolean(false))
}

fn is_of_arrays(function: &ast::Function) -> bool {
    let FunctionArguments::List(list) = &function.args else { return false };
    let is_array = |expr: &Expr| {
        column_of(expr).is_some_and(|name| name.ends_with("acl") || name == "reloptions")
    };
    last_word(&function.name) == "array_to_string"
        && list.args.first().is_some_and(|first| has_expr(first, is_array))
}

fn column_of(expr: &Expr) -> Option<&str> {
    match expr {
        Expr::Identifier(name) => Some(&name.value),
        Expr::CompoundIdentifier(parts) => Some(&parts.last()?.value),
        _ => None,
    }
}

/// Whether a `select` looks one table's row up by its id.
fn is_by_oid(select: &Select) -> bool {
    matches!(&select.from[..], [only] if only.joins.is_empty())
        && select.selection.as_ref().is_some_and(fixes_oid)
}

fn fixes_oid(condition: &Expr) -> bool {
    match condition {
        Expr::Nested(inner) => fixes_oid(inner),
        Expr::BinaryOp { left, op: ast::BinaryOperator::And, right } => {
            fixes_oid(left) || fixes_oid(right)
        }
        Expr::BinaryOp { left, op: ast::BinaryOperator::Eq, .. } => column_of(left) == Some("oid"),
        _ => false,
    }
}

/// Whether it has a row even without any input.
fn is_one_group(select: &Select) -> bool {
    let is_aggregate = |expr: &Expr| matches!(expr, Expr::Function(it) if AGGREGATES.contains(&last_word(&it.name).as_str()));
    let mut items = select.projection.clone();
    let _ = visit_expressions_mut(&mut items, |expr| {
        if matches!(expr, Expr::Subquery(_)) {
            *expr = null();
        }
        Continue::<()>(())
    });
    matches!(&select.group_by, GroupByExpr::Expressions(keys, _) if keys.is_empty())
        && has_expr(&items, is_aggregate)
}

/// The tables without which a `select` has no row.
fn required(from: &TableWithJoins) -> Vec<&TableFactor> {
    let is_inner = |join: &&ast::Join| {
        matches!(
            join.join_operator,
            JoinOperator::Join(_) | JoinOperator::Inner(_) | JoinOperator::CrossJoin(_)
        )
    };
    let is_left = |join: &ast::Join| {
        matches!(join.join_operator, JoinOperator::Left(_) | JoinOperator::LeftOuter(_))
    };
    if !from.joins.iter().all(|join| is_inner(&join) || is_left(join)) {
        return Vec::new();
    }
    from.joins.iter().filter(is_inner).map(|join| &join.relation).chain([&from.relation]).collect()
}

fn has_no_input(select: &Select) -> bool {
    select.from.iter().flat_map(required).any(|table| match table {
        TableFactor::Table { name, .. } => {
            tables::is_empty(&schema_of(name).unwrap_or_default(), &last_word(name))
        }
        TableFactor::Derived { subquery, .. } => has_no_rows(subquery),
        _ => false,
    })
}

fn has_no_rows(query: &Query) -> bool {
    fn is_empty(body: &SetExpr) -> bool {
        match body {
            SetExpr::Select(select) => select.selection == Some(never()) && !is_one_group(select),
            SetExpr::SetOperation { left, right, .. } => is_empty(left) && is_empty(right),
            _ => false,
        }
    }
    is_empty(&query.body)
}

fn joins_columns(select: &Select) -> bool {
    let is = |table: &TableFactor, wanted: &str| match table {
        TableFactor::Table { name, .. } => last_word(name) == wanted,
        _ => false,
    };
    let mut all = select
        .from
        .iter()
        .flat_map(|from| from.joins.iter().map(|join| &join.relation).chain([&from.relation]));
    let ends_with = |expr: &Expr, name: &str| {
        matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_)) && names::of(expr) == name
    };
    let links = visit_expressions(select, |expr| match expr {
        Expr::BinaryOp { left, op: ast::BinaryOperator::Eq, right }
            if [(left, right), (right, left)]
                .iter()
                .any(|(a, b)| ends_with(a, "attrelid") && ends_with(b, "oid")) =>
        {
            Break(())
        }
        _ => Continue(()),
    });
    all.any(|table| is(table, "pg_attribute"))
        && select.from.iter().flat_map(required).any(|table| is(table, "pg_class"))
        && links.is_break()
}
