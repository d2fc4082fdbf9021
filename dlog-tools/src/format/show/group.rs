//! Shows groups as tables and as JSON.

use crate::format::show::table;
use crate::format::units;
use dlog_client::v1::{DescribeGroupResponse, GroupLag, GroupMember, GroupPosition, GroupState, GroupSummary};
use dlog_core::text::escape;
use serde_json::{Value, json};
use std::time::Duration;

fn state(group: &GroupSummary) -> &'static str {
    match group.state() {
        GroupState::Unspecified => "unknown",
        GroupState::Empty => "empty",
        GroupState::Preparing => "preparing",
        GroupState::Completing => "completing",
        GroupState::Stable => "stable",
    }
}

/// A value, or a dash if it isn't known.
fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| "-".to_owned(), |value| value.to_string())
}

fn summary_json(group: &GroupSummary) -> Value {
    json!({
        "group": group.group,
        "kind": group.kind,
        "state": state(group),
        "members": group.members,
        "lag": group.lag_records,
    })
}

/// `group list -o json`.
pub fn list_json(groups: &[GroupSummary]) -> Value {
    groups.iter().map(summary_json).collect()
}

/// Headings of `group list`.
pub const LIST_HEADINGS: [&str; 5] = ["GROUP", "KIND", "STATE", "MEMBERS", "LAG"];

/// The rows of `group list`, under [`LIST_HEADINGS`].
pub fn list_rows(groups: &[GroupSummary]) -> Vec<Vec<String>> {
    let kind = |group: &GroupSummary| Some(group.kind.clone()).filter(|kind| !kind.is_empty());
    let row = |group: &GroupSummary| {
        let (state, members) = (state(group).to_owned(), group.members.to_string());
        vec![group.group.clone(), or_dash(kind(group)), state, members, or_dash(group.lag_records)]
    };
    groups.iter().map(row).collect()
}

/// The lag of a group in a partition.
struct Behind {
    /// The records that it has yet to read; `None` if the partition's leader didn't answer.
    records: Option<u64>,
    /// The age of the oldest of them.
    age: Option<Duration>,
    /// The records that were deleted before it read them.
    lost: u64,
}

fn behind(lag: &GroupLag, at: &GroupPosition, now_ms: i64) -> Behind {
    let next = lag.log_start.map(|log_start| at.offset.max(log_start));
    let age = |since: i64| Duration::from_millis(u64::try_from(now_ms - since).unwrap_or(0));
    Behind {
        records: next.and_then(|next| Some(lag.high_watermark?.saturating_sub(next))),
        age: lag.unread_since_ms.map(age),
        lost: lag.log_start.map_or(0, |log_start| log_start.saturating_sub(at.offset)),
    }
}

/// Finds the member that reads a partition.
fn reader<'a>(group: &'a DescribeGroupResponse, at: &GroupPosition) -> Option<&'a GroupMember> {
    let reads = |member: &&GroupMember| {
        member.assignments.iter().any(|of| of.topic == at.topic && of.partitions.contains(&at.partition))
    };
    group.members.iter().find(reads)
}

fn called(member: &GroupMember) -> String {
    match member.host.as_str() {
        "" => member.client.clone(),
        host => format!("{} at {host}", member.client),
    }
}

/// `group describe -o json`.
pub fn describe_json(group: &DescribeGroupResponse, now_ms: i64) -> Value {
    let position = |lag: &GroupLag, is_committed: bool| {
        let at = lag.position.clone().unwrap_or_default();
        let behind = behind(lag, &at, now_ms);
        json!({
            "topic": at.topic,
            "partition": at.partition,
            "committed": is_committed.then_some(at.offset),
            "log_start": lag.log_start,
            "high_watermark": lag.high_watermark,
            "lag": behind.records,
            "lag_seconds": behind.age.map(|age| age.as_secs()),
            "lost": behind.lost,
            "member": reader(group, &at).map(|member| &member.member),
        })
    };
    let member = |member: &GroupMember| {
        let of = |of: &dlog_client::v1::GroupAssignment| json!({"topic": of.topic, "partitions": of.partitions});
        json!({
            "member": member.member,
            "instance": Some(&member.instance).filter(|instance| !instance.is_empty()),
            "client": member.client,
            "host": member.host,
            "assignments": member.assignments.iter().map(of).collect::<Value>(),
        })
    };
    let mut described = summary_json(&group.summary.clone().unwrap_or_default());
    described["members"] = group.members.iter().map(member).collect();
    described["positions"] = group.positions.iter().map(|lag| position(lag, true)).collect();
    described["unstarted"] = group.unstarted.iter().map(|lag| position(lag, false)).collect();
    described
}

/// `group describe` for people.
pub fn describe_text(group: &DescribeGroupResponse, with_members: bool, now_ms: i64) -> String {
    let summary = group.summary.clone().unwrap_or_default();
    let members = match summary.members {
        0 => "nobody reads".to_owned(),
        1 => "1 member".to_owned(),
        several => format!("{several} members"),
    };
    let mut text = format!("{}  {}, {members}\n", escape(&summary.group), state(&summary));
    if with_members {
        let row = |member: &GroupMember| {
            let of = |of: &dlog_client::v1::GroupAssignment| {
                let partitions: Vec<String> = of.partitions.iter().map(u32::to_string).collect();
                format!("{}/{}", of.topic, partitions.join(","))
            };
            let reads: Vec<String> = member.assignments.iter().map(of).collect();
            vec![member.member.clone(), member.client.clone(), member.host.clone(), reads.join(" ")]
        };
        let rows: Vec<Vec<String>> = group.members.iter().map(row).collect();
        text.push_str(&table::render(&["MEMBER", "CLIENT", "HOST", "READS"], &rows));
    }
    let row = |(lag, is_committed): (&GroupLag, bool)| {
        let at = lag.position.clone().unwrap_or_default();
        let behind = behind(lag, &at, now_ms);
        let lost = if behind.lost > 0 { format!(", lost {} records", behind.lost) } else { String::new() };
        vec![
            at.topic.clone(),
            at.partition.to_string(),
            or_dash(is_committed.then_some(at.offset)),
            or_dash(lag.high_watermark),
            or_dash(behind.records) + &lost,
            or_dash(behind.age.map(units::show_duration)),
            or_dash(reader(group, &at).map(called)),
        ]
    };
    let unstarted = group.unstarted.iter().map(|lag| (lag, false));
    let mut all: Vec<_> = group.positions.iter().map(|lag| (lag, true)).chain(unstarted).collect();
    all.sort_by_key(|(lag, _)| lag.position.as_ref().map(|at| (&at.topic, at.partition)));
    let rows: Vec<Vec<String>> = all.into_iter().map(row).collect();
    text.push_str(&table::render(&["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "OLDEST", "MEMBER"], &rows));
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_client::v1::GroupAssignment;

    fn group() -> DescribeGroupResponse {
        let assignments = vec![GroupAssignment { topic: "t".into(), partitions: vec![0] }];
        let member =
            GroupMember { member: "m".into(), client: "c".into(), host: "h".into(), assignments, ..Default::default() };
        let at = |partition, offset| GroupPosition { topic: "t".into(), partition, offset, metadata: String::new() };
        let known = |partition, offset| GroupLag {
            position: Some(at(partition, offset)),
            committed_ms: 1,
            log_start: Some(5),
            high_watermark: Some(9),
            unread_since_ms: Some(1000),
        };
        let summary =
            GroupSummary { group: "g".into(), kind: "consumer".into(), state: 4, members: 1, lag_records: Some(5) };
        let unheard = GroupLag { position: Some(at(2, 1)), ..GroupLag::default() };
        DescribeGroupResponse {
            summary: Some(summary),
            members: vec![member],
            positions: vec![known(0, 8), known(1, 2), unheard],
            unstarted: Vec::new(),
        }
    }

    #[test]
    fn the_keys_are_the_contract() {
        let group = group();
        assert_eq!(
            list_json(&[group.summary.clone().expect("set")]).to_string(),
            "[{\"group\":\"g\",\"kind\":\"consumer\",\"state\":\"stable\",\"members\":1,\"lag\":5}]"
        );
        let json = describe_json(&group, 4000);
        assert_eq!(
            json["positions"][0].to_string(),
            "{\"topic\":\"t\",\"partition\":0,\"committed\":8,\"log_start\":5,\"high_watermark\":9,\"lag\":1,\
             \"lag_seconds\":3,\"lost\":0,\"member\":\"m\"}"
        );
        assert_eq!(
            json["members"].to_string(),
            "[{\"member\":\"m\",\"instance\":null,\"client\":\"c\",\"host\":\"h\",\
             \"assignments\":[{\"topic\":\"t\",\"partitions\":[0]}]}]"
        );
    }

    #[test]
    fn what_was_lost_is_no_lag_and_what_is_unknown_is_not_none() {
        let text = describe_text(&group(), true, 4000);
        assert!(text.starts_with("g  stable, 1 member\n") && text.contains("c at h"), "{text}");
        assert!(text.contains("4, lost 3 records") && text.contains("t/0"), "{text}");
        let json = describe_json(&group(), 4000);
        assert_eq!((&json["positions"][2]["lag"], &json["positions"][2]["lost"]), (&Value::Null, &json!(0)));
    }
}
