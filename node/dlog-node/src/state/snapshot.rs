//! [`ClusterSnapshot`]: one round of reports from all nodes, and the health and topic summaries
//! derived from it.

use super::view::ClusterView;
use dlog_core::recovery_gaps::RecoveryGaps;
use dlog_core::{LogIndex, NodeId, TopicName};
use dlog_protocol::v1::{NodeReportResponse, ReplicaReport, TopicSummary};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;
use dlog_replication::health::Health;
use std::collections::BTreeMap;
use std::sync::{Arc, OnceLock};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// The cluster at one moment. It includes all topics, regardless of the caller's permissions.
pub struct ClusterSnapshot {
    pub catalogue: Arc<Catalogue>,
    pub view: ClusterView,
    /// The last change of the catalogue that any reporting node has applied.
    pub(crate) reported: LogIndex,
    health: OnceLock<Health>,
    topics: OnceLock<BTreeMap<TopicName, TopicSummary>>,
}

/// The shared snapshot, and when its round ended. The lock is held during a round.
#[derive(Default)]
pub struct SharedSnapshot(pub Mutex<Option<(Instant, Arc<ClusterSnapshot>)>>);

impl ClusterSnapshot {
    pub(crate) fn new(
        catalogue: Arc<Catalogue>,
        reports: BTreeMap<NodeId, Option<NodeReportResponse>>,
    ) -> ClusterSnapshot {
        let reported = LogIndex(
            reports.values().flatten().map(|report| report.applied_index).max().unwrap_or(0),
        );
        let view = ClusterView::new(reports, &catalogue);
        ClusterSnapshot {
            catalogue,
            view,
            reported,
            health: OnceLock::new(),
            topics: OnceLock::new(),
        }
    }

    pub fn health(&self) -> &Health {
        self.health.get_or_init(|| self.view.health(&self.catalogue))
    }

    /// All topics, dlog's internal ones too.
    pub fn topics(&self) -> &BTreeMap<TopicName, TopicSummary> {
        self.topics.get_or_init(|| {
            self.catalogue.topics().map(|info| (info.name.clone(), self.summary(info))).collect()
        })
    }

    fn summary(&self, info: &TopicInfo) -> TopicSummary {
        let replicas = self.catalogue.replicas_wanted(info);
        let mut topic = TopicSummary {
            name: info.name.to_string(),
            id: info.topic.0,
            partitions: info.partitions,
            replicas,
            records: Some(0),
            ..TopicSummary::default()
        };
        for partition in self.catalogue.partitions_of(info.topic) {
            let leader = self.view.leader(partition.log);
            let best = self.view.best(partition.log);
            topic.bytes += best.map_or(0, |replica| replica.bytes);
            topic.records = topic
                .records
                .zip(best)
                .map(|(sum, replica)| sum.saturating_add(records(replica, &partition.gaps)));
            topic.without_leader += u32::from(leader.is_none());
            topic.under_replicated +=
                u32::from(leader.is_none_or(|led| led.in_sync.len() < replicas as usize));
        }
        topic
    }
}

/// The records of a replica: one for each offset, except where compaction and recoveries have left
/// gaps.
fn records(replica: &ReplicaReport, gaps: &RecoveryGaps) -> u64 {
    let (to, kept) = replica.compaction.as_ref().map_or((0, 0), |clean| (clean.to, clean.records));
    let clean = kept.min(to.saturating_sub(replica.log_start));
    let dirty = to.max(replica.log_start)..replica.high_watermark;
    clean + dirty.end.saturating_sub(dirty.start).saturating_sub(gaps.count_in(dirty))
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_protocol::v1::Compaction;

    #[test]
    fn deleted_and_compacted_records_are_not_counted() {
        let count = |log_start, clean: Option<(u64, u64)>| {
            let compaction =
                clean.map(|(to, records)| Compaction { to, records, ..Compaction::default() });
            records(
                &ReplicaReport {
                    log_start,
                    high_watermark: 100,
                    compaction,
                    ..ReplicaReport::default()
                },
                &RecoveryGaps::default(),
            )
        };
        assert_eq!([count(0, None), count(30, None)], [100, 70]);
        assert_eq!([count(0, Some((80, 5))), count(90, Some((80, 5)))], [25, 10]);
    }
}
