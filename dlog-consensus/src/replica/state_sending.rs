//! Sends snapshots with a state. The leader gets the state from the apply thread and sends it to a
//! peer in parts.
//!
//! The snapshot's point is the last command of the state, not the local start. The peer continues
//! from there, so older entries may be dropped while the state is sent. One part at a time is in
//! flight to a peer. The peer's answer contains the number of bytes that have arrived, and so
//! requests the next part. A part without an answer is sent again. When all parts have arrived, the
//! leader repeats an empty part until the peer has installed the state. Peers that need a state at
//! the same time share the image.

use super::Replica;
use crate::message::PeerMessage;
use crate::output::Output;
use crate::snapshot::Snapshot;
use crate::state_image::StateImage;
use dlog_core::limits::STATE_BYTES_MAX;
use dlog_core::write::LogPoint;
use dlog_core::{Frame, LogIndex, ReplicaId};
use std::collections::{BTreeMap, VecDeque};

/// Heartbeats after which an unanswered part is sent again: longer than a round trip and the write
/// of one MiB.
const RESEND_HEARTBEATS: u64 = 4;

/// A state that the apply thread has delivered.
struct Taken {
    point: LogPoint,
    image: StateImage,
    /// The tick at which the state is dropped, unless it is being sent.
    until: u64,
}

/// A snapshot that is being sent to one peer.
struct Outgoing {
    /// The crate's message.
    message: PeerMessage,
    /// The snapshot without its state. Every part contains it.
    head: Snapshot,
    image: StateImage,
    /// The bytes that the peer has, according to its last answer.
    have: usize,
    resend_at: u64,
}

/// The states that a leader is sending, for a log with a state machine.
///
/// Invariants: `handed` rises. Its first point is that of the last command known to be applied, or
/// of an earlier one.
pub(crate) struct StateSending {
    /// The points of the commands that were passed to the apply thread.
    handed: VecDeque<LogPoint>,
    asked: bool,
    taken: Option<Taken>,
    under_way: BTreeMap<ReplicaId, Outgoing>,
}

impl StateSending {
    /// Creates the type for an apply thread that has applied the command at `applied`.
    pub(crate) fn new(applied: LogPoint) -> StateSending {
        let handed = VecDeque::from([applied]);
        StateSending { handed, asked: false, taken: None, under_way: BTreeMap::new() }
    }

    /// Notes commands that are passed to the apply thread. An installed state may already include
    /// some of them.
    pub(crate) fn hand_over(&mut self, commands: &[Frame], applied: LogIndex) {
        let place = |frame: &Frame| {
            let index = frame.index;
            let term = frame.term;
            let next_offset = frame.next_offset();
            let crc = frame.crc;
            LogPoint { index, term, next_offset, crc }
        };
        self.handed.extend(commands.iter().filter(|frame| frame.index > applied).map(place));
    }

    /// Notes that an installation has replaced the state by one as of `point`.
    pub(crate) fn replace(&mut self, point: LogPoint) {
        self.handed.retain(|known| known.index > point.index);
        self.handed.push_front(point);
    }

    /// Stops sending a state to this peer.
    pub(crate) fn end(&mut self, peer: ReplicaId) {
        self.under_way.remove(&peer);
    }
}

impl Replica {
    pub(super) fn on_applied(&mut self, index: LogIndex) {
        self.state_applied = self.state_applied.max(index);
        let handed = &mut self.states.handed;
        while handed.get(1).is_some_and(|second| second.index <= self.state_applied) {
            handed.pop_front();
        }
    }

    /// Requests a state if the crate wanted to send a snapshot and none was available.
    pub(super) fn ask_for_state(&mut self, out: &mut Vec<Output>) {
        let wanted = self.driver.storage().take_state_wanted() && self.driver.is_leader();
        if wanted && !std::mem::replace(&mut self.states.asked, true) {
            out.push(Output::TakeState);
        }
    }

    pub(super) fn on_state_taken(&mut self, index: LogIndex, image: StateImage) {
        self.states.asked = false;
        if image.len() > STATE_BYTES_MAX {
            tracing::error!(
                bytes = image.len(),
                max = STATE_BYTES_MAX,
                "the state is too large for a snapshot: delete topics or consumer groups, or nodes \
                 that were down can't catch up"
            );
            return;
        }
        let point = self.states.handed.iter().find(|point| point.index == index).copied();
        // After an installation, the log may have to catch up first. The crate requests a snapshot
        // again with the next heartbeat.
        let Some(point) = point.filter(|point| point.index <= self.driver.storage().view.applied())
        else {
            return;
        };
        if self.driver.is_leader() {
            self.states.taken = Some(Taken { point, image, until: self.answer_by() });
            self.driver.storage_mut().set_state_place(Some(point));
        }
    }

    /// Begins to send the available state to the receivers of these messages.
    pub(super) fn send_states(&mut self, messages: Vec<PeerMessage>, out: &mut Vec<Output>) {
        // The entries that were just applied may have ended leadership.
        let Some(taken) = self.states.taken.as_ref() else { return };
        if !self.driver.is_leader() {
            return;
        }
        let head = Snapshot {
            point: taken.point,
            as_of: self.driver.storage().view.applied().max(self.as_of),
            log_start: self.log_start,
            membership: self.membership.clone(),
            table: self.producers.table().clone(),
            state: None,
        };
        let image = taken.image.clone();
        for message in messages {
            let peer = message.to;
            let head = head.clone();
            let image = image.clone();
            self.count_sent();
            self.await_answer(peer, head.point.index);
            self.states
                .under_way
                .insert(peer, Outgoing { message, head, image, have: 0, resend_at: 0 });
            self.send_part(peer, out);
        }
    }

    fn send_part(&mut self, peer: ReplicaId, out: &mut Vec<Output>) {
        let resend_at = self.ticks + RESEND_HEARTBEATS * u64::from(self.options.heartbeat_ticks);
        let Some(outgoing) = self.states.under_way.get_mut(&peer) else { return };
        outgoing.resend_at = resend_at;
        let part =
            Snapshot { state: Some(outgoing.image.part(outgoing.have)), ..outgoing.head.clone() };
        let message =
            PeerMessage { snapshot: Some(Box::new(part.encode())), ..outgoing.message.clone() };
        self.driver.send(self.driver.is_leader(), vec![message], out);
    }

    /// Handles a peer's report of how many bytes it has.
    pub(super) fn on_snapshot_response(&mut self, message: &PeerMessage, out: &mut Vec<Output>) {
        let peer = message.from;
        let index = message.index;
        if !self.driver.is_leader() || message.term != self.term() {
            return;
        }
        let Some(outgoing) =
            self.states.under_way.get_mut(&peer).filter(|sent| sent.head.point.index == index)
        else {
            return;
        };
        self.peers.hear(peer);
        if message.reject {
            self.give_up_snapshot(peer);
            return;
        }
        let have = usize::try_from(message.reject_hint.0).unwrap_or(usize::MAX);
        if have > outgoing.image.len() {
            return;
        }
        let moved = std::mem::replace(&mut outgoing.have, have) != have;
        self.await_answer(peer, index);
        if moved
            && self.states.under_way.get(&peer).is_some_and(|sent| sent.have < sent.image.len())
        {
            self.send_part(peer, out);
        }
    }

    /// Repeats unanswered parts, and drops images that no peer needs.
    pub(super) fn tick_states(&mut self, out: &mut Vec<Output>) {
        let late = self.states.under_way.iter().filter(|(_, sent)| sent.resend_at <= self.ticks);
        let late: Vec<ReplicaId> = late.map(|(peer, _)| *peer).collect();
        for peer in late {
            self.send_part(peer, out);
        }
        let unused = self.states.under_way.is_empty();
        if unused && self.states.taken.as_ref().is_some_and(|taken| taken.until <= self.ticks) {
            self.let_go_of_state();
        }
        self.expire_incoming();
    }

    /// Drops all states when leadership is lost.
    pub(super) fn forget_states(&mut self) {
        self.states.under_way.clear();
        if self.states.taken.is_some() {
            self.let_go_of_state();
        }
    }

    fn let_go_of_state(&mut self) {
        self.states.taken = None;
        self.driver.storage_mut().set_state_place(None);
    }
}
