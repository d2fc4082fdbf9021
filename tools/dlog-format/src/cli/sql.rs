//! The flags of `dlog sql`. The program `dlog-sql` (in `sql/`) does the work, so that nodes and
//! builds without SQL don't carry its engine.

use super::ClientArgs;
use super::Output;
use crate::cli::keys::DecryptArgs;
use crate::exit::Exit;
use crate::schemas::settings::DecodeArgs;
use crate::units;
use anyhow::{Context, bail};
use dlog_core::TopicName;
use std::ffi::OsString;
use std::io::ErrorKind;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

const PROGRAM: &str = "dlog-sql";

#[derive(clap::Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct SqlArgs {
    #[command(subcommand)]
    pub command: Option<SqlCommand>,
    #[command(flatten)]
    pub query: QueryArgs,
    /// The command line after `sql`.
    #[arg(skip)]
    pub words: Vec<OsString>,
}

#[derive(clap::Subcommand, Debug)]
pub enum SqlCommand {
    /// Answer queries over PostgreSQL's protocol and Arrow Flight, with each user's own permissions
    Serve(ServeArgs),
    /// Write a topic to Parquet files in a folder or an object store, each record exactly once
    Export(ExportArgs),
}

#[derive(clap::Args, Debug)]
pub struct QueryArgs {
    /// Statements, separated by semicolons; every topic is a table [default: standard input, or a
    /// prompt on a terminal]
    pub query: Option<String>,
    /// Output format
    #[arg(
        short,
        long,
        value_enum,
        default_value_t,
        value_name = "table|json|csv|parquet",
        hide_possible_values = true
    )]
    pub output: Format,
    /// In CSV, put ' not only before formulas, but before all text that a spreadsheet would
    /// change, such as 00123
    #[arg(long)]
    pub escape_formulas: bool,
    /// In CSV, write all text as it is, also what a spreadsheet would run as a formula
    #[arg(long, conflicts_with = "escape_formulas")]
    pub raw: bool,
    #[command(flatten)]
    pub memory: MemoryArgs,
    #[command(flatten)]
    pub decrypt: DecryptArgs,
    #[command(flatten)]
    pub decode: DecodeArgs,
    #[command(flatten)]
    pub client: ClientArgs,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Format {
    #[default]
    Table,
    Json,
    Csv,
    Parquet,
}

#[derive(clap::Args, Debug)]
pub struct MemoryArgs {
    /// Memory for sorts, groups and joins; beyond it they spill to disk or fail [default: a quarter
    /// of what the process may use]
    #[arg(long, env = "DLOG_SQL_MEMORY", value_name = "SIZE", value_parser = positive_size)]
    pub memory: Option<u64>,
    /// Directory for what spills to disk [default: the system's temporary directory]
    #[arg(long, env = "DLOG_SQL_TEMP_DIR", value_name = "DIR")]
    pub temp_dir: Option<PathBuf>,
}

#[derive(clap::Args, Debug)]
#[command(mut_arg("login", |login| login.env(None::<&str>).hide(true)))]
#[command(mut_arg("server", |server| server.help("Addresses of one or more nodes [default: \
     127.0.0.1:7411]")))]
pub struct ServeArgs {
    /// Address for PostgreSQL's protocol
    #[arg(
        long,
        env = "DLOG_SQL_PG_LISTEN",
        value_name = "HOST:PORT|off",
        default_value = "127.0.0.1:7414"
    )]
    pub pg_listen: String,
    /// Address for Arrow Flight and Flight SQL
    #[arg(
        long,
        env = "DLOG_SQL_FLIGHT_LISTEN",
        value_name = "HOST:PORT|off",
        default_value = "127.0.0.1:7415"
    )]
    pub flight_listen: String,
    /// Directory from `dlog cert server`; both ports then require TLS and a user's token
    #[arg(long, env = "DLOG_SQL_CERTS", value_name = "DIR")]
    pub certs: Option<PathBuf>,
    /// Allow listening beyond loopback without --certs; anyone who can connect can read all topics
    #[arg(long, env = "DLOG_SQL_INSECURE", num_args = 0..=1, default_missing_value = "true", value_name = "BOOL")]
    #[arg(value_parser = units::switch)]
    pub insecure: Option<bool>,
    /// Time limit for each statement, including its wait and the delivery of its rows
    #[arg(long, env = "DLOG_SQL_QUERY_TIMEOUT", value_name = "DURATION", default_value = "5m", value_parser = period)]
    pub query_timeout: Duration,
    /// Number of statements that run at once; further ones wait
    #[arg(long, env = "DLOG_SQL_QUERIES", value_name = "N", default_value_t = 8)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=1024))]
    pub queries: u32,
    #[command(flatten)]
    pub memory: MemoryArgs,
    #[command(flatten)]
    pub decode: DecodeArgs,
    #[command(flatten)]
    pub client: ClientArgs,
}

#[derive(clap::Args, Debug)]
pub struct ExportArgs {
    /// Topic to export
    pub topic: TopicName,
    /// A folder, or s3://BUCKET/PREFIX, gs://BUCKET/PREFIX or az://CONTAINER/PREFIX
    pub dest: String,
    /// The JSON fields that become columns, like 'origin text, dep_delay bigint' [default: those of
    /// the newest records at the first run]
    #[arg(long, value_name = "LIST")]
    pub columns: Option<String>,
    /// Keep exporting new records, also through failures
    #[arg(short = 'F', long)]
    pub follow: bool,
    /// With --follow, write the waiting records of each partition this often
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = period)]
    pub interval: Duration,
    /// Bytes of records in one file, before compression
    #[arg(long, value_name = "SIZE", default_value = "128MiB", value_parser = positive_size)]
    pub file_size: u64,
    /// What to do if records were deleted before they were exported
    #[arg(
        long,
        value_enum,
        default_value_t,
        value_name = "fail|earliest",
        hide_possible_values = true
    )]
    pub on_gap: AtGap,
    /// URL of an S3-compatible server, or of another endpoint than the cloud's
    #[arg(long, value_name = "URL")]
    pub endpoint: Option<String>,
    /// Take keys from the cloud's environment variables, or use the identity of this machine
    #[arg(long, value_name = "env|machine", default_value = "env")]
    pub credentials: String,
    #[command(flatten)]
    pub decode: DecodeArgs,
    #[command(flatten)]
    pub output: Output,
    #[command(flatten)]
    pub client: ClientArgs,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum AtGap {
    #[default]
    Fail,
    Earliest,
}

fn positive_size(text: &str) -> Result<u64, String> {
    Some(units::size(text)?)
        .filter(|bytes| *bytes > 0)
        .ok_or_else(|| "it must be more than 0".to_owned())
}

fn period(text: &str) -> Result<Duration, String> {
    let allowed = Duration::from_millis(1)..=Duration::from_hours(365 * 24);
    let period = Some(units::duration(text)?).filter(|period| allowed.contains(period));
    period.ok_or_else(|| format!("{text} is out of range: 1ms to 365d are allowed"))
}

/// Replaces this process with `dlog-sql`: the one beside it, or else the one in `PATH`.
pub fn run(args: &SqlArgs) -> anyhow::Result<Exit> {
    let beside = std::env::current_exe().ok().map(|own| own.with_file_name(PROGRAM));
    let program = beside.filter(|path| path.is_file()).unwrap_or_else(|| PROGRAM.into());
    let mut command = Command::new(&program);
    // An empty variable counts as unset, as for every command.
    for (name, _) in std::env::vars_os().filter(|(_, value)| value.is_empty()) {
        command.env_remove(name);
    }
    let error = command.args(&args.words).exec();
    if error.kind() == ErrorKind::NotFound {
        bail!(
            "SQL needs the program {PROGRAM}, beside dlog or in PATH\n\
             next: `make sql` builds it in a clone, and dlog's packages include it"
        );
    }
    Err(error).with_context(|| format!("can't run {}", program.display()))
}
