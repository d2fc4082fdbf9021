//! The tree of commands, and those that need a node or its files. [`dlog_tools::cli`] has the others.

mod completions;
mod dev;
mod inspect;
mod leading;
mod meant;
mod serve;
mod variables;
mod verify;

#[cfg(test)]
mod tests;

use crate::startup::serve_args::ServeArgs;
use crate::startup::serve_args::file::Places;
use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use dlog_tools::cli::{
    args, audit, bench, cert, cluster, console, consume, group, login, node, offsets, partition, placement, produce,
    token, topic, user,
};
use dlog_tools::format::show::problem;
use dlog_tools::format::{exit, out};
use std::ffi::OsString;
use std::process::ExitCode;

/// dlog: a replicated log. A write that is acked is on stable storage of a majority.
#[derive(Parser, Debug)]
#[command(name = "dlog", version, propagate_version = true, max_term_width = 100)]
#[command(after_help = "-s, --server, --login and --timeout may stand before the verb, too.")]
pub struct Cli {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand, Debug)]
enum Verb {
    /// Run a whole cluster in one process, to try things out
    Dev(dev::DevArgs),
    /// Run one node of a cluster
    Serve(ServeArgs),
    /// Serve the web console on this machine, with your login
    Console(console::ConsoleArgs),
    /// Make, show, alter and delete topics
    #[command(subcommand)]
    Topic(topic::TopicVerb),
    /// Send records, one a line
    Produce(produce::ProduceArgs),
    /// Print records
    Consume(consume::ConsumeArgs),
    /// Show where each partition of a topic begins and ends
    Offsets(offsets::OffsetsArgs),
    /// Show consumer groups, let one go on elsewhere, and delete them
    #[command(subcommand)]
    Group(group::GroupVerb),
    /// Make, show and revoke the certificates of nodes and admins
    #[command(subcommand)]
    Cert(cert::CertVerb),
    /// Let programs in, and say what they may do
    #[command(subcommand)]
    User(user::UserVerb),
    /// Make, list and revoke the tokens of users
    #[command(subcommand)]
    Token(token::TokenVerb),
    /// Show a login file, also as settings for other clients
    #[command(subcommand)]
    Login(login::LoginVerb),
    /// Show who has changed what
    Audit(audit::AuditArgs),
    /// Show how the cluster is, close it, finish an upgrade, back up and restore
    #[command(subcommand)]
    Cluster(cluster::ClusterVerb),
    /// Show the nodes, and drain, decommission or remove one
    #[command(subcommand)]
    Node(node::NodeVerb),
    /// Show the partitions, and move one or its leadership
    #[command(subcommand)]
    Partition(partition::PartitionVerb),
    /// Show how the replicas are spread, and what that risks
    Placement(args::ShowArgs),
    /// Measure the cluster, or this machine's disk
    #[command(subcommand)]
    Bench(bench::BenchVerb),
    /// Print and check files of a data directory; never writes
    #[command(subcommand)]
    Inspect(inspect::InspectVerb),
    /// Check every checksum of a stopped node's data directory; never writes
    Verify(verify::VerifyArgs),
    /// Print what a shell needs to complete verbs and flags
    Completions(completions::CompletionsArgs),
    /// Print the version, as --version does
    Version,
}

impl Cli {
    /// Reads the command line and the variables.
    ///
    /// # Errors
    /// What is wrong with them, or the help or version that was asked for.
    pub fn read(args: impl IntoIterator<Item = OsString>) -> Result<Cli, clap::Error> {
        let mut tree = Cli::command();
        let args = leading::reorder(&tree, args);
        let matches = variables::read(Cli::command, &args).map_err(|error| meant::explain(error, &tree, &args))?;
        let mut cli = Cli::from_arg_matches(&matches).map_err(|error| error.format(&mut tree))?;
        if let (Verb::Serve(serve), Some((_, matches))) = (&mut cli.verb, matches.subcommand()) {
            serve.places = Places(variables::places(matches));
        }
        Ok(cli)
    }
}

/// Runs the verb and gives its exit code.
pub fn run(cli: Cli) -> ExitCode {
    // Nodes need them, and so do clients of many nodes.
    dlog_node::metrics::process::raise_fd_limit();
    let result = match cli.verb {
        Verb::Dev(args) => dev::run(args),
        Verb::Serve(args) => serve::run(args),
        Verb::Console(args) => console::run(args),
        Verb::Topic(verb) => topic::run(verb),
        Verb::Produce(args) => produce::run(args),
        Verb::Consume(args) => consume::run(args),
        Verb::Offsets(args) => offsets::run(args),
        Verb::Group(verb) => group::run(verb),
        Verb::Cert(verb) => cert::run(verb),
        Verb::User(verb) => user::run(verb),
        Verb::Token(verb) => token::run(verb),
        Verb::Login(verb) => login::run(verb),
        Verb::Audit(args) => audit::run(args),
        Verb::Cluster(verb) => cluster::run(verb),
        Verb::Node(verb) => node::run(verb),
        Verb::Partition(verb) => partition::run(verb),
        Verb::Placement(args) => placement::run(args),
        Verb::Bench(verb) => bench::run(verb),
        Verb::Inspect(verb) => inspect::run(verb),
        Verb::Verify(args) => verify::run(args),
        Verb::Completions(args) => completions::run(&args),
        Verb::Version => out::print(&Cli::command().render_version()).map(|()| exit::Exit::Done),
    };
    result.unwrap_or_else(|error| problem::tell(&serve::with_exit_code(error))).into()
}
