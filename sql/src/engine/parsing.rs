//! From the text of one statement to its syntax tree. It refuses all that would write.

use super::dialect::tree::flow;
use crate::error::{Error, Kind, Result};
use datafusion::error::DataFusionError;
use datafusion::sql::parser::{DFParserBuilder, Statement};
use datafusion::sql::sqlparser::ast::{self, Visit, Visitor};
use datafusion::sql::sqlparser::dialect::{Dialect, GenericDialect, PostgreSqlDialect};
use datafusion::sql::sqlparser::parser::ParserError;
use std::collections::HashMap;
use std::ops::ControlFlow;

/// The longest statement, its deepest expression and its deepest subquery. They bound the use of
/// the stack.
const STATEMENT_BYTES_MAX: usize = 256 << 10;
const DEPTH_MAX: usize = 1_000;
const QUERIES_DEEP_MAX: usize = 100;
/// The rewrite of a comparison may copy its operand, so each level of those can double a statement.
const COPIES_DEEP_MAX: usize = 10;
/// The most tables and subqueries of a plan. A `WITH` clause is planned anew wherever it is named,
/// so a short statement can have millions.
const PLAN_TABLES_MAX: usize = 4_000;
/// A table or a subquery counts as so many expressions.
const TABLE_SIZE: usize = 100;
/// The parser counts a subquery up to three times.
const PARSER_DEPTH_MAX: usize = DEPTH_MAX + 3 * QUERIES_DEEP_MAX;

pub fn parse(sql: &str) -> Result<Statement> {
    if sql.len() > STATEMENT_BYTES_MAX {
        return Err(
            Kind::Syntax.error(format!("a statement has at most {STATEMENT_BYTES_MAX} bytes"))
        );
    }
    let parse = |dialect: &dyn Dialect| {
        DFParserBuilder::new(sql)
            .with_dialect(dialect)
            .with_recursion_limit(PARSER_DEPTH_MAX)
            .build()?
            .parse_statements()
    };
    // Most dialects have a `COPY` of their own, which would be a mere syntax error here.
    let is_copy =
        sql.trim_start().get(..5).is_some_and(|start| start.eq_ignore_ascii_case("copy "));
    // The forms of other dialects are useful too, such as `FROM t SELECT x`.
    let parsed =
        parse(&PostgreSqlDialect {}).or_else(|error| parse(&GenericDialect).map_err(|_| error));
    let mut statements = parsed.map_err(|error| match error.find_root() {
        _ if is_copy => writes(),
        DataFusionError::SQL(cause, _) if **cause == ParserError::RecursionLimitExceeded => {
            too_deep()
        }
        _ => error.into(),
    })?;
    match statements.pop_front() {
        Some(only) if statements.is_empty() => Ok(only),
        _ => Err(Kind::Syntax.error("give exactly one statement")),
    }
}

pub fn writes() -> Error {
    Kind::Write.error(
        "the statement is refused: SQL is read-only, and runs queries, EXPLAIN, SHOW TABLES and \
         DESCRIBE",
    )
}

fn too_deep() -> Error {
    Kind::Syntax.error(format!(
        "expressions have at most {DEPTH_MAX} levels, and subqueries {QUERIES_DEEP_MAX}"
    ))
}

/// The query of a statement, which may be explained. Any other statement is refused.
pub fn query(statement: &mut Statement) -> Result<&mut ast::Statement> {
    match statement {
        Statement::Explain(explain) => query(&mut explain.statement),
        Statement::Statement(inner) => {
            Visit::visit(&**inner, &mut Checker::default()).break_value().map_or(Ok(inner), Err)
        }
        _ => Err(writes()),
    }
}

#[derive(Default)]
struct Checker {
    expressions: usize,
    queries: usize,
    copies: usize,
    plan: PlanSize,
}

/// The size of a statement in which each name of a `WITH` clause is replaced with its query.
#[derive(Default)]
struct PlanSize {
    size: usize,
    /// The size at the start of each query that is being visited.
    starts: Vec<usize>,
    names: HashMap<*const ast::Query, String>,
    /// Of clauses with the same name, the largest counts.
    sizes: HashMap<String, usize>,
}

impl PlanSize {
    fn add(&mut self, size: usize) -> ControlFlow<Error> {
        self.size += size;
        if self.size <= PLAN_TABLES_MAX * TABLE_SIZE {
            return ControlFlow::Continue(());
        }
        ControlFlow::Break(Kind::Syntax.error(format!(
            "the statement is too large: it may have {PLAN_TABLES_MAX} tables and subqueries, and \
             a WITH clause counts wherever it is named"
        )))
    }

    fn enter(&mut self, query: &ast::Query) -> ControlFlow<Error> {
        for clause in query.with.iter().flat_map(|with| &with.cte_tables) {
            self.names.insert(&raw const *clause.query, clause.alias.name.value.to_lowercase());
        }
        self.starts.push(self.size);
        self.add(TABLE_SIZE)
    }

    fn leave(&mut self, query: &ast::Query) {
        let start = self.starts.pop().expect("the query was entered");
        if let Some(name) = self.names.remove(&std::ptr::from_ref(query)) {
            let size = self.sizes.entry(name).or_default();
            *size = (self.size - start).max(*size);
            self.size = start;
        }
    }

    fn add_table(&mut self, name: &ast::ObjectName) -> ControlFlow<Error> {
        let name = name.0.last().and_then(ast::ObjectNamePart::as_ident);
        let named = name.and_then(|name| self.sizes.get(&name.value.to_lowercase()));
        self.add(TABLE_SIZE + named.unwrap_or(&0))
    }
}

fn copies_operand(expr: &ast::Expr) -> bool {
    use ast::Expr::{AllOp, AnyOp, Between, Function, InList, Tuple};
    matches!(expr, Between { .. } | InList { .. } | AnyOp { .. } | AllOp { .. } | Tuple(_))
        || matches!(expr, Function(call) if call.over.is_some())
}

fn deepen(depth: &mut usize, most: usize) -> ControlFlow<Error> {
    *depth += 1;
    flow(if *depth > most { Err(too_deep()) } else { Ok(()) })
}

impl Visitor for Checker {
    type Break = Error;

    fn pre_visit_statement(&mut self, statement: &ast::Statement) -> ControlFlow<Error> {
        flow(if matches!(statement, ast::Statement::Query(_)) { Ok(()) } else { Err(writes()) })
    }

    fn pre_visit_query(&mut self, query: &ast::Query) -> ControlFlow<Error> {
        self.plan.enter(query)?;
        deepen(&mut self.queries, QUERIES_DEEP_MAX)
    }

    fn post_visit_query(&mut self, query: &ast::Query) -> ControlFlow<Error> {
        self.plan.leave(query);
        self.queries -= 1;
        ControlFlow::Continue(())
    }

    fn pre_visit_relation(&mut self, name: &ast::ObjectName) -> ControlFlow<Error> {
        self.plan.add_table(name)
    }

    fn pre_visit_expr(&mut self, expr: &ast::Expr) -> ControlFlow<Error> {
        self.plan.add(1)?;
        self.copies += usize::from(copies_operand(expr));
        if self.copies > COPIES_DEEP_MAX {
            let text =
                format!("BETWEEN, IN, ANY, rows and windows have at most {COPIES_DEEP_MAX} levels");
            return ControlFlow::Break(Kind::Syntax.error(text));
        }
        deepen(&mut self.expressions, DEPTH_MAX)
    }

    fn post_visit_expr(&mut self, expr: &ast::Expr) -> ControlFlow<Error> {
        self.copies -= usize::from(copies_operand(expr));
        self.expressions -= 1;
        ControlFlow::Continue(())
    }
}
