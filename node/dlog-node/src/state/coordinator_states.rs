//! [`States`]: the stored states of the coordinators' logs on this node, and the state machine that
//! applies their entries.

use bytes::Bytes;
use dlog_consensus::{StateFound, StateImage};
use dlog_core::limits::COORDINATORS;
use dlog_core::{Frame, LogId, LogIndex, ReplicaId};
use dlog_groups::committed_offsets::Summary;
use dlog_groups::{StateView, changes};
use dlog_node_runtime::shard::apply::StateMachine;
use dlog_node_runtime::shard::inbox::{Inbox, ShardMessage};
use dlog_node_runtime::shard::shard_of;
use dlog_shard::coordinator_state::{self, Installed};
use dlog_shard::{CommitterMessage, SegmentCommand, StatesFound};
use dlog_storage::state_store::rocks::{RocksStateStore, StateDatabase};
use dlog_storage::{StateStore, StorageError};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, mpsc};
use tokio::sync::watch;

/// The log of the coordinator with this number.
pub fn log_of(coordinator: u32) -> LogId {
    LogId(LogId::FIRST_STATE.0 + u64::from(coordinator % COORDINATORS))
}

/// The state of one replica of a coordinator's log.
pub struct LogState {
    store: RocksStateStore,
    applied: watch::Sender<LogIndex>,
    /// The last summary, and the index that was applied before it was read.
    summary: Mutex<Option<(LogIndex, Arc<Summary>)>>,
}

impl LogState {
    /// Blocks while it reads all offsets, unless the state hasn't changed since the last call.
    pub fn summary(&self) -> Arc<Summary> {
        let mut known = self.summary.lock().expect("no holder panics");
        let applied = self.applied();
        known.take_if(|(index, _)| *index != applied);
        Arc::clone(&known.get_or_insert_with(|| (applied, Arc::new(Summary::of(self)))).1)
    }

    /// The last entry that is applied here.
    pub fn applied(&self) -> LogIndex {
        *self.applied.borrow()
    }

    /// Waits until the entry at `index` is applied here.
    pub async fn wait_applied(&self, index: LogIndex) {
        // The wait can't fail, since `self` keeps the sender.
        let _ = self.applied.subscribe().wait_for(|applied| *applied >= index).await;
    }
}

/// Ends the process if the state store fails. Nothing could be served without it.
fn or_end<T>(result: Result<T, StorageError>) -> T {
    result.unwrap_or_else(|error| {
        dlog_node_runtime::base::fatal::fatal(&format!("the state store failed: {error}"))
    })
}

impl StateView for LogState {
    fn get(&self, key: &[u8]) -> Option<Bytes> {
        or_end(self.store.get(key))
    }

    fn scan(&self, prefix: &[u8]) -> Vec<(Bytes, Bytes)> {
        or_end(self.store.scan(prefix))
    }

    fn visit(&self, prefix: &[u8], visitor: &mut dyn FnMut(&[u8], &[u8])) {
        or_end(self.store.visit(prefix, visitor));
    }
}

/// The states of the coordinators' logs on this node, by replica. Clones share them.
#[derive(Clone)]
pub struct States {
    pub(crate) database: StateDatabase,
    open: Arc<Mutex<BTreeMap<ReplicaId, Arc<LogState>>>>,
}

impl States {
    pub fn new(database: StateDatabase) -> States {
        States { database, open: Arc::default() }
    }

    /// How far each replica's stored state was applied when the node starts.
    ///
    /// # Errors
    /// [`StorageError`] if the state store can't be read.
    pub fn found(&self) -> Result<StatesFound, StorageError> {
        let find = |replica| {
            let state = self.get(replica)?;
            Ok((
                replica,
                StateFound { applied: state.store.applied(), origin: state.store.origin()? },
            ))
        };
        self.database.replicas()?.into_iter().map(find).collect()
    }

    /// Deletes the states of deleted replicas. A crash can come after the deletion of a replica and
    /// before that of its state.
    ///
    /// # Errors
    /// As [`StateMachine::apply`].
    pub fn keep(&self, stands: impl Fn(ReplicaId) -> bool) -> Result<(), StorageError> {
        self.database
            .replicas()?
            .into_iter()
            .filter(|replica| !stands(*replica))
            .try_for_each(|gone| self.remove(gone))
    }

    fn remove(&self, replica: ReplicaId) -> Result<(), StorageError> {
        self.open.lock().expect("no holder panics").remove(&replica);
        self.database.remove(replica)
    }

    /// Opens the state of a replica. A new replica has an empty one.
    ///
    /// # Errors
    /// [`StorageError`] if the state store can't be read.
    pub fn get(&self, replica: ReplicaId) -> Result<Arc<LogState>, StorageError> {
        let mut open = self.open.lock().expect("no holder panics");
        if let Some(known) = open.get(&replica) {
            return Ok(Arc::clone(known));
        }
        let store = self.database.of(replica)?;
        let applied = watch::channel(store.applied()).0;
        let state = Arc::new(LogState { applied, store, summary: Mutex::default() });
        open.insert(replica, Arc::clone(&state));
        Ok(state)
    }

    /// Like [`States::get`], but ends the process if the state can't be read.
    pub fn of(&self, replica: ReplicaId) -> Arc<LogState> {
        or_end(self.get(replica))
    }
}

/// Applies the entries of all coordinators' logs.
pub struct StatesMachine {
    pub states: States,
    /// The shards' inboxes, by shard number.
    pub inboxes: Vec<Inbox>,
    /// The inboxes of the shards' committers.
    pub disks: Vec<mpsc::Sender<CommitterMessage>>,
}

impl StatesMachine {
    fn send(&self, replica: ReplicaId, message: ShardMessage) {
        self.inboxes[shard_of(replica, self.inboxes.len())].send(message);
    }

    fn tell_synced(&self, synced: &[(ReplicaId, LogIndex)]) {
        for disk in &self.disks {
            let _ = disk
                .send(CommitterMessage::Segments(SegmentCommand::StatesSynced(synced.to_vec())));
        }
    }
}

impl StateMachine for StatesMachine {
    fn apply(&mut self, replica: ReplicaId, frames: &[Frame]) -> Result<(), StorageError> {
        let Some(last) = frames.last().map(|frame| frame.index) else { return Ok(()) };
        let state = self.states.get(replica)?;
        if coordinator_state::apply(&state.store, frames, changes::decode)? {
            state.applied.send_replace(last);
        }
        self.send(replica, ShardMessage::Applied { replica, index: last });
        Ok(())
    }

    fn take(&mut self, replica: ReplicaId) -> Result<(), StorageError> {
        let (index, image) = coordinator_state::take(&self.states.get(replica)?.store)?;
        self.send(replica, ShardMessage::StateTaken { replica, index, state: image });
        Ok(())
    }

    fn install(
        &mut self,
        replica: ReplicaId,
        index: LogIndex,
        image: &StateImage,
        origin: Bytes,
    ) -> Result<(), StorageError> {
        let state = self.states.get(replica)?;
        let Installed { result, synced } =
            coordinator_state::install(&state.store, index, image, origin)?;
        self.send(replica, ShardMessage::StateInstalled { replica, index, result });
        self.tell_synced(&[(replica, synced)]);
        state.applied.send_replace(state.store.applied());
        Ok(())
    }

    fn forget(&mut self, replica: ReplicaId) -> Result<(), StorageError> {
        self.states.remove(replica)
    }

    fn sync(&mut self) -> Result<(), StorageError> {
        let open: Vec<_> = self
            .states
            .open
            .lock()
            .expect("no holder panics")
            .iter()
            .map(|(id, state)| (*id, Arc::clone(state)))
            .collect();
        if open.iter().any(|(_, state)| state.store.applied() > state.store.synced_applied()) {
            self.states.database.sync(open.iter().map(|(_, state)| &state.store))?;
        }
        let synced: Vec<_> =
            open.iter().map(|(replica, state)| (*replica, state.store.synced_applied())).collect();
        if !synced.is_empty() {
            self.tell_synced(&synced);
        }
        Ok(())
    }
}
