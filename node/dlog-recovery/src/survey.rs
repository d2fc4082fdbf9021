//! Reads what a stopped node has. It reads the ends of the logs, as a start does, and no old
//! records.

use crate::report::{ReplicaReport, Report, Transaction};
use crate::state::{StoredState, StoredStates};
use dlog_consensus::{ReplicaLoader, ReplicaOptions};
use dlog_core::limits::MIB;
use dlog_core::transaction::{Entry, Marker};
use dlog_core::write::RestoredReplica;
use dlog_core::{BatchHeader, Frame, FrameKind, Identity, LogId, LogIndex, ShardId};
use dlog_replication::Catalogue;
use dlog_replication::bootstrap::group_zero_replica;
use dlog_storage::directory::boots;
use dlog_storage::recovery::{aside, is_shard_empty};
use dlog_storage::space::space_keeper::open_store;
use dlog_storage::{
    Disk, LogReader, Overlay, ShardIdentity, ShardStore, StorageError, StoreOptions,
};

/// How many frames before a log's end are searched for markers. Another partition may have received
/// the batches of the same transaction, and not its marker.
const MARKER_FRAMES: u64 = 256;

/// Syncs all that a survey finds, so that its report stays true if the power fails.
///
/// # Errors
/// If a shard can't be opened.
pub fn make_durable<D: Disk>(
    disk: &D,
    identity: &Identity,
    options: StoreOptions,
) -> Result<(), StorageError> {
    for shard in (0..identity.shards).map(ShardId) {
        if !is_shard_empty(disk, shard)? {
            open_store(disk, ShardIdentity { cluster: identity.cluster, shard }, options)?
                .0
                .close(Vec::new())?;
        }
    }
    Ok(())
}

/// The report of a directory, without the operator's choices. `states` is `None` if the state store
/// can't be read. A state is then built anew if its log still begins at the first entry.
///
/// # Errors
/// If a shard can't be opened.
pub fn survey<D: Disk>(
    disk: &D,
    identity: &Identity,
    options: StoreOptions,
    states: Option<StoredStates>,
) -> Result<Report, StorageError> {
    let peers = boots::load(disk, "")?.into_iter().map(|(node, known)| {
        (
            node.0,
            (
                known.boot.number,
                known.synced.iter().map(|(shard, group)| (shard.0, group.0)).collect(),
            ),
        )
    });
    let mut report = Report {
        name: identity.name.clone(),
        node: identity.node.0,
        cluster: identity.cluster.0,
        boot: (identity.boot.number, identity.boot.random),
        peers: peers.collect(),
        is_damaged: states.is_none(),
        ..Report::default()
    };
    let mut states = states.unwrap_or_default();
    for shard in (0..identity.shards).map(ShardId) {
        // Opening an empty shard would create its files, and the node could then start and give its
        // offsets again.
        if is_shard_empty(disk, shard)? {
            report.is_damaged = true;
            continue;
        }
        let overlay = Overlay::new(disk);
        let shard = ShardIdentity { cluster: identity.cluster, shard };
        let (store, replicas) = open_store(&overlay, shard, options)?;
        report.groups.insert(shard.shard.0, store.last_group().0);
        for restored in replicas {
            let state = states.remove(&restored.state.replica).unwrap_or_default();
            report.replicas.push(of_replica(&store, restored, state));
        }
        store.close(Vec::new())?;
        report.replicas.extend(of_aside(&overlay, shard, options)?);
    }
    // In an intact directory, these belong to replicas that were deleted.
    if report.is_damaged {
        for (replica, StoredState { found, entries }) in states.into_iter() {
            report.replicas.push(ReplicaReport {
                replica: replica.0,
                log: (replica == group_zero_replica(identity.node)).then_some(LogId::GROUP_ZERO.0),
                damage: Some("its log is lost".to_owned()),
                commit: found.applied.0,
                last: found.applied.0,
                state: Some(entries),
                ..ReplicaReport::default()
            });
        }
    }
    Ok(report)
}

fn of_replica<D: Disk>(
    store: &ShardStore<D>,
    restored: RestoredReplica,
    state: StoredState,
) -> ReplicaReport {
    let mut found = of_storage(&restored);
    let reader = store.reader(restored.state.replica).expect("a start opens every log");
    found.damage = read(&reader, restored, state, &mut found).err();
    found
}

/// The usable replicas that earlier recoveries have left out.
fn of_aside<D: Disk>(
    overlay: &Overlay<D>,
    shard: ShardIdentity,
    options: StoreOptions,
) -> Result<Vec<ReplicaReport>, StorageError> {
    let back = aside::bring_back(overlay, shard, |_| true)?;
    if back.is_empty() {
        return Ok(Vec::new());
    }
    let (store, replicas) = open_store(overlay, shard, options)?;
    let found = replicas.into_iter().filter(|it| back.contains(&it.state.replica));
    let found = found.map(|it| ReplicaReport {
        is_aside: true,
        ..of_replica(&store, it, StoredState::default())
    });
    Ok(found.filter(|it| it.damage.is_none()).collect())
}

fn of_storage(restored: &RestoredReplica) -> ReplicaReport {
    let RestoredReplica { state, local_start, last, term_starts, .. } = restored;
    let terms = term_starts.iter().map(|start| (start.index.0, start.term.0));
    ReplicaReport {
        replica: state.replica.0,
        log: Some(state.log.0),
        term: state.term.0,
        commit: state.commit.max(local_start.index).0,
        last: last.index.0,
        end: last.next_offset.0,
        crc: last.crc,
        terms: terms.chain([(local_start.index.0, local_start.term.0)]).collect(),
        ..ReplicaReport::default()
    }
}

/// Replays a log as if all its entries were committed. Fails with the reason why it can't be used.
fn read<D: Disk>(
    reader: &LogReader<D>,
    mut restored: RestoredReplica,
    state: StoredState,
    found: &mut ReplicaReport,
) -> Result<(), String> {
    let log = restored.state.log;
    let commit = found.commit.max(state.found.applied.0);
    restored.state.commit = restored.last.index;
    let mut loader =
        ReplicaLoader::with_state(restored, state.found.clone(), &ReplicaOptions::default())
            .map_err(text)?;
    *found = ReplicaReport {
        commit,
        memberships: vec![loader.membership().encode().into()],
        ..of_storage(loader.restored())
    };
    if log.has_state() {
        advance_state(reader, state, found)?;
    } else if loader.is_behind_snapshot() {
        return Err("it was still catching up with a snapshot".to_owned());
    }
    if let Some(open) = loader.open_transactions() {
        let from = LogIndex(found.last.saturating_sub(MARKER_FRAMES))
            .max(reader.local_start().index)
            .next();
        frames(reader, from, loader.wanted().start)
            .for_each(|frame| note_transaction(&frame, found));
        // Damage may have hidden a marker, so only the table says what is open.
        found.transactions.retain(|_, transaction| transaction.marker.is_some());
        for open in open {
            found.transactions.insert(
                (open.producer.id.0, open.number),
                Transaction { epoch: open.producer.epoch, marker: None },
            );
        }
    }
    let note = |frame: &Frame, loader: &ReplicaLoader| {
        note_transaction(frame, found);
        if frame.kind == FrameKind::Configuration {
            found.memberships.retain(|_| frame.index.0 > commit);
            found.memberships.push(loader.membership().encode().into());
        }
    };
    dlog_shard::restore::replay(Some(reader), &mut loader, MIB, note).map_err(text)
}

/// Applies the commands that a state lacks, as far as they can be read. Fails if the log has any
/// damage, since a new replica could never get it.
fn advance_state<D: Disk>(
    reader: &LogReader<D>,
    state: StoredState,
    found: &mut ReplicaReport,
) -> Result<(), String> {
    let applied = state.found.applied;
    let mut entries = state.entries;
    let lacking = Vec::from_iter(frames(reader, applied.next(), LogIndex(found.last).next()));
    if reader.identity().log == LogId::GROUP_ZERO {
        let mut catalogue = Catalogue::load(applied, &entries.0).map_err(text)?;
        entries.change(
            catalogue
                .apply_frames(applied, &lacking)
                .map(|(_, changes)| changes)
                .unwrap_or_default(),
        );
    } else {
        for command in lacking.iter().filter(|frame| frame.kind == FrameKind::Command) {
            entries.change(dlog_groups::changes::decode(&command.payload).map_err(text)?);
        }
    }
    let last = lacking.last().map_or(applied, |frame| frame.index).0;
    if last >= found.commit {
        (found.last, found.state) = (last, Some(entries));
    }
    let is_intact =
        |name| reader.faults_in(name, &mut |_| true).is_ok_and(|faults| faults.is_empty());
    if reader.segment_names().into_iter().all(is_intact) && found.state.is_some() {
        Ok(())
    } else {
        Err("a segment is damaged".to_owned())
    }
}

/// The frames of a range, up to the first that can't be read.
fn frames<D: Disk>(
    reader: &LogReader<D>,
    mut next: LogIndex,
    end: LogIndex,
) -> impl Iterator<Item = Frame> {
    let read = move || {
        let frames = reader.read_frames(next, end, MIB).ok()?;
        next = frames.last()?.index.next();
        Some(frames)
    };
    std::iter::from_fn(read).flatten()
}

fn note_transaction(frame: &Frame, found: &mut ReplicaReport) {
    if frame.kind == FrameKind::Transaction
        && let Ok(Entry::Begin { producer, number }) = Entry::decode(&frame.payload)
    {
        found
            .transactions
            .insert((producer.id.0, number), Transaction { epoch: producer.epoch, marker: None });
    } else if frame.kind == FrameKind::Records
        && let Ok(header) = BatchHeader::decode(&frame.payload)
        && header.is_control()
        && let Some((_, last)) = found
            .transactions
            .range_mut((header.producer_id, 0)..=(header.producer_id, u64::MAX))
            .next_back()
    {
        last.marker.get_or_insert((frame.index.0, Marker::batch_commits(&frame.payload)));
    }
}

fn text(error: impl ToString) -> String {
    error.to_string()
}
