//! Turns the state that storage has restored into a running replica, in two phases: the loader
//! names the frames that it needs, and the shell reads them.
//!
//! The loader needs three kinds of frames. Frames above the producer table's index bring the table
//! and the log start to the commit index. In a log with a state machine, frames above the state
//! store's applied index go to the apply thread. Frames above the commit index stay pinned. The
//! crate starts with applied = commit, so it never needs the replayed frames. Membership changes
//! are replayed from the stored membership's index. A table is stored only when all earlier
//! memberships are durable, so the frames after the table are enough.
//!
//! After a snapshot, table and membership are as of an entry C, which may be beyond the end of this
//! log. Then all entries of the log are committed: they came from leaders that had C, and C was
//! committed before the snapshot was made.
//!
//! A state store may be ahead of its log, if the power failed during the installation of a
//! snapshot, between the state and the log's reset. Then the loader resets the log to the origin
//! that is stored with the state (`replica/state_receiving.rs`).

use crate::configuration::ChangeEntry;
use crate::error::LoadError;
use crate::log_view::LogView;
use crate::membership::Membership;
use crate::options::ReplicaOptions;
use crate::payload;
use crate::producers::ProducerTable;
use crate::replica::{Parts, Replica};
use crate::snapshot::Snapshot;
use crate::transactions::OpenTransaction;
use bytes::Bytes;
use dlog_core::batch::BatchHeader;
use dlog_core::mutants::{self, Mutant};
use dlog_core::write::{LogPoint, RestoredReplica};
use dlog_core::{Fault, Frame, FrameKind, LogId, LogIndex};
use std::ops::Range;

/// More than the frame of a transaction's marker, even with a segment's header before it.
const MARKER_BYTES_MAX: u64 = 256;

/// A replica that is being loaded.
#[derive(Debug)]
pub struct ReplicaLoader {
    restored: RestoredReplica,
    membership: Membership,
    /// The entry of the last membership change, or C if the membership came with a snapshot.
    membership_index: LogIndex,
    table: ProducerTable,
    /// The last entry that the stored table includes.
    table_index: LogIndex,
    commit: LogIndex,
    as_of: LogIndex,
    state_applied: LogIndex,
    first: LogIndex,
    next: LogIndex,
    before: Option<LogPoint>,
    view: LogView,
    commands: Vec<Frame>,
    state_place: LogPoint,
    restart: Option<Box<Snapshot>>,
}

/// The content of a log's state store at a start.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StateFound {
    /// The last applied index that is durable.
    pub applied: LogIndex,
    /// The `origin` of the last [`crate::Output::InstallState`], if there was one.
    pub origin: Option<Bytes>,
}

impl ReplicaLoader {
    /// Creates a loader for a log whose state never came with a snapshot. `state_applied` is the
    /// applied index of the log's state store; 0 if the log has none.
    ///
    /// # Errors
    /// The same as for [`ReplicaLoader::with_state`].
    pub fn new(
        restored: RestoredReplica,
        state_applied: LogIndex,
        options: &ReplicaOptions,
    ) -> Result<ReplicaLoader, LoadError> {
        ReplicaLoader::with_state(
            restored,
            StateFound { applied: state_applied, origin: None },
            options,
        )
    }

    /// Creates a loader. `state` is the content of the log's state store, or the default if the log
    /// has none.
    ///
    /// # Errors
    /// [`LoadError`] if the restored state contradicts itself. The raft crate would panic on it.
    pub fn with_state(
        mut restored: RestoredReplica,
        state: StateFound,
        options: &ReplicaOptions,
    ) -> Result<ReplicaLoader, LoadError> {
        let replica = restored.state.replica;
        let state_applied = state.applied;
        let restart = match state.origin {
            Some(origin) if restored.state.log.has_state() => {
                restart(&mut restored, state_applied, &origin)?
            }
            _ => None,
        };
        let membership = Membership::decode(&restored.state.membership)
            .map_err(|error| LoadError::Membership { replica, reason: error.to_string() })?;
        let start = restored.local_start.index;
        let (table_index, table) = producers(&restored, options)?;
        let last = restored.last.index;
        // Table, membership and state store include only committed entries. They may be ahead of
        // the journal's last commit index.
        let known = table_index.max(restored.state.membership_index).min(last);
        let commit = restored.state.commit.max(state_applied).max(known).max(start);
        // Only a snapshot can put table and membership ahead of the log, and then both have the
        // same index.
        let ahead = table_index.max(restored.state.membership_index) > last;
        let halved = ahead && table_index != restored.state.membership_index;
        let forgotten = restored.state.log.has_state() && state_applied < start;
        if halved
            || forgotten
            || last < start
            || commit > last
            || table_index < start
            || restored.state.term < restored.last.term
        {
            let first = start;
            let applied = state_applied;
            return Err(LoadError::Indexes { replica, first, last, commit, applied });
        }
        check_term_starts(&restored)?;
        let membership_index = restored.state.membership_index;
        // The state store is never ahead of a membership change that isn't durable
        // (`Replica::apply_commands`). The loader relies on that only to pass damage.
        let replayed = if restored.state.log.has_state() {
            state_applied.min(membership_index.max(start))
        } else {
            table_index
        };
        let first = replayed.min(commit).next();
        let as_of = if ahead { table_index } else { LogIndex::ZERO };
        let view = LogView::new(&restored, commit);
        let place = |at: LogPoint| (at.index == state_applied).then_some(at);
        // Otherwise the frame after the applied index gives the point.
        let state_place = place(restored.last).or(place(restored.local_start)).unwrap_or_default();
        Ok(ReplicaLoader {
            restored,
            membership,
            membership_index,
            table,
            table_index,
            commit,
            as_of,
            state_applied,
            first,
            next: first,
            before: None,
            view,
            commands: Vec::new(),
            state_place,
            restart,
        })
    }

    /// The replica's id.
    pub fn replica(&self) -> dlog_core::ReplicaId {
        self.restored.state.replica
    }

    /// The id of the replica's log.
    pub fn log(&self) -> LogId {
        self.restored.state.log
    }

    /// The frames that must be passed to [`ReplicaLoader::replay`], in order.
    pub fn wanted(&self) -> Range<LogIndex> {
        self.first..self.restored.last.index.next()
    }

    /// Replays the next frame of [`ReplicaLoader::wanted`].
    ///
    /// # Errors
    /// [`LoadError::Frame`] if it isn't the next one, or can't be applied.
    pub fn replay(&mut self, frame: Frame) -> Result<(), LoadError> {
        let replica = self.restored.state.replica;
        let expected = self.next;
        let found = frame.index;
        let wrong =
            |reason: &str| LoadError::Frame { replica, expected, found, reason: reason.to_owned() };
        if found != expected || found > self.restored.last.index {
            return Err(wrong("it is another one"));
        }
        if self
            .before
            .is_some_and(|at| at.crc != frame.previous_crc || at.next_offset != frame.base_offset)
        {
            return Err(wrong("it doesn't follow the frame before it"));
        }
        if self.view.term(found) != Some(frame.term) {
            return Err(wrong("its term is another one"));
        }
        let index = frame.index;
        let term = frame.term;
        let next_offset = frame.next_offset();
        let crc = frame.crc;
        let point = LogPoint { index, term, next_offset, crc };
        if found == self.restored.last.index && point != self.restored.last {
            return Err(wrong("it isn't the last frame that storage told of"));
        }
        if found.previous() == self.state_applied {
            let index = self.state_applied;
            let next_offset = frame.base_offset;
            let crc = frame.previous_crc;
            self.state_place = LogPoint {
                index,
                term: self.view.term(index).unwrap_or_default(),
                next_offset,
                crc,
            };
        }
        if found > self.table_index && found <= self.commit {
            self.apply(&frame).map_err(|reason| wrong(&reason))?;
        }
        match frame.kind {
            FrameKind::Records
            | FrameKind::NoOp
            | FrameKind::LogStart
            | FrameKind::ProducerExpiry => {}
            FrameKind::Compaction | FrameKind::Tier | FrameKind::Transaction | FrameKind::Bound => {
            }
            FrameKind::Configuration if found > self.changed_up_to() && found <= self.commit => {
                self.apply_change(&frame).map_err(|reason| wrong(&reason))?;
            }
            FrameKind::Configuration => drop(
                ChangeEntry::decode(&frame.payload).map_err(|error| wrong(&error.to_string()))?,
            ),
            FrameKind::Command if found > self.state_applied && found <= self.commit => {
                self.commands.push(frame.clone())
            }
            FrameKind::Command => {}
        }
        if found > self.commit {
            self.view.pin(frame);
        }
        self.before = Some(point);
        self.next = found.next();
        Ok(())
    }

    /// Goes past damage at the next frame, if the start can do without it. Returns the frame to go
    /// on with.
    ///
    /// A state store is never ahead of the durable membership, so it needs no entry that it has
    /// applied. And the only replica of a log would wait for a damaged batch for ever. Without it,
    /// the table only lacks that batch's sequence numbers, which is true: its records are lost.
    pub fn pass(&mut self, fault: &Fault) -> Option<LogIndex> {
        let is_one_batch = fault.first() == fault.last
            && fault.next_offset > fault.before.next_offset
            && fault.end - fault.position > MARKER_BYTES_MAX;
        let is_alone = self.membership.members() == [self.replica()].into();
        self.next = if self.next <= self.state_applied {
            self.state_applied.next()
        } else if is_one_batch && is_alone && fault.last <= self.commit {
            fault.last.next()
        } else {
            return None;
        };
        self.before = None;
        Some(self.next)
    }

    /// What storage has restored, after a reset to the origin of its state.
    pub fn restored(&self) -> &RestoredReplica {
        &self.restored
    }

    /// The membership as of the committed frames that were replayed so far.
    pub fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The transactions that are open as of those frames; `None` if the log has never had one.
    pub fn open_transactions(&self) -> Option<Vec<OpenTransaction>> {
        let transactions = &self.table.transactions;
        transactions.had_any().then(|| transactions.open().values().copied().collect())
    }

    /// Whether the log still lacks entries that its snapshot covers.
    pub fn is_behind_snapshot(&self) -> bool {
        self.as_of > LogIndex::ZERO
    }

    /// The membership includes all changes up to this index.
    fn changed_up_to(&self) -> LogIndex {
        if mutants::is(Mutant::ChangesBelowState) { LogIndex::ZERO } else { self.membership_index }
    }

    /// Applies a committed frame that is newer than the stored table.
    fn apply(&mut self, frame: &Frame) -> Result<(), String> {
        match frame.kind {
            FrameKind::Records if mutants::is(Mutant::ProducersNotRebuilt) => {}
            FrameKind::Records => {
                let header =
                    BatchHeader::decode(&frame.payload).map_err(|error| error.to_string())?;
                self.table.apply(&header, &frame.payload, frame.index);
                self.table.transactions.note_gap(frame);
            }
            FrameKind::LogStart => {
                let to =
                    payload::decode_log_start(&frame.payload).map_err(|error| error.to_string())?;
                self.table.move_log_start(to);
            }
            FrameKind::ProducerExpiry => {
                let expired =
                    payload::decode_expiry(&frame.payload).map_err(|error| error.to_string())?;
                self.table.expire(&expired);
            }
            FrameKind::Compaction => {
                self.table.compact(frame).map_err(|error| error.to_string())?
            }
            FrameKind::Tier => self.table.move_tier(frame).map_err(|error| error.to_string())?,
            FrameKind::Transaction => {
                self.table.transactions.apply(frame).map_err(|error| error.to_string())?
            }
            FrameKind::Bound => self.table.move_bound(frame).map_err(|error| error.to_string())?,
            FrameKind::NoOp | FrameKind::Command | FrameKind::Configuration => {}
        }
        Ok(())
    }

    /// Applies a committed membership change that is newer than the stored membership. A change
    /// that doesn't fit has no effect, as when the entry was first applied.
    fn apply_change(&mut self, frame: &Frame) -> Result<(), String> {
        let change = ChangeEntry::decode(&frame.payload).map_err(|error| error.to_string())?;
        if let Ok(after) = change.applied_to(&self.membership) {
            (self.membership, self.membership_index) = (after, frame.index);
        }
        Ok(())
    }

    /// Creates the running replica. `seed` must differ between two starts of a node. The replica's
    /// first step emits the commands that the log's state store hasn't applied.
    ///
    /// # Errors
    /// [`LoadError::Incomplete`] if frames are missing, [`LoadError::Options`] if the options
    /// contradict each other.
    pub fn finish(mut self, options: ReplicaOptions, seed: u64) -> Result<Replica, LoadError> {
        if self.next <= self.restored.last.index {
            return Err(LoadError::Incomplete {
                replica: self.restored.state.replica,
                missing: self.next,
            });
        }
        self.table.set_max(options.producers_max);
        let parts = Parts {
            restored: self.restored,
            membership: self.membership,
            membership_index: self.membership_index,
            view: self.view,
            table: self.table,
            commit: self.commit,
            as_of: self.as_of,
            state_applied: self.state_applied,
            commands: self.commands,
            state_place: self.state_place,
            restart: self.restart,
        };
        Replica::assemble(parts, options, seed)
    }
}

/// The producer table of a log and the last entry that it includes. The table of a log with a state
/// machine is empty.
fn producers(
    restored: &RestoredReplica,
    options: &ReplicaOptions,
) -> Result<(LogIndex, ProducerTable), LoadError> {
    let replica = restored.state.replica;
    let start = restored.local_start.index;
    let none = ProducerTable::new(options.producers_max);
    if restored.state.log.has_state() {
        // The membership came with a snapshot, and is ahead of the log, as a producer table can be.
        let ahead =
            Some(restored.state.membership_index).filter(|index| *index > restored.last.index);
        return Ok((ahead.unwrap_or(start), none));
    }
    match &restored.producers {
        Some((index, bytes)) => {
            let table = ProducerTable::decode(bytes, options.producers_max)
                .map_err(|error| LoadError::Producers { replica, reason: error.to_string() })?;
            Ok((*index, table))
        }
        None if start > LogIndex::ZERO => {
            let reason = format!("there is none, but the log begins behind {start}");
            Err(LoadError::Producers { replica, reason })
        }
        None => Ok((start, none)),
    }
}

/// Resets the log to the origin of its state, if the log doesn't reach that point. The state then
/// includes all committed entries of the log. Returns the snapshot that must be made durable.
fn restart(
    restored: &mut RestoredReplica,
    state_applied: LogIndex,
    origin: &Bytes,
) -> Result<Option<Box<Snapshot>>, LoadError> {
    let replica = restored.state.replica;
    let mut origin = Snapshot::from_origin(origin)
        .map_err(|error| LoadError::Origin { replica, reason: error.to_string() })?;
    let point = origin.point;
    if state_applied < point.index {
        let reason = format!("it is as of {}, the state only as of {state_applied}", point.index);
        return Err(LoadError::Origin { replica, reason });
    }
    let is_behind = restored.local_start.index < point.index;
    if !is_behind
        || LogView::new(restored, restored.local_start.index).term(point.index) == Some(point.term)
    {
        return Ok(None);
    }
    if restored.state.membership_index > origin.as_of {
        // The stored membership came with a later snapshot.
        origin.as_of = restored.state.membership_index;
        origin.membership = Membership::decode(&restored.state.membership)
            .map_err(|error| LoadError::Membership { replica, reason: error.to_string() })?;
    }
    if restored.state.term < point.term {
        (restored.state.term, restored.state.vote) = (point.term, None);
    }
    (restored.local_start, restored.last, restored.state.commit) = (point, point, point.index);
    restored.term_starts = Vec::new();
    restored.log_start = restored.log_start.max(origin.log_start);
    (restored.state.membership_index, restored.state.membership) =
        (origin.as_of, origin.membership.encode());
    tracing::info!(
        replica = replica.0,
        index = point.index.0,
        "the log continues from the snapshot that its state was installed from"
    );
    Ok(Some(Box::new(origin)))
}

fn check_term_starts(restored: &RestoredReplica) -> Result<(), LoadError> {
    let error = LoadError::TermStarts { replica: restored.state.replica };
    let start = restored.local_start;
    let last = restored.last;
    let mut before = (start.index, start.term);
    for (number, next) in restored.term_starts.iter().enumerate() {
        // A log that begins in the middle of a term may name that term again.
        let rises = next.term > before.1 || (number == 0 && next.term == before.1);
        if !rises || next.index <= before.0 || next.index > last.index {
            return Err(error);
        }
        before = (next.index, next.term);
    }
    let first = restored.term_starts.first().map(|first| first.index);
    let covers = last.index == start.index || start.term.0 > 0 || first == Some(start.index.next());
    if covers && before.1 == last.term { Ok(()) } else { Err(error) }
}
