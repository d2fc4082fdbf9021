//! Lists jobs, and changes dead ones. Any node forwards these calls to the coordinator's.

use super::QueueApi;

use crate::api::groups::finding::catalogue_for;
use crate::api::groups::{forwarded, unexpected};
use dlog_core::error::ErrorDetail;
use dlog_core::text::quote;
use dlog_core::{Offset, TopicId};
use dlog_groups::queue::exchange::Span;
use dlog_groups::queue::{Answer, DeadChange, Failure, JobState, Listed, PAGE_RANGES_MAX, Request};
use dlog_node::api::coordinators::audit;
use dlog_node::api::lookup;
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1::{self, DeadJobsChange, JobRange};
use dlog_protocol::{TopicRef, message};
use dlog_replication::Catalogue;
use std::collections::BTreeSet;

impl QueueApi {
    /// A page of the jobs in a state, without those of topics that the caller may not see.
    ///
    /// # Errors
    /// `permission_denied`, `invalid_argument`, `unknown_group`, `unsupported`, and those of the
    /// coordinator.
    pub async fn list_jobs(
        &self,
        caller: &Caller,
        request: v1::ListJobsRequest,
    ) -> Result<v1::ListJobsResponse, ErrorDetail> {
        self.groups.check(caller, Operation::Describe, &request.queue, [])?;
        self.check_may_exist(&request.queue).await?;
        let page = match self.groups.other_node(&request.queue).await? {
            Some(node) => {
                let peers = &self.context().node.peers();
                forwarded(peers.jobs(node)?.list_jobs(peers.request(request)).await)?
            }
            None => self.list_here(state_of(&request)?, request).await?,
        };
        Ok(visible(caller, page))
    }

    /// The same for the jobs that have come back, and are ready.
    ///
    /// # Errors
    /// As [`QueueApi::list_jobs`].
    pub async fn list_ready(
        &self,
        caller: &Caller,
        request: v1::ListJobsRequest,
    ) -> Result<v1::ListJobsResponse, ErrorDetail> {
        self.groups.check(caller, Operation::Describe, &request.queue, [])?;
        self.check_may_exist(&request.queue).await?;
        let page = match self.groups.other_node(&request.queue).await? {
            Some(node) => {
                let peers = &self.context().node.peers();
                forwarded(peers.delayed_jobs(node)?.list_ready(peers.request(request)).await)?
            }
            None => self.list_here(JobState::Ready, request).await?,
        };
        Ok(visible(caller, page))
    }

    async fn list_here(
        &self,
        state: JobState,
        request: v1::ListJobsRequest,
    ) -> Result<v1::ListJobsResponse, ErrorDetail> {
        let from = span(&request.from.unwrap_or_default());
        let from = (from.partition(), from.first);
        self.page_here(Request::Jobs { queue: request.queue, state, from }).await
    }

    pub(super) async fn page_here(
        &self,
        asked: Request,
    ) -> Result<v1::ListJobsResponse, ErrorDetail> {
        let catalogue =
            catalogue_for(self.context(), self.groups.metadata(), asked.queue(), |_| false).await?;
        let Answer::Jobs(page) = self.ask(asked).await? else { return Err(unexpected()) };
        // The jobs of a deleted topic go soon.
        let named = |Listed { span, deliveries, left }: Listed| {
            let topic = catalogue.topic(TopicId(span.topic))?.name.to_string();
            Some(JobRange {
                topic,
                deliveries,
                left_ms: left.map(|left| left.as_millis() as u64),
                ..range(span)
            })
        };
        let jobs = page.jobs.into_iter().filter_map(named).collect();
        Ok(v1::ListJobsResponse {
            jobs,
            next: page.next.map(range),
            hidden: 0,
            keeps_dead: page.keeps_dead,
        })
    }

    /// Retries, discards or restores dead jobs. A worker may retry them, since it could also seek
    /// back.
    ///
    /// # Errors
    /// As [`QueueApi::list_jobs`], and `unknown_topic`.
    pub async fn change_dead_jobs(
        &self,
        caller: &Caller,
        request: v1::ChangeDeadJobsRequest,
    ) -> Result<v1::ChangeDeadJobsResponse, ErrorDetail> {
        let (change, operation, verb) = match request.change() {
            DeadJobsChange::Unspecified => {
                return Err(invalid_argument("the change is missing or unknown"));
            }
            DeadJobsChange::Retry => (DeadChange::Retry, Operation::Read, "retry"),
            DeadJobsChange::Discard => (DeadChange::Discard, Operation::AlterConfigs, "discard"),
            DeadJobsChange::Restore => (DeadChange::Restore, Operation::AlterConfigs, "restore"),
        };
        self.groups.check_change(caller, operation, &request.queue).await?;
        let count = self.check_ranges(caller, &request.jobs)?;
        self.check_may_exist(&request.queue).await?;
        let what = format!("{verb} {count} dead jobs of queue {}", quote(&request.queue));
        let carry_out = async {
            if let Some(node) = self.groups.other_node(&request.queue).await? {
                let peers = &self.context().node.peers();
                return forwarded(peers.jobs(node)?.change_dead_jobs(peers.request(request)).await);
            }
            let spans = request.jobs.iter().map(span).collect();
            match self.ask(Request::ChangeDead { queue: request.queue, change, spans }).await? {
                Answer::Changed(changed) => Ok(v1::ChangeDeadJobsResponse { changed }),
                _ => Err(unexpected()),
            }
        };
        let what = self.groups.passes_on().then_some(what);
        audit::record(&self.context().node, caller, what, carry_out, |answer| answer.changed > 0)
            .await
    }

    /// Checks the jobs that a caller wants to change, and returns their number.
    pub(super) fn check_ranges(
        &self,
        caller: &Caller,
        ranges: &[JobRange],
    ) -> Result<u64, ErrorDetail> {
        let is_valid = |jobs: &JobRange| jobs.first < jobs.end && jobs.end <= Offset::MAX.0;
        if ranges.len() > PAGE_RANGES_MAX || !ranges.iter().all(is_valid) {
            return Err(invalid_argument(format!(
                "give {PAGE_RANGES_MAX} ranges of offsets at most, and no empty one"
            )));
        }
        let catalogue = self.context().node.catalogue();
        for topic in BTreeSet::from_iter(ranges.iter().map(|jobs| TopicId(jobs.topic_id))) {
            lookup::check_permission(caller, Operation::Read, &catalogue, &TopicRef::Id(topic))?;
        }
        Ok(ranges.iter().fold(0, |sum: u64, jobs| sum.saturating_add(jobs.end - jobs.first)))
    }
}

fn state_of(request: &v1::ListJobsRequest) -> Result<JobState, ErrorDetail> {
    match request.state() {
        v1::JobState::Unspecified => Err(invalid_argument("the jobs' state is missing or unknown")),
        v1::JobState::Locked => Ok(JobState::Locked),
        v1::JobState::Delayed => Ok(JobState::Delayed),
        v1::JobState::Dying => Ok(JobState::Dying),
        v1::JobState::Dead => Ok(JobState::Dead),
    }
}

pub(super) fn visible(caller: &Caller, mut page: v1::ListJobsResponse) -> v1::ListJobsResponse {
    let hidden = page.jobs.extract_if(.., |jobs| !caller.sees_topic(&jobs.topic));
    page.hidden += hidden.map(|jobs| jobs.end - jobs.first).sum::<u64>();
    page
}

/// A reason may quote its job, so it needs the right to read the job's topic.
pub(super) fn hide_reason(caller: &Caller, jobs: Option<&JobRange>, reason: &mut String) {
    if !caller.reads_topic(jobs.map_or("", |jobs| &jobs.topic)) {
        reason.clear();
    }
}

pub(super) fn span(jobs: &JobRange) -> Span {
    Span { topic: jobs.topic_id, index: jobs.partition, first: jobs.first, end: jobs.end }
}

pub(super) fn range(Span { topic, index, first, end }: Span) -> JobRange {
    JobRange { topic_id: topic, partition: index, first, end, ..JobRange::default() }
}

pub(super) fn named(catalogue: &Catalogue, span: Span) -> JobRange {
    let topic = catalogue.topic(TopicId(span.topic)).map(|topic| topic.name.to_string());
    JobRange { topic: topic.unwrap_or_default(), ..range(span) }
}

pub(super) fn failure(catalogue: &Catalogue, failure: Failure) -> v1::Death {
    let Failure { jobs, deliveries, reason, at_ms } = failure;
    let jobs = JobRange { deliveries: Some(deliveries), ..named(catalogue, jobs) };
    message!(Death { jobs: Some(jobs), reason: reason, at_ms: at_ms })
}
