//! Apply threads: each gives the committed commands of its logs to their state machines, in order.
//! The catalogue has one, and the coordinators' logs share another, so that no snapshot of theirs
//! holds up the catalogue.

use bytes::Bytes;
use dlog_consensus::StateImage;
use dlog_core::{Frame, LogId, LogIndex, LogKind, ReplicaId};
use dlog_shard::{CommitterMessage, StateWork};
use dlog_storage::StorageError;
use std::collections::VecDeque;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

/// How often a write is tried again that found no room on the disk.
const TRY_EVERY: Duration = Duration::from_millis(500);
/// How often states are made durable, so that logs can be shortened.
const SYNC_EVERY: Duration = Duration::from_secs(10);

/// A message to an apply thread.
pub enum ApplyMessage {
    /// Work for the state of a replica here.
    Work(ReplicaId, StateWork),
    /// End, after everything before.
    Stop,
}

/// State machines, as their apply thread drives them.
pub trait StateMachine {
    /// Applies committed frames.
    ///
    /// # Errors
    /// [`StorageError::Full`]: nothing has changed, it is called again. Others end the process.
    fn apply(&mut self, replica: ReplicaId, frames: &[Frame]) -> Result<(), StorageError>;

    /// Gives the state as of now to the replica.
    ///
    /// # Errors
    /// As [`StateMachine::apply`].
    fn take(&mut self, replica: ReplicaId) -> Result<(), StorageError>;

    /// Takes a state that came with a snapshot, unless it knows a later one, and syncs it.
    ///
    /// # Errors
    /// As [`StateMachine::apply`].
    fn install(
        &mut self,
        replica: ReplicaId,
        index: LogIndex,
        state: &StateImage,
        origin: Bytes,
    ) -> Result<(), StorageError>;

    /// Forgets the state of a replica that is gone.
    ///
    /// # Errors
    /// As [`StateMachine::apply`].
    fn forget(&mut self, replica: ReplicaId) -> Result<(), StorageError>;

    /// Syncs everything that was applied, and reports it to the shards.
    ///
    /// # Errors
    /// The process must end.
    fn sync(&mut self) -> Result<(), StorageError>;
}

/// The ways to the apply threads.
#[derive(Clone)]
pub struct ApplySenders {
    /// The catalogue's thread.
    pub catalogue: mpsc::Sender<ApplyMessage>,
    /// The thread of the coordinators' logs.
    pub coordinators: mpsc::Sender<ApplyMessage>,
}

impl ApplySenders {
    /// Sends a message to the thread that has the state of `log`.
    pub fn send(&self, log: LogId, message: ApplyMessage) {
        let thread = match log.kind() {
            LogKind::Metadata => &self.catalogue,
            LogKind::Coordinator => &self.coordinators,
            LogKind::Records => unreachable!("log {log} has records, and no state machine"),
        };
        let _ = thread.send(message);
    }

    /// Ends both threads, after everything before.
    pub fn stop(&self) {
        let _ = self.catalogue.send(ApplyMessage::Stop);
        let _ = self.coordinators.send(ApplyMessage::Stop);
    }
}

/// Runs until [`ApplyMessage::Stop`] or until the senders are gone. `disks` hear when there is no
/// room for a state.
///
/// # Errors
/// The machine's; the caller ends the process, since a state that can't be kept can't be served.
pub fn run(
    machine: impl StateMachine,
    queue: &mpsc::Receiver<ApplyMessage>,
    disks: Vec<mpsc::Sender<CommitterMessage>>,
) -> Result<(), StorageError> {
    Thread { machine, queue, disks, behind: VecDeque::new() }.run()
}

struct Thread<'a, M> {
    machine: M,
    queue: &'a mpsc::Receiver<ApplyMessage>,
    disks: Vec<mpsc::Sender<CommitterMessage>>,
    /// Messages that arrived while a write waited for room.
    behind: VecDeque<ApplyMessage>,
}

impl<M: StateMachine> Thread<'_, M> {
    fn run(mut self) -> Result<(), StorageError> {
        let mut last_sync = Instant::now();
        loop {
            let next =
                self.behind.pop_front().map_or_else(|| self.queue.recv_timeout(SYNC_EVERY), Ok);
            match next {
                Ok(ApplyMessage::Stop) | Err(RecvTimeoutError::Disconnected) => break,
                Err(RecvTimeoutError::Timeout) => {}
                Ok(message) => {
                    if !self.once_there_is_room(&message)? {
                        return Ok(());
                    }
                }
            }
            if last_sync.elapsed() >= SYNC_EVERY {
                self.machine.sync()?;
                last_sync = Instant::now();
            }
        }
        self.machine.sync()
    }

    fn take(&mut self, message: &ApplyMessage) -> Result<(), StorageError> {
        let ApplyMessage::Work(replica, work) = message else { return Ok(()) };
        match work {
            StateWork::Commands(frames) => self.machine.apply(*replica, frames),
            StateWork::TakeState => self.machine.take(*replica),
            StateWork::Install { index, state, origin } => {
                self.machine.install(*replica, *index, state, origin.clone())
            }
            StateWork::Forget => self.machine.forget(*replica),
        }
    }

    /// Carries out a message. If the disk has no room, it tries again until it has. False: the node
    /// stops first, and its next start applies the rest.
    fn once_there_is_room(&mut self, message: &ApplyMessage) -> Result<bool, StorageError> {
        let mut is_logged = false;
        loop {
            let error = match self.take(message) {
                Err(error @ StorageError::Full { .. }) => error,
                done => return done.map(|()| true),
            };
            if !std::mem::replace(&mut is_logged, true) {
                tracing::error!(%error, "a state waits for room on the disk");
            }
            for disk in &self.disks {
                let _ = disk.send(CommitterMessage::NoRoom(error.clone()));
            }
            match self.queue.recv_timeout(TRY_EVERY) {
                Ok(ApplyMessage::Stop) | Err(RecvTimeoutError::Disconnected) => return Ok(false),
                Ok(message) => self.behind.push_back(message),
                Err(RecvTimeoutError::Timeout) => {}
            }
        }
    }
}
