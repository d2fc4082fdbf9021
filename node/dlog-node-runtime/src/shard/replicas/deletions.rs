//! [`Confirmed`]: a shard takes a deletion only once a current catalogue has allowed it.
//!
//! A deletion fixes its bound, and then asks for the catalogue. So a change of settings that was
//! acknowledged before is seen, and a later one finds the deletion already decided: none of the
//! records below the bound was written under it.

use super::Replicas;
use bytes::Bytes;
use dlog_core::LogId;
use dlog_core::compaction::entry::{Entry, is_chunk};
use dlog_core::error::ErrorDetail;
use dlog_replication::{Catalogue, TopicSettings};
use std::time::Duration;
use tokio::time::Instant;

/// Deletions that have failed for this long wait for more than an election.
const WAITING_FROM: Duration = Duration::from_secs(10);
/// Retention and compaction try again sooner. So after this time, they no longer want to delete.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// The bound of a deletion that the settings allow. Only [`Replicas::confirm`] makes one.
#[derive(Clone, Debug)]
pub struct Confirmed<T>(T);

impl<T> Confirmed<T> {
    pub fn bound(&self) -> &T {
        &self.0
    }

    pub fn into_bound(self) -> T {
        self.0
    }
}

impl<K, T> Confirmed<Vec<(K, T)>> {
    /// Divides the bounds that were confirmed together.
    pub fn each(self) -> impl Iterator<Item = (K, Confirmed<T>)> {
        self.0.into_iter().map(|(key, bound)| (key, Confirmed(bound)))
    }
}

impl Confirmed<Bytes> {
    /// An entry of compaction that deletes nothing needs no confirmation. Any other comes back.
    pub fn unless_it_deletes(entry: Bytes) -> Result<Confirmed<Bytes>, Bytes> {
        if is_chunk(&entry) || entry == Entry::Roll.encode() {
            Ok(Confirmed(entry))
        } else {
            Err(entry)
        }
    }
}

/// Why a deletion isn't confirmed.
#[derive(Debug, thiserror::Error)]
pub enum Unconfirmed<E> {
    #[error("{}", .0.message)]
    NoAnswer(ErrorDetail),
    #[error("the settings have changed")]
    Refused(E),
}

/// The first and the last of the confirmations that have failed in a row.
#[derive(Clone, Copy)]
pub(super) struct Failures {
    first: Instant,
    last: Instant,
}

impl Replicas {
    /// Confirms a deletion up to `bound`, if `check` passes on a catalogue that is newer than the
    /// bound.
    ///
    /// # Errors
    /// If group 0 doesn't answer, or `check` fails.
    pub async fn confirm<T, E>(
        &self,
        bound: T,
        check: impl FnOnce(&Catalogue) -> Result<(), E>,
    ) -> Result<Confirmed<T>, Unconfirmed<E>> {
        let catalogue = self.current_catalogue(Instant::now()).await;
        let now = Instant::now();
        let mut failures = self.unconfirmed.lock().expect("no holder panics");
        let first =
            failures.filter(|it| now < it.last + FORGOTTEN_AFTER).map_or(now, |it| it.first);
        *failures = catalogue.is_err().then_some(Failures { first, last: now });
        drop(failures);
        check(&*catalogue.map_err(Unconfirmed::NoAnswer)?).map_err(Unconfirmed::Refused)?;
        Ok(Confirmed(bound))
    }

    /// As [`Replicas::confirm`], for a bound that follows from settings which must be the same
    /// still.
    ///
    /// # Errors
    /// If group 0 doesn't answer, or `read` gives another value than `used`.
    pub async fn confirm_unchanged<T, S: PartialEq>(
        &self,
        bound: T,
        used: S,
        read: impl FnOnce(&Catalogue) -> Option<S>,
    ) -> Result<Confirmed<T>, Unconfirmed<()>> {
        self.confirm(
            bound,
            |catalogue| if read(catalogue) == Some(used) { Ok(()) } else { Err(()) },
        )
        .await
    }

    /// Whether this node has wanted to delete for a while, and gets no answer from group 0.
    pub fn deletions_wait(&self) -> bool {
        let failures = *self.unconfirmed.lock().expect("no holder panics");
        failures.is_some_and(|it| {
            it.last >= it.first + WAITING_FROM && it.last.elapsed() < FORGOTTEN_AFTER
        })
    }
}

/// The settings of a partition's topic; `None` if it was deleted.
pub fn settings_of(catalogue: &Catalogue, log: LogId) -> Option<&TopicSettings> {
    Some(&catalogue.topic(catalogue.partition_of_log(log)?.topic)?.settings)
}

#[cfg(test)]
mod tests {
    use super::super::current::CatalogueReads;
    use super::super::{ReplicaHandle, ReplicaProgress};
    use super::*;
    use crate::shard::inbox::{Inbox, ShardMessage};
    use dlog_consensus::Reply;
    use dlog_core::{LogIndex, Offset, ReplicaId};
    use std::sync::Arc;
    use tokio::sync::{mpsc, watch};
    use tokio::task::JoinHandle;

    /// A node, the questions to its replica of group 0, and how far it has applied that log.
    fn node() -> (Arc<Replicas>, mpsc::UnboundedReceiver<ShardMessage>, watch::Sender<LogIndex>) {
        let ((inbox, questions), (applied, seen)) = (Inbox::new(), watch::channel(LogIndex::ZERO));
        let catalogue_reads = CatalogueReads::new(watch::channel(Arc::default()).1, seen);
        let (replicas, progress) =
            (Replicas { catalogue_reads, ..Replicas::default() }, ReplicaProgress::default());
        let handle = ReplicaHandle::new(
            LogId::GROUP_ZERO,
            ReplicaId(1),
            inbox,
            watch::channel(progress).1,
            None,
        );
        replicas.insert(Arc::new(handle));
        (Arc::new(replicas), questions, applied)
    }

    /// Begins a deletion, and lets a moment pass.
    async fn delete(replicas: &Arc<Replicas>) -> JoinHandle<bool> {
        let replicas = Arc::clone(replicas);
        let task =
            tokio::spawn(
                async move { replicas.confirm_unchanged((), (), |_| Some(())).await.is_ok() },
            );
        tokio::time::sleep(Duration::from_millis(1)).await;
        task
    }

    async fn answer(questions: &mut mpsc::UnboundedReceiver<ShardMessage>, index: u64) {
        let Some(ShardMessage::ReadIndex { reply, .. }) = questions.recv().await else {
            panic!("no question")
        };
        reply
            .send(Ok(Reply::ReadIndex { high_watermark: Offset::ZERO, index: LogIndex(index) }))
            .expect("it waits");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }

    #[tokio::test]
    async fn deletions_share_only_a_question_that_follows_their_bounds() {
        let (replicas, mut questions, applied) = node();
        let (first, second, third) =
            (delete(&replicas).await, delete(&replicas).await, delete(&replicas).await);
        answer(&mut questions, 7).await;
        assert!(!first.is_finished(), "the node lacks the entries up to the read index");
        applied.send_replace(LogIndex(7));
        assert!(first.await.expect("no panic") && !second.is_finished());
        answer(&mut questions, 7).await;
        assert!(
            second.await.expect("no panic")
                && third.await.expect("no panic")
                && questions.is_empty()
        );
    }

    #[tokio::test]
    async fn failures_are_shared_and_count_as_a_wait_until_an_answer_comes() {
        let (replicas, mut questions, _applied) = node();
        assert!(!replicas.deletions_wait());
        let now = Instant::now();
        *replicas.unconfirmed.lock().expect("no holder panics") =
            Some(Failures { first: now - WAITING_FROM, last: now });
        let (first, second) = (delete(&replicas).await, delete(&replicas).await);
        assert!(!first.await.expect("no panic") && !second.await.expect("no panic"));
        assert!(questions.try_recv().is_ok() && questions.is_empty(), "the waits don't add up");
        assert!(replicas.deletions_wait());
        let last = delete(&replicas).await;
        answer(&mut questions, 0).await;
        assert!(last.await.expect("no panic") && !replicas.deletions_wait());
    }
}
