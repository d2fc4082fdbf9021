//! The task of one coordinator: a shell around the [`Driver`], which decides what happens while
//! this node leads the coordinator's log. The task passes it the requests and the time, sends its
//! proposals to the shard, and waits for what it asks for.

use super::lists::Led;
use super::offset_expiry::OffsetExpiry;
use bytes::Bytes;
use dlog_consensus::{ReplicaProgress, Reply, Role};
use dlog_core::error::ErrorDetail;
use dlog_core::{LogIndex, MonotonicTime, Term, TopicId};
use dlog_groups::WallClock;
use dlog_groups::driver::{Action, Cause, Driver, DriverOptions, Environment, ReplicaStatus, Wake};
use dlog_groups::{Answer, Caller, Coordinator, GroupError, Now, Request, StateView, Topics};
use dlog_node::api::coordinators::LogState;
use dlog_node_runtime::base::clock::agreement::ClockAgreement;
use dlog_node_runtime::base::clock::{Clock, wall_clock};
use dlog_node_runtime::shard::errands::Errand;
use dlog_node_runtime::shard::inbox::ShardMessage;
use dlog_node_runtime::shard::replicas::{ReplicaHandle, Replicas};
use dlog_replication::Catalogue;
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::block_in_place;
use tokio::time::Instant;

/// How long to wait until a majority confirms the leader.
const CONFIRM_TIMEOUT: Duration = Duration::from_secs(5);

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
    /// Whether the wall clock can be trusted to expire committed offsets.
    pub clock_agreement: Arc<ClockAgreement>,
    /// For its queue of errands, and the confirmation of deletions.
    pub replicas: Arc<Replicas>,
    /// The last time that a coordinator on this node took over from another.
    pub took_over: watch::Sender<MonotonicTime>,
    pub led: Arc<Led>,
    pub room: Arc<super::room::Room>,
    pub expire_every: Duration,
    pub(super) expiry: Arc<OffsetExpiry>,
}

impl Environment for Task {
    fn state(&self) -> &impl StateView {
        &*self.state
    }

    fn topic_exists(&self, topic: TopicId) -> bool {
        !self.catalogue.borrow().was_topic_deleted(topic)
    }

    fn topic_name(&self, topic: TopicId) -> Option<String> {
        self.catalogue.borrow().topic(topic).map(|info| info.name.to_string())
    }

    fn offsets_retention(&self) -> Option<Duration> {
        self.catalogue.borrow().expirations().of_offsets()
    }

    fn may_expire(&self, expires_ms: i64) -> bool {
        let Some(now) = self.clock_agreement.wall_clock() else { return false };
        self.expiry.allows(&self.replicas, expires_ms, (now.0, self.offsets_retention()))
    }

    fn topics(&self) -> Option<Arc<dyn Topics>> {
        Some(Arc::new(TopicsOf(Arc::clone(&self.catalogue.borrow()))))
    }
}

struct TopicsOf(Arc<Catalogue>);

impl Topics for TopicsOf {
    fn as_of(&self) -> LogIndex {
        self.0.applied()
    }

    fn find(&self, name: &str) -> Option<(TopicId, u32)> {
        let info = self.0.topic_by_name(name)?;
        (name != dlog_core::limits::COORDINATOR_TOPIC).then_some((info.topic, info.partitions))
    }

    fn name(&self, topic: TopicId) -> Option<String> {
        self.0.topic(topic).map(|info| info.name.to_string())
    }
}

impl Task {
    fn wall_clock(&self) -> WallClock {
        match self.clock_agreement.confirmed_clock() {
            None => WallClock::Own(wall_clock()),
            Some(agreed) if self.clock_agreement.wall_clock().is_some() => {
                WallClock::Settled(agreed)
            }
            Some(agreed) => WallClock::Confirmed(agreed),
        }
    }

    /// Runs until the replica is deleted or the node stops.
    pub async fn run(self, mut queue: mpsc::UnboundedReceiver<Asked>) {
        let mut progress = self.handle.watch();
        let mut led_term = None;
        let options = DriverOptions { expire_every: self.expire_every, ..DriverOptions::default() };
        let mut driver = Driver::<Coordinator<Waiting>>::new(options);
        loop {
            while let Ok((request, waiting)) = queue.try_recv() {
                driver.request(request, waiting);
            }
            if self.expiry.take_news() {
                driver.expire_now();
            }
            let leads = leading_term(&progress.borrow());
            let now = Now { monotonic: self.clock.now(), wall: self.wall_clock() };
            match (std::mem::replace(&mut led_term, leads), leads) {
                (None, Some(_)) => self.led.begins(self.handle.log, &self.state),
                (Some(_), None) => self.led.ends(self.handle.log, now.monotonic, false),
                _ => {}
            }
            let replica = ReplicaStatus { leads, applied: self.state.applied() };
            let action = if driver.may_take_long() {
                beside_other_tasks(|| driver.poll(now, replica, &self))
            } else {
                driver.poll(now, replica, &self)
            };
            let groups = driver.machine().map_or(0, Coordinator::group_count);
            self.room.note_groups(self.handle.log, groups);
            if let Some(at) = driver.took_over_at().filter(|at| *at > *self.took_over.borrow()) {
                self.took_over.send_modify(|last| *last = at.max(*last));
            }
            match action {
                Action::Propose { term, command } => {
                    driver.proposed(self.propose(term, command).await)
                }
                Action::ReadIndex => {
                    driver.confirmed(
                        self.handle.read_index(Instant::now() + CONFIRM_TIMEOUT).await.map(drop),
                    );
                }
                Action::Answer(answers) => {
                    for (waiting, answer) in answers {
                        // An error means that the client has disconnected.
                        let _ = waiting.0.send(answer);
                    }
                    // Heartbeats need no commit, so a stream of them would never let other tasks
                    // run.
                    tokio::task::coop::consume_budget().await;
                }
                Action::Send(messages) => {
                    self.replicas.errands.send(Errand::Messages(self.handle.log, messages))
                }
                Action::Redirect { callers, cause } => {
                    self.log_restart(&cause);
                    drop(callers);
                }
                Action::Wait(wake) => tokio::select! {
                    biased;
                    exists = leadership_change(leads, &mut progress) => if !exists {
                        self.room.note_groups(self.handle.log, 0);
                        return self.led.ends(self.handle.log, self.clock.now(), true);
                    },
                    asked = queue.recv() => match asked {
                        Some((request, waiting)) => driver.request(request, waiting),
                        None => return,
                    },
                    () = self.expiry.answered() => {}
                    () = self.wait_for(wake) => {}
                },
            }
        }
    }

    /// Proposes an entry for `term` alone. Returns its index once it is committed.
    async fn propose(&self, term: Term, command: Bytes) -> Result<LogIndex, ErrorDetail> {
        let (reply, answer) = oneshot::channel();
        let replica = self.handle.replica;
        self.handle.inbox.send(ShardMessage::Command { replica, command, term: Some(term), reply });
        match answer.await {
            Ok(Ok(Reply::Command { index })) => Ok(index),
            Ok(Err(error)) => Err(error),
            _ => Err(dlog_node_runtime::base::errors::shutting_down()),
        }
    }

    async fn wait_for(&self, wake: Option<Wake>) {
        match wake {
            Some(Wake::At(time)) => tokio::time::sleep(time.since(self.clock.now())).await,
            Some(Wake::Applied(index)) => self.state.wait_applied(index).await,
            None => std::future::pending().await,
        }
    }

    fn log_restart(&self, cause: &Cause) {
        match cause {
            Cause::NotLeader => {}
            Cause::Failed(error) => {
                tracing::debug!(log = self.handle.log.0, %error, "a coordinator starts again")
            }
            Cause::Unreadable(reason) => {
                tracing::error!(
                    reason,
                    "a consumer group or transaction can't be read; use the version that wrote it"
                );
            }
        }
    }
}

/// Passes this thread's other tasks to another thread first. They may carry the heartbeats of all
/// partitions, and a leader that misses those loads its state only to lose it again.
fn beside_other_tasks<T>(work: impl FnOnce() -> T) -> T {
    if Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread {
        block_in_place(work)
    } else {
        work()
    }
}

fn leading_term(progress: &ReplicaProgress) -> Option<Term> {
    (progress.role == Role::Leader).then_some(progress.term)
}

/// Waits until the term in which this node leads differs from `leads`. Returns `false` if the
/// replica is deleted first.
async fn leadership_change(
    leads: Option<Term>,
    progress: &mut watch::Receiver<ReplicaProgress>,
) -> bool {
    progress.wait_for(|now| leading_term(now) != leads).await.is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{LogId, LogIndex, NodeId, Offset, ReplicaId};
    use dlog_node::api::coordinators::States;
    use dlog_node_runtime::shard::inbox::Inbox;
    use dlog_storage::state_store::rocks::StateDatabase;

    #[tokio::test]
    async fn a_deposed_leader_returns_no_committed_offsets() {
        let dir = tempfile::tempdir().expect("a folder");
        let database = StateDatabase::open(&dir.path().join("state")).expect("a state store");
        let (replica, (inbox, mut shard)) = (ReplicaId::new(NodeId(1), 1), Inbox::new());
        let leads =
            ReplicaProgress { role: Role::Leader, term: Term(3), ..ReplicaProgress::default() };
        let (progress, seen) = watch::channel(leads);
        let task = Task {
            took_over: watch::Sender::default(),
            room: Arc::default(),
            led: Arc::default(),
            expiry: Arc::default(),
            expire_every: DriverOptions::default().expire_every,
            handle: Arc::new(ReplicaHandle::new(LogId::FIRST_STATE, replica, inbox, seen, None)),
            state: States::new(database).of(replica),
            catalogue: watch::channel(Arc::default()).1,
            clock: Clock::start(),
            clock_agreement: Arc::default(),
            replicas: Arc::default(),
        };
        let (ask, queue) = mpsc::unbounded_channel();
        tokio::spawn(task.run(queue));
        let Some(ShardMessage::Command { reply, .. }) = shard.recv().await else {
            panic!("no first entry")
        };
        reply.send(Ok(Reply::Command { index: LogIndex::ZERO })).expect("it waits");
        for still_leads in [true, false] {
            let (reply, answer) = oneshot::channel();
            let question = Request::Offsets { group: "g".to_owned(), partitions: None };
            assert!(ask.send((question, Waiting(reply))).is_ok());
            let Some(ShardMessage::ReadIndex { reply, .. }) = shard.recv().await else {
                panic!("nothing confirmed")
            };
            if !still_leads {
                progress.send_modify(|now| now.role = Role::Follower);
            }
            // A follower gets this answer from the new leader.
            let end = Reply::ReadIndex { high_watermark: Offset::ZERO, index: LogIndex::ZERO };
            reply.send(Ok(end)).expect("it waits");
            assert_eq!(answer.await.is_ok(), still_leads);
        }
    }
}
