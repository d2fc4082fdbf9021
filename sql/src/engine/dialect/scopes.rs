//! What a name refers to, where DataFusion differs: the keys of `USING`, and aliases in `ORDER BY`.

use super::names;
use super::tree::{call, refuse, take};
use crate::error::Result;
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator as Op, Expr, Ident, JoinConstraint, JoinOperator, OrderBy, OrderByKind,
    Query, Select, SelectItem, SetExpr, TableFactor, VisitMut, VisitorMut,
};
use datafusion::sql::sqlparser::dialect::GenericDialect;
use datafusion::sql::sqlparser::parser::Parser;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// Calls `visit` for each bare name outside subqueries.
fn for_names(node: &mut impl VisitMut, visit: impl FnMut(&str) -> Option<Expr>) {
    struct Names<F>(F, usize);
    impl<F: FnMut(&str) -> Option<Expr>> VisitorMut for Names<F> {
        type Break = ();

        fn pre_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
            self.1 += 1;
            ControlFlow::Continue(())
        }

        fn post_visit_query(&mut self, _: &mut Query) -> ControlFlow<()> {
            self.1 -= 1;
            ControlFlow::Continue(())
        }

        fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<()> {
            if let (Expr::Identifier(name), 0) = (&*expr, self.1)
                && let Some(replaced) = (self.0)(&name.value)
            {
                *expr = replaced;
            }
            ControlFlow::Continue(())
        }
    }
    let _ = node.visit(&mut Names(visit, 0));
}

fn keys(order: Option<&mut OrderBy>) -> Vec<&mut Expr> {
    match order.map(|order| &mut order.kind) {
        Some(OrderByKind::Expressions(keys)) => keys.iter_mut().map(|key| &mut key.expr).collect(),
        _ => Vec::new(),
    }
}

fn quoted(name: impl Into<String>) -> Ident {
    Ident::with_quote('"', name)
}

fn name_of(table: &TableFactor) -> Option<Ident> {
    match table {
        TableFactor::Table { alias: Some(alias), .. }
        | TableFactor::Derived { alias: Some(alias), .. } => Some(alias.name.clone()),
        TableFactor::Table { name, args: None, .. } => name.0.last()?.as_ident().cloned(),
        _ => None,
    }
}

/// The keys of a `select`'s joins, each with the expression that it stands for.
type Merged = Vec<(Ident, Expr)>;

/// Turns `USING` into `ON`. DataFusion takes a key from either side, also from one that has no row.
pub fn merge_keys(select: &mut Select, order: Option<&mut OrderBy>) -> Result<()> {
    let constraints = select
        .from
        .iter_mut()
        .flat_map(|from| &mut from.joins)
        .filter_map(|join| sides(&mut join.join_operator));
    let merging = constraints.filter(|(constraint, ..)| {
        matches!(constraint, JoinConstraint::Using(_) | JoinConstraint::Natural)
    });
    let kinds =
        Vec::from_iter(merging.map(|(_, keeps_left, keeps_right)| (keeps_left, keeps_right)));
    let mut joined = select.from.clone();
    let rewritten = if kinds.is_empty() { None } else { as_on(&mut joined[..]) };
    let Some((merged, star)) = rewritten else {
        let has_star = select.projection.iter().any(|item| matches!(item, SelectItem::Wildcard(_)));
        return if kinds
            .iter()
            .any(|(keeps_left, keeps_right)| *keeps_right || (*keeps_left && has_star))
        {
            Err(refuse(
                "this outer join with USING or NATURAL",
                "give the tables aliases, and write ON a.id = b.id",
            ))
        } else {
            Ok(())
        };
    };
    select.from = joined;
    let value = |name: &str| {
        merged.iter().find(|(key, _)| key.value == name).map(|(_, value)| value.clone())
    };
    let key_item = |(key, value): &(Ident, Expr)| match value {
        Expr::CompoundIdentifier(_) => SelectItem::UnnamedExpr(value.clone()),
        _ => SelectItem::ExprWithAlias { expr: value.clone(), alias: key.clone() },
    };
    let expand = |item: SelectItem| match &item {
        SelectItem::Wildcard(options) if *options == ast::WildcardAdditionalOptions::default() => {
            merged.iter().map(key_item).chain(star.clone()).collect()
        }
        SelectItem::UnnamedExpr(Expr::Identifier(name))
            if let Some(key) = merged.iter().find(|(key, _)| key.value == name.value) =>
        {
            vec![key_item(key)]
        }
        _ => vec![item],
    };
    select.projection =
        std::mem::take(&mut select.projection).into_iter().flat_map(expand).collect();
    for_names(select, value);
    let is_alias = |name: &Ident| {
        select
            .projection
            .iter()
            .any(|item| matches!(item, SelectItem::ExprWithAlias { alias, .. } if alias.value == name.value))
    };
    keys(order)
        .into_iter()
        .filter(|key| !matches!(key, Expr::Identifier(name) if is_alias(name)))
        .for_each(|key| for_names(key, value));
    Ok(())
}

/// A join's constraint, and whether it keeps the left and the right rows without a match.
fn sides(join: &mut JoinOperator) -> Option<(&mut JoinConstraint, bool, bool)> {
    match join {
        JoinOperator::Join(constraint) | JoinOperator::Inner(constraint) => {
            Some((constraint, false, false))
        }
        JoinOperator::Left(constraint) | JoinOperator::LeftOuter(constraint) => {
            Some((constraint, true, false))
        }
        JoinOperator::Right(constraint) | JoinOperator::RightOuter(constraint) => {
            Some((constraint, false, true))
        }
        JoinOperator::FullOuter(constraint) => Some((constraint, true, true)),
        _ => None,
    }
}

/// Returns the keys, and the other columns of `*`. `None` if it isn't known which table has a key.
fn as_on(from: &mut [ast::TableWithJoins]) -> Option<(Merged, Vec<SelectItem>)> {
    let [ast::TableWithJoins { relation, joins }] = from else { return None };
    let mut tables = vec![(name_of(relation)?, Vec::new())];
    let mut merged = Merged::new();
    for join in joins {
        let table = name_of(&join.relation)?;
        let (constraint, keeps_left, keeps_right) = sides(&mut join.join_operator)?;
        let names = match constraint {
            JoinConstraint::Using(names) => names
                .iter()
                .map(|name| name.0.first()?.as_ident().cloned())
                .collect::<Option<_>>()?,
            JoinConstraint::Natural => return None,
            _ => Vec::new(),
        };
        let mut equal = Vec::new();
        for key in &names {
            let column = |table: &Ident| Expr::CompoundIdentifier(vec![table.clone(), key.clone()]);
            if merged.iter().all(|(known, _)| known.value != key.value) {
                let [(first, excluded)] = &mut tables[..] else { return None };
                excluded.push(key.clone());
                merged.push((key.clone(), column(first)));
            }
            let (_, value) = merged.iter_mut().find(|(known, _)| known.value == key.value)?;
            equal.push(super::tree::binary(value.clone(), Op::Eq, column(&table)));
            if keeps_right {
                *value = if keeps_left {
                    call("coalesce", [take(value), column(&table)])
                } else {
                    column(&table)
                };
            }
        }
        if let Some(all) =
            equal.into_iter().reduce(|all, next| super::tree::binary(all, Op::And, next))
        {
            *constraint = JoinConstraint::On(all);
        }
        tables.push((table, names));
    }
    let rest = |(table, keys): &(Ident, Vec<Ident>)| {
        let except = if keys.is_empty() {
            String::new()
        } else {
            format!(" except ({})", Vec::from_iter(keys.iter().map(Ident::to_string)).join(", "))
        };
        Parser::new(&GenericDialect)
            .try_with_sql(&format!("{table}.*{except}"))
            .ok()?
            .parse_select_item()
            .ok()
    };
    Some((merged, tables.iter().map(rest).collect::<Option<_>>()?))
}

/// Inside an expression of `ORDER BY`, a name means a column even if an alias has it too. So such
/// aliases are marked. `fields` are the columns of the statement's topics.
pub fn hide_aliases(
    query: &mut Query,
    is_outermost: bool,
    fields: &BTreeSet<String>,
) -> Result<()> {
    let SetExpr::Select(select) = &mut *query.body else { return Ok(()) };
    let mut keys = keys(query.order_by.as_mut());
    let [mut columns, mut inside] = [fields.clone(), BTreeSet::new()];
    for_names(&mut select.projection, |name| {
        columns.insert(name.to_owned()).then_some(None).flatten()
    });
    for key in keys.iter_mut().filter(|key| !matches!(key, Expr::Identifier(_))) {
        for_names(*key, |name| inside.insert(name.to_owned()).then_some(None).flatten());
    }
    let hides = |item: &SelectItem| match item {
        SelectItem::UnnamedExpr(Expr::Identifier(_) | Expr::CompoundIdentifier(_)) => false,
        _ => names::of_item(item)
            .is_some_and(|name| inside.contains(&name) && columns.contains(&name)),
    };
    if !select.projection.iter().any(hides) {
        return Ok(());
    }
    let mut shown = Vec::new();
    for (place, item) in select.projection.iter_mut().enumerate() {
        let is_marked = hides(item) || matches!(item, SelectItem::UnnamedExpr(_));
        let (Some(name), SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. }) =
            (names::of_item(item), &mut *item)
        else {
            if is_outermost {
                continue;
            } else {
                return Err(refuse(
                    "an alias that hides a sorted column, beside *",
                    "give it another name",
                ));
            }
        };
        let own = quoted(if is_marked { names::marked(&name, place) } else { name.clone() });
        *item = SelectItem::ExprWithAlias { expr: take(expr), alias: own.clone() };
        for key in keys
            .iter_mut()
            .filter(|key| matches!(key, Expr::Identifier(bare) if bare.value == name))
        {
            **key = Expr::Identifier(own.clone());
        }
        shown.push(SelectItem::ExprWithAlias { expr: Expr::Identifier(own), alias: quoted(name) });
    }
    if !is_outermost {
        // The query around this one needs the names without their marks.
        let mut outer = Parser::new(&GenericDialect)
            .try_with_sql("select 1 from (select 1) as sorted")?
            .parse_query()?;
        if let SetExpr::Select(select) = &mut *outer.body
            && let TableFactor::Derived { subquery, .. } = &mut select.from[0].relation
        {
            std::mem::swap(&mut **subquery, query);
            select.projection = shown;
        }
        *query = *outer;
    }
    Ok(())
}
