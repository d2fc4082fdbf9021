//! The tasks of a node's coordinators. Each is a shell around the production [`Driver`]: it passes
//! proposals and read indexes to the replica, and answers to the clients.

use super::calls::check_not_deposed;
use super::{Event, Phase, World};
use crate::clients::{Answer, Asker};
use crate::node::{Inbound, Process, node_of};
use crate::options::Shape;
use crate::report::Failure;
use crate::schedule::{MICROSECOND, MILLISECOND};
use bytes::Bytes;
use dlog_consensus::Role;
use dlog_core::AgreedTime;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{LogId, ReplicaId, TopicId};
use dlog_groups::WallClock;
use dlog_groups::driver::{Action, Cause, Driver, DriverOptions, Environment, ReplicaStatus};
use dlog_groups::{Caller, Coordinator, Now, Request, StateView};
use dlog_storage::StateStore;
use dlog_storage::state_store::memory::MemoryStateStore;
use std::collections::BTreeMap;
use std::time::Duration;

/// A commit takes one entry or several. Expiry runs often, and must find nothing to delete.
const OPTIONS: DriverOptions =
    DriverOptions { entry_bytes: 500, expire_every: Duration::from_secs(1) };
/// Now and then a busy machine doesn't run a task, for as long as it takes to lose the lead and win
/// it back.
const STALL_MS_MAX: u64 = 1_500;
/// A task stalls before one in this many of its proposals and read indexes. A transaction has
/// about eight.
const STALL_ONE_IN: u8 = 24;
/// The leader hands over just before one in this many decisions about a transaction is proposed.
const DEPOSED_ONE_IN: u8 = 10;
/// So low that every transactional id gets new producer ids.
const EPOCH_MAX: i16 = 5;

impl Caller for Asker {
    fn is_gone(&self) -> bool {
        false
    }
}

struct View(MemoryStateStore);

impl StateView for View {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        self.0.get(key).expect("it is in memory")
    }

    fn scan(&self, prefix: &[u8]) -> Vec<(Bytes, Bytes)> {
        self.0.scan(prefix).expect("it is in memory")
    }
}

impl Environment for View {
    fn state(&self) -> &impl StateView {
        self
    }

    /// The groups' topic is not one of the catalogue's.
    fn topic_exists(&self, _: TopicId) -> bool {
        true
    }

    fn topics(&self) -> Option<std::sync::Arc<dyn dlog_groups::Topics>> {
        Some(std::sync::Arc::new(crate::clients::members::OneTopic))
    }
}

/// The coordinators of a process.
#[derive(Default)]
pub struct Coordinators {
    tasks: BTreeMap<ReplicaId, Task>,
    due: bool,
}

struct Task {
    log: LogId,
    driver: Driver<Coordinator<Asker, EPOCH_MAX>>,
    /// Whether the replica's next reply is to a read index, and not to a proposal.
    awaits_read_index: bool,
    /// A request to the replica that the task sends only at this time, in nanoseconds.
    stalled: Option<(u64, Inbound)>,
}

impl Task {
    fn new(log: LogId, shape: Shape) -> Task {
        // A queue's changes are small, and every prefix of a step must lose no job.
        let options = if shape == Shape::Queues {
            DriverOptions { entry_bytes: 120, ..OPTIONS }
        } else {
            OPTIONS
        };
        Task { log, driver: Driver::new(options), awaits_read_index: false, stalled: None }
    }
}

impl Coordinators {
    /// All callers that wait, when the process has ended.
    pub fn into_callers(self) -> impl Iterator<Item = Asker> {
        self.tasks.into_values().flat_map(|task| task.driver.into_callers())
    }
}

impl World {
    /// A request has arrived at a node. The first one starts its coordinator's task.
    pub(crate) fn ask_coordinator(
        &mut self,
        node: usize,
        log: LogId,
        asker: Asker,
        request: Request,
    ) {
        let changes =
            matches!(request, Request::Commit(_)) || matches!(asker, Asker::Instance { .. });
        if changes && self.outruns_shard(node) {
            // The request is lost, so its client finds the next leader while this one still gets
            // fetches and checks.
            return self.answer(asker, Answer::Broken);
        }
        let Some(process) = &mut self.nodes[node].process else {
            return self.answer(asker, Answer::Broken);
        };
        let here = process
            .by_log
            .get(&log)
            .and_then(|replica| Some((*replica, process.progress.get(replica)?)));
        let progress = here.map(|(_, progress)| progress);
        if let Some((replica, _)) = here.filter(|(_, progress)| progress.role == Role::Leader) {
            process
                .coordinators
                .tasks
                .entry(replica)
                .or_insert_with(|| Task::new(log, self.options.shape))
                .driver
                .request(request, asker);
            return self.want_coordinate(node);
        }
        let leader = progress.and_then(|progress| progress.leader).map(|replica| replica.node());
        let error = ErrorDetail::rejected(
            ErrorCode::NotLeader,
            Stage::Admission,
            "another node leads the log",
        );
        self.answer(asker, Answer::Refused(Box::new(error.with_leader(leader, None))));
    }

    /// A new leader finishes the transactions of the old one, and waits for no request.
    pub(crate) fn resume_transactions(&mut self, replica: ReplicaId) {
        let log = self
            .directory
            .log_of(replica)
            .filter(|log| self.transactions.logs.contains(log) || self.recovered.is_some());
        if let (Some(log), Some(process)) = (log, &mut self.nodes[node_of(replica)].process) {
            process
                .coordinators
                .tasks
                .entry(replica)
                .or_insert_with(|| Task::new(log, self.options.shape));
        }
    }

    /// Gives a task the result of one of its messages.
    pub(crate) fn tell_coordinator(&mut self, replica: ReplicaId, asker: Asker, request: Request) {
        let process = self.nodes[node_of(replica)].process.as_mut();
        if let Some(task) = process.and_then(|process| process.coordinators.tasks.get_mut(&replica))
        {
            task.driver.request(request, asker);
            self.want_coordinate(node_of(replica));
        }
    }

    /// Whether a node is paused but for its coordinators, which then don't learn that they are
    /// deposed.
    fn outruns_shard(&self, node: usize) -> bool {
        matches!(
            self.options.shape,
            Shape::Groups | Shape::Members | Shape::Queues | Shape::Transactions
        ) && self.nodes[node].paused_until > self.schedule.now()
    }

    /// Gives the tasks of a node their turn soon. Every tick does so too, which serves their
    /// timers.
    pub(crate) fn want_coordinate(&mut self, node: usize) {
        let life = self.nodes[node].life;
        let Some(process) = &mut self.nodes[node].process else { return };
        if !process.coordinators.tasks.is_empty()
            && !std::mem::replace(&mut process.coordinators.due, true)
        {
            let delay = self.random.u64(5..500) * MICROSECOND;
            self.schedule.after(delay, Event::Coordinate { node, life });
        }
    }

    pub(crate) fn on_coordinate(&mut self, node: usize, life: u64) -> Result<(), Failure> {
        if !self.is_alive(node, life) {
            return Ok(());
        }
        let (now, paused) = (self.schedule.now(), self.nodes[node].paused_until);
        if paused > now && !self.outruns_shard(node) {
            self.schedule.after(paused - now, Event::Coordinate { node, life });
            return Ok(());
        }
        let Some(mut process) = self.nodes[node].process.take() else { return Ok(()) };
        process.coordinators.due = false;
        for (replica, mut task) in std::mem::take(&mut process.coordinators.tasks) {
            if process.progress.contains_key(&replica) {
                self.run_coordinator(&mut process, replica, &mut task)?;
                process.coordinators.tasks.insert(replica, task);
            } else {
                // The replica is deleted.
                self.redirect(task.driver.into_callers());
            }
        }
        self.nodes[node].process = Some(process);
        self.want_turn(node);
        Ok(())
    }

    /// Carries out a driver's actions until it waits.
    fn run_coordinator(
        &mut self,
        process: &mut Process,
        replica: ReplicaId,
        task: &mut Task,
    ) -> Result<(), Failure> {
        let (node, log, time) = (node_of(replica), task.log, self.schedule.now());
        process
            .inbox
            .extend(task.stalled.take_if(|(until, _)| *until <= time).map(|(_, inbound)| inbound));
        let view = View(self.nodes[node].states.of(replica));
        // A simulated clock jumps by hours, and committed offsets are kept for days.
        let now = Now {
            monotonic: self.nodes[node].clock(time),
            wall: WallClock::Settled(AgreedTime::of_majority(self.wall_clock(node))),
        };
        let leader =
            process.progress.get(&replica).filter(|progress| progress.role == Role::Leader);
        let status = ReplicaStatus {
            leads: leader.map(|progress| progress.term),
            applied: view.0.applied(),
        };
        let asker = Asker::Coordinator { replica, life: self.nodes[node].life };
        loop {
            match task.driver.poll(now, status, &view) {
                Action::Propose { term, command } => {
                    self.ask_replica(
                        process,
                        task,
                        Inbound::Command { log, asker, command, term: Some(term) },
                    );
                }
                Action::ReadIndex => {
                    self.ask_replica(process, task, Inbound::ReadIndex { log, asker })
                }
                Action::Answer(answers) => {
                    answers
                        .iter()
                        .try_for_each(|(asker, _)| check_not_deposed(*asker, status.leads))?;
                    answers
                        .into_iter()
                        .for_each(|(asker, answer)| self.answer(asker, Answer::OfGroup(answer)));
                }
                Action::Send(messages) => {
                    messages.into_iter().try_for_each(|it| self.send_message(replica, it))?
                }
                Action::Redirect { cause: Cause::Unreadable(group), .. } => {
                    return Err(Failure::crash(format!("node {node}: {group}")));
                }
                Action::Redirect { callers, .. } => self.redirect(callers),
                Action::Wait(_) => return Ok(()),
            }
        }
    }

    /// Passes a proposal or a read index to the replica, sometimes after a stall.
    fn ask_replica(&mut self, process: &mut Process, task: &mut Task, inbound: Inbound) {
        task.awaits_read_index = matches!(inbound, Inbound::ReadIndex { .. });
        let decides = task.driver.decided_callers().any(|asker| self.is_ending(*asker));
        if decides && self.phase == Phase::Safety && self.random.u8(0..DEPOSED_ONE_IN) == 0 {
            process.inbox.push_back(Inbound::Transfer(task.log));
        }
        let has_decided = task.driver.decided_callers().next().is_some();
        let one_in =
            if self.options.transactions.is_some() { STALL_ONE_IN * 8 } else { STALL_ONE_IN };
        if !has_decided || self.phase != Phase::Safety || self.random.u8(0..one_in) != 0 {
            return process.inbox.push_back(inbound);
        }
        task.stalled =
            Some((self.schedule.now() + self.random.u64(0..=STALL_MS_MAX) * MILLISECOND, inbound));
        if self.random.bool() {
            // The clients give up, and may ask another node before the task goes on.
            task.driver.decided_callers().for_each(|asker| self.answer(*asker, Answer::Broken));
        }
    }

    /// The replica has replied to a task.
    pub(crate) fn on_coordinator_reply(&mut self, replica: ReplicaId, life: u64, answer: Answer) {
        let node = node_of(replica);
        if !self.is_alive(node, life) {
            return;
        }
        let Some(process) = &mut self.nodes[node].process else { return };
        let Some(task) = process.coordinators.tasks.get_mut(&replica) else { return };
        let error = match answer {
            Answer::Committed(index) => {
                task.driver.proposed(Ok(index));
                return self.want_coordinate(node);
            }
            Answer::End(_) => {
                task.driver.confirmed(Ok(()));
                return self.want_coordinate(node);
            }
            Answer::Refused(error) => *error,
            _ => ErrorDetail::unknown(
                ErrorCode::ShuttingDown,
                Stage::Replication,
                "the replica has stopped",
            ),
        };
        match task.awaits_read_index {
            true => task.driver.confirmed(Err(error)),
            false => task.driver.proposed(Err(error)),
        }
        self.want_coordinate(node);
    }

    fn redirect(&mut self, callers: impl IntoIterator<Item = Asker>) {
        for asker in callers {
            let text = "the group's coordinator has moved";
            let error = ErrorDetail::unknown(ErrorCode::NotLeader, Stage::Replication, text);
            self.answer(asker, Answer::Refused(Box::new(error)));
        }
    }
}
