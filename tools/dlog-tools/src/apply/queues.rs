//! The queues of `dlog apply`.

use super::difference::{Difference, setting};
use super::file::Entry;
use super::queue_check::{self, Changing};
use crate::{confirm, queue, queue_losses};
use anyhow::Context;
use dlog_client::queue::{QueueDescription, QueueSettings};
use dlog_client::{Client, Error, ErrorCode, Isolation};
use dlog_core::TopicName;
use dlog_core::queue::settings as names;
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

    pub async fn compare(
        &self,
        client: &Client,
        changing: Changing<'_>,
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
        for (index, (key, _, value)) in texts(&self.settings).into_iter().enumerate() {
            let before = before.as_ref().and_then(|all| all[index].2.as_deref());
            if let Some(value) = value.filter(|value| Some(value.as_str()) != before) {
                details.push(setting(key, &value, before));
            }
        }
        let exists = found.is_some();
        let checked = queue_check::check(client, self, exists, !details.is_empty(), changing);
        checked.await.with_context(cannot)?;
        let lowered =
            found.and_then(|it| queue_losses::warning_of_lower_limit(&it, &self.settings));
        let mut needs_yes = confirm::warn(lowered);
        for topic in &added {
            if dlog_jobs::compacts(&changing.config_after(&admin, &topic.parse()?).await?) {
                needs_yes |=
                    confirm::warn([queue_losses::warning_of_replaced_jobs(&self.name, topic)]);
            }
        }
        Ok(Difference { object, details, needs_yes, change: Change { queue: self, exists, added } })
    }
}

pub fn settings_of(queue: &QueueDescription) -> QueueSettings {
    let mut settings = QueueSettings::default();
    settings.lock = Some(queue.lock);
    settings.deliveries = Some(queue.deliveries);
    settings.max_locked = Some(queue.max_locked);
    settings.retry_delay = Some(queue.retry_delay);
    settings.dead_letter = Some(queue.dead_letter.clone().unwrap_or_default());
    settings.remembers_dead = Some(queue.remembers_dead);
    settings.isolation = Some(queue.isolation);
    settings.ordered = Some(queue.is_ordered);
    settings.delay_max = (!queue.has_default_limit).then_some(queue.delay_max);
    settings
}

/// Each setting's key in the file, its name in the cluster, and its value, as exactly as the
/// cluster stores it.
pub fn texts(settings: &QueueSettings) -> [(&'static str, &'static str, Option<String>); 9] {
    let duration = |time: Duration| match time.subsec_millis() {
        0 => format!("{}s", time.as_secs()),
        _ => format!("{}ms", time.as_millis()),
    };
    let isolation = |isolation| {
        if isolation == Isolation::Committed { "committed" } else { "uncommitted" }.to_owned()
    };
    [
        ("lock", names::LOCK, settings.lock.map(duration)),
        ("deliveries", names::DELIVERIES, settings.deliveries.map(|count| count.to_string())),
        ("max_locked", names::MAX_LOCKED, settings.max_locked.map(|count| count.to_string())),
        ("retry_delay", names::RETRY_DELAY, settings.retry_delay.map(duration)),
        (
            "dead_letter",
            names::DEAD_LETTER,
            settings.dead_letter.as_ref().map(|topic| format!("{topic:?}")),
        ),
        ("remember_dead", names::REMEMBERS, settings.remembers_dead.map(|is_on| is_on.to_string())),
        ("isolation", names::ISOLATION, settings.isolation.map(isolation)),
        ("ordered", names::ORDERED, settings.ordered.map(|is_on| is_on.to_string())),
        ("delay_max", names::DELAY_MAX, settings.delay_max.map(duration)),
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
        queue::note_retention(&admin, settings.dead_letter.as_deref().unwrap_or_default()).await;
        queue_losses::warn_of_delays(&admin, name).await;
        Ok(())
    }
}
