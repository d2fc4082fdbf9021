//! Where a replica's log and its terms end, and how far it is readable.

use super::{ReplicaHandle, ReplicaProgress};
use crate::base::errors::{not_leader, shutting_down};
use crate::shard::inbox::{ReplyResult, ShardMessage};
use dlog_consensus::{Reply, Role};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{Offset, Term};
use dlog_storage::LogReader;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;

/// How far a follower may be behind and still keep up, and the time between two checks of that.
const LAG_MAX: Duration = Duration::from_secs(2);

/// The pause between two questions to a leader that was just elected.
const NEW_LEADER_PAUSE: Duration = Duration::from_millis(5);

/// The checks of [`ReplicaHandle::keeps_up`].
#[derive(Debug, Default)]
pub(super) struct LagCheck {
    begun_at: Option<Instant>,
    failed_at: Option<Instant>,
}

/// A pending request for the end of a log.
pub struct EndAsked(oneshot::Receiver<ReplyResult>);

impl EndAsked {
    /// Waits for the answer. It is the same as that of [`ReplicaHandle::read_index`].
    ///
    /// # Errors
    /// As [`ReplicaHandle::read_index`].
    pub async fn answer(self, deadline: Instant) -> Result<Offset, ErrorDetail> {
        match tokio::time::timeout_at(deadline, self.0).await {
            Ok(Ok(Ok(Reply::ReadIndex { high_watermark, .. }))) => Ok(high_watermark),
            Ok(Ok(Ok(other))) => {
                let text = format!(
                    "unexpected reply from the shard to a read index: {other:?}; this is a bug in \
                     dlog"
                );
                Err(ErrorDetail::rejected(ErrorCode::Internal, Stage::Replication, text))
            }
            Ok(Ok(Err(error))) => Err(error),
            Ok(Err(_)) => Err(shutting_down()),
            Err(_) => Err(unconfirmed()),
        }
    }
}

fn unconfirmed() -> ErrorDetail {
    let text = "no majority confirmed the leader in time; `dlog cluster health` shows which \
                replicas are missing";
    ErrorDetail::rejected(ErrorCode::Timeout, Stage::Replication, text)
}

impl ReplicaHandle {
    /// Requests the end of the log, without waiting for the answer.
    ///
    /// # Errors
    /// `shutting_down`.
    pub fn ask_for_end(&self) -> Result<EndAsked, ErrorDetail> {
        let (reply, answer) = oneshot::channel();
        if self.inbox.send(ShardMessage::ReadIndex { replica: self.replica, reply }) {
            Ok(EndAsked(answer))
        } else {
            Err(shutting_down())
        }
    }

    /// The end of the log, confirmed by a majority. All records acked before the call are below it.
    /// A follower asks the leader, so the result may be greater than the end of the readable
    /// records on this replica.
    ///
    /// # Errors
    /// `not_leader` and other answers of the replica; `timeout` at the deadline.
    pub async fn read_index(&self, deadline: Instant) -> Result<Offset, ErrorDetail> {
        self.ask_for_end()?.answer(deadline).await
    }

    /// Waits for the answer to `asked`. A new leader refuses until its first entry is committed,
    /// and is asked again, because Kafka's requests have no error for that in all versions.
    ///
    /// # Errors
    /// As [`Self::read_index`].
    pub async fn end_once_known(
        &self,
        mut asked: EndAsked,
        deadline: Instant,
    ) -> Result<Offset, ErrorDetail> {
        loop {
            match asked.answer(deadline).await {
                Err(error) if error.code == ErrorCode::NotYetAvailable => {
                    if Instant::now() + NEW_LEADER_PAUSE >= deadline {
                        return Err(unconfirmed());
                    }
                    tokio::time::sleep(NEW_LEADER_PAUSE).await;
                    asked = self.ask_for_end()?;
                }
                answer => return answer,
            }
        }
    }

    /// A leader's progress, once its high watermark includes what earlier leaders have
    /// acknowledged. Unlike [`Self::read_index`], it sends no message, so a deposed leader may
    /// still answer.
    ///
    /// # Errors
    /// `not_leader` or `no_leader`; `not_yet_available` at the deadline.
    pub async fn leader_progress(&self, deadline: Instant) -> Result<ReplicaProgress, ErrorDetail> {
        let mut watch = self.watch();
        let Ok(Ok(progress)) =
            tokio::time::timeout_at(deadline, watch.wait_for(|now| !now.is_end_unknown)).await
        else {
            let text = "the new leader does not know the end of the log yet; ask again in a moment";
            return Err(ErrorDetail::rejected(
                ErrorCode::NotYetAvailable,
                Stage::Replication,
                text,
            ));
        };
        match progress.role {
            Role::Leader => Ok(*progress),
            _ => Err(not_leader(self.replica.node(), &progress)),
        }
    }

    /// Asks for the end of the log, and waits as [`Self::end_once_known`] does.
    pub async fn confirmed_end(&self, deadline: Instant) -> Result<Offset, ErrorDetail> {
        self.end_once_known(self.ask_for_end()?, deadline).await
    }

    /// As [`Self::end_once_known`], if this replica still leads in `term`. A deposed one gets the
    /// end from its successor, but knows neither that one's epoch nor its log start.
    ///
    /// # Errors
    /// As [`Self::read_index`].
    pub async fn end_as_leader(
        &self,
        asked: EndAsked,
        term: Term,
        deadline: Instant,
    ) -> Result<Offset, ErrorDetail> {
        let end = self.end_once_known(asked, deadline).await?;
        self.check_leads_in(term).map(|()| end)
    }

    pub fn check_leads_in(&self, term: Term) -> Result<(), ErrorDetail> {
        let progress = self.progress();
        if progress.term == term { Ok(()) } else { Err(not_leader(self.replica.node(), &progress)) }
    }

    /// The log start with all committed moves that are applied here. The segments follow a write
    /// later.
    pub fn committed_log_start(&self) -> Offset {
        self.log_start().max(self.progress().log_start)
    }

    /// Returns when this replica was first known to lead in `term`.
    pub fn note_term(&self, term: Term) -> Instant {
        let mut first = self.first_in_term.lock().expect("no holder panics");
        let known = first.filter(|(known, _)| *known == term);
        first.insert(known.unwrap_or_else(|| (term, Instant::now()))).1
    }

    /// As [`Self::read_index`], but calls that wait together share one round of heartbeats.
    pub async fn shared_read_index(&self, deadline: Instant) -> Result<Offset, ErrorDetail> {
        let began = Instant::now();
        let mut last = tokio::time::timeout_at(deadline, self.shared_end.lock())
            .await
            .map_err(|_| unconfirmed())?;
        match *last {
            // An earlier question may miss a write that was acknowledged before this call.
            Some((asked, end)) if asked > began => Ok(end),
            _ => {
                let asked = Instant::now();
                self.read_index(deadline).await.inspect(|end| *last = Some((asked, *end)))
            }
        }
    }

    /// Waits until all records below `end` are readable on this replica.
    ///
    /// # Errors
    /// `not_yet_available` at the deadline, or if the replica is deleted.
    pub async fn readable(&self, end: Offset, deadline: Instant) -> Result<(), ErrorDetail> {
        self.reach(|progress| progress.durable_bound, end, deadline).await
    }

    /// Has the records below `end` written to their segments at once, and waits for that.
    ///
    /// # Errors
    /// As [`ReplicaHandle::readable`].
    pub async fn in_segments(&self, end: Offset, deadline: Instant) -> Result<(), ErrorDetail> {
        let _awaiting = (self.progress().read_bound < end).then(|| self.inbox.await_segments());
        self.reach(|progress| progress.read_bound, end, deadline).await
    }

    async fn reach(
        &self,
        bound: fn(&ReplicaProgress) -> Offset,
        end: Offset,
        by: Instant,
    ) -> Result<(), ErrorDetail> {
        let mut watch = self.watch();
        if matches!(
            tokio::time::timeout_at(by, watch.wait_for(|now| bound(now) >= end)).await,
            Ok(Ok(_))
        ) {
            return Ok(());
        }
        let has = bound(&self.progress());
        let text = format!(
            "the partition ends at {end}, but this replica has only reached {has}; try again in a \
             moment, or ask the partition's leader"
        );
        Err(ErrorDetail::rejected(ErrorCode::NotYetAvailable, Stage::Storage, text))
    }

    /// Waits until the segments have all records that were acked before the call, and returns their
    /// end.
    pub(crate) async fn catch_up(&self, deadline: Instant) -> Result<Offset, ErrorDetail> {
        let end = self.read_index(deadline).await?;
        self.in_segments(end, deadline).await.map(|()| end)
    }

    /// Whether no recent check has found this replica behind its leader. A follower hears only of
    /// commits that it has itself, so calls start a check in the background that asks the leader.
    pub fn keeps_up(self: &Arc<Self>) -> bool {
        let now = Instant::now();
        let mut check = self.lag_check.lock().expect("no holder panics");
        if check.begun_at.is_none_or(|at| now >= at + LAG_MAX) {
            check.begun_at = Some(now);
            let replica = Arc::clone(self);
            tokio::spawn(async move {
                let deadline = now + LAG_MAX;
                let has_failed =
                    async { replica.readable(replica.read_index(deadline).await?, deadline).await }
                        .await
                        .is_err();
                replica.lag_check.lock().expect("no holder panics").failed_at =
                    has_failed.then(Instant::now);
            });
        }
        check.failed_at.is_none_or(|at| now >= at + 2 * LAG_MAX)
    }

    /// The last stable offset, given a high watermark from a read index. It is behind every
    /// transaction that had ended before that.
    ///
    /// # Errors
    /// Those of [`ReplicaHandle::readable`].
    pub async fn stable_end(
        &self,
        high_watermark: Offset,
        deadline: Instant,
    ) -> Result<Offset, ErrorDetail> {
        let open_from =
            || self.progress().open_from.filter(|open_from| *open_from < high_watermark);
        if open_from().is_some() {
            // A committed marker counts only once it is readable.
            self.readable(high_watermark, deadline).await?;
        }
        Ok(open_from().unwrap_or(high_watermark))
    }

    /// The term in which a committed record was appended; at the log's end, its last term. `None`
    /// in the clean part.
    ///
    /// # Errors
    /// Those of [`ReplicaHandle::readable`].
    pub async fn term_of(
        &self,
        offset: Offset,
        deadline: Instant,
    ) -> Result<Option<Term>, ErrorDetail> {
        // Only the segments know the terms, and a record is acked before they have it.
        self.in_segments(self.progress().high_watermark.min(Offset(offset.0 + 1)), deadline)
            .await?;
        Ok(self.reader().and_then(|reader| reader.term_of(offset)))
    }

    /// The greatest term of the log up to `term`, and the first offset of the next one if that has
    /// begun.
    pub fn term_end(&self, term: Term) -> Option<(Term, Option<Offset>)> {
        self.reader()?.term_end(term)
    }

    /// The bytes of the log's segments.
    pub fn stored_bytes(&self) -> u64 {
        self.reader().map_or(0, LogReader::bytes)
    }
}
