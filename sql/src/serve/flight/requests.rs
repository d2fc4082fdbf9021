//! What tickets and descriptors mean: a message of Flight SQL, or else the text of a query.
//!
//! The server keeps nothing between calls. A handle holds the query with its samples, so the
//! announced schema holds, on any server.

use super::metadata;
use crate::engine::rows::Rows;
use crate::engine::{Prepared, Query, Session};
use crate::error::{Kind, Result};
use crate::records::columns::in_double_quotes;
use crate::records::warnings::Warnings;
use arrow_flight::sql::{
    ActionCreatePreparedStatementResult, Any, Command, ProstMessageExt, TicketStatementQuery,
};
use arrow_flight::{Action, FlightDescriptor, FlightEndpoint, FlightInfo, Ticket};
use bytes::Bytes;
use prost::Message;

pub const PREPARE: &str = "CreatePreparedStatement";
pub const CLOSE: &str = "ClosePreparedStatement";

enum Wanted {
    Query(Query),
    Metadata(Box<Command>),
}

impl Wanted {
    fn of(bytes: &[u8]) -> Result<Wanted> {
        let of_handle = |handle: &[u8]| {
            serde_json::from_slice(handle)
                .map_err(|_| Kind::Protocol.error("the handle is invalid"))
        };
        Ok(Wanted::Query(match command(bytes) {
            None => Query::new(
                str::from_utf8(bytes).map_err(|_| Kind::Syntax.error("the query is not UTF-8"))?,
            ),
            Some(Command::CommandStatementQuery(statement)) => Query::new(statement.query),
            Some(Command::TicketStatementQuery(ticket)) => of_handle(&ticket.statement_handle)?,
            Some(Command::CommandPreparedStatementQuery(prepared)) => {
                of_handle(&prepared.prepared_statement_handle)?
            }
            Some(other) => return Ok(Wanted::Metadata(Box::new(other))),
        }))
    }
}

fn command(bytes: &[u8]) -> Option<Command> {
    Command::try_from(Any::decode(bytes).ok()?)
        .ok()
        .filter(|command| !matches!(command, Command::Unknown(_)))
}

fn handle(prepared: &Prepared) -> Result<Bytes> {
    if !prepared.parameters.is_empty() {
        return Err(Kind::Unsupported.error("parameters work only over PostgreSQL's protocol"));
    }
    Ok(serde_json::to_vec(&prepared.query).expect("a query is JSON").into())
}

fn select_all(path: &[String]) -> String {
    let quoted = Vec::from_iter(path.iter().map(|name| in_double_quotes(name)));
    format!("SELECT * FROM {}", quoted.join("."))
}

fn info(descriptor: FlightDescriptor, ticket: impl Into<Bytes>) -> FlightInfo {
    FlightInfo::new()
        .with_descriptor(descriptor)
        .with_endpoint(FlightEndpoint::new().with_ticket(Ticket::new(ticket)))
}

/// A topic in the list of flights. It has no schema there, which would take a sample.
pub fn listed(topic: String) -> FlightInfo {
    let path = vec![topic];
    let ticket = select_all(&path);
    info(FlightDescriptor::new_path(path), ticket)
}

pub async fn describe(
    session: &Session,
    descriptor: FlightDescriptor,
    warnings: &Warnings,
) -> Result<FlightInfo> {
    let bytes = if descriptor.path.is_empty() {
        descriptor.cmd.clone()
    } else {
        select_all(&descriptor.path).into()
    };
    let (schema, ticket) = match Wanted::of(&bytes)? {
        Wanted::Metadata(command) => (metadata::schema(*command)?, bytes),
        Wanted::Query(query) => {
            let prepared = session.prepare(query, warnings).await?;
            let ticket = TicketStatementQuery { statement_handle: handle(&prepared)? };
            (prepared.schema, ticket.as_any().encode_to_vec().into())
        }
    };
    Ok(info(descriptor, ticket).try_with_schema(&schema)?)
}

pub async fn run(session: &Session, ticket: &[u8], warnings: &Warnings) -> Result<Rows> {
    match Wanted::of(ticket)? {
        Wanted::Query(query) => session.run(query, Vec::new(), warnings).await,
        Wanted::Metadata(command) => {
            metadata::rows(session, *command, warnings).await.map(Rows::of)
        }
    }
}

pub async fn act(
    session: &Session,
    action: &Action,
    warnings: &Warnings,
) -> Result<Option<Vec<u8>>> {
    match (action.r#type.as_str(), command(&action.body)) {
        (PREPARE, Some(Command::ActionCreatePreparedStatementRequest(request))) => {
            let prepared = session.prepare(Query::new(request.query), warnings).await?;
            let result = ActionCreatePreparedStatementResult {
                prepared_statement_handle: handle(&prepared)?,
                dataset_schema: FlightInfo::new().try_with_schema(&prepared.schema)?.schema,
                parameter_schema: Bytes::new(),
            };
            Ok(Some(result.as_any().encode_to_vec()))
        }
        (CLOSE, _) => Ok(None),
        (other, _) => Err(Kind::Unsupported.error(format!("there is no action {other}"))),
    }
}
