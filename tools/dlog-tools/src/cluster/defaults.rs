//! `dlog cluster defaults`.

use crate::topic::{setting, settings};
use anyhow::Context;
use dlog_core::text::escape;
use dlog_format::cli::args::{ClientArgs, Output};
use dlog_format::exit::Exit;
use dlog_format::out;
use serde_json::json;

const EXPIRATIONS: [&str; 2] = ["offsets.retention.minutes", "producer.id.expiration.ms"];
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
        let changed = admin
            .alter_topic_defaults(config, args.dry_run)
            .await
            .context("can't change the defaults")?;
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
        let retention = changed.config.get("retention.ms").and_then(|ms| ms.parse::<u64>().ok());
        if let Some(ms) = retention.filter(|ms| is_for_topics && *ms < SHORT_RETENTION_MS) {
            out::note(format!(
                "warning: retention.ms={ms} is less than a second; seven days are retention.ms=7d"
            ));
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
