//! The queues of `dlog apply`.

use super::difference::{Difference, setting};
use super::file::Entry;
use super::queue_check::{self, Changing};
use crate::{confirm, queue};
use anyhow::Context;
use dlog_client::queue::QueueDescription;
use dlog_client::v1::QueueMode;
use dlog_client::{Client, Error, ErrorCode};
use dlog_core::TopicName;
use dlog_core::queue::settings::{DEAD_LETTER, DELAY_MAX, FROM, PAUSED, Setting, Values};
use dlog_core::text::{self, escape};
use dlog_format::out;
use dlog_format::queue_losses;
use dlog_format::queue_settings::{self, StoredSettings};
use dlog_format::records::range::From;
use std::collections::BTreeSet;
use std::sync::LazyLock;

static KEYS: LazyLock<Vec<&str>> = LazyLock::new(|| {
    ["topics", "from"].into_iter().chain(declarable().map(|(key, _)| key)).collect()
});

/// The settings that a file can have, with their keys. A pause is a state, which no file declares.
pub fn declarable() -> impl Iterator<Item = (&'static str, &'static Setting)> {
    queue_settings::keyed().filter(|(_, setting)| setting.name != PAUSED)
}

#[derive(Debug)]
pub struct Queue {
    pub name: String,
    pub topics: BTreeSet<TopicName>,
    /// Its `from` counts only for topics that the queue gains.
    pub settings: StoredSettings,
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
        let fields = entry.fields(&KEYS)?;
        let mut settings = StoredSettings::default();
        for (key, setting) in declarable() {
            if let Some(text) = fields.value(key, |text| queue_settings::parse(setting, text))? {
                settings.set(setting.name, text);
            }
        }
        settings.begin_at(fields.value("from", queue::from)?.unwrap_or(From::Earliest));
        settings.check().map_err(|why| entry.error(why))?;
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
        let before = found.as_ref().map(declared_by).unwrap_or_default();
        for (key, one) in declarable() {
            let before = before.get(one.name);
            if let Some(value) = self.settings.get(one.name).filter(|it| Some(*it) != before) {
                let before = before.map(|before| shown(one, before));
                details.push(setting(key, &shown(one, value), before.as_deref()));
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

/// The settings that a file would declare for this queue.
pub fn declared_by(queue: &QueueDescription) -> StoredSettings {
    let mut settings = StoredSettings::in_effect(queue);
    if queue.has_default_limit {
        settings.0.remove(DELAY_MAX);
    }
    settings
}

/// A value as a line of the plan has it. A topic has quotes, since its name may be empty.
pub fn shown(setting: &Setting, stored: &str) -> String {
    match setting.values {
        Values::Topic => format!("{stored:?}"),
        _ => queue_settings::show(setting, stored),
    }
}

impl Change<'_> {
    pub async fn apply(&self, client: &Client) -> Result<(), Error> {
        let admin = client.admin();
        let name = &self.queue.name;
        let mut settings = self.queue.settings.clone();
        if self.added.is_empty() {
            settings.0.remove(FROM);
        }
        let mode = if self.exists { QueueMode::Alter } else { QueueMode::Create };
        admin.change_queue(mode, name, &self.added, settings.0.clone()).await?;
        queue::note_retention(&admin, settings.get(DEAD_LETTER).unwrap_or_default()).await;
        queue_losses::warn_of_delays(&admin, name).await;
        Ok(())
    }
}
