//! `dlog topic alter`: changes the settings of topics or their number of replicas, or adds
//! partitions.

use super::{replicas, risks, setting, settings};
use crate::confirm;
use crate::each::each;
use anyhow::Context;
use dlog_client::v1::TopicDescription;
use dlog_client::{Admin, Client};
use dlog_core::limits::{PARTITIONS_PER_TOPIC_MAX, REPLICAS_PER_PARTITION_MAX};
use dlog_core::{TopicId, TopicName};
use dlog_format::cli::args::allow_long_wait;
use dlog_format::cli::{ClientArgs, similar};
use dlog_format::exit::Exit;
use dlog_format::{out, show};
use std::collections::{BTreeMap, BTreeSet};

#[derive(clap::Args, Debug)]
#[command(mut_arg("timeout", allow_long_wait))]
pub struct AlterArgs {
    /// Names of the topics
    #[arg(value_name = "NAME", required = true)]
    names: Vec<TopicName>,
    /// Topic setting to change; can be repeated. An empty value (KEY=) restores dlog's default, and
    /// KEY=inherit the cluster's as of the topic's creation. Keys: retention.bytes, retention.ms
    /// (counted from when a record was appended), retention.discard, segment.bytes, segment.ms,
    /// max.batch.bytes, timestamp.type, cleanup.policy, kv.partitioner, protected, leader.racks,
    /// and all topic settings of Kafka
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    #[arg(required_unless_present_any = ["partitions", "replicas"])]
    config: Vec<(String, String)>,
    /// New number of partitions, which can only increase. Existing records don't move, so new
    /// records may go to a different partition than earlier records with the same key
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(PARTITIONS_PER_TOPIC_MAX)))]
    partitions: Option<u32>,
    /// New number of replicas of each partition, higher or lower. The topic stays in use while
    /// replicas are copied or removed
    #[arg(long, value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=i64::from(REPLICAS_PER_PARTITION_MAX)))]
    replicas: Option<u32>,
    /// Show what would change, without changing anything
    #[arg(long)]
    dry_run: bool,
    /// Don't ask before a change that deletes, hides or reorders records
    #[arg(long, short)]
    yes: bool,
    /// Wait until every partition has the new number of replicas, for at most --timeout (10m by
    /// default)
    #[arg(long, requires = "replicas")]
    wait: bool,
    #[command(flatten)]
    client: ClientArgs,
}

pub async fn alter(args: AlterArgs) -> anyhow::Result<Exit> {
    let config = settings(&args.config)?;
    let client = args.client.connect().await?;
    let queues = risks::KnownQueues::default();
    let mut resized = Vec::new();
    let exit = each(&args.names, async |name| {
        let name = name.as_str();
        let before = review(&client, &queues, name, &config, &args).await?;
        let admin = client.admin().only_topic(TopicId(before.id));
        if !config.is_empty() || args.replicas.is_some() {
            alter_one(&admin, &before, config.clone(), &args).await?;
            resized.push(name);
        }
        match args.partitions {
            Some(partitions) => add_partitions(&admin, name, partitions, args.dry_run).await,
            None => Ok(()),
        }
    });
    let exit = exit.await?;
    if let Some(count) = args.replicas
        && args.wait
        && !args.dry_run
        && !resized.is_empty()
    {
        replicas::wait_for(&client, &args.client, &resized, count).await?;
    }
    Ok(exit)
}

/// Gets the consent to all that a topic's changes put at risk, before any is made. Returns the topic
/// as it is.
async fn review(
    client: &Client,
    queues: &risks::KnownQueues,
    name: &str,
    config: &BTreeMap<String, String>,
    args: &AlterArgs,
) -> anyhow::Result<TopicDescription> {
    let cannot = || format!("can't alter topic {name}");
    let admin = client.admin();
    let before = admin.describe_topic(name).await;
    let before = similar::explain(&admin, name, before).await.with_context(cannot)?;
    let mut is_risky = false;
    let mut planned = Vec::new();
    // A change that the cluster refuses needs no warning, so its dry run comes first.
    if !config.is_empty() {
        let after = match args.replicas {
            Some(count) => admin
                .change_replicas(name, count, config.clone(), true)
                .await
                .map(|plan| plan.config),
            None => admin.alter_topic(name, config.clone(), true).await,
        };
        let after = after.with_context(cannot)?;
        is_risky |= risks::of_settings(client, queues, &before, config, &after, &[]).await;
        let [old, new] = [before.config.clone(), after].map(without_inheritance);
        planned = changes(&old, &new);
    }
    let present = before.partitions.len() as u32;
    if let Some(count) = args.partitions.filter(|count| *count > present) {
        if config.is_empty() {
            let added = admin.add_partitions(name, count, true).await;
            added.with_context(|| format!("can't give topic {name} {count} partitions"))?;
        }
        is_risky |= risks::of_added_partitions(client, queues, &before).await;
        planned.push(format!("partitions = {count} (it was {present})"));
    }
    if is_risky && !args.dry_run {
        confirm::consent(args.yes, &format!("Set {}?", planned.join(", "))).await?;
    }
    Ok(before)
}

async fn add_partitions(
    admin: &Admin,
    name: &str,
    partitions: u32,
    dry_run: bool,
) -> anyhow::Result<()> {
    let added = admin.add_partitions(name, partitions, dry_run).await;
    let added =
        added.with_context(|| format!("can't give topic {name} {partitions} partitions"))?;
    let before = added.before;
    if before == partitions {
        out::note(format!("topic {name} has {partitions} partitions already"));
    } else if dry_run {
        out::print(&show::topic::placement_text(&added.placements))?;
        out::note(format!(
            "nothing was changed; without --dry-run topic {name} would have these partitions too"
        ));
    } else {
        out::note(format!("altered topic {name}: {partitions} partitions (it had {before})"));
    }
    Ok(())
}

/// Changes the settings and the number of replicas in one step, since each limits the other.
async fn alter_one(
    admin: &Admin,
    before: &TopicDescription,
    config: BTreeMap<String, String>,
    args: &AlterArgs,
) -> anyhow::Result<()> {
    let name = before.name.as_str();
    let cannot = || format!("can't alter topic {name}");
    let dry_run = args.dry_run;
    let has_settings = !config.is_empty();
    let after = match args.replicas {
        Some(count) => {
            let plan =
                admin.change_replicas(name, count, config, dry_run).await.with_context(cannot)?;
            replicas::report(name, count, &plan, dry_run)?;
            plan.config
        }
        None => admin.alter_topic(name, config, dry_run).await.with_context(cannot)?,
    };
    if !has_settings {
        return Ok(());
    }
    let changes = changes(&before.config, &after);
    if dry_run {
        for change in &changes {
            out::line(change)?;
        }
        out::note(format!(
            "nothing was changed; without --dry-run {} of topic {name} would change",
            count(&changes)
        ));
    } else {
        for change in &changes {
            out::note(change);
        }
        out::note(format!("altered topic {name}: {} changed", count(&changes)));
    }
    Ok(())
}

/// The settings without those that only record which ones the topic has inherited.
pub(crate) fn without_inheritance(
    mut config: BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    config.retain(|key, _| !dlog_core::inherited::SETTINGS.contains(&key.as_str()));
    config
}

/// Describes each changed setting in a line.
pub(crate) fn changes(
    before: &BTreeMap<String, String>,
    after: &BTreeMap<String, String>,
) -> Vec<String> {
    // A setting without effect is listed only while it is set.
    let value = |settings: &BTreeMap<String, String>, key| {
        settings.get(key).cloned().unwrap_or_else(|| "default".into())
    };
    let keys = BTreeSet::from_iter(before.keys().chain(after.keys()));
    let changed = keys.into_iter().filter(|key| before.get(*key) != after.get(*key));
    changed
        .map(|key| format!("{key} = {} (it was {})", value(after, key), value(before, key)))
        .collect()
}

fn count(changes: &[String]) -> String {
    match changes.len() {
        1 => "1 setting".to_owned(),
        n => format!("{n} settings"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_differs_is_told() {
        let map = |pairs: &[(&str, &str)]| {
            pairs.iter().map(|(k, v)| (k.to_string(), v.to_string())).collect()
        };
        let before = map(&[("retention.ms", "unlimited"), ("segment.bytes", "1")]);
        let after = map(&[("retention.ms", "5"), ("segment.bytes", "1")]);
        let told = changes(&before, &after);
        assert_eq!(told, ["retention.ms = 5 (it was unlimited)"]);
        assert_eq!(
            (count(&told), count(&changes(&after, &after))),
            ("1 setting".to_owned(), "0 settings".to_owned())
        );
        let told = changes(&map(&[("flush.ms", "5")]), &map(&[("preallocate", "true")]));
        assert_eq!(told, ["flush.ms = default (it was 5)", "preallocate = true (it was default)"]);
    }
}
