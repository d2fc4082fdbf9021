//! Warns of partitions that refuse records because they are full, or soon will.

use crate::state::context::NodeContext;
use dlog_consensus::Status;
use dlog_core::{LogId, text, units};
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::Catalogue;
use dlog_replication::health::REASONS_PER_CODE_MAX;
use std::cmp::Reverse;

/// From this share of its bound on, a partition is nearly full.
const NEARLY_FULL_PERCENT: u64 = 90;

/// The bytes of a partition with `retention.discard=new`.
#[derive(Clone, Copy)]
pub struct Fullness {
    pub log: LogId,
    pub held: u64,
    pub bound: u64,
}

impl Fullness {
    /// `None` if the bytes aren't known, or the log has no bound.
    pub fn of(catalogue: &Catalogue, log: LogId, held: Option<u64>) -> Option<Fullness> {
        let held = held?;
        let topic = catalogue.topic(catalogue.partition_of_log(log)?.topic)?;
        Some(Fullness { log, held, bound: topic.settings.bound_bytes()? })
    }

    /// Rounded down, so 100 means full.
    pub fn percent(&self) -> u64 {
        self.held.saturating_mul(100) / self.bound
    }
}

/// The partitions with a bound that are led here.
pub fn bounded_here(context: &NodeContext) -> Vec<Fullness> {
    let catalogue = context.catalogue();
    let of = |status: &Status| Fullness::of(&catalogue, status.log, status.held_bytes);
    let statuses =
        context.shards.iter().map(|shard| shard.status.lock().expect("no holder panics"));
    statuses.flat_map(|statuses| Vec::from_iter(statuses.values().filter_map(of))).collect()
}

pub fn nearly_full_here(context: &NodeContext) -> Vec<LogId> {
    let all = bounded_here(context).into_iter();
    all.filter(|it| it.percent() >= NEARLY_FULL_PERCENT).map(|it| it.log).collect()
}

/// The warnings for the fullest partitions.
pub fn issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let mut all = bounded_here(context);
    all.sort_by_key(|partition| Reverse(partition.percent()));
    let warnings = all.iter().filter_map(|partition| {
        let mut warning = warning(partition, || context.name_of_log(partition.log))?;
        if let Some((queue, job)) = context.replicas.delayed_start(partition.log) {
            let flags = format!("--delayed --job {}", job.name);
            let retry = text::command("dlog queue retry", &[&queue], &flags);
            warning.detail += &format!("; in queue {}, {job}", text::escape(&queue));
            warning.next = format!(
                "raise retention.bytes, or run that job now with `{retry}`; once it is finished, \
                 `dlog topic trim --finished` makes room"
            );
        }
        Some(warning)
    });
    warnings.take(REASONS_PER_CODE_MAX).collect()
}

fn warning(partition: &Fullness, subject: impl Fn() -> String) -> Option<NodeTrouble> {
    let percent = partition.percent();
    let bound = units::show_bytes(partition.bound);
    let holds = format!("it holds {percent} % of its retention.bytes, {bound}");
    let nearly_full = (percent >= NEARLY_FULL_PERCENT).then(|| NodeTrouble {
        code: "topic_nearly_full".into(),
        subject: subject(),
        detail: format!("{holds}, and will refuse records when it is full"),
        next: "raise retention.bytes, or make room with `dlog topic trim --finished`".into(),
        warning: true,
    })?;
    Some(match percent {
        ..100 => nearly_full,
        _ => NodeTrouble {
            code: "topic_full".into(),
            detail: format!("{holds}, and refuses records"),
            ..nearly_full
        },
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_warning_begins_at_90_percent() {
        let code = |held| {
            warning(&Fullness { log: LogId(1), held, bound: 1000 }, String::new)
                .map(|found| found.code)
        };
        assert_eq!(code(899), None);
        assert_eq!(
            [900, 999, 1000].map(code).map(Option::unwrap_or_default),
            ["topic_nearly_full", "topic_nearly_full", "topic_full"]
        );
    }
}
