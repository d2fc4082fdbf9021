//! Takes the steps of a plan. One that fails is noted in the facts, and holds up no other.

use super::facts::{Config, Facts};
use super::plan::{Purpose, Step};
use super::retries::{is_permanent, retry};
use super::verdict::list;
use super::{Mirror, together};
use anyhow::ensure;
use dlog_client::v1::{CommitPositionsRequest, ConfigureQueueRequest, CopyNote, GroupPosition};
use dlog_client::{ErrorCode, NewTopic, Offset, OffsetsQuery};
use dlog_core::copy::{self, SOURCE};
use dlog_core::inherited;
use dlog_format::exit::ExitError;
use std::time::Duration;

/// The most offsets and topics in one request with notes.
const NOTES_MAX: usize = 20_000;

impl Step {
    pub(super) fn into_topic(self) -> Option<String> {
        match self {
            Step::Create { topic, .. }
            | Step::Adopt { topic, .. }
            | Step::Alter { topic, .. }
            | Step::AlterTiering { topic, .. }
            | Step::Grow { topic, .. }
            | Step::Trim { topic, .. } => Some(topic),
            Step::Commit { .. } => None,
        }
    }

    /// Whether it changes which partitions dlog has, or what they take.
    pub(super) fn reshapes(&self) -> bool {
        matches!(
            self,
            Step::Create { .. } | Step::Adopt { .. } | Step::Alter { .. } | Step::Grow { .. }
        )
    }
}

/// Whether a setting describes the copy, and changes nothing in it.
fn is_note(key: &str) -> bool {
    copy::SETTINGS.contains(&key) || inherited::SETTINGS.contains(&key)
}

fn has_code(error: &anyhow::Error, code: ErrorCode) -> bool {
    error.downcast_ref::<dlog_client::Error>().is_some_and(|error| error.code() == code)
}

impl Mirror {
    /// Fails if no topic could be set up, because of the flags or an unfinished upgrade.
    pub(super) async fn check_options(&self, facts: &Facts) -> anyhow::Result<()> {
        let first = facts
            .topics
            .iter()
            .find(|topic| topic.source.is_some() && !topic.name.starts_with("__"));
        let mut config = self.options.config.clone();
        config.retain(|_, value| !["", "default"].contains(&value.as_str()));
        config.insert(SOURCE.to_owned(), facts.cluster.clone().unwrap_or_default());
        let new = self.new_topic(first.map_or("mirror", |topic| &topic.name), 1, config);
        match self.client.admin().create_topic(NewTopic { dry_run: true, ..new }).await {
            Err(error) if error.code() == ErrorCode::InvalidArgument => {
                Err(ExitError::usage(&error.detail().message))
            }
            _ => Ok(()),
        }
    }

    fn new_topic(&self, name: &str, partitions: u32, config: Config) -> NewTopic {
        let replicas = self.options.replicas;
        NewTopic {
            name: name.to_owned(),
            partitions,
            replicas,
            config,
            if_not_exists: false,
            dry_run: self.options.dry_run,
        }
    }

    /// Returns the steps that were taken. In a dry run, changes of topics are only tried. Without
    /// `patience`, a failure that may pass is only a warning, since the next round tries again.
    pub(super) async fn take(
        &self,
        facts: &mut Facts,
        steps: Vec<Step>,
        patience: Option<Duration>,
    ) -> Vec<Step> {
        let known = &*facts;
        let take = async |step: Step| {
            let result =
                retry(patience.unwrap_or_default(), async || self.take_one(known, &step).await)
                    .await;
            (step, result)
        };
        // The first tiered topic chooses the cluster's object store, so those go one by one.
        let (alone, others): (Vec<_>, _) =
            steps.into_iter().partition(|step| matches!(step, Step::AlterTiering { .. }));
        let mut results = together(others.into_iter().map(take)).await;
        for step in alone {
            results.push(take(step).await);
        }
        for topic in &mut facts.topics {
            topic.attempts.failure = None;
            topic.attempts.tiering_failure = None;
        }
        let mut taken = Vec::new();
        for (step, result) in results {
            match result {
                Ok(()) => taken.extend((!self.options.dry_run).then_some(step)),
                // A reader may watch, although it couldn't take the steps.
                Err(error)
                    if self.options.purpose == Purpose::Watch
                        && has_code(&error, ErrorCode::PermissionDenied) => {}
                Err(error) if patience.is_none() && !is_permanent(&error) => {
                    self.progress.warn("trying again", format!("{error:#}"))
                }
                Err(error) => note_failure(facts, step, format!("{error:#}")),
            }
        }
        taken
    }

    async fn take_one(&self, facts: &Facts, step: &Step) -> anyhow::Result<()> {
        let admin = self.client.admin();
        let dry_run = self.options.dry_run;
        match step {
            Step::Create { topic, partitions, config } => {
                match admin.create_topic(self.new_topic(topic, *partitions, config.clone())).await {
                    // The next survey shows whose topic that is.
                    Err(error) if error.code() == ErrorCode::TopicExists => {}
                    created => _ = created?,
                }
            }
            Step::Adopt { topic, config } => {
                let ends = admin.offsets(topic, &[], OffsetsQuery::default()).await?;
                ensure!(
                    ends.iter().all(|it| it.uncommitted_end == 0),
                    "dlog's topic has just got records"
                );
                admin.alter_topic(topic, config.clone(), dry_run).await?;
            }
            Step::Alter { topic, config } | Step::AlterTiering { topic, config } => {
                admin.alter_topic(topic, config.clone(), dry_run).await?;
                let changed = config.iter().filter(|(key, _)| !is_note(key));
                let changed = Vec::from_iter(changed.map(|(key, value)| format!("{key}={value}")));
                if !dry_run && !changed.is_empty() {
                    self.progress.note(format!("topic {topic}: set {}", list(&changed)));
                }
            }
            Step::Grow { topic, partitions } => {
                _ = admin.add_partitions(topic, *partitions, dry_run).await?
            }
            Step::Trim { .. } | Step::Commit { .. } if dry_run => {}
            Step::Trim { topic, starts, is_first } => {
                let starts = starts.iter().map(|(at, start)| (*at, Offset(*start))).collect();
                if *is_first {
                    admin.trim_lost(topic, &starts).await?;
                } else {
                    admin.trim(topic, &starts).await?;
                }
            }
            Step::Commit { group, positions, queue } => {
                match self.commit(facts, group, positions, queue.as_ref()).await {
                    // The next survey shows its members.
                    Err(error) if error.code() == ErrorCode::GroupInUse => {}
                    committed => committed?,
                }
            }
        }
        Ok(())
    }

    async fn commit(
        &self,
        facts: &Facts,
        group: &str,
        positions: &[GroupPosition],
        queue: Option<&Config>,
    ) -> Result<(), dlog_client::Error> {
        let admin = self.client.admin();
        if let Some(settings) = queue.cloned() {
            // It gains its topics with their offsets.
            let queue = group.to_owned();
            admin
                .configure_queue(ConfigureQueueRequest {
                    queue,
                    settings,
                    kafka_defaults: true,
                    copied: true,
                    ..Default::default()
                })
                .await?;
        }
        if positions.is_empty() {
            return Ok(());
        }
        let id_of = |at: &GroupPosition| {
            Some((at.topic.clone(), facts.topic(&at.topic)?.copy.as_ref()?.id))
        };
        let topic_ids = positions.iter().filter_map(id_of).collect();
        let request = CommitPositionsRequest {
            group: group.to_owned(),
            membership: None,
            positions: positions.to_vec(),
            topic_ids,
        };
        admin.commit_copied(request).await
    }
}

fn note_failure(facts: &mut Facts, step: Step, why: String) {
    if let Step::Commit { group, .. } = &step {
        facts
            .groups
            .all
            .iter_mut()
            .filter(|it| it.name == *group)
            .for_each(|it| it.failure = Some(why.clone()));
    }
    let is_tiering = matches!(step, Step::AlterTiering { .. });
    let name = step.into_topic();
    if let Some(topic) = facts.topics.iter_mut().find(|topic| Some(&topic.name) == name.as_ref()) {
        *if is_tiering {
            &mut topic.attempts.tiering_failure
        } else {
            &mut topic.attempts.failure
        } = Some(why);
    }
}

/// Sends notes to a cluster that keeps them, in requests of a bounded size.
pub(super) async fn send_notes(
    client: &dlog_client::Client,
    mut notes: Vec<CopyNote>,
) -> Result<(), dlog_client::Error> {
    let mut result = Ok(());
    while !notes.is_empty() {
        let mut size = 0;
        let fits = |note: &&CopyNote| {
            size += 10 + note.ends.len() + note.forgotten.len();
            size <= NOTES_MAX
        };
        let count = notes.iter().take_while(fits).count().max(1);
        result = result.and(client.admin().note_copies(notes.drain(..count).collect()).await);
    }
    result
}

impl super::facts::Topic {
    /// An empty note on dlog's topic.
    pub(super) fn note(&self) -> CopyNote {
        CopyNote {
            topic: self.name.clone(),
            topic_id: self.copy.as_ref().map_or(0, |copy| copy.id),
            ..CopyNote::default()
        }
    }
}
