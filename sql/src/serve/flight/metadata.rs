//! Flight SQL's lists of catalogues, schemas, tables and table types, and its server information.

use crate::engine::{CATALOG, PUBLIC, Query, SCHEMAS, Session};
use crate::error::{Error, Kind, Result};
use crate::records::columns;
use crate::records::warnings::Warnings;
use arrow_flight::error::FlightError;
use arrow_flight::sql::metadata::SqlInfoDataBuilder;
use arrow_flight::sql::{Command, CommandGetTables, SqlInfo, SqlSupportedTransaction};
use datafusion::arrow::array::{AsArray, RecordBatch};
use datafusion::arrow::datatypes::{Schema, SchemaRef};

const TABLE_TYPE: &str = "TABLE";

pub fn schema(command: Command) -> Result<SchemaRef> {
    match command {
        Command::CommandGetTables(command) => Ok(command.into_builder().schema()),
        other => Ok(constant(other)?.schema()),
    }
}

pub async fn rows(session: &Session, command: Command, warnings: &Warnings) -> Result<RecordBatch> {
    match command {
        Command::CommandGetTables(command) => tables(session, command, warnings).await,
        other => constant(other),
    }
}

fn constant(command: Command) -> Result<RecordBatch> {
    Ok(match command {
        Command::CommandGetCatalogs(command) => {
            let mut list = command.into_builder();
            list.append(CATALOG);
            list.build()?
        }
        Command::CommandGetDbSchemas(command) => {
            let mut list = command.into_builder();
            SCHEMAS.into_iter().for_each(|schema| list.append(CATALOG, schema));
            list.build()?
        }
        Command::CommandGetTableTypes(command) => {
            let mut list = command.into_builder();
            list.append(TABLE_TYPE);
            list.build()?
        }
        Command::CommandGetSqlInfo(command) => {
            let mut facts = SqlInfoDataBuilder::new();
            facts.append(SqlInfo::FlightSqlServerName, "dlog");
            facts.append(SqlInfo::FlightSqlServerVersion, env!("CARGO_PKG_VERSION"));
            facts.append(SqlInfo::FlightSqlServerArrowVersion, datafusion::arrow::ARROW_VERSION);
            facts.append(SqlInfo::FlightSqlServerReadOnly, true);
            facts.append(SqlInfo::FlightSqlServerSql, true);
            facts.append(SqlInfo::FlightSqlServerTransaction, SqlSupportedTransaction::None as i32);
            facts.append(SqlInfo::SqlIdentifierQuoteChar, "\"");
            command.into_builder(&facts.build()?).build()?
        }
        other => {
            return Err(Kind::Unsupported.error(format!("{} is not supported", other.type_url())));
        }
    })
}

async fn tables(
    session: &Session,
    command: CommandGetTables,
    warnings: &Warnings,
) -> Result<RecordBatch> {
    // A client that looks a table up by its name expects one, so other schemas are listed only on
    // request.
    let schema = SCHEMAS
        .into_iter()
        .find(|known| command.db_schema_filter_pattern.as_deref() == Some(known))
        .unwrap_or(PUBLIC);
    let mut names = CommandGetTables { include_schema: false, ..command.clone() }.into_builder();
    for name in session.source.readable_topics().await? {
        names.append(CATALOG, schema, name, TABLE_TYPE, &Schema::empty())?;
    }
    // Building applies the patterns, so that only the matching topics are sampled.
    let names = names.build()?;
    if !command.include_schema {
        return Ok(names);
    }
    let mut list = command.into_builder();
    for name in names["table_name"].as_string::<i32>().iter().flatten() {
        match session
            .prepare(
                Query::new(format!("SELECT * FROM {schema}.{}", columns::quote(name))),
                warnings,
            )
            .await
        {
            Err(error) if matches!(error.kind, Kind::Permission | Kind::UnknownTopic) => {}
            prepared => list.append(CATALOG, schema, name, TABLE_TYPE, &prepared?.schema)?,
        }
    }
    Ok(list.build()?)
}

impl From<FlightError> for Error {
    fn from(error: FlightError) -> Error {
        Kind::Internal.error(error)
    }
}
