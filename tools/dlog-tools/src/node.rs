//! `dlog node`: the nodes of the cluster.

mod change;
pub mod describe;
mod watch;

use anyhow::Context;
use dlog_client::v1::NodeChange;
use dlog_format::cli::args::ShowArgs;
use dlog_format::cli::runtime;
use dlog_format::exit::Exit;
use dlog_format::{out, show};

#[derive(clap::Subcommand, Debug)]
pub enum NodeCommand {
    /// List nodes
    #[command(visible_alias = "ls")]
    List(ShowArgs),
    /// Show nodes with their addresses, disks and partitions
    Describe(describe::DescribeArgs),
    /// Move partition leadership off a node, for example before maintenance
    Drain(change::LongArgs),
    /// Return partition leadership to a drained node
    Undrain(change::LongArgs),
    /// Move all replicas off a node, then remove it from the cluster
    Decommission(change::LongArgs),
    /// Cancel the decommissioning of a node
    Recommission(change::ChangeArgs),
    /// Permanently remove a dead node; its replicas are rebuilt on other nodes
    #[command(visible_alias = "rm")]
    Remove(change::RemoveArgs),
}

pub fn run(command: NodeCommand) -> anyhow::Result<Exit> {
    match command {
        NodeCommand::List(args) => runtime::run_until_interrupted(list(args)),
        NodeCommand::Describe(args) => runtime::run_until_interrupted(describe::describe(args)),
        NodeCommand::Drain(args) => change(args, NodeChange::Drain),
        NodeCommand::Undrain(args) => change(args, NodeChange::Undrain),
        NodeCommand::Decommission(args) => change(args, NodeChange::Decommission),
        NodeCommand::Recommission(args) => change(args.into(), NodeChange::Recommission),
        NodeCommand::Remove(args) => change(args.long(), NodeChange::Remove),
    }
}

fn change(args: change::LongArgs, change: NodeChange) -> anyhow::Result<Exit> {
    runtime::run_change("`dlog node list`", change::change(args, change))
}

async fn list(args: ShowArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let nodes = client.admin().nodes().await.context("can't list the nodes")?;
    if args.output.is_json() {
        out::json(&show::cluster::nodes_json(&nodes))?;
    } else {
        out::print(&show::cluster::nodes_text(&nodes))?;
    }
    Ok(Exit::Done)
}
