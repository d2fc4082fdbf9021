//! What the apply thread does to the state store of a coordinator's log: it applies committed
//! entries, and takes and installs the state for snapshots. The caller reports the results to the
//! replicator and the committer.

use bytes::Bytes;
use dlog_consensus::StateImage;
use dlog_core::{Frame, FrameKind, LogIndex};
use dlog_storage::state_store::StateChange;
use dlog_storage::{StateStore, StorageError};
use std::fmt::Display;

/// Writes the changes of the frames that the store lacks, in one atomic batch. `decode` returns
/// the changes of a command. Returns whether any frame was new.
///
/// # Errors
/// [`StorageError::NeedsOperator`] if a command can't be decoded, and those of
/// [`StateStore::write`]. Nothing has changed then.
pub fn apply<E: Display>(
    store: &impl StateStore,
    frames: &[Frame],
    decode: impl Fn(&[u8]) -> Result<Vec<StateChange>, E>,
) -> Result<bool, StorageError> {
    let before = store.applied();
    let Some(last) = frames.last().filter(|last| last.index > before) else { return Ok(false) };
    let mut changes = Vec::new();
    for frame in
        frames.iter().filter(|frame| frame.index > before && frame.kind == FrameKind::Command)
    {
        // Every replica refuses such an entry. It shows that a newer version wrote it before the
        // upgrade was finished.
        changes.extend(decode(&frame.payload).map_err(|error| StorageError::NeedsOperator {
            path: format!("entry {} of a coordinator's log", frame.index),
            detail: error.to_string(),
        })?);
    }
    store.write(changes, last.index)?;
    Ok(true)
}

/// The whole state, and the last entry that is applied to it.
///
/// # Errors
/// [`StorageError`] if the store can't be read.
pub fn take(store: &impl StateStore) -> Result<(LogIndex, StateImage), StorageError> {
    Ok((store.applied(), StateImage::of_visited(|visitor| store.visit(b"", visitor))?))
}

/// The result of [`install`].
#[derive(Debug, PartialEq, Eq)]
pub struct Installed {
    /// An error if the snapshot's state can't be decoded. The store then keeps its own.
    pub result: Result<(), String>,
    /// The applied index that is durable now.
    pub synced: LogIndex,
}

/// Replaces the state by that of a snapshot as of `index`, unless the store has come as far. The
/// store is synced in any case, because the replica drops its log up to `index` next.
///
/// # Errors
/// Those of [`StateStore::replace`] and [`StateStore::sync`].
pub fn install(
    store: &impl StateStore,
    index: LogIndex,
    image: &StateImage,
    origin: Bytes,
) -> Result<Installed, StorageError> {
    let mut result = Ok(());
    if index > store.applied() {
        match image.entries() {
            Ok(entries) => {
                let entries =
                    entries.into_iter().map(|(key, value)| (key.into(), value.into())).collect();
                store.replace(entries, index, origin)?;
            }
            Err(error) => result = Err(error.to_string()),
        }
    }
    Ok(Installed { result, synced: store.sync()? })
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{LogId, Offset, Term};
    use dlog_storage::state_store::memory::MemoryStateStore;

    fn frame(kind: FrameKind, index: u64, payload: &'static [u8]) -> Frame {
        Frame::new(
            LogId::FIRST_STATE,
            kind,
            Term(1),
            LogIndex(index),
            Offset::ZERO,
            0,
            0,
            Bytes::from_static(payload),
        )
    }

    /// A command is a key and its value, one byte each.
    fn decode(payload: &[u8]) -> Result<Vec<StateChange>, &'static str> {
        let [key, value] = payload else { return Err("not a command") };
        Ok(vec![(vec![*key], Some(vec![*value]))])
    }

    #[test]
    fn only_new_commands_are_applied_and_all_or_none_of_them() {
        let store = MemoryStateStore::default();
        let first = [frame(FrameKind::NoOp, 1, b""), frame(FrameKind::Command, 2, b"a1")];
        assert!(apply(&store, &first, decode).expect("applied"));
        assert!(!apply(&store, &first, decode).expect("known already"));
        let next = [(2, b"a9"), (3, b"b1")]
            .map(|(index, payload)| frame(FrameKind::Command, index, payload));
        assert!(apply(&store, &next, decode).expect("applied"));
        let bad = [frame(FrameKind::Command, 4, b"c1"), frame(FrameKind::Command, 5, b"?")];
        assert!(matches!(apply(&store, &bad, decode), Err(StorageError::NeedsOperator { .. })));
        let expected =
            [("a", "1"), ("b", "1")].map(|(key, value)| (Bytes::from(key), Bytes::from(value)));
        assert_eq!(
            (store.applied(), store.scan(b"").expect("read")),
            (LogIndex(3), expected.to_vec())
        );
    }

    #[test]
    fn a_snapshot_replaces_only_an_older_state_and_syncs_either() {
        let [sender, behind, ahead] =
            [(5, b"a1"), (2, b"b1"), (7, b"c1")].map(|(index, payload)| {
                let store = MemoryStateStore::default();
                apply(&store, &[frame(FrameKind::Command, index, payload)], decode)
                    .expect("applied");
                store
            });
        let (index, image) = take(&sender).expect("read");
        for (store, synced, key) in [(behind, 5, "a"), (ahead, 7, "c")] {
            let installed = install(&store, index, &image, Bytes::new()).expect("installed");
            assert_eq!(installed, Installed { result: Ok(()), synced: LogIndex(synced) });
            assert_eq!(store.scan(b"").expect("read"), [(Bytes::from(key), Bytes::from("1"))]);
        }
    }
}
