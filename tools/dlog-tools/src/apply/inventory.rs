//! [`Inventory`]: all topics, queues and users of a cluster, each with the settings in which it
//! differs from a new one.

use super::COMPARED_AT_ONCE;
use super::queues;
use super::topics::{Config, cluster_defaults, takes_defaults};
use anyhow::Context;
use dlog_client::queue::QueueDescription;
use dlog_client::v1::TopicSummary;
use dlog_client::{Admin, Client, ErrorCode};
use dlog_core::queue::settings::Setting;
use dlog_core::queue::{KIND, settings};
use dlog_core::{TopicName, copy, inherited};
use dlog_format::users::User;
use dlog_format::users::sees_all;
use futures_util::{StreamExt, TryStreamExt, stream};

/// The settings that a topic lists only if they are set, with dlog's defaults.
pub const UNLISTED_DEFAULTS: [(&str, &str); 2] =
    [("compression.type", "producer"), ("protected", "false")];

pub struct Inventory {
    pub topics: Vec<Topic>,
    pub queues: Vec<Queue>,
    pub users: Vec<User>,
    /// The cluster's defaults.
    pub defaults: Config,
    /// What the login may not see.
    pub unseen: Vec<&'static str>,
}

pub struct Topic {
    pub name: String,
    pub partitions: u32,
    pub replicas: u32,
    /// The settings that it has a value for, also those that it has inherited.
    pub own: Config,
    /// The values of dlog that it has, where a new topic would get others from the cluster.
    pub not_inherited: Config,
    pub is_mirror: bool,
}

pub struct Queue {
    pub description: QueueDescription,
    /// The keys of the file whose values a new queue doesn't have.
    pub keys: Vec<(&'static str, &'static Setting, String)>,
    /// Where it begins in a topic that it gains.
    pub from: Option<String>,
    /// The settings that have no key, and that a new queue doesn't have.
    pub others: Config,
}

impl Inventory {
    pub async fn read(client: &Client) -> anyhow::Result<Inventory> {
        let admin = &client.admin();
        let mut unseen = Vec::new();
        if !sees_all(client).await? {
            unseen.push("the topics and queues that it has no grant for");
        }
        let defaults = cluster_defaults(admin).await.context("can't read the defaults")?;
        if defaults.is_none() {
            unseen.push("the cluster's defaults");
        }
        let defaults = defaults.unwrap_or_default();

        let mut listed =
            admin.list_topics(Default::default()).await.context("can't list the topics")?.topics;
        listed.retain(|topic| TopicName::new(&topic.name).is_ok_and(|name| !name.is_reserved()));
        let topics = stream::iter(listed).map(|topic| Topic::read(admin, topic, &defaults));
        let topics = topics.buffered(COMPARED_AT_ONCE).try_collect().await?;

        let groups = admin.list_group_names(None).await.context("can't list the queues")?;
        let mut groups = dlog_jobs::without_bookkeeping(admin, groups).await;
        groups.retain(|group| group.kind == KIND);
        let queues = stream::iter(groups).map(|group| Queue::read(admin, group.group));
        let queues = queues.buffered(COMPARED_AT_ONCE).try_collect().await?;

        let users = match client.security().describe().await {
            Ok(access) => User::all(&access),
            // An open cluster has asked for no login so far.
            Err(error)
                if matches!(
                    error.code(),
                    ErrorCode::PermissionDenied | ErrorCode::Unauthenticated
                ) =>
            {
                if !client.security().who_am_i().await?.lacks_users {
                    unseen.push("the users");
                }
                Vec::new()
            }
            Err(error) => return Err(error).context("can't list the users"),
        };
        Ok(Inventory { topics, queues, users, defaults, unseen })
    }
}

impl Topic {
    async fn read(admin: &Admin, listed: TopicSummary, defaults: &Config) -> anyhow::Result<Topic> {
        let TopicSummary { name, partitions, replicas, .. } = listed;
        let described = admin.describe_topic(&name).await;
        let described = described.with_context(|| format!("can't describe topic {name}"))?;
        let is_mirror = copy::active_source(&described.config).is_some();
        let (mut not_inherited, mut own): (Config, Config) = described
            .config
            .into_iter()
            .partition(|(key, _)| described.config_defaults.contains(key));
        own.retain(|key, _| {
            !inherited::SETTINGS.contains(&key.as_str()) && !copy::SETTINGS.contains(&key.as_str())
        });
        for (key, value) in UNLISTED_DEFAULTS.into_iter().filter(|(key, _)| !own.contains_key(*key))
        {
            not_inherited.insert(key.to_owned(), value.to_owned());
        }
        not_inherited.retain(|key, value| {
            takes_defaults(&name, &own) && defaults.get(key).is_some_and(|new| new != value)
        });
        Ok(Topic { name, partitions, replicas, own, not_inherited, is_mirror })
    }
}

impl Queue {
    async fn read(admin: &Admin, name: String) -> anyhow::Result<Queue> {
        let cannot = || format!("can't describe queue {}", dlog_core::text::escape(&name));
        let description = admin.describe_queue(&name).await.with_context(cannot)?;
        let mut others = admin.queue_definition(&name).await.with_context(cannot)?.settings;

        let mut new = Config::new();
        for setting in &settings::TABLE {
            new.insert(setting.name.to_owned(), setting.first_value().to_owned());
        }
        // A new queue gets a limit of its own, so even 0 differs if somebody has set it.
        if others.contains_key(settings::DELAY_MAX) {
            new.remove(settings::DELAY_MAX);
        }
        others.remove(settings::DELAY_MAX_DEFAULT);
        // A pause is a state, which no file declares.
        others.remove(settings::PAUSED);
        let present = queues::declared_by(&description);
        let mut keys = Vec::new();
        for (key, setting) in queues::declarable() {
            others.remove(setting.name);
            let value = present.0.get(setting.name).filter(|it| Some(*it) != new.get(setting.name));
            keys.extend(value.map(|value| (key, setting, queues::shown(setting, value))));
        }
        let from = others.remove(settings::FROM).unwrap_or_else(|| "latest".to_owned());
        let from = (from != new[settings::FROM]).then_some(from);
        others.retain(|name, value| {
            Setting::named(name).is_none_or(|setting| setting.ignored.is_none())
                && new.get(name).is_none_or(|new| !new.eq_ignore_ascii_case(value))
        });
        Ok(Queue { description, keys, from, others })
    }
}
