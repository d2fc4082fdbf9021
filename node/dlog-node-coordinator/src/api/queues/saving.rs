//! Lists a queue's jobs for a backup, and restores them. Any node forwards these calls to the
//! coordinator's.

use super::QueueApi;
use super::jobs::{named, range, span};
use crate::api::groups::finding::catalogue_for;
use crate::api::groups::{forwarded, topic_name, unexpected};
use dlog_core::Offset;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::queue::{DELAY_MAX, REASON_BYTES_MAX, SAVED_RANGES_MAX};
use dlog_core::text::quote;
use dlog_groups::GroupError;
use dlog_groups::queue::{Answer, Delay, Request, Saved, SavedState};
use dlog_node::api::coordinators::audit;
use dlog_node::api::lookup;
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1::{self, JobRange};
use dlog_protocol::{TopicRef, message};
use dlog_replication::Catalogue;
use std::collections::BTreeSet;

/// Far more than a queue allows, and far from an overflow.
const DELIVERIES_MAX: u32 = i16::MAX as u32 - 1;

impl QueueApi {
    /// A page of the jobs in all states, without those of topics that the caller may not see.
    ///
    /// # Errors
    /// As [`QueueApi::list_jobs`].
    pub async fn save_jobs(
        &self,
        caller: &Caller,
        request: v1::SaveJobsRequest,
    ) -> Result<v1::SaveJobsResponse, ErrorDetail> {
        self.groups.check(caller, Operation::Describe, &request.queue, [])?;
        self.check_may_exist(&request.queue).await?;
        let mut page = if let Some(node) = self.groups.other_node(&request.queue).await? {
            let peers = &self.context().node.peers();
            forwarded(peers.unfinished_jobs(node)?.save(peers.request(request)).await)?
        } else {
            self.save_here(request).await?
        };
        let is_shown = |jobs: &JobRange| !jobs.topic.is_empty() && caller.sees_topic(&jobs.topic);
        page.ranges.retain(|saved| saved.jobs.as_ref().is_some_and(is_shown));
        for saved in &mut page.ranges {
            super::jobs::hide_reason(caller, saved.jobs.as_ref(), &mut saved.reason);
        }
        Ok(page)
    }

    async fn save_here(
        &self,
        request: v1::SaveJobsRequest,
    ) -> Result<v1::SaveJobsResponse, ErrorDetail> {
        let queue = request.queue;
        let from = span(&request.from.unwrap_or_default());
        let catalogue =
            catalogue_for(self.context(), self.groups.metadata(), &queue, |_| false).await?;
        let asked = Request::Save { queue, from: (from.partition(), from.first) };
        let Answer::Saved { ranges, next } = self.ask(asked).await? else {
            return Err(unexpected());
        };
        let ranges = ranges.into_iter().map(|saved| to_message(&catalogue, saved)).collect();
        Ok(message!(SaveJobsResponse { ranges: ranges, next: next.map(range) }))
    }

    /// Gives a queue the jobs of a backup. Whoever may seek it may do so, but for dead and hurried
    /// jobs.
    ///
    /// # Errors
    /// As [`QueueApi::change_dead_jobs`], and `unsafe_refused` if it has no room.
    pub async fn restore_jobs(
        &self,
        caller: &Caller,
        request: v1::RestoreJobsRequest,
    ) -> Result<v1::RestoreJobsResponse, ErrorDetail> {
        let named = request.ranges.iter().filter_map(|saved| saved.jobs.as_ref());
        let topics = BTreeSet::from_iter(named.map(|jobs| jobs.topic.clone()));
        self.groups.check(caller, Operation::Read, &request.queue, &topics)?;
        self.groups.check_change(caller, Operation::Read, &request.queue).await?;
        let needs_admin = |saved: &v1::SavedJobs| {
            saved.hurried || matches!(saved.state(), v1::SavedState::Dead | v1::SavedState::Dying)
        };
        if request.ranges.iter().any(needs_admin) {
            self.groups.check_change(caller, Operation::AlterConfigs, &request.queue).await?;
        }
        if request.ranges.len() > SAVED_RANGES_MAX {
            return Err(invalid_argument(format!("give {SAVED_RANGES_MAX} ranges at most")));
        }
        if request.ranges.is_empty() {
            return Ok(v1::RestoreJobsResponse::default());
        }
        self.check_may_exist(&request.queue).await?;
        // A mirror does this all the time, which would push the changes of people out of the audit.
        let catalogue = self.context().node.catalogue();
        let is_mirrored = topics.iter().all(|name| {
            catalogue.topic_by_name(name).is_some_and(|topic| topic.settings.mirrors().is_some())
        });
        let topics = Vec::from_iter(topics).join(",");
        let what = format!("restore jobs of queue {} in {topics}", quote(&request.queue));
        let carry_out = async {
            if let Some(node) = self.groups.other_node(&request.queue).await? {
                let peers = &self.context().node.peers();
                return forwarded(
                    peers.unfinished_jobs(node)?.restore(peers.request(request)).await,
                );
            }
            self.restore_here(request).await
        };
        let what = (self.groups.passes_on() && !is_mirrored).then_some(what);
        audit::record(&self.context().node, caller, what, carry_out, |answer| answer.restored > 0)
            .await
    }

    async fn restore_here(
        &self,
        request: v1::RestoreJobsRequest,
    ) -> Result<v1::RestoreJobsResponse, ErrorDetail> {
        let queue = request.queue;
        // The topics were just created, perhaps through another node.
        let catalogue =
            catalogue_for(self.context(), self.groups.metadata(), &queue, |_| false).await?;
        let ranges = request.ranges.into_iter().map(|saved| from_message(&catalogue, saved));
        let ranges = ranges.collect::<Result<_, _>>()?;
        match self.ask_here(Request::Restore { queue: queue.clone(), ranges }).await? {
            Ok(Answer::Changed(count)) => Ok(message!(RestoreJobsResponse { restored: count })),
            Ok(_) => Err(unexpected()),
            Err(GroupError::Full) => {
                let text = "its coordinator has no room for further jobs; let workers finish those \
                            of other queues";
                Err(ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text))
            }
            Err(error) => Err(super::refusal_of(&queue, &error)),
        }
    }
}

fn to_message(catalogue: &Catalogue, saved: Saved) -> v1::SavedJobs {
    let jobs = JobRange { deliveries: Some(saved.deliveries), ..named(catalogue, saved.span) };
    let mut message = message!(SavedJobs { jobs: Some(jobs), hurried: saved.is_hurried });
    let state = match saved.state {
        SavedState::Waiting(delay) => {
            message.until_ms = delay.until_ms;
            message.delay_ms = delay.length_ms;
            v1::SavedState::Waiting
        }
        SavedState::Dying(reason) => {
            message.reason = reason;
            v1::SavedState::Dying
        }
        SavedState::Dead => v1::SavedState::Dead,
        SavedState::Finished | SavedState::Final => v1::SavedState::Finished,
        SavedState::New | SavedState::Rewound => v1::SavedState::New,
    };
    message.set_state(state);
    message
}

fn from_message(catalogue: &Catalogue, saved: v1::SavedJobs) -> Result<Saved, ErrorDetail> {
    let given = saved.state();
    let jobs = saved.jobs.unwrap_or_default();
    let span = span(&jobs);
    // The permission was checked by the name.
    let topic = lookup::topic(catalogue, &TopicRef::Name(topic_name(&jobs.topic)?))?;
    lookup::partition(catalogue, topic, span.partition().1)?;
    let deliveries = jobs.deliveries.unwrap_or(0);
    let has_offsets =
        if given == v1::SavedState::New { span.first == span.end } else { span.first < span.end };
    let fits = span.end <= Offset::MAX.0
        && deliveries <= DELIVERIES_MAX
        && saved.reason.len() <= REASON_BYTES_MAX;
    if topic.topic.0 != span.topic || !has_offsets || !fits {
        return Err(invalid_argument(format!(
            "the saved jobs {}/{} from offset {} are invalid",
            topic.name, span.index, span.first
        )));
    }
    let length_ms = saved.delay_ms.min(2 * DELAY_MAX.as_millis() as u64);
    let state = match given {
        v1::SavedState::Waiting => {
            SavedState::Waiting(Delay { until_ms: saved.until_ms, length_ms })
        }
        v1::SavedState::Dying => SavedState::Dying(saved.reason),
        v1::SavedState::Dead => SavedState::Dead,
        v1::SavedState::Finished if saved.is_final => SavedState::Final,
        v1::SavedState::Finished => SavedState::Finished,
        v1::SavedState::New if saved.is_final => SavedState::Rewound,
        v1::SavedState::New => SavedState::New,
        _ => return Err(invalid_argument("the state of saved jobs is missing or unknown")),
    };
    Ok(Saved { span, state, deliveries, is_hurried: saved.hurried })
}
