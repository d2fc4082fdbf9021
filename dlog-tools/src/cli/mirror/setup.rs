//! [`Setup`]: makes dlog's topics follow the source's in their partitions, settings and log starts.

use super::args::RunArgs;
use super::retries::is_permanent;
use super::survey::{Offsets, State, Survey, Topic};
use super::{Mirror, together};
use crate::format::base64::kafka_id;
use crate::format::exit::ExitError;
use crate::kafka::Setting;
use anyhow::{Context, ensure};
use dlog_client::{ErrorCode, NewTopic, Offset};
use dlog_core::copy::{PROMOTED, SOURCE};
use std::cell::RefCell;
use std::collections::BTreeMap;

type Config = BTreeMap<String, String>;

/// The settings that decide which records are kept, and which producers may write.
const COPIED: [&str; 11] = [
    "cleanup.policy",
    "retention.ms",
    "retention.bytes",
    "max.message.bytes",
    "message.timestamp.type",
    "delete.retention.ms",
    "min.compaction.lag.ms",
    "max.compaction.lag.ms",
    "min.cleanable.dirty.ratio",
    "segment.bytes",
    "segment.ms",
];
/// dlog's own names for two of them.
const ALIASES: [(&str, &str); 2] =
    [("max.batch.bytes", "max.message.bytes"), ("timestamp.type", "message.timestamp.type")];

#[derive(Default)]
pub struct Setup {
    /// 0 for the cluster's default.
    replicas: u32,
    config: Config,
    dry_run: bool,
    /// The settings that each of dlog's topics was given last, by its id.
    given: RefCell<BTreeMap<u64, Config>>,
}

impl Setup {
    pub fn new(args: &RunArgs) -> anyhow::Result<Setup> {
        let by_kafka_name = |(key, value): &(String, String)| {
            (
                ALIASES.iter().find(|(own, _)| own == key).map_or(key.as_str(), |(_, kafka)| kafka).to_owned(),
                value.clone(),
            )
        };
        let config = crate::cli::topic::settings(&Vec::from_iter(args.config.iter().map(by_kafka_name)))?;
        if let Some(key) = [SOURCE, PROMOTED].into_iter().find(|key| config.contains_key(*key)) {
            return Err(ExitError::usage(format!("--config can't set {key}: the mirror does that")));
        }
        Ok(Setup { replicas: args.replicas.unwrap_or(0), config, dry_run: args.dry_run, given: RefCell::default() })
    }

    /// One that only finds the topics which `run` couldn't set up.
    pub fn trial() -> Setup {
        Setup { dry_run: true, ..Setup::default() }
    }

    /// Fails if no topic could be set up, because of the flags or an unfinished upgrade.
    pub async fn check(&self, mirror: &Mirror, survey: &Survey) -> anyhow::Result<()> {
        let first = survey.topics.iter().find(|topic| topic.is_wanted() && !topic.name.starts_with("__"));
        let config = self.config.clone().into_iter().chain([(SOURCE.to_owned(), survey.metadata.cluster_id.clone())]);
        let new = self.new_topic(first.map_or("mirror", |topic| &topic.name), 1, config.collect());
        match mirror.client.admin().create_topic(NewTopic { dry_run: true, ..new }).await {
            Err(error) if error.code() == ErrorCode::InvalidArgument => Err(ExitError::usage(&error.detail().message)),
            Err(error) if error.code() == ErrorCode::Unsupported => Err(error.into()),
            _ => Ok(()),
        }
    }

    fn new_topic(&self, name: &str, partitions: u32, mut config: Config) -> NewTopic {
        config.retain(|_, value| !["", "default"].contains(&value.as_str()));
        NewTopic {
            name: name.to_owned(),
            partitions,
            replicas: self.replicas,
            config,
            if_not_exists: false,
            dry_run: self.dry_run,
        }
    }

    /// Sets up every wanted topic, and stops those that can't be.
    ///
    /// An existing copy changes only if it `has_same_history` as its source. The retention of another
    /// topic with the same name could delete all its records.
    ///
    /// # Errors
    /// One that another attempt may overcome. The other topics are set up all the same.
    pub async fn apply(
        &self,
        mirror: &Mirror,
        Survey { metadata, topics }: &mut Survey,
        has_same_history: impl AsyncFn(&Topic) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let names = Vec::from_iter(topics.iter().filter(|topic| topic.is_wanted()).map(|topic| topic.name.as_str()));
        let settings = mirror.source.settings(metadata, &names, &COPIED).await?;
        let apply = async |topic: &mut Topic| {
            let result = match settings.get(&topic.name).context("the source hasn't told a topic's settings")? {
                Ok(settings) => {
                    self.apply_to(mirror, &metadata.cluster_id, topic, self.wanted(settings), &has_same_history).await
                }
                Err(error) => Err(error.clone().into()),
            };
            stop_if_permanent(topic, result)
        };
        together(topics.iter_mut().filter(|topic| topic.is_wanted()).map(apply)).await.into_iter().collect()
    }

    fn wanted(&self, settings: &[Setting]) -> Config {
        let copied = settings.iter().map(|Setting { name, value, is_own }| match name.as_str() {
            // dlog has defaults of its own for its files.
            "segment.bytes" | "segment.ms" if !is_own => (name.clone(), String::new()),
            "cleanup.policy" if value.is_empty() => (name.clone(), "none".to_owned()),
            _ => (name.clone(), value.clone()),
        });
        copied.chain(self.config.clone()).collect()
    }

    async fn apply_to(
        &self,
        mirror: &Mirror,
        cluster: &str,
        topic: &mut Topic,
        mut config: Config,
        has_same_history: &impl AsyncFn(&Topic) -> anyhow::Result<bool>,
    ) -> anyhow::Result<()> {
        let (admin, partitions, is_new) = (mirror.client.admin(), topic.partitions.len(), topic.state == State::Absent);
        if let Some(source) = topic.source.as_ref().filter(|_| is_new) {
            config.insert(SOURCE.to_owned(), format!("{cluster}/{}", kafka_id(source.id.as_bytes())));
            config.insert(PROMOTED.to_owned(), String::new());
            topic.read_offsets(&mirror.client).await?;
            ensure!(!topic.has_had_records(), "dlog's topic has just got records");
        }
        if let Some(copy) = &topic.copy {
            let is_given = self.given.borrow().get(&copy.id) == Some(&config) && !is_new;
            // Only the cluster knows whether two spellings mean the same.
            let differs = !is_given && admin.alter_topic(&topic.name, config.clone(), true).await? != copy.config;
            if topic.lacks_partitions() {
                // Like a refused setting, refused partitions keep the topic stopped, checked or not.
                admin.add_partitions(&topic.name, partitions as u32, true).await?;
            }
            let needs_check = !is_new && (differs || topic.lacks_partitions());
            if self.dry_run || (needs_check && !has_same_history(topic).await?) {
                return Ok(());
            }
            if differs {
                admin.alter_topic(&topic.name, config.clone(), false).await?;
            }
            self.given.borrow_mut().insert(copy.id, config);
        } else {
            admin.create_topic(self.new_topic(&topic.name, partitions as u32, config)).await?;
        }
        if self.dry_run { Ok(()) } else { complete(mirror, topic).await }
    }
}

/// Adds the partitions that dlog's topic lacks, and describes it again if it has changed.
pub async fn complete(mirror: &Mirror, topic: &mut Topic) -> anyhow::Result<()> {
    let (admin, partitions) = (mirror.client.admin(), topic.partitions.len());
    let lacks = topic.lacks_partitions();
    if lacks {
        admin.add_partitions(&topic.name, partitions as u32, false).await?;
    }
    if lacks || topic.state == State::Absent {
        *topic = Topic::new(topic.source.clone(), Some(admin.describe_topic(&topic.name).await?), topic.name.clone());
        ensure!(
            topic.mirrors().is_some() && topic.targets().count() >= partitions,
            "not every node knows its change yet"
        );
    }
    Ok(())
}

/// Moves dlog's log starts to the source's, where the offsets of both are known.
pub async fn follow_log_starts(mirror: &Mirror, survey: &mut Survey) -> anyhow::Result<()> {
    let follow = async |topic: &mut Topic| {
        let moved = |(partition, Offsets { copy, source }): (u32, &Offsets)| {
            let start = source.as_ref()?.log_start.min(copy.as_ref()?.end);
            (start > copy.as_ref()?.start).then_some((partition, Offset(start)))
        };
        let starts = BTreeMap::from_iter((0..).zip(&topic.partitions).filter_map(moved));
        if starts.is_empty() {
            return Ok(());
        }
        let trimmed = mirror.client.admin().trim(&topic.name, &starts).await;
        for (partition, start) in trimmed.iter().flatten() {
            topic.partitions[*partition as usize].copy.iter_mut().for_each(|copy| copy.start = start.0);
        }
        stop_if_permanent(topic, trimmed.map(drop).context("can't move the log start"))
    };
    let mirroring = survey.topics.iter_mut().filter(|topic| topic.state == State::Mirroring);
    together(mirroring.map(follow)).await.into_iter().collect()
}

fn stop_if_permanent(topic: &mut Topic, result: anyhow::Result<()>) -> anyhow::Result<()> {
    match result {
        Err(error) if is_permanent(&error) => topic.stop(&error),
        result => result.with_context(|| format!("topic {}", topic.name))?,
    }
    Ok(())
}
