//! `dlog group`: shows and changes consumer groups, including those of Kafka clients.

mod idle;
mod losses;
mod members;
mod seek;

pub use seek::SeekArgs;

use super::confirm;
use super::each::{self, each};
use anyhow::{Context, bail};
use dlog_client::{Admin, Client};
use dlog_core::TopicName;
use dlog_core::text::{self, escape};
use dlog_format::cli::args::{Confirm, ShowArgs};
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::queue_losses;
use dlog_format::show::{self, table};
use losses::Losses;
use members::Waiting;

#[derive(clap::Subcommand, Debug)]
pub enum GroupCommand {
    /// List consumer groups
    #[command(visible_alias = "ls")]
    List(ShowArgs),
    /// Show the committed offset and lag of groups in each partition
    Describe(DescribeArgs),
    /// Set the committed offsets of a group that has no active members
    Seek(seek::SeekArgs),
    /// Remove static members that have stopped, so that others get their partitions at once
    RemoveMember(members::RemoveArgs),
    /// Delete groups and their committed offsets; records are not affected
    #[command(visible_alias = "rm")]
    Delete(idle::DeleteGroupsArgs),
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
    /// Names of the groups or queues
    #[arg(value_name = "GROUP", required = true)]
    groups: Vec<String>,
    /// Delete only the committed offsets or the jobs of this topic; can be repeated
    #[arg(long, value_name = "TOPIC")]
    topic: Vec<TopicName>,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    client: ClientArgs,
}

/// The groups that a command is about.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Any,
    Queue,
}

impl Kind {
    fn word(self) -> &'static str {
        if self == Kind::Queue { "queue" } else { "group" }
    }

    /// Keeps `dlog queue` from changing another kind of group, or making one, or adding a topic.
    /// Returns the queue's unfinished jobs in these topics, or in all if there are none.
    async fn check(
        self,
        admin: &Admin,
        group: &str,
        (topics, partition): (&[&str], Option<u32>),
    ) -> anyhow::Result<Option<queue_losses::Unfinished>> {
        let queue = match admin.describe_queue(group).await {
            Ok(queue) => queue,
            // `dlog group` also changes queues. Without an answer, the group may be one.
            Err(error) if self == Kind::Any && !error.is_retryable() => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        if self == Kind::Queue
            && let Some(foreign) =
                topics.iter().find(|topic| !queue.topics.iter().any(|own| own == *topic))
        {
            bail!("it has no topic {foreign}");
        }
        let is_meant = |topic: &str, index| {
            (topics.is_empty() || topics.contains(&topic))
                && partition.is_none_or(|only| only == index)
        };
        Ok(queue_losses::unfinished(&queue, is_meant))
    }
}

pub fn run(command: GroupCommand) -> anyhow::Result<Exit> {
    run_for(command, Kind::Any)
}

pub(super) fn run_for(command: GroupCommand, kind: Kind) -> anyhow::Result<Exit> {
    match command {
        GroupCommand::List(args) => runtime::run_until_interrupted(list(args, kind)),
        GroupCommand::Describe(args) => runtime::run_until_interrupted(describe(args)),
        GroupCommand::Seek(args) => {
            runtime::run_change("`dlog group describe GROUP`", seek::seek(args, kind))
        }
        GroupCommand::RemoveMember(args) => {
            runtime::run_change("`dlog group describe GROUP --members`", members::remove(args))
        }
        GroupCommand::Delete(args) => idle::delete(args),
    }
}

async fn list(args: ShowArgs, kind: Kind) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let groups = client
        .admin()
        .list_groups(Default::default())
        .await
        .with_context(|| format!("can't list the {}s", kind.word()))?;
    let mut groups = dlog_jobs::without_bookkeeping(&client.admin(), groups).await;
    groups.retain(|group| kind == Kind::Any || group.kind == dlog_core::queue::KIND);
    let mut json = show::group::list_json(&groups);
    let mut rows = show::group::list_rows(&groups);
    let mut headings = show::group::LIST_HEADINGS.to_vec();
    if kind == Kind::Queue {
        let admin = client.admin();
        let state = headings.iter().position(|it| *it == "STATE").unwrap_or_default();
        let described =
            futures_util::future::join_all(groups.iter().map(|it| admin.describe_queue(&it.group)))
                .await;
        headings.push("DEAD");
        for (index, queue) in described.into_iter().enumerate() {
            let is_paused = queue.as_ref().is_ok_and(|it| it.is_paused);
            let (dead, is_incomplete) =
                queue.map_or((None, true), |it| (it.dead_waiting, it.is_dead_incomplete));
            json[index]["dead_waiting"] = dead.into();
            json[index]["dead_incomplete"] = is_incomplete.into();
            let more = if is_incomplete { "+" } else { "" };
            rows[index].push(dead.map_or_else(|| "-".to_owned(), |count| format!("{count}{more}")));
            json[index]["paused"] = is_paused.into();
            if is_paused {
                rows[index][state] = "paused".to_owned();
            } else if groups[index].state() == dlog_client::v1::GroupState::Empty {
                // Kafka's word means that it has no workers, and not that it has no jobs.
                rows[index][state] = "idle".to_owned();
            }
        }
    }
    if args.output.is_json() {
        out::json(&json)?
    } else {
        table::print(&headings, &rows)?
    }
    Ok(Exit::Done)
}

async fn describe(args: DescribeArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let mut found = Vec::new();
    let exit = each(&args.groups, async |group| {
        let described = client.admin().describe_group(group).await;
        let described =
            described.with_context(|| format!("can't describe group {}", escape(group)))?;
        found.push((described, Waiting::find(&client.admin(), group).await));
        Ok(())
    });
    let exit = exit.await?;
    let now_ms = dlog_format::units::now_ms();
    let json = |(group, waiting): &(_, Waiting)| {
        let mut json = show::group::describe_json(group, now_ms);
        json["waiting"] = waiting.json();
        json
    };
    let text = |(group, waiting): &(_, Waiting)| {
        show::group::describe_text(group, args.members, now_ms) + &waiting.text()
    };
    each::print(args.output, args.groups.len(), &found, json, text)?;
    Ok(exit)
}

pub(super) fn delete(args: DeleteArgs, kind: Kind) -> anyhow::Result<Exit> {
    let topics: Vec<String> = args.topic.iter().map(|topic| topic.as_str().to_owned()).collect();
    if !args.confirm.yes {
        let named: String = topics.iter().map(|topic| text::flag("--topic", topic) + " ").collect();
        let command = format!("{} delete", kind.word());
        let line =
            text::command(&format!("dlog {command}"), &args.groups, &format!("{named}--yes"));
        confirm::check_terminal(&command, &line)?;
    }
    runtime::run_change("`dlog group list`", async {
        let client = args.client.connect().await?;
        each(&args.groups, async |group| {
            delete_one(&client, (kind, group), &topics, args.confirm).await
        })
        .await
    })
}

async fn delete_one(
    client: &Client,
    (kind, group): (Kind, &str),
    topics: &[String],
    confirm: Confirm,
) -> anyhow::Result<()> {
    let of = if topics.is_empty() { String::new() } else { format!(" of {}", topics.join(", ")) };
    let word = kind.word();
    let shown = format!("{word} {}", escape(group));
    let find = async || {
        Losses::of(client, (kind, group), topics)
            .await
            .with_context(|| format!("can't delete {shown}"))
    };
    let mut losses = find().await?;
    if !confirm.yes {
        out::note(format!(
            "All committed offsets{of} in {shown} will be deleted{losses}. Type the {word}'s name \
             to confirm:"
        ));
        confirm::typed(group, &shown).await?;
        let named = std::mem::replace(&mut losses, find().await?);
        if losses.exceed(&named) {
            return Err(confirm::outdated(&format!("{shown} has got more jobs")));
        }
    }
    let deleted = dlog_jobs::delete_group(&client.admin(), group, topics.to_vec()).await;
    let positions = deleted.with_context(|| format!("can't delete {shown}"))?;
    out::note(match topics {
        [] => format!("deleted {shown} with {positions} committed offsets{losses}"),
        _ => format!("deleted {positions} committed offsets{of} in {shown}{losses}"),
    });
    Ok(())
}
