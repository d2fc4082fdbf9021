//! Rewrites what can be judged without types, and refuses what would get another meaning than in
//! PostgreSQL.

use super::names::{self, last_word};
use super::tree::{call, flow, has_expr, number, refuse, selects, take};
use super::{expressions, scopes};
use crate::engine::script::Words;
use crate::error::{Error, Result};
use crate::records::warnings::Warnings;
use datafusion::sql::sqlparser::ast::{
    self, Expr, FunctionArg, FunctionArgExpr, LimitClause, Query, Select, SelectItem, SetExpr,
    TableFactor, Visit, VisitMut, VisitorMut,
};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// More rows than any sort can hold. Under a limit, DataFusion keeps a sort that it otherwise
/// drops.
const ALL_ROWS: u64 = 1 << 40;
/// The functions that give another value at each call.
const RANDOM: [&str; 3] = ["random", "rand", "uuid"];

pub struct Rewriter<'a> {
    pub words: &'a Words,
    /// Those of the statement's sampled topics.
    pub fields: BTreeSet<String>,
    pub has_postgres_names: bool,
    pub warnings: &'a Warnings,
    /// The queries around the present place.
    pub depth: usize,
}

impl VisitorMut for Rewriter<'_> {
    type Break = Error;

    fn pre_visit_query(&mut self, query: &mut Query) -> ControlFlow<Error> {
        self.depth += 1;
        flow(self.query(query))
    }

    fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<Error> {
        self.depth -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_select(&mut self, select: &mut Select) -> ControlFlow<Error> {
        for item in &mut select.projection {
            if let SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } = item
                && matches!(expr, Expr::Function(function) if last_word(&function.name) == "generate_series")
            {
                *expr = call("unnest", [take(expr)]);
            }
        }
        ControlFlow::Continue(())
    }

    fn pre_visit_table_factor(&mut self, table: &mut TableFactor) -> ControlFlow<Error> {
        flow(self.table(table))
    }

    fn pre_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        flow(expressions::check(expr))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        flow(expressions::rewrite(take(expr)).map(|rewritten| *expr = rewritten))
    }
}

impl Rewriter<'_> {
    pub fn rewrite(mut self, statement: &mut ast::Statement) -> Result<()> {
        if self.words.has_any(&["natural"]) {
            let text =
                "NATURAL JOIN of topics also compares _partition, _offset, _timestamp and _key";
            self.warnings.add(format!("{text}; name the keys with USING"));
        }
        statement.visit(&mut self).break_value().map_or(Ok(()), Err)
    }

    fn query(&self, query: &mut Query) -> Result<()> {
        check_random(query)?;
        let is_one = matches!(*query.body, SetExpr::Select(_));
        for select in selects(&mut query.body) {
            scopes::merge_keys(select, if is_one { query.order_by.as_mut() } else { None })?;
        }
        if !query.locks.is_empty() {
            return Err(refuse("locking rows", "leave FOR UPDATE or FOR SHARE out"));
        }
        if let Some(fetch) = query.fetch.take() {
            if fetch.with_ties || fetch.percent {
                return Err(refuse(
                    "FETCH with ties or a percentage",
                    "filter by rank() over (order by …)",
                ));
            }
            set_limit(query, fetch.quantity.unwrap_or_else(|| number(1)));
        }
        let takes_order = self.words.has_any(&["array_agg", "string_agg"])
            || self.words.has_run(&["over", "(", ")"]);
        if self.depth > 1 && takes_order && query.order_by.is_some() && query.limit_clause.is_none()
        {
            set_limit(query, number(ALL_ROWS));
        }
        sort_by_place(query);
        scopes::hide_aliases(query, self.depth == 1, &self.fields)?;
        let sorted_by = match query.order_by.as_ref().map(|order| &order.kind) {
            Some(ast::OrderByKind::Expressions(keys)) => &keys[..],
            _ => &[],
        };
        let is_outermost = self.depth == 1;
        let is_used = |name: &str| {
            if is_outermost {
                sorted_by
                    .iter()
                    .any(|key| matches!(&key.expr, Expr::Identifier(key) if key.value == name))
            } else {
                self.has_postgres_names || self.words.has_name(name)
            }
        };
        for select in selects(&mut query.body) {
            names::give(select, is_outermost, is_used);
        }
        Ok(())
    }

    fn table(&self, table: &mut TableFactor) -> Result<()> {
        let alias = match table {
            TableFactor::Table { sample: Some(_), .. }
            | TableFactor::Derived { sample: Some(_), .. } => {
                return Err(refuse(
                    "TABLESAMPLE",
                    "for a tenth of the rows, write where random() < 0.1",
                ));
            }
            TableFactor::Table { with_ordinality: true, .. } => {
                return Err(refuse("WITH ORDINALITY", "select row_number() over ()"));
            }
            TableFactor::Table { name, args: Some(_), .. } | TableFactor::Function { name, .. }
                if last_word(name).contains("_array_elements") =>
            {
                return Err(refuse(
                    &format!("{name} after FROM"),
                    &format!("select id, {name}(items) as item from TOPIC"),
                ));
            }
            TableFactor::Table { name, args: Some(bounds), alias, .. }
                if last_word(name) == "generate_series" =>
            {
                for bound in &mut bounds.args {
                    if let FunctionArg::Unnamed(FunctionArgExpr::Expr(bound)) = bound {
                        *bound = call("dlog_bound", [take(bound)]);
                    }
                }
                name.0.drain(..name.0.len() - 1);
                alias
            }
            TableFactor::UNNEST { alias, array_exprs, .. } if array_exprs.len() == 1 => alias,
            _ => return Ok(()),
        };
        // The alias of a function names its column too. DataFusion calls that `value`.
        if let Some(alias) =
            alias.as_mut().filter(|alias| alias.columns.is_empty() && !self.words.has_name("value"))
        {
            alias
                .columns
                .push(ast::TableAliasColumnDef { name: alias.name.clone(), data_type: None });
        }
        Ok(())
    }
}

/// DataFusion runs a `WITH` query anew for each use.
fn check_random(query: &Query) -> Result<()> {
    let Some(ast::With { cte_tables: all, .. }) = &query.with else { return Ok(()) };
    let is_random = |expr: &Expr| matches!(expr, Expr::Function(call) if RANDOM.contains(&&*last_word(&call.name)));
    let mut random = Vec::new();
    for (place, cte) in all.iter().enumerate() {
        if has_expr(cte, is_random) || random.iter().any(|name| uses(cte, name) > 0) {
            let name = &cte.alias.name;
            // Up to the end of its definition, the name means another table.
            let before: usize = all[..=place].iter().map(|cte| uses(cte, name)).sum();
            if uses(query, name) > before + 1 {
                let instead = "choose rows by a hash, as in order by md5(id::text)";
                return Err(refuse("using a WITH query with random() twice", instead));
            }
            random.push(name.clone());
        }
    }
    Ok(())
}

/// How often a part of a statement reads the table of this name.
fn uses(part: &impl Visit, name: &ast::Ident) -> usize {
    let mut count = 0;
    let _ = ast::visit_relations(part, |table| {
        count += usize::from(table.0.len() == 1 && last_word(table) == name.value.to_lowercase());
        ControlFlow::<()>::Continue(())
    });
    count
}

/// With `DISTINCT`, DataFusion doesn't find a sort's expression among those that have an alias.
fn sort_by_place(query: &mut Query) {
    if let (
        SetExpr::Select(select),
        Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), .. }),
    ) = (&*query.body, &mut query.order_by)
        && select.distinct == Some(ast::Distinct::Distinct)
    {
        for key in
            keys.iter_mut().filter(|key| !matches!(key.expr, Expr::Identifier(_) | Expr::Value(_)))
        {
            let is_it = |item: &SelectItem| match item {
                SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } => {
                    *expr == key.expr
                }
                _ => false,
            };
            if let Some(place) = select
                .projection
                .iter()
                .take_while(|item| names::of_item(item).is_some())
                .position(is_it)
            {
                key.expr = number(place + 1);
            }
        }
    }
}

fn set_limit(query: &mut Query, count: Expr) {
    let offset = match query.limit_clause.take() {
        Some(LimitClause::LimitOffset { offset, .. }) => offset,
        _ => None,
    };
    query.limit_clause =
        Some(LimitClause::LimitOffset { limit: Some(count), offset, limit_by: Vec::new() });
}
