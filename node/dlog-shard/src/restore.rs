//! [`restore`]: makes a running replica of the data that storage has restored. If the disk has lost
//! data, the replica waits for its peers instead.

use dlog_consensus::{
    DamagedReplica, LoadError, Membership, Replica, ReplicaLoader, ReplicaOptions, StateFound,
};
use dlog_core::write::RestoredReplica;
use dlog_core::{Fault, Frame, LogIndex, ReplicaId};
use dlog_storage::{Disk, LogReader, StorageError};
use std::collections::BTreeMap;

/// The result of loading a replica.
#[derive(Debug)]
pub enum Loaded {
    /// The replica runs.
    Running(Box<Replica>),
    /// The replica waits for data from its peers.
    Waits(Box<DamagedReplica>),
}

/// Why a replica can't be loaded.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    /// Its frames can't be read.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// The restored frames and tables don't fit together.
    #[error(transparent)]
    Load(#[from] LoadError),
    /// The replica has no segments to read.
    #[error("the frames from {0} on are missing")]
    Missing(LogIndex),
}

/// The content of the state stores at a start, by replica. Replicas without a state machine have
/// none.
pub type StatesFound = BTreeMap<ReplicaId, StateFound>;

/// How replicas are loaded.
pub struct RestoreOptions<'a> {
    pub states: &'a StatesFound,
    /// How the replica runs.
    pub replica: ReplicaOptions,
    /// Bytes of frames read at once while producers are replayed.
    pub read_bytes: usize,
}

/// Loads a replica. If its segments are damaged, it waits for frames from its peers, and `damaged`
/// is called with the reason.
///
/// # Errors
/// [`RestoreError`] for a damage that peers can't repair.
pub fn restore<D: Disk>(
    reader: Option<&LogReader<D>>,
    restored: RestoredReplica,
    options: &RestoreOptions<'_>,
    seed: u64,
    damaged: impl FnOnce(&StorageError, &[Fault]),
) -> Result<Loaded, RestoreError> {
    let error = match load(reader, restored.clone(), options, seed) {
        Err(RestoreError::Storage(error)) => error,
        done => return done.map(|replica| Loaded::Running(Box::new(replica))),
    };
    let Some(reader) = reader else { return Err(error.into()) };
    let faults = reader.faults_of(&error)?;
    if faults.is_empty() {
        return Err(error.into());
    }
    if let Some(replica) = load_alone(reader, restored.clone(), options, seed) {
        return Ok(Loaded::Running(Box::new(replica)));
    }
    damaged(&error, &faults);
    Ok(Loaded::Waits(Box::new(DamagedReplica::new(restored, &faults)?)))
}

fn loader_of(
    restored: RestoredReplica,
    options: &RestoreOptions<'_>,
) -> Result<ReplicaLoader, LoadError> {
    let state = options.states.get(&restored.state.replica).cloned().unwrap_or_default();
    ReplicaLoader::with_state(restored, state, &options.replica)
}

fn load<D: Disk>(
    reader: Option<&LogReader<D>>,
    restored: RestoredReplica,
    options: &RestoreOptions<'_>,
    seed: u64,
) -> Result<Replica, RestoreError> {
    let mut loader = loader_of(restored, options)?;
    replay(reader, &mut loader, options.read_bytes, |_, _| {})?;
    Ok(loader.finish(options.replica.clone(), seed)?)
}

/// Loads a log's only member with all its entries as committed, which they are once they are
/// durable. So it can pass damage after the last commit index that was stored.
fn load_alone<D: Disk>(
    reader: &LogReader<D>,
    mut restored: RestoredReplica,
    options: &RestoreOptions<'_>,
    seed: u64,
) -> Option<Replica> {
    let own = restored.state.replica;
    let is_alone = |membership: &Membership| membership.members() == [own].into();
    restored.state.commit = restored.last.index;
    let mut loader =
        loader_of(restored, options).ok().filter(|loader| is_alone(loader.membership()))?;
    let mut stays_alone = true;
    replay(Some(reader), &mut loader, options.read_bytes, |_, loader| {
        stays_alone &= is_alone(loader.membership())
    })
    .ok()?;
    let replica = loader.finish(options.replica.clone(), seed).ok()?;
    stays_alone.then_some(replica)
}

/// Gives a loader the frames that it needs, and shows each to `replayed` afterwards.
///
/// # Errors
/// [`RestoreError`], also for damage that the loader can't pass.
pub fn replay<D: Disk>(
    reader: Option<&LogReader<D>>,
    loader: &mut ReplicaLoader,
    read_bytes: usize,
    mut replayed: impl FnMut(&Frame, &ReplicaLoader),
) -> Result<(), RestoreError> {
    let wanted = loader.wanted();
    let mut faults = Vec::<Fault>::new();
    let mut next = wanted.start;
    while next < wanted.end {
        let reader = reader.ok_or(RestoreError::Missing(next))?;
        let ahead = faults.iter().find(|fault| fault.last >= next);
        if let Some(after) =
            ahead.filter(|fault| fault.first() <= next).and_then(|fault| loader.pass(fault))
        {
            next = after;
            continue;
        }
        let to = ahead.map(Fault::first).filter(|first| *first > next).unwrap_or(wanted.end);
        let frames = match reader.read_frames(next, to.min(wanted.end), read_bytes) {
            Ok(frames) => frames,
            Err(error) => {
                let found = reader.faults_of(&error)?;
                if found.is_empty() || found == faults {
                    return Err(error.into());
                }
                faults = found;
                continue;
            }
        };
        next = frames.last().ok_or(RestoreError::Missing(next))?.index.next();
        for frame in frames {
            loader.replay(frame.clone())?;
            replayed(&frame, loader);
        }
    }
    Ok(())
}
