//! Lists, hurries and discards the jobs that wait for a delivery. Any node forwards these calls to
//! the coordinator's.

use super::QueueApi;
use super::dead_letters::no_leader;
use super::jobs::{failure, span, visible};
use crate::api::groups::{forwarded, unexpected};
use dlog_core::error::ErrorDetail;
use dlog_core::text::quote;
use dlog_core::{Offset, TopicId};
use dlog_groups::queue::exchange::Span;
use dlog_groups::queue::{Answer, DelayedChange, Request};
use dlog_node::api::coordinators::{audit, unread};
use dlog_node::api::lookup;
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1::{self, JobRange};
use dlog_protocol::{TopicRef, message};
use std::collections::BTreeMap;

impl QueueApi {
    /// The delayed jobs that are due first.
    ///
    /// # Errors
    /// As [`QueueApi::list_jobs`].
    pub async fn list_soonest(
        &self,
        caller: &Caller,
        request: v1::ListSoonestRequest,
    ) -> Result<v1::ListJobsResponse, ErrorDetail> {
        self.groups.check(caller, Operation::Describe, &request.queue, [])?;
        self.check_may_exist(&request.queue).await?;
        let page = if let Some(node) = self.groups.other_node(&request.queue).await? {
            let peers = &self.context().node.peers();
            forwarded(peers.unfinished_jobs(node)?.list_soonest(peers.request(request)).await)?
        } else {
            let count = request.count as usize;
            self.page_here(Request::Soonest { queue: request.queue, count }).await?
        };
        Ok(visible(caller, page))
    }

    /// Why deliveries have failed, in the topics that the caller may see.
    ///
    /// # Errors
    /// As [`QueueApi::list_jobs`].
    pub async fn list_failures(
        &self,
        caller: &Caller,
        request: v1::ListFailuresRequest,
    ) -> Result<v1::ListFailuresResponse, ErrorDetail> {
        self.groups.check(caller, Operation::Describe, &request.queue, [])?;
        self.check_may_exist(&request.queue).await?;
        let mut all = if let Some(node) = self.groups.other_node(&request.queue).await? {
            let peers = &self.context().node.peers();
            forwarded(peers.unfinished_jobs(node)?.list_failures(peers.request(request)).await)?
        } else {
            let asked = Request::Failures { queue: request.queue };
            let Answer::Failures(all) = self.ask(asked).await? else { return Err(unexpected()) };
            let catalogue = self.context().node.catalogue();
            let failures = all.into_iter().map(|one| failure(&catalogue, one)).collect();
            message!(ListFailuresResponse { failures: failures })
        };
        all.failures.retain(|one| one.jobs.as_ref().is_some_and(|it| caller.sees_topic(&it.topic)));
        for failure in &mut all.failures {
            super::jobs::hide_reason(caller, failure.jobs.as_ref(), &mut failure.reason);
        }
        Ok(all)
    }

    /// Finishes jobs that wait for a delivery.
    ///
    /// # Errors
    /// As [`QueueApi::change_dead_jobs`].
    pub async fn discard_delayed(
        &self,
        caller: &Caller,
        request: v1::DiscardDelayedRequest,
    ) -> Result<v1::DiscardDelayedResponse, ErrorDetail> {
        self.groups.check_change(caller, Operation::AlterConfigs, &request.queue).await?;
        let count = self.check_ranges(caller, &request.jobs)?;
        self.check_may_exist(&request.queue).await?;
        let what = format!("discard {count} delayed jobs of queue {}", quote(&request.queue));
        let carry_out = async {
            if let Some(node) = self.groups.other_node(&request.queue).await? {
                let peers = &self.context().node.peers();
                return forwarded(peers.delayed_jobs(node)?.discard(peers.request(request)).await);
            }
            let v1::DiscardDelayedRequest { queue, jobs, includes_new, .. } = request;
            let count = self.change_delayed(queue, DelayedChange::Discard, &jobs, includes_new);
            Ok(message!(DiscardDelayedResponse { discarded: count.await? }))
        };
        let what = self.groups.passes_on().then_some(what);
        audit::record(&self.context().node, caller, what, carry_out, |answer| answer.discarded > 0)
            .await
    }

    /// Makes jobs due that wait for a delivery.
    ///
    /// # Errors
    /// As [`QueueApi::change_dead_jobs`].
    pub async fn hurry(
        &self,
        caller: &Caller,
        request: v1::HurryRequest,
    ) -> Result<v1::HurryResponse, ErrorDetail> {
        self.groups.check_change(caller, Operation::AlterConfigs, &request.queue).await?;
        let count = self.check_ranges(caller, &request.jobs)?;
        self.check_may_exist(&request.queue).await?;
        let what = format!("retry {count} delayed jobs of queue {}", quote(&request.queue));
        let carry_out = async {
            if let Some(node) = self.groups.other_node(&request.queue).await? {
                let peers = &self.context().node.peers();
                return forwarded(peers.unfinished_jobs(node)?.hurry(peers.request(request)).await);
            }
            let v1::HurryRequest { queue, jobs, includes_new, .. } = request;
            let count = self.change_delayed(queue, DelayedChange::Hurry, &jobs, includes_new);
            Ok(message!(HurryResponse { hurried: count.await? }))
        };
        let what = self.groups.passes_on().then_some(what);
        audit::record(&self.context().node, caller, what, carry_out, |answer| answer.hurried > 0)
            .await
    }

    async fn change_delayed(
        &self,
        queue: String,
        change: DelayedChange,
        jobs: &[JobRange],
        includes_new: bool,
    ) -> Result<u64, ErrorDetail> {
        let spans = Vec::from_iter(jobs.iter().map(span));
        let new_in = if includes_new { self.check_written(&spans).await? } else { BTreeMap::new() };
        match self.ask(Request::ChangeDelayed { queue, change, spans, new_in }).await? {
            Answer::Changed(count) => Ok(count),
            _ => Err(unexpected()),
        }
    }

    /// Checks that offsets exist, since a queue that passes others would skip the jobs that get
    /// them later. Returns their topics.
    async fn check_written(
        &self,
        spans: &[Span],
    ) -> Result<BTreeMap<TopicId, String>, ErrorDetail> {
        let catalogue = self.context().node.catalogue();
        let mut topics = BTreeMap::new();
        let mut ends = BTreeMap::new();
        for span in spans {
            let (id, index) = span.partition();
            let topic = lookup::topic(&catalogue, &TopicRef::Id(id))?;
            let (_, _, end) = ends
                .entry(lookup::partition(&catalogue, topic, index)?.log)
                .or_insert((topic, index, 0));
            *end = span.end.max(*end);
            topics.entry(id).or_insert_with(|| topic.name.to_string());
        }
        let found = unread::find(
            &self.context().node,
            ends.iter().map(|(log, (.., end))| (*log, Offset(*end))).collect(),
        )
        .await;
        for (log, (topic, index, end)) in ends {
            let known = found.get(&(log, Offset(end))).ok_or_else(|| no_leader(topic, index))?;
            if known.high_watermark < end {
                return Err(invalid_argument(format!(
                    "{}/{index} ends before offset {end}",
                    topic.name
                )));
            }
        }
        Ok(topics)
    }
}
