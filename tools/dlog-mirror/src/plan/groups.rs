//! Plans committed offsets. They need no translation, but must not pass the copy's end, nor undo
//! what somebody else has committed in dlog.

use super::{Options, Plan, Purpose, Step};
use crate::facts::{Committed, Facts, Group, GroupCopy, History, MirrorState, Topic};
use crate::verdict::{Finding, GroupState, Severity, list};
use dlog_client::v1::GroupPosition;
use dlog_core::queue::settings::{DEAD_LETTER, RETRY_DELAY};
use dlog_core::text::{command, flag, quote};
use std::cmp::Ordering;

/// One offset of the source, and what dlog has in its place.
struct Pair<'a> {
    source: &'a GroupPosition,
    known: Option<&'a Committed>,
    is_promoted: bool,
    /// The offset that dlog should end up with.
    goal: u64,
    /// The greatest offset that may be committed now; `None` if none may.
    limit: Option<u64>,
}

pub fn plan(facts: &Facts, group: &Group, options: &Options, plan: &mut Plan) {
    let name = &group.name;
    let (positions, copy) = match (&group.source, &group.copy, &group.failure) {
        (Ok(positions), Ok(copy), None) => (positions, copy),
        (Err(why), ..) | (_, Err(why), _) | (.., Some(why)) => {
            let detail = format!("group {} is not copied: {why}", quote(name));
            let cause = if group.has_open_transaction {
                "let its open transaction end"
            } else {
                "remove the cause"
            };
            let next = format!("{cause}, or leave it out with {}", flag("--exclude-group", name));
            plan.find(Finding::new("group_failed", Severity::Unknown, detail, next).of_group(name));
            return plan.verdict.groups.push((name.clone(), GroupState::Unknown));
        }
    };
    let pairs = Vec::from_iter(
        positions.iter().filter_map(|at| Pair::of(facts, facts.topic(&at.topic)?, at, copy)),
    );
    let is_topicless = group.queue.is_some() && positions.is_empty();
    let Some(state) =
        pairs.iter().map(Pair::state).max().or(is_topicless.then_some(GroupState::Equal))
    else {
        return;
    };
    // Settings that only dlog's queue has stay, and after a promotion so do its changes.
    let is_mirrored = pairs.iter().any(|pair| !pair.is_promoted);
    let lacks_settings = group.queue.as_ref().is_some_and(|wanted| match &copy.queue {
        Some(own) => {
            is_mirrored && wanted.settings.iter().any(|(key, value)| own.get(key) != Some(value))
        }
        None => is_mirrored || is_topicless || options.purpose == Purpose::Promote,
    });
    let state =
        if lacks_settings && state == GroupState::Equal { GroupState::Behind } else { state };
    plan.verdict
        .groups
        .push((name.clone(), if copy.has_members { GroupState::InUse } else { state }));
    // A promoted topic gets late offsets only from another `promote`.
    let wanted =
        pairs.iter().filter(|pair| !pair.is_promoted || options.purpose == Purpose::Promote);
    let commits = Vec::from_iter(wanted.filter_map(|pair| pair.commit()));
    if (lacks_settings || !commits.is_empty()) && !copy.has_members {
        let queue = if lacks_settings {
            group.queue.as_ref().map(|queue| queue.settings.clone())
        } else {
            None
        };
        plan.steps.push(Step::Commit { group: name.clone(), positions: commits, queue });
    }
    let findings = pairs.iter().filter_map(|pair| pair.finding(name, copy.has_members, options));
    plan.verdict
        .findings
        .extend(findings.rev().max_by_key(|finding| finding.severity).map(|it| it.of_group(name)));
    let has_ended =
        options.purpose == Purpose::Promote || pairs.iter().any(|pair| pair.is_promoted);
    if group.has_members_at_source && has_ended {
        let detail = format!(
            "group {} has members at the source, whose further commits aren't copied",
            quote(name)
        );
        let next = "stop them, and run `dlog mirror promote` again";
        plan.find(Finding::new("group_at_source", Severity::Warning, detail, next).of_group(name));
    }
    // The jobs of a source that is dlog are copied. A promotion finds out whether that works.
    let copies_jobs =
        facts.has_dlog_as_source() && (options.purpose != Purpose::Promote || options.dry_run);
    // These change with every job, so a running mirror doesn't print them.
    if options.purpose != Purpose::Run {
        let holds = |finding: &Finding| !copies_jobs || finding.code != "jobs_redelivered";
        plan.verdict.findings.extend(differences(group).filter(holds));
    }
    if options.purpose == Purpose::Promote && !copies_jobs {
        plan.verdict.findings.extend(dead_jobs(group));
    }
}

/// Kafka's protocol doesn't tell which jobs are dead, or whether any is.
fn dead_jobs(group: &Group) -> Option<Finding> {
    let name = quote(&group.name);
    let settings = &group.queue.as_ref()?.settings;
    let detail = match settings.get(DEAD_LETTER).filter(|topic| !topic.is_empty()) {
        Some(topic) => format!(
            "the dead jobs of queue {name} will be its letters in {topic}, even those that were \
             retried or discarded"
        ),
        // Only dlog has this setting, and Kafka keeps no dead jobs.
        None if settings.contains_key(RETRY_DELAY) => {
            format!("if queue {name} has dead jobs, they are not copied")
        }
        None => return None,
    };
    let list = command("dlog queue jobs", &[&group.name], "--state dead");
    let next = format!("compare `{list}` in both clusters before a retry");
    Some(Finding::new("dead_jobs_uncopied", Severity::Warning, detail, next).of_group(&group.name))
}

/// How a group will behave otherwise in dlog, although its offsets are copied.
pub fn differences(group: &Group) -> impl Iterator<Item = Finding> {
    let name = quote(&group.name);
    let mut findings = Vec::new();
    if group.is_streams {
        let detail = format!("group {name} uses group.protocol=streams, which dlog lacks");
        let next = "set group.protocol=classic in its application";
        findings.push(Finding::new("group_protocol", Severity::Warning, detail, next));
    }
    if let Some(count) =
        group.queue.as_ref().map(|queue| queue.redelivered).filter(|count| *count > 0)
    {
        let detail = format!(
            "queue {name} will redeliver up to {count} finished jobs, which follow an unfinished \
             one"
        );
        let next = "before the promotion, let its workers finish all jobs at the source, or move \
                    it with a backup, which has its delayed and finished jobs";
        findings.push(Finding::new("jobs_redelivered", Severity::Warning, detail, next));
    }
    if let Some(partitions) =
        group.queue.as_ref().map(|queue| &queue.unstarted).filter(|all| !all.is_empty())
    {
        let detail = format!(
            "share group {name} has acknowledged nothing in {}, so it begins there by its \
             share.auto.offset.reset: at the end with latest, and otherwise at the first record",
            list(partitions)
        );
        let next = "if jobs wait there, move its start with `dlog queue seek` after the promotion";
        findings.push(Finding::new("queue_unstarted", Severity::Warning, detail, next));
    }
    findings.into_iter().map(|finding| finding.of_group(&group.name))
}

impl<'a> Pair<'a> {
    fn of(
        facts: &Facts,
        topic: &Topic,
        source: &'a GroupPosition,
        copy: &'a GroupCopy,
    ) -> Option<Pair<'a>> {
        let number = source.partition as usize;
        let partition = topic.partitions.get(number)?;
        let (state, _) = facts.relation(topic)?;
        let limit = match state {
            MirrorState::Absent => None,
            MirrorState::Mirroring => {
                if partition.task.history == History::Same {
                    partition.copy.as_ref().map(|it| it.end)
                } else {
                    None
                }
            }
            MirrorState::Promoted
                if topic.mirrors().is_some() && number < topic.copied_partitions().len() =>
            {
                topic.promoted_end(number)
            }
            _ => return None,
        };
        let is_promoted = state == MirrorState::Promoted;
        // Kafka takes offsets beyond a partition's end.
        let end = if is_promoted { limit } else { partition.source.map(|it| it.high_watermark) };
        let known = copy.positions.get(&(source.topic.clone(), source.partition));
        Some(Pair {
            source,
            known,
            is_promoted,
            goal: source.offset.min(end.unwrap_or(u64::MAX)),
            limit,
        })
    }

    fn state(&self) -> GroupState {
        match self.known.map(|known| known.offset).cmp(&Some(self.goal)) {
            Ordering::Less => GroupState::Behind,
            Ordering::Equal => GroupState::Equal,
            Ordering::Greater => GroupState::Ahead,
        }
    }

    /// Whether dlog's offset follows the source's. One of unknown origin only moves forward: a
    /// mirror of version 0.4 or a restore may have committed it.
    fn follows(&self) -> bool {
        self.known.is_none_or(|known| match known.copied {
            Some(copied) => copied == known.offset,
            None => !self.is_promoted && known.offset <= self.goal,
        })
    }

    fn commit(&self) -> Option<GroupPosition> {
        let offset = self.goal.min(self.limit?);
        let is_due = self.known.is_none_or(|known| match known.copied {
            None => offset >= known.offset,
            Some(_) => offset != known.offset || known.metadata != self.source.metadata,
        });
        (self.follows() && is_due).then(|| GroupPosition { offset, ..self.source.clone() })
    }

    fn finding(&self, group: &str, has_members: bool, options: &Options) -> Option<Finding> {
        let GroupPosition { topic, partition, .. } = self.source;
        let here = self
            .known
            .map_or_else(|| "has none".to_owned(), |known| format!("is at {}", known.offset));
        let detail = format!(
            "group {} is at offset {} of {topic}/{partition} at the source, and {here} in dlog",
            quote(group),
            self.source.offset
        );
        let source_has_moved = self.known.and_then(|known| known.copied) != Some(self.goal);
        let (code, severity, next) = match self.state() {
            GroupState::Equal => return None,
            _ if self.follows() && has_members => (
                "group_behind",
                Severity::Obstacle,
                "stop its members in dlog until the offset is copied".to_owned(),
            ),
            _ if self.follows() && self.is_promoted => (
                "group_behind",
                Severity::Loss,
                "copy the offset with another `dlog mirror promote`".to_owned(),
            ),
            _ if self.follows() => ("group_behind", Severity::Lag, String::new()),
            GroupState::Behind if source_has_moved && !self.is_promoted => {
                let reset = command("dlog group delete", &[group], &flag("--topic", topic));
                let keep = flag("--exclude-group", group);
                let next = format!(
                    "it has committed on both sides: take the source's offsets after `{reset}`, or \
                     keep dlog's with {keep}"
                );
                ("group_conflict", Severity::Obstacle, next)
            }
            GroupState::Ahead if self.known.is_some_and(|known| known.copied.is_none()) => {
                let next = "it began in dlog without a copied offset, and may have skipped the \
                            records in between; `dlog group seek` moves it back";
                ("group_uncopied", Severity::Warning, next.to_owned())
            }
            // A group that has moved goes its own way, which only a promotion needs to mention.
            _ if options.purpose != Purpose::Promote || has_members => return None,
            _ => (
                "group_moved",
                Severity::Warning,
                "it keeps dlog's offset; `dlog group seek` moves it".to_owned(),
            ),
        };
        Some(Finding {
            partition: Some(*partition),
            ..Finding::new(code, severity, detail, next).of_topic(topic)
        })
    }
}
