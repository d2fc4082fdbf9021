//! `dlog mirror run --once`, and the same without changes: `--dry-run` and `dlog mirror status`.

use super::facts::{Facts, History, MirrorState, Partition};
use super::partition::{Copying, Goal};
use super::plan::{Purpose, Step, plan};
use super::retries::retry;
use super::steps::send_notes;
use super::verdict::Verdict;
use super::{Mirror, survey};
use anyhow::Context;
use dlog_client::v1::CopyNote;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A copy takes settings and partitions only after its check, and must then be copied again.
const PASSES_MAX: usize = 3;

/// What a command has found.
pub struct Report {
    pub facts: Facts,
    pub verdict: Verdict,
}

impl Report {
    pub(super) fn of(facts: Facts, mirror: &Mirror) -> Report {
        Report { verdict: plan(&facts, &mirror.options).verdict, facts }
    }
}

/// Copies all that the source has now.
///
/// # Errors
/// If a whole side doesn't answer, or the options are wrong.
pub async fn run(mirror: &Arc<Mirror>) -> anyhow::Result<Report> {
    let began = Instant::now();
    let first = mirror.first_survey().await?;
    if mirror.options.purpose == Purpose::Run {
        mirror.check_options(&first).await?;
    }
    let mut facts = mirror.catch_up(first.clone(), began).await?;
    if !mirror.options.dry_run {
        let notes = facts
            .topics
            .iter()
            .filter(|topic| facts.is(topic, MirrorState::Mirroring))
            .map(|topic| {
                let ends = first.topic(&topic.name).and_then(|first| first.source_ends());
                let age_ms = ends
                    .filter(|ends| topic.has_reached(ends))
                    .map(|_| began.elapsed().as_millis() as u64);
                let losses =
                    topic.own_notes().into_iter().flat_map(|notes| notes.losses.iter().copied());
                // A skipped record stays on the list while the source has it.
                let start = |partition: u32| {
                    topic
                        .partitions
                        .get(partition as usize)
                        .and_then(|it| Some(it.source?.log_start))
                };
                let forgotten = losses.filter(|loss| {
                    mirror.options.accepts_loss && start(loss.partition) >= Some(loss.to)
                });
                CopyNote { age_ms, forgotten: forgotten.collect(), ..topic.note() }
            });
        // The topics that this login may not change are in the verdict already.
        match send_notes(&mirror.client, notes.collect()).await {
            Err(error) if error.code() == dlog_client::ErrorCode::PermissionDenied => {}
            sent => sent.context("can't note how far the copies are")?,
        }
    }
    if !mirror.options.dry_run {
        let noted = survey::own_side(&mirror.client, &mirror.options.selection).await?;
        for topic in facts.topics.iter_mut().filter(|topic| topic.is_active()) {
            topic.notes = noted.topic(&topic.name).and_then(|noted| noted.notes.clone());
        }
        facts.now_ms = noted.now_ms;
    }
    Ok(Report::of(facts, mirror))
}

/// dlog's side alone, for a source that doesn't answer.
///
/// # Errors
/// If dlog doesn't answer either.
pub async fn without_source(mirror: &Mirror) -> anyhow::Result<Report> {
    let mut facts = survey::own_side(&mirror.client, &mirror.options.selection).await?;
    facts.topics.retain(|topic| topic.mirrors().is_some());
    Ok(Report::of(facts, mirror))
}

impl Mirror {
    /// The survey with which a command begins.
    pub(super) async fn first_survey(&self) -> anyhow::Result<Facts> {
        let since = Instant::now();
        let attempt = async || {
            let mut facts = self.survey(&Facts::default()).await?;
            let metadata = self.source.metadata(since).await?;
            super::hidden::find(&mut facts, &self.source, &metadata, &self.options.selection)
                .await?;
            anyhow::Ok((facts, metadata))
        };
        let (facts, metadata) = retry(self.timeout, attempt).await?;
        let names = facts.topics.iter().map(|topic| &topic.name).chain(metadata.topics.keys());
        self.options
            .selection
            .check_topics(names.map(String::as_str), "topic that the source shows")?;
        Ok(facts)
    }

    /// A survey with exact offsets and with the groups. It is repeated for a while if a side that
    /// has just answered for a partition or a group now doesn't, as during an election.
    pub(super) async fn full_survey(&self, before: &Facts) -> anyhow::Result<Facts> {
        let began = Instant::now();
        loop {
            let since = Instant::now();
            let mut facts = retry(self.timeout, async || self.survey(before).await).await?;
            self.measure(&mut facts).await;
            self.read_groups(&mut facts, since).await?;
            if !has_gaps(&facts) || began.elapsed() >= self.timeout {
                return Ok(facts);
            }
            tokio::time::sleep(Duration::from_millis(500)).await;
        }
    }

    /// Copies records and takes the plan's steps, and returns the facts after that. The source's
    /// last ends are read no earlier than `not_before`.
    pub(super) async fn catch_up(
        self: &Arc<Self>,
        mut facts: Facts,
        not_before: Instant,
    ) -> anyhow::Result<Facts> {
        // Nothing is checked yet, so these steps only create topics.
        let steps = plan(&facts, &self.options).steps;
        if !self.take(&mut facts, steps, Some(self.timeout)).await.is_empty() {
            facts = retry(self.timeout, async || self.survey(&facts).await).await?;
        }
        let mut changed = None;
        for _ in 0..PASSES_MAX {
            self.copy_records(&mut facts, changed.as_deref()).await;
            tokio::time::sleep_until(not_before).await;
            facts = self.full_survey(&facts).await?;
            let steps = plan(&facts, &self.options).steps;
            let taken = self.take(&mut facts, steps, Some(self.timeout)).await;
            if !taken.is_empty() {
                let before = facts;
                facts = self.full_survey(&before).await?;
                for group in &mut facts.groups.all {
                    let earlier =
                        before.groups.all.binary_search_by_key(&&group.name, |it| &it.name);
                    group.failure =
                        earlier.ok().and_then(|at| before.groups.all[at].failure.clone());
                }
            }
            let reshaped = taken.into_iter().filter(Step::reshapes).filter_map(Step::into_topic);
            let again = Vec::from_iter(reshaped.chain(unvisited(&facts)));
            if again.is_empty() {
                break;
            }
            changed = Some(again);
        }
        Ok(facts)
    }

    /// Copies or checks the topics that are mirroring; with `only`, just those.
    async fn copy_records(self: &Arc<Self>, facts: &mut Facts, only: Option<&[String]>) {
        let since = Instant::now();
        let goal = if self.options.dry_run { Goal::Check } else { Goal::PresentEnd };
        let chosen = facts
            .topics
            .iter()
            .enumerate()
            .filter(|(_, topic)| only.is_none_or(|names| names.contains(&topic.name)));
        let chosen = chosen.filter(|(_, topic)| facts.is(topic, MirrorState::Mirroring));
        let mut all = Vec::from_iter(
            chosen.map(|(at, topic)| (at, Copying::start(self, topic, goal, since))),
        );
        let finished = join_all(all.iter_mut().map(|(_, copying)| copying.finish()));
        if goal == Goal::Check {
            finished.await;
        } else {
            self.progress.shown("copied", finished).await;
        }
        all.iter().for_each(|(at, copying)| copying.report(&mut facts.topics[*at]));
    }
}

/// The topics with partitions that another mirror has made since the tasks began.
fn unvisited(facts: &Facts) -> Vec<String> {
    let is_new =
        |it: &Partition| it.task.history == History::Unchecked && it.task.failure.is_none();
    let mirroring = facts.topics.iter().filter(|topic| facts.is(topic, MirrorState::Mirroring));
    mirroring
        .filter(|topic| topic.copied_partitions().iter().any(is_new))
        .map(|topic| topic.name.clone())
        .collect()
}

/// Whether something is unknown that another survey may find.
fn has_gaps(facts: &Facts) -> bool {
    let partitions = facts
        .topics
        .iter()
        .filter(|topic| facts.is(topic, MirrorState::Mirroring))
        .flat_map(|it| it.copied_partitions());
    let mut healthy =
        partitions.filter(|it| it.task.history == History::Same && it.task.failure.is_none());
    healthy.any(|partition| partition.source.is_none() || partition.copy.is_none())
        || facts.groups.may_pass
}
