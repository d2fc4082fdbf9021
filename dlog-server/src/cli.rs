//! The command tree, and the commands that need a node or its files. [`dlog_tools`] has the
//! others.

mod completions;
mod dev;
mod help;
mod hints;
mod inspect;
mod leading_flags;
mod recover;
mod salvage;
mod serve;
mod stopped_node;
mod tier;
mod variables;
mod verify;

#[cfg(test)]
mod tests;

use crate::startup::serve_args::ServeArgs;
use crate::startup::serve_args::file::Sources;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use dlog_format::cli::{args, sql};
use dlog_format::show::problem;
use dlog_format::{exit, out};
use dlog_tools::{
    apply, audit, bench, cert, cluster, console, consume, group, id, key, kv, login, mirror, node,
    offsets, partition, placement, produce, queue, schema, token, topic, transaction, user,
};
use std::ffi::OsString;
use std::process::ExitCode;

/// dlog is a replicated, Kafka-compatible log. By default, a write is acknowledged once a majority
/// of the replicas has synced it to disk.
#[derive(Parser, Debug)]
#[command(name = "dlog", version, propagate_version = true, max_term_width = 100)]
#[command(
    after_help = "The options -s, --server, --login and --timeout can also be given before the \
                  command."
)]
pub struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand, Debug)]
enum Command {
    /// Run a local cluster in one process, for development and testing
    Dev(dev::DevArgs),
    /// Run one node of a cluster
    Serve(Box<ServeArgs>),
    /// Serve the web console on this machine, using your login
    Console(console::ConsoleArgs),
    /// Create, list, describe, alter, trim, compact and delete topics
    #[command(subcommand)]
    Topic(topic::TopicCommand),
    /// Create and change the topics, queues and users that a file declares
    Apply(apply::ApplyArgs),
    /// Write records to a topic, one record per input line
    Produce(Box<produce::ProduceArgs>),
    /// Read records from a topic and print them
    Consume(consume::ConsumeArgs),
    /// Query topics with SQL, serve them to SQL clients, or export them to Parquet
    Sql(Box<sql::SqlArgs>),
    /// Add and show the schemas of Avro, Protobuf and JSON Schema
    #[command(subcommand)]
    Schema(schema::SchemaCommand),
    /// Show the start and end offsets of each partition
    Offsets(offsets::OffsetsArgs),
    /// Show consumer groups and their lag, reset their offsets, or delete them
    #[command(subcommand)]
    Group(group::GroupCommand),
    /// Share the records of topics as jobs among any number of workers, with retries and dead
    /// letters
    #[command(subcommand)]
    Queue(queue::QueueCommand),
    /// List, describe and abort transactions
    #[command(subcommand)]
    Transaction(transaction::TransactionCommand),
    /// Use a topic as a key-value table: put, get, compare-and-swap, list and watch
    #[command(subcommand)]
    Kv(kv::KvCommand),
    /// Get unique, time-sorted 64-bit ids from any node, even without a majority
    Id(id::IdArgs),
    /// Create, show and revoke TLS certificates for nodes and admins
    #[command(subcommand)]
    Cert(cert::CertCommand),
    /// Manage users, their permissions and their quotas
    #[command(subcommand)]
    User(user::UserCommand),
    /// Create, list and revoke authentication tokens
    #[command(subcommand)]
    Token(token::TokenCommand),
    /// Show a login file, or convert it to settings for other clients
    #[command(subcommand)]
    Login(login::LoginCommand),
    /// Create and show keys for end-to-end encryption
    #[command(subcommand)]
    Key(key::KeyCommand),
    /// Show the audit log of administrative changes
    Audit(audit::AuditArgs),
    /// Check status and health, require authentication, upgrade, back up and restore
    #[command(subcommand)]
    Cluster(cluster::ClusterCommand),
    /// List, drain, decommission and remove nodes
    #[command(subcommand)]
    Node(node::NodeCommand),
    /// List partitions, move their replicas, or transfer leadership
    #[command(subcommand)]
    Partition(partition::PartitionCommand),
    /// Check the object store, show what is in it, or recover a lost cluster's records from it
    #[command(subcommand)]
    Tier(tier::TierCommand),
    /// Copy topics and groups from Kafka or another dlog, with the same offsets
    #[command(subcommand)]
    Mirror(mirror::MirrorCommand),
    /// Show how replicas are distributed, and the resulting risk of data loss
    Placement(args::ShowArgs),
    /// Benchmark the cluster or the local disk
    #[command(subcommand)]
    Bench(bench::BenchCommand),
    /// Print and check individual files of a data directory (read-only)
    #[command(subcommand)]
    Inspect(inspect::InspectCommand),
    /// Verify all checksums in the data directory of a stopped node (read-only)
    Verify(verify::VerifyArgs),
    /// Make the stopped survivors of a lost majority a working cluster again, in place
    Recover(recover::RecoverArgs),
    /// Print a shell completion script
    Completions(completions::CompletionsArgs),
    /// Print the version
    Version,
}

impl Cli {
    /// Parses the command line and the environment variables.
    ///
    /// # Errors
    /// A usage error, or the help or version text that was requested.
    pub fn read(args: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
        let tree = Cli::command();
        let args = leading_flags::reorder(&tree, args);
        let matches = variables::parse(tree, &args).or_else(|_| parse_for_display(&args))?;
        let mut cli =
            Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut Cli::command()))?;
        if let (Command::Serve(serve), Some((_, matches))) =
            (&mut cli.command, matches.subcommand())
        {
            serve.places = Sources(variables::places(matches));
        }
        if let Command::Sql(sql) = &mut cli.command {
            sql.words = args[2..].to_vec();
        }
        Ok(cli)
    }
}

/// Parses again, with the headings and hints that only help and errors show. They take longer than
/// most commands do.
fn parse_for_display(args: &[OsString]) -> Result<clap::ArgMatches, clap::Error> {
    variables::read(|| help::with_headings(Cli::command()), args)
        .map_err(|error| hints::explain(error, &Cli::command(), args))
}

/// Runs the command and gives its exit code.
pub fn run(cli: Cli) -> ExitCode {
    // Nodes need many file descriptors, and so do clients of large clusters.
    dlog_metrics::process::raise_fd_limit();
    if matches!(cli.command, Command::Dev(_) | Command::Serve(_)) {
        dlog_node_runtime::base::limits::restart_if_memory_is_limited();
    }
    let result = match cli.command {
        Command::Dev(args) => dev::run(args),
        Command::Serve(args) => serve::run(*args),
        Command::Console(args) => console::run(args),
        Command::Topic(command) => topic::run(command),
        Command::Apply(args) => apply::run(&args),
        Command::Produce(args) => produce::run(*args),
        Command::Consume(args) => consume::run(args),
        Command::Sql(args) => sql::run(&args),
        Command::Schema(command) => schema::run(command),
        Command::Offsets(args) => offsets::run(args),
        Command::Group(command) => group::run(command),
        Command::Queue(command) => queue::run(command),
        Command::Transaction(command) => transaction::run(command),
        Command::Kv(command) => kv::run(command),
        Command::Id(args) => id::run(args),
        Command::Cert(command) => cert::run(command),
        Command::User(command) => user::run(command),
        Command::Token(command) => token::run(command),
        Command::Login(command) => login::run(command),
        Command::Key(command) => key::run(command),
        Command::Audit(args) => audit::run(args),
        Command::Cluster(cluster::ClusterCommand::Backup(args)) if !args.data_dir.is_empty() => {
            salvage::run(args)
        }
        Command::Cluster(command) => cluster::run(command),
        Command::Node(command) => node::run(command),
        Command::Partition(command) => partition::run(command),
        Command::Tier(command) => tier::run(command),
        Command::Mirror(command) => mirror::run(command),
        Command::Placement(args) => placement::run(args),
        Command::Bench(command) => bench::run(command),
        Command::Inspect(command) => inspect::run(command),
        Command::Verify(args) => verify::run(args),
        Command::Recover(args) => recover::run(args),
        Command::Completions(args) => completions::run(&args),
        Command::Version => out::print(&Cli::command().render_version()).map(|()| exit::Exit::Done),
    };
    result.unwrap_or_else(|error| problem::tell(&serve::with_exit_code(error))).into()
}
