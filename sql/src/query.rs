//! `dlog sql [QUERY]`: runs the statements of the argument, of standard input, or of a prompt.

mod cells;
mod output;
mod prompt;

use crate::engine::settings::{Change, Settings};
use crate::engine::{Engine, Query, Session, script};
use crate::records::decoder::Decoding;
use crate::records::source::Source;
use crate::records::warnings::Warnings;
use anyhow::Context;
use dlog_format::cli::runtime::interrupted;
use dlog_format::cli::sql::{Format, QueryArgs};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_format::show::problem;
use futures::TryStreamExt;
use output::Output;
use prompt::Prompt;
use std::io::{self, IsTerminal};
use std::time::Duration;

/// A cancelled statement may need a moment to stop, and the next one shouldn't wait for it.
const STATEMENTS_AT_ONCE: u32 = 4;

pub async fn run(args: QueryArgs) -> anyhow::Result<Exit> {
    let text = match &args.query {
        None if io::stdin().is_terminal() => None,
        None => Some(
            dlog_protocol::files::read_list_to_string(io::stdin())
                .context("can't read statements from standard input")?,
        ),
        query => query.clone(),
    };
    let statements = text.as_deref().map(|text| script::split(text).statements);
    check_usage(&args, statements.as_deref())?;
    let decryption = args.decrypt.read()?;
    let decoding = Decoding::of(&args.decode, args.client.timeout())?;
    let client = tokio::select! {
        client = args.client.connect() => client?,
        () = interrupted() => return Ok(Exit::Interrupted),
    };
    let source = Source::new(client, decryption, decoding, args.client.timeout());
    let mut session =
        Session::new(Engine::new(&args.memory, STATEMENTS_AT_ONCE, Duration::MAX)?, source);
    let result = match statements {
        Some(statements) => run_all(&mut session, &args, &statements).await,
        None => converse(&mut session, &args).await,
    };
    session.engine.close().await;
    result
}

fn check_usage(args: &QueryArgs, statements: Option<&[&str]>) -> anyhow::Result<()> {
    let is_parquet = args.output == Format::Parquet;
    let count = statements.map(<[_]>::len);
    Err(ExitError::usage(match () {
        () if is_parquet && io::stdout().is_terminal() => {
            "-o parquet writes a binary file: redirect it with > FILE"
        }
        () if is_parquet && count != Some(1) => "-o parquet takes exactly one statement",
        () if args.query.is_some() && count == Some(0) => "the query is empty",
        () => return Ok(()),
    }))
}

/// Errors and Ctrl-C end only the statement.
async fn converse(session: &mut Session, args: &QueryArgs) -> anyhow::Result<Exit> {
    let mut prompt = Prompt::open()?;
    while let Some(text) = prompt.read()? {
        match run_all(session, args, &script::split(&text).statements).await {
            Ok(Exit::Interrupted) => out::note("cancelled"),
            Ok(_) => {}
            Err(error) => _ = problem::tell(&error),
        }
    }
    Ok(Exit::Done)
}

/// Runs statements until one fails.
async fn run_all(
    session: &mut Session,
    args: &QueryArgs,
    statements: &[&str],
) -> anyhow::Result<Exit> {
    let warnings = Warnings::default();
    let mut interrupted = std::pin::pin!(interrupted());
    for statement in statements {
        if let Some(change) = Change::parse(statement)
            && session.settings.apply(&change, &Settings::default())?
        {
            continue;
        }
        let result = tokio::select! {
            biased;
            () = &mut interrupted => return Ok(Exit::Interrupted),
            result = print(session, args, statement, &warnings) => result,
        };
        warnings.print();
        result?;
    }
    Ok(Exit::Done)
}

async fn print(
    session: &Session,
    args: &QueryArgs,
    statement: &str,
    warnings: &Warnings,
) -> anyhow::Result<()> {
    let deadline = session.settings.deadline();
    let mut rows = deadline.limit(session.run(Query::new(statement), Vec::new(), warnings)).await?;
    let mut output = Output::new(&rows.schema, args)?;
    while let Some(batch) = deadline.limit(rows.batches.try_next()).await? {
        write(shown(output.encode(&batch)?, args.output)).await?;
    }
    write(shown(output.finish()?, args.output)).await
}

/// A terminal would obey the escape sequences in a value.
fn shown(bytes: Vec<u8>, format: Format) -> Vec<u8> {
    match format {
        Format::Json if io::stdout().is_terminal() => dlog_core::text::escape_json(&bytes).into(),
        Format::Csv if io::stdout().is_terminal() => dlog_core::text::escape_record(&bytes).into(),
        _ => bytes,
    }
}

/// Writes on another thread, so that Ctrl-C works while the reader of a pipe pauses.
async fn write(bytes: Vec<u8>) -> anyhow::Result<()> {
    use io::Write;
    let write = move || io::stdout().write_all(&bytes).and_then(|()| io::stdout().flush());
    out::check(tokio::task::spawn_blocking(write).await?)
}
