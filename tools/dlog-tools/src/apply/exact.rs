//! `dlog apply --dry-run --exact`: what a cluster has and its file lacks.

use super::inventory::{self, Inventory};
use super::topics::{Config, takes_defaults};
use super::{Declared, queues, topics, users};
use anyhow::{Context, ensure};
use dlog_client::{Admin, Client};
use dlog_core::text::escape;
use dlog_format::users::User;

/// The defaults of the settings that a topic lists only if they are set.
const UNLISTED_DEFAULTS: [&str; 3] = ["false", "none", "producer"];
/// The settings that a file may also give by Kafka's name.
const KAFKA_NAMES: [(&str, &str); 2] =
    [("max.batch.bytes", "max.message.bytes"), ("timestamp.type", "message.timestamp.type")];
/// A new topic has this many replicas, if there are as many nodes.
const REPLICAS_DEFAULT: usize = 3;

/// One line for each object or setting.
pub async fn undeclared(client: &Client, declared: &Declared) -> anyhow::Result<Vec<String>> {
    let inventory = Inventory::read(client).await?;
    let unseen = inventory.unseen.join(", and ");
    ensure!(unseen.is_empty(), "--exact can't tell, since this login may not see {unseen}");
    let admin = client.admin();
    let nodes = admin.nodes().await.context("can't list the nodes")?.len();

    let mut lines = Vec::new();
    let mut add = |kind: &str, name: &str, lacking: Option<Vec<String>>| match lacking {
        None => lines.push(format!("{kind} {name}: not in the file")),
        Some(all) => {
            lines.extend(all.iter().map(|it| format!("{kind} {name}: not in the file: {it}")))
        }
    };
    for found in &inventory.topics {
        let lacking = match declared.topics.iter().find(|it| it.name.as_str() == found.name) {
            Some(topic) => Some(of_topic(&admin, found, topic, &inventory.defaults, nodes).await),
            None => None,
        };
        add("topic", &found.name, lacking);
    }
    for found in &inventory.queues {
        let name = &found.description.queue;
        let queue = declared.queues.iter().find(|it| it.name == *name);
        add("queue", name, queue.map(|queue| of_queue(found, queue)));
    }
    for found in &inventory.users {
        let user = declared.users.iter().find(|it| it.name == found.name);
        add("user", &found.name, user.map(|user| of_user(found, user)));
    }
    Ok(lines.iter().map(|line| escape(line).into_owned()).collect())
}

async fn of_topic(
    admin: &Admin,
    found: &inventory::Topic,
    declared: &topics::Topic,
    defaults: &Config,
    nodes: usize,
) -> Vec<String> {
    let inherits = takes_defaults(&found.name, &found.own);
    let default = |key: &str| if inherits { defaults.get(key) } else { None };
    let mut lacking = Vec::new();
    for (key, count, named, otherwise) in [
        ("partitions", found.partitions, declared.partitions, 1),
        ("replicas", found.replicas, declared.replicas, nodes.min(REPLICAS_DEFAULT)),
    ] {
        let new = default(key).cloned().unwrap_or_else(|| otherwise.to_string());
        if named.is_none() && count.to_string() != new {
            lacking.push(format!("{key} = {count}"));
        }
    }
    for (key, value) in found.own.iter().chain(&found.not_inherited) {
        let by_kafkas_name =
            |(own, kafkas): &(&str, &str)| own == key && declared.config.contains_key(*kafkas);
        if declared.config.contains_key(key) || KAFKA_NAMES.iter().any(by_kafkas_name) {
            continue;
        }
        let is_new = match default(key) {
            Some(new) => new == value,
            None => is_default_of_dlog(admin, &found.name, key, value).await,
        };
        if !is_new {
            lacking.push(format!("{key} = {value}"));
        }
    }
    lacking
}

/// Only the cluster knows dlog's defaults, and its dry run of a reset shows one. If it doesn't
/// tell, the value counts as different.
async fn is_default_of_dlog(admin: &Admin, topic: &str, key: &str, value: &str) -> bool {
    let reset = Config::from([(key.to_owned(), "default".to_owned())]);
    admin.alter_topic(topic, reset, true).await.is_ok_and(|config| match config.get(key) {
        Some(default) => default == value,
        None => UNLISTED_DEFAULTS.contains(&value),
    })
}

fn of_queue(found: &inventory::Queue, declared: &queues::Queue) -> Vec<String> {
    let mut lacking = Vec::new();
    for topic in &found.description.topics {
        if !declared.topics.iter().any(|named| named.as_str() == topic) {
            lacking.push(format!("topic {topic}"));
        }
    }
    for (key, setting, value) in &found.keys {
        if declared.settings.get(setting.name).is_none() {
            lacking.push(format!("{key} = {value}"));
        }
    }
    lacking.extend(found.others.iter().map(|(name, value)| format!("{name} = {value}")));
    lacking
}

/// The grants that the file lacks are a difference already.
fn of_user(found: &User, declared: &users::User) -> Vec<String> {
    let mut lacking = Vec::new();
    for (key, present, named) in
        [("produce", found.produce, declared.produce), ("consume", found.consume, declared.consume)]
    {
        if let (Some(bytes @ 1..), None) = (present, named) {
            lacking.push(format!("{key} = {bytes} B/s"));
        }
    }
    if found.allows_certificate && declared.certificate.is_none() {
        lacking.push("certificate = true".to_owned());
    }
    lacking
}
