//! `dlog tier check`, `status` and `reset`: the object store, as the nodes see it.

use super::confirm;
use anyhow::Context;
use dlog_client::v1::PartitionTier;
use dlog_core::{TopicName, text};
use dlog_format::cli::args::{Confirm, ShowArgs};
use dlog_format::cli::{ClientArgs, runtime, similar};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::out;
use dlog_format::show::tier::{self as show, CheckJson, TierJson};

#[derive(clap::Subcommand, Debug)]
pub enum TierCommand {
    /// Check that every node can use the object store; exits with code 10 if one can't
    Check(ShowArgs),
    /// Show which records of tiered partitions are local, in the store, or waiting for upload
    Status(StatusArgs),
    /// Accept the nodes' present object store in place of one that is lost for good
    Reset(ResetArgs),
}

#[derive(clap::Args, Debug)]
pub struct ResetArgs {
    #[command(flatten)]
    confirm: Confirm,
    /// Check the store and show which records are lost, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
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
        TierCommand::Reset(args) => {
            if !args.confirm.yes && !args.dry_run {
                confirm::check_terminal("tier reset", "dlog tier reset --yes")?;
            }
            runtime::run_change("`dlog tier check`", reset(args))
        }
    }
}

async fn check(args: ShowArgs) -> anyhow::Result<Exit> {
    let nodes = args
        .client
        .connect()
        .await?
        .admin()
        .check_tier()
        .await
        .context("can't check the object store")?;
    anyhow::ensure!(
        !nodes.is_empty(),
        "the cluster is still forming, so no node was checked; see `dlog cluster health`"
    );
    if args.output.is_json() {
        out::json(&Vec::from_iter(nodes.iter().map(CheckJson::new)))?;
    } else {
        out::print(&show::check_text(&nodes))?;
    }
    Ok(if nodes.iter().all(|node| node.error.is_none()) { Exit::Done } else { Exit::Unhealthy })
}

async fn status(StatusArgs { topic, show: args }: StatusArgs) -> anyhow::Result<Exit> {
    let admin = args.client.connect().await?.admin();
    let topic = topic.as_ref().map(TopicName::as_str);
    let found =
        similar::explain(&admin, topic.unwrap_or_default(), admin.describe_tier(topic).await).await;
    let partitions = found.context("can't get the status of tiered partitions")?;
    if args.output.is_json() {
        out::json(&Vec::from_iter(partitions.iter().map(TierJson::new)))?;
    } else if partitions.is_empty() {
        out::note(
            "nothing is tiered; the topic setting remote.storage.enable=true turns tiering on",
        );
    } else {
        out::print(&show::status_text(&partitions))?;
    }
    Ok(tell_unknown(&partitions))
}

fn tell_unknown(partitions: &[PartitionTier]) -> Exit {
    let count = partitions.iter().filter(|tier| !show::is_known(tier)).count();
    if count == 0 {
        return Exit::Done;
    }
    out::note(format!(
        "error: the state of {count} partitions is unknown\nnext: see `dlog cluster health`"
    ));
    Exit::Unhealthy
}

async fn reset(args: ResetArgs) -> anyhow::Result<Exit> {
    let admin = args.client.connect().await?.admin();
    if !args.confirm.yes && !args.dry_run {
        confirm::agreed(
            "Is the old store lost for good? A missing mount or a wrong URL looks the same.",
        )
        .await?;
    }
    let answer = admin.reset_tier(args.dry_run).await.context("can't reset the object store")?;
    if let Some(error) = answer.nodes.into_iter().find_map(|node| node.error) {
        let message = format!(
            "nothing was changed: {error}\nnext: `dlog tier check` shows the result of every node"
        );
        return Err(ExitError { exit: Exit::Unsafe, message }.into());
    }
    if !answer.is_new_store {
        out::note(
            "nothing was changed: the nodes have the cluster's store already, or no topic needs \
             one",
        );
        return Ok(Exit::Done);
    }
    out::note(if args.dry_run {
        "nothing was changed; a reset would accept the store"
    } else {
        "the store is accepted; the leaders upload what they still have"
    });
    let partitions =
        admin.describe_tier(None).await.context("can't get the status of tiered partitions")?;
    tell_unknown(&partitions);
    for PartitionTier { topic, partition, log_start, local_start, .. } in partitions {
        if let Some(last) = (log_start..local_start).next_back() {
            let trim = text::command(
                "dlog topic trim",
                &[&topic],
                &format!("--partition {partition} --to {local_start}"),
            );
            let lost = format!("offsets {log_start} to {last} were only in the old store");
            out::line(&format!("{topic}/{partition}: {lost}; give them up with: {trim}"))?;
        }
    }
    Ok(Exit::Done)
}
