//! Watches the transactional ids of the coordinators on this node, outside their tasks: notes the
//! open ones for health and metrics, and deletes idle ones that have expired.

use crate::state::Groups;
use crate::state::context::CoordinatorContext;
use dlog_core::{text, units};
use dlog_groups::Request;
use dlog_groups::transactions::{self, Described};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::health::REASONS_PER_CODE_MAX;
use std::sync::Arc;
use std::time::{Duration, Instant};

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The most ids that one request deletes.
const FORGOTTEN_AT_ONCE: usize = 256;
/// A transaction is stuck if it is open for this long, or ending for this long.
const STUCK_OPEN_MS: i64 = 10 * 60_000;
const STUCK_ENDING_MS: i64 = 10_000;

/// Runs until the node stops.
pub async fn keep_watching(context: Arc<CoordinatorContext>) {
    let mut searched = Instant::now();
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let states = context.groups.led_states(&context.node);
        let read =
            move || states.iter().flat_map(|(_, state)| transactions::busy(&**state)).collect();
        let busy = Arc::new(tokio::task::spawn_blocking(read).await.unwrap_or_default());
        *context.groups.busy.lock().expect("no holder panics") = busy;
        if searched.elapsed() >= context.node.config().expiry_check_interval {
            searched = Instant::now();
            forget_expired(&context).await;
        }
    }
}

async fn forget_expired(context: &CoordinatorContext) {
    let Some(wall) = context.node.clock_agreement().wall_clock() else { return };
    for (number, state) in context.groups.led_states(&context.node) {
        let expired =
            tokio::task::spawn_blocking(move || transactions::expired(&*state, wall.0)).await;
        for ids in expired.unwrap_or_default().chunks(FORGOTTEN_AT_ONCE) {
            let request = Request::Transaction(transactions::Request::Forget(ids.to_vec()));
            if context.groups.ask_number(&context.node, number, request).await.is_err() {
                break;
            }
        }
    }
}

/// Warnings for transactions that hold readers back.
pub fn stuck(groups: &Groups) -> Vec<NodeTrouble> {
    let busy = groups.busy_transactions();
    let now_ms = wall_clock().0;
    busy.iter().filter_map(|id| warning(id, now_ms)).take(REASONS_PER_CODE_MAX).collect()
}

fn warning(id: &Described, now_ms: i64) -> Option<NodeTrouble> {
    let since = |at_ms: Option<i64>, least| {
        let ms = now_ms.saturating_sub(at_ms?);
        (ms >= least).then(|| units::show_duration(Duration::from_secs(ms.unsigned_abs() / 1000)))
    };
    let (what, next) = if id.decided_ms.is_some() {
        let what = format!(
            "was decided {} ago, and hasn't ended everywhere",
            since(id.decided_ms, STUCK_ENDING_MS)?
        );
        let describe = text::command("dlog transaction describe", &[&id.id], "");
        (
            what,
            format!(
                "one of its partitions or groups needs a majority again; {describe} lists them"
            ),
        )
    } else {
        let abort = text::command("dlog transaction abort", &[&id.id], "");
        (
            format!("has been open for {}", since(id.began_ms, STUCK_OPEN_MS)?),
            format!("check its producer, or run {abort}"),
        )
    };
    Some(NodeTrouble {
        code: "transaction_stuck".into(),
        subject: format!("transaction {}", text::escape(&id.id)),
        detail: format!(
            "it {what}; readers, retention and compaction of its partitions wait for it"
        ),
        next,
        warning: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::ProducerId;
    use dlog_core::transaction::ProducerEpoch;

    #[test]
    fn a_transaction_is_stuck_after_ten_minutes_open_or_ten_seconds_ending() {
        let open = Described {
            id: "a b".into(),
            producer: ProducerEpoch { id: ProducerId(1), epoch: 0 },
            state: transactions::TransactionState::Open,
            began_ms: Some(0),
            decided_ms: None,
            timeout: Duration::from_secs(3600),
            partitions: Vec::new(),
            groups: Vec::new(),
        };
        assert_eq!(warning(&open, 599_999), None);
        let stuck = warning(&open, 600_000).expect("a warning");
        assert!(stuck.warning && stuck.next.ends_with("dlog transaction abort 'a b'"), "{stuck:?}");
        let ending = Described { decided_ms: Some(700_000), ..open };
        assert_eq!(warning(&ending, 709_999), None);
        assert!(
            warning(&ending, 710_000).is_some_and(|stuck| stuck.detail.contains("decided 10s ago"))
        );
    }
}
