//! `dlog mirror run`: keeps a task for each partition, and follows all else in rounds.

use super::Mirror;
use super::facts::{Facts, History, MirrorState, Topic};
use super::partition::{Copying, Goal, RETRY_STOPPED_AFTER};
use super::plan::{Step, plan};
use super::steps::send_notes;
use super::verdict::{Finding, Severity, Verdict};
use dlog_client::v1::{CopyDescription, CopyNote};
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const ROUND: Duration = Duration::from_secs(5);
/// The pause after a round that has begun something, so that a small source is soon copied whole.
const SHORT_ROUND: Duration = Duration::from_millis(500);
/// How often dlog is told how old the copies are. Each time is a change of its catalogue.
const NOTE_INTERVAL: Duration = Duration::from_secs(10);
/// A partition that is behind for this long without any progress gets a warning.
const STANDSTILL: Duration = Duration::from_secs(60);
/// Findings that come and go in a mirror that works, or that need exact offsets. `status` shows
/// them.
const UNTOLD: [&str; 7] = [
    "unchecked",
    "missing",
    "expired",
    "skipped",
    "open_transaction",
    "tombstones_unknown",
    "ends_unknown",
];

/// A finding's code, topic, partition and group.
type Subject = (&'static str, Option<String>, Option<u32>, Option<String>);

struct Follower {
    mirror: Arc<Mirror>,
    /// Those of the last round.
    facts: Facts,
    /// By the id of dlog's topic and its number of partitions.
    jobs: BTreeMap<(u64, usize), Job>,
    /// The source of each name that was seen promoted.
    promoted: BTreeMap<String, String>,
    noted_at: Option<Instant>,
    told_states: BTreeMap<String, MirrorState>,
    told_findings: BTreeSet<Subject>,
}

struct Job {
    copying: Copying,
    began: Instant,
    /// The source's ends at a time, which the copy hasn't reached yet.
    pursued: Option<(Instant, Vec<u64>)>,
    /// The copy has all that the source had then. `None` once dlog knows it.
    current_at: Option<Instant>,
    /// The end of each partition that is behind, and since when it has that end.
    behind: BTreeMap<usize, (u64, Instant)>,
}

/// Copies until it is cancelled. `after_round` runs between two commits of offsets.
///
/// # Errors
/// Only at the start.
pub async fn run(
    mirror: Arc<Mirror>,
    mut after_round: impl AsyncFnMut(&Facts),
) -> anyhow::Result<Infallible> {
    let facts = mirror.first_survey().await?;
    mirror.check_options(&facts).await?;
    if facts.topics.is_empty() {
        mirror.progress.note("the source shows no topic yet; new ones are copied as they come");
    }
    let mut follower = Follower {
        mirror: Arc::clone(&mirror),
        facts,
        jobs: BTreeMap::new(),
        promoted: BTreeMap::new(),
        noted_at: None,
        told_states: BTreeMap::new(),
        told_findings: BTreeSet::new(),
    };
    let rounds = async {
        loop {
            let has_begun = follower.round().await.unwrap_or_else(|error| {
                mirror.progress.warn("trying again", format!("{error:#}"));
                false
            });
            after_round(&follower.facts).await;
            tokio::time::sleep(if has_begun { SHORT_ROUND } else { ROUND }).await;
        }
    };
    mirror.progress.shown("copied", rounds).await
}

fn key(topic: &Topic) -> (u64, usize) {
    topic.copy.as_ref().map_or((0, 0), |copy| (copy.id, copy.partitions))
}

impl Follower {
    /// Returns whether it has made a topic or started tasks.
    async fn round(&mut self) -> anyhow::Result<bool> {
        let mirror = Arc::clone(&self.mirror);
        let since = Instant::now();
        let mut facts = mirror.survey(&self.facts).await?;
        self.recall_promotions(&mut facts);
        let has_started = self.tend(&mut facts, since);
        mirror.read_groups(&mut facts, since).await?;
        let steps = plan(&facts, &mirror.options).steps;
        for topic in
            facts.topics.iter_mut().filter(|topic| topic.is_active() && topic.has_same_history())
        {
            let is_due = steps
                .iter()
                .any(|step| matches!(step, Step::Alter { topic: name, .. } if *name == topic.name));
            topic.attempts.has_had_config |= !is_due;
        }
        let taken = mirror.take(&mut facts, steps, None).await;
        self.tell(&facts, &plan(&facts, &mirror.options).verdict);
        self.facts = facts;
        self.note_ages().await?;
        Ok(has_started
            || taken.iter().any(|step| step.reshapes() && !matches!(step, Step::Alter { .. })))
    }

    /// A name stays promoted for this process, even if dlog keeps no notes or `--recopy` is given.
    fn recall_promotions(&mut self, facts: &mut Facts) {
        for topic in &mut facts.topics {
            match (topic.mirrors(), self.promoted.get(&topic.name)) {
                (Some(_), _) if topic.is_active() => _ = self.promoted.remove(&topic.name),
                (Some(source), _) => {
                    _ = self.promoted.insert(topic.name.clone(), source.to_owned())
                }
                (None, Some(source)) => {
                    topic
                        .notes
                        .get_or_insert_with(CopyDescription::default)
                        .promoted_from
                        .clone_from(source);
                }
                (None, None) => {}
            }
        }
    }

    /// Starts the tasks that are due, ends those of other topics, and notes what they have found.
    fn tend(&mut self, facts: &mut Facts, since: Instant) -> bool {
        let mut before = std::mem::take(&mut self.jobs);
        let mut has_started = false;
        for at in 0..facts.topics.len() {
            let topic = &facts.topics[at];
            if !facts.is(topic, MirrorState::Mirroring) && !facts.is(topic, MirrorState::Diverged) {
                continue;
            }
            let mut kept = before.remove(&key(topic));
            kept.take_if(|job| {
                job.copying.has_ended() && job.began.elapsed() >= RETRY_STOPPED_AFTER
            });
            has_started |= kept.is_none();
            let mut job = kept.unwrap_or_else(|| Job {
                copying: Copying::start(&self.mirror, topic, Goal::Forever, since),
                began: since,
                pursued: None,
                current_at: None,
                behind: BTreeMap::new(),
            });
            let topic = &mut facts.topics[at];
            let earlier = Vec::from_iter(
                topic.partitions.iter().map(|partition| partition.task.history.clone()),
            );
            job.copying.report(topic);
            for (partition, earlier) in topic.partitions.iter_mut().zip(earlier) {
                // A topic stays stopped until a new check has passed.
                if partition.task.history == History::Unchecked
                    && matches!(earlier, History::Diverged(_))
                {
                    partition.task.history = earlier;
                }
            }
            job.watch(&self.mirror, topic, since);
            self.jobs.insert(key(topic), job);
        }
        has_started
    }

    /// Prints what is new since the last round.
    fn tell(&mut self, facts: &Facts, verdict: &Verdict) {
        let progress = &self.mirror.progress;
        let states = BTreeMap::from_iter(
            facts.topics.iter().map(|it| it.name.clone()).zip(verdict.states.iter().copied()),
        );
        for (name, state) in
            states.iter().filter(|(name, state)| self.told_states.get(*name) != Some(state))
        {
            if matches!(state, MirrorState::Mirroring | MirrorState::Promoted) {
                progress.note(format!("topic {name}: {}", state.name()));
            }
        }
        let subject = |it: &Finding| (it.code, it.topic.clone(), it.partition, it.group.clone());
        let told = verdict
            .findings
            .iter()
            .filter(|it| it.severity != Severity::Lag && !UNTOLD.contains(&it.code));
        for finding in
            told.clone().filter(|finding| !self.told_findings.contains(&subject(finding)))
        {
            progress.note(finding.text(
                finding.severity == Severity::Loss || finding.code == MirrorState::Failed.name(),
            ));
        }
        self.told_findings = told.map(subject).collect();
        self.told_states = states;
    }

    async fn note_ages(&mut self) -> anyhow::Result<()> {
        let is_due = self.noted_at.is_none_or(|at| at.elapsed() >= NOTE_INTERVAL);
        let mut notes = Vec::new();
        for topic in self.facts.topics.iter() {
            let is_first = topic.own_notes().is_none_or(|notes| notes.current_ms == 0);
            let current_at = self
                .jobs
                .get_mut(&key(topic))
                .and_then(|job| job.current_at.take_if(|_| is_due || is_first));
            notes.extend(current_at.map(|at| CopyNote {
                age_ms: Some(at.elapsed().as_millis() as u64),
                ..topic.note()
            }));
        }
        if is_due && !notes.is_empty() {
            self.noted_at = Some(Instant::now());
        }
        Ok(send_notes(&self.mirror.client, notes).await?)
    }
}

impl Job {
    /// Follows how old the copy is. `since` is no later than the source's ends in `topic`.
    fn watch(&mut self, mirror: &Mirror, topic: &Topic, since: Instant) {
        if let Some((at, _)) = self.pursued.take_if(|(_, ends)| topic.has_reached(ends)) {
            self.current_at = Some(at);
        }
        match topic.source_ends() {
            Some(ends) if topic.has_reached(&ends) => self.current_at = Some(since),
            Some(ends) => _ = self.pursued.get_or_insert((since, ends)),
            None => {}
        }
        let before = std::mem::take(&mut self.behind);
        for (number, partition) in
            topic.partitions.iter().enumerate().filter(|(_, it)| it.task.failure.is_none())
        {
            let Some((source, copy)) = partition.source.zip(partition.copy.as_ref()) else {
                continue;
            };
            if copy.end >= source.high_watermark || partition.task.history != History::Same {
                continue;
            }
            let from = before
                .get(&number)
                .filter(|(end, _)| *end == copy.end)
                .map_or(since, |(_, from)| *from);
            self.behind.insert(number, (copy.end, from));
            if from.elapsed() >= STANDSTILL {
                let why = if copy.end >= source.last_stable {
                    "behind an open transaction"
                } else {
                    "although it ends later"
                };
                let name = format!("{}/{number}", topic.name);
                mirror.progress.warn(
                    &name,
                    format!(
                        "the source has given nothing after offset {} for a minute, {why}",
                        copy.end
                    ),
                );
            }
        }
    }
}
