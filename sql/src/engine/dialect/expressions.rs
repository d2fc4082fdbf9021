//! Rewrites single expressions, mostly into calls that are planned once their arguments' types are
//! known.

use super::names::last_word;
use super::tree::{binary, call, has_expr, null, number, refuse, string, take};
use crate::engine::text;
use crate::error::{Kind, Result};
use crate::records::numbers::{self, Exact};
use datafusion::sql::sqlparser::ast::{
    self, BinaryOperator as Op, CastKind, DataType, Expr, FunctionArg, FunctionArgExpr,
    FunctionArguments, Ident, Value,
};

/// Refuses what must be seen before its parts are rewritten.
pub fn check(expr: &Expr) -> Result<()> {
    let is_jsonb = |expr: &Expr| matches!(expr, Expr::Cast { data_type: DataType::JSONB, .. });
    match expr {
        Expr::BinaryOp { left, op: Op::Eq | Op::NotEq, right }
            if is_jsonb(left) || is_jsonb(right) =>
        {
            Err(refuse("comparing jsonb", "compare members, as in x->>'a' = 'b'"))
        }
        Expr::Cast {
            data_type: DataType::Timestamp(Some(1 | 2 | 4 | 5), _) | DataType::Time(Some(..6), _),
            ..
        } => Err(refuse("a time with this precision", "write date_trunc('second', x)")),
        _ => Ok(()),
    }
}

/// Compares two rows column by column, so that NULL is unknown. DataFusion would take it for a
/// value.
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

/// Its parts are rewritten already.
pub fn rewrite(expr: Expr) -> Result<Expr> {
    Ok(match expr {
        Expr::BinaryOp { ref left, ref op, ref right }
            if let (Expr::Tuple(left), Expr::Tuple(right)) = (&**left, &**right) =>
        {
            compare_rows(left, op, right)?
        }
        Expr::InList { ref expr, ref list, negated } if let Expr::Tuple(row) = &**expr => {
            let equals = list.iter().map(|item| {
                compare_rows(row, &Op::Eq, if let Expr::Tuple(item) = item { item } else { &[] })
            });
            let any = equals
                .collect::<Result<Vec<_>>>()?
                .into_iter()
                .reduce(|any, next| binary(any, Op::Or, next));
            not_if(negated, any.unwrap_or_else(null))
        }
        Expr::Value(ast::ValueWithSpan { value: Value::Number(digits, _), .. }) => {
            exact_number(digits)
        }
        Expr::BinaryOp { left, op, right } => binary(*left, plain_operator(op), *right),
        Expr::UnaryOp { op: ast::UnaryOperator::PGAbs, .. } => {
            return Err(refuse(
                "the operator @",
                "write abs(x), or put a name like \"@timestamp\" in double quotes",
            ));
        }
        Expr::UnaryOp { op: ast::UnaryOperator::Minus, expr } => negative(*expr),
        Expr::Between { expr, negated, low, high } => {
            let both = binary(
                binary((*expr).clone(), Op::GtEq, *low),
                Op::And,
                binary(*expr, Op::LtEq, *high),
            );
            not_if(negated, both)
        }
        Expr::InList { expr, list, negated } => not_if(negated, is_in(*expr, list)),
        Expr::AnyOp { left, compare_op, right, is_some } => {
            match (items(&right), plain_operator(compare_op)) {
                (Some(list), Op::Eq) => is_in(*left, list),
                (_, compare_op) => Expr::AnyOp { left, compare_op, right, is_some },
            }
        }
        Expr::AllOp { left, compare_op, right } => {
            match (items(&right), plain_operator(compare_op)) {
                (Some(list), Op::NotEq) => not_if(true, is_in(*left, list)),
                (_, compare_op) => Expr::AllOp { left, compare_op, right },
            }
        }
        Expr::Cast {
            kind: CastKind::Cast | CastKind::DoubleColon,
            expr,
            data_type,
            format: None,
        } => cast(*expr, data_type),
        Expr::TypedString(typed) => cast(Expr::Value(typed.value), typed.data_type),
        Expr::Interval(ast::Interval { value, leading_field: None, .. })
            if may_have_clock(&value) =>
        {
            cast(*value, DataType::Interval { fields: None, precision: None })
        }
        Expr::AtTimeZone { timestamp, time_zone } => call("timezone", [*time_zone, *timestamp]),
        Expr::Extract { field, expr, .. } => {
            call("date_part", [string(field.to_string().trim_matches('\'')), *expr])
        }
        Expr::Collate { expr, collation }
            if ["c", "posix", "default"].contains(&last_word(&collation).as_str()) =>
        {
            *expr
        }
        Expr::Collate { .. } => {
            return Err(refuse("a collation", "text is ordered by its bytes; order by lower(x)"));
        }
        Expr::SimilarTo { negated, expr, pattern, escape_char } => not_if(
            negated,
            binary(*expr, Op::PGRegexMatch, similar(*pattern, escape_char.is_some())?),
        ),
        Expr::Like { negated, any, expr, pattern, escape_char } => Expr::Like {
            negated,
            any,
            expr: call("dlog_spelled", [*expr]).into(),
            pattern,
            escape_char,
        },
        Expr::Substring { expr, substring_from, substring_for, shorthand, .. } => substring(
            *expr,
            substring_from.map(|from| *from),
            substring_for.map(|count| *count),
            shorthand,
        ),
        Expr::Case { case_token, end_token, operand, mut conditions, mut else_result } => {
            type_branches(
                conditions
                    .iter_mut()
                    .map(|when| &mut when.result)
                    .chain(else_result.as_deref_mut()),
            );
            Expr::Case { case_token, end_token, operand, conditions, else_result }
        }
        Expr::Function(function) => rewrite_call(function)?,
        other => other,
    })
}

fn substring(text: Expr, from: Option<Expr>, count: Option<Expr>, is_shorthand: bool) -> Expr {
    // Only `substring(x from $1)` may have a pattern.
    let has_numbers = is_shorthand || count.is_some();
    let typed = |arg: Expr| match &arg {
        Expr::Value(it) if has_numbers && matches!(it.value, Value::Placeholder(_)) => {
            cast(arg, DataType::BigInt(None))
        }
        _ => arg,
    };
    call(
        "substr",
        [text, typed(from.unwrap_or_else(|| number(1)))].into_iter().chain(count.map(typed)),
    )
}

/// Lets a parameter or a quoted number take the type of another branch. DataFusion would make all
/// of them text.
fn type_branches<'a>(branches: impl Iterator<Item = &'a mut Expr>) {
    let mut untyped = Vec::new();
    let mut typed = None;
    for branch in branches {
        match if let Expr::Value(literal) = &*branch { Some(&literal.value) } else { None } {
            Some(Value::SingleQuotedString(text)) if Exact::parse(text).is_none() => return,
            Some(Value::SingleQuotedString(_) | Value::Placeholder(_)) => untyped.push(branch),
            Some(Value::Null) => {}
            // It is copied, so a nested one would double the statement at each level.
            _ if typed.is_none()
                && !has_expr(&*branch, |part| matches!(part, Expr::Case { .. })) =>
            {
                typed = Some(&*branch)
            }
            _ => {}
        }
    }
    let Some(typed) = typed else { return };
    for branch in untyped {
        *branch = call("dlog_branch", [take(branch), typed.clone()]);
    }
}

fn rewrite_call(mut function: ast::Function) -> Result<Expr> {
    function.name.0.retain(|part| {
        part.as_ident().is_none_or(|word| !word.value.eq_ignore_ascii_case("pg_catalog"))
    });
    let name = last_word(&function.name);
    let mut wrap = |wrapper: &str| {
        for arg in
            arguments(&mut function.args).into_iter().filter(|arg| !matches!(arg, Expr::Value(_)))
        {
            *arg = call(wrapper, [take(arg)]);
        }
    };
    let rename = |function: ast::Function, name: &str| {
        Expr::Function(ast::Function { name: Ident::new(name).into(), ..function })
    };
    match name.as_str() {
        "sum" => wrap("dlog_summand"),
        "avg" | "mean" | "median" => wrap("dlog_real"),
        "percentile_cont" if function.within_group.len() == 1 => return percentile(function),
        // DataFusion would cast the default to the value's type, which may be narrower.
        "lag" | "lead" if function.over.is_some() => {
            if let [value, _, default] = &mut arguments(&mut function.args)[..] {
                let widened = call("dlog_common", [value.clone(), default.clone()]);
                **default = call("dlog_common", [take(default), take(value)]);
                **value = widened;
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
        // Fields often have this name, so it needs no quotes.
        "user" if function.args == FunctionArguments::None => {
            return Ok(Expr::Identifier(Ident::new(function.name.to_string())));
        }
        _ => {}
    }
    Ok(Expr::Function(function))
}

/// Whether the text of an interval may have a part like `1:30`, which DataFusion can't read.
fn may_have_clock(text: &Expr) -> bool {
    match text {
        Expr::Value(literal) => {
            literal.clone().into_string().is_some_and(|text| text.contains(':'))
        }
        Expr::UnaryOp { expr, .. } => may_have_clock(expr),
        _ => true,
    }
}

/// DataFusion's own interpolates with only six digits.
fn percentile(mut function: ast::Function) -> Result<Expr> {
    let key = function.within_group.remove(0);
    let is_descending = match &key.options.sort {
        None | Some(ast::OrderBySort::Asc) => false,
        Some(ast::OrderBySort::Desc) => true,
        Some(ast::OrderBySort::Using(operator)) => match last_word(operator).as_str() {
            "<" => false,
            ">" => true,
            _ => return Err(refuse(&format!("ordering by {operator}"), "write ASC or DESC")),
        },
    };
    let share = arguments(&mut function.args).into_iter().next().map_or_else(null, take);
    let mut values = call("array_agg", [cast(key.expr, DataType::Float8)]);
    if let Expr::Function(values) = &mut values {
        values.filter = function.filter;
    }
    Ok(call(
        "dlog_percentile",
        [values, if is_descending { binary(number(1), Op::Minus, share) } else { share }],
    ))
}

fn arguments(args: &mut FunctionArguments) -> Vec<&mut Expr> {
    let FunctionArguments::List(list) = args else { return Vec::new() };
    let exprs = list.args.iter_mut().map(|arg| match arg {
        FunctionArg::Unnamed(FunctionArgExpr::Expr(expr)) => Some(expr),
        _ => None,
    });
    exprs.flatten().collect()
}

/// The regular expression for a pattern of `SIMILAR TO`.
fn similar(pattern: Expr, has_escape: bool) -> Result<Expr> {
    let text = if let Expr::Value(value) = pattern
        && !has_escape
    {
        value.into_string()
    } else {
        None
    };
    let text = text.ok_or_else(|| {
        refuse("SIMILAR TO with ESCAPE or a computed pattern", "write x ~ '^(a|b).*$'")
    })?;
    let mut is_escaped = false;
    let mut is_in_class = false;
    let translate = |c: char| {
        let was_escaped = std::mem::take(&mut is_escaped);
        match c {
            _ if was_escaped => {}
            '\\' => is_escaped = true,
            '[' | ']' => is_in_class = c == '[',
            _ if is_in_class => {}
            '%' => return ".*".to_owned(),
            '_' => return ".".to_owned(),
            '.' | '^' | '$' => return format!("\\{c}"),
            _ => {}
        }
        c.to_string()
    };
    Ok(string(&format!("(?s)^(?:{})$", String::from_iter(text.chars().map(translate)))))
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
    let needs_decimal = digits.parse::<i64>().is_err()
        && (!digits.contains(['.', 'e', 'E']) || numbers::is_rounded(&digits));
    match Exact::parse(&digits) {
        Some(exact) if needs_decimal => {
            let sizes =
                ast::ExactNumberInfo::PrecisionAndScale(exact.digits().into(), exact.scale.into());
            cast(string(&digits), DataType::Decimal(sizes))
        }
        _ => number(digits),
    }
}

/// Tools write `OPERATOR(pg_catalog.~)` for `~`.
fn plain_operator(op: Op) -> Op {
    let Op::PGCustomBinaryOperator(parts) = &op else { return op };
    let compares = [Op::Eq, Op::NotEq, Op::Lt, Op::LtEq, Op::Gt, Op::GtEq];
    let matches = [
        Op::PGRegexMatch,
        Op::PGRegexIMatch,
        Op::PGRegexNotMatch,
        Op::PGRegexNotIMatch,
        Op::PGLikeMatch,
    ];
    compares
        .into_iter()
        .chain(matches)
        .find(|known| parts.last() == Some(&known.to_string()))
        .unwrap_or(op)
}

/// The items of an array that is written out.
fn items(array: &Expr) -> Option<Vec<Expr>> {
    match array {
        Expr::Array(array) => Some(array.elem.clone()),
        Expr::Nested(inner) => items(inner),
        Expr::Value(ast::ValueWithSpan { value: Value::SingleQuotedString(array), .. }) => Some(
            text::items(array)?
                .iter()
                .map(|item| item.as_deref().map_or_else(null, string))
                .collect(),
        ),
        _ => None,
    }
}

fn is_in(expr: Expr, list: Vec<Expr>) -> Expr {
    call("dlog_in", [expr].into_iter().chain(list))
}

fn cast(expr: Expr, data_type: DataType) -> Expr {
    let plain = |expr: Expr, data_type| Expr::Cast {
        kind: CastKind::Cast,
        expr: expr.into(),
        data_type,
        format: None,
    };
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
        | DataType::CharacterVarying(Some(ast::CharacterLength::IntegerLength {
            length, ..
        })) => call("left", [cast(expr, DataType::Text), number(length)]),
        DataType::Timestamp(Some(digits @ (0 | 3)), zone) => {
            let (unit, half) = if digits == 0 {
                ("second", "0.5 seconds")
            } else {
                ("millisecond", "0.0005 seconds")
            };
            call(
                "date_trunc",
                [
                    string(unit),
                    binary(cast(expr, DataType::Timestamp(None, zone)), Op::Plus, string(half)),
                ],
            )
        }
        DataType::Uuid => call("lower", [cast(expr, DataType::Text)]),
        // The second argument only carries the type.
        _ => call("dlog_cast", [expr, plain(null(), data_type)]),
    }
}

fn not_if(is_negated: bool, expr: Expr) -> Expr {
    if is_negated { Expr::UnaryOp { op: ast::UnaryOperator::Not, expr: expr.into() } } else { expr }
}
