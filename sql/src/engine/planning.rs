//! [`Planner`]: from the text of one statement to a running plan. It refuses all that would write.

use super::memory::Resources;
use super::stopping::{self, Batches};
use super::table::Snapshots;
use super::{CATALOG, PUBLIC, Prepared, Query, catalog, json_get, rows, script};
use crate::error::{Error, Kind, Result};
use crate::records::columns::{self, Column, Field, Type, UTC};
use crate::records::source::Source;
use crate::records::warnings::Warnings;
use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::{DataFusionError, ScalarValue, SchemaError};
use datafusion::logical_expr::LogicalPlan;
use datafusion::prelude::{SQLOptions, SessionContext};
use datafusion::sql::parser::{DFParser, Statement};
use datafusion::sql::planner::object_name_to_table_reference;
use datafusion::sql::sqlparser::ast::{self, VisitMut, VisitorMut};
use datafusion::sql::sqlparser::tokenizer::Token;
use futures::{StreamExt, TryStreamExt};
use std::ops::ControlFlow;
use std::sync::{Arc, Weak};

/// The longest statement and its deepest expression. Together they bound the use of the stack.
const STATEMENT_BYTES_MAX: usize = 256 << 10;
const DEPTH_MAX: usize = 1_000;

pub struct Planner {
    context: SessionContext,
    snapshots: Arc<Snapshots>,
    query: Query,
}

impl Planner {
    pub fn new(resources: &Resources, source: Source, query: Query, warnings: Warnings) -> Result<Planner> {
        // A scan uses all threads by itself, and rows keep their order where they can.
        let config = resources.config().with_round_robin_repartition(false);
        let mut config = config.with_default_catalog_and_schema(CATALOG, PUBLIC);
        config.options_mut().sql_parser.enable_ident_normalization = false;
        config.options_mut().set("datafusion.execution.time_zone", UTC)?;
        let context = SessionContext::new_with_config_rt(config, Arc::clone(&resources.environment));
        let snapshots = Arc::new(Snapshots::new(source, warnings));
        context.register_udf(json_get::function());
        catalog::install(&context, &snapshots)?;
        Ok(Planner { context, snapshots, query })
    }

    pub async fn prepare(mut self) -> Result<Prepared> {
        let plan = self.plan().await?;
        let mut parameters = Vec::new();
        for (name, data_type) in plan.get_parameter_types()? {
            let place = parameter_place(&name)?;
            parameters.resize(parameters.len().max(place + 1), None);
            parameters[place] = data_type;
        }
        Ok(Prepared { schema: self.schema(&plan), parameters, query: self.query })
    }

    pub async fn execute(mut self, parameters: Vec<ScalarValue>, wanted: Weak<()>) -> Result<(SchemaRef, Batches)> {
        let mut plan = self.plan().await?;
        if !parameters.is_empty() {
            plan = plan.with_param_values(parameters)?;
        }
        let mut batches = stopping::execute(&self.context.state(), &plan, wanted).await?;
        if matches!(plan, LogicalPlan::Explain(_) | LogicalPlan::Analyze(_)) {
            batches = batches.map_ok(|plans| by_lines(&plans)).boxed();
        }
        Ok((self.schema(&plan), batches))
    }

    /// The schema of the result. The types of a `UNION` or a `CASE` are final only after coercion,
    /// which may fail while parameters have no values.
    fn schema(&self, plan: &LogicalPlan) -> SchemaRef {
        let state = self.context.state();
        let coerced = state.analyzer().execute_and_check(plan.clone(), state.config_options(), |_, _| {});
        rows::plain(coerced.as_ref().unwrap_or(plan).schema().as_arrow())
    }

    async fn plan(&mut self) -> Result<LogicalPlan> {
        let mut statement = parse(&self.query.sql)?;
        if let Some(batch) = self.metadata(&statement).await? {
            return Ok(self.context.read_batch(batch)?.into_unoptimized_plan());
        }
        check(&mut statement, &self.query.declared)?;
        let state = self.context.state();
        for name in state.resolve_table_references(&statement)? {
            match catalog::table(&self.snapshots, &mut self.query.samples, &name).await {
                // The names of functions are among those of tables.
                Err(_) if state.table_functions().contains_key(name.table()) => {}
                Ok(_) if self.context.table_exist(name.clone())? => {}
                table => _ = self.context.register_table(name, Arc::new(table?))?,
            }
        }
        let plan = state.statement_to_plan(statement).await.map_err(|error| self.explain(error))?;
        // A query can write too: `SELECT … INTO`.
        let read_only = SQLOptions::new().with_allow_ddl(false).with_allow_dml(false).with_allow_statements(false);
        read_only.verify_plan(&plan).map_err(|_| writes())?;
        Ok(plan)
    }

    /// The answer to `SHOW TABLES` or `DESCRIBE`.
    async fn metadata(&mut self, statement: &Statement) -> Result<Option<RecordBatch>> {
        let Statement::Statement(statement) = statement else { return Ok(None) };
        Ok(match &**statement {
            ast::Statement::ShowTables { .. } if statement.to_string() == "SHOW TABLES" => {
                let names = self.snapshots.source.topic_names().await?;
                Some(rows::texts(["table_name"], names.into_iter().map(|name| [name])))
            }
            ast::Statement::ExplainTable { table_name, .. } => {
                let name = object_name_to_table_reference(table_name.clone(), false)?;
                let table = catalog::table(&self.snapshots, &mut self.query.samples, &name).await?;
                let row = |column: &Column| [column.name(), columns::type_name(&column.data_type())].map(str::to_owned);
                Some(rows::texts(["column_name", "data_type"], table.columns.iter().map(row)))
            }
            _ => None,
        })
    }

    /// Says how to read a field that the sample lacks.
    fn explain(&self, error: DataFusionError) -> Error {
        let DataFusionError::SchemaError(cause, _) = error.find_root() else { return error.into() };
        let SchemaError::FieldNotFound { field, valid_fields } = &**cause else { return error.into() };
        let known = Vec::from_iter(valid_fields.iter().map(|column| column.name.clone()));
        let hint = dlog_tools::format::spelling::closest(&field.name, &known).filter(|other| *other != field.name);
        let hint = hint.map(|other| format!("; did you mean {}?", columns::quote(other))).unwrap_or_default();
        let error = Kind::UnknownColumn.error(format!("there is no column {field}{hint}"));
        let named = field.relation.as_ref().and_then(|table| self.query.samples.get_key_value(table.table()));
        let Some((topic, sample)) = named.or(self.query.samples.first_key_value()) else { return error };
        if columns::is_reserved(&field.name) {
            return error.with_advice(&format!("raw.{} has all parts of the records", columns::quote(topic)));
        }
        let tokens = script::tokens(&self.query.sql);
        let is_named = |name: &str| tokens.iter().any(|token| matches!(token, Token::Word(word) if word.value == name));
        let used = sample.fields.iter().filter(|used| used.name != field.name && is_named(&used.name));
        let fields = Vec::from_iter(used.cloned().chain([Field { name: field.name.clone(), kind: Type::Text }]));
        let call = columns::show_call(topic, &fields);
        error.with_advice(&format!("DESCRIBE lists the fields of the newest records; for others, select from {call}"))
    }
}

/// The result of `EXPLAIN` with a row for each line, since tables show a row on one line.
fn by_lines(plans: &RecordBatch) -> RecordBatch {
    let [kinds, texts] = [0, 1].map(|column| plans.column(column).as_string::<i32>().iter().flatten());
    let lines = kinds.zip(texts).flat_map(|(kind, text)| text.lines().map(move |line| [kind, line].map(str::to_owned)));
    rows::texts(["plan_type", "plan"], lines)
}

fn parse(sql: &str) -> Result<Statement> {
    if sql.len() > STATEMENT_BYTES_MAX {
        return Err(Kind::Syntax.error(format!("a statement has at most {STATEMENT_BYTES_MAX} bytes")));
    }
    // Most dialects have a `COPY` of their own, which would be a mere syntax error here.
    let is_copy = sql.trim_start().get(..5).is_some_and(|start| start.eq_ignore_ascii_case("copy "));
    let mut statements = DFParser::parse_sql(sql).map_err(|error| if is_copy { writes() } else { error.into() })?;
    statements
        .pop_front()
        .filter(|_| statements.is_empty())
        .ok_or_else(|| Kind::Syntax.error("give exactly one statement"))
}

fn writes() -> Error {
    Kind::Write.error("the statement is refused: SQL is read-only, and runs queries, EXPLAIN, SHOW TABLES and DESCRIBE")
}

/// Refuses all but queries, and gives parameters their declared types.
fn check(statement: &mut Statement, declared: &[Option<DataType>]) -> Result<()> {
    match statement {
        Statement::Explain(explain) => check(&mut explain.statement, declared),
        Statement::Statement(inner) => {
            inner.visit(&mut Checker { declared, depth: 0 }).break_value().map_or(Ok(()), Err)
        }
        _ => Err(writes()),
    }
}

/// The index of `$1`, `$2` and so on.
fn parameter_place(name: &str) -> Result<usize> {
    let number = name.strip_prefix('$').and_then(|number| number.parse::<i16>().ok()).filter(|number| *number > 0);
    number
        .map(|number| number as usize - 1)
        .ok_or_else(|| Kind::Syntax.error(format!("{name} is no parameter like $1")))
}

struct Checker<'a> {
    declared: &'a [Option<DataType>],
    depth: usize,
}

impl Checker<'_> {
    fn cast_parameter(&self, expr: &mut ast::Expr) -> Result<()> {
        if let ast::Expr::Value(ast::ValueWithSpan { value: ast::Value::Placeholder(name), .. }) = expr
            && let Some(Some(data_type)) = self.declared.get(parameter_place(name)?)
        {
            *expr = DFParser::parse_sql_into_expr(&format!("arrow_cast({name}, '{data_type}')"))?.expr;
        }
        Ok(())
    }
}

impl VisitorMut for Checker<'_> {
    type Break = Error;

    fn pre_visit_statement(&mut self, statement: &mut ast::Statement) -> ControlFlow<Error> {
        match statement {
            ast::Statement::Query(_) => ControlFlow::Continue(()),
            _ => ControlFlow::Break(writes()),
        }
    }

    fn pre_visit_expr(&mut self, _: &mut ast::Expr) -> ControlFlow<Error> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return ControlFlow::Break(Kind::Syntax.error(format!("an expression has more than {DEPTH_MAX} levels")));
        }
        ControlFlow::Continue(())
    }

    fn post_visit_expr(&mut self, expr: &mut ast::Expr) -> ControlFlow<Error> {
        self.depth -= 1;
        self.cast_parameter(expr).map_or_else(ControlFlow::Break, ControlFlow::Continue)
    }
}
