//! `dlog tier check` and `dlog tier status`: the object store, as the nodes see it.

use super::args::ShowArgs;
use super::{runtime, similar};
use crate::format::exit::Exit;
use crate::format::out;
use crate::format::show::tier::{self as show, CheckJson, TierJson};
use anyhow::Context;
use dlog_core::TopicName;

#[derive(clap::Subcommand, Debug)]
pub enum TierCommand {
    /// Check that every node can use the object store; exits with code 10 if one can't
    Check(ShowArgs),
    /// Show which records of tiered partitions are local, in the store, or waiting for upload
    Status(StatusArgs),
}

#[derive(clap::Args, Debug)]
pub struct StatusArgs {
    /// Name of the topic [default: all topics that are or were tiered]
    topic: Option<TopicName>,
    #[command(flatten)]
    show: ShowArgs,
}

pub fn run(command: TierCommand) -> anyhow::Result<Exit> {
    match command {
        TierCommand::Check(args) => runtime::run_until_interrupted(check(args)),
        TierCommand::Status(args) => runtime::run_until_interrupted(status(args)),
    }
}

async fn check(args: ShowArgs) -> anyhow::Result<Exit> {
    let nodes = args.client.connect().await?.admin().check_tier().await.context("can't check the object store")?;
    anyhow::ensure!(
        !nodes.is_empty(),
        "the cluster is still forming, so no node was checked; see `dlog cluster health`"
    );
    match args.output.is_json() {
        true => out::json(&Vec::from_iter(nodes.iter().map(CheckJson::new)))?,
        false => out::print(&show::check_text(&nodes))?,
    }
    Ok(if nodes.iter().all(|node| node.error.is_none()) { Exit::Done } else { Exit::Unhealthy })
}

async fn status(StatusArgs { topic, show: args }: StatusArgs) -> anyhow::Result<Exit> {
    let (admin, topic) = (args.client.connect().await?.admin(), topic.as_ref().map(TopicName::as_str));
    let found = similar::explain(&admin, topic.unwrap_or_default(), admin.describe_tier(topic).await).await;
    let partitions = found.context("can't get the status of tiered partitions")?;
    match args.output.is_json() {
        true => out::json(&Vec::from_iter(partitions.iter().map(TierJson::new)))?,
        false if partitions.is_empty() => {
            out::note("nothing is tiered; the topic setting remote.storage.enable=true turns tiering on");
        }
        false => out::print(&show::status_text(&partitions))?,
    }
    Ok(Exit::Done)
}
