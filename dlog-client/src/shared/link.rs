//! [`Link`]: a member's heartbeats and commits. They run in the background, so that a program may
//! take long for a record.

use super::member::{Member, Offsets, Sent, TopicPartition, by_topic};
use crate::Transaction;
use crate::backoff::random_seed;
use crate::client::{ATTEMPT, Client, Retry};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::encryption::Refusals;
use crate::error::Error;
use crate::group::reader::{COMMIT_EVERY, lost, own_name};
use dlog_core::{ErrorCode, MonotonicTime};
use dlog_protocol::services;
use dlog_protocol::v1::{
    CommitPositionsRequest, GroupMembership, HeartbeatRequest, HeartbeatResponse,
};
use std::convert::Infallible;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;
use tokio::sync::{Notify, mpsc, oneshot};
use tokio::time::{Instant, timeout};

/// The pause after a heartbeat that wasn't answered, or couldn't be sent.
const RETRY_AFTER: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) struct Link {
    client: Client,
    /// The fields that all its heartbeats share.
    request: HeartbeatRequest,
    member: Mutex<Member>,
    pub(super) refusals: Refusals,
    /// Unlike other deadlines of this crate, a session runs on while the process is stopped.
    origin: Instant,
    /// Held during a commit, so that an older offset doesn't overtake a newer one.
    committing: tokio::sync::Mutex<()>,
    pub(super) commit_now: Notify,
    beat_now: Notify,
    /// Wakes the consumer.
    news: mpsc::Sender<()>,
    /// The error that has ended the membership for good.
    pub(super) failure: OnceLock<Error>,
    after_heartbeat: OnceLock<Hook>,
}

struct Hook(Box<dyn Fn() + Send + Sync>);

impl std::fmt::Debug for Hook {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Hook")
    }
}

fn removed() -> Error {
    lost("the member has lost its partitions, so others may read its last records again")
}

impl Link {
    pub(super) fn new(
        client: Client,
        group: String,
        topics: Vec<String>,
        news: mpsc::Sender<()>,
    ) -> Link {
        let member = format!("{:016x}{:016x}", random_seed(), random_seed());
        let request = HeartbeatRequest {
            group,
            member,
            client: own_name(),
            topics,
            ..HeartbeatRequest::default()
        };
        let (member, committing, commit_now, beat_now, failure, after_heartbeat) =
            Default::default();
        Link {
            client,
            request,
            member,
            refusals: Refusals::default(),
            origin: Instant::now(),
            committing,
            commit_now,
            beat_now,
            news,
            failure,
            after_heartbeat,
        }
    }

    /// Has `hook` called after each heartbeat, also after one that failed.
    pub(super) fn after_each_heartbeat(&self, hook: impl Fn() + Send + Sync + 'static) {
        let _ = self.after_heartbeat.set(Hook(Box::new(hook)));
    }

    pub(super) fn member(&self) -> MutexGuard<'_, Member> {
        self.member.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn now(&self) -> MonotonicTime {
        MonotonicTime::default().plus(self.origin.elapsed())
    }

    /// Joins and reports that to `joined`. Stays a member until `closed` ends, and then commits and
    /// leaves. `patience` is how long heartbeats may fail.
    pub(super) async fn run(
        self: Arc<Link>,
        patience: Duration,
        joined: oneshot::Sender<()>,
        mut closed: oneshot::Receiver<Infallible>,
    ) -> Result<(), Error> {
        let pause = self.beat(self.client.deadline()).await?;
        let _ = joined.send(());
        let committing = async {
            loop {
                tokio::select! {
                    _ = &mut closed => return self.commit().await,
                    _ = timeout(COMMIT_EVERY, self.commit_now.notified()) => {}
                }
                match self.commit().await {
                    Err(error)
                        if !error.is_retryable() && error.code() != ErrorCode::GroupInUse =>
                    {
                        return Err(error);
                    }
                    // The next round commits again, or the member joins again.
                    _ => {}
                }
            }
        };
        let result = tokio::select! {
            result = committing => result,
            error = self.keep_beating(pause, patience) => Err(error),
        };
        if let Err(error) = &result {
            let _ = (self.failure.set(error.clone()), self.news.try_send(()));
        }
        let mut request = self.request.clone();
        self.member().leave(&mut request);
        // If this fails, the session ends instead.
        let _ = self.call(request, self.client.deadline()).await;
        result
    }

    async fn keep_beating(&self, mut pause: Duration, patience: Duration) -> Error {
        let mut answered = Instant::now();
        loop {
            let _ = timeout(pause, self.beat_now.notified()).await;
            // The session counts from a call's first attempt, so a call has time for few nodes.
            match self.beat(Deadline::after(2 * ATTEMPT)).await {
                Ok(interval) => (pause, answered) = (interval, Instant::now()),
                Err(error) if error.is_retryable() && answered.elapsed() < patience => {
                    pause = RETRY_AFTER
                }
                Err(error) => return error,
            }
            self.after_heartbeat.get().inspect(|Hook(hook)| hook());
            // If the channel is full, the consumer is woken already.
            let _ = self.news.try_send(());
        }
    }

    /// Sends one heartbeat, and returns the pause before the next.
    async fn beat(&self, deadline: Deadline) -> Result<Duration, Error> {
        let mut request = self.request.clone();
        let Some(sent) = self.member().heartbeat(self.now(), &mut request) else {
            return Ok(RETRY_AFTER);
        };
        match self.call(request, deadline).await {
            Ok(answer) => {
                self.member().answered(sent, &answer);
                Ok(Duration::from_millis(answer.interval_ms.into()))
            }
            Err(error) if error.code() == ErrorCode::GroupInUse && self.member().refused(sent) => {
                Ok(RETRY_AFTER)
            }
            Err(error) => Err(error.of_read()),
        }
    }

    async fn call(
        &self,
        request: HeartbeatRequest,
        deadline: Deadline,
    ) -> Result<HeartbeatResponse, Error> {
        let call = |connection: Connection, within| {
            let request = self.client.timed_request(request.clone(), within);
            async move { services::members_client(connection.channel).heartbeat(request).await }
        };
        self.client.any_node(0, "the group's heartbeat", deadline, Retry::Always, call).await
    }

    /// Commits what is done.
    pub(super) async fn commit(&self) -> Result<(), Error> {
        let _alone = self.committing.lock().await;
        for (topic, partition) in self.refusals.take_new() {
            self.member().commit_again(&topic, partition);
        }
        let (sent, offsets) = self.member().commit(self.now()).ok_or_else(removed)?;
        // One call for each topic, since a deleted one fails the whole call.
        for partitions in by_topic(&Vec::from_iter(offsets.keys().cloned())) {
            let request = self.commit_request(sent, partitions, &offsets);
            let Err(error) = self.client.commit_positions(request, self.client.deadline()).await
            else {
                continue;
            };
            match error.code() {
                ErrorCode::UnknownTopic => continue,
                ErrorCode::GroupInUse => _ = self.member().refused(sent),
                _ => {}
            }
            return Err(error);
        }
        if self.member().committed(sent, &offsets) {
            self.beat_now.notify_one();
        }
        Ok(())
    }

    /// Adds offsets to a transaction.
    pub(super) async fn stage(
        &self,
        transaction: &mut Transaction<'_>,
        offsets: &Offsets,
    ) -> Result<(), Error> {
        // A start that is committed later would replace them.
        self.commit().await?;
        self.member().staged(offsets);
        let (sent, _) = self.member().commit(self.now()).ok_or_else(removed)?;
        for partitions in by_topic(&Vec::from_iter(offsets.keys().cloned())) {
            match transaction.add_positions(self.commit_request(sent, partitions, offsets)).await {
                Err(error) if error.code() == ErrorCode::UnknownTopic => {}
                added => added?,
            }
        }
        Ok(())
    }

    fn commit_request(
        &self,
        sent: Sent,
        partitions: &[TopicPartition],
        offsets: &Offsets,
    ) -> CommitPositionsRequest {
        let position =
            |of: &TopicPartition| self.refusals.position(&of.topic, of.partition, offsets[of]);
        CommitPositionsRequest {
            group: self.request.group.clone(),
            membership: Some(GroupMembership {
                member: self.request.member.clone(),
                generation: sent.epoch,
            }),
            positions: partitions.iter().map(position).collect(),
            topic_ids: partitions.iter().map(|of| (of.topic.to_string(), of.topic_id.0)).collect(),
        }
    }
}
