//! `dlog transaction`: shows and aborts transactions, including those of Kafka clients.

use super::confirm;
use anyhow::{Context, anyhow};
use dlog_client::v1::{TransactionDescription, TransactionState};
use dlog_client::{Error, ErrorCode};
use dlog_core::text::{self, escape};
use dlog_format::cli::args::{Confirm, ShowArgs, transactional_id};
use dlog_format::cli::{ClientArgs, runtime};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_format::show::table;
use dlog_format::show::transaction::{self as show, state_name};
use serde_json::Value;

#[derive(clap::Subcommand, Debug)]
pub enum TransactionCommand {
    /// List the transactions that are open or ending
    #[command(visible_alias = "ls")]
    List(ListArgs),
    /// Show the latest transaction of a transactional id
    Describe(DescribeArgs),
    /// Abort an open transaction, as its timeout would; exits with code 11 if it is committed
    Abort(AbortArgs),
}

#[derive(clap::Args, Debug)]
pub struct ListArgs {
    /// Also list the transactional ids whose latest transaction has ended
    #[arg(long)]
    all: bool,
    #[command(flatten)]
    show: ShowArgs,
}

#[derive(clap::Args, Debug)]
pub struct DescribeArgs {
    /// The transactional id
    #[arg(value_parser = transactional_id)]
    id: String,
    #[command(flatten)]
    show: ShowArgs,
}

#[derive(clap::Args, Debug)]
pub struct AbortArgs {
    /// The transactional id
    #[arg(value_parser = transactional_id)]
    id: String,
    /// Show the transaction, and change nothing
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    client: ClientArgs,
}

pub fn run(command: TransactionCommand) -> anyhow::Result<Exit> {
    match command {
        TransactionCommand::List(args) => runtime::run_until_interrupted(list(args)),
        TransactionCommand::Describe(args) => runtime::run_until_interrupted(describe(args)),
        TransactionCommand::Abort(args) => {
            if !args.confirm.yes && !args.dry_run {
                let line = text::command("dlog transaction abort", &[&args.id], "--yes");
                confirm::check_terminal("transaction abort", &line)?;
            }
            runtime::run_change("`dlog transaction list`", abort(args))
        }
    }
}

async fn list(ListArgs { all, show: args }: ListArgs) -> anyhow::Result<Exit> {
    let admin = args.client.connect().await?.admin();
    let transactions = admin.list_transactions(all).await.context("can't list the transactions")?;
    if args.output.is_json() {
        out::json(&Value::from_iter(transactions.iter().map(show::json)))?;
    } else {
        table::print(
            &show::LIST_HEADINGS,
            &Vec::from_iter(transactions.iter().map(show::list_row)),
        )?;
    }
    Ok(Exit::Done)
}

async fn describe(DescribeArgs { id, show: args }: DescribeArgs) -> anyhow::Result<Exit> {
    let admin = args.client.connect().await?.admin();
    let transaction =
        admin.describe_transaction(&id).await.map_err(|error| explain(error, "describe", &id))?;
    if args.output.is_json() {
        out::json(&show::json(&transaction))?;
    } else {
        out::print(&show::describe_text(&transaction))?;
    }
    Ok(Exit::Done)
}

async fn abort(args: AbortArgs) -> anyhow::Result<Exit> {
    let id = &args.id;
    let shown = escape(&args.id);
    let admin = args.client.connect().await?.admin();
    let found =
        admin.describe_transaction(id).await.map_err(|error| explain(error, "abort", id))?;
    match found.state() {
        TransactionState::Committing | TransactionState::Committed => return Err(too_late(id)),
        TransactionState::Empty | TransactionState::Aborted => {
            out::note(format!(
                "nothing to abort: transaction {shown} is {}",
                state_name(found.state())
            ));
            return Ok(Exit::Done);
        }
        TransactionState::Open | TransactionState::Aborting | TransactionState::Unspecified => {}
    }
    if args.dry_run {
        out::print(&show::describe_text(&found))?;
        out::note(format!("dry run: transaction {shown} would be aborted"));
        return Ok(Exit::Done);
    }
    if !args.confirm.yes {
        let described = std::time::Instant::now();
        out::note(show::describe_text(&found).trim_end());
        confirm::agreed(&format!("Abort transaction {shown}? Readers will never get its records."))
            .await?;
        let waited = described.elapsed();
        let now =
            admin.describe_transaction(id).await.map_err(|error| explain(error, "abort", id))?;
        // A producer can keep its epoch from one transaction to the next, so their ages must tell
        // them apart.
        let is_younger = now.age_ms.is_some_and(|age| u128::from(age) < waited.as_millis());
        if now.state() == TransactionState::Open && (now.producer != found.producer || is_younger) {
            return Err(confirm::outdated(&format!(
                "that transaction has ended, and {shown} has begun another"
            )));
        }
    }
    let aborted = admin.abort_transaction(id).await.map_err(|error| explain(error, "abort", id))?;
    out::note(result_text(&aborted));
    Ok(Exit::Done)
}

fn result_text(transaction: &TransactionDescription) -> String {
    let shown = escape(&transaction.transactional_id);
    match transaction.state() {
        TransactionState::Aborting => format!(
            "aborted transaction {shown}, but a partition doesn't have the result yet, and still \
             holds its readers back: see `dlog cluster health`"
        ),
        _ => format!("aborted transaction {shown}"),
    }
}

fn too_late(id: &str) -> anyhow::Error {
    let message = format!(
        "can't abort transaction {}: it is committed, so readers may have its records",
        escape(id)
    );
    ExitError { exit: Exit::Unsafe, message }.into()
}

fn explain(error: Error, verb: &str, id: &str) -> anyhow::Error {
    match error.code() {
        ErrorCode::UnknownProducerId => {
            anyhow!(
                "there is no transactional id {}; `dlog transaction list --all` shows the ids",
                escape(id)
            )
        }
        ErrorCode::UnsafeRefused => too_late(id),
        _ => anyhow::Error::new(error).context(format!("can't {verb} transaction {}", escape(id))),
    }
}
