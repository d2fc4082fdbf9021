//! [`Connection`]: the simple and the extended query protocol, after the login.

use super::cursor::Cursor;
use super::parameters;
use super::statement::{Command, CursorOptions, Fetch, Select, Statement};
use super::transaction::Transaction;
use super::values::Encoder;
use super::wire::Wire;
use crate::engine::settings::{Change, Settings, TIME_ZONE};
use crate::engine::{Session, script};
use crate::error::{Kind, Result};
use crate::records::warnings::Warnings;
use datafusion::arrow::datatypes::{Schema, SchemaRef};
use datafusion::common::ScalarValue;
use pgwire::api::Type;
use pgwire::messages::data::{NoData, ParameterDescription};
use pgwire::messages::extendedquery::{
    Bind, BindComplete, CloseComplete, Describe, Execute, Parse, ParseComplete, PortalSuspended,
    TARGET_TYPE_BYTE_STATEMENT,
};
use pgwire::messages::response::{
    CommandComplete, EmptyQueryResponse, ReadyForQuery, TransactionStatus,
};
use pgwire::messages::startup::ParameterStatus;
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use std::collections::HashMap;

/// The most prepared statements of a connection, and the most portals.
const NAMED_MAX: usize = 1_024;
/// The most statements of a connection that have begun and not ended, so that it can't take those
/// of all.
const OPEN_MAX: usize = 8;

pub struct Connection<'a> {
    wire: &'a mut Wire,
    session: Session,
    /// What `RESET` returns to.
    initial: Settings,
    warnings: Warnings,
    /// `None` is the name of the unnamed one.
    prepared: HashMap<Option<String>, Prepared>,
    /// Cursors are among them.
    portals: HashMap<Option<String>, Portal>,
    /// A transaction isolates nothing, but keeps its portals.
    transaction: Option<Transaction>,
}

struct Prepared {
    statement: Statement,
    parameters: Vec<Type>,
    /// `None` if it returns no rows.
    schema: Option<SchemaRef>,
}

/// A statement with the values of its parameters.
struct Portal {
    statement: Statement,
    parameters: Vec<ScalarValue>,
    /// `None` if it returns no rows.
    encoder: Option<Encoder>,
    cursor: Option<Cursor>,
    /// Whether its statement may still run.
    is_open: bool,
    is_held: bool,
}

impl Portal {
    fn new(statement: Statement, parameters: Vec<ScalarValue>, encoder: Option<Encoder>) -> Portal {
        Portal { statement, parameters, encoder, cursor: None, is_open: false, is_held: false }
    }
}

impl<'a> Connection<'a> {
    /// `idle` are the settings of the login that have no effect.
    pub fn new(wire: &'a mut Wire, session: Session, idle: &[String]) -> Connection<'a> {
        let (prepared, portals, warnings) = Default::default();
        let initial = session.settings.clone();
        let connection =
            Connection { wire, session, initial, warnings, prepared, portals, transaction: None };
        idle.iter().for_each(|name| connection.warn_of_setting(name));
        connection
    }

    pub async fn run(mut self) -> Result<()> {
        // After an error, the extended protocol skips all messages up to the next Sync.
        let mut has_failed = false;
        while let Some(message) = self.wire.receive().await? {
            let is_last = matches!(message, Frontend::Sync(_))
                || (matches!(message, Frontend::Query(_)) && !has_failed);
            if matches!(message, Frontend::Terminate(_)) {
                break;
            }
            self.wire.deadline = self.session.settings.deadline();
            if !has_failed && let Err(error) = self.handle(message).await {
                self.send_warnings().await?;
                self.wire.send_error(&error).await?;
                has_failed = true;
            }
            if is_last {
                has_failed = false;
                self.portals.retain(|_, portal| self.transaction.is_some() || portal.is_held);
                let status = if self.transaction.is_some() {
                    TransactionStatus::Transaction
                } else {
                    TransactionStatus::Idle
                };
                self.wire.send(Backend::ReadyForQuery(ReadyForQuery::new(status))).await?;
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

    fn encoder(&self, schema: &Schema, format_codes: &[i16]) -> Result<Encoder> {
        Encoder::new(schema, format_codes, &self.session.settings.zone, &self.warnings)
    }

    async fn simple_query(&mut self, text: &str) -> Result<()> {
        let statements = script::split(text).statements;
        if statements.is_empty() {
            return self.command(&Command::Empty).await;
        }
        for sql in statements {
            self.wire.deadline = self.session.settings.deadline();
            let mut portal = Portal::new(Statement::of(sql)?, Vec::new(), None);
            match &portal.statement {
                Statement::Select(select) => {
                    let cursor = self.open(select, &[]).await?;
                    portal.encoder = Some(self.encoder(&cursor.rows.schema, &[])?);
                    portal.cursor = Some(cursor);
                }
                Statement::Fetch(fetch) if !fetch.is_move => {
                    let (schema, is_binary) = self.declared(&fetch.cursor)?;
                    portal.encoder = Some(self.encoder(&schema, &[is_binary.into()])?);
                }
                _ => {}
            }
            if let Some(encoder) = &portal.encoder {
                self.wire.send(Backend::RowDescription(encoder.description())).await?;
            }
            self.run_portal(&mut portal, u64::MAX).await?;
        }
        Ok(())
    }

    /// The columns of a cursor, and whether it is binary.
    fn declared(&self, name: &str) -> Result<(SchemaRef, bool)> {
        let portal = self.portals.get(&Some(name.to_owned()));
        let found =
            portal.and_then(|portal| Some((portal.cursor.as_ref()?, portal.encoder.as_ref()?)));
        let (cursor, encoder) = found.ok_or_else(|| unknown(&Some(name.to_owned())))?;
        Ok((
            cursor.rows.schema.clone(),
            encoder.description().fields.iter().any(|field| field.format_code != 0),
        ))
    }

    async fn parse(&mut self, parse: Parse) -> Result<()> {
        let mut statement = match script::split(&parse.query).statements[..] {
            [] => Statement::Command(Command::Empty),
            [sql] => Statement::of(sql)?,
            _ => return Err(Kind::Syntax.error("only one statement can be prepared at a time")),
        };
        let known = |oid: &u32| Type::from_oid(*oid).filter(|found| *found != Type::UNKNOWN);
        let declared = Vec::from_iter(parse.type_oids.iter().map(known));
        let has_rows = matches!(
            statement,
            Statement::Select(_) | Statement::Fetch(Fetch { is_move: false, .. })
        );
        let (schema, implied) = match &mut statement {
            Statement::Select(Select::Query(query))
            | Statement::Declare(_, Select::Query(query), _)
            | Statement::Copy(Select::Query(query), _) => {
                let zone = &self.session.settings.zone;
                let types = declared
                    .iter()
                    .map(|it| it.as_ref().map(|it| parameters::arrow_type(it, zone)))
                    .collect();
                let prepared = self
                    .wire
                    .wait(self.session.prepare(query.clone().with_types(types), &self.warnings))
                    .await?;
                *query = prepared.query;
                (Some(prepared.schema), prepared.parameters)
            }
            Statement::Select(other) => {
                (Some(self.open(other, &[]).await?.rows.schema), Vec::new())
            }
            Statement::Fetch(fetch) => (Some(self.declared(&fetch.cursor)?.0), Vec::new()),
            _ => (None, Vec::new()),
        };
        let parameter = |place: usize| {
            let implied =
                implied.get(place).and_then(Option::as_ref).map(parameters::postgres_type);
            declared.get(place).cloned().flatten().or(implied).unwrap_or(Type::TEXT)
        };
        let parameters = (0..declared.len().max(implied.len())).map(parameter).collect();
        insert(
            &mut self.prepared,
            parse.name,
            Prepared { statement, parameters, schema: if has_rows { schema } else { None } },
        )?;
        self.wire.send(Backend::ParseComplete(ParseComplete::new())).await
    }

    async fn bind(&mut self, bind: Bind) -> Result<()> {
        let prepared = self
            .prepared
            .get(&bind.statement_name)
            .ok_or_else(|| unknown_statement(&bind.statement_name))?;
        let parameters =
            parameters::decode(&bind, &prepared.parameters, &self.session.settings.zone)?;
        // A cursor of this name may have been declared anew since.
        let schema = match &prepared.statement {
            Statement::Fetch(fetch) if !fetch.is_move => Some(self.declared(&fetch.cursor)?.0),
            _ => prepared.schema.clone(),
        };
        let encoder = schema
            .map(|schema| self.encoder(&schema, &bind.result_column_format_codes))
            .transpose()?;
        insert(
            &mut self.portals,
            bind.portal_name,
            Portal::new(prepared.statement.clone(), parameters, encoder),
        )?;
        self.wire.send(Backend::BindComplete(BindComplete::new())).await
    }

    async fn describe(&mut self, Describe { target_type, name, .. }: Describe) -> Result<()> {
        let description = if target_type == TARGET_TYPE_BYTE_STATEMENT {
            let prepared = self.prepared.get(&name).ok_or_else(|| unknown_statement(&name))?;
            let oids = prepared.parameters.iter().map(Type::oid).collect();
            self.wire.send(Backend::ParameterDescription(ParameterDescription::new(oids))).await?;
            prepared
                .schema
                .as_ref()
                .map(|schema| self.encoder(schema, &[]))
                .transpose()?
                .as_ref()
                .map(Encoder::description)
        } else {
            self.portals
                .get(&name)
                .ok_or_else(|| unknown(&name))?
                .encoder
                .as_ref()
                .map(Encoder::description)
        };
        self.wire
            .send(
                description.map_or_else(|| Backend::NoData(NoData::new()), Backend::RowDescription),
            )
            .await
    }

    async fn execute(&mut self, Execute { name, max_rows, .. }: Execute) -> Result<()> {
        // A portal that fails isn't put back, and so its statement stops.
        let mut portal = self.portals.remove(&name).ok_or_else(|| unknown(&name))?;
        self.run_portal(&mut portal, if max_rows > 0 { max_rows as u64 } else { u64::MAX }).await?;
        self.portals.insert(name, portal);
        Ok(())
    }

    async fn run_portal(&mut self, portal: &mut Portal, most: u64) -> Result<()> {
        let tag = match (&portal.statement, &portal.encoder) {
            (Statement::Command(command), _) => return self.command(command).await,
            (Statement::Declare(name, select, options), _) => {
                self.declare(name, select, &portal.parameters, *options).await?
            }
            (Statement::Fetch(fetch), encoder) => self.fetch(fetch, encoder.as_ref()).await?,
            (Statement::Copy(select, copy), _) => {
                let mut cursor = self.open(select, &portal.parameters).await?;
                let encoder = self.encoder(&cursor.rows.schema, &[copy.is_binary.into()])?;
                format!("COPY {}", cursor.copy(self.wire, &encoder, copy).await?)
            }
            (Statement::Select(select), encoder) => {
                let encoder = encoder.as_ref().expect("a query has rows");
                let cursor = match &mut portal.cursor {
                    Some(cursor) => cursor,
                    none => none.insert(self.open(select, &portal.parameters).await?),
                };
                let count = cursor
                    .send(self.wire, encoder, most, |row| Some(Backend::DataRow(row)))
                    .await?;
                portal.is_open = count == most;
                if portal.is_open {
                    self.send_warnings().await?;
                    return self.wire.send(Backend::PortalSuspended(PortalSuspended::new())).await;
                }
                format!("SELECT {count}")
            }
        };
        self.complete(tag).await
    }

    async fn declare(
        &mut self,
        name: &str,
        select: &Select,
        values: &[ScalarValue],
        options: CursorOptions,
    ) -> Result<String> {
        if self.declared(name).is_ok() {
            return Err(Kind::Protocol.error(format!("the cursor {name:?} exists already")));
        }
        let cursor = self.open(select, values).await?;
        let encoder = self.encoder(&cursor.rows.schema, &[options.is_binary.into()])?;
        let portal = Portal::new(Statement::Select(select.clone()), Vec::new(), Some(encoder));
        let portal =
            Portal { cursor: Some(cursor), is_open: true, is_held: options.is_held, ..portal };
        insert(&mut self.portals, Some(name.to_owned()), portal)?;
        Ok("DECLARE CURSOR".to_owned())
    }

    /// Without an encoder, the rows are only passed.
    async fn fetch(&mut self, fetch: &Fetch, encoder: Option<&Encoder>) -> Result<String> {
        let name = Some(fetch.cursor.clone());
        let mut portal = self.portals.remove(&name).ok_or_else(|| unknown(&name))?;
        let (cursor, own) =
            portal.cursor.as_mut().zip(portal.encoder.as_ref()).ok_or_else(|| unknown(&name))?;
        let message = |row| encoder.map(|_| Backend::DataRow(row));
        let count = cursor.send(self.wire, encoder.unwrap_or(own), fetch.count, message).await?;
        portal.is_open = count == fetch.count;
        self.portals.insert(name, portal);
        Ok(format!("{} {count}", if fetch.is_move { "MOVE" } else { "FETCH" }))
    }

    async fn command(&mut self, command: &Command) -> Result<()> {
        let zone = self.session.settings.get(TIME_ZONE)?.to_owned();
        let tag = match command {
            Command::Empty => {
                return self
                    .wire
                    .send(Backend::EmptyQueryResponse(EmptyQueryResponse::new()))
                    .await;
            }
            Command::Begin(is_isolated) => {
                if *is_isolated {
                    self.warnings.add(
                        "a transaction isolates nothing here: each statement sees the log anew"
                            .into(),
                    );
                }
                self.transaction.get_or_insert_with(|| Transaction::begin(&self.session.settings));
                "BEGIN"
            }
            Command::Savepoint(name) => {
                if let Some(transaction) = &mut self.transaction {
                    transaction.save(name, &self.session.settings);
                }
                "SAVEPOINT"
            }
            Command::Release(name) => {
                if let Some(transaction) = &mut self.transaction {
                    transaction.release(name)?;
                }
                "RELEASE"
            }
            Command::RollbackTo(name) => {
                if let Some(transaction) = &mut self.transaction {
                    self.session.settings = transaction.roll_back_to(name)?;
                }
                "ROLLBACK"
            }
            Command::Commit => self.end(|ended| ended.at_commit, "COMMIT"),
            Command::Rollback => self.end(|ended| ended.at_rollback, "ROLLBACK"),
            Command::Set(change, tag) => self.set(change).map(|()| *tag)?,
            Command::Deallocate(name) => {
                self.prepared.retain(|known, _| name.is_some() && known != name);
                if name.is_some() { "DEALLOCATE" } else { "DEALLOCATE ALL" }
            }
            Command::Close(name) => {
                self.portals.retain(|known, _| name.is_some() && known != name);
                "CLOSE CURSOR"
            }
            Command::DiscardAll => {
                self.prepared.clear();
                self.portals.clear();
                self.session.settings = self.initial.clone();
                "DISCARD ALL"
            }
            Command::Ignored(tag) => tag.as_str(),
        };
        let now = self.session.settings.get(TIME_ZONE)?.to_owned();
        if now != zone {
            self.wire
                .send(Backend::ParameterStatus(ParameterStatus::new("TimeZone".into(), now)))
                .await?;
        }
        self.complete(tag.to_owned()).await
    }

    fn end(&mut self, settings: fn(Transaction) -> Settings, tag: &'static str) -> &'static str {
        if let Some(ended) = self.transaction.take() {
            self.session.settings = settings(ended);
            self.portals.retain(|_, portal| portal.is_held);
        }
        tag
    }

    fn set(&mut self, change: &Change) -> Result<()> {
        if (change.is_local && self.transaction.is_none())
            || !self.session.settings.apply(change, &self.initial)?
        {
            self.warn_of_setting(&change.name);
        }
        if let Some(transaction) = self.transaction.as_mut()
            && !change.is_local
        {
            transaction.at_commit.apply(change, &self.initial)?;
        }
        Ok(())
    }

    fn warn_of_setting(&self, name: &str) {
        self.warnings.add(format!("setting {name} so has no effect here"));
    }

    async fn open(&mut self, select: &Select, parameters: &[ScalarValue]) -> Result<Cursor> {
        if self.portals.values().filter(|portal| portal.is_open).count() >= OPEN_MAX {
            return Err(Kind::Memory
                .error(format!("a connection has at most {OPEN_MAX} cursors with rows left")));
        }
        self.session.settings.cursors = self.portals.keys().flatten().cloned().collect();
        let rows = select.clone().run(&self.session, parameters.to_vec(), &self.warnings);
        Ok(Cursor::new(self.wire.wait(rows).await?))
    }

    async fn complete(&mut self, tag: String) -> Result<()> {
        self.send_warnings().await?;
        self.wire.send(Backend::CommandComplete(CommandComplete::new(tag))).await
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
        return Err(Kind::Memory.error(format!(
            "a connection has at most {NAMED_MAX} prepared statements or portals"
        )));
    }
    named.insert(name, value);
    Ok(())
}

fn unknown(name: &Option<String>) -> crate::error::Error {
    Kind::UnknownCursor
        .error(format!("there is no portal or cursor {:?}", name.as_deref().unwrap_or_default()))
}

fn unknown_statement(name: &Option<String>) -> crate::error::Error {
    Kind::UnknownStatement
        .error(format!("there is no prepared statement {:?}", name.as_deref().unwrap_or_default()))
}
