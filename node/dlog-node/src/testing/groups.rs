//! Plays group 0 and one coordinator's log for a [`PlayedNode`], whose catalogue can be behind.

use crate::state::coordinator_states::StatesMachine;
use crate::state::coordinator_states::log_of;
use crate::testing::{PlayedNode, apply, leading};
use bytes::Bytes;
use dlog_consensus::Reply;
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::{Frame, FrameKind, LogId, LogIndex, NodeId, Offset, ReplicaId, Term};
use dlog_node_runtime::shard::apply::StateMachine;
use dlog_node_runtime::shard::inbox::{Inbox, ShardMessage};
use dlog_node_runtime::shard::replicas::{ReplicaHandle, ReplicaProgress};
use dlog_replication::Catalogue;
use dlog_replication::command::{CommandBody, CreateCoordinators};
use std::ops::Deref;
use std::sync::{Arc, Mutex};
use tokio::sync::watch;

/// A node that coordinates a group. It learns of changes of the catalogue only if it asks group 0.
pub struct Coordinating<N> {
    pub node: N,
    /// The catalogue as group 0 has it; `None` if group 0 fails.
    newest: Arc<Mutex<Option<Catalogue>>>,
    first: Arc<Catalogue>,
    progress: watch::Sender<ReplicaProgress>,
}

/// Lets the node lead a log whose commands go to `commit`. A read index gets the result of `read`.
fn lead(
    node: &PlayedNode,
    (log, replica): (LogId, ReplicaId),
    mut commit: impl FnMut(Bytes) -> Result<LogIndex, ErrorDetail> + Send + 'static,
    read: impl Fn() -> Result<(), ErrorDetail> + Send + 'static,
) -> watch::Sender<ReplicaProgress> {
    let (inbox, mut queue) = Inbox::new();
    let (progress, seen) = watch::channel(leading(replica));
    node.context.replicas.insert(Arc::new(ReplicaHandle::new(log, replica, inbox, seen, None)));
    tokio::spawn(async move {
        while let Some(message) = queue.recv().await {
            match message {
                ShardMessage::Command { command, reply, .. } => {
                    let _ = reply.send(commit(command).map(|index| Reply::Command { index }));
                }
                ShardMessage::ReadIndex { reply, .. } => {
                    let end =
                        Reply::ReadIndex { high_watermark: Offset::ZERO, index: LogIndex::ZERO };
                    let _ = reply.send(read().map(|()| end));
                }
                _ => {}
            }
        }
    });
    progress
}

impl<N: Deref<Target = PlayedNode>> Coordinating<N> {
    pub fn start(node: N, group: &str) -> Coordinating<N> {
        let create = CommandBody::CreateCoordinators(CreateCoordinators {});
        node.catalogue.send_modify(|known| apply(Arc::make_mut(known), create));
        let first = node.context.catalogue();
        let newest = Arc::new(Mutex::new(Some(Catalogue::clone(&first))));
        let shared = Arc::clone(&newest);
        let known = node.catalogue.clone();
        // Each command and each read brings the node's catalogue up to date.
        let update = move |command: Option<Bytes>| {
            let mut newest = shared.lock().expect("no holder panics");
            let failed =
                || ErrorDetail::rejected(ErrorCode::Internal, Stage::Service, "group 0 fails");
            let newest = newest.as_mut().ok_or_else(failed)?;
            if let Some(command) = command {
                newest.apply(newest.applied().next(), &command);
            }
            known.send_replace(Arc::new(newest.clone()));
            Ok(())
        };
        let read = update.clone();
        let group_zero = (LogId::GROUP_ZERO, ReplicaId::new(NodeId(1), 1000));
        lead(
            &node,
            group_zero,
            move |command| update(Some(command)).map(|()| LogIndex::ZERO),
            move || read(None),
        );
        let log = log_of(dlog_groups::coordinator_of(group));
        let replica = ReplicaId::new(NodeId(1), 1001);
        let states = node.context.coordinator_states.clone();
        let mut machine =
            StatesMachine { states, inboxes: vec![Inbox::new().0], disks: Vec::new() };
        let mut index = LogIndex::ZERO;
        let commit = move |command| {
            index = index.next();
            let frame =
                Frame::new(log, FrameKind::Command, Term(1), index, Offset::ZERO, 0, 0, command);
            machine.apply(replica, &[frame]).expect("there is space");
            Ok(index)
        };
        let progress = lead(&node, (log, replica), commit, || Ok(()));
        Coordinating { node, newest, first, progress }
    }

    /// Changes the catalogue through another node.
    pub fn change(&self, body: CommandBody) {
        apply(self.newest.lock().expect("no holder panics").as_mut().expect("group 0 works"), body);
    }

    /// The node gets all changes.
    pub fn learn(&self) {
        let newest = self.newest.lock().expect("no holder panics").clone();
        self.node.catalogue.send_replace(Arc::new(newest.expect("group 0 works")));
    }

    /// The node becomes the next coordinator: it has all positions, and missed all changes.
    pub fn fail_over(&self) {
        self.node.catalogue.send_replace(Arc::clone(&self.first));
        self.progress.send_modify(|now| now.term.0 += 1);
    }

    pub fn lose_group_zero(&self) {
        self.newest.lock().expect("no holder panics").take();
    }
}
