//! [`Planner`]: from the text of one statement to a running plan.

use super::dialect::parameters::{self, Parameters};
use super::dialect::syntax::Rewriter;
use super::dialect::{self, Dialect, frames, names, sets, udf};
use super::script::Words;
use super::snapshots::Snapshots;
use super::stopping::{self, Batches};
use super::system::functions::{self, Functions};
use super::system::{self, INFORMATION_SCHEMA, PG_CATALOG, Relation, System};
use super::{CATALOG, PUBLIC, Prepared, Query, Session, advice, catalog, parsing, rows};
use crate::error::Result;
use crate::records::columns::{self, Column};
use crate::records::warnings::Warnings;
use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::{DataType, Field, Schema, SchemaRef};
use datafusion::common::ScalarValue;
use datafusion::execution::{FunctionRegistry, SessionState, SessionStateBuilder};
use datafusion::logical_expr::LogicalPlan;
use datafusion::logical_expr::planner::ExprPlanner;
use datafusion::prelude::{SQLOptions, SessionContext};
use datafusion::sql::parser::Statement;
use datafusion::sql::planner::object_name_to_table_reference;
use datafusion::sql::sqlparser::ast;
use futures::{StreamExt, TryStreamExt};
use std::sync::{Arc, Mutex, Weak};

/// A statement without these words has no use for the order of a text.
const ORDERING: [&str; 10] =
    ["<", ">", "<=", ">=", "between", "order", "min", "max", "greatest", "least"];
/// With these it compares values, or computes with them, in other ways.
const COMPARING: [&str; 10] =
    ["=", "<>", "!=", "in", "like", "using", "when", "distinct", "sum", "avg"];

pub struct Planner {
    session: Session,
    context: SessionContext,
    snapshots: Arc<Snapshots>,
    query: Query,
    words: Words,
}

struct Plan {
    logical: LogicalPlan,
    /// That of the result.
    schema: SchemaRef,
    parameters: Arc<Parameters>,
}

impl Planner {
    pub fn new(session: Session, query: Query, warnings: Warnings) -> Result<Planner> {
        let resources = &session.engine.resources;
        let settings = &session.settings;
        // A scan uses all threads by itself, and rows keep their order where they can.
        let config = resources.config().with_round_robin_repartition(false);
        let mut config =
            config.with_default_catalog_and_schema(CATALOG, settings.schema().unwrap_or(PUBLIC));
        let options = config.options_mut();
        options.sql_parser.enable_ident_normalization = false;
        options.sql_parser.enable_subquery_sort_elimination = false;
        options.set("datafusion.execution.time_zone", &settings.zone.name)?;
        let context =
            SessionContext::new_with_config_rt(config, Arc::clone(&resources.environment));
        let snapshots =
            Arc::new(Snapshots::new(session.source.clone(), settings.zone.clone(), warnings));
        catalog::install(&context, &snapshots, [PG_CATALOG, INFORMATION_SCHEMA])?;
        Ok(Planner { session, context, snapshots, words: Words::of(&query.sql), query })
    }

    pub async fn prepare(mut self) -> Result<Prepared> {
        let null = |declared: &Option<DataType>| {
            declared.as_ref().map(ScalarValue::try_new_null).transpose()
        };
        let values = self.query.declared.iter().map(null).collect::<Result<Vec<_>, _>>()?;
        let plan = self.plan(&values).await?;
        let mut implied = vec![None; plan.parameters.count];
        for (name, data_type) in plan.logical.get_parameter_types()? {
            implied[parameters::place(&name)?] = data_type.filter(|data_type| !data_type.is_null());
        }
        let parameters = implied
            .into_iter()
            .enumerate()
            .map(|(place, implied)| plan.parameters.type_of(place, implied));
        Ok(Prepared { schema: plan.schema, parameters: parameters.collect(), query: self.query })
    }

    pub async fn execute(
        mut self,
        parameters: Vec<ScalarValue>,
        wanted: Weak<()>,
    ) -> Result<(SchemaRef, Batches)> {
        let plan = self.plan(&Vec::from_iter(parameters.into_iter().map(Some))).await?;
        let mut batches = stopping::execute(&self.context.state(), &plan.logical, wanted).await?;
        if matches!(plan.logical, LogicalPlan::Explain(_) | LogicalPlan::Analyze(_)) {
            batches = batches.map_ok(|plans| by_lines(&plans)).boxed();
        }
        Ok((plan.schema, batches))
    }

    async fn plan(&mut self, values: &[Option<ScalarValue>]) -> Result<Plan> {
        match self.try_plan(values).await {
            Err(error) => Err(advice::of_quotes(error, &self.query, &self.session.source).await),
            plan => plan,
        }
    }

    async fn try_plan(&mut self, values: &[Option<ScalarValue>]) -> Result<Plan> {
        let mut statement = parsing::parse(&self.query.sql)?;
        if let Some(batch) = self.metadata(&statement).await? {
            let logical = self.context.read_batch(batch)?.into_unoptimized_plan();
            return Ok(Plan { schema: self.schema(&logical), logical, parameters: Arc::default() });
        }
        let parameters = Arc::new(Parameters::insert(parsing::query(&mut statement)?, values)?);
        let mut rewritten = statement.clone();
        let needs = system::syntax::rewrite(parsing::query(&mut rewritten)?);
        let system = self.system(&needs).await?;
        self.register_tables(&rewritten, &system).await?;
        let fields = self
            .query
            .samples
            .values()
            .flat_map(|sample| &sample.fields)
            .map(|field| field.name.clone())
            .collect();
        let has_postgres_names = self.session.has_postgres_names;
        let rewriter = Rewriter {
            words: &self.words,
            fields,
            has_postgres_names,
            warnings: &self.snapshots.warnings,
            depth: 0,
        };
        rewriter.rewrite(parsing::query(&mut rewritten)?)?;

        let state = self.state(&parameters, system).await?;
        let logical = state
            .statement_to_plan(rewritten)
            .await
            .map_err(|error| advice::of_column(error, &self.query, &self.words))?;
        // A query can write too: `SELECT … INTO`.
        let read_only = SQLOptions::new()
            .with_allow_ddl(false)
            .with_allow_dml(false)
            .with_allow_statements(false);
        read_only.verify_plan(&logical).map_err(|_| parsing::writes())?;
        let logical = frames::compute_anew(sets::count_copies(logical)?)?;

        let as_written =
            if needs.relations { None } else { self.as_written(statement, &parameters).await? };
        let schema = self.result(&self.schema(&logical), as_written);
        Ok(Plan { logical, schema, parameters })
    }

    /// The result's schema without the dialect, if DataFusion can plan the statement so.
    async fn as_written(
        &self,
        statement: Statement,
        parameters: &Arc<Parameters>,
    ) -> Result<Option<SchemaRef>> {
        let state = with_planners(
            self.context.state(),
            vec![Arc::clone(parameters) as _],
            "json_get",
            None,
        )?;
        Ok(state.statement_to_plan(statement).await.ok().map(|plan| self.schema(&plan)))
    }

    async fn system(&self, needs: &system::syntax::Needs) -> Result<Arc<System>> {
        let topics =
            if needs.relations { self.session.source.readable_topics().await? } else { Vec::new() };
        Ok(Arc::new(System {
            relations: Relation::all(&topics),
            settings: self.session.settings.clone(),
            snapshots: Arc::clone(&self.snapshots),
            joined: needs.joins_columns.then(Mutex::default),
        }))
    }

    async fn register_tables(&mut self, statement: &Statement, system: &Arc<System>) -> Result<()> {
        let state = self.context.state();
        let has_star = ["select", ",", ".", "distinct"]
            .into_iter()
            .any(|before| self.words.has_run(&[before, "*"]));
        let names = state.resolve_table_references(statement)?;
        // The samples and the scans then share a cut.
        for name in &names {
            let is_system = matches!(name.schema(), Some(PG_CATALOG | INFORMATION_SCHEMA));
            if !is_system && !state.table_functions().contains_key(name.table()) {
                self.snapshots.name(name.table());
            }
        }
        for name in names {
            let table = match name.schema() {
                Some(PG_CATALOG | INFORMATION_SCHEMA) => system.table(&name),
                _ => {
                    let table = catalog::table(
                        &self.snapshots,
                        &mut self.query.samples,
                        &name,
                        self.session.settings.schema(),
                    );
                    table.await.map(|table| Arc::new(table.with_star(has_star)) as _)
                }
            };
            match table {
                // The names of functions are among those of tables.
                Err(_) if state.table_functions().contains_key(name.table()) => {}
                Ok(_) if self.context.table_exist(name.clone())? => {}
                table => _ = self.context.register_table(name, table?)?,
            }
        }
        let is_comparing = self.words.has_any(&ORDERING) || self.words.has_any(&COMPARING);
        for (topic, sample) in &self.query.samples {
            let is_used = |name: &str| {
                self.words.has_name(name) || self.words.has_any(&[&name.to_lowercase()])
            };
            sample.caveats.warn(topic, &self.snapshots.warnings, is_used, is_comparing);
        }
        Ok(())
    }

    /// The state that plans in PostgreSQL's dialect.
    async fn state(
        &self,
        parameters: &Arc<Parameters>,
        system: Arc<System>,
    ) -> Result<SessionState> {
        let mut user = String::new();
        if self.words.has_any(&["current_user", "session_user"]) {
            user = Some(self.session.source.user().await?)
                .filter(|user| !user.is_empty())
                .unwrap_or_else(|| CATALOG.into());
        }
        let dialect = Arc::new(Dialect {
            zone: self.session.settings.zone.clone(),
            now: chrono::Utc::now().timestamp_micros(),
            uuids: self
                .query
                .samples
                .values()
                .flat_map(|sample| sample.caveats.uuids.clone())
                .collect(),
            is_ordering: self.words.has_any(&ORDERING),
            warnings: self.snapshots.warnings.clone(),
        });
        let planners = vec![
            Arc::clone(parameters) as _,
            Arc::new(Functions { system, user }) as _,
            Arc::clone(&dialect) as _,
        ];
        let mut state =
            with_planners(self.context.state(), planners, dialect::FUNCTIONS, Some(dialect))?;
        state.config_mut().options_mut().sql_parser.map_string_types_to_utf8view = false;
        for name in functions::NAMES.split(' ') {
            state.register_udf(Arc::new(udf::stub(name)))?;
        }
        Ok(state)
    }

    /// The types of a `UNION` or a `CASE` are final only after coercion, which may fail while
    /// parameters have no values.
    fn schema(&self, plan: &LogicalPlan) -> SchemaRef {
        let state = self.context.state();
        let coerced =
            state.analyzer().execute_and_check(plan.clone(), state.config_options(), |_, _| {});
        rows::plain(coerced.as_ref().unwrap_or(plan).schema().as_arrow())
    }

    /// The names and the integers are those of the statement as it is written.
    fn result(&self, planned: &Schema, as_written: Option<SchemaRef>) -> SchemaRef {
        let as_written =
            as_written.filter(|schema| schema.fields().len() == planned.fields().len());
        let fields = planned.fields().iter().enumerate().map(|(place, field)| {
            let written = as_written.as_ref().map(|schema| schema.field(place));
            let name = match written {
                Some(written) if !self.session.has_postgres_names => written.name(),
                _ => names::shown(field.name()),
            };
            let is_whole = matches!(field.data_type(), DataType::Decimal128(_, 0));
            let integer =
                written.map(Field::data_type).filter(|kind| is_whole && kind.is_signed_integer());
            Field::new(name, integer.unwrap_or(field.data_type()).clone(), true)
        });
        Schema::new(Vec::from_iter(fields)).into()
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
                let table = catalog::table(
                    &self.snapshots,
                    &mut self.query.samples,
                    &name,
                    self.session.settings.schema(),
                )
                .await?;
                let row = |column: &Column| {
                    [column.name().to_owned(), columns::type_name(&column.data_type())]
                };
                Some(rows::texts(["column_name", "data_type"], table.columns.iter().map(row)))
            }
            _ => None,
        })
    }
}

/// Puts these planners before DataFusion's own, and adds the names of their functions.
fn with_planners(
    state: SessionState,
    mut planners: Vec<Arc<dyn ExprPlanner>>,
    functions: &'static str,
    types: Option<Arc<Dialect>>,
) -> Result<SessionState> {
    planners.extend_from_slice(state.expr_planners());
    let builder = SessionStateBuilder::new_from_existing(state).with_expr_planners(planners);
    let mut state =
        types.into_iter().fold(builder, |builder, types| builder.with_type_planner(types)).build();
    for name in functions.split(' ').chain([parameters::FUNCTION]) {
        state.register_udf(Arc::new(udf::stub(name)))?;
    }
    Ok(state)
}

/// The result of `EXPLAIN` with a row for each line, since tables show a row on one line.
fn by_lines(plans: &RecordBatch) -> RecordBatch {
    let [kinds, texts] =
        [0, 1].map(|column| plans.column(column).as_string::<i32>().iter().flatten());
    let lines = kinds.zip(texts).flat_map(|(kind, text)| {
        text.lines().map(move |line| [kind.to_owned(), line.replace(names::MARK, "#")])
    });
    rows::texts(["plan_type", "plan"], lines)
}
