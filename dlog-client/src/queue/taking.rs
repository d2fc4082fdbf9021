//! Asks the leaders for jobs, one after the other, so that no more are locked than are wanted.

use super::leaders::Route;
use super::{Queue, TakenJob, Verdict};
use crate::Error;
use crate::backoff::random_seed;
use crate::retry::{Retry, Tries};
use dlog_core::{ErrorCode, ErrorDetail, Offset, Stage, TimestampMs};
use dlog_protocol::convert::record_from_message;
use dlog_protocol::{status, v1};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;

const WHAT: &str = "taking jobs";

impl Queue {
    /// Returns no job only if the leaders of all partitions have none.
    pub(super) async fn take_now(&self, count: u32) -> Result<Vec<TakenJob>, Error> {
        let mut deadline = self.client.deadline();
        let mut tries = Tries::new(Retry::Always, random_seed());
        let mut earlier = None;
        loop {
            let route = match (self.route(deadline).await, earlier.take()) {
                // The node that was asked last had no time to answer, and isn't to blame.
                (Err(_), Some(earlier)) if deadline.has_passed() => {
                    return Err(tries.too_late(earlier, WHAT));
                }
                (route, _) => route?,
            };
            let mut failure = route.leaderless.as_deref().map(unasked);
            for address in self.in_turn(&route) {
                let answer = match self.take_at(&route, &address, count).await {
                    Ok(answer) => answer,
                    Err(error) if error.is_retryable() => {
                        self.leaders.note_failure(&address);
                        failure = Some(error);
                        continue;
                    }
                    Err(error) => return Err(error),
                };
                if !self.leaders.confirm(&route, &address, &answer) {
                    failure.get_or_insert_with(|| unasked("a partition of the queue"));
                }
                failure = answer
                    .error
                    .clone()
                    .map(|error| status::from_message(error).into())
                    .or(failure);
                let taken = answer.jobs.len();
                let jobs = self.open(jobs_of(answer)).await?;
                if !jobs.is_empty() {
                    return Ok(jobs);
                }
                // Other jobs may follow those that couldn't be verified.
                failure = failure.or((taken > 0).then(unverified));
            }
            let Some(failure) = failure else { return Ok(Vec::new()) };
            self.leaders.forget_route();
            // Locks that nobody has received run out, so the caller has nothing to undo.
            let failure = tries.judge(failure.of_read())?;
            earlier = Some(failure.clone());
            deadline = self.client.deadline_after(&failure, deadline);
            tries.pause(failure, false, WHAT, deadline).await?;
        }
    }

    /// The call goes on if its caller is gone, and then gives its jobs back.
    async fn take_at(
        &self,
        route: &Arc<Route>,
        address: &str,
        count: u32,
    ) -> Result<v1::TakeResponse, Error> {
        let (reply, answer) = oneshot::channel();
        let queue = self.clone();
        let route = Arc::clone(route);
        let address = address.to_owned();
        tokio::spawn(async move {
            let answer = queue.ask(&route, &address, count).await;
            drop(reply.send(answer.map(|answer| Undelivered { queue, answer })));
        });
        let ended = || Error::rejected(ErrorCode::ShuttingDown, "the runtime ends");
        answer
            .await
            .map_err(|_| ended())?
            .map(|mut undelivered| std::mem::take(&mut undelivered.answer))
    }
}

/// An answer on its way to the caller.
struct Undelivered {
    queue: Queue,
    answer: v1::TakeResponse,
}

impl Drop for Undelivered {
    fn drop(&mut self) {
        let verdicts =
            Vec::from_iter(self.answer.jobs.drain(..).map(|job| (job.receipt, Verdict::GiveBack)));
        if !verdicts.is_empty()
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let queue = self.queue.clone();
            // If this fails, their locks run out.
            runtime.spawn(async move { drop(queue.settle(verdicts).await) });
        }
    }
}

fn jobs_of(answer: v1::TakeResponse) -> Vec<TakenJob> {
    let jobs = answer.jobs.into_iter().map(|job| TakenJob {
        topic: job.topic,
        partition: job.partition,
        offset: Offset(job.offset),
        record: record_from_message(job.record.unwrap_or_default(), TimestampMs::NONE),
        delivery: job.delivery,
        is_last: job.delivery >= answer.deliveries,
        lock: Duration::from_millis(answer.lock_ms.into()),
        receipt: job.receipt,
    });
    jobs.collect()
}

fn unasked(partition: &str) -> Error {
    let text = format!("{partition} has no known leader, and may have jobs");
    ErrorDetail::rejected(ErrorCode::NoLeader, Stage::Replication, text).into()
}

fn unverified() -> Error {
    Error::rejected(
        ErrorCode::NotYetAvailable,
        "none of the jobs that were taken so far could be verified",
    )
}
