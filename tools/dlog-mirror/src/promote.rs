//! `dlog mirror promote`: ends a mirror, so that producers can write to its topics.

use super::facts::{Facts, MirrorState, Topic};
use super::once::Report;
use super::plan::{Options, may_lack_tombstones, plan, promotable};
use super::steps::send_notes;
use super::verdict::list;
use super::{Mirror, survey, together, verify};
use anyhow::{Context, ensure};
use dlog_client::Client;
use dlog_client::v1::CopyNote;
use dlog_core::copy::PROMOTED;
use dlog_format::exit::ExitError;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// How long the source must take no records.
const QUIET: Duration = Duration::from_secs(2);

/// Copies the rest, and returns the verdict on a promotion.
///
/// # Errors
/// If a whole side doesn't answer.
pub async fn prepare(mirror: &Arc<Mirror>) -> anyhow::Result<Report> {
    let mut facts = mirror.first_survey().await?;
    ensure!(!facts.topics.is_empty(), "the source shows no topic to promote");
    let quiet_until = Instant::now() + QUIET;
    for partition in facts.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
        partition.earlier_end = partition.source.map(|source| source.high_watermark);
    }
    // A comparison takes long, and needs only the records that are there already.
    let is_doubtful = |topic: &Topic| {
        facts.is(topic, MirrorState::Mirroring) && may_lack_tombstones(&facts, topic)
    };
    let doubtful = Vec::from_iter(
        facts.topics.iter().filter(|topic| is_doubtful(topic)).map(|it| it.name.clone()),
    );
    verify::compare(mirror, &mut facts, |topic| doubtful.contains(&topic.name)).await;
    let mut facts = mirror.catch_up(facts, quiet_until).await?;
    // These were created just now, or have become doubtful meanwhile.
    let late = facts
        .topics
        .iter()
        .filter(|it| it.attempts.differences.is_none() && facts.is(it, MirrorState::Mirroring));
    let late =
        Vec::from_iter(late.filter(|it| may_lack_tombstones(&facts, it)).map(|it| it.name.clone()));
    if !late.is_empty() {
        verify::compare(mirror, &mut facts, |topic| late.contains(&topic.name)).await;
        facts = mirror.full_survey(&facts).await?;
    }
    let mut report = Report::of(facts, mirror);
    if mirror.options.dry_run {
        // The real command would have made up for these.
        report
            .verdict
            .findings
            .retain(|it| it.severity != super::verdict::Severity::Lag || it.code == "absent");
    }
    Ok(report)
}

/// The mirrors that `--force` promotes. The source isn't asked.
///
/// # Errors
/// If there are none, or those of several sources and no `--topic` chooses among them.
pub async fn prepare_forced(client: &Client, options: &Options) -> anyhow::Result<Report> {
    let mut facts = survey::own_side(client, &options.selection).await?;
    facts.topics.retain(|topic| topic.mirrors().is_some());
    options.selection.check_topics(
        facts.topics.iter().map(|topic| topic.name.as_str()),
        "mirror in this cluster",
    )?;
    ensure!(!facts.topics.is_empty(), "this cluster has no mirror to promote");
    let source_of = |topic: &Topic| Some(topic.mirrors()?.split('/').next()?.to_owned());
    let sources = BTreeSet::from_iter(facts.topics.iter().filter_map(source_of));
    if sources.len() > 1 && options.selection.topics.is_empty() {
        let of = |source: &String| {
            let topics =
                facts.topics.iter().filter(|topic| source_of(topic).as_ref() == Some(source));
            format!("cluster {source}: {}", list(&Vec::from_iter(topics.map(|topic| &topic.name))))
        };
        return Err(ExitError::usage(format!(
            "this cluster mirrors several sources, and --force asks none of them ({})\n\
             next: choose the topics with --topic",
            Vec::from_iter(sources.iter().map(of)).join("; ")
        )));
    }
    Ok(Report { verdict: plan(&facts, options).verdict, facts })
}

/// The names of the topics that [`finish`] promotes.
pub fn names(facts: &Facts) -> Vec<String> {
    promotable(facts).map(|at| facts.topics[at].name.clone()).collect()
}

/// Promotes the topics, and returns once every leader takes records.
///
/// # Errors
/// If dlog refuses or doesn't answer. The same command goes on.
pub async fn finish(
    client: &Client,
    Report { facts, verdict }: &mut Report,
    dry_run: bool,
) -> anyhow::Result<()> {
    let admin = client.admin();
    let chosen = Vec::from_iter(promotable(facts));
    let change = async |at: usize, dry_run| {
        let name = &facts.topics[at].name;
        let changed = admin
            .alter_topic(name, [(PROMOTED.to_owned(), "true".to_owned())].into(), dry_run)
            .await;
        changed
            .map(drop)
            .with_context(|| format!("can't promote topic {name}; the same command goes on"))
    };
    let change_all = async |dry_run| {
        anyhow::Result::<()>::from_iter(
            together(chosen.iter().map(|at| change(*at, dry_run))).await,
        )
    };
    // A missing permission shows before any topic has changed.
    change_all(true).await?;
    if dry_run {
        return Ok(());
    }
    // A partition without a leader counts as empty, so that all of the source's records there show
    // as late.
    let ends = |topic: &Topic| {
        Vec::from_iter(
            topic.copied_partitions().iter().map(|it| it.copy.as_ref().map_or(0, |it| it.end)),
        )
    };
    let notes = chosen
        .iter()
        .map(|at| &facts.topics[*at])
        .map(|topic| CopyNote { ends: ends(topic), ..topic.note() });
    send_notes(client, notes.collect())
        .await
        .context("can't note where the topics end; nothing was promoted")?;
    change_all(false).await?;
    for at in chosen {
        let topic = &mut facts.topics[at];
        let ends = ends(topic);
        topic.notes.get_or_insert_default().ends = ends;
        topic
            .copy
            .iter_mut()
            .for_each(|copy| _ = copy.config.insert(PROMOTED.to_owned(), "true".to_owned()));
        verdict.states[at] = MirrorState::Promoted;
    }
    let promoted = facts
        .topics
        .iter()
        .filter(|topic| topic.mirrors().is_some() && facts.is(topic, MirrorState::Promoted));
    let targets = Vec::from_iter(promoted.flat_map(Topic::targets));
    let confirmed = Result::<(), _>::from_iter(
        together(targets.iter().map(|it| admin.confirm_source(it))).await,
    );
    confirmed.context("the topics are promoted, but not every partition has a leader that knows it")
}
