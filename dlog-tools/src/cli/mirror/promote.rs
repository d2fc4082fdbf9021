//! `dlog mirror promote`: ends a mirror, so that producers can write to its topics.

use super::args::PromoteArgs;
use super::groups::{Group, GroupState};
use super::partition::{Copying, Goal};
use super::survey::{Offsets, State, Survey, Topic, copies};
use super::{Mirror, once, report, setup, together};
use crate::cli::backup::selection;
use crate::cli::confirm;
use crate::format::exit::{Exit, ExitError};
use crate::format::out;
use anyhow::{Context, ensure};
use dlog_client::Client;
use dlog_core::copy::PROMOTED;
use std::time::Duration;

/// How long the source must take no records.
const QUIET: Duration = Duration::from_secs(2);

pub async fn run(args: PromoteArgs) -> anyhow::Result<Exit> {
    let mirror = Mirror::connect(&args.source, None).await?;
    let mut first = mirror.first_survey().await?;
    ensure!(!first.topics.is_empty(), "the source shows no topic to promote");
    for topic in first
        .topics
        .iter_mut()
        .filter(|topic| topic.state == State::Mirroring && topic.lacks_partitions() && !args.dry_run)
    {
        match Copying::check(&mirror, topic).await {
            Ok(()) => setup::complete(&mirror, topic).await?,
            Err(error) => topic.stop(&error),
        }
    }
    mirror.read_bounds(&mut first).await;
    check(&args, &first, &first, &[])?;
    let goal = if args.dry_run { Goal::Check } else { Goal::PresentEnd(mirror.timeout) };
    once::copy_records(&mirror, &mut first, goal).await;
    tokio::time::sleep(QUIET).await;
    let (copied, groups) = once::copy_offsets(&mirror, &first, goal).await?;
    let mut last = mirror.measure(&copied).await?;
    check(&args, &first, &last, &groups)?;
    groups.iter().filter_map(warning).for_each(out::note);
    promote(&args, &mirror.client, &mut last.topics).await?;
    report::print(args.source.output, &last.topics, &groups)
}

pub async fn force(args: PromoteArgs) -> anyhow::Result<Exit> {
    let asks = !args.yes && !args.dry_run;
    if asks {
        confirm::check_terminal("promote --force", "dlog mirror promote --force --yes")?;
    }
    let client = args.source.client.connect().await?;
    let chosen = copies(&client).await?.into_iter().filter(|copy| args.source.has_topic(&copy.name));
    let mut topics = Vec::from_iter(chosen.map(|copy| Topic::new(None, Some(copy.clone()), copy.name)));
    topics.retain(|topic| topic.mirrors().is_some());
    args.source.check_topics(topics.iter().map(|topic| topic.name.as_str()), "mirror in this cluster")?;
    ensure!(!topics.is_empty(), "this cluster has no mirror to promote");
    let names = Vec::from_iter(topics.iter().filter(|topic| topic.is_wanted()).map(|topic| topic.name.clone()));
    if !names.is_empty() {
        out::note(
            "warning: what the mirror hasn't copied stays behind. A transaction may be here in part, and offsets that \
             are stored elsewhere may lie beyond the end",
        );
        if asks {
            confirm::agreed(&format!("Promote {}?", selection::list(&names))).await?;
        }
    }
    promote(&args, &client, &mut topics).await?;
    report::print(args.source.output, &topics, &[])
}

/// Fails unless the source has stood still between two surveys.
fn check(args: &PromoteArgs, first: &Survey, last: &Survey, groups: &[Group]) -> anyhow::Result<()> {
    let obstacles = Vec::from_iter(last.topics.iter().filter_map(|topic| obstacle(first.topic(&topic.name), topic)));
    if obstacles.is_empty() {
        return Ok(());
    }
    // The refusal matters more than a closed pipe.
    let _ = report::print(args.source.output, &last.topics, groups);
    let message = format!(
        "nothing was promoted: {}\nnext: stop the source's producers and let `dlog mirror run` copy all topics, or \
         choose some with --topic or --exclude",
        selection::list(&obstacles)
    );
    Err(ExitError { exit: Exit::Unsafe, message }.into())
}

fn obstacle(before: Option<&Topic>, topic: &Topic) -> Option<String> {
    let of_partition = |(partition, now): (usize, &Offsets)| {
        let earlier = before.and_then(|topic| topic.partitions.get(partition)?.source);
        let why = match earlier.zip(now.source) {
            None => "is new at the source, or has no leader there",
            Some((earlier, now)) if earlier.high_watermark != now.high_watermark => "has grown at the source",
            Some((_, now)) if now.last_stable < now.high_watermark => {
                "has an open transaction or is growing at the source"
            }
            Some(_) => return None,
        };
        Some(format!("{}/{partition} {why}", topic.name))
    };
    match topic.state {
        State::Promoted => None,
        State::Mirroring => topic.partitions.iter().enumerate().find_map(of_partition),
        state => Some(format!("topic {} is in the state {}", topic.name, state.name())),
    }
}

fn warning(group: &Group) -> Option<String> {
    let what = match group.state {
        _ if group.has_members_at_source => "has members at the source, whose further commits aren't copied",
        GroupState::Ahead => "is ahead of the source, and keeps its offsets; `dlog group seek` moves them",
        _ => return None,
    };
    Some(format!("warning: group {} {what}", group.name))
}

/// Returns once every leader takes records.
async fn promote(args: &PromoteArgs, client: &Client, topics: &mut [Topic]) -> anyhow::Result<()> {
    let admin = client.admin();
    let change = async |topic: &Topic, dry_run| {
        let changed = admin.alter_topic(&topic.name, [(PROMOTED.to_owned(), "true".to_owned())].into(), dry_run).await;
        changed.map(drop).with_context(|| format!("can't promote topic {}; the same command goes on", topic.name))
    };
    let change_all = async |dry_run| {
        anyhow::Result::<()>::from_iter(
            together(topics.iter().filter(|it| it.is_wanted()).map(|it| change(it, dry_run))).await,
        )
    };
    // A missing permission shows before any topic has changed.
    change_all(true).await?;
    if args.dry_run {
        out::note("the topics can be promoted; nothing was changed");
        return Ok(());
    }
    change_all(false).await?;
    topics.iter_mut().for_each(|topic| topic.state = State::Promoted);
    let targets = Vec::from_iter(topics.iter().flat_map(Topic::targets));
    let confirmed = Result::<(), _>::from_iter(together(targets.iter().map(|it| admin.confirm_source(it))).await);
    confirmed.context("the topics are promoted, but not every partition has a leader that knows it")?;
    out::note(format!("promoted {}; restart their clients with dlog's address", selection::topics(topics.len())));
    Ok(())
}
