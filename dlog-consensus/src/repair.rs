//! `Repair`: fetches the frames that a replica's disk has lost from other replicas, one part at a
//! time.
//!
//! Any member may have them, whatever its role. The frames are rebuilt here from its entries. Each
//! frame's CRC includes the one before, and the last CRC must equal the one in the fault. So only
//! exactly the lost frames are accepted.
//!
//! A frame is lost if *every* other member answers that it doesn't have it. The loss is reported.
//! The members are asked again from time to time, since one of them may have been repaired. A
//! member that doesn't answer may still have the frame.

use crate::error::Refusal;
use crate::message::WireEntry;
use crate::ready::frame_after;
use crate::replica::guard::check_entry;
use dlog_core::{Fault, Frame, LogId, LogIndex, Offset, RepairPlace, Repaired, ReplicaId, Term};
use std::collections::{BTreeMap, BTreeSet};

/// Ticks after which a request counts as lost, and another member is asked. This is longer than a
/// read from the disk and the round trip take.
const ANSWER_TICKS: u64 = 40;
/// Ticks before members that don't have the entries are asked again, and before a write that failed
/// is tried again.
const AGAIN_TICKS: u64 = 200;

/// A request to another replica for the entries after `after`, up to and including `through`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Question {
    pub(crate) to: ReplicaId,
    pub(crate) after: LogIndex,
    pub(crate) through: LogIndex,
}

/// Frames that storage must write to the damaged place.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Part {
    pub(crate) fault: Fault,
    pub(crate) place: RepairPlace,
    pub(crate) frames: Vec<Frame>,
}

/// The next action of a repair.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Next {
    Ask(Question),
    Write(Part),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestPhase {
    /// The next request may be sent at this tick or later.
    Waits(u64),
    Asked {
        peer: ReplicaId,
        until: u64,
    },
    /// Storage writes frames from this peer; `None` if the repair needs no frames.
    Writes(Option<ReplicaId>),
}

/// A fault and the state of its repair.
#[derive(Clone, Debug)]
struct UnderWay {
    fault: Fault,
    place: RepairPlace,
    state: RequestPhase,
    /// Members that don't have the next entry.
    no: BTreeSet<ReplicaId>,
    lost: bool,
    /// A counter that selects the next member to ask, so that members are asked in turn.
    turn: usize,
}

/// A damaged range of the log, for status reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultStatus {
    /// The first frame that can't be read.
    pub first: LogIndex,
    /// The last one.
    pub last: LogIndex,
    /// The offset of their first record, and the one after their last.
    pub offsets: (Offset, Offset),
    /// The CRC of the last frame. It tells whether another replica has the same entry at that
    /// index, or a different one because this one was never committed.
    pub crc: u32,
    /// No other replica has these frames.
    pub lost: bool,
}

/// The faults of one replica.
///
/// Invariant: faults don't overlap; at most one is asked for or written at a time.
#[derive(Debug, Default)]
pub(crate) struct Repair {
    /// The faults, by segment and position.
    faults: BTreeMap<(LogIndex, u64, u64), UnderWay>,
    ticks: u64,
    repaired: u64,
}

impl Repair {
    /// Adds new faults. Known ones are ignored.
    pub(crate) fn add(&mut self, found: &[Fault]) {
        for fault in found {
            let overlaps = |known: &UnderWay| {
                let same_file = (known.fault.segment, known.fault.generation)
                    == (fault.segment, fault.generation);
                same_file && known.fault.position < fault.end && fault.position < known.fault.end
            };
            if !self.faults.values().any(overlaps) {
                let key = (fault.segment, fault.generation, fault.position);
                let state = RequestPhase::Waits(0);
                let no = BTreeSet::new();
                let turn = self.faults.len();
                self.faults.insert(
                    key,
                    UnderWay { fault: *fault, place: fault.start(), state, no, lost: false, turn },
                );
            }
        }
    }

    /// Removes faults that are completely below the log start or the floor. Readers don't need
    /// those frames, and other replicas may have dropped them.
    pub(crate) fn forget_below(&mut self, log_start: Offset, floor: LogIndex) {
        let is_below = |fault: &Fault| {
            (fault.before.next_offset < log_start && fault.next_offset <= log_start)
                || fault.last <= floor
        };
        self.faults
            .retain(|_, one| !is_below(&one.fault) || matches!(one.state, RequestPhase::Writes(_)));
    }

    /// Whether anything is damaged.
    pub(crate) fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// Whether there is damage that other replicas may be able to repair.
    pub(crate) fn is_repairing(&self) -> bool {
        self.faults.values().any(|one| !one.lost)
    }

    /// The status of each fault, in order.
    pub(crate) fn statuses(&self) -> Vec<FaultStatus> {
        let status = |one: &UnderWay| FaultStatus {
            first: one.place.point.index.next(),
            last: one.fault.last,
            offsets: (one.place.point.next_offset, one.fault.next_offset),
            crc: one.fault.crc,
            lost: one.lost,
        };
        self.faults.values().map(status).collect()
    }

    /// How many faults were repaired.
    pub(crate) fn repaired(&self) -> u64 {
        self.repaired
    }

    pub(crate) fn tick(&mut self) {
        self.ticks += 1;
        let ticks = self.ticks;
        for one in self.faults.values_mut() {
            if matches!(one.state, RequestPhase::Asked { until, .. } if until <= ticks) {
                one.state = RequestPhase::Waits(ticks);
            }
        }
    }

    /// Returns the next action. `members` are the log's replicas, with or without this one.
    pub(crate) fn next(
        &mut self,
        own: ReplicaId,
        members: impl FnOnce() -> BTreeSet<ReplicaId>,
    ) -> Option<Next> {
        let mut due = Vec::new();
        for (key, one) in &self.faults {
            // Only one fault is repaired at a time.
            let RequestPhase::Waits(from) = one.state else { return None };
            if from <= self.ticks {
                due.push((from, *key));
            }
        }
        // Lost frames are requested rarely, so most calls end here.
        if due.is_empty() {
            return None;
        }
        let members = members();
        // The fault that has waited longest comes first. So a fault that only an unreachable member
        // could repair doesn't block the others.
        due.sort_unstable();
        for (_, key) in due {
            let one = self.faults.get_mut(&key).expect("just seen");
            if one.fault.before.index == one.fault.last {
                one.state = RequestPhase::Writes(None);
                let part = Part { fault: one.fault, place: one.place, frames: Vec::new() };
                return Some(Next::Write(part));
            }
            let others = members.iter().copied().filter(|member| *member != own);
            let asked: Vec<ReplicaId> = others.filter(|member| !one.no.contains(member)).collect();
            if asked.is_empty() {
                one.lost = true;
                one.no.clear();
                one.state = RequestPhase::Waits(self.ticks + AGAIN_TICKS);
                continue;
            }
            one.turn += 1;
            let peer = asked[one.turn % asked.len()];
            one.state = RequestPhase::Asked { peer, until: self.ticks + ANSWER_TICKS };
            return Some(Next::Ask(Question {
                to: peer,
                after: one.place.point.index,
                through: one.fault.last,
            }));
        }
        None
    }

    /// Handles the answer to a request for the entries after `after`. `entries` is `None` if that
    /// replica doesn't have them.
    ///
    /// # Errors
    /// [`Refusal`] if there was no such request, or the entries don't fit into the log.
    pub(crate) fn answered(
        &mut self,
        log: LogId,
        from: ReplicaId,
        after: LogIndex,
        entries: Option<Vec<WireEntry>>,
    ) -> Result<Option<Part>, Refusal> {
        let asked = |one: &&mut UnderWay| {
            matches!(one.state, RequestPhase::Asked { peer, .. } if peer == from)
                && one.place.point.index == after
        };
        let one = self.faults.values_mut().find(asked).ok_or(Refusal::Unasked)?;
        let Some(entries) = entries.filter(|entries| !entries.is_empty()) else {
            one.no.insert(from);
            one.state = RequestPhase::Waits(0);
            return Ok(None);
        };
        match frames_of(log, one, entries) {
            Ok(frames) => {
                one.state = RequestPhase::Writes(Some(from));
                Ok(Some(Part { fault: one.fault, place: one.place, frames }))
            }
            Err(refusal) => {
                one.no.insert(from);
                one.state = RequestPhase::Waits(0);
                Err(refusal)
            }
        }
    }

    /// Handles the result of a write. After an error, for instance a full disk, the frames are
    /// requested again later.
    pub(crate) fn wrote(&mut self, fault: &Fault, result: Result<Repaired, String>) {
        let key = (fault.segment, fault.generation, fault.position);
        let again = self.ticks + AGAIN_TICKS;
        let Some(one) = self.faults.get_mut(&key) else { return };
        let RequestPhase::Writes(from) = one.state else { return };
        one.state = RequestPhase::Waits(0);
        match result {
            Ok(Repaired::Part(place)) => {
                one.place = place;
                one.no.clear();
                one.lost = false;
            }
            Ok(Repaired::Intact) => {
                self.repaired += 1;
                self.faults.remove(&key);
            }
            Ok(Repaired::Gone) => drop(self.faults.remove(&key)),
            Ok(Repaired::Other) => {
                one.place = one.fault.start();
                match from {
                    Some(from) => drop(one.no.insert(from)),
                    None => one.state = RequestPhase::Waits(again),
                }
            }
            Err(_) => one.state = RequestPhase::Waits(again),
        }
    }
}

/// Returns another replica's entries if all have the terms that this log has at their indexes.
/// `term` looks up a term. Entries with the same index and term are equal on all replicas. An entry
/// with another term replaced this log's entry, which was never committed. Not even a part of such
/// entries may be written: a restart during the repair would find an inconsistent log.
pub(crate) fn of_our_terms(
    entries: Option<Vec<WireEntry>>,
    term: impl Fn(LogIndex) -> Option<Term>,
) -> Option<Vec<WireEntry>> {
    let is_ours = |entry: &WireEntry| term(entry.index).is_none_or(|ours| ours == entry.term);
    entries.filter(|entries| entries.iter().all(is_ours))
}

/// Builds the frames of entries that follow a fault's place. Entries after the fault are left out.
fn frames_of(log: LogId, one: &UnderWay, entries: Vec<WireEntry>) -> Result<Vec<Frame>, Refusal> {
    let mut at = one.place.point;
    let mut frames = Vec::with_capacity(entries.len());
    for entry in entries.into_iter().take_while(|entry| entry.index <= one.fault.last) {
        if entry.index != at.index.next() {
            return Err(Refusal::Sequence(entry.index));
        }
        check_entry(log, &entry, at.next_offset)?;
        let frame = frame_after(log, at, entry.into_raft());
        at = frame.point();
        frames.push(frame);
    }
    Ok(frames)
}

#[cfg(test)]
#[path = "repair_tests.rs"]
mod tests;
