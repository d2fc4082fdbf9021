//! `dlog mirror check`: reads the source, and lists what a move from it needs. It doesn't ask dlog.

mod access;
mod defaults;

use super::facts::{Facts, Topic};
use super::plan::{Options, differences, plan};
use super::retries::retry;
use super::verdict::{Finding, Severity, list};
use super::{hidden, settings, survey, together};
use crate::kafka::{Fetcher, Kafka, Metadata};
use dlog_core::limits::BATCH_BYTES_MAX;
use dlog_core::text::flag;
use dlog_core::{Offset, TopicName, copy, units};
use dlog_replication::settings::REMOTE_STORAGE;
use tokio::time::Instant;

#[derive(Debug, Default)]
pub struct Checked {
    pub topics: usize,
    pub partitions: usize,
    pub groups: usize,
    /// All but the warnings keep a move from working.
    pub findings: Vec<Finding>,
    /// They give dlog the source's users, permissions, quotas and defaults of topics.
    pub commands: Vec<String>,
}

/// # Errors
/// If the source doesn't answer.
pub async fn run(source: &Kafka, options: &Options) -> anyhow::Result<Checked> {
    let selection = &options.selection;
    let read = async || {
        let metadata = source.metadata(Instant::now()).await?;
        let mut facts = Facts::default();
        survey::add_source(&mut facts, source, &metadata, selection).await?;
        survey::read_bounds(&mut facts, source, &metadata).await;
        facts.groups = survey::source_groups(&facts, source, &metadata, selection, false).await;
        hidden::find(&mut facts, source, &metadata, selection).await?;
        anyhow::Ok((facts, metadata))
    };
    let (mut facts, metadata) = retry(source.timeout(), read).await?;
    selection
        .check_topics(metadata.topics.keys().map(String::as_str), "topic that the source shows")?;
    facts
        .groups
        .all
        .iter_mut()
        .filter(|it| it.name.is_empty())
        .for_each(|it| it.copy = Err(survey::NAMELESS.to_owned()));
    // The plan for an empty dlog knows what a mirror would refuse or leave out.
    let mut findings = plan(&facts, options).verdict.findings;
    findings.retain(|finding| finding.severity != Severity::Lag);
    findings.extend(facts.groups.all.iter().flat_map(differences));
    let obstacles = ["topics_passed_over", "topics_hidden", "group_protocol"];
    for finding in findings.iter_mut().filter(|finding| obstacles.contains(&finding.code)) {
        finding.severity = Severity::Obstacle;
    }
    findings.extend(facts.topics.iter().flat_map(|topic| of_settings(topic, options)));
    let fetcher = Fetcher::new(None);
    let mut unread =
        together(facts.topics.iter().map(|topic| read_first(source, &fetcher, &metadata, topic)))
            .await;
    unread.sort_by_key(|finding| finding.as_ref().map(|finding| finding.topic.clone()));
    findings.extend(unread.into_iter().flatten());
    let access = source.access(&metadata).await;
    let (mut commands, of_access) = access::translate(&access);
    findings.extend(of_access);
    match source.broker_settings(&metadata).await {
        Ok(settings) => {
            if access.has_authorizer {
                findings.extend(access::of_authorizer(&settings, facts.hidden.by_default));
            }
            let known = settings.into_iter().filter_map(|(key, value)| Some((key, value?)));
            let (command, refused) = defaults::translate(&known.collect());
            commands.extend(command);
            findings.extend(refused);
        }
        Err(error) => {
            let detail = format!(
                "the source's defaults for new topics, and its super.users, are unknown: {error}"
            );
            let next = "set them with `dlog cluster defaults`; otherwise new topics keep their \
                        records forever";
            findings.push(Finding::new("defaults_unknown", Severity::Warning, detail, next));
        }
    }
    Ok(Checked {
        topics: facts.topics.len(),
        partitions: facts.topics.iter().map(|topic| topic.partitions.len()).sum(),
        groups: facts.groups.all.len(),
        findings,
        commands,
    })
}

fn of_settings(topic: &Topic, options: &Options) -> Vec<Finding> {
    let name = &topic.name;
    let mut findings = Vec::new();
    let exclude = format!("leave it out with {}", flag("--exclude", name));
    if !TopicName::new(name).is_ok_and(|name| !name.is_reserved()) {
        let detail = format!("dlog has no topics with the name {name}");
        findings.push(Finding::new("topic_name", Severity::Obstacle, detail, &exclude));
    }
    let Some(Ok(of_source)) = topic.source.as_ref().map(|source| &source.settings) else {
        return findings;
    };
    let value = |key: &str| {
        of_source.iter().find(|setting| setting.name == key).map(|setting| setting.value.as_str())
    };
    let too_large = value("max.message.bytes")
        .and_then(|bytes| bytes.parse::<usize>().ok())
        .filter(|bytes| *bytes > BATCH_BYTES_MAX);
    if let Some(bytes) = too_large
        && !options.config.contains_key("max.batch.bytes")
    {
        let [theirs, ours] = units::show_bytes_distinct([bytes as u64, BATCH_BYTES_MAX as u64]);
        let detail = format!(
            "topic {name} takes records of {theirs} (max.message.bytes={bytes}), and dlog none \
             above {ours}"
        );
        let next = "lower that setting if no producer needs it; `run --accept-loss` skips such \
                    records and lists them";
        findings.push(Finding::new("record_size", Severity::Obstacle, detail, next));
    }
    let is_copied = settings::of_source(of_source).contains_key(REMOTE_STORAGE)
        || options.config.contains_key(REMOTE_STORAGE);
    if value(REMOTE_STORAGE) == Some("true") && !is_copied {
        let detail = format!(
            "topic {name} is tiered at the source, and its whole copy would be on dlog's disks"
        );
        findings.push(Finding::new(
            "tiered",
            Severity::Warning,
            detail,
            format!("give --config {REMOTE_STORAGE}=true"),
        ));
    }
    findings.into_iter().map(|finding| finding.of_topic(name)).collect()
}

/// Reads a topic's oldest batch, which needs the permission, and shows a format that is too old.
async fn read_first(
    source: &Kafka,
    fetcher: &Fetcher,
    metadata: &Metadata,
    topic: &Topic,
) -> Option<Finding> {
    let name = &topic.name;
    let found = |detail: String, next: &str| {
        let next = format!("{next}, or leave the topic out with {}", flag("--exclude", name));
        Some(Finding::new("unreadable", Severity::Obstacle, detail, next).of_topic(name))
    };
    let silent =
        topic.partitions.iter().enumerate().filter(|(_, partition)| partition.source.is_none());
    let silent = Vec::from_iter(silent.map(|(number, _)| number.to_string()));
    if !silent.is_empty() {
        return found(
            format!("topic {name} has partitions that don't answer: {}", list(&silent)),
            "check that they have leaders",
        );
    }
    let routes = metadata.topics.get(name)?.routes.iter().zip(&topic.partitions);
    let mut filled = routes.filter_map(|(route, partition)| route.as_ref().zip(partition.source));
    let (route, bounds) = filled.find(|(_, bounds)| bounds.log_start < bounds.last_stable)?;
    let from = Offset(bounds.log_start);
    match fetcher.fetch(source, route, from, false).await {
        Ok(fetched) => {
            let unfit =
                copy::convert(&fetched.records, from, fetched.aborts, dlog_core::SizeClass::Large)
                    .err()?;
            found(
                format!("{name}/{}: {unfit}", route.partition),
                "let those records expire, skip them with `run --accept-loss`",
            )
        }
        Err(error) if error.is_permanent() => {
            found(format!("topic {name} can't be read: {error}"), "give the login Read on it")
        }
        Err(error) => found(format!("topic {name} can't be read: {error}"), "check again"),
    }
}
