//! Plans a topic's existence, partitions and settings, and gives its state.

use super::{Options, Plan, Purpose, Step, records};
use crate::facts::{Config, Facts, History, MirrorState, Topic};
use crate::settings::{self, Changes, RETENTION};
use crate::verdict::{Finding, Severity, list};
use dlog_core::copy::{NONE_OWN, OWN, PROMOTED, SOURCE};
use dlog_core::text::{command, flag};

/// Why a topic isn't copied, or not all of it, and the way out.
struct Failure {
    why: String,
    next: String,
}

pub fn plan(facts: &Facts, topic: &Topic, options: &Options, plan: &mut Plan) -> MirrorState {
    let (state, why) = facts
        .relation(topic)
        .unwrap_or((MirrorState::Conflict, "dlog's topic is no mirror".to_owned()));
    match state {
        _ if facts.cluster.is_none() => state,
        MirrorState::Promoted => {
            records::after_promotion(facts, topic, plan);
            state
        }
        MirrorState::Absent | MirrorState::Mirroring => {
            let set_up = set_up(facts, topic, state, options, plan);
            if state == MirrorState::Mirroring {
                records::plan(facts, topic, options, matches!(set_up, Ok(true)), plan);
            }
            let Some(Failure { why, next }) = set_up.err().or_else(|| failure(topic)) else {
                return state;
            };
            let next =
                format!("{next}, or leave the topic out with {}", flag("--exclude", &topic.name));
            plan.find(Finding::stopped(
                &topic.name,
                MirrorState::Failed,
                Severity::Unknown,
                why,
                next,
            ));
            MirrorState::Failed
        }
        _ => {
            let next = ways_out(facts, topic, state);
            plan.find(Finding::stopped(&topic.name, state, Severity::Loss, why, next));
            state
        }
    }
}

fn ways_out(facts: &Facts, topic: &Topic, state: MirrorState) -> String {
    let delete = command("dlog topic delete", &[&topic.name], "");
    let keep = format!(
        "keep dlog's records with `dlog mirror promote --force {}`",
        flag("--topic", &topic.name)
    );
    match state {
        MirrorState::Conflict => {
            let exclude = flag("--exclude", &topic.name);
            let mut next = format!(
                "leave it out with {exclude}, or give up dlog's records for a new copy with \
                 `{delete}`"
            );
            if let Some(source) = facts.source_of(topic)
                && topic.mirrors().is_none()
                && topic.has_had_records()
            {
                let adopt = command(
                    "dlog topic alter",
                    &[&topic.name],
                    &format!("--config {SOURCE}={source}"),
                );
                next += &format!("; if it was restored from this source, run `{adopt}`");
            }
            next
        }
        MirrorState::SourceDeleted => format!("{keep}, or give them up with `{delete}`"),
        _ => format!("{keep}, or give them up for a new copy with `{delete}`"),
    }
}

/// A step or a task that has failed.
fn failure(topic: &Topic) -> Option<Failure> {
    if let Some(why) = &topic.attempts.failure {
        return Some(Failure {
            why: why.clone(),
            next: "remove the cause (--config replaces a setting)".to_owned(),
        });
    }
    let failed = topic
        .partitions
        .iter()
        .enumerate()
        .filter(|(_, partition)| partition.task.failure.is_some());
    let failed = Vec::from_iter(failed);
    let (number, first) = failed.first()?;
    let others = if failed.len() > 1 {
        format!(" (and {} more have failed)", failed.len() - 1)
    } else {
        String::new()
    };
    let next = if first.task.is_unfit {
        "skip what dlog can't take with `dlog mirror run --accept-loss`"
    } else {
        "remove the cause"
    };
    Some(Failure {
        why: format!("partition {number}{others}: {}", first.task.failure.as_ref()?),
        next: next.to_owned(),
    })
}

/// Plans what makes dlog's topic like the source's. Returns whether it is certain which of the two
/// decides the retention.
fn set_up(
    facts: &Facts,
    topic: &Topic,
    state: MirrorState,
    options: &Options,
    plan: &mut Plan,
) -> Result<bool, Failure> {
    let Some(source) = &topic.source else { return Ok(false) };
    let settings = source.settings.as_ref();
    let settings = settings
        .map_err(|why| Failure { why: why.clone(), next: "remove the cause".to_owned() })?;
    let changes =
        settings::changes(topic, settings, &options.config).map_err(|(key, why)| Failure {
            why: format!("dlog refuses its setting: {why}"),
            next: format!("give another value with --config {key}=VALUE"),
        })?;
    warn_of_settings(topic, &changes, plan);
    let name = topic.name.clone();
    let partitions = source.partitions as u32;
    if state == MirrorState::Absent {
        let detail = format!("topic {name} is in the state absent: dlog doesn't have it yet");
        plan.find(
            Finding::new("absent", Severity::Lag, detail, "let `dlog mirror run` copy it")
                .of_topic(&name),
        );
        let mut config = marked(facts.source_of(topic), &changes, changes.config.clone());
        if options.purpose == Purpose::Promote && !options.accepts_loss {
            return Ok(true);
        } else if topic.copy.is_none() {
            config.retain(|_, value| !["", "default"].contains(&value.as_str()));
            plan.steps.push(Step::Create { topic: name, partitions, config });
        } else {
            config.insert(PROMOTED.to_owned(), String::new());
            plan.steps.push(Step::Adopt { topic: name, config });
        }
        return Ok(true);
    }
    if topic.lacks_partitions() {
        let detail =
            format!("topic {name} has {partitions} partitions at the source, and fewer in dlog");
        plan.find(
            Finding::new("absent", Severity::Lag, detail, "let `dlog mirror run` copy them")
                .of_topic(&name),
        );
        plan.steps
            .extend(topic.has_same_history().then_some(Step::Grow { topic: name, partitions }));
    }
    Ok(alter(topic, options, &changes, plan))
}

fn alter(topic: &Topic, options: &Options, changes: &Changes, plan: &mut Plan) -> bool {
    let own = topic.own_settings();
    let keys = Vec::from_iter(changes.config.keys());
    let detail =
        format!("the settings of topic {} differ from the source's: {}", topic.name, list(&keys));
    if own.is_none() && options.purpose != Purpose::Run && options.config.is_empty() {
        // A difference may be stale, or may be what `run --config` has asked for.
        let retention_differs = keys.iter().any(|key| RETENTION.contains(&key.as_str()));
        let severity = if retention_differs { Severity::Obstacle } else { Severity::Warning };
        let next = "run `dlog mirror run --once` to take the source's, or give `promote` the \
                    --config that you want";
        if !keys.is_empty() {
            plan.find(
                Finding::new("settings_differ", severity, detail, next).of_topic(&topic.name),
            );
        }
        return !retention_differs;
    }
    if !keys.is_empty() {
        let next = "a mirror takes them once every partition is found to have the source's history";
        plan.find(
            Finding::new("settings_differ", Severity::Lag, detail, next).of_topic(&topic.name),
        );
    }
    let is_recorded =
        own.is_some_and(|own| changes.own.iter().all(|key| own.contains(key.as_str())));
    let source = || topic.mirrors().map(str::to_owned);
    if !topic.has_same_history() {
        return true;
    } else if !keys.is_empty() || !is_recorded {
        let config = marked(source(), changes, changes.config.clone());
        plan.steps.push(Step::Alter { topic: topic.name.clone(), config });
    }
    if !changes.tiering.is_empty() {
        let config = marked(source(), &Changes::default(), changes.tiering.clone());
        plan.steps.push(Step::AlterTiering { topic: topic.name.clone(), config });
    }
    true
}

/// Adds the settings that make a change the mirror's, and no operator's.
fn marked(source: Option<String>, changes: &Changes, mut config: Config) -> Config {
    config.extend(source.map(|source| (SOURCE.to_owned(), source)));
    let own = Vec::from_iter(changes.own.iter().map(String::as_str)).join(",");
    config.insert(OWN.to_owned(), if own.is_empty() { NONE_OWN.to_owned() } else { own });
    config
}

fn warn_of_settings(topic: &Topic, changes: &Changes, plan: &mut Plan) {
    let name = &topic.name;
    let mut warn = |code, detail, next: &str| {
        plan.find(Finding::new(code, Severity::Warning, detail, next).of_topic(name))
    };
    if !changes.left_out.is_empty() {
        let detail = format!(
            "topic {name} doesn't get {}, which its other settings rule out",
            list(&changes.left_out)
        );
        warn("settings_left_out", detail, "");
    }
    let is_checked =
        topic.partitions.iter().any(|partition| partition.task.history == History::Same);
    if !changes.tiering.is_empty() && is_checked {
        let why =
            topic.attempts.tiering_failure.as_deref().unwrap_or("no mirror has changed that yet");
        let detail = format!("topic {name} isn't tiered as it is at the source: {why}");
        warn(
            "tiering_differs",
            detail,
            "give dlog an object store, or give --config remote.storage.enable=false",
        );
    }
}
