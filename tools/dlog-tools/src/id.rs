//! `dlog id`: gets unique ids from any node, and shows the parts of one.

use dlog_client::{Client, IdParts};
use dlog_core::unique_id::COUNT_MAX;
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::show::id::IdsJson;
use dlog_format::show::table;
use serde_json::json;
use std::fmt::Write;

#[derive(clap::Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct IdArgs {
    #[command(subcommand)]
    command: Option<IdCommand>,
    /// Number of ids, at most 100000
    #[arg(short = 'n', long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=i64::from(COUNT_MAX)))]
    count: u32,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Subcommand, Debug)]
enum IdCommand {
    /// Show the time, node and sequence of an id; needs no cluster
    Show {
        /// An id, as printed by `dlog id`
        #[arg(value_parser = parts, allow_negative_numbers = true)]
        id: IdParts,
        #[command(flatten)]
        output: Output,
    },
}

fn parts(text: &str) -> Result<IdParts, String> {
    let parts = text.parse().ok().and_then(IdParts::of);
    parts.ok_or_else(|| format!("an id is a whole number from 1 to {}", i64::MAX))
}

/// Prints new ids, or the parts of one.
///
/// # Errors
/// If no node gives ids within the timeout.
pub fn run(args: IdArgs) -> anyhow::Result<Exit> {
    if let Some(IdCommand::Show { id, output }) = args.command {
        return show(id, output).map(|()| Exit::Done);
    }
    runtime::run_until_interrupted(async move {
        // A node that has started without a majority gives ids, but would refuse a token's request
        // to connect.
        let count = args.count;
        let ask = |client: Client| async move { client.next_ids(count).await };
        let ids = args.client.first_request(args.client.timeout(), "no ids from", ask).await?;
        if args.output.is_json() {
            out::json(&IdsJson { ids })?;
        } else {
            let mut lines = String::new();
            ids.iter().try_for_each(|id| writeln!(lines, "{id}"))?;
            out::raw(&lines)?;
        }
        Ok(Exit::Done)
    })
}

fn show(IdParts { time, node, sequence, .. }: IdParts, output: Output) -> anyhow::Result<()> {
    if output.is_json() {
        return out::json(&json!({"time": time.0, "node": node, "sequence": sequence}));
    }
    let time = format!("{:.3}", jiff::Timestamp::from_millisecond(time.0)?);
    table::print(
        &["TIME", "NODE", "SEQUENCE"],
        &[vec![time, node.to_string(), sequence.to_string()]],
    )
}
