//! Shows groups as tables and as JSON.

use crate::show::series::SeriesJson;
use crate::show::{table, to_value};
use crate::units;
use dlog_client::v1::{
    DescribeGroupResponse, GroupAssignment, GroupLag, GroupMember, GroupPosition, GroupState,
    GroupSummary,
};
use dlog_core::text::escape;
use serde::Serialize;
use serde_json::Value;
use std::time::Duration;
use utoipa::ToSchema;

#[derive(Serialize, ToSchema)]
#[schema(as = GroupSummary)]
pub struct GroupSummaryJson<'a> {
    group: &'a str,
    kind: &'a str,
    /// consumer for the new protocol, queue for a queue, otherwise classic
    #[schema(required = false)]
    protocol: &'static str,
    state: &'static str,
    members: u32,
    #[schema(required)]
    lag: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schema(nullable = false)]
    recent: Option<SeriesJson>,
}

#[derive(Serialize, ToSchema)]
#[schema(as = Group)]
pub struct GroupJson {
    group: String,
    kind: String,
    /// consumer for the new protocol, queue for a queue, otherwise classic
    #[schema(required = false)]
    protocol: &'static str,
    state: &'static str,
    #[schema(inline)]
    members: Vec<MemberJson>,
    #[schema(required)]
    lag: Option<u64>,
    /// The partitions with a committed offset
    #[schema(inline)]
    positions: Vec<PositionJson<u64>>,
    /// The other partitions of the topics in positions. Their committed offset is always null, and
    /// all their records count as lag
    #[schema(inline, required = false)]
    unstarted: Vec<PositionJson<Option<u64>>>,
}

#[derive(Serialize, ToSchema)]
struct MemberJson {
    member: String,
    #[schema(required)]
    instance: Option<String>,
    client: String,
    host: String,
    #[schema(inline)]
    assignments: Vec<AssignmentJson>,
    /// The partitions that it will have once none is moving
    #[schema(inline, required = false)]
    target: Vec<AssignmentJson>,
}

#[derive(Serialize, ToSchema)]
struct AssignmentJson {
    topic: String,
    partitions: Vec<u32>,
}

#[derive(Serialize, ToSchema)]
struct PositionJson<Offset> {
    topic: String,
    partition: u32,
    committed: Offset,
    #[schema(required)]
    log_start: Option<u64>,
    #[schema(required)]
    high_watermark: Option<u64>,
    #[schema(required)]
    lag: Option<u64>,
    #[schema(required)]
    lag_seconds: Option<u64>,
    lost: u64,
    #[schema(required)]
    member: Option<String>,
}

impl<'a> GroupSummaryJson<'a> {
    pub fn new(group: &'a GroupSummary, recent: Option<SeriesJson>) -> Self {
        GroupSummaryJson {
            group: &group.group,
            kind: &group.kind,
            protocol: protocol(group),
            state: state(group),
            members: group.members,
            lag: group.lag_records,
            recent,
        }
    }
}

impl GroupJson {
    pub fn new(group: &DescribeGroupResponse, now_ms: i64) -> Self {
        let summary = group.summary.clone().unwrap_or_default();
        GroupJson {
            state: state(&summary),
            protocol: protocol(&summary),
            group: summary.group,
            kind: summary.kind,
            members: group
                .members
                .iter()
                .map(|member| MemberJson::new(member.clone(), summary.shared))
                .collect(),
            lag: summary.lag_records,
            positions: group
                .positions
                .iter()
                .map(|lag| PositionJson::new(group, lag, now_ms, |offset| offset))
                .collect(),
            unstarted: group
                .unstarted
                .iter()
                .map(|lag| PositionJson::new(group, lag, now_ms, |_| None))
                .collect(),
        }
    }
}

impl MemberJson {
    fn new(
        GroupMember { member, instance, client, host, assignments, target }: GroupMember,
        is_shared: bool,
    ) -> Self {
        let assignment =
            |GroupAssignment { topic, partitions }| AssignmentJson { topic, partitions };
        let target = if is_shared { target } else { assignments.clone() };
        let [assignments, target] =
            [assignments, target].map(|list| list.into_iter().map(assignment).collect());
        MemberJson {
            member,
            instance: Some(instance).filter(|id| !id.is_empty()),
            client,
            host,
            assignments,
            target,
        }
    }
}

impl<Offset> PositionJson<Offset> {
    fn new(
        group: &DescribeGroupResponse,
        lag: &GroupLag,
        now_ms: i64,
        committed: fn(u64) -> Offset,
    ) -> Self {
        let at = lag.position.clone().unwrap_or_default();
        let behind = behind(lag, &at, now_ms);
        PositionJson {
            member: reader(group, &at).map(|member| member.member.clone()),
            topic: at.topic,
            partition: at.partition,
            committed: committed(at.offset),
            log_start: lag.log_start,
            high_watermark: lag.high_watermark,
            lag: behind.records,
            lag_seconds: behind.age.map(|age| age.as_secs()),
            lost: behind.lost,
        }
    }
}

/// As Kafka's setting `group.protocol` names it.
fn protocol(group: &GroupSummary) -> &'static str {
    if group.shared {
        "consumer"
    } else if group.kind == dlog_core::queue::KIND {
        "queue"
    } else {
        "classic"
    }
}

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

/// `group list -o json`.
pub fn list_json(groups: &[GroupSummary]) -> Value {
    to_value(Vec::from_iter(groups.iter().map(|group| GroupSummaryJson::new(group, None))))
}

pub const LIST_HEADINGS: [&str; 5] = ["GROUP", "KIND", "STATE", "MEMBERS", "LAG"];

/// The rows of `group list`, under [`LIST_HEADINGS`].
pub fn list_rows(groups: &[GroupSummary]) -> Vec<Vec<String>> {
    let kind = |group: &GroupSummary| Some(group.kind.clone()).filter(|kind| !kind.is_empty());
    let row = |group: &GroupSummary| {
        let state = state(group).to_owned();
        let members = group.members.to_string();
        vec![group.group.clone(), or_dash(kind(group)), state, members, or_dash(group.lag_records)]
    };
    groups.iter().map(row).collect()
}

/// The lag of a group in a partition.
struct PartitionLag {
    /// The records that it has yet to read; `None` if the partition's leader didn't answer.
    records: Option<u64>,
    /// The age of the oldest of them.
    age: Option<Duration>,
    /// The records that were deleted before it read them.
    lost: u64,
}

fn behind(lag: &GroupLag, at: &GroupPosition, now_ms: i64) -> PartitionLag {
    let next = lag.log_start.map(|log_start| at.offset.max(log_start));
    let age = |since: i64| Duration::from_millis(u64::try_from(now_ms - since).unwrap_or(0));
    PartitionLag {
        records: next.and_then(|next| {
            Some(lag.high_watermark?.saturating_sub(next).saturating_sub(lag.removed))
        }),
        age: lag.unread_since_ms.map(age),
        lost: lag
            .log_start
            .unwrap_or(0)
            .saturating_sub(at.offset)
            .saturating_sub(lag.hidden_below_start),
    }
}

/// Finds the member that reads a partition.
fn reader<'a>(group: &'a DescribeGroupResponse, at: &GroupPosition) -> Option<&'a GroupMember> {
    let reads = |member: &&GroupMember| {
        member
            .assignments
            .iter()
            .any(|of| of.topic == at.topic && of.partitions.contains(&at.partition))
    };
    group.members.iter().find(reads)
}

fn member_label(member: &GroupMember) -> String {
    match member.host.as_str() {
        "" => member.client.clone(),
        host => format!("{} at {host}", member.client),
    }
}

/// `group describe -o json`.
pub fn describe_json(group: &DescribeGroupResponse, now_ms: i64) -> Value {
    to_value(GroupJson::new(group, now_ms))
}

/// `group describe` as text.
pub fn describe_text(group: &DescribeGroupResponse, with_members: bool, now_ms: i64) -> String {
    let summary = group.summary.clone().unwrap_or_default();
    let members = match summary.members {
        0 => "no members".to_owned(),
        1 => "1 member".to_owned(),
        several => format!("{several} members"),
    };
    let mut text = format!("{}  {}, {members}\n", escape(&summary.group), state(&summary));
    if with_members {
        let row = |member: &GroupMember| {
            let of = |of: &GroupAssignment| {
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
        let lost =
            if behind.lost > 0 { format!(", lost {} records", behind.lost) } else { String::new() };
        vec![
            at.topic.clone(),
            at.partition.to_string(),
            or_dash(is_committed.then_some(at.offset)),
            or_dash(lag.high_watermark),
            or_dash(behind.records) + &lost,
            or_dash(behind.age.map(units::show_duration)),
            or_dash(reader(group, &at).map(member_label)),
        ]
    };
    let unstarted = group.unstarted.iter().map(|lag| (lag, false));
    let mut all: Vec<_> = group.positions.iter().map(|lag| (lag, true)).chain(unstarted).collect();
    all.sort_by_key(|(lag, _)| lag.position.as_ref().map(|at| (&at.topic, at.partition)));
    let rows: Vec<Vec<String>> = all.into_iter().map(row).collect();
    text.push_str(&table::render(
        &["TOPIC", "PARTITION", "COMMITTED", "END", "LAG", "OLDEST", "MEMBER"],
        &rows,
    ));
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn group() -> DescribeGroupResponse {
        let assignments = vec![GroupAssignment { topic: "t".into(), partitions: vec![0] }];
        let member = GroupMember {
            member: "m".into(),
            client: "c".into(),
            host: "h".into(),
            assignments,
            ..Default::default()
        };
        let at = |partition, offset| GroupPosition {
            topic: "t".into(),
            partition,
            offset,
            metadata: String::new(),
        };
        let known = |partition, offset| GroupLag {
            position: Some(at(partition, offset)),
            committed_ms: 1,
            log_start: Some(5),
            hidden_below_start: 0,
            high_watermark: Some(9),
            unread_since_ms: Some(1000),
            removed: 0,
        };
        let summary = GroupSummary {
            group: "g".into(),
            kind: "consumer".into(),
            state: 4,
            members: 1,
            lag_records: Some(5),
            idle_since_ms: None,
            topic: String::new(),
            shared: false,
        };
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
            "[{\"group\":\"g\",\"kind\":\"consumer\",\"protocol\":\"classic\",\
             \"state\":\"stable\",\"members\":1,\"lag\":5}]"
        );
        let json = describe_json(&group, 4000);
        let keys = Vec::from_iter(json.as_object().expect("an object").keys());
        assert_eq!(
            keys,
            ["group", "kind", "protocol", "state", "members", "lag", "positions", "unstarted"]
        );
        assert_eq!(
            json["positions"][0].to_string(),
            "{\"topic\":\"t\",\"partition\":0,\"committed\":8,\"log_start\":5,\"high_watermark\":9,\"lag\":1,\"lag_seconds\":3,\"lost\":0,\"member\":\"m\"}"
        );
        assert_eq!(
            json["members"].to_string(),
            "[{\"member\":\"m\",\"instance\":null,\"client\":\"c\",\"host\":\"h\",\
             \"assignments\":[{\"topic\":\"t\",\"partitions\":[0]}],\
             \"target\":[{\"topic\":\"t\",\"partitions\":[0]}]}]"
        );
    }

    #[test]
    fn deleted_records_are_not_lag_and_unknown_lag_is_not_zero() {
        let text = describe_text(&group(), true, 4000);
        assert!(text.starts_with("g  stable, 1 member\n") && text.contains("c at h"), "{text}");
        assert!(text.contains("4, lost 3 records") && text.contains("t/0"), "{text}");
        let json = describe_json(&group(), 4000);
        assert_eq!(
            (&json["positions"][2]["lag"], &json["positions"][2]["lost"]),
            (&Value::Null, &json!(0))
        );
    }
}
