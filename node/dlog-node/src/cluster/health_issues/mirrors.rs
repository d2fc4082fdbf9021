//! How old each mirrored topic is, and what it has lost. The notes are in the catalogue, so they
//! are known while the mirror or its source is down.

use crate::state::context::NodeContext;
use dlog_core::{TopicName, units};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::health::REASONS_PER_CODE_MAX;
use std::cmp::Reverse;
use std::time::Duration;

/// A mirror that runs notes its progress every ten seconds.
const STALE_AFTER_MS: u64 = 60_000;

pub struct Mirrored {
    pub topic: TopicName,
    /// The time since it last had all of its source, or else since it was created.
    pub age_ms: u64,
    has_caught_up: bool,
    pub lost_offsets: u64,
}

/// The mirrors whose first partition is led here, the oldest first.
pub fn led_here(context: &NodeContext) -> Vec<Mirrored> {
    let catalogue = context.catalogue();
    let now_ms = wall_clock().0;
    let mirrors = catalogue.topics().filter(|topic| topic.settings.mirrors().is_some());
    let mut all = Vec::from_iter(
        mirrors.filter(|topic| context.leading_replica(topic.first_log).is_ok()).map(|topic| {
            let info = catalogue.copy_of(topic);
            let current_ms = info.map(|info| info.current_ms).filter(|ms| *ms != 0);
            let losses = info.iter().flat_map(|info| &info.losses);
            Mirrored {
                topic: topic.name.clone(),
                // A time in the future comes from a wrong clock, and must not pass for a young
                // copy.
                age_ms: now_ms.abs_diff(current_ms.unwrap_or(topic.requested_at.0)),
                has_caught_up: current_ms.is_some(),
                lost_offsets: losses
                    .fold(0, |sum, loss| u64::saturating_add(sum, loss.to - loss.from)),
            }
        }),
    );
    all.sort_by_key(|mirror| Reverse(mirror.age_ms));
    all
}

pub fn issues(context: &NodeContext) -> Vec<NodeTrouble> {
    let all = led_here(context);
    let stale = all.iter().filter_map(stale).take(REASONS_PER_CODE_MAX);
    stale.chain(all.iter().filter_map(loss).take(REASONS_PER_CODE_MAX)).collect()
}

fn stale(mirror: &Mirrored) -> Option<NodeTrouble> {
    let age = units::show_duration(Duration::from_secs(mirror.age_ms / 1000));
    (mirror.age_ms >= STALE_AFTER_MS).then(|| NodeTrouble {
        code: "mirror_stale".into(),
        subject: mirror.topic.to_string(),
        detail: if mirror.has_caught_up {
            format!("the copy is {age} old; a failover would lose what its source has taken since")
        } else {
            format!(
                "no mirror has reported a complete copy in the {age} since the topic was created"
            )
        },
        next: "check that `dlog mirror run` is running; `dlog mirror status` shows the cause"
            .into(),
        warning: true,
    })
}

fn loss(mirror: &Mirrored) -> Option<NodeTrouble> {
    (mirror.lost_offsets > 0).then(|| NodeTrouble {
        code: "mirror_loss".into(),
        subject: mirror.topic.to_string(),
        detail: format!("the copy lacks {} offsets of its source", mirror.lost_offsets),
        next: "`dlog mirror status` lists them".into(),
        warning: true,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_is_stale_after_a_minute() {
        let says = |age_ms, has_caught_up| {
            let mirror = Mirrored {
                topic: "t".parse().expect("a name"),
                age_ms,
                has_caught_up,
                lost_offsets: 0,
            };
            stale(&mirror).map(|warning| warning.detail)
        };
        assert_eq!(says(59_999, true), None);
        assert!(
            says(120_500, true).is_some_and(|detail| detail.starts_with("the copy is 2m 0s old"))
        );
        assert!(
            says(60_000, false).is_some_and(|detail| detail.starts_with("no mirror has reported"))
        );
    }
}
