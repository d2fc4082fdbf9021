//! [`States`]: what the coordinators' logs of a node keep, in a store for each replica, as one
//! database keeps them.

use dlog_consensus::StateFound;
use dlog_core::{LogIndex, ReplicaId};
use dlog_shard::StatesFound;
use dlog_storage::state_store::memory::MemoryStateStore;
use dlog_storage::{StateStore, StorageError};
use std::collections::BTreeMap;

/// The states of a node. They outlive its processes.
#[derive(Default)]
pub struct States {
    stores: BTreeMap<ReplicaId, MemoryStateStore>,
    /// Forgotten since the last sync: a power loss may bring them back.
    forgotten: BTreeMap<ReplicaId, MemoryStateStore>,
}

impl States {
    /// The state of a replica; empty at first.
    pub fn of(&mut self, replica: ReplicaId) -> MemoryStateStore {
        self.stores.entry(replica).or_default().clone()
    }

    /// The state of a replica, if there is one.
    pub fn get(&self, replica: ReplicaId) -> Option<&MemoryStateStore> {
        self.stores.get(&replica)
    }

    /// What a start finds.
    ///
    /// # Errors
    /// The store's.
    pub fn found(&self) -> Result<StatesFound, StorageError> {
        let find = |(replica, store): (&ReplicaId, &MemoryStateStore)| {
            Ok((*replica, StateFound { applied: store.applied(), origin: store.origin()? }))
        };
        self.stores.iter().map(find).collect()
    }

    /// A replica is gone for good.
    pub fn forget(&mut self, replica: ReplicaId) {
        self.forgotten.extend(self.stores.remove_entry(&replica));
    }

    /// Forgets the states of replicas that don't stand here any more.
    pub fn keep(&mut self, stands: impl Fn(ReplicaId) -> bool) {
        let gone: Vec<ReplicaId> =
            self.stores.keys().copied().filter(|replica| !stands(*replica)).collect();
        gone.into_iter().for_each(|replica| self.forget(replica));
    }

    /// Makes all of them durable. Gives what each is as of.
    ///
    /// # Errors
    /// The store's.
    pub fn sync(&mut self) -> Result<Vec<(ReplicaId, LogIndex)>, StorageError> {
        self.forgotten.clear();
        self.stores.iter().map(|(replica, store)| Ok((*replica, store.sync()?))).collect()
    }

    /// Power loss: those for which `goes_back` says so go back to their last sync.
    pub fn lose_power(&mut self, mut goes_back: impl FnMut() -> bool) {
        for (replica, store) in std::mem::take(&mut self.forgotten) {
            if goes_back() {
                self.stores.insert(replica, store);
            }
        }
        self.stores.values().filter(|_| goes_back()).for_each(MemoryStateStore::crash);
    }

    /// All of them as they are now, synced, as a copy of their files is.
    #[must_use]
    pub fn copy(&self) -> States {
        let stores = self.stores.iter().map(|(replica, store)| (*replica, store.copy())).collect();
        States { stores, forgotten: BTreeMap::new() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_power_loss_brings_back_what_was_forgotten_since_the_last_sync() {
        let (one, other) = (ReplicaId(1), ReplicaId(2));
        let mut states = States::default();
        states.of(one).write(Vec::new(), LogIndex(3)).expect("written");
        states.of(other).write(Vec::new(), LogIndex(4)).expect("written");
        assert_eq!(states.sync().expect("synced"), [(one, LogIndex(3)), (other, LogIndex(4))]);
        states.of(other).write(Vec::new(), LogIndex(5)).expect("written");
        states.forget(one);
        assert!(states.get(one).is_none());
        states.lose_power(|| true);
        let found = states.found().expect("read");
        assert_eq!(
            found.values().map(|state| state.applied).collect::<Vec<_>>(),
            [LogIndex(3), LogIndex(4)]
        );
        states.keep(|replica| replica == other);
        states.sync().expect("synced");
        states.lose_power(|| true);
        assert_eq!(states.found().expect("read").len(), 1);
    }
}
