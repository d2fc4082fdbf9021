//! The queues of `dlog apply`.

use super::difference::{Difference, setting};
use super::file::Entry;
use super::topics::Topic;
use crate::{queue, queue_losses};
use anyhow::{Context, bail};
use dlog_client::queue::{QueueDescription, QueueSettings};
use dlog_client::{Client, Error, ErrorCode, Isolation};
use dlog_core::TopicName;
use dlog_core::text::{self, escape};
use dlog_format::records::range::From;
use dlog_format::{out, units};
use std::collections::BTreeSet;
use std::time::Duration;

const KEYS: &[&str] = &[
    "topics",
    "from",
    "lock",
    "deliveries",
    "max_locked",
    "retry_delay",
    "dead_letter",
    "remember_dead",
    "isolation",
    "ordered",
    "delay_max",
];

#[derive(Debug)]
pub struct Queue {
    pub name: String,
    pub topics: BTreeSet<TopicName>,
    /// Its `from` counts only for topics that the queue gains.
    pub settings: QueueSettings,
    from: String,
    place: String,
}

pub struct Change<'a> {
    queue: &'a Queue,
    exists: bool,
    added: Vec<&'a str>,
}

impl Queue {
    pub fn parse(entry: &Entry<'_>) -> anyhow::Result<Queue> {
        let fields = entry.fields(KEYS)?;
        let count =
            |text: &str| text.parse().map_err(|_| format!("{text:?} is not a whole number"));
        let mut settings = QueueSettings::default();
        settings.lock = fields.value("lock", units::duration)?;
        settings.deliveries = fields.value("deliveries", count)?;
        settings.max_locked = fields.value("max_locked", count)?;
        settings.retry_delay = fields.value("retry_delay", units::duration)?;
        settings.dead_letter = fields.text("dead_letter")?.map(|topic| topic.trim().to_owned());
        settings.remembers_dead = fields.value("remember_dead", units::switch)?;
        settings.isolation = fields.value("isolation", queue::isolation)?;
        settings.ordered = fields.value("ordered", units::switch)?;
        settings.delay_max = fields.value("delay_max", units::duration)?;
        settings.from = Some(fields.value("from", queue::from)?.unwrap_or(From::Earliest).start());
        settings.check().map_err(|error| entry.error(&error.detail().message))?;
        let topics = BTreeSet::from_iter(fields.list("topics", str::parse::<TopicName>)?);
        if topics.is_empty() {
            return Err(entry
                .error(format!("queue {} needs topics, like topics = [\"orders\"]", entry.key)));
        }
        dlog_core::queue::check_topics(topics.len()).map_err(|why| entry.error(why))?;
        Ok(Queue {
            name: queue::name(&entry.key).map_err(|why| entry.error(why))?,
            topics,
            settings,
            from: fields.text("from")?.unwrap_or_else(|| "earliest".to_owned()),
            place: entry.place(),
        })
    }

    /// The `declared` topics will exist when the change is made.
    pub async fn compare(
        &self,
        client: &Client,
        declared: &[Topic],
    ) -> anyhow::Result<Difference<Change<'_>>> {
        let admin = client.admin();
        let object = format!("queue {}", escape(&self.name));
        let cannot = || format!("{}: can't apply {object}", self.place);
        let found = match admin.describe_queue(&self.name).await {
            Ok(found) => Some(found),
            // A group of this name is an error, because its consumers would be locked out of a
            // queue.
            Err(error) if error.code() == ErrorCode::UnknownGroup => None,
            Err(error) => return Err(error).with_context(cannot),
        };
        let present = found.as_ref().map_or(&[][..], |found| &found.topics);
        let named = Vec::from_iter(self.topics.iter().map(TopicName::as_str));
        let added = Vec::from_iter(
            named.iter().copied().filter(|topic| !present.iter().any(|own| own == topic)),
        );
        let dead_letter = self.settings.dead_letter.as_deref().filter(|topic| !topic.is_empty());
        let kept = self
            .settings
            .dead_letter
            .as_ref()
            .or(found.as_ref().and_then(|found| found.dead_letter.as_ref()));
        if let Some(topic) =
            kept.filter(|topic| named.contains(&topic.as_str()) || present.contains(topic))
        {
            bail!(
                "{}: {topic} can't be both a topic of the queue and its dead-letter topic",
                cannot()
            );
        }
        for topic in added.iter().copied().chain(dead_letter) {
            if !declared.iter().any(|declared| declared.name.as_str() == topic) {
                admin.topic_id(topic).await.with_context(cannot)?;
            }
        }
        self.check_delays(client, found.as_ref(), declared).await.with_context(cannot)?;
        for topic in present.iter().filter(|topic| !named.contains(&topic.as_str())) {
            let delete =
                text::command("dlog queue delete", &[&self.name], &text::flag("--topic", topic));
            out::note(format!(
                "{object} keeps topic {topic}, which the file doesn't name; `{delete}` takes it out"
            ));
        }

        let mut details = Vec::from_iter(found.is_none().then(|| "create".to_owned()));
        details.extend(added.iter().map(|topic| format!("add topic {topic}, from {}", self.from)));
        let before = found.as_ref().map(|found| texts(&settings_of(found)));
        for (index, (key, value)) in texts(&self.settings).into_iter().enumerate() {
            let before = before.as_ref().and_then(|all| all[index].1.as_deref());
            if let Some(value) = value.filter(|value| Some(value.as_str()) != before) {
                details.push(setting(key, &value, before));
            }
        }
        let change = Change { queue: self, exists: found.is_some(), added };
        Ok(Difference { object, details, needs_yes: false, change })
    }

    /// The cluster can't check this beforehand, since the topics may not have their settings yet.
    async fn check_delays(
        &self,
        client: &Client,
        found: Option<&QueueDescription>,
        declared: &[Topic],
    ) -> anyhow::Result<()> {
        let mut after = QueueSettings::default();
        after.ordered = self.settings.ordered.or(found.map(|found| found.is_ordered));
        after.delay_max = self.settings.delay_max.or(found.map(|found| found.delay_max));
        after.check()?;
        let delay_max = after.delay_max.unwrap_or_default();
        if let Some(found) = found {
            queue_losses::warn_of_lower_limit(found, delay_max);
        }
        if delay_max.is_zero() {
            return Ok(());
        }
        let present = found.into_iter().flat_map(|found| &found.topics).map(String::as_str);
        for name in BTreeSet::from_iter(self.topics.iter().map(TopicName::as_str).chain(present)) {
            let config = match declared.iter().find(|topic| topic.name.as_str() == name) {
                Some(topic) => topic.config_after(&client.admin()).await,
                None => client.admin().describe_topic(name).await.map(|topic| topic.config),
            };
            // A deleted topic has no jobs, and a declared one reports its own errors.
            if config.is_ok_and(|config| queue_losses::is_retention_short(delay_max, &config)) {
                let least = 2 * delay_max.as_millis();
                bail!(
                    "topic {name} could delete jobs while they wait; it needs retention.ms = \
                     {least} or more"
                );
            }
        }
        Ok(())
    }
}

fn settings_of(queue: &QueueDescription) -> QueueSettings {
    let mut settings = QueueSettings::default();
    settings.lock = Some(queue.lock);
    settings.deliveries = Some(queue.deliveries);
    settings.max_locked = Some(queue.max_locked);
    settings.retry_delay = Some(queue.retry_delay);
    settings.dead_letter = Some(queue.dead_letter.clone().unwrap_or_default());
    settings.remembers_dead = Some(queue.remembers_dead);
    settings.isolation = Some(queue.isolation);
    settings.ordered = Some(queue.is_ordered);
    settings.delay_max = Some(queue.delay_max);
    settings
}

/// The settings by their keys, as exactly as the cluster stores them.
fn texts(settings: &QueueSettings) -> [(&'static str, Option<String>); 9] {
    let duration = |time: Duration| match time.subsec_millis() {
        0 => format!("{}s", time.as_secs()),
        _ => format!("{}ms", time.as_millis()),
    };
    let isolation = |isolation| {
        if isolation == Isolation::Committed { "committed" } else { "uncommitted" }.to_owned()
    };
    [
        ("lock", settings.lock.map(duration)),
        ("deliveries", settings.deliveries.map(|count| count.to_string())),
        ("max_locked", settings.max_locked.map(|count| count.to_string())),
        ("retry_delay", settings.retry_delay.map(duration)),
        ("dead_letter", settings.dead_letter.as_ref().map(|topic| format!("{topic:?}"))),
        ("remember_dead", settings.remembers_dead.map(|is_on| is_on.to_string())),
        ("isolation", settings.isolation.map(isolation)),
        ("ordered", settings.ordered.map(|is_on| is_on.to_string())),
        ("delay_max", settings.delay_max.map(duration)),
    ]
}

impl Change<'_> {
    pub async fn apply(&self, client: &Client) -> Result<(), Error> {
        let admin = client.admin();
        let name = &self.queue.name;
        let mut settings = self.queue.settings.clone();
        if self.added.is_empty() {
            settings.from = None;
        }
        if self.exists {
            admin.alter_queue(name, &self.added, &settings).await?;
        } else {
            admin.create_queue(name, &self.added, &settings).await?;
        }
        queue::warn_of_topics(&admin, name, &self.added, settings.dead_letter.as_deref()).await;
        queue_losses::warn_of_delays(&admin, name).await;
        Ok(())
    }
}
