//! Checks a declared queue before anything is changed. The cluster's dry run sees the topics as
//! they are, so what depends on the file's topics is checked here, by the node's own rules.

use super::queues::Queue;
use super::topics::{Config, Topic};
use anyhow::{anyhow, ensure};
use dlog_client::v1::{ConfigureQueueRequest, QueueMode};
use dlog_client::{Admin, Client, Error, ErrorCode};
use dlog_core::queue::rules::{TopicFacts, check_definition};
use dlog_core::queue::{Settings, settings};
use dlog_core::{TopicName, copy};
use dlog_format::queue_losses::age_limit_ms;
use dlog_format::users::sees_all;
use std::collections::BTreeSet;

/// The declared topics that the file creates or alters.
#[derive(Clone, Copy)]
pub struct Changing<'a>(pub &'a [&'a Topic]);

impl Changing<'_> {
    fn has(self, name: &str) -> bool {
        self.0.iter().any(|topic| topic.name.as_str() == name)
    }

    pub async fn config_after(self, admin: &Admin, name: &TopicName) -> Result<Config, Error> {
        match self.0.iter().find(|topic| topic.name == *name) {
            Some(topic) => topic.config_after(admin).await,
            None => Ok(admin.describe_topic(name.as_str()).await?.config),
        }
    }
}

fn facts<'a>(name: &'a TopicName, config: &Config) -> TopicFacts<'a> {
    TopicFacts {
        name,
        is_compacted: dlog_jobs::compacts(config),
        is_mirror: copy::active_source(config).is_some(),
        age_limit_ms: age_limit_ms(config),
    }
}

/// A queue that `differs` from its declaration is checked whole. Any other is checked only against
/// the topics that change, so that the cluster as it is always passes.
pub async fn check(
    client: &Client,
    queue: &Queue,
    exists: bool,
    differs: bool,
    changing: Changing<'_>,
) -> anyhow::Result<()> {
    let admin = &client.admin();
    let mut own =
        Config::from_iter(settings::safe().map(|(name, value)| (name.into(), value.into())));
    let mut present = BTreeSet::new();
    if exists {
        let definition = admin.queue_definition(&queue.name).await?;
        own = definition.settings;
        present.extend(definition.topics);
    }
    let declared = queue.settings.0.clone();
    own.extend(declared.clone());
    let after = Settings::parse(&own).map_err(|why| anyhow!(why))?;
    let named = BTreeSet::from_iter(queue.topics.iter().map(TopicName::to_string));
    let topics = &present | &named;
    check_definition(&after, &topics).map_err(|why| anyhow!(why))?;

    for name in topics.iter().filter(|name| differs || changing.has(name)) {
        let name: TopicName = name.parse()?;
        ensure!(!name.is_reserved(), "{name} holds no jobs");
        if changing.has(name.as_str()) && after.chosen_limit().is_zero() {
            continue;
        }
        let config = match changing.config_after(admin, &name).await {
            // A deleted topic has no jobs.
            Err(error)
                if error.code() == ErrorCode::UnknownTopic && present.contains(name.as_str()) =>
            {
                continue;
            }
            config => config?,
        };
        facts(&name, &config).check_retention(after.chosen_limit()).map_err(|why| anyhow!(why))?;
    }
    if let Some(name) = &after.dead_letter
        && declared.contains_key(settings::DEAD_LETTER)
        && (differs || changing.has(name.as_str()))
    {
        let config = changing.config_after(admin, name).await?;
        facts(name, &config).check_dead_letters().map_err(|why| anyhow!(why))?;
    }
    // A cluster's first group request creates its coordinators, which a dry run must not do.
    if !differs || (!exists && is_without_groups(client).await?) {
        return Ok(());
    }

    // The cluster checks the rest, such as the permissions and its feature level.
    let mut settings = declared;
    if after.dead_letter.as_ref().is_some_and(|name| changing.has(name.as_str())) {
        settings.remove(settings::DEAD_LETTER);
        settings.remove(settings::REMEMBERS);
    }
    let mut added = Vec::from_iter(named.difference(&present).cloned());
    if !after.chosen_limit().is_zero() && topics.iter().any(|name| changing.has(name)) {
        // With the present retention, the cluster would refuse the limit.
        settings.remove(settings::DELAY_MAX);
        added.clear();
    }
    added.retain(|name| !changing.has(name));
    let request = ConfigureQueueRequest {
        queue: queue.name.clone(),
        mode: if exists { QueueMode::Alter } else { QueueMode::Create }.into(),
        topics: added,
        settings,
        dry_run: true,
        ..ConfigureQueueRequest::default()
    };
    admin.configure_queue(request).await?;
    Ok(())
}

async fn is_without_groups(client: &Client) -> anyhow::Result<bool> {
    Ok(sees_all(client).await? && client.admin().list_group_names(None).await?.is_empty())
}
