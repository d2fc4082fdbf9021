//! Finds the delayed jobs that keep full partitions from being trimmed, so that health and the
//! refusals of records can name them. A partition's leader asks, since only it knows that it is full.

use super::{QueueApi, decode, encode, in_time};
use crate::api::groups::forwarded;
use dlog_core::error::ErrorDetail;
use dlog_groups::queue::exchange::{DelayedStart, Span, Starts};
use dlog_node::api::coordinators::nearly_full_here;
use dlog_protocol::v1::QueueMessage;
use futures_util::future::join_all;
use std::collections::BTreeMap;

impl QueueApi {
    pub(super) async fn find_delayed_starts(&self) {
        let context = self.context();
        let catalogue = context.node.catalogue();
        let full = nearly_full_here(&context.node)
            .into_iter()
            .filter_map(|log| catalogue.partition_of_log(log));
        let logs = BTreeMap::from_iter(full.map(|info| ((info.topic, info.index), info.log)));
        let mut found = Vec::new();
        if !logs.is_empty() {
            let question = |partition: &_| DelayedStart {
                job: Span::new(*partition, 0..0),
                ..DelayedStart::default()
            };
            let asked = Starts { starts: logs.keys().map(question).collect() };
            let peers = &context.node.peers();
            let ask = async |node| {
                let answer = peers.job_peer(node)?.find_starts(peers.request(encode(&asked))).await;
                decode::<Starts>(&forwarded(answer)?)
            };
            let others = catalogue.nodes().filter(|info| info.node != context.node.node_id());
            let answers =
                join_all(Vec::from_iter(others.map(|info| in_time(ask(info.node))))).await;
            found = self.starts_here(&asked).starts;
            found.extend(answers.into_iter().flatten().flat_map(|answer| answer.starts));
        }
        // Of several queues, that with the lowest start stays.
        found.sort_by_key(|start| std::cmp::Reverse(start.job));
        let with_log = |start: DelayedStart| Some((*logs.get(&start.job.partition())?, start));
        context
            .node
            .replicas()
            .delayed_starts
            .replace(found.into_iter().filter_map(with_log).collect());
    }

    /// Answers another node's question for the starts of the queues here.
    ///
    /// # Errors
    /// If it can't be decoded.
    pub fn answer_starts(&self, message: &QueueMessage) -> Result<QueueMessage, ErrorDetail> {
        Ok(encode(&self.starts_here(&decode(message)?)))
    }

    fn starts_here(&self, asked: &Starts) -> Starts {
        let is_asked =
            |job: Span| asked.starts.iter().any(|it| it.job.partition() == job.partition());
        let mut starts = Vec::new();
        for measured in self.context().groups.queues().iter() {
            let Some(definition) = &measured.described.definition else { continue };
            for partition in &measured.partitions {
                if let Some(first) = &partition.first_delayed
                    && first.job.first == partition.start
                    && is_asked(first.job)
                {
                    let queue = definition.queue.clone();
                    starts.push(DelayedStart { job: first.job, queue, due_ms: partition.due_ms });
                }
            }
        }
        Starts { starts }
    }
}
