//! `dlog mirror run`: keeps a task for each partition, and follows all else in rounds.

use super::args::RunArgs;
use super::groups::Groups;
use super::partition::{Copying, Goal};
use super::progress::Lag;
use super::setup::{Setup, follow_log_starts};
use super::survey::{State, Topic};
use super::{Mirror, report};
use crate::cli::signals::StopSignals;
use crate::format::exit::Exit;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

const ROUND: Duration = Duration::from_secs(5);
/// When a topic whose tasks have failed is tried again.
const AGAIN_AFTER: Duration = Duration::from_secs(60);

struct Follower {
    mirror: Arc<Mirror>,
    setup: Setup,
    groups: Groups,
    /// By the id of dlog's topic and its number of partitions.
    jobs: BTreeMap<(u64, usize), Job>,
    /// The state that was last reported of each topic.
    told: BTreeMap<String, State>,
}

#[derive(Default)]
struct Job {
    /// Has one task while the topic is copied.
    task: JoinSet<anyhow::Result<()>>,
    lags: Vec<Arc<Lag>>,
    /// Stays until a new attempt has checked all partitions.
    failure: Option<(anyhow::Error, Instant)>,
}

pub async fn run(args: RunArgs) -> anyhow::Result<Exit> {
    let mut signals = StopSignals::listen()?;
    tokio::select! {
        failed = follow(args) => failed,
        exit = signals.stop() => Ok(exit),
    }
}

async fn follow(args: RunArgs) -> anyhow::Result<Exit> {
    let setup = Setup::new(&args)?;
    let mirror = Mirror::connect(&args.source, args.rate).await?;
    let first = mirror.first_survey().await?;
    setup.check(&mirror, &first).await?;
    if first.topics.is_empty() {
        mirror.progress.note("the source shows no topic yet; new ones are copied as they come");
    }
    let (groups, jobs, told) = (Groups::new(false), BTreeMap::new(), BTreeMap::new());
    let mut follower = Follower { mirror: Arc::clone(&mirror), setup, groups, jobs, told };
    let rounds = async {
        // The second round comes early, so that a small source is soon copied whole.
        let mut pause = ROUND / 5;
        loop {
            let result = follower.round().await;
            follower.warn(result);
            tokio::time::sleep(std::mem::replace(&mut pause, ROUND)).await;
        }
    };
    mirror.progress.shown("copied", rounds).await
}

impl Follower {
    /// A step that fails doesn't hold up the later ones.
    async fn round(&mut self) -> anyhow::Result<()> {
        let (mirror, since) = (&Arc::clone(&self.mirror), Instant::now());
        let mut survey = mirror.survey().await?;
        let key = |topic: &Topic| topic.copy.as_ref().map_or((0, 0), |copy| (copy.id, copy.partitions.len()));
        let has_same_history = async |topic: &Topic| Ok(self.jobs.get(&key(topic)).is_some_and(Job::is_checked));
        self.warn(self.setup.apply(mirror, &mut survey, has_same_history).await);
        let mut before = std::mem::take(&mut self.jobs);
        for topic in survey.topics.iter_mut().filter(|topic| topic.state == State::Mirroring) {
            let mut job = before.remove(&key(topic)).unwrap_or_default();
            job.tend(mirror, topic, since);
            self.jobs.insert(key(topic), job);
        }
        drop(before);
        mirror.read_bounds(&mut survey).await;
        self.warn(follow_log_starts(mirror, &mut survey).await);
        for topic in survey.topics.iter().filter(|topic| self.told.get(&topic.name) != Some(&topic.state)) {
            mirror.progress.note(report::sentence(topic));
        }
        self.told = survey.topics.iter().map(|topic| (topic.name.clone(), topic.state)).collect();
        self.groups.copy(mirror, &survey).await.map(drop)
    }

    fn warn(&self, result: anyhow::Result<()>) {
        if let Err(error) = result {
            self.mirror.progress.warn("trying again", format!("{error:#}"));
        }
    }
}

impl Job {
    /// Whether every partition's task has found the copy's history at the source.
    fn is_checked(&self) -> bool {
        !self.task.is_empty() && self.lags.iter().all(|lag| lag.get().is_some())
    }

    /// Starts the tasks if that is due, and notes in `topic` what they have found.
    fn tend(&mut self, mirror: &Arc<Mirror>, topic: &mut Topic, since: Instant) {
        if let Some(ended) = self.task.try_join_next() {
            self.failure = ended.unwrap_or_else(|error| Err(error.into())).err().map(|error| (error, since));
            self.lags.clear();
        }
        if self.task.is_empty() && self.failure.as_ref().is_none_or(|(_, at)| at.elapsed() >= AGAIN_AFTER) {
            let copying = Copying::start(mirror, topic, Goal::Forever, since);
            self.lags.clone_from(&copying.lags);
            self.task.spawn(copying.finish());
        } else if self.is_checked() {
            self.failure = None;
        }
        self.failure.iter().for_each(|(error, _)| topic.stop(error));
        // The source's log start and committed offsets count only where both have one history.
        for (offsets, lag) in topic.partitions.iter_mut().zip(&self.lags) {
            offsets.copy.take_if(|_| lag.get().is_none());
        }
    }
}
