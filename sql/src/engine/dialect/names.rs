//! The names of result columns. PostgreSQL's may be equal and DataFusion's must differ, so an alias
//! may have a number behind a mark, which the result leaves out.

use datafusion::sql::sqlparser::ast::{
    Expr, Ident, ObjectName, Select, SelectItem, TrimWhereField,
};
use std::collections::BTreeSet;

pub const MARK: char = '\u{1}';
const NAMELESS: &str = "?column?";

/// A column's name as the user sees it.
pub fn shown(name: &str) -> &str {
    name.split(MARK).next().unwrap_or(name)
}

/// An alias that no clause refers to, for the item at this place.
pub fn marked(name: &str, place: usize) -> String {
    format!("{name}{MARK}{place}")
}

/// A function's or a type's name, without its schema and in lower case.
pub fn last_word(name: &ObjectName) -> String {
    name.0
        .last()
        .and_then(|part| part.as_ident())
        .map(|word| word.value.to_lowercase())
        .unwrap_or_default()
}

/// The name that PostgreSQL gives to an expression.
pub fn of(expr: &Expr) -> String {
    match expr {
        Expr::Identifier(name) => return name.value.clone(),
        Expr::CompoundIdentifier(parts) => parts.last().map_or(NAMELESS, |name| &name.value),
        Expr::Function(function) => return last_word(&function.name),
        Expr::Nested(inner)
        | Expr::Collate { expr: inner, .. }
        | Expr::CompoundFieldAccess { root: inner, .. } => {
            return of(inner);
        }
        Expr::Cast { expr, data_type, .. } => {
            let inner = Some(of(expr)).filter(|name| name != NAMELESS);
            return inner.unwrap_or_else(|| data_type.to_string().to_lowercase());
        }
        Expr::Case { .. } => "case",
        Expr::Extract { .. } => "extract",
        Expr::Ceil { .. } => "ceil",
        Expr::Floor { .. } => "floor",
        Expr::Position { .. } => "position",
        Expr::Substring { shorthand: true, .. } => "substr",
        Expr::Substring { .. } => "substring",
        Expr::Trim { trim_where: Some(TrimWhereField::Leading), .. } => "ltrim",
        Expr::Trim { trim_where: Some(TrimWhereField::Trailing), .. } => "rtrim",
        Expr::Trim { .. } => "btrim",
        Expr::AtTimeZone { .. } => "timezone",
        Expr::Exists { .. } => "exists",
        Expr::Array(_) => "array",
        _ => NAMELESS,
    }
    .to_owned()
}

fn is_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Identifier(_) | Expr::CompoundIdentifier(_))
}

pub fn of_item(item: &SelectItem) -> Option<String> {
    match item {
        SelectItem::UnnamedExpr(expr) => Some(of(expr)),
        SelectItem::ExprWithAlias { alias, .. } => Some(alias.value.clone()),
        _ => None,
    }
}

/// Names the items of a `select`. Those for which `is_used` holds get an alias that other clauses
/// can refer to. In the outermost `select`, all others get a marked one.
pub fn give(select: &mut Select, is_outermost: bool, is_used: impl Fn(&str) -> bool) {
    let has_wildcard = select.projection.iter().any(|item| of_item(item).is_none());
    let is_named =
        |item: &&SelectItem| !matches!(item, SelectItem::UnnamedExpr(expr) if !is_column(expr));
    let named = BTreeSet::from_iter(select.projection.iter().filter(is_named).filter_map(of_item));
    let mut seen = BTreeSet::new();
    for (place, item) in select.projection.iter_mut().enumerate() {
        let Some(name) = of_item(item) else { continue };
        let (expr, is_plain) = match item {
            SelectItem::UnnamedExpr(expr) if is_column(expr) => {
                if seen.insert(expr.to_string()) && !(has_wildcard && is_outermost) {
                    continue;
                }
                (expr, false)
            }
            SelectItem::UnnamedExpr(expr) => {
                let is_free = !has_wildcard && name != NAMELESS && !named.contains(&name);
                (expr, is_free && is_used(&name) && seen.insert(name.clone()))
            }
            SelectItem::ExprWithAlias { expr, .. } if !seen.insert(name.clone()) => (expr, false),
            _ => continue,
        };
        if is_plain || is_outermost || name == NAMELESS || named.contains(&name) {
            let alias = Ident::with_quote('"', if is_plain { name } else { marked(&name, place) });
            *item = SelectItem::ExprWithAlias {
                expr: std::mem::replace(expr, super::tree::null()),
                alias,
            };
        }
    }
}
