//! [`Statement`]: what a text means to this server. A few statements of tools are recognised by
//! their shape, since they need more SQL than DataFusion knows.

use super::copy::Copy;
use crate::engine::rows::{Rows, texts};
use crate::engine::script::{self, Words};
use crate::engine::settings::{Change, Settings, TIME_ZONE};
use crate::engine::system::types;
use crate::engine::{Query, SCHEMAS, Session};
use crate::error::{Kind, Result};
use crate::records::columns::quote;
use crate::records::warnings::Warnings;
use datafusion::arrow::array::RecordBatch;
use datafusion::common::ScalarValue;
use datafusion::sql::sqlparser::tokenizer::Token;

/// What asyncpg learns of array types with a recursive query. It reads `kind` and `elemdelim` as
/// bytes.
const ARRAY_TYPES: &str = "select t.oid, 'pg_catalog' as ns, t.typname as name, 'b'::bytea as \
                           kind, null as basetype, t.typelem as elemtype, ','::bytea as elemdelim, \
                           null as range_subtype, null as attrtypoids, null as attrnames, 0 as \
                           depth, null as basetype_name, format_type(t.typelem, -1) as \
                           elemtype_name, null as range_subtype_name from pg_catalog.pg_type t \
                           where t.oid = any($1::oid[])";

#[derive(Clone)]
pub enum Statement {
    Command(Command),
    Select(Select),
    Copy(Select, Copy),
    Declare(String, Select, CursorOptions),
    Fetch(Fetch),
}

/// A statement without rows.
#[derive(Clone)]
pub enum Command {
    Empty,
    /// With whether it asks for more than `READ COMMITTED`.
    Begin(bool),
    Commit,
    Rollback,
    Savepoint(Option<String>),
    Release(Option<String>),
    RollbackTo(Option<String>),
    /// With its tag.
    Set(Change, &'static str),
    /// Of one prepared statement, or of all.
    Deallocate(Option<String>),
    /// Of one cursor, or of all.
    Close(Option<String>),
    DiscardAll,
    /// Has no effect but its tag.
    Ignored(String),
}

#[derive(Clone, Copy, Default)]
pub struct CursorOptions {
    pub is_binary: bool,
    /// Whether it outlives its transaction.
    pub is_held: bool,
}

#[derive(Clone)]
pub struct Fetch {
    pub cursor: String,
    pub count: u64,
    /// Whether the rows are only passed.
    pub is_move: bool,
}

#[derive(Clone)]
pub enum Select {
    Query(Query),
    Show(String),
    Constant(RecordBatch),
    /// Grafana's list of tables.
    Tables,
    /// Grafana's list of a table's columns.
    Columns(String),
}

impl Statement {
    pub fn of(sql: &str) -> Result<Statement> {
        let all = Words::of(sql);
        let words = Vec::from_iter(all.lower.iter().map(String::as_str));
        let last_name = || all.name(words.len() - 1);
        Ok(Statement::Command(match words[..] {
            ["begin", ..] | ["start", "transaction", ..] => {
                Command::Begin(all.has_any(&["serializable", "repeatable"]))
            }
            ["commit" | "end", ..] => Command::Commit,
            ["rollback" | "abort", ..] if !words.contains(&"to") => Command::Rollback,
            ["deallocate", .., "all"] => Command::Deallocate(None),
            ["deallocate", _, ..] => Command::Deallocate(last_name()),
            ["discard", "all"] => Command::DiscardAll,
            ["close", "all"] => Command::Close(None),
            ["close", _] => Command::Close(last_name()),
            ["set", "transaction", ..] | ["set", "session", "characteristics", ..]
                if !all.has_any(&["serializable", "repeatable"]) =>
            {
                Command::Ignored("SET".into())
            }
            ["savepoint", _, ..] => Command::Savepoint(last_name()),
            ["release", _, ..] => Command::Release(last_name()),
            ["rollback", _, ..] => Command::RollbackTo(last_name()),
            ["unlisten", _, ..] => Command::Ignored("UNLISTEN".into()),
            [verb, ..] if let Some(change) = Change::parse(sql) => {
                Command::Set(change, if verb == "set" { "SET" } else { "RESET" })
            }
            ["copy", ..] => {
                return Copy::parse(sql)
                    .map(|(query, copy)| Statement::Copy(Select::Query(Query::new(query)), copy));
            }
            ["declare", ..] => return declare(sql, &all),
            ["fetch" | "move", .., _] => return fetch(&words, last_name()).map(Statement::Fetch),
            ["show", ref name @ ..] if name.first() != Some(&"tables") => {
                return Ok(Statement::Select(Select::Show(name.join("_"))));
            }
            _ => {
                return Ok(Statement::Select(
                    recognise(&all, &words).unwrap_or_else(|| Select::Query(Query::new(sql))),
                ));
            }
        }))
    }
}

fn declare(sql: &str, words: &Words) -> Result<Statement> {
    let parts = words.name(1).zip(words.find_run(&["for"])).zip(script::after(sql, "for"));
    let ((name, end), query) =
        parts.ok_or_else(|| Kind::Syntax.error("write DECLARE name CURSOR FOR query"))?;
    let is_set = |run: &[&str]| words.find_run(run).is_some_and(|at| (2..end).contains(&at));
    let options =
        CursorOptions { is_binary: is_set(&["binary"]), is_held: is_set(&["with", "hold"]) };
    Ok(Statement::Declare(name, Select::Query(Query::new(query)), options))
}

fn fetch(words: &[&str], cursor: Option<String>) -> Result<Fetch> {
    let direction = &words[1..words.len() - 1];
    let direction =
        direction.strip_suffix(&["from"]).or(direction.strip_suffix(&["in"])).unwrap_or(direction);
    let count = match direction.strip_prefix(&["forward"]).unwrap_or(direction) {
        [] | ["next"] => Some(1),
        ["all"] => Some(u64::MAX),
        [count] => count.parse().ok(),
        _ => None,
    };
    let (cursor, count) = cursor.zip(count).ok_or_else(|| {
        Kind::Unsupported
            .error("a cursor only goes forward")
            .with_advice("write FETCH FORWARD 100 FROM name")
    })?;
    Ok(Fetch { cursor, count, is_move: words[0] == "move" })
}

fn show(name: &str, settings: &Settings) -> Result<RecordBatch> {
    let name = match name {
        "time_zone" => TIME_ZONE,
        "transaction_isolation_level" => "transaction_isolation",
        "all" => {
            return Ok(texts(
                ["name", "setting"],
                settings.all().map(|(name, value)| [name.into(), value.into()]),
            ));
        }
        name => name,
    };
    let heading = ["TimeZone", "DateStyle", "IntervalStyle"]
        .into_iter()
        .find(|it| it.eq_ignore_ascii_case(name));
    Ok(texts([heading.unwrap_or(name)], [[settings.get(name)?.to_owned()]]))
}

fn recognise(all: &Words, words: &[&str]) -> Option<Select> {
    let lists = |table, alias| {
        all.has_run(&["information_schema", ".", table])
            && all.has_run(&["as", alias])
            && all.has_any(&["quote_ident"])
    };
    // The first text after a run of words.
    let text_after = |run: &[&str]| {
        let mut tokens = all.tokens[all.find_run(run)?..].iter();
        tokens.find_map(|token| {
            if let Token::SingleQuotedString(text) = token { Some(text.clone()) } else { None }
        })
    };
    Some(match words {
        // Pools call it when they take a connection back.
        ["select", name @ "pg_advisory_unlock_all", "(", ")"] => {
            Select::Constant(texts([*name], [[String::new()]]))
        }
        ["with", "recursive", "typeinfo_tree", ..] => Select::Query(Query::new(ARRAY_TYPES)),
        _ if lists("schemata", "\"name\"") => {
            Select::Constant(texts(["name"], SCHEMAS.map(|name| [name.into()])))
        }
        _ if lists("tables", "\"table\"") => Select::Tables,
        _ if lists("columns", "\"column\"") => Select::Columns(text_after(&["table_name"])?),
        _ => return None,
    })
}

impl Select {
    pub async fn run(
        self,
        session: &Session,
        parameters: Vec<ScalarValue>,
        warnings: &Warnings,
    ) -> Result<Rows> {
        Ok(Rows::of(match self {
            Select::Query(query) => return session.run(query, parameters, warnings).await,
            Select::Show(name) => show(&name, &session.settings)?,
            Select::Constant(batch) => batch,
            Select::Tables => texts(
                ["table"],
                session.source.readable_topics().await?.iter().map(|name| [quote(name)]),
            ),
            Select::Columns(table) => {
                let schema = session
                    .prepare(Query::new(format!("select * from {table}")), warnings)
                    .await?
                    .schema;
                texts(
                    ["column", "type"],
                    schema
                        .fields()
                        .iter()
                        .map(|field| [quote(field.name()), types::long_name(field.data_type())]),
                )
            }
        }))
    }
}
