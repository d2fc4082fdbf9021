//! The catalogue's state machine: commands become the catalogue, on disk and in memory.
//!
//! For each committed command: apply it to the catalogue, write the changed entities together with
//! the applied index in one batch of the state store, then publish the new catalogue and report the
//! index to the replicator. Group 0's snapshots read the state here, and replace it.

use bytes::Bytes;
use dlog_consensus::StateImage;
use dlog_core::{Frame, LogIndex, ReplicaId};
use dlog_node_runtime::shard::apply::StateMachine;
use dlog_node_runtime::shard::inbox::{Inbox, ShardMessage};
use dlog_replication::Catalogue;
use dlog_shard::{CommitterMessage, SegmentCommand};
use dlog_storage::{StateStore, StorageError};
use std::sync::{Arc, mpsc};
use tokio::sync::watch;

/// Watches the index up to which the catalogue is applied.
pub type AppliedWatch = watch::Receiver<LogIndex>;

/// The catalogue, as its apply thread has it.
pub struct CatalogueMachine<S> {
    store: S,
    /// The catalogue as the store has it.
    catalogue: Arc<Catalogue>,
    publish: watch::Sender<Arc<Catalogue>>,
    applied: watch::Sender<LogIndex>,
    inbox: Inbox,
    disks: Vec<mpsc::Sender<CommitterMessage>>,
}

impl<S: StateStore> CatalogueMachine<S> {
    /// A state machine that continues from the content of `store`. Also returns the receiver for
    /// new catalogues.
    ///
    /// # Errors
    /// If the store can't be read or holds what this version doesn't understand.
    pub fn new(
        store: S,
        inbox: Inbox,
        disks: Vec<mpsc::Sender<CommitterMessage>>,
    ) -> anyhow::Result<(CatalogueMachine<S>, watch::Receiver<Arc<Catalogue>>, AppliedWatch)> {
        let applied = store.applied();
        let catalogue = Arc::new(Catalogue::load(applied, store.scan(b"")?)?);
        let (publish, catalogue_watch) = watch::channel(Arc::clone(&catalogue));
        let (applied_sender, applied_watch) = watch::channel(applied);
        let machine =
            CatalogueMachine { store, catalogue, publish, applied: applied_sender, inbox, disks };
        Ok((machine, catalogue_watch, applied_watch))
    }

    fn tell_synced(&self, synced: LogIndex) {
        for disk in &self.disks {
            let _ = disk.send(CommitterMessage::Segments(SegmentCommand::CatalogueSynced(synced)));
        }
    }
}

impl<S: StateStore> StateMachine for CatalogueMachine<S> {
    fn sync(&mut self) -> Result<(), StorageError> {
        let synced = self.store.sync()?;
        self.tell_synced(synced);
        Ok(())
    }

    /// The metadata group's replica is never deleted.
    fn forget(&mut self, _: ReplicaId) -> Result<(), StorageError> {
        Ok(())
    }

    fn take(&mut self, replica: ReplicaId) -> Result<(), StorageError> {
        let index = self.store.applied();
        let state = StateImage::of_entries(self.store.scan(b"")?);
        tracing::debug!(%index, bytes = state.len(), "took a snapshot of the cluster metadata");
        self.inbox.send(ShardMessage::StateTaken { replica, index, state });
        Ok(())
    }

    /// A state that can't be read is refused, and the present one stays. The rest of the node gets
    /// the new state only once it is synced.
    fn install(
        &mut self,
        replica: ReplicaId,
        index: LogIndex,
        state: &StateImage,
        origin: Bytes,
    ) -> Result<(), StorageError> {
        let mut result = Ok(());
        if index > self.store.applied() {
            match state.catalogue(index) {
                Ok((catalogue, entries)) => {
                    self.store.replace(entries, index, origin)?;
                    tracing::info!(
                        %index,
                        bytes = state.len(),
                        "installed a snapshot of the cluster metadata"
                    );
                    self.catalogue = Arc::new(catalogue);
                }
                Err(reason) => result = Err(reason),
            }
        }
        let synced = self.store.sync()?;
        self.inbox.send(ShardMessage::StateInstalled { replica, index, result });
        self.tell_synced(synced);
        self.publish.send_replace(Arc::clone(&self.catalogue));
        self.applied.send_replace(self.store.applied());
        Ok(())
    }

    fn apply(&mut self, replica: ReplicaId, frames: &[Frame]) -> Result<(), StorageError> {
        let before = *self.applied.borrow();
        let Some(last) = frames.last() else { return Ok(()) };
        let mut next = Catalogue::clone(&self.catalogue);
        if let Some((last, changes)) = next.apply_frames(before, frames) {
            self.store.write(changes, last)?;
            if next.access().version() != self.catalogue.access().version() {
                // A node that has confirmed a revocation must still enforce it after a crash.
                self.sync()?;
            }
            self.catalogue = Arc::new(next);
            self.publish.send_replace(Arc::clone(&self.catalogue));
            self.applied.send_replace(last);
        }
        self.inbox.send(ShardMessage::Applied { replica, index: last.index });
        Ok(())
    }
}

#[cfg(test)]
#[path = "machine_tests.rs"]
mod tests;
