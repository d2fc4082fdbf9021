//! Prints the states of topics and groups.

use super::groups::Group;
use super::survey::{Offsets, State, Topic};
use crate::cli::Output;
use crate::format::exit::Exit;
use crate::format::out;
use crate::format::show::table;
use dlog_core::text::{command, flag};
use serde_json::{Value, json};

/// Returns [`Exit::Unhealthy`] if a topic is stopped.
pub fn print(output: Output, topics: &[Topic], groups: &[Group]) -> anyhow::Result<Exit> {
    let printed = if output.is_json() {
        let groups =
            Value::from_iter(groups.iter().map(|group| json!({ "group": group.name, "state": group.state.name() })));
        out::json(&json!({ "topics": Value::from_iter(topics.iter().map(topic_json)), "groups": groups }))
    } else {
        let mut text = table::render(&["TOPIC", "STATE", "PARTITIONS", "LAG"], &Vec::from_iter(topics.iter().map(row)));
        if !groups.is_empty() {
            let rows = Vec::from_iter(groups.iter().map(|group| vec![group.name.clone(), group.state.name().into()]));
            text = format!("{text}\n{}", table::render(&["GROUP", "STATE"], &rows));
        }
        out::print(&text)
    };
    let stopped = Vec::from_iter(topics.iter().filter(|topic| topic.state.is_stopped()));
    stopped.iter().for_each(|topic| out::note(sentence(topic)));
    if stopped.is_empty() { printed.map(|()| Exit::Done) } else { Ok(Exit::Unhealthy) }
}

/// A topic's state, and if it is stopped the ways out.
pub fn sentence(topic: &Topic) -> String {
    let (name, state) = (&topic.name, topic.state.name());
    let Some(detail) = &topic.detail else { return format!("topic {name}: {state}") };
    let delete = command("dlog topic delete", &[name], "");
    let keep = format!("keep dlog's records with `dlog mirror promote --force {}`", flag("--topic", name));
    let exclude = format!("leave it out with {}", flag("--exclude", name));
    let next = match topic.state {
        State::Failed if topic.mirrors().is_none() => format!("remove the cause, or {exclude}"),
        State::Failed => format!("remove the cause, {exclude}, or {keep}"),
        State::Conflict => format!("{exclude}, or give up dlog's records for a new copy with `{delete}`"),
        State::SourceDeleted => format!("{keep}, or give them up with `{delete}`"),
        _ => format!("{keep}, or give them up for a new copy with `{delete}`"),
    };
    format!("error: topic {name} is not copied ({state}): {detail}\nnext: {next}")
}

fn lag(Offsets { copy, source }: &Offsets) -> Option<u64> {
    Some(source.as_ref()?.last_stable.saturating_sub(copy.as_ref()?.end))
}

fn row(topic: &Topic) -> Vec<String> {
    let all_of_source = |offsets: &Offsets| offsets.source.map(|it| it.last_stable.saturating_sub(it.log_start));
    let lags = topic.partitions.iter().map(if topic.state == State::Absent { all_of_source } else { lag });
    let lag = lags.sum::<Option<u64>>().map_or_else(|| "-".to_owned(), |lag| lag.to_string());
    vec![topic.name.clone(), topic.state.name().into(), topic.partitions.len().to_string(), lag]
}

fn topic_json(topic: &Topic) -> Value {
    let partitions = topic.partitions.iter().enumerate().map(|(partition, offsets)| {
        let (log_start, end) = offsets.copy.as_ref().map(|it| (it.start, it.end)).unzip();
        let (source_log_start, source_end) = offsets.source.map(|it| (it.log_start, it.last_stable)).unzip();
        json!({
            "partition": partition, "log_start": log_start, "end": end, "source_log_start": source_log_start,
            "source_end": source_end, "lag": lag(offsets),
        })
    });
    let partitions = Value::from_iter(partitions);
    json!({ "name": topic.name, "state": topic.state.name(), "detail": topic.detail, "partitions": partitions })
}
