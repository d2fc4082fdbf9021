//! `dlog schema`: shows and changes what a schema registry has.

mod add;
mod manage;
mod session;

use anyhow::anyhow;
use dlog_client::Client;
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::schemas::settings::RegistryArgs;
use dlog_format::schemas::{Name, Registry, Schemas};
use serde_json::json;
use session::Session;
use std::time::Duration;

#[derive(clap::Subcommand, Debug)]
pub enum SchemaCommand {
    /// Add the schema in a file to a subject, unless it is there already
    Add(add::AddArgs),
    /// List the registry's subjects
    List(SchemaArgs),
    /// Print a schema
    Show {
        /// An id, SUBJECT for its newest version, or SUBJECT@VERSION
        schema: Name,
        #[command(flatten)]
        args: SchemaArgs,
    },
    /// Delete a subject or one of its versions. Their records still decode, unless it is permanent
    Delete(manage::DeleteArgs),
    /// Show or set the compatibility level and the mode, of a subject or of the registry
    Config(manage::ConfigArgs),
    /// Take over the topic of another registry, once that is stopped
    Adopt(manage::AdoptArgs),
    /// Parse schemas for a node's registry
    #[command(hide = true)]
    ParsePiped,
    /// Decode records for a node's HTTP API
    #[command(hide = true)]
    DecodePiped,
}

#[derive(clap::Args, Debug)]
pub struct SchemaArgs {
    #[command(flatten)]
    registry: RegistryArgs,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub fn run(command: SchemaCommand) -> anyhow::Result<Exit> {
    match command {
        SchemaCommand::Add(args) => add::run(args),
        SchemaCommand::List(args) => runtime::run_until_interrupted(list(args)),
        SchemaCommand::Show { schema, args } => runtime::run_until_interrupted(show(schema, args)),
        SchemaCommand::Delete(args) => manage::delete(args),
        SchemaCommand::Config(args) => manage::config(args),
        SchemaCommand::Adopt(args) => manage::adopt(args),
        SchemaCommand::ParsePiped => dlog_http::parse_piped().map(|()| Exit::Done),
        SchemaCommand::DecodePiped => dlog_http::decode_piped().map(|()| Exit::Done),
    }
}

/// The registry as a command sees it.
pub(super) fn open(
    registry: &std::sync::Arc<Registry>,
    client: &Client,
    patience: Option<Duration>,
) -> Schemas {
    registry.open(client.clone(), patience, Box::new(|text| out::note(format!("warning: {text}"))))
}

async fn list(args: SchemaArgs) -> anyhow::Result<Exit> {
    let subjects = Session::open(&args).await?.schemas.subjects().await?;
    if args.output.is_json() {
        out::json(&json!({"subjects": subjects}))?;
    } else {
        subjects
            .iter()
            .try_for_each(|subject| out::row(&format!("{}\n", dlog_core::text::escape(subject))))?;
    }
    Ok(Exit::Done)
}

async fn show(name: Name, args: SchemaArgs) -> anyhow::Result<Exit> {
    let found = Session::open(&args).await?.schemas.find(&name).await?;
    let found =
        found.map_err(|why| anyhow!("{why}\nnext: `dlog schema list` shows the subjects"))?;
    if !args.output.is_json() {
        return out::line(found.schema.trim_end()).map(|()| Exit::Done);
    }
    // An id may be in many subjects.
    let (id, subject, version) = match name {
        Name::Id(dlog_schema::SchemaId::Number(id), _) => (Some(id), None, None),
        Name::Id(..) => (found.id, None, None),
        Name::Subject(subject, _) => (found.id, Some(subject), found.version),
    };
    out::json(&json!({
        "id": id,
        "subject": subject,
        "version": version,
        "type": found.kind().map_err(anyhow::Error::msg)?,
        "schema": found.schema,
        "references": found.references(),
    }))?;
    Ok(Exit::Done)
}
