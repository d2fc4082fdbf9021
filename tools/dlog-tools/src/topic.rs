//! `dlog topic`: creates, shows, alters and deletes topics.

pub(super) mod alter;
mod compact;
mod finished;
pub(super) mod replicas;
pub(super) mod risks;
pub(super) mod tables;
mod trim;

use super::confirm;
use super::each::{self, each};
use anyhow::Context;
use dlog_client::{Admin, TopicId};
use dlog_client::{Client, NewTopic};
use dlog_core::limits::{PARTITIONS_PER_TOPIC_MAX, REPLICAS_PER_PARTITION_MAX};
use dlog_core::text::escape;
use dlog_core::{TopicName, inherited};
use dlog_format::cli::args::{Confirm, ShowArgs};
use dlog_format::cli::{ClientArgs, Output, runtime, similar};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::queue_losses;
use dlog_format::show::{self, table};
use dlog_format::{out, units};
use std::collections::BTreeMap;

#[derive(clap::Subcommand, Debug)]
pub enum TopicCommand {
    /// Create topics
    Create(CreateArgs),
    /// List topics
    #[command(visible_alias = "ls")]
    List(ShowArgs),
    /// Show topics with their settings and partitions
    Describe(DescribeArgs),
    /// Change the settings of topics or their number of replicas, or add partitions
    Alter(alter::AlterArgs),
    /// Permanently delete the oldest records of a topic
    Trim(trim::TrimArgs),
    /// Compact a topic now: keep only the newest record of each key
    Compact(compact::CompactArgs),
    /// Permanently delete topics and all their records
    #[command(visible_alias = "rm")]
    Delete(DeleteArgs),
}

#[derive(clap::Args, Debug)]
pub struct CreateArgs {
    /// Names of the topics; each has 1 to 249 characters from A-Z a-z 0-9 . _ -
    #[arg(value_name = "NAME", required = true)]
    names: Vec<TopicName>,
    /// Number of partitions [default: that of `dlog cluster defaults`, or 1]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PARTITIONS_PER_TOPIC_MAX)))]
    partitions: Option<u32>,
    /// Replication factor [default: that of `dlog cluster defaults`, or 3, or the number of nodes
    /// if that is lower]
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(REPLICAS_PER_PARTITION_MAX)))]
    replicas: Option<u32>,
    /// Topic setting; can be repeated. Keys: retention.bytes, retention.ms (counted from when a
    /// record was appended), retention.discard, segment.bytes, segment.ms, max.batch.bytes,
    /// timestamp.type, cleanup.policy, kv.partitioner, leader.racks, and all topic settings of
    /// Kafka
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    config: Vec<(String, String)>,
    /// Succeed without changing anything if the topic already exists
    #[arg(long)]
    if_not_exists: bool,
    /// Show where the replicas would be placed, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(clap::Args, Debug)]
pub struct DescribeArgs {
    /// Names of the topics
    #[arg(value_name = "NAME", required = true)]
    names: Vec<TopicName>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

#[derive(clap::Args, Debug)]
pub struct DeleteArgs {
    /// Names of the topics
    #[arg(value_name = "NAME", required = true)]
    names: Vec<TopicName>,
    #[command(flatten)]
    confirm: Confirm,
    /// Show what would be deleted, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    client: ClientArgs,
}

impl CreateArgs {
    /// Adds settings that the command line doesn't have.
    pub(super) fn with_defaults(mut self, settings: &[(&str, &str)]) -> CreateArgs {
        for (key, value) in settings {
            if self.config.iter().all(|(given, _)| given != key) {
                self.config.push(((*key).to_owned(), (*value).to_owned()));
            }
        }
        self
    }
}

pub fn run(command: TopicCommand) -> anyhow::Result<Exit> {
    match command {
        TopicCommand::Create(args) => runtime::run_change("`dlog topic list`", create(args)),
        TopicCommand::List(args) => runtime::run_until_interrupted(list(args)),
        TopicCommand::Describe(args) => runtime::run_until_interrupted(describe(args)),
        TopicCommand::Alter(args) => {
            runtime::run_change("`dlog topic describe NAME`", alter::alter(args))
        }
        TopicCommand::Trim(args) => trim::trim(args),
        TopicCommand::Compact(args) => compact::compact(args),
        TopicCommand::Delete(args) => delete(args),
    }
}

pub(super) fn setting(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((key, value)) if !key.is_empty() => Ok((key.to_string(), value.to_string())),
        _ => Err(format!("{text:?} is not a valid setting: write KEY=VALUE, like retention.ms=7d")),
    }
}

/// The settings of a request, by name.
pub(super) fn settings(pairs: &[(String, String)]) -> anyhow::Result<BTreeMap<String, String>> {
    let mut config = BTreeMap::new();
    for (key, value) in pairs {
        if config.insert(key.clone(), units::setting(key, value)).is_some() {
            return Err(ExitError::usage(format!("--config {key} is given twice")));
        }
    }
    Ok(config)
}

async fn create(args: CreateArgs) -> anyhow::Result<Exit> {
    let config = settings(&args.config)?;
    let client = args.client.connect().await?;
    each(&args.names, async |name| {
        let topic = NewTopic {
            name: name.as_str().to_owned(),
            partitions: args.partitions.unwrap_or(0),
            replicas: args.replicas.unwrap_or(0),
            config: config.clone(),
            if_not_exists: args.if_not_exists,
            dry_run: args.dry_run,
        };
        create_one(&client, topic).await
    })
    .await
}

async fn create_one(client: &Client, topic: NewTopic) -> anyhow::Result<()> {
    let name = topic.name.clone();
    let dry_run = topic.dry_run;
    let config = topic.config.clone();
    let may_exist = topic.if_not_exists;
    let answer = client
        .admin()
        .create_topic(topic)
        .await
        .with_context(|| format!("can't create topic {name}"))?;
    // Only a topic that is planned has no id.
    if may_exist
        && !answer.created
        && answer.topic_id != 0
        && tables::partitioner(&config).is_some()
    {
        client.table(&name).await.with_context(|| format!("can't create table {name}"))?;
    }
    tables::warn_of_retention(&name, &config, &config);
    if dry_run {
        out::print(&show::topic::placement_text(&answer.placements))?;
        out::note(format!(
            "nothing was changed; without --dry-run topic {name} would be created like this"
        ));
        return Ok(());
    }
    if !answer.created {
        out::note(format!("topic {name} exists (id {}); it was left as it is", answer.topic_id));
        return Ok(());
    }
    let replicas = replicas::count(
        answer.placements.first().map_or(0, |placement| placement.nodes.len() as u32),
    );
    let partitions = match answer.placements.len() {
        1 => "1 partition".to_owned(),
        count => format!("{count} partitions"),
    };
    out::note(format!("created topic {name} (id {}), {partitions}, {replicas}", answer.topic_id));
    note_inherited(client, &name).await;
    Ok(())
}

/// The topic exists, so a failure here is none of the command.
async fn note_inherited(client: &Client, name: &str) {
    let Ok(topic) = client.admin().describe_topic(name).await else { return };
    let settings = topic.config.iter().filter(|(key, _)| inherited::has(&topic.config, key));
    let settings = Vec::from_iter(settings.map(|(key, value)| format!("{key}={}", escape(value))));
    if !settings.is_empty() {
        out::note(format!("from the cluster's defaults it has {}", settings.join(", ")));
    }
}

async fn list(args: ShowArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let topics = client
        .admin()
        .list_topics(Default::default())
        .await
        .context("can't list the topics")?
        .topics;
    if args.output.is_json() {
        out::json(&show::topic::list_json(&topics))?;
    } else {
        table::print(&show::topic::LIST_HEADINGS, &show::topic::list_rows(&topics))?;
    }
    Ok(Exit::Done)
}

async fn describe(args: DescribeArgs) -> anyhow::Result<Exit> {
    let client = args.client.connect().await?;
    let mut found = Vec::new();
    let exit = each(&args.names, async |name| {
        let name = name.as_str();
        let topic = client.admin().describe_topic(name).await;
        let topic = similar::explain(&client.admin(), name, topic).await;
        found.push(topic.with_context(|| format!("can't describe topic {name}"))?);
        Ok(())
    });
    let exit = exit.await?;
    each::print(
        args.output,
        args.names.len(),
        &found,
        show::topic::describe_json,
        show::topic::describe_text,
    )?;
    Ok(exit)
}

fn delete(args: DeleteArgs) -> anyhow::Result<Exit> {
    if args.confirm.yes || args.dry_run {
        return runtime::run_change("`dlog topic list`", async {
            let client = args.client.connect().await?;
            let queues = queue_losses::Queues::find(&client).await;
            each(&args.names, async |name| {
                delete_now(
                    &client.admin(),
                    name.as_str(),
                    args.dry_run,
                    queues.warnings_of_deletion(&client, name.as_str()).await,
                )
                .await
            })
            .await
        });
    }
    let names: Vec<&str> = args.names.iter().map(TopicName::as_str).collect();
    confirm::check_terminal(
        "topic delete",
        &dlog_core::text::command("dlog topic delete", &names, "--yes"),
    )?;
    runtime::run_until_interrupted(async {
        let client = args.client.connect().await?;
        each(&args.names, async |name| ask_and_delete(&client, name.as_str()).await).await
    })
}

async fn ask_and_delete(client: &Client, name: &str) -> anyhow::Result<()> {
    let plan = client.admin().delete_topic(name, true).await;
    let plan = similar::explain(&client.admin(), name, plan)
        .await
        .with_context(|| format!("can't delete topic {name}"))?;
    queue_losses::Queues::find(client)
        .await
        .warnings_of_deletion(client, name)
        .await
        .into_iter()
        .for_each(out::note);
    out::note(format!(
        "Topic {name}, its {} partitions and all their records will be permanently deleted. Type \
         its name to confirm:",
        plan.partitions
    ));
    confirm::typed(name, &format!("topic {name}")).await?;
    delete_now(&client.admin().only_topic(TopicId(plan.topic_id)), name, false, Vec::new()).await
}

/// Prints the `warnings` only if the cluster agrees.
async fn delete_now(
    admin: &Admin,
    name: &str,
    dry_run: bool,
    warnings: Vec<String>,
) -> anyhow::Result<()> {
    let answer = admin.delete_topic(name, dry_run).await;
    let answer = similar::explain(admin, name, answer)
        .await
        .with_context(|| format!("can't delete topic {name}"))?;
    warnings.into_iter().for_each(out::note);
    let id = answer.topic_id;
    let partitions = answer.partitions;
    if dry_run {
        out::line(&format!(
            "topic {name} (id {id}) with {partitions} partitions would be deleted"
        ))?;
        out::note("nothing was changed");
    } else {
        out::note(format!("deleted topic {name} (id {id}) with {partitions} partitions"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_pairs_and_given_once() {
        assert_eq!(setting("a=b=c"), Ok(("a".into(), "b=c".into())));
        assert_eq!(setting("a="), Ok(("a".into(), String::new())));
        assert!(setting("a").is_err() && setting("=b").is_err());
        let pair = |key: &str| (key.to_string(), "1".to_string());
        assert_eq!(settings(&[pair("a"), pair("b")]).expect("good").len(), 2);
        assert_eq!(
            Exit::of_error(&settings(&[pair("a"), pair("a")]).expect_err("twice")),
            Exit::Usage
        );
    }
}
