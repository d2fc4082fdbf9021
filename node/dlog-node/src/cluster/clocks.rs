//! Compares this node's wall clock with those of the other nodes.

use crate::cluster::report::gather;
use crate::state::context::NodeContext;
use dlog_core::TimestampMs;
use dlog_node_runtime::base::clock::agreement::Verdict;
use dlog_node_runtime::base::clock::wall_clock;
use std::sync::Arc;
use std::time::Duration;

/// The greatest difference between clocks that count as the same, in milliseconds. Time
/// synchronization keeps clocks within some milliseconds, and records are usually kept for much
/// longer than a minute.
const SAME_MS: u64 = 60_000;
/// Time between two comparisons while the clocks agree. No clock drifts noticeably in that time.
const COMPARE_EVERY: Duration = Duration::from_secs(30);
/// Time between two comparisons while the clocks don't agree. Other nodes may still be starting, or
/// an operator may be correcting a clock. A comparison costs only one small call to each node.
const COMPARE_AGAIN: Duration = Duration::from_secs(1);

/// Compares this node's wall clock with the others' until the node stops.
pub async fn compare(context: Arc<NodeContext>) {
    let request = super::report::of_node();
    while !context.is_stopping() {
        let asked = wall_clock();
        let reports = gather(&context, &request).await;
        let answered = wall_clock();
        let own = context.node_id();
        let catalogue = context.catalogue();
        let counts =
            |node| node != own && catalogue.node(node).is_some_and(|info| !info.is_awaited);
        let others: Vec<Option<TimestampMs>> = reports
            .into_iter()
            .filter(|(node, _)| counts(*node))
            .map(|(_, report)| report.and_then(|report| report.wall_clock_ms).map(TimestampMs))
            .collect();
        let verdict = verdict_of((asked, answered), &others);
        let before = context.clock_agreement.note(verdict, correction((asked, answered), &others));
        if let (Verdict::Differs(by_ms), Verdict::Unknown | Verdict::Agrees) = (verdict, before) {
            tracing::warn!(
                by_ms,
                "the wall clocks of this node and of others differ: until they agree, this node \
                 deletes nothing by age and computes no delay; check the clocks"
            );
        }
        if let (Verdict::Agrees, Verdict::Differs(_)) = (verdict, before) {
            tracing::info!("the wall clocks of this node and of others agree again");
        }
        until_next_comparison(&context).await;
    }
}

/// A jump of the clock ends the wait, since it voids the last comparison.
async fn until_next_comparison(context: &NodeContext) {
    let compared = tokio::time::Instant::now();
    loop {
        tokio::time::sleep(COMPARE_AGAIN).await;
        if compared.elapsed() >= COMPARE_EVERY
            || context.clock_agreement.confirmed_clock().is_none()
        {
            return;
        }
    }
}

/// Checks this node's clock, which showed `asked` before the requests to the other nodes and
/// `answered` after them. `others` has the clock of each other node in between, or `None` if a node
/// didn't answer.
fn verdict_of(own: (TimestampMs, TimestampMs), others: &[Option<TimestampMs>]) -> Verdict {
    let distances: Vec<u64> =
        others.iter().flatten().map(|other| ahead_ms(own, *other).unsigned_abs()).collect();
    let same = 1 + distances.iter().filter(|ms| **ms <= SAME_MS).count();
    let greatest = distances.into_iter().max().unwrap_or(0);
    if 2 * same > others.len() + 1 {
        Verdict::Agrees
    } else if greatest > SAME_MS {
        Verdict::Differs(greatest)
    } else {
        Verdict::Unknown
    }
}

/// How far the median of the clocks is ahead of this node's. Of two medians it is the earlier one.
fn correction(own: (TimestampMs, TimestampMs), others: &[Option<TimestampMs>]) -> i64 {
    let mut ahead =
        Vec::from_iter(others.iter().flatten().map(|other| ahead_ms(own, *other)).chain([0]));
    ahead.sort_unstable();
    if matches!(ahead[..], [one, other] if one.abs_diff(other) > SAME_MS) {
        // Either of the two may be the wrong one.
        return 0;
    }
    ahead[(ahead.len() - 1) / 2]
}

fn ahead_ms((asked, answered): (TimestampMs, TimestampMs), other: TimestampMs) -> i64 {
    // The clock may have been set back in between.
    other.0.saturating_sub(other.0.clamp(asked.0.min(answered.0), answered.0))
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: i64 = 1_800_000_000_000;
    const YEARS: i64 = 10 * 365 * 86_400_000;

    fn judged(others: &[Option<i64>]) -> Verdict {
        let others: Vec<_> =
            others.iter().map(|away| away.map(|ms| TimestampMs(NOW + ms))).collect();
        verdict_of((TimestampMs(NOW), TimestampMs(NOW + 500)), &others)
    }

    #[test]
    fn one_clock_does_not_move_the_median() {
        let corrected = |others: [i64; 2]| {
            correction(
                (TimestampMs(NOW), TimestampMs(NOW)),
                &others.map(|ms| Some(TimestampMs(NOW + ms))),
            )
        };
        assert_eq!(
            [[0, YEARS], [-50_000, -50_000], [50_000, 50_001]].map(corrected),
            [0, -50_000, 50_000]
        );
        let own = (TimestampMs(NOW), TimestampMs(NOW));
        assert_eq!(correction(own, &[Some(TimestampMs(NOW - YEARS)), None]), 0);
    }

    #[test]
    fn a_majority_must_have_the_same_time() {
        assert_eq!(judged(&[]), Verdict::Agrees, "a cluster of one has nobody to ask");
        assert_eq!(judged(&[Some(0), Some(200)]), Verdict::Agrees);
        assert_eq!(judged(&[Some(-60_000), None]), Verdict::Agrees, "two of three");
        assert_eq!(
            judged(&[Some(60_500), Some(YEARS)]),
            Verdict::Agrees,
            "another one's clock is wrong"
        );
        assert_eq!(
            judged(&[Some(-YEARS), Some(-YEARS)]),
            Verdict::Differs(YEARS.unsigned_abs()),
            "it is ours"
        );
        assert_eq!(
            judged(&[Some(60_501), None]),
            Verdict::Differs(60_001),
            "one of the two is wrong"
        );
        assert_eq!(judged(&[None, None]), Verdict::Unknown);
        assert_eq!(judged(&[Some(0), None, None, None]), Verdict::Unknown, "two of five");
        assert_eq!(judged(&[Some(0), None, None, Some(0)]), Verdict::Agrees);
    }
}
