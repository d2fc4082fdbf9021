//! Warns of partitions that get new producers faster than they can remember them.

use crate::state::context::NodeContext;
use dlog_consensus::{RETRIES_END_AFTER, Role};
use dlog_core::limits::PRODUCERS_PER_PARTITION_MAX;
use dlog_protocol::v1::NodeTrouble;

/// One warning for all partitions that are led here, since they share their cause.
pub fn issue(context: &NodeContext) -> Option<NodeTrouble> {
    let mut logs = Vec::new();
    for shard in &context.shards {
        let statuses = shard.status.lock().expect("no holder panics");
        let led = statuses.values().filter(|status| status.progress.role == Role::Leader);
        logs.extend(led.filter(|status| !status.knows_who_retries).map(|status| status.log));
    }
    let first = context.name_of_log(*logs.iter().min()?);
    let subject =
        if logs.len() > 1 { format!("{first} and {} more", logs.len() - 1) } else { first };
    let detail = format!(
        "more than {PRODUCERS_PER_PARTITION_MAX} producers have written within {} minutes, so the \
         oldest are forgotten early: their batches may be refused, or stored twice",
        RETRIES_END_AFTER.as_secs() / 60
    );
    if let Some(times) = context.warns("too many producers") {
        tracing::warn!(partition = subject, times, "{detail}");
    }
    let next =
        "let programs reuse their producers, or set enable.idempotence=false in the short-lived \
         ones"
            .into();
    Some(NodeTrouble { code: "too_many_producers".into(), subject, detail, next, warning: true })
}
