//! [`Statement`]: what a text means to this server. Drivers and tools send statements of their own,
//! which are recognised by their shape, since there is no `pg_catalog`.

use super::values;
use crate::engine::rows::{Rows, texts};
use crate::engine::{CATALOG, PUBLIC, Query, RAW, Session, script};
use crate::error::{Kind, Result};
use crate::records::columns::quote;
use crate::records::warnings::Warnings;
use datafusion::arrow::array::{RecordBatch, StringArray};
use datafusion::arrow::compute::filter_record_batch;
use datafusion::arrow::compute::kernels::regexp::regexp_is_match_scalar;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::tokenizer::Token;
use std::collections::HashMap;

/// The version of PostgreSQL that the server reports, as text and as a number.
pub const VERSION: &str = "15.0";
const VERSION_NUMBER: u32 = 150_000;

pub type Settings = HashMap<String, String>;

#[derive(Clone)]
pub enum Statement {
    Command(Command),
    Select(Select),
}

/// A statement without rows.
#[derive(Clone)]
pub enum Command {
    Empty,
    Begin,
    /// The end of a transaction, with its tag.
    End(&'static str),
    /// Of one prepared statement, or of all.
    Deallocate(Option<String>),
    /// Has no effect but its tag.
    Ignored(String),
}

#[derive(Clone)]
pub enum Select {
    Query(Query),
    Constant(RecordBatch),
    /// psql's `\dt`, with its pattern as a regular expression.
    Relations(String),
    /// Grafana's list of tables.
    Tables,
    /// Grafana's list of a table's columns.
    Columns(String),
}

impl Statement {
    pub fn of(sql: &str, settings: &Settings) -> Result<Statement> {
        let tokens = script::tokens(sql);
        let words = Vec::from_iter(tokens.iter().map(|token| token.to_string().to_lowercase()));
        let words = Vec::from_iter(words.iter().map(String::as_str));
        let command = match words[..] {
            ["begin", ..] | ["start", "transaction", ..] => Command::Begin,
            ["commit" | "end", ..] => Command::End("COMMIT"),
            ["rollback" | "abort", ..] if !words.contains(&"to") => Command::End("ROLLBACK"),
            ["deallocate" | "discard", .., "all"] => Command::Deallocate(None),
            ["deallocate", .., name] => Command::Deallocate(Some(name.trim_matches('"').to_owned())),
            [tag @ ("set" | "reset" | "savepoint" | "release" | "rollback" | "close" | "unlisten"), _, ..] => {
                Command::Ignored(tag.to_uppercase())
            }
            ["show", ref name @ ..] if name.first() != Some(&"tables") => {
                return show(&name.join("_"), settings).map(Statement::Select);
            }
            _ => {
                return Ok(Statement::Select(
                    recognise(&tokens, &words).unwrap_or_else(|| Select::Query(Query::new(sql))),
                ));
            }
        };
        Ok(Statement::Command(command))
    }
}

fn constant(name: &str, value: impl ToString) -> Select {
    Select::Constant(texts([name], [[value.to_string()]]))
}

fn show(name: &str, settings: &Settings) -> Result<Select> {
    match (name, settings.iter().find(|(known, _)| known.eq_ignore_ascii_case(name))) {
        (_, Some((name, value))) => Ok(constant(name, value)),
        ("transaction_isolation" | "transaction_isolation_level", _) => Ok(constant(name, "read committed")),
        ("transaction_read_only", _) => Ok(constant(name, "on")),
        ("server_version_num", _) => Ok(constant(name, VERSION_NUMBER)),
        _ => Err(Kind::Unsupported.error(format!("there is no setting {name}"))),
    }
}

fn recognise(tokens: &[Token], words: &[&str]) -> Option<Select> {
    let has = |run: &[&str]| words.windows(run.len()).any(|found| found == run);
    let lists = |table, alias| has(&["information_schema", ".", table]) && has(&["as", alias]);
    // The first text after a run of words.
    let text_after = |run: &[&str]| {
        let start = words.windows(run.len()).position(|found| found == run)?;
        tokens[start..]
            .iter()
            .find_map(|token| if let Token::SingleQuotedString(text) = token { Some(text.clone()) } else { None })
    };
    if let ["select", function, "(", ")"] | ["select", "pg_catalog", ".", function, "(", ")"] = *words {
        return match function {
            "version" => Some(constant(function, format!("PostgreSQL {VERSION} (dlog {})", env!("CARGO_PKG_VERSION")))),
            "current_schema" => Some(constant(function, PUBLIC)),
            "current_database" => Some(constant(function, CATALOG)),
            // Pools call it when they take a connection back.
            "pg_advisory_unlock_all" => Some(constant(function, "")),
            _ => None,
        };
    }
    Some(match words {
        ["select", "current_setting", "(", "'server_version_num'", ")", rest @ ..] => {
            Select::Query(Query::new(format!("select '{VERSION_NUMBER}' {}", rest.join(" "))))
        }
        ["select", "extversion", "from", "pg_extension", ..] => Select::Constant(texts(["extversion"], [])),
        _ if has(&["pg_catalog", ".", "pg_class"]) && has(&["as", "\"owner\""]) && has(&["in", "(", "'r'"]) => {
            Select::Relations(text_after(&["relname", "operator"]).unwrap_or_default())
        }
        // SQLAlchemy asks whether the type hstore is installed.
        _ if has(&["from", "pg_type"]) && has(&["typarray"]) => Select::Constant(texts(["oid", "typarray"], [])),
        _ if lists("schemata", "\"name\"") => Select::Constant(texts(["name"], [[PUBLIC.into()], [RAW.into()]])),
        _ if lists("tables", "\"table\"") => Select::Tables,
        _ if lists("columns", "\"column\"") => Select::Columns(text_after(&["table_name"])?),
        _ => return None,
    })
}

impl Select {
    pub async fn run(self, session: &Session, parameters: Vec<ScalarValue>, warnings: &Warnings) -> Result<Rows> {
        Ok(Rows::of(match self {
            Select::Query(query) => return session.run(query, parameters, warnings).await,
            Select::Constant(batch) => batch,
            Select::Relations(pattern) => {
                let names = session.source.topic_names().await?;
                let matches = regexp_is_match_scalar(&StringArray::from(names.clone()), &pattern, None)?;
                let rows = names.into_iter().map(|name| [PUBLIC.into(), name, "table".into(), CATALOG.into()]);
                filter_record_batch(&texts(["Schema", "Name", "Type", "Owner"], rows), &matches)?
            }
            Select::Tables => texts(["table"], session.source.topic_names().await?.iter().map(|name| [quote(name)])),
            Select::Columns(table) => {
                let schema = session.prepare(Query::new(format!("select * from {table}")), warnings).await?.schema;
                let fields = schema.fields().iter();
                texts(
                    ["column", "type"],
                    fields.map(|field| [quote(field.name()), values::long_name(field.data_type()).into()]),
                )
            }
        }))
    }
}
