//! Lists and changes the dead jobs that have letters. Any node forwards these calls to the
//! coordinator's.

use super::QueueApi;
use super::configure::hide_topics;
use super::jobs::{self, range, span};
use crate::api::groups::finding::catalogue_for;
use crate::api::groups::{forwarded, unexpected};
use crate::monitoring::queues::{letter_topics, survey};
use crate::state::{MeasuredPartition, MeasuredQueue};
use dlog_core::error::ErrorDetail;
use dlog_core::text::quote;
use dlog_core::{Offset, TopicId};
use dlog_groups::queue::exchange::Span;
use dlog_groups::queue::{
    Answer, LetterChange, LetterRange, PAGE_RANGES_MAX, Request, Status, WaitingJob,
};
use dlog_node::api::coordinators::audit;
use dlog_node::api::lookup;
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::clock::wall_clock;
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1::{self, JobRange};
use dlog_protocol::{TopicRef, message};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::Instant;

/// How long a description or a list waits for letters to be counted. The rest follows in the
/// background.
const COUNT_WAIT: Duration = Duration::from_millis(300);

impl QueueApi {
    /// As [`QueueApi::describe`], with the counts of dead jobs.
    ///
    /// # Errors
    /// The same.
    pub async fn describe_details(
        &self,
        caller: &Caller,
        request: v1::DescribeQueueRequest,
    ) -> Result<v1::QueueDetails, ErrorDetail> {
        self.groups.check(caller, Operation::Describe, &request.queue, [])?;
        self.check_may_exist(&request.queue).await?;
        let mut details = match self.groups.other_node(&request.queue).await? {
            Some(node) => {
                let peers = &self.context().node.peers();
                forwarded(peers.dead_jobs(node)?.describe(peers.request(request)).await)?
            }
            None => self.details_here(request.queue).await?,
        };
        hide_topics(caller, details.described.get_or_insert_default());
        details.letter_topics.retain(|topic| caller.sees_topic(topic));
        details.delays.retain(|delays| caller.sees_topic(&delays.topic));
        for delays in details.delays.iter_mut().filter(|it| !caller.reads_topic(&it.topic)) {
            delays.reason.clear();
        }
        Ok(details)
    }

    async fn status_here(&self, queue: &str) -> Result<Status, ErrorDetail> {
        match self.ask(Request::Status { queue: queue.to_owned() }).await? {
            Answer::Status(status) => Ok(status),
            _ => Err(unexpected()),
        }
    }

    async fn survey_here(&self, queue: &str) -> Result<MeasuredQueue, ErrorDetail> {
        let status = self.status_here(queue).await?;
        survey(self.context(), vec![(queue.to_owned(), status)]).await.pop().ok_or_else(unexpected)
    }

    /// Surveys a queue, after a short attempt to count its letters.
    async fn measure_here(&self, queue: &str) -> Result<MeasuredQueue, ErrorDetail> {
        let measured = self.survey_here(queue).await?;
        if measured.uncounted.is_empty() {
            return Ok(measured);
        }
        // The second survey shows what is left after a failure.
        let _ = tokio::time::timeout(COUNT_WAIT, self.count_letters(queue, &measured)).await;
        self.survey_here(queue).await
    }

    async fn details_here(&self, queue: String) -> Result<v1::QueueDetails, ErrorDetail> {
        catalogue_for(self.context(), self.groups.metadata(), &queue, |_| true).await?;
        let mut measured = self.measure_here(&queue).await?;
        self.read_backlog(&queue, &mut measured, Instant::now() + COUNT_WAIT).await;
        let ready_since_ms = measured.ready_since_ms();
        Ok(message!(QueueDetails {
            delays: measured.partitions.iter().filter_map(delays).collect(),
            dead_waiting: measured.kept,
            dead_incomplete: !measured.uncounted.is_empty(),
            letter_topics: measured.letter_topics,
            died: measured.died,
            oldest_ready_ms: ready_since_ms
                .map(|since| wall_clock().0.saturating_sub(since).max(0) as u64),
            described: Some(measured.described),
        }))
    }

    /// A page of the letters that may wait, without the jobs of topics that the caller may not see.
    ///
    /// # Errors
    /// As [`QueueApi::list_jobs`].
    pub async fn list_letters(
        &self,
        caller: &Caller,
        request: v1::ListLettersRequest,
    ) -> Result<v1::ListLettersResponse, ErrorDetail> {
        self.groups.check(caller, Operation::Describe, &request.queue, [])?;
        self.check_may_exist(&request.queue).await?;
        let mut page = match self.groups.other_node(&request.queue).await? {
            Some(node) => {
                let peers = &self.context().node.peers();
                forwarded(peers.dead_jobs(node)?.list_letters(peers.request(request)).await)?
            }
            None => self.letters_here(request).await?,
        };
        let is_hidden = |jobs: &Option<JobRange>| {
            jobs.as_ref().is_some_and(|it| !it.topic.is_empty() && !caller.sees_topic(&it.topic))
        };
        let hidden = page
            .ranges
            .extract_if(.., |range| is_hidden(&range.jobs))
            .filter_map(|range| range.jobs);
        page.hidden += hidden.map(|jobs| jobs.end - jobs.first).sum::<u64>();
        page.deaths.retain(|death| !is_hidden(&death.jobs));
        for death in &mut page.deaths {
            super::jobs::hide_reason(caller, death.jobs.as_ref(), &mut death.reason);
        }
        Ok(page)
    }

    async fn letters_here(
        &self,
        request: v1::ListLettersRequest,
    ) -> Result<v1::ListLettersResponse, ErrorDetail> {
        let queue = request.queue;
        let from = request.from.map(|from| (span(&from).partition(), from.first));
        let catalogue =
            catalogue_for(self.context(), self.groups.metadata(), &queue, |_| false).await?;
        let status = self.status_here(&queue).await?;
        let names = if from.is_none() { letter_topics(&catalogue, &status) } else { Vec::new() };
        let topics = Vec::from_iter(names.iter().filter_map(|name| catalogue.topic_by_name(name)));
        self.settle_old_progress(&queue, &names).await?;
        let counts = status.definition.settings.remembers_dead
            && topics.iter().all(|it| it.settings.mirrors().is_none());
        let tails_are_empty =
            !names.is_empty() && self.measure_here(&queue).await?.uncounted.is_empty() && counts;
        let Answer::Letters(mut page) = self.ask(Request::Letters { queue, from }).await? else {
            return Err(unexpected());
        };
        for topic in topics {
            catalogue
                .partitions_of(topic.topic)
                .for_each(|it| _ = page.tails.entry((topic.topic, it.index)).or_insert(0));
        }
        let named = |span: Span| jobs::named(&catalogue, span);
        let letters = |LetterRange { letters, jobs, is_counted }| {
            message!(LetterRange {
                letters: Some(named(letters)),
                jobs: jobs.map(named),
                counted: is_counted
            })
        };
        let death = |death| jobs::failure(&catalogue, death);
        Ok(message!(ListLettersResponse {
            ranges: page.ranges.into_iter().map(letters).collect(),
            next: page.next.map(range),
            tails: page
                .tails
                .into_iter()
                .map(|(at, first)| named(Span::new(at, first..Offset::MAX.0)))
                .collect(),
            deaths: page.deaths.into_iter().map(death).collect(),
            tails_are_empty: tails_are_empty,
            has_history: page
                .topics_with_history
                .iter()
                .any(|topic| catalogue.topic(*topic).is_some()),
        }))
    }

    /// A worker may retry, and so also send letters back.
    ///
    /// # Errors
    /// As [`QueueApi::change_dead_jobs`].
    pub async fn change_letters(
        &self,
        caller: &Caller,
        request: v1::ChangeLettersRequest,
    ) -> Result<v1::ChangeLettersResponse, ErrorDetail> {
        let (change, operation, verb) = match request.change() {
            v1::LetterChange::Retry => (LetterChange::Retry, Operation::Read, Some("retry")),
            v1::LetterChange::Discard => {
                (LetterChange::Settle, Operation::AlterConfigs, Some("discard"))
            }
            v1::LetterChange::Restore => {
                (LetterChange::Restore, Operation::AlterConfigs, Some("restore"))
            }
            v1::LetterChange::Claim => (LetterChange::Claim, Operation::Read, None),
            v1::LetterChange::Sent => (LetterChange::Settle, Operation::Read, None),
            v1::LetterChange::Release => (LetterChange::Release, Operation::Read, None),
            _ => return Err(invalid_argument("the change is missing or unknown")),
        };
        self.groups.check_change(caller, operation, &request.queue).await?;
        if request.ranges.len() > PAGE_RANGES_MAX
            || !request.ranges.iter().all(|range| is_valid(range, change))
        {
            return Err(invalid_argument(format!(
                "give {PAGE_RANGES_MAX} ranges of letters at most, each with as many jobs or none"
            )));
        }
        self.check_topics_of(caller, &request)?;
        self.check_may_exist(&request.queue).await?;
        let jobs = request.ranges.iter().filter_map(|range| range.jobs.as_ref());
        let count = jobs.fold(0, |sum: u64, jobs| sum.saturating_add(jobs.end - jobs.first));
        let what = if count > 0 { format!("{count} dead jobs") } else { "dead letters".to_owned() };
        let what = if self.groups.passes_on() {
            verb.map(|verb| format!("{verb} {what} of queue {}", quote(&request.queue)))
        } else {
            None
        };
        let carry_out = self.carry_out_letters(request, change);
        // Only remembered jobs are counted.
        let is_applied: fn(&v1::ChangeLettersResponse) -> bool =
            if count > 0 { |it| it.changed > 0 } else { |_| true };
        audit::record(&self.context().node, caller, what, carry_out, is_applied).await
    }

    /// The caller must be allowed to read the jobs, or else their letters. A queue's admin may
    /// discard the letters that it can't read.
    fn check_topics_of(
        &self,
        caller: &Caller,
        request: &v1::ChangeLettersRequest,
    ) -> Result<(), ErrorDetail> {
        let catalogue = self.context().node.catalogue();
        let exists = |range: &&JobRange| !catalogue.was_topic_deleted(TopicId(range.topic_id));
        let ranges = request
            .ranges
            .iter()
            .filter(|it| it.jobs.is_some() || request.change() != v1::LetterChange::Discard);
        let named = ranges.filter_map(|it| it.jobs.iter().chain(&it.letters).find(exists));
        let mut topics =
            BTreeSet::from_iter(named.map(|range| TopicId(range.topic_id))).into_iter();
        topics.try_for_each(|topic| {
            lookup::check_permission(caller, Operation::Read, &catalogue, &TopicRef::Id(topic))
        })
    }

    async fn carry_out_letters(
        &self,
        request: v1::ChangeLettersRequest,
        change: LetterChange,
    ) -> Result<v1::ChangeLettersResponse, ErrorDetail> {
        if let Some(node) = self.groups.other_node(&request.queue).await? {
            let peers = &self.context().node.peers();
            return forwarded(peers.dead_jobs(node)?.change_letters(peers.request(request)).await);
        }
        let given = |it: &v1::LetterRange| {
            Some(LetterRange::new(span(it.letters.as_ref()?), it.jobs.as_ref().map(span)))
        };
        let ranges = request.ranges.iter().filter_map(given).collect();
        let Answer::ChangedLetters(parts) =
            self.ask(Request::ChangeLetters { queue: request.queue, change, ranges }).await?
        else {
            return Err(unexpected());
        };
        let claimed = if change == LetterChange::Claim {
            parts.iter().map(|part| range(part.letters)).collect()
        } else {
            Vec::new()
        };
        let changed = parts.iter().map(LetterRange::job_count).sum();
        Ok(message!(ChangeLettersResponse { changed: changed, claimed: claimed }))
    }
}

fn delays(measured: &MeasuredPartition) -> Option<v1::PartitionDelays> {
    let first = measured.first_delayed.as_ref();
    if first.is_none() && measured.unexamined == 0 {
        return None;
    }
    let place = |job: &WaitingJob| JobRange {
        deliveries: Some(job.deliveries),
        left_ms: Some(job.left.as_millis() as u64),
        ..range(job.job)
    };
    Some(message!(PartitionDelays {
        topic: measured.topic.clone(),
        partition: measured.new.index,
        first: first.map(place),
        reason: first.and_then(|job| job.reason.clone()).unwrap_or_default(),
        unexamined: measured.unexamined,
    }))
}

fn is_valid(range: &v1::LetterRange, change: LetterChange) -> bool {
    let length = |it: &JobRange| {
        it.end.checked_sub(it.first).filter(|length| *length > 0 && it.end <= Offset::MAX.0)
    };
    let Some(letters) = range.letters.as_ref().and_then(length) else { return false };
    let has_jobs = range.jobs.as_ref().is_none_or(|jobs| length(jobs) == Some(letters));
    has_jobs && (change != LetterChange::Claim || letters == 1)
}
