//! The topics of `dlog apply`. Only the cluster knows the settings' names and spellings, so its dry
//! runs say what would change.

use super::difference::{Difference, setting};
use super::file::{Entry, number};
use crate::topic::replicas::risk;
use crate::topic::{alter, risks, tables};
use anyhow::Context;
use dlog_client::v1::{TopicDescription, TopicSummary};
use dlog_client::{Admin, Client, Error, ErrorCode, NewTopic, TopicId};
use dlog_core::error::ErrorReason;
use dlog_core::limits::{PARTITIONS_PER_TOPIC_MAX, REPLICAS_PER_PARTITION_MAX};
use dlog_core::table::PARTITIONER;
use dlog_core::{TopicName, inherited};
use dlog_format::{out, units};
use std::collections::BTreeMap;

pub type Config = BTreeMap<String, String>;

/// The values that restore dlog's default. A creation takes none of them.
const RESETS: [&str; 2] = ["", "default"];

#[derive(Debug)]
pub struct Topic {
    pub name: TopicName,
    pub partitions: Option<u32>,
    pub replicas: Option<u32>,
    pub config: Config,
    place: String,
    /// The place of each setting.
    places: BTreeMap<String, String>,
}

pub enum Change<'a> {
    Create(&'a Topic),
    /// It has only what differs. The id keeps it from a new topic of that name.
    Alter {
        topic: &'a Topic,
        id: TopicId,
        has_settings: bool,
        replicas: Option<u32>,
        partitions: Option<u32>,
    },
}

impl Topic {
    pub fn parse(entry: &Entry<'_>) -> anyhow::Result<Topic> {
        let fields = entry.fields(&["partitions", "replicas", "config"])?;
        let mut config = Config::new();
        let mut places = BTreeMap::new();
        for setting in fields.table("config")?.into_iter().flat_map(Entry::flattened) {
            let items =
                setting.items().iter().map(Entry::text).collect::<anyhow::Result<Vec<_>>>()?;
            // As text, it would restore the default.
            if items.is_empty() {
                return Err(setting
                    .error(format!("{} is an empty list; write none, or default", setting.key)));
            }
            if config
                .insert(setting.key.clone(), units::setting(&setting.key, &items.join(",")))
                .is_some()
            {
                return Err(setting.error(format!("{} is given twice", setting.key)));
            }
            places.insert(setting.key.clone(), setting.place());
        }
        Ok(Topic {
            name: entry.key.parse().map_err(|why| entry.error(why))?,
            partitions: fields.value("partitions", number(1..=PARTITIONS_PER_TOPIC_MAX))?,
            replicas: fields.value("replicas", number(1..=REPLICAS_PER_PARTITION_MAX))?,
            config,
            place: entry.place(),
            places,
        })
    }

    /// The file sets the longest delay of the `delaying` queues, so they check the retention
    /// themselves.
    pub async fn compare(
        &self,
        client: &Client,
        queues: &risks::KnownQueues,
        listed: &BTreeMap<u64, &TopicSummary>,
        delaying: &[&str],
    ) -> anyhow::Result<Difference<Change<'_>>> {
        let admin = client.admin();
        let found = match admin.describe_topic(self.name.as_str()).await {
            Ok(found) => Some(found),
            Err(error) if error.code() == ErrorCode::UnknownTopic => None,
            Err(error) => {
                return Err(error).with_context(|| format!("can't describe topic {}", self.name));
            }
        };
        let compared = match &found {
            Some(found) => self.alteration(client, found, queues, listed, delaying).await,
            None => self.creation(&admin).await,
        };
        let Err(error) = compared else { return Ok(compared?) };
        let mut place = &self.place;
        if error.detail().reason == Some(ErrorReason::InvalidSetting) {
            place = self.place_of_refused(&admin, found.is_some()).await;
        }
        Err(error).with_context(|| format!("{place}: can't apply topic {}", self.name))
    }

    /// The settings that it will have. For a new topic, it leaves out the defaults of dlog.
    pub async fn config_after(&self, admin: &Admin) -> Result<Config, Error> {
        let name = self.name.as_str();
        let described = match admin.describe_topic(name).await {
            Err(error) if error.code() == ErrorCode::UnknownTopic => {
                let defaults = cluster_defaults(admin).await?;
                if defaults.is_none() {
                    out::note(format!(
                        "warning: this login may not see the cluster's defaults, so queues are \
                         checked as if topic {name} got none"
                    ));
                }
                return Ok(self.config_of_new(defaults.unwrap_or_default()));
            }
            described => described?,
        };
        if self.config.is_empty() {
            Ok(described.config)
        } else {
            admin.alter_topic(name, self.config.clone(), true).await
        }
    }

    fn config_of_new(&self, defaults: Config) -> Config {
        let mut config = defaults;
        if !takes_defaults(self.name.as_str(), &self.config) {
            config.clear();
        }
        // A default that contradicts the topic is left out, as compaction does tiering.
        if self.config.get("remote.storage.enable").is_some_and(|is_on| is_on == "true") {
            config.remove("cleanup.policy");
        }
        for (key, value) in &self.config {
            if RESETS.contains(&value.as_str()) {
                config.remove(key);
            } else if value != inherited::INHERIT {
                config.insert(key.clone(), value.clone());
            }
        }
        config
    }

    /// The cluster's error has no field for the setting, so each is tried by itself.
    async fn place_of_refused(&self, admin: &Admin, exists: bool) -> &String {
        for (key, value) in &self.config {
            let config = Config::from([(key.clone(), value.clone())]);
            let is_refused = if exists {
                admin.alter_topic(self.name.as_str(), config, true).await.is_err()
            } else {
                admin.create_topic(self.new_topic(config, true)).await.is_err()
            };
            if is_refused {
                return &self.places[key];
            }
        }
        &self.place
    }

    fn new_topic(&self, mut config: Config, dry_run: bool) -> NewTopic {
        config.retain(|_, value| !RESETS.contains(&value.as_str()) && value != inherited::INHERIT);
        NewTopic {
            name: self.name.to_string(),
            partitions: self.partitions.unwrap_or(0),
            replicas: self.replicas.unwrap_or(0),
            config,
            if_not_exists: false,
            dry_run,
        }
    }

    async fn creation(&self, admin: &Admin) -> Result<Difference<Change<'_>>, Error> {
        let placements =
            admin.create_topic(self.new_topic(self.config.clone(), true)).await?.placements;
        tables::warn_of_retention(self.name.as_str(), &self.config, &self.config);
        let replicas = placements.first().map_or(0, |placement| placement.nodes.len());
        let mut details =
            vec![format!("create with partitions = {}, replicas = {replicas}", placements.len())];
        details.extend(self.config.iter().map(|(key, value)| setting(key, value, None)));
        Ok(self.difference(details, false, Change::Create(self)))
    }

    async fn alteration(
        &self,
        client: &Client,
        found: &TopicDescription,
        queues: &risks::KnownQueues,
        listed: &BTreeMap<u64, &TopicSummary>,
        delaying: &[&str],
    ) -> Result<Difference<Change<'_>>, Error> {
        let name = self.name.as_str();
        let id = TopicId(found.id);
        let admin = client.admin().only_topic(id);
        let mut details = Vec::new();
        let mut after = found.config.clone();
        let mut replicas = None;
        // The description has the present replicas, which differ from the intended number during a
        // move.
        let intended = listed.get(&found.id).map(|topic| topic.replicas);
        if let Some(count) = self.replicas.filter(|count| Some(*count) != intended) {
            let plan = admin.change_replicas(name, count, self.config.clone(), true).await?;
            if plan.before != count {
                details.push(setting(
                    "replicas",
                    &count.to_string(),
                    Some(&plan.before.to_string()),
                ));
                replicas = Some(count);
            }
            if let Some(risk) = risk(count)
                && count < plan.before
            {
                out::note(format!("warning: topic {name} loses replicas: {risk}"));
            }
            after = plan.config;
        } else if !self.config.is_empty() {
            after = admin.alter_topic(name, self.config.clone(), true).await?;
        }

        let [before, after] =
            [found.config.clone(), after].map(alter::without_inheritance).map(with_unlisted);
        let settings = alter::changes(&before, &after);
        let has_settings = !settings.is_empty();
        details.extend(settings);
        let deletes = has_settings
            && risks::of_settings(
                client,
                queues,
                found,
                &changed(&before, &after),
                &after,
                delaying,
            )
            .await;

        let present = found.partitions.len() as u32;
        let partitions = self.partitions.filter(|count| *count != present);
        if let Some(count) = partitions {
            admin.add_partitions(name, count, true).await?;
            details.push(setting("partitions", &count.to_string(), Some(&present.to_string())));
            risks::of_added_partitions(client, queues, found).await;
        }
        let change = Change::Alter { topic: self, id, has_settings, replicas, partitions };
        Ok(self.difference(details, deletes || partitions.is_some(), change))
    }

    fn difference<'a>(
        &self,
        details: Vec<String>,
        needs_yes: bool,
        change: Change<'a>,
    ) -> Difference<Change<'a>> {
        Difference { object: format!("topic {}", self.name), details, needs_yes, change }
    }
}

/// The defaults of `dlog cluster defaults`. `None` if the login may not see them.
pub async fn cluster_defaults(admin: &Admin) -> Result<Option<Config>, Error> {
    match admin.topic_defaults().await {
        Err(error) if error.code() == ErrorCode::PermissionDenied => Ok(None),
        defaults => Ok(Some(defaults?.config)),
    }
}

/// Tables and the schemas' topic must keep their records, so they take none of the defaults.
pub fn takes_defaults(name: &str, own: &Config) -> bool {
    name != "_schemas" && own.get(PARTITIONER).is_none_or(|partitioner| partitioner == "none")
}

/// A value that is dlog's default is right, whether the topic has set it or not.
fn with_unlisted(mut config: Config) -> Config {
    for (key, value) in super::inventory::UNLISTED_DEFAULTS {
        config.entry(key.to_owned()).or_insert_with(|| value.to_owned());
    }
    config
}

/// The settings that turn `before` into `after`.
fn changed(before: &Config, after: &Config) -> Config {
    let keys = before.keys().chain(after.keys()).filter(|key| before.get(*key) != after.get(*key));
    keys.map(|key| (key.clone(), after.get(key).cloned().unwrap_or_default())).collect()
}

impl<'a> Change<'a> {
    pub fn topic(&self) -> &'a Topic {
        match self {
            Change::Create(topic) | Change::Alter { topic, .. } => topic,
        }
    }

    pub async fn apply(&self, client: &Client) -> Result<(), Error> {
        match *self {
            Change::Create(topic) => {
                let created = client
                    .admin()
                    .create_topic(topic.new_topic(topic.config.clone(), false))
                    .await?;
                // The topic has the cluster's defaults for these, where the file asks for dlog's.
                if topic.config.values().any(|value| RESETS.contains(&value.as_str())) {
                    let admin = client.admin().only_topic(TopicId(created.topic_id));
                    admin.alter_topic(topic.name.as_str(), topic.config.clone(), false).await?;
                }
            }
            Change::Alter { topic, id, has_settings, replicas, partitions } => {
                let admin = client.admin().only_topic(id);
                let name = topic.name.as_str();
                let config = if has_settings { topic.config.clone() } else { Config::new() };
                if let Some(count) = replicas {
                    admin.change_replicas(name, count, config, false).await?;
                } else if has_settings {
                    admin.alter_topic(name, config, false).await?;
                }
                if let Some(count) = partitions {
                    admin.add_partitions(name, count, false).await?;
                }
            }
        }
        Ok(())
    }
}
