//! `dlog group`: shows and changes consumer groups, including those of Kafka clients.

mod seek;

use super::args::{Confirm, ShowArgs};
use super::each::{self, each};
use super::{ClientArgs, Output, confirm, runtime};
use crate::format::exit::Exit;
use crate::format::out;
use crate::format::show::{self, table};
use anyhow::Context;
use dlog_client::Client;
use dlog_core::TopicName;
use dlog_core::text::{self, escape};

#[derive(clap::Subcommand, Debug)]
pub enum GroupCommand {
    /// List consumer groups
    #[command(visible_alias = "ls")]
    List(ShowArgs),
    /// Show the committed offset and lag of groups in each partition
    Describe(DescribeArgs),
    /// Set the committed offsets of a group that has no active members
    Seek(seek::SeekArgs),
    /// Delete groups and their committed offsets; records are not affected
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

#[derive(clap::Args, Debug)]
pub struct DescribeArgs {
    /// Names of the groups
    #[arg(value_name = "GROUP", required = true)]
    groups: Vec<String>,
    /// Also show the members and their partitions
    #[arg(long)]
    members: bool,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args, Debug)]
pub struct DeleteArgs {
    /// Names of the groups
    #[arg(value_name = "GROUP", required = true)]
    groups: Vec<String>,
    /// Delete only the committed offsets for this topic; can be repeated
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<TopicName>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    client: ClientArgs,
}

pub fn run(command: GroupCommand) -> anyhow::Result<Exit> {
    match command {
        GroupCommand::List(args) => runtime::run_until_interrupted(list(args)),
        GroupCommand::Describe(args) => runtime::run_until_interrupted(describe(args)),
        GroupCommand::Seek(args) => runtime::run_change("`dlog group describe GROUP`", seek::seek(args)),
        GroupCommand::Delete(args) => delete(args),
    }
}

async fn list(args: ShowArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let groups = client.admin().list_groups().await.context("can't list the groups")?;
    if args.output.is_json() {
        out::json(&show::group::list_json(&groups))?;
    } else {
        table::print(&show::group::LIST_HEADINGS, &show::group::list_rows(&groups))?;
    }
    Ok(Exit::Done)
}

async fn describe(args: DescribeArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let mut found = Vec::new();
    let exit = each(&args.groups, async |group| {
        let described = client.admin().describe_group(group).await;
        found.push(described.with_context(|| format!("can't describe group {}", escape(group)))?);
        Ok(())
    });
    let exit = exit.await?;
    let now_ms = crate::format::units::now_ms();
    let json = |group: &_| show::group::describe_json(group, now_ms);
    let text = |group: &_| show::group::describe_text(group, args.members, now_ms);
    each::print(args.output, args.groups.len(), &found, json, text)?;
    Ok(exit)
}

fn delete(args: DeleteArgs) -> anyhow::Result<Exit> {
    let topics: Vec<String> = args.topic.iter().map(|topic| topic.as_str().to_owned()).collect();
    if !args.confirm.yes {
        let named: String = topics.iter().map(|topic| text::flag("--topic", topic) + " ").collect();
        let line = text::command("dlog group delete", &args.groups, &format!("{named}--yes"));
        confirm::check_terminal("group delete", &line)?;
    }
    runtime::run_change("`dlog group list`", async {
        let client = args.client.connect().await?;
        each(&args.groups, async |group| delete_one(&client, group, &topics, args.confirm).await).await
    })
}

async fn delete_one(client: &Client, group: &str, topics: &[String], confirm: Confirm) -> anyhow::Result<()> {
    let of = if topics.is_empty() { String::new() } else { format!(" of {}", topics.join(", ")) };
    let shown = escape(group);
    if !confirm.yes {
        out::note(format!(
            "All committed offsets{of} in group {shown} will be deleted. Type the group's name to confirm:"
        ));
        confirm::typed(group, &format!("group {shown}")).await?;
    }
    let deleted = client.admin().delete_group(group, topics.to_vec()).await;
    let positions = deleted.with_context(|| format!("can't delete group {shown}"))?;
    out::note(match topics {
        [] => format!("deleted group {shown} with {positions} committed offsets"),
        _ => format!("deleted {positions} committed offsets{of} in group {shown}"),
    });
    Ok(())
}
