//! Warnings for the consumer groups that this node coordinates, by its last measurement of their
//! lag, and for the clients that wait to join them.

use crate::base::clock::show_time;
use crate::state::context::NodeContext;
use crate::state::groups::TopicLag;
use crate::state::groups::waiting::Joiner;
use dlog_core::text;
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::health::REASONS_PER_CODE_MAX;
use std::time::Duration;

/// A shorter wait may be part of a restart.
const WAITED_MIN: Duration = Duration::from_secs(5);

pub fn issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let lags = context.groups.lags();
    let lost = Vec::from_iter(lags.iter().filter(|lag| lag.lost > 0));
    let mut expiring = Vec::from_iter(
        lags.iter().filter(|lag| lag.expires_ms.is_some() && (lag.records > 0 || lag.is_partial)),
    );
    // So each is named before its time.
    expiring.sort_by_key(|lag| lag.expires_ms);
    // The nodes share the limit, so that the abandoned groups of one don't hide the running ones of
    // another.
    let most = (REASONS_PER_CODE_MAX / context.catalogue().nodes().count().max(1)).max(1);
    [first(&lost, most, lost_records), first(&expiring, most, expires), waiting(context, most)]
        .concat()
}

/// One warning for each group.
fn waiting(context: &NodeContext, most: usize) -> Vec<NodeTrouble> {
    let mut all = context.groups.waiting.all(context.clock.now());
    all.retain(|(_, waited)| *waited >= WAITED_MIN);
    all.dedup_by(|(one, _), (other, _)| one.group == other.group);
    let level = context.catalogue().level();
    let warning = |(joiner, _): &(Joiner, Duration)| NodeTrouble {
        code: "group_member_waits".into(),
        subject: format!("group {}", text::escape(&joiner.group)),
        detail: format!(
            "{} at {} reads nothing: {}",
            text::escape(&joiner.client),
            joiner.host,
            joiner.reason(level)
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
