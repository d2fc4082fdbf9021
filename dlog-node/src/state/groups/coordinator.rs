//! The task of one coordinator. It handles the requests about its groups while this node leads the
//! coordinator's log.
//!
//! One entry of the log is in flight at a time. Once it is applied here, the coordinator handles
//! all waiting requests, and their changes become the next entry. The answers are sent only after
//! those changes are committed. So no answer depends on an uncommitted state. A leader that loses
//! its term drops its state in memory, and the callers ask the next leader.

use super::states::LogState;
use crate::base::clock::agreement::ClockAgreement;
use crate::base::clock::{Clock, wall_clock};
use crate::shard::inbox::ShardMessage;
use crate::shard::replicas::ReplicaHandle;
use dlog_consensus::{ReplicaProgress, Reply, Role};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::COMMAND_BYTES_MAX;
use dlog_core::{LogIndex, Term};
use dlog_groups::coordinator::{Coordinator, Now, Outcome};
use dlog_groups::{Answer, Caller, Change, GroupError, Request, changes};
use dlog_replication::Catalogue;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

/// The most bytes of changes in one entry. A single larger change still gets one.
const ENTRY_BYTES: usize = COMMAND_BYTES_MAX / 4;
/// How long to wait until a majority confirms the leader.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);
/// The pause before a failed step is tried again, such as a proposal that the full shard refused.
const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// How often expired positions and groups are deleted.
const EXPIRE_EVERY: Duration = Duration::from_secs(600);

/// A caller that waits for an answer. If this is dropped without one, the caller learns that it has
/// to ask another node.
pub struct Waiting(pub oneshot::Sender<Result<Answer, GroupError>>);

impl Caller for Waiting {
    fn is_gone(&self) -> bool {
        self.0.is_closed()
    }
}

/// A request on its way to its coordinator.
pub type Asked = (Request, Waiting);

/// The task of one coordinator.
pub struct Task {
    /// This node's replica of the log.
    pub handle: Arc<ReplicaHandle>,
    /// The replica's state.
    pub state: Arc<LogState>,
    pub catalogue: watch::Receiver<Arc<Catalogue>>,
    pub clock: Clock,
    /// Whether the wall clock can be trusted to expire positions.
    pub clock_agreement: Arc<ClockAgreement>,
}

impl Task {
    /// Runs until the replica is deleted or the node stops.
    pub async fn run(self, mut queue: mpsc::UnboundedReceiver<Asked>) {
        let mut progress = self.handle.watch();
        while let Some(term) = next_term(&mut progress, &mut queue).await {
            if let Err(error) = self.lead(term, &mut progress, &mut queue).await {
                tracing::debug!(log = self.handle.log.0, term = term.0, %error, "a coordinator starts again");
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }

    /// Coordinates until the term ends. After an error the state in memory may differ from the
    /// committed one, so it must be loaded again.
    async fn lead(
        &self,
        term: Term,
        progress: &mut watch::Receiver<ReplicaProgress>,
        queue: &mut mpsc::UnboundedReceiver<Asked>,
    ) -> Result<(), ErrorDetail> {
        // Once this empty entry is applied here, so are all entries of earlier leaders.
        let begun = self.commit(term, Vec::new()).await?;
        self.wait_applied(begun).await?;
        let loaded = Coordinator::load(self.clock.now(), &*self.state);
        let mut coordinator = loaded.map_err(|reason| {
            tracing::error!(reason, "a consumer group can't be read; use the version that wrote it");
            ErrorDetail::rejected(ErrorCode::Unsupported, Stage::Apply, reason)
        })?;
        let mut expire_at = self.clock.now().plus(EXPIRE_EVERY);
        loop {
            let due = coordinator.next_step().map_or(expire_at, |next| next.min(expire_at));
            let first = tokio::select! {
                biased;
                () = end_of(term, progress) => return Ok(()),
                asked = queue.recv() => match asked {
                    Some(asked) => Some(asked),
                    None => return Ok(()),
                },
                () = tokio::time::sleep(due.since(self.clock.now())) => None,
            };
            let (now, mut outcome) = (self.now(), Outcome::default());
            let mut next = first;
            while let Some((request, waiting)) = next {
                coordinator.take(now, &*self.state, request, waiting, &mut outcome);
                next = if bytes(&outcome.changes) < ENTRY_BYTES { queue.try_recv().ok() } else { None };
            }
            if now.monotonic >= expire_at {
                expire_at = now.monotonic.plus(EXPIRE_EVERY);
                self.expire(now, &mut coordinator, &mut outcome);
            }
            coordinator.finish(now, &mut outcome);
            self.settle(term, outcome).await?;
        }
    }

    fn now(&self) -> Now {
        Now { monotonic: self.clock.now(), wall_ms: wall_clock().0 }
    }

    fn expire(&self, now: Now, coordinator: &mut Coordinator<Waiting>, outcome: &mut Outcome<Waiting>) {
        if self.clock_agreement.wall_clock().is_some() {
            let catalogue = Arc::clone(&self.catalogue.borrow());
            coordinator.expire(now, &*self.state, |topic| !catalogue.was_topic_deleted(topic), outcome);
        }
    }

    /// Commits the changes of a step, then sends its answers.
    async fn settle(&self, term: Term, outcome: Outcome<Waiting>) -> Result<(), ErrorDetail> {
        let mut last = None;
        if !outcome.changes.is_empty() {
            for changes in entries(outcome.changes) {
                last = Some(self.commit(term, changes).await?);
            }
        } else if outcome.reads {
            // Another node may lead already, and have newer positions.
            self.handle.read_index(Instant::now() + CONFIRM_TIMEOUT).await?;
            // If this node follows that leader, the read above succeeds too. So the term decides.
            let now = self.handle.progress();
            if (now.role, now.term) != (Role::Leader, term) {
                let text = "another node coordinates the group";
                return Err(ErrorDetail::rejected(ErrorCode::NotLeader, Stage::Replication, text));
            }
        }
        for (waiting, answer) in outcome.answers {
            // An error means that the client has disconnected.
            let _ = waiting.0.send(answer);
        }
        // The next step reads the state, so it waits until the changes are applied.
        match last {
            Some(index) => self.wait_applied(index).await,
            None => Ok(()),
        }
    }

    async fn wait_applied(&self, index: LogIndex) -> Result<(), ErrorDetail> {
        if self.state.wait_applied(index).await { Ok(()) } else { Err(crate::base::errors::shutting_down()) }
    }

    /// Commits changes. Returns the index of their entry.
    async fn commit(&self, term: Term, changes: Vec<Change>) -> Result<LogIndex, ErrorDetail> {
        let command = changes::encode(changes);
        loop {
            let (reply, answer) = oneshot::channel();
            let (replica, command) = (self.handle.replica, command.clone());
            self.handle.inbox.send(ShardMessage::Command { replica, command, term: Some(term), reply });
            match answer.await {
                Ok(Ok(Reply::Command { index })) => return Ok(index),
                Ok(Err(error)) if error.code == ErrorCode::Overloaded => tokio::time::sleep(RETRY_PAUSE).await,
                Ok(Err(error)) => return Err(error),
                _ => return Err(crate::base::errors::shutting_down()),
            }
        }
    }
}

/// Waits until this node leads, and returns the term. Requests that arrive before are dropped, so
/// that their callers ask another node. Returns `None` if the replica is deleted or the node stops.
async fn next_term(
    progress: &mut watch::Receiver<ReplicaProgress>,
    queue: &mut mpsc::UnboundedReceiver<Asked>,
) -> Option<Term> {
    loop {
        let leads = async { progress.wait_for(|now| now.role == Role::Leader).await.map(|now| now.term).ok() };
        tokio::select! {
            biased;
            term = leads => return term,
            asked = queue.recv() => drop(asked?),
        }
    }
}

/// Waits until this node doesn't lead in `term`.
async fn end_of(term: Term, progress: &mut watch::Receiver<ReplicaProgress>) {
    // An error means that the replica is deleted, which ends the term too.
    let _ = progress.wait_for(|now| now.role != Role::Leader || now.term != term).await;
}

fn bytes(changes: &[Change]) -> usize {
    changes.iter().map(|(key, value)| key.len() + value.as_ref().map_or(0, Vec::len) + 16).sum()
}

/// Splits changes into entries of limited size, because one commit can have very many positions.
fn entries(changes: Vec<Change>) -> Vec<Vec<Change>> {
    let mut entries: Vec<Vec<Change>> = vec![Vec::new()];
    let mut taken = 0;
    for change in changes {
        let size = bytes(std::slice::from_ref(&change));
        if taken > 0 && taken + size > ENTRY_BYTES {
            entries.push(Vec::new());
            taken = 0;
        }
        taken += size;
        entries.last_mut().expect("there is one").push(change);
    }
    entries
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::inbox::Inbox;
    use crate::state::groups::states::States;
    use dlog_core::{LogId, LogIndex, NodeId, Offset, ReplicaId};
    use dlog_storage::state_store::rocks::StateDatabase;

    #[tokio::test]
    async fn a_leader_that_was_replaced_tells_no_positions() {
        let dir = tempfile::tempdir().expect("a folder");
        let database = StateDatabase::open(&dir.path().join("state")).expect("a state store");
        let (replica, (inbox, mut shard)) = (ReplicaId::new(NodeId(1), 1), Inbox::new());
        let leads = ReplicaProgress { role: Role::Leader, term: Term(3), ..ReplicaProgress::default() };
        let (progress, seen) = watch::channel(leads);
        let task = Task {
            handle: Arc::new(ReplicaHandle::new(LogId::FIRST_STATE, replica, inbox, seen, None)),
            state: States::new(database).of(replica),
            catalogue: watch::channel(Arc::default()).1,
            clock: Clock::start(),
            clock_agreement: Arc::default(),
        };
        let (ask, queue) = mpsc::unbounded_channel();
        tokio::spawn(task.run(queue));
        let Some(ShardMessage::Command { reply, .. }) = shard.recv().await else { panic!("no first entry") };
        reply.send(Ok(Reply::Command { index: LogIndex::ZERO })).expect("it waits");
        for still_leads in [true, false] {
            let (reply, answer) = oneshot::channel();
            let question = Request::Positions { group: "g".to_owned(), partitions: None };
            assert!(ask.send((question, Waiting(reply))).is_ok());
            let Some(ShardMessage::ReadIndex { reply, .. }) = shard.recv().await else { panic!("nothing confirmed") };
            if !still_leads {
                progress.send_modify(|now| now.role = Role::Follower);
            }
            // A follower gets this answer from the new leader.
            let end = Reply::ReadIndex { high_watermark: Offset::ZERO, index: LogIndex::ZERO };
            reply.send(Ok(end)).expect("it waits");
            assert_eq!(answer.await.is_ok(), still_leads);
        }
    }

    #[test]
    fn each_entry_fits_and_keeps_the_order() {
        let change = |number: u8| (vec![number], Some(vec![0; ENTRY_BYTES / 3]));
        let parts = entries((0..10).map(change).collect());
        assert!(parts.iter().all(|part| bytes(part) <= ENTRY_BYTES && !part.is_empty()));
        assert_eq!(parts.concat(), (0..10).map(change).collect::<Vec<_>>());
        assert_eq!(entries(vec![(Vec::new(), Some(vec![0; 2 * ENTRY_BYTES]))]).len(), 1, "one alone may be larger");
    }
}
