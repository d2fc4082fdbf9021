//! Warnings for the consumer groups that this node coordinates, by its last measurement of their
//! lag, and for the clients that wait to join them.

use crate::state::room::REMEDY;
use crate::state::waiting::Joiner;
use crate::state::{Groups, TopicLag};
use dlog_core::limits::COORDINATORS;
use dlog_core::text;
use dlog_core::units::show_bytes;
use dlog_node::api::NodeContext;
use dlog_node::api::coordinators::is_near_limit;
use dlog_node_runtime::base::clock::show_time;
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::health::REASONS_PER_CODE_MAX;
use std::collections::BTreeSet;
use std::time::Duration;

/// A shorter wait may be part of a restart.
const WAITED_MIN: Duration = Duration::from_secs(5);
/// So many groups without members in a cluster are a sign of programs that invent names.
const IDLE_GROUPS_MAX: usize = 10_000;

pub fn issues(context: &NodeContext, groups: &Groups) -> Vec<NodeTrouble> {
    let lags = groups.lags();
    let lost = Vec::from_iter(lags.iter().filter(|lag| lag.lost > 0));
    let mut expiring = Vec::from_iter(
        lags.iter().filter(|lag| lag.expires_ms.is_some() && (lag.records > 0 || lag.is_partial)),
    );
    // So each is named before its time.
    expiring.sort_by_key(|lag| lag.expires_ms);
    // The nodes share the limit, so that the abandoned groups of one don't hide the running ones of
    // another.
    let most = (REASONS_PER_CODE_MAX / context.catalogue().nodes().count().max(1)).max(1);
    let mut issues = first(&lost, most, lost_records);
    issues.extend(first(&expiring, most, expires));
    issues.extend(waiting(context, groups, most));
    issues.extend(groups.measurement().outgrown.iter().take(most).map(|it| outgrown(it)));
    let coordinators = groups.led_states(context).len();
    issues.extend(too_many_idle(context.config().name.as_str(), &lags, coordinators));
    issues.extend(near_limit(context, groups));
    issues
}

/// The warning that comes before the node refuses new groups for lack of memory.
fn near_limit(context: &NodeContext, groups: &Groups) -> Option<NodeTrouble> {
    let budget = context.config().memory;
    let room = &groups.room;
    is_near_limit(room.used_bytes(), budget.of_groups()).then(|| NodeTrouble {
        code: "groups_near_limit".into(),
        subject: context.config().name.clone(),
        detail: format!(
            "its {} groups take {} of the {} that its {} of memory have for them; beyond that, \
             new groups are refused",
            room.groups(),
            show_bytes(room.used_bytes()),
            show_bytes(budget.of_groups()),
            show_bytes(budget.bytes())
        ),
        next: REMEDY.into(),
        warning: true,
    })
}

/// Names are spread evenly over the coordinators, so the groups of this node tell the cluster's.
fn too_many_idle(node: &str, lags: &[TopicLag], coordinators: usize) -> Option<NodeTrouble> {
    let groups = |is_read: bool| {
        let lags = lags.iter().filter(move |lag| lag.is_read == is_read);
        BTreeSet::from_iter(lags.map(|lag| lag.group.as_str()))
    };
    let idle = groups(false).difference(&groups(true)).count();
    let in_cluster = (idle * COORDINATORS as usize).checked_div(coordinators)?;
    (in_cluster > IDLE_GROUPS_MAX).then(|| NodeTrouble {
        code: "too_many_idle_groups".into(),
        subject: node.into(),
        detail: format!(
            "it coordinates {idle} of about {in_cluster} groups that have offsets and no consumer"
        ),
        next:
            "delete the abandoned ones with `dlog group delete --idle-for 30d`, or let their offsets \
             expire with `dlog cluster defaults --config offsets.retention.minutes=90d --yes`"
                .into(),
        warning: true,
    })
}

fn outgrown(group: &str) -> NodeTrouble {
    NodeTrouble {
        code: "group_misses_topics".into(),
        subject: format!("group {}", text::escape(group)),
        detail: "its members don't read their newest topics or partitions: a subscription has at \
                 most 512 KiB of names, and 100,000 partitions"
            .into(),
        next: "divide its topics among several groups".into(),
        warning: true,
    }
}

/// One warning for each group.
fn waiting(context: &NodeContext, groups: &Groups, most: usize) -> Vec<NodeTrouble> {
    let mut all = groups.waiting.all(context.clock().now());
    all.retain(|(_, waited)| *waited >= WAITED_MIN);
    all.dedup_by(|(one, _), (other, _)| one.group == other.group);
    let warning = |(joiner, _): &(Joiner, Duration)| NodeTrouble {
        code: "group_member_waits".into(),
        subject: format!("group {}", text::escape(&joiner.group)),
        detail: format!(
            "{} at {} reads nothing: {}",
            text::escape(&joiner.client),
            joiner.host,
            joiner.reason()
        ),
        next: "give it the group.protocol of the others, or stop those".into(),
        warning: true,
    };
    all.iter().take(most).map(warning).collect()
}

/// The last warning counts those that are left out.
fn first(
    lags: &[&TopicLag],
    most: usize,
    warning: fn(&TopicLag) -> NodeTrouble,
) -> Vec<NodeTrouble> {
    let mut warnings = Vec::from_iter(lags.iter().take(most).map(|lag| warning(lag)));
    if let Some(last) = warnings.last_mut()
        && lags.len() > most
    {
        last.detail += &format!("; {} more of these are not shown", lags.len() - most);
    }
    warnings
}

fn lost_records(lag: &TopicLag) -> NodeTrouble {
    let TopicLag { group, topic, lost, .. } = lag;
    let seek = text::command(
        "dlog group seek",
        &[group],
        &format!("{} --to earliest", text::flag("--topic", topic)),
    );
    NodeTrouble {
        code: "group_lost_records".into(),
        subject: format!("group {}", text::escape(group)),
        detail: format!(
            "retention deleted {lost} records of topic {topic} before the group read them"
        ),
        next: format!(
            "start its consumers, add more of them, or increase the retention; while it has no \
             consumers, `{seek}` skips to the oldest remaining record; {}",
            if_abandoned(lag)
        ),
        warning: true,
    }
}

fn expires(lag: &TopicLag) -> NodeTrouble {
    let unread =
        if lag.is_partial { "may have".to_owned() } else { format!("has {}", lag.records) };
    let topic = &lag.topic;
    let at = lag.expires_ms.map(show_time).unwrap_or_default();
    NodeTrouble {
        code: "group_expires".into(),
        subject: format!("group {}", text::escape(&lag.group)),
        detail: format!(
            "it {unread} unread records in topic {topic} and no consumer, so its offsets expire at \
             {at}"
        ),
        next: format!(
            "start a consumer, or raise the time with `dlog cluster defaults --config \
             offsets.retention.minutes=TIME`; {}",
            if_abandoned(lag)
        ),
        warning: true,
    }
}

fn if_abandoned(TopicLag { group, topic, .. }: &TopicLag) -> String {
    format!(
        "if it no longer needs the topic, run `{}`",
        text::command("dlog group delete", &[group], &text::flag("--topic", topic))
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_groups_count_once_and_by_the_share_of_the_coordinators() {
        let lag = |number: usize, is_read| TopicLag {
            group: number.to_string(),
            is_read,
            ..TopicLag::default()
        };
        let mut lags = Vec::from_iter((0..10_002).map(|number| lag(number % 5_001, false)));
        assert_eq!(too_many_idle("n1", &lags, 32), None);
        assert_eq!(too_many_idle("n1", &lags, 0), None);
        let warning = too_many_idle("n1", &lags, 16).expect("too many");
        assert!(warning.detail.contains("5001 of about 10002"), "{warning:?}");
        lags.push(lag(0, true));
        assert_eq!(too_many_idle("n1", &lags, 16), None);
    }
}
