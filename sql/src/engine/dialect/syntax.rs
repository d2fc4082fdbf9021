//! Rewrites what can be judged without types, and refuses what would get another meaning than in PostgreSQL.

use super::names::{self, last_word};
use super::scopes;
use crate::engine::script::Words;
use crate::engine::text;
use crate::error::{Error, Kind, Result};
use crate::records::numbers::{self, Exact};
use crate::records::warnings::Warnings;
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator as Op, CastKind, DataType, Expr, FunctionArg, FunctionArgExpr, FunctionArguments, Ident,
    LimitClause, Query, Select, SelectItem, SetExpr, TableFactor, Value, VisitMut, VisitorMut,
};
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// More rows than any sort can hold. Under a limit, DataFusion keeps a sort that it otherwise drops.
const ALL_ROWS: u64 = 1 << 40;

pub struct Rewriter<'a> {
    pub words: &'a Words,
    /// Those of the statement's sampled topics.
    pub fields: BTreeSet<String>,
    pub has_postgres_names: bool,
    pub warnings: &'a Warnings,
    /// The queries around the present place.
    pub depth: usize,
}

pub fn flow(result: Result<()>) -> ControlFlow<Error> {
    result.map_or_else(ControlFlow::Break, ControlFlow::Continue)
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
        flow(check(expr))
    }

    fn post_visit_expr(&mut self, expr: &mut Expr) -> ControlFlow<Error> {
        flow(expression(take(expr)).map(|rewritten| *expr = rewritten))
    }
}

pub fn refuse(what: &str, instead: &str) -> Error {
    Kind::Unsupported.error(format!("{what} is not supported")).with_advice(instead)
}

impl Rewriter<'_> {
    pub fn rewrite(mut self, statement: &mut ast::Statement) -> Result<()> {
        if self.words.has_any(&["natural"]) {
            self.warnings.add("NATURAL JOIN of topics also compares _partition, _offset, _timestamp and _key; name the keys with USING".into());
        }
        statement.visit(&mut self).break_value().map_or(Ok(()), Err)
    }

    fn query(&self, query: &mut Query) -> Result<()> {
        for cte in query.with.iter().flat_map(|with| &with.cte_tables) {
            let name = cte.alias.name.to_string().to_lowercase();
            let uses = self
                .words
                .lower
                .windows(2)
                .filter(|pair| ["from", "join", ","].contains(&&*pair[0]) && pair[1] == name);
            // Its definition may follow a comma too.
            let uses = uses.count() - usize::from(self.words.has_run(&[",", &name, "as", "("]));
            if uses > 1 && cte.query.to_string().to_lowercase().contains("random(") {
                return Err(refuse(
                    "using a WITH query with random() twice",
                    "choose rows by a hash, as in order by md5(id::text)",
                ));
            }
        }
        let is_one = matches!(*query.body, SetExpr::Select(_));
        for select in selects(&mut query.body) {
            scopes::merge_keys(select, query.order_by.as_mut().filter(|_| is_one))?;
        }
        if !query.locks.is_empty() {
            return Err(refuse("locking rows", "leave FOR UPDATE or FOR SHARE out"));
        }
        if let Some(fetch) = query.fetch.take() {
            if fetch.with_ties || fetch.percent {
                return Err(refuse("FETCH with ties or a percentage", "filter by rank() over (order by …)"));
            }
            set_limit(query, fetch.quantity.unwrap_or_else(|| number(1)));
        }
        let takes_order = self.words.has_any(&["array_agg", "string_agg"]) || self.words.has_run(&["over", "(", ")"]);
        if self.depth > 1 && takes_order && query.order_by.is_some() && query.limit_clause.is_none() {
            set_limit(query, number(ALL_ROWS));
        }
        sort_by_place(query);
        scopes::hide_aliases(query, self.depth == 1, &self.fields)?;
        let sorted_by = match query.order_by.as_ref().map(|order| &order.kind) {
            Some(ast::OrderByKind::Expressions(keys)) => Vec::from_iter(keys.iter().map(|key| key.expr.to_string())),
            _ => Vec::new(),
        };
        let is_outermost = self.depth == 1;
        let is_used = |name: &str| match is_outermost {
            true => sorted_by.iter().any(|key| key.trim_matches('"') == name),
            false => self.has_postgres_names || self.words.has_name(name),
        };
        for select in selects(&mut query.body) {
            names::give(select, is_outermost, is_used);
        }
        Ok(())
    }

    fn table(&self, table: &mut TableFactor) -> Result<()> {
        let alias = match table {
            TableFactor::Table { sample: Some(_), .. } | TableFactor::Derived { sample: Some(_), .. } => {
                return Err(refuse("TABLESAMPLE", "for a tenth of the rows, write where random() < 0.1"));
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
            TableFactor::Table { name, args: Some(bounds), alias, .. } if last_word(name) == "generate_series" => {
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
        if let Some(alias) = alias.as_mut().filter(|alias| alias.columns.is_empty() && !self.words.has_name("value")) {
            alias.columns.push(ast::TableAliasColumnDef { name: alias.name.clone(), data_type: None });
        }
        Ok(())
    }
}

/// The operands of a query's set operations, or its one `select`.
pub fn selects(body: &mut SetExpr) -> Vec<&mut Select> {
    match body {
        SetExpr::Select(select) => vec![select],
        SetExpr::SetOperation { left, right, .. } => selects(left).into_iter().chain(selects(right)).collect(),
        _ => Vec::new(),
    }
}

/// With `DISTINCT`, DataFusion doesn't find a sort's expression among those that have an alias.
fn sort_by_place(query: &mut Query) {
    if let (SetExpr::Select(select), Some(ast::OrderBy { kind: ast::OrderByKind::Expressions(keys), .. })) =
        (&*query.body, &mut query.order_by)
        && select.distinct == Some(ast::Distinct::Distinct)
    {
        for key in keys.iter_mut().filter(|key| !matches!(key.expr, Expr::Identifier(_) | Expr::Value(_))) {
            let is_it = |item: &SelectItem| matches!(item, SelectItem::UnnamedExpr(expr) | SelectItem::ExprWithAlias { expr, .. } if *expr == key.expr);
            if let Some(place) =
                select.projection.iter().take_while(|item| names::of_item(item).is_some()).position(is_it)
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
    query.limit_clause = Some(LimitClause::LimitOffset { limit: Some(count), offset, limit_by: Vec::new() });
}

/// Refuses what must be seen before its parts are rewritten.
fn check(expr: &Expr) -> Result<()> {
    let is_jsonb = |expr: &Expr| matches!(expr, Expr::Cast { data_type: DataType::JSONB, .. });
    match expr {
        Expr::BinaryOp { left, op: Op::Eq | Op::NotEq, right } if is_jsonb(left) || is_jsonb(right) => {
            Err(refuse("comparing jsonb", "compare members, as in x->>'a' = 'b'"))
        }
        Expr::Cast { data_type: DataType::Timestamp(Some(..6), _) | DataType::Time(Some(..6), _), .. } => {
            Err(refuse("a time with a precision", "write date_trunc('second', x)"))
        }
        _ => Ok(()),
    }
}

/// Compares two rows column by column, so that NULL is unknown. DataFusion would take it for a value.
fn compare_rows(left: &[Expr], op: &Op, right: &[Expr]) -> Result<Expr> {
    let ([a, left @ ..], [b, right @ ..]) = (left, right) else {
        return Err(Kind::Syntax.error("the rows have different lengths"));
    };
    let first = |op: Op| binary(a.clone(), op, b.clone());
    if left.is_empty() && right.is_empty() {
        return Ok(first(op.clone()));
    }
    let rest = compare_rows(left, op, right)?;
    Ok(match op {
        Op::Eq => binary(first(Op::Eq), Op::And, rest),
        Op::NotEq => binary(first(Op::NotEq), Op::Or, rest),
        Op::Lt | Op::LtEq => binary(first(Op::Lt), Op::Or, binary(first(Op::Eq), Op::And, rest)),
        Op::Gt | Op::GtEq => binary(first(Op::Gt), Op::Or, binary(first(Op::Eq), Op::And, rest)),
        _ => return Err(refuse(&format!("{op} on rows"), "compare their columns")),
    })
}

fn expression(expr: Expr) -> Result<Expr> {
    Ok(match expr {
        Expr::BinaryOp { ref left, ref op, ref right }
            if let (Expr::Tuple(left), Expr::Tuple(right)) = (&**left, &**right) =>
        {
            compare_rows(left, op, right)?
        }
        Expr::InList { ref expr, ref list, negated } if let Expr::Tuple(row) = &**expr => {
            let equals = list
                .iter()
                .map(|item| compare_rows(row, &Op::Eq, if let Expr::Tuple(item) = item { item } else { &[] }));
            let any = equals.collect::<Result<Vec<_>>>()?.into_iter().reduce(|any, next| binary(any, Op::Or, next));
            not_if(negated, any.unwrap_or_else(null))
        }
        Expr::Value(ast::ValueWithSpan { value: Value::Number(digits, _), .. }) => exact_number(digits),
        Expr::BinaryOp { left, op, right } => binary(*left, plain_operator(op), *right),
        Expr::UnaryOp { op: ast::UnaryOperator::PGAbs, .. } => {
            return Err(refuse("the operator @", "write abs(x), or put a name like \"@timestamp\" in double quotes"));
        }
        Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => negative(*expr),
        Expr::Between { expr, negated, low, high } => {
            let both = binary(binary((*expr).clone(), Op::GtEq, *low), Op::And, binary(*expr, Op::LtEq, *high));
            not_if(negated, both)
        }
        Expr::InList { expr, list, negated } => not_if(negated, is_in(*expr, list)),
        Expr::AnyOp { left, compare_op, right, is_some } => match (items(&right), plain_operator(compare_op)) {
            (Some(list), Op::Eq) => is_in(*left, list),
            (_, compare_op) => Expr::AnyOp { left, compare_op, right, is_some },
        },
        Expr::AllOp { left, compare_op, right } => match (items(&right), plain_operator(compare_op)) {
            (Some(list), Op::NotEq) => not_if(true, is_in(*left, list)),
            (_, compare_op) => Expr::AllOp { left, compare_op, right },
        },
        Expr::Cast { kind: CastKind::Cast | CastKind::DoubleColon, expr, data_type, format: None } => {
            cast(*expr, data_type)
        }
        Expr::TypedString(typed) => cast(Expr::Value(typed.value), typed.data_type),
        Expr::Interval(ast::Interval { value, leading_field: None, .. }) if value.to_string().contains(':') => {
            cast(*value, DataType::Interval { fields: None, precision: None })
        }
        Expr::AtTimeZone { timestamp, time_zone } => call("timezone", [*time_zone, *timestamp]),
        Expr::Extract { field, expr, .. } => call("date_part", [string(field.to_string().trim_matches('\'')), *expr]),
        Expr::Collate { expr, collation } if ["c", "posix", "default"].contains(&last_word(&collation).as_str()) => {
            *expr
        }
        Expr::Collate { .. } => return Err(refuse("a collation", "text is ordered by its bytes; order by lower(x)")),
        Expr::SimilarTo { .. } => return Err(refuse("SIMILAR TO", "use a regular expression, as in x ~ '^(a|b).*$'")),
        Expr::Like { negated, any, expr, pattern, escape_char } => {
            Expr::Like { negated, any, expr: call("dlog_spelled", [*expr]).into(), pattern, escape_char }
        }
        Expr::Substring { expr, substring_from, substring_for, .. } => {
            let from = substring_from.map_or_else(|| number(1), |from| *from);
            call("substr", [*expr, from].into_iter().chain(substring_for.map(|count| *count)))
        }
        Expr::Function(function) => rewrite_call(function)?,
        other => other,
    })
}

fn rewrite_call(mut function: ast::Function) -> Result<Expr> {
    function.name.0.retain(|part| part.to_string() != "pg_catalog");
    let name = last_word(&function.name);
    let mut wrap = |wrapper: &str| {
        for arg in arguments(&mut function.args).into_iter().filter(|arg| !matches!(arg, Expr::Value(_))) {
            *arg = call(wrapper, [take(arg)]);
        }
    };
    let rename = |function: ast::Function, name: &str| {
        Expr::Function(ast::Function { name: Ident::new(name).into(), ..function })
    };
    match name.as_str() {
        "sum" => wrap("dlog_summand"),
        "avg" | "mean" | "median" => wrap("dlog_real"),
        "percentile_cont" if function.within_group.len() == 1 => return Ok(percentile(function)),
        // The default may be of a wider type than the value.
        "lag" | "lead" => {
            if let [value, _, default] = &mut arguments(&mut function.args)[..]
                && default.to_string().contains('.')
            {
                **value = call("coalesce", [take(value), call("nullif", [default.clone(), default.clone()])]);
            }
        }
        "ceiling" => return Ok(rename(function, "ceil")),
        "sign" => return Ok(rename(function, "signum")),
        "every" => return Ok(rename(function, "bool_and")),
        "variance" => return Ok(rename(function, "var_samp")),
        "transaction_timestamp" | "statement_timestamp" => return Ok(call("now", [])),
        "json_array_elements" | "jsonb_array_elements" => {
            return Ok(call("unnest", [rename(function, "dlog_json_items")]));
        }
        "json_array_elements_text" | "jsonb_array_elements_text" => {
            return Ok(call("unnest", [rename(function, "dlog_json_texts")]));
        }
        "age" => return Err(refuse("age", "subtract the times, as in now() - born")),
        // Fields often have this name, and version 0.4 reads them without quotes.
        "user" if function.args == FunctionArguments::None => {
            return Ok(Expr::Identifier(Ident::new(function.name.to_string())));
        }
        _ => {}
    }
    Ok(Expr::Function(function))
}

/// DataFusion's own interpolates with only six digits.
fn percentile(mut function: ast::Function) -> Expr {
    let key = function.within_group.remove(0);
    let is_descending = key.to_string().contains(" DESC");
    let share = arguments(&mut function.args).into_iter().next().map_or_else(null, take);
    let mut values = call("array_agg", [cast(key.expr, DataType::Float8)]);
    if let Expr::Function(values) = &mut values {
        values.filter = function.filter;
    }
    call("dlog_percentile", [values, if is_descending { binary(number(1), Op::Minus, share) } else { share }])
}

fn arguments(args: &mut FunctionArguments) -> Vec<&mut Expr> {
    let FunctionArguments::List(list) = args else { return Vec::new() };
    let exprs = list.args.iter_mut().map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    exprs.flatten().collect()
}

/// In PostgreSQL, `-2^2` is 4.
fn negative(expr: Expr) -> Expr {
    match expr {
        Expr::BinaryOp { left, op: Op::PGExp, right } => binary(negative(*left), Op::PGExp, *right),
        other => Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr: other.into() },
    }
}

/// A number is a `bigint` or a `double`, unless neither holds it.
fn exact_number(digits: String) -> Expr {
    let needs_decimal =
        digits.parse::<i64>().is_err() && (!digits.contains(['.', 'e', 'E']) || numbers::is_rounded(&digits));
    match Exact::parse(&digits).filter(|_| needs_decimal) {
        Some(exact) => {
            let sizes = ast::ExactNumberInfo::PrecisionAndScale(exact.digits().into(), exact.scale.into());
            cast(string(&digits), DataType::Decimal(sizes))
        }
        None => number(digits),
    }
}

/// Tools write `OPERATOR(pg_catalog.~)` for `~`.
fn plain_operator(op: Op) -> Op {
    let Op::PGCustomBinaryOperator(parts) = &op else { return op };
    let compares = [Op::Eq, Op::NotEq, Op::Lt, Op::LtEq, Op::Gt, Op::GtEq];
    let matches = [Op::PGRegexMatch, Op::PGRegexIMatch, Op::PGRegexNotMatch, Op::PGRegexNotIMatch, Op::PGLikeMatch];
    compares.into_iter().chain(matches).find(|known| parts.last() == Some(&known.to_string())).unwrap_or(op)
}

/// The items of an array that is written out.
fn items(array: &Expr) -> Option<Vec<Expr>> {
    match array {
        Expr::Array(array) => Some(array.elem.clone()),
        Expr::Nested(inner) => items(inner),
        Expr::Value(ast::ValueWithSpan { value: Value::SingleQuotedString(array), .. }) => {
            Some(text::items(array)?.iter().map(|item| item.as_deref().map_or_else(null, string)).collect())
        }
        _ => None,
    }
}

fn is_in(expr: Expr, list: Vec<Expr>) -> Expr {
    call("dlog_in", [expr].into_iter().chain(list))
}

fn cast(expr: Expr, data_type: DataType) -> Expr {
    let plain = |expr: Expr, data_type| Expr::Cast { kind: CastKind::Cast, expr: expr.into(), data_type, format: None };
    if let DataType::Array(ast::ArrayElemTypeDef::SquareBracket(item, _)) = &data_type
        && let Some(elem) = items(&expr).filter(|elem| !elem.is_empty())
    {
        return Expr::Array(ast::Array {
            elem: elem.into_iter().map(|it| cast(it, (**item).clone())).collect(),
            named: true,
        });
    }
    match data_type {
        DataType::Varchar(Some(ast::CharacterLength::IntegerLength { length, .. }))
        | DataType::Char(Some(ast::CharacterLength::IntegerLength { length, .. }))
        | DataType::CharacterVarying(Some(ast::CharacterLength::IntegerLength { length, .. })) => {
            call("left", [cast(expr, DataType::Text), number(length)])
        }
        DataType::Uuid => call("lower", [cast(expr, DataType::Text)]),
        // The second argument only carries the type.
        _ => call("dlog_cast", [expr, plain(null(), data_type)]),
    }
}

fn not_if(is_negated: bool, expr: Expr) -> Expr {
    if is_negated { Expr::UnaryOp { op: ast::UnaryOperator::Not, expr: expr.into() } } else { expr }
}

pub fn binary(left: Expr, op: Op, right: Expr) -> Expr {
    Expr::BinaryOp { left: left.into(), op, right: right.into() }
}

pub fn take(expr: &mut Expr) -> Expr {
    std::mem::replace(expr, null())
}

pub fn null() -> Expr {
    Expr::value(Value::Null)
}

pub fn number(digits: impl ToString) -> Expr {
    Expr::value(Value::Number(digits.to_string(), false))
}

pub fn string(text: &str) -> Expr {
    Expr::value(Value::SingleQuotedString(text.to_owned()))
}

pub fn call(name: &str, args: impl IntoIterator<Item = Expr>) -> Expr {
    let args = args.into_iter().map(|arg| FunctionArg::Unnamed(FunctionArgExpr::Expr(arg))).collect();
    Expr::Function(ast::Function {
        name: Ident::new(name).into(),
        uses_odbc_syntax: false,
        parameters: FunctionArguments::None,
        args: FunctionArguments::List(ast::FunctionArgumentList {
            duplicate_treatment: None,
            args,
            clauses: Vec::new(),
        }),
        within_group: Vec::new(),
        filter: None,
        null_treatment: None,
        over: None,
    })
}
