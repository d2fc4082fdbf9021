//! Finds where a queue begins in a topic. That happens when the topic is added, so that no record
//! which comes before the first take is passed over.

use super::{CALL_TIMEOUT, QueueApi, in_time};
use crate::api::groups::forwarded;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::queue::{Begin, Settings};
use dlog_core::{LogId, Offset, TimestampMs, TopicId};
use dlog_groups::request::Partition;
use dlog_node::api::each_partition;
use dlog_node_runtime::shard::read::{PartitionReader, TimeQuery};
use dlog_protocol::Isolation;
use dlog_protocol::v1::{LocateRequest, LocateResponse};
use dlog_replication::Catalogue;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;

const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);

impl QueueApi {
    /// The starts in all partitions of some topics. They may be without a leader for `patience`.
    pub(super) async fn starts(
        &self,
        catalogue: &Catalogue,
        topics: &[TopicId],
        settings: &Settings,
        patience: Duration,
    ) -> Result<Vec<(Partition, u64)>, ErrorDetail> {
        let at_ms = match settings.from {
            Begin::At(time) => Some(time.0),
            Begin::Before(age) => {
                // A clock that is ahead would skip jobs for good.
                let now = self.context().node.clock_agreement().agreed_time().await?.time();
                Some(now.0.saturating_sub(age.as_millis().try_into().unwrap_or(i64::MAX)))
            }
            Begin::Earliest | Begin::Latest => None,
        };
        let topic_ids = topics.iter().map(|topic| topic.0).collect();
        let request = LocateRequest {
            topic_ids,
            at_ms,
            at_end: settings.from == Begin::Latest,
            committed: settings.is_committed,
        };
        let partitions =
            Vec::from_iter(topics.iter().flat_map(|topic| catalogue.partitions_of(*topic)));
        let mut found = BTreeMap::new();
        let deadline = Instant::now() + patience;
        let missing = |found: &BTreeMap<u64, u64>| {
            Vec::from_iter(partitions.iter().filter(|info| !found.contains_key(&info.log.0)))
        };
        while !missing(&found).is_empty() {
            let nodes = BTreeSet::from_iter(
                missing(&found).iter().flat_map(|info| &info.holders).map(|replica| replica.node()),
            );
            let peers = &self.context().node.peers();
            let ask = async |node| {
                if node == self.context().node.node_id() {
                    Ok(self.locate(&request).await)
                } else {
                    in_time(async {
                        forwarded(
                            peers.queue_peer(node)?.locate(peers.request(request.clone())).await,
                        )
                    })
                    .await
                }
            };
            let mut answers = FuturesUnordered::new();
            for node in nodes {
                answers.push(ask(node));
            }
            // A node that doesn't answer is waited for only if it may lead.
            while !missing(&found).is_empty()
                && let Some(answer) = answers.next().await
            {
                found.extend(answer.unwrap_or_default().offsets);
            }
            let Some(info) = missing(&found).pop() else { break };
            if Instant::now() >= deadline {
                let name = self.context().node.name_of_log(info.log);
                let text = format!(
                    "the leader of {name} didn't say where the queue begins there, so nothing was \
                     changed"
                );
                return Err(ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Service, text));
            }
            tokio::time::sleep(ASK_AGAIN_AFTER).await;
        }
        Ok(partitions.iter().map(|info| ((info.topic, info.index), found[&info.log.0])).collect())
    }

    /// The starts in the partitions that this node leads. One that can't be found is left out.
    pub async fn locate(&self, request: &LocateRequest) -> LocateResponse {
        let catalogue = self.context().node.catalogue();
        let deadline = Instant::now() + CALL_TIMEOUT / 2;
        let mut visits = Vec::new();
        for info in
            request.topic_ids.iter().flat_map(|topic| catalogue.partitions_of(TopicId(*topic)))
        {
            let log = info.log;
            visits.push(async move {
                Some((log.0, self.start_in(log, request, deadline).await.ok()?.0))
            });
        }
        LocateResponse { offsets: each_partition(visits).await.into_iter().flatten().collect() }
    }

    async fn start_in(
        &self,
        log: LogId,
        request: &LocateRequest,
        deadline: Instant,
    ) -> Result<Offset, ErrorDetail> {
        let (replica, _) = self.context().node.leading_replica(log)?;
        if request.at_ms.is_none() && !request.at_end {
            return Ok(replica.log_start());
        }
        let mut end = replica.read_index(deadline).await?;
        if request.committed {
            end = replica.stable_end(end, deadline).await?;
        }
        let Some(at_ms) = request.at_ms else { return Ok(end) };
        let reader = PartitionReader::new(&replica, Isolation::Uncommitted);
        Ok(reader
            .find_time(TimeQuery::AtOrAfter(TimestampMs(at_ms)), end, deadline)
            .await?
            .unwrap_or(end))
    }
}
