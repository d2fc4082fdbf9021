//! `dlog-sql`, the program behind `dlog sql`. It is an ordinary client of a cluster.
//!
//! Each module uses only those before it: [`records`] reads a topic as Arrow's batches, [`engine`]
//! runs statements on them, and the last three are the commands.

mod error;

mod records;

mod engine;

mod export;
mod query;
mod serve;

use clap::Parser;
use dlog_format::cli::runtime;
use dlog_format::cli::sql::{SqlArgs, SqlCommand};
use dlog_format::show::problem;
use std::process::ExitCode;

/// Query dlog's topics with SQL, serve them to SQL clients, or export them to Parquet
#[derive(Parser)]
#[command(name = "dlog-sql", version, max_term_width = 100)]
struct Cli {
    #[command(flatten)]
    args: SqlArgs,
}

fn main() -> ExitCode {
    let SqlArgs { command, query, .. } = Cli::parse().args;
    let result = match command {
        None => runtime::run(query::run(query)),
        Some(SqlCommand::Export(args)) => runtime::run(export::run(args)),
        Some(SqlCommand::Serve(args)) => {
            runtime::init_tracing("warn,dlog_sql=info");
            runtime::run(serve::run(args))
        }
    };
    result.unwrap_or_else(|error| problem::tell(&error)).into()
}
