//! `dlog cluster defaults`.

use crate::confirm;
use crate::topic::{setting, settings};
use anyhow::Context;
use dlog_core::text::escape;
use dlog_format::cli::args::{ClientArgs, Confirm, Output};
use dlog_format::exit::Exit;
use dlog_format::out;
use serde_json::json;
use std::collections::BTreeMap;

const OFFSETS_RETENTION: &str = "offsets.retention.minutes";
const EXPIRATIONS: [&str; 2] = [OFFSETS_RETENTION, "producer.id.expiration.ms"];
const REPLICATION: [&str; 2] = ["leader.racks", "replication.throttled.rate"];
/// A shorter retention is most likely a number that has lost its unit.
const SHORT_RETENTION_MS: u64 = 1000;

#[derive(clap::Args, Debug)]
pub struct DefaultsArgs {
    /// Default to change; can be repeated. Keys: partitions, replicas, the settings of `dlog topic
    /// create`, and Kafka's broker settings such as log.retention.hours. offsets.retention.minutes,
    /// producer.id.expiration.ms, leader.racks and replication.throttled.rate also apply to what
    /// exists. KEY= removes a default
    #[arg(long, value_name = "KEY=VALUE", value_parser = setting)]
    config: Vec<(String, String)>,
    /// Show the defaults after the change, without changing anything
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    confirm: Confirm,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

pub async fn run(args: DefaultsArgs) -> anyhow::Result<Exit> {
    let config = settings(&args.config)?;
    let admin = args.client.connect().await?.admin();
    let defaults = if config.is_empty() {
        admin.topic_defaults().await.context("can't read the defaults")?
    } else {
        let expirations =
            Vec::from_iter(EXPIRATIONS.into_iter().filter(|key| config.contains_key(*key)));
        let replication =
            Vec::from_iter(REPLICATION.into_iter().filter(|key| config.contains_key(*key)));
        let is_for_topics = config.len() > expirations.len() + replication.len();
        let cannot = "can't change the defaults";
        let before = admin.topic_defaults().await.context(cannot)?.config;
        let after = admin.alter_topic_defaults(config.clone(), true).await.context(cannot)?.config;
        if confirm::warn(risks(&before, &after)) {
            confirm::consent(args.confirm.yes || args.dry_run, "Change the defaults?").await?;
        }
        let changed = admin.alter_topic_defaults(config, args.dry_run).await.context(cannot)?;
        if args.dry_run {
            out::note(
                "nothing was changed; without --dry-run, new topics would get these defaults",
            );
        } else if is_for_topics {
            out::note(
                "changed the defaults of new topics; existing ones keep their settings (`dlog \
                 topic alter`)",
            );
        }
        for key in expirations {
            out::note(format!(
                "{key} applies to the whole cluster, and time that has already passed counts"
            ));
        }
        for key in replication {
            out::note(format!("{key} applies to the whole cluster, also to existing topics"));
        }
        changed
    };
    if args.output.is_json() {
        out::json(&json!({"config": defaults.config, "notes": defaults.notes}))?;
    } else if defaults.config.is_empty() {
        out::note(
            "no defaults are set: a new topic has one partition and up to three replicas, and \
             keeps all records",
        );
    } else {
        for (key, value) in &defaults.config {
            let note =
                defaults.notes.get(key).map(|note| format!("  ({note})")).unwrap_or_default();
            out::print(&format!("{key}={}{note}\n", escape(value)))?;
        }
    }
    Ok(Exit::Done)
}

/// The warnings for the changes that delete something.
fn risks(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> Vec<String> {
    let lowered = |key: &str| {
        let limit = |all: &BTreeMap<String, String>| all.get(key)?.parse::<u64>().ok();
        limit(after).filter(|new| limit(before).is_none_or(|old| *new < old))
    };
    let of_records = lowered("retention.ms").filter(|ms| *ms < SHORT_RETENTION_MS).map(|ms| {
        format!("warning: retention.ms={ms} is less than a second; seven days are retention.ms=7d")
    });
    let of_offsets = lowered(OFFSETS_RETENTION).map(|minutes| {
        format!("warning: the groups that have been idle for {minutes} minutes lose their offsets")
    });
    of_records.into_iter().chain(of_offsets).collect()
}
