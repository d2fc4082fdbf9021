//! Reads the ends of all partitions of some topics, with one call to each leader.

use super::steps;
use crate::api::groups::GroupApi;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, NodeId, TopicId};
use dlog_protocol::v1::{CutStepKind, CutStepRequest, PartitionCut, TopicCut};
use futures_util::future::join_all;
use std::collections::{BTreeMap, BTreeSet};

/// An entry for each topic, in order. One that has an error has no partitions.
pub(super) async fn read(api: &GroupApi, topics: &BTreeSet<TopicId>) -> Vec<TopicCut> {
    let context = api.context();
    let catalogue = context.node.catalogue();
    let known = Vec::from_iter(topics.iter().filter_map(|id| catalogue.topic(*id)));
    let leaders = api.metadata().leaders(&catalogue, &known).await;
    let mut by_leader = BTreeMap::<NodeId, Vec<u64>>::new();
    for partition in topics.iter().flat_map(|id| catalogue.partitions_of(*id)) {
        if let Some((node, _)) = leaders.of(partition.log) {
            by_leader.entry(node).or_default().push(partition.log.0);
        }
    }
    let asked = by_leader.into_iter().map(|(node, logs)| at_leader(api, node, logs));
    let mut by_log = BTreeMap::from_iter(join_all(asked).await.into_iter().flatten());
    let refused =
        |code, text| context.node.error_message(ErrorDetail::rejected(code, Stage::Service, text));
    let of_topic = |id: &TopicId| {
        let mut cut = TopicCut { id: id.0, ..TopicCut::default() };
        let Some(info) = catalogue.topic(*id) else {
            let error = refused(ErrorCode::UnknownTopic, "the topic was deleted".to_owned());
            return TopicCut { error: Some(error), ..cut };
        };
        cut.name = info.name.to_string();
        cut.compacted = info.settings.cleanup_policy().compacts();
        for partition in catalogue.partitions_of(*id) {
            let Some(mut read) = by_log.remove(&partition.log) else {
                let text = format!("{}/{} has no leader", info.name, partition.index);
                let error = Some(refused(ErrorCode::NoLeader, text));
                return TopicCut { error, partitions: Vec::new(), ..cut };
            };
            let offsets = read.offsets.get_or_insert_default();
            if let error @ Some(_) = offsets.error.take() {
                return TopicCut { error, partitions: Vec::new(), ..cut };
            }
            offsets.partition = partition.index.0;
            cut.partitions.push(read);
        }
        cut
    };
    topics.iter().map(of_topic).collect()
}

/// Nothing if the node doesn't answer.
async fn at_leader(api: &GroupApi, node: NodeId, logs: Vec<u64>) -> Vec<(LogId, PartitionCut)> {
    let kind = CutStepKind::Partitions.into();
    let request = CutStepRequest { kind, logs: logs.clone(), ..CutStepRequest::default() };
    let answer = steps::ask(api.context(), node, request).await.unwrap_or_default();
    logs.into_iter().map(LogId).zip(answer.partitions).collect()
}
