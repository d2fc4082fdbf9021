//! Plans a copy's log starts, and finds the records that it lacks.

use super::{Options, Plan, Purpose, Step};
use crate::facts::{Facts, History, Partition, Topic};
use crate::settings::parsed;
use crate::verdict::{Finding, GROWING, Severity, list, offsets};
use dlog_client::v1::CopyLoss;
use dlog_core::text::{command, flag};
use std::collections::BTreeMap;
use std::ops::Range;

/// `may_trim` says that the source is known to decide the retention, unless an operator does.
pub fn plan(facts: &Facts, topic: &Topic, options: &Options, may_trim: bool, plan: &mut Plan) {
    let mut starts = BTreeMap::<bool, BTreeMap<u32, u64>>::new();
    let mut unknown = Vec::new();
    for (number, partition) in topic.copied_partitions().iter().enumerate() {
        let is_checked = partition.task.history == History::Same;
        let both = partition.source.zip(partition.copy.clone());
        if (both.is_none() || !is_checked) && partition.task.failure.is_none() {
            unknown.push(number.to_string());
        }
        let Some((source, copy)) = both else { continue };
        let start = source.log_start.min(copy.end);
        if start > copy.start && is_checked {
            starts.entry(copy.start == 0).or_default().insert(number as u32, start);
        }
        let findings = [
            missing(facts, topic, number, options),
            at_end(topic, number),
            expiring(facts, topic, number, options),
        ];
        findings.into_iter().flatten().for_each(|finding| plan.find(finding));
    }
    if may_trim && !topic.has_own_retention(&options.config) {
        let trim = |(is_first, starts)| Step::Trim { topic: topic.name.clone(), starts, is_first };
        plan.steps.extend(starts.into_iter().map(trim));
    }
    if !unknown.is_empty() {
        let detail = format!(
            "topic {} has partitions that a side hasn't reported: {}",
            topic.name,
            list(&unknown)
        );
        plan.find(
            Finding::new("unchecked", Severity::Unknown, detail, "check that they have leaders")
                .of_topic(&topic.name),
        );
    }
    let findings =
        lag(topic).into_iter().chain(losses(topic)).chain(differences(facts, topic, options));
    findings.for_each(|finding| plan.find(finding));
}

fn lag(topic: &Topic) -> Option<Finding> {
    let behind = |partition: &Partition| {
        Some(partition.source?.last_stable.saturating_sub(partition.copy.as_ref()?.end))
    };
    let lag = topic.partitions.iter().filter_map(behind).fold(0, u64::saturating_add);
    let detail = format!("topic {} is {lag} offsets behind the source", topic.name);
    (lag > 0).then(|| Finding::new("lag", Severity::Lag, detail, "").of_topic(&topic.name))
}

/// What keeps the copy from reaching the source's end.
fn at_end(topic: &Topic, number: usize) -> Option<Finding> {
    let partition = &topic.partitions[number];
    let source = partition.source?;
    let name = format!("{}/{number}", topic.name);
    if let Some(earlier) = partition.earlier_end.filter(|earlier| *earlier < source.high_watermark)
    {
        let next = "stop its producers, and take away their permission to write there";
        let finding = Finding::new(
            GROWING,
            Severity::Obstacle,
            format!("{name} has grown at the source"),
            next,
        );
        return Some(finding.of_offsets(&topic.name, number, earlier..source.high_watermark));
    }
    let held = source.last_stable.max(partition.copy.as_ref()?.end)..source.high_watermark;
    (!held.is_empty()).then(|| {
        let detail = format!(
            "{name} has an open transaction at the source, which holds back {}",
            offsets(&held)
        );
        let finding = Finding::new(
            "open_transaction",
            Severity::Obstacle,
            detail,
            "let it end, or abort it there",
        );
        finding.of_offsets(&topic.name, number, held)
    })
}

/// The groups whose offset at the source is below this one.
fn groups_below<'a>(
    facts: &'a Facts,
    topic: &Topic,
    partition: usize,
    offset: u64,
) -> Vec<&'a str> {
    let below = facts.groups.all.iter().filter(|group| {
        let mut positions = group.source.iter().flatten();
        let is_below = positions.any(|at| {
            at.topic == topic.name && at.partition as usize == partition && at.offset < offset
        });
        let key = (topic.name.clone(), partition as u32);
        let in_dlog = group.copy.iter().find_map(|copy| copy.positions.get(&key));
        is_below && in_dlog.is_none_or(|at| at.offset < offset || at.copied == Some(at.offset))
    });
    below.map(|group| group.name.as_str()).collect()
}

/// The records that the source has below the copy's log start.
fn missing(facts: &Facts, topic: &Topic, number: usize, options: &Options) -> Option<Finding> {
    let partition = &topic.partitions[number];
    let source = partition.source?;
    let range = partition.first_record.unwrap_or(source.log_start)
        ..partition.copy.as_ref()?.start.min(source.last_stable);
    if range.is_empty() {
        return None;
    }
    let groups = groups_below(facts, topic, number, range.end);
    let unread = if groups.is_empty() {
        String::new()
    } else {
        format!("; these groups need them: {}", list(&groups))
    };
    let detail = format!(
        "dlog has deleted {} of {}/{number}, which the source still has{unread}",
        offsets(&range),
        topic.name
    );
    let next = format!(
        "copy the topic again after `{}`, or promote it with --accept-loss",
        command("dlog topic delete", &[&topic.name], "")
    );
    // A standby with a shorter retention is as its operator wants it.
    let is_wanted = topic.has_own_retention(&options.config) && groups.is_empty();
    let severity = if is_wanted { Severity::Obstacle } else { Severity::Loss };
    Some(Finding::new("missing", severity, detail, next).of_offsets(&topic.name, number, range))
}

/// The records that the copied retention deletes as soon as the promotion lets it.
fn expiring(facts: &Facts, topic: &Topic, number: usize, options: &Options) -> Option<Finding> {
    let partition = topic.partitions.get(number)?;
    if options.purpose != Purpose::Promote {
        return None;
    }
    let copy = partition.copy.clone()?;
    let settings = parsed(&topic.copy.as_ref()?.config);
    let limit =
        settings.size_limit().filter(|limit| partition.bytes > *limit && !settings.discards_new());
    // Records differ in size, so only half of what fits on average counts as safe.
    let safe = limit.map(|limit| {
        ((copy.end - copy.start) as f64 * limit as f64 / partition.bytes as f64 / 2.0) as u64
    });
    let below = safe.map_or(0, |safe| copy.end - safe).max(partition.aged_below).min(copy.end);
    let range = copy.start.max(partition.source?.log_start)..below;
    if range.is_empty() {
        return None;
    }
    let groups = groups_below(facts, topic, number, range.end);
    let mut detail = format!(
        "after the promotion, retention may soon delete {} of {}/{number}",
        offsets(&range),
        topic.name
    );
    if !groups.is_empty() {
        detail += &format!("; these groups need them: {}", list(&groups));
    }
    let key = if limit.is_some() { "retention.bytes" } else { "retention.ms" };
    let next = format!(
        "`{}` keeps them, if it runs before the promotion",
        command("dlog topic alter", &[&topic.name], &format!("--config {key}=unlimited"))
    );
    let severity = if groups.is_empty() { Severity::Warning } else { Severity::Obstacle };
    Some(Finding::new("expiring", severity, detail, next).of_offsets(&topic.name, number, range))
}

/// The offsets that the source has deleted behind the copy's end. An empty copy that was never
/// complete simply begins at the source's log start.
fn expired(topic: &Topic, partition: &Partition) -> Option<Range<u64>> {
    let end = partition.copy.as_ref().map_or(0, |copy| copy.end);
    let was_complete = topic.own_notes().is_some_and(|notes| notes.current_ms != 0);
    let range = end..partition.source?.log_start;
    (!range.is_empty() && (end > 0 || was_complete) && topic.loses_at_log_start()).then_some(range)
}

/// What a mirror has passed over, or is about to.
fn losses(topic: &Topic) -> Vec<Finding> {
    let mut all = Vec::from_iter(
        topic.own_notes().into_iter().flat_map(|notes| notes.losses.iter().copied()),
    );
    for (number, partition) in (0..).zip(&topic.partitions) {
        let is_known =
            partition.copy.is_some() || number as usize >= topic.copied_partitions().len();
        let coming = if is_known { expired(topic, partition) } else { None };
        let coming = coming.map(|range| CopyLoss {
            partition: number,
            from: range.start,
            to: range.end,
            is_skipped: false,
        });
        for loss in partition.task.losses.iter().copied().chain(coming) {
            let covers = |it: &CopyLoss| {
                it.partition == loss.partition && it.from <= loss.from && loss.to <= it.to
            };
            if !all.iter().any(covers) {
                all.push(loss);
            }
        }
    }
    all.iter().map(|loss| loss_finding(&topic.name, loss)).collect()
}

fn loss_finding(topic: &str, loss: &CopyLoss) -> Finding {
    let range = loss.from..loss.to;
    let what = format!("{} of {topic}/{}", offsets(&range), loss.partition);
    let finding = if loss.is_skipped {
        let detail =
            format!("records are lost: the mirror has skipped {what}, which dlog can't take");
        Finding::new(
            "skipped",
            Severity::Loss,
            detail,
            "save them from the source; `promote` needs --accept-loss",
        )
    } else {
        let detail =
            format!("records are lost: the source has deleted {what} before they were copied");
        let next = format!(
            "accept that with `dlog mirror run --once --accept-loss {}`",
            flag("--topic", topic)
        );
        Finding::new("expired", Severity::Loss, detail, next)
    };
    finding.of_offsets(topic, loss.partition as usize, range)
}

/// Whether the source may have removed a tombstone before it was copied, so that its key is still
/// there.
pub fn may_lack_tombstones(facts: &Facts, topic: &Topic) -> bool {
    let settings = topic.source_settings();
    let longest_wait_ms = topic
        .own_notes()
        .zip(facts.age_ms(topic))
        .map(|(notes, age)| notes.longest_wait_ms.max(age));
    // The two clusters' clocks may differ.
    settings.cleanup_policy().compacts()
        && longest_wait_ms.is_none_or(|wait| wait >= settings.delete_retention_ms() / 2)
}

fn differences(facts: &Facts, topic: &Topic, options: &Options) -> Option<Finding> {
    let name = &topic.name;
    let verify = format!("`dlog mirror verify {}`", flag("--topic", name));
    let finding = match &topic.attempts.differences {
        Some(Ok(differences)) => {
            let first = differences.first()?;
            let detail = format!(
                "{name}/{}: the record at offset {} is {} in dlog",
                first.partition, first.offset, first.why
            );
            let delete = command("dlog topic delete", &[name], "");
            let next = format!(
                "{verify} lists more; copy the topic again after `{delete}`, or promote it with \
                 --accept-loss"
            );
            Finding::new("records_differ", Severity::Loss, detail, next)
        }
        Some(Err(why)) => Finding::new(
            "unchecked",
            Severity::Unknown,
            format!("topic {name} can't be compared: {why}"),
            "",
        ),
        None if !may_lack_tombstones(facts, topic) => return None,
        None => {
            let detail = format!(
                "topic {name} may have keys whose tombstones expired at the source before they \
                 were copied"
            );
            let severity = match options.purpose {
                Purpose::Promote => Severity::Unknown,
                _ => facts.age_ms(topic).map(|_| Severity::Warning)?,
            };
            Finding::new(
                "tombstones_unknown",
                severity,
                detail,
                format!("{verify} finds out, and so does `promote`"),
            )
        }
    };
    Some(finding.of_topic(name))
}

/// Finds the records that have reached the source too late.
pub fn after_promotion(facts: &Facts, topic: &Topic, plan: &mut Plan) {
    let Some(source) = &topic.source else { return };
    let name = &topic.name;
    let is_recreated = facts.is_recreated(topic);
    let mut unknown = Vec::new();
    for (number, partition) in topic.partitions.iter().enumerate().take(source.partitions) {
        let Some(source) = partition.source else {
            unknown.push(number.to_string());
            continue;
        };
        // Without notes, only a source that is ahead of all that dlog has shows it.
        let Some(end) = topic.promoted_end(number).or(partition.copy.as_ref().map(|copy| copy.end))
        else {
            continue;
        };
        let has_shrunk = topic.promoted_end(number).is_some_and(|end| source.high_watermark < end);
        let is_other = is_recreated || has_shrunk;
        let late = if is_other { 0 } else { end }..source.high_watermark;
        if late.is_empty() {
            continue;
        }
        let mut detail = format!(
            "the source got {} of {name}/{number}, which the promoted topic lacks",
            offsets(&late)
        );
        if is_other {
            detail += "; its topic was created again, or has lost records";
        }
        if source.log_start > late.start {
            detail += &format!("; it has deleted those below {}", source.log_start);
        }
        let next = format!(
            "stop the producers that still write there, and send those records to dlog (markers \
             and aborted ones need nothing); then delete the topic at the source, or give {}",
            flag("--exclude", name)
        );
        plan.find(
            Finding::new("late", Severity::Loss, detail, next).of_offsets(name, number, late),
        );
    }
    if !unknown.is_empty() {
        let detail = format!(
            "the source hasn't reported the ends of these partitions of {name}: {}",
            list(&unknown)
        );
        plan.find(
            Finding::new("unchecked", Severity::Unknown, detail, "check that they have leaders")
                .of_topic(name),
        );
    }
    if topic.promoted_end(0).is_none() {
        let detail = format!(
            "dlog doesn't know where {name} ended when it was promoted, so late records may go \
             unnoticed"
        );
        plan.find(Finding::new("ends_unknown", Severity::Warning, detail, "").of_topic(name));
    }
    if topic.notes.as_ref().is_some_and(|notes| !notes.promoted_from.is_empty())
        && topic.mirrors().is_none()
    {
        let detail =
            format!("topic {name} was promoted and then deleted in dlog, and is left alone");
        let next =
            format!("to copy it again, run `dlog mirror run --recopy {}`", flag("--topic", name));
        plan.find(Finding::new("deleted_in_dlog", Severity::Warning, detail, next).of_topic(name));
    }
}
