//! Prints the states of topics and groups, and the verdict.

use dlog_core::units::show_duration;
use dlog_format::cli::Output;
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_format::show::table;
use dlog_mirror::check::Checked;
use dlog_mirror::facts::{Difference, MirrorState, Topic};
use dlog_mirror::once::Report;
use dlog_mirror::verdict::{Finding, Severity, Verdict};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;

/// The most findings of one code on standard error. JSON has all.
const TOLD_MAX: usize = 20;

/// Writes findings to standard error. `is_error` gives `None` for those to leave out.
pub fn tell(findings: &[Finding], is_error: impl Fn(&Finding) -> Option<bool>) {
    let mut counts = BTreeMap::<&str, usize>::new();
    for (finding, is_error) in
        findings.iter().filter_map(|finding| Some((finding, is_error(finding)?)))
    {
        let count = counts.entry(finding.code).or_default();
        *count += 1;
        if *count <= TOLD_MAX {
            out::note(finding.text(is_error));
        }
    }
    for (code, count) in counts.into_iter().filter(|(_, count)| *count > TOLD_MAX) {
        out::note(format!("{} more findings are {code}; -o json lists all", count - TOLD_MAX));
    }
}

/// Lag is in the table, and is no reason for a message.
fn is_alarm(finding: &Finding) -> Option<bool> {
    (finding.severity != Severity::Lag || finding.code == "absent")
        .then_some(finding.severity >= Severity::Unknown)
}

/// For `status` and `run --once`.
pub fn print_state(output: Output, report: &Report) -> anyhow::Result<Exit> {
    let printed = print(output, report);
    tell(&report.verdict.findings, is_alarm);
    if report.verdict.is_alarming() { Ok(Exit::Unhealthy) } else { printed.map(|()| Exit::Done) }
}

pub fn print(output: Output, Report { facts, verdict }: &Report) -> anyhow::Result<()> {
    let topics = facts.topics.iter().zip(verdict.states.iter().copied());
    if output.is_json() {
        let topics =
            Value::from_iter(topics.map(|(topic, state)| topic_json(topic, state, verdict)));
        let groups = Value::from_iter(
            verdict
                .groups
                .iter()
                .map(|(name, state)| json!({ "group": name, "state": state.name() })),
        );
        let findings = findings_json(&verdict.findings);
        return out::json(&json!({
            "topics": topics,
            "groups": groups,
            "verdict": verdict.name(),
            "findings": findings,
        }));
    }
    // Beside a lag, the age would say nothing new.
    let shows_age = facts.cluster.is_none();
    let rows = Vec::from_iter(topics.map(|(topic, state)| {
        let age = || {
            facts
                .age_ms(topic)
                .map_or_else(|| "-".to_owned(), |ms| show_duration(Duration::from_millis(ms)))
        };
        let last = if shows_age { age() } else { lag_text(topic, state) };
        vec![topic.name.clone(), state.name().into(), topic.partitions.len().to_string(), last]
    }));
    let mut text = table::render(
        &["TOPIC", "STATE", "PARTITIONS", if shows_age { "AGE" } else { "LAG" }],
        &rows,
    );
    if !verdict.groups.is_empty() {
        let rows = Vec::from_iter(
            verdict.groups.iter().map(|(name, state)| vec![name.clone(), state.name().into()]),
        );
        text = format!("{text}\n{}", table::render(&["GROUP", "STATE"], &rows));
    }
    out::print(&text)
}

fn lag_text(topic: &Topic, state: MirrorState) -> String {
    let lag = |number: usize| {
        if number < topic.copied_partitions().len() || state == MirrorState::Promoted {
            topic.lag(number, state)
        } else {
            topic.partitions[number].source.map(|it| it.high_watermark.saturating_sub(it.log_start))
        }
    };
    let sum = (0..topic.partitions.len())
        .try_fold(0, |sum, number| Some(lag(number)?.saturating_add(sum)));
    sum.map_or_else(|| "-".to_owned(), |lag| lag.to_string())
}

fn topic_json(topic: &Topic, state: MirrorState, verdict: &Verdict) -> Value {
    let partitions = topic.partitions.iter().enumerate().map(|(number, partition)| {
        let copy = partition.copy.as_ref();
        let source = partition.source;
        json!({
            "partition": number,
            "log_start": copy.map(|it| it.start),
            "end": copy.map(|it| it.end),
            "source_log_start": source.map(|it| it.log_start),
            "source_end": source.map(|it| it.last_stable),
            "source_high_watermark": source.map(|it| it.high_watermark),
            "lag": topic.lag(number, state),
        })
    });
    let mut findings = verdict.findings.iter().filter(|it| it.topic.as_ref() == Some(&topic.name));
    json!({
        "name": topic.name,
        "state": state.name(),
        "current_ms": topic.current_ms(),
        "partitions": Value::from_iter(partitions),
        "detail": findings.find_map(|it| it.cause.as_ref()),
    })
}

fn findings_json(findings: &[Finding]) -> Value {
    Value::from_iter(findings.iter().map(|it| {
        json!({
            "code": it.code,
            "severity": it.severity.name(),
            "topic": it.topic,
            "partition": it.partition,
            "group": it.group,
            "from": it.offsets.as_ref().map(|range| range.start),
            "to": it.offsets.as_ref().map(|range| range.end),
            "detail": it.detail,
            "next": it.next,
        })
    }))
}

/// For `verify`, with the number of records that both sides have of each topic.
pub fn print_verified(
    output: Output,
    Report { facts, verdict }: &Report,
    records: &BTreeMap<String, u64>,
) -> anyhow::Result<Exit> {
    let compared = facts.topics.iter().filter_map(|topic| {
        let differences = topic.attempts.differences.as_ref()?.as_ref().ok()?;
        Some((&topic.name, records.get(&topic.name).copied().unwrap_or(0), differences))
    });
    let compared = Vec::from_iter(compared);
    let printed = if output.is_json() {
        let topics = compared.iter().map(
            |(name, records, all)| json!({ "name": name, "records": records, "differences": all }),
        );
        let findings = findings_json(&verdict.findings);
        out::json(&json!({
            "topics": Value::from_iter(topics),
            "verdict": verdict.name(),
            "findings": findings,
        }))
    } else {
        let rows = compared.iter().map(|(name, records, all)| {
            vec![(*name).clone(), records.to_string(), all.len().to_string()]
        });
        table::print(&["TOPIC", "RECORDS", "DIFFERENCES"], &Vec::from_iter(rows))
    };
    for (name, _, differences) in &compared {
        for Difference { partition, offset, why } in *differences {
            out::note(format!(
                "{name}/{partition}: the record at offset {offset} is {why} in dlog"
            ));
        }
    }
    tell(&verdict.findings, |finding| {
        if finding.code != "records_differ" { is_alarm(finding) } else { None }
    });
    let has = |severity| verdict.findings.iter().any(|finding| finding.severity == severity);
    if has(Severity::Loss) || compared.iter().any(|(.., differences)| !differences.is_empty()) {
        Ok(Exit::ConditionFailed)
    } else if has(Severity::Unknown) {
        Ok(Exit::Failed)
    } else {
        printed.map(|()| Exit::Done)
    }
}

pub fn print_check(output: Output, checked: &Checked) -> anyhow::Result<Exit> {
    let Checked { topics, partitions, groups, findings, commands } = checked;
    let obstacles = findings.iter().filter(|finding| finding.severity > Severity::Warning).count();
    let printed = if output.is_json() {
        out::json(&json!({
            "topics": topics, "partitions": partitions, "groups": groups, "obstacles": obstacles,
            "findings": findings_json(findings), "commands": commands,
        }))
    } else {
        let row = [*topics, *partitions, *groups, obstacles].iter().map(usize::to_string).collect();
        let mut text = table::render(&["TOPICS", "PARTITIONS", "GROUPS", "OBSTACLES"], &[row]);
        for finding in findings {
            let label = if finding.severity > Severity::Warning { "obstacle" } else { "warning" };
            text += &format!("\n{}\n", finding.text_as(label));
        }
        if !commands.is_empty() {
            text += &format!(
                "\nThese commands give dlog the source's users, permissions, quotas and defaults:\n\
                 \n{}\n",
                commands.join("\n")
            );
        }
        out::print(&text)
    };
    if obstacles > 0 { Ok(Exit::Unhealthy) } else { printed.map(|()| Exit::Done) }
}
