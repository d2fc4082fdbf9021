//! [`Connection`]: the simple and the extended query protocol, after the login.

use super::parameters;
use super::statement::{Command, Select, Settings, Statement};
use super::values::{self, Encoder};
use super::wire::Wire;
use crate::engine::rows::Rows;
use crate::engine::{Session, script};
use crate::error::{Kind, Result};
use crate::records::warnings::Warnings;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::ScalarValue;
use futures::TryStreamExt;
use pgwire::api::Type;
use pgwire::messages::data::{DataRow, NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, CloseComplete, Describe, Execute, Parse, ParseComplete, PortalSuspended,
    TARGET_TYPE_BYTE_STATEMENT,
};
use pgwire::messages::response::{CommandComplete, EmptyQueryResponse, ReadyForQuery, TransactionStatus};
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use std::collections::{HashMap, VecDeque};

/// The most prepared statements of a connection, and the most portals.
const NAMED_MAX: usize = 1_024;

pub struct Connection<'a> {
    wire: &'a mut Wire,
    session: Session,
    settings: Settings,
    warnings: Warnings,
    /// `None` is the name of the unnamed one.
    prepared: HashMap<Option<String>, Prepared>,
    portals: HashMap<Option<String>, Portal>,
    /// A transaction isolates nothing, but keeps its portals.
    status: TransactionStatus,
}

struct Prepared {
    statement: Statement,
    parameters: Vec<Type>,
    schema: SchemaRef,
}

/// A statement with the values of its parameters.
struct Portal {
    statement: Statement,
    parameters: Vec<ScalarValue>,
    encoder: Encoder,
    cursor: Option<Cursor>,
}

/// The rows that the client has yet to get.
struct Cursor {
    rows: Rows,
    encoded: VecDeque<DataRow>,
}

impl Connection<'_> {
    pub fn new(wire: &mut Wire, session: Session, settings: Settings) -> Connection<'_> {
        let (prepared, portals, warnings) = Default::default();
        Connection { wire, session, settings, warnings, prepared, portals, status: TransactionStatus::Idle }
    }

    pub async fn run(mut self) -> Result<()> {
        // After an error, the extended protocol skips all messages up to the next Sync.
        let mut has_failed = false;
        while let Some(message) = self.wire.receive().await? {
            let is_last =
                matches!(message, Frontend::Sync(_)) || (matches!(message, Frontend::Query(_)) && !has_failed);
            if matches!(message, Frontend::Terminate(_)) {
                break;
            }
            if !has_failed && let Err(error) = self.handle(message).await {
                self.send_warnings().await?;
                self.wire.send_error(&error).await?;
                has_failed = true;
            }
            if is_last {
                has_failed = false;
                if self.status == TransactionStatus::Idle {
                    self.portals.clear();
                }
                self.wire.send(Backend::ReadyForQuery(ReadyForQuery::new(self.status))).await?;
            }
        }
        Ok(())
    }

    async fn handle(&mut self, message: Frontend) -> Result<()> {
        match message {
            Frontend::Query(query) => self.simple_query(&query.query).await,
            Frontend::Parse(parse) => self.parse(parse).await,
            Frontend::Bind(bind) => self.bind(bind).await,
            Frontend::Describe(describe) => self.describe(describe).await,
            Frontend::Execute(execute) => self.execute(execute).await,
            Frontend::Close(close) => {
                match close.target_type {
                    TARGET_TYPE_BYTE_STATEMENT => drop(self.prepared.remove(&close.name)),
                    _ => drop(self.portals.remove(&close.name)),
                }
                self.wire.send(Backend::CloseComplete(CloseComplete::new())).await
            }
            // Nothing stays buffered while the server waits, so Flush needs no action.
            _ => Ok(()),
        }
    }

    async fn simple_query(&mut self, text: &str) -> Result<()> {
        let statements = script::split(text).statements;
        if statements.is_empty() {
            return self.command(&Command::Empty).await;
        }
        for sql in statements {
            match Statement::of(sql, &self.settings)? {
                Statement::Command(command) => self.command(&command).await?,
                Statement::Select(select) => {
                    let mut cursor = self.open(select, Vec::new()).await?;
                    let encoder = Encoder::new(&cursor.rows.schema, &[])?;
                    self.wire.send(Backend::RowDescription(encoder.description())).await?;
                    self.send_rows(&mut cursor, &encoder, u64::MAX).await?;
                }
            }
        }
        Ok(())
    }

    async fn parse(&mut self, parse: Parse) -> Result<()> {
        let mut statement = match script::split(&parse.query).statements[..] {
            [] => Statement::Command(Command::Empty),
            [sql] => Statement::of(sql, &self.settings)?,
            _ => return Err(Kind::Syntax.error("only one statement can be prepared at a time")),
        };
        let known = |oid: &u32| Type::from_oid(*oid).filter(|found| *found != Type::UNKNOWN);
        let declared = Vec::from_iter(parse.type_oids.iter().map(known));
        let (schema, implied) = match &mut statement {
            Statement::Command(_) => (Schema::empty().into(), Vec::new()),
            Statement::Select(Select::Query(query)) => {
                let types = declared.iter().map(|declared| declared.as_ref().map(parameters::arrow_type)).collect();
                let prepared =
                    self.wire.wait(self.session.prepare(query.clone().with_types(types), &self.warnings)).await?;
                *query = prepared.query;
                (prepared.schema, prepared.parameters)
            }
            Statement::Select(other) => (self.open(other.clone(), Vec::new()).await?.rows.schema, Vec::new()),
        };
        let parameter = |place: usize| {
            let implied = implied.get(place).and_then(Option::as_ref).map(values::postgres_type);
            declared.get(place).cloned().flatten().or(implied).unwrap_or(Type::TEXT)
        };
        let parameters = (0..declared.len().max(implied.len())).map(parameter).collect();
        insert(&mut self.prepared, parse.name, Prepared { statement, parameters, schema })?;
        self.wire.send(Backend::ParseComplete(ParseComplete::new())).await
    }

    async fn bind(&mut self, bind: Bind) -> Result<()> {
        let prepared = self.prepared.get(&bind.statement_name).ok_or_else(|| unknown(&bind.statement_name))?;
        let portal = Portal {
            statement: prepared.statement.clone(),
            parameters: parameters::decode(&bind, &prepared.parameters)?,
            encoder: Encoder::new(&prepared.schema, &bind.result_column_format_codes)?,
            cursor: None,
        };
        insert(&mut self.portals, bind.portal_name, portal)?;
        self.wire.send(Backend::BindComplete(BindComplete::new())).await
    }

    async fn describe(&mut self, Describe { target_type, name, .. }: Describe) -> Result<()> {
        let (statement, description) = if target_type == TARGET_TYPE_BYTE_STATEMENT {
            let prepared = self.prepared.get(&name).ok_or_else(|| unknown(&name))?;
            let oids = prepared.parameters.iter().map(Type::oid).collect();
            self.wire.send(Backend::ParameterDescription(ParameterDescription::new(oids))).await?;
            (&prepared.statement, Encoder::new(&prepared.schema, &[])?.description())
        } else {
            let portal = self.portals.get(&name).ok_or_else(|| unknown(&name))?;
            (&portal.statement, portal.encoder.description())
        };
        let has_rows = matches!(statement, Statement::Select(_));
        self.wire
            .send(if has_rows { Backend::RowDescription(description) } else { Backend::NoData(NoData::new()) })
            .await
    }

    async fn execute(&mut self, Execute { name, max_rows, .. }: Execute) -> Result<()> {
        // A portal that fails isn't put back, and so its statement stops.
        let mut portal = self.portals.remove(&name).ok_or_else(|| unknown(&name))?;
        let cursor = match (&portal.statement, &mut portal.cursor) {
            (Statement::Command(command), _) => return self.command(command).await,
            (_, Some(cursor)) => cursor,
            (Statement::Select(select), none) => {
                none.insert(self.open(select.clone(), portal.parameters.clone()).await?)
            }
        };
        self.send_rows(cursor, &portal.encoder, if max_rows > 0 { max_rows as u64 } else { u64::MAX }).await?;
        self.portals.insert(name, portal);
        Ok(())
    }

    async fn command(&mut self, command: &Command) -> Result<()> {
        let tag = match command {
            Command::Empty => return self.wire.send(Backend::EmptyQueryResponse(EmptyQueryResponse::new())).await,
            Command::Begin => {
                self.status = TransactionStatus::Transaction;
                "BEGIN"
            }
            Command::End(tag) => {
                self.status = TransactionStatus::Idle;
                tag
            }
            Command::Deallocate(name) => {
                self.prepared.retain(|known, _| name.is_some() && known != name);
                if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }
            }
            Command::Ignored(tag) => tag.as_str(),
        };
        self.wire.send(Backend::CommandComplete(CommandComplete::new(tag.to_owned()))).await
    }

    async fn open(&mut self, select: Select, parameters: Vec<ScalarValue>) -> Result<Cursor> {
        let rows = self.wire.wait(select.run(&self.session, parameters, &self.warnings)).await?;
        Ok(Cursor { rows, encoded: VecDeque::new() })
    }

    async fn send_rows(&mut self, cursor: &mut Cursor, encoder: &Encoder, most: u64) -> Result<()> {
        let mut count = 0;
        while count < most {
            if let Some(row) = cursor.encoded.pop_front() {
                self.wire.send(Backend::DataRow(row)).await?;
                count += 1;
            } else if let Some(batch) = self.wire.wait(cursor.rows.batches.try_next()).await? {
                cursor.encoded = tokio::task::block_in_place(|| encoder.encode(&batch))?;
            } else {
                self.send_warnings().await?;
                return self.wire.send(Backend::CommandComplete(CommandComplete::new(format!("SELECT {count}")))).await;
            }
        }
        self.wire.send(Backend::PortalSuspended(PortalSuspended::new())).await
    }

    async fn send_warnings(&mut self) -> Result<()> {
        for text in self.warnings.take() {
            self.wire.send_warning(&text).await?;
        }
        Ok(())
    }
}

fn insert<T>(named: &mut HashMap<Option<String>, T>, name: Option<String>, value: T) -> Result<()> {
    if named.len() >= NAMED_MAX && name.is_some() {
        return Err(Kind::Memory.error(format!("a connection has at most {NAMED_MAX} prepared statements or portals")));
    }
    named.insert(name, value);
    Ok(())
}

fn unknown(name: &Option<String>) -> crate::error::Error {
    Kind::Protocol.error(format!("there is no prepared statement or portal {:?}", name.as_deref().unwrap_or_default()))
}
