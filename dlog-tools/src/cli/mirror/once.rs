//! `dlog mirror run --once`, and the same without changes: `--dry-run` and `dlog mirror status`.

use super::args::{RunArgs, SourceArgs};
use super::groups::{Group, Groups};
use super::partition::{Copying, Goal};
use super::retries::retry;
use super::setup::{Setup, follow_log_starts};
use super::survey::{State, Survey, Topic};
use super::{Mirror, report};
use crate::format::exit::Exit;
use futures_util::future::join_all;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

pub async fn run(args: RunArgs) -> anyhow::Result<Exit> {
    let setup = Setup::new(&args)?;
    let goal = if args.dry_run { Goal::Check } else { Goal::PresentEnd(Duration::MAX) };
    pass(&Mirror::connect(&args.source, args.rate).await?, &setup, goal).await
}

pub async fn status(args: SourceArgs) -> anyhow::Result<Exit> {
    pass(&Mirror::connect(&args, None).await?, &Setup::trial(), Goal::Check).await
}

async fn pass(mirror: &Arc<Mirror>, setup: &Setup, goal: Goal) -> anyhow::Result<Exit> {
    setup.check(mirror, &mirror.first_survey().await?).await?;
    let set_up = async || {
        let mut survey = mirror.survey().await?;
        let has_same_history = async |topic: &Topic| Copying::check(mirror, topic).await.map(|()| true);
        setup.apply(mirror, &mut survey, has_same_history).await.map(|()| survey)
    };
    let mut survey = retry(mirror.timeout, set_up).await?;
    copy_records(mirror, &mut survey, goal).await;
    let (survey, groups) = copy_offsets(mirror, &survey, goal).await?;
    report::print(mirror.args.output, &survey.topics, &groups)
}

/// Copies the topics that are mirroring, and stops those that fail.
pub async fn copy_records(mirror: &Arc<Mirror>, survey: &mut Survey, goal: Goal) {
    let since = Instant::now();
    let copy = async |topic: &mut Topic| {
        if let Err(error) = Copying::start(mirror, topic, goal, since).finish().await {
            topic.stop(&error);
        }
    };
    let mirroring = survey.topics.iter_mut().filter(|topic| topic.state == State::Mirroring);
    let all = join_all(mirroring.map(copy));
    if goal == Goal::Check {
        all.await
    } else {
        mirror.progress.shown("copied", all).await
    };
}

/// Copies the log starts and committed offsets that go with the records, and returns the result.
pub async fn copy_offsets(mirror: &Mirror, before: &Survey, goal: Goal) -> anyhow::Result<(Survey, Vec<Group>)> {
    let groups = Groups::new(goal == Goal::Check);
    let attempt = async || {
        let mut survey = mirror.measure(before).await?;
        if goal != Goal::Check {
            let is_unknown = |topic: &&Topic| {
                topic.targets().zip(&topic.partitions).any(|(_, it)| it.copy.is_none() || it.source.is_none())
            };
            if let Some(topic) = survey.mirroring().find(is_unknown) {
                anyhow::bail!("not every leader of topic {} tells its offsets", topic.name);
            }
            follow_log_starts(mirror, &mut survey).await?;
        }
        groups.copy(mirror, &survey).await.map(|groups| (survey, groups))
    };
    retry(mirror.timeout, attempt).await
}
