//! Creates and deletes this node's replicas as the catalogue intends, after each change of the
//! catalogue.

use crate::state::context::NodeContext;
use dlog_consensus::Membership;
use dlog_core::{NodeId, ReplicaId};
use dlog_node_runtime::base::limits::room_for_replicas;
use dlog_node_runtime::base::names::name_of_log;
use dlog_node_runtime::peer::address_book::AddressBook;
use dlog_node_runtime::shard::inbox::{NewReplica, ShardMessage};
use dlog_node_runtime::shard::outbox::Outboxes;
use dlog_node_runtime::shard::retention::limits_of;
use dlog_node_runtime::shard::{ShardHandle, shard_of};
use dlog_replication::reconcile::LocalAction;
use dlog_replication::{Catalogue, LocalReplicas};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::watch;

/// How long the files of a new replica may take to appear, and so the pause before held replicas
/// are tried again.
const CREATION_TIME: Duration = Duration::from_secs(1);

/// The replicas that wait for inodes. A replica in the journal whose files can't be created would
/// stop all checkpoints, and the next start.
#[derive(Default)]
struct Held {
    /// The start of each, and what has followed it.
    actions: BTreeMap<ReplicaId, Vec<LocalAction>>,
    /// When the last replicas were started.
    started: VecDeque<Instant>,
}

impl Held {
    /// The actions to carry out now, given for how many replicas the disk has room.
    fn release(&mut self, new: Vec<LocalAction>, room: Option<u64>) -> Vec<LocalAction> {
        self.started.retain(|at| at.elapsed() < CREATION_TIME);
        let mut released = Vec::new();
        for action in std::mem::take(&mut self.actions).into_values().flatten().chain(new) {
            match &action {
                LocalAction::Start(start)
                    if room.is_some_and(|room| self.started.len() as u64 >= room) =>
                {
                    self.actions.insert(start.replica, vec![action]);
                    continue;
                }
                LocalAction::Start(_) => self.started.push_back(Instant::now()),
                LocalAction::Delete { replica, .. } => drop(self.actions.remove(replica)),
                LocalAction::Configure { replica, .. } | LocalAction::Intend { replica, .. } => {
                    if let Some(held) = self.actions.get_mut(replica) {
                        held.push(action);
                        continue;
                    }
                }
            }
            released.push(action);
        }
        released
    }
}

pub struct Reconciler {
    pub context: Arc<NodeContext>,
    /// The local replicas, and the deleted ones that must never start again.
    pub local: LocalReplicas,
    /// The peers' addresses, updated from the catalogue.
    pub book: Arc<AddressBook>,
    /// Called with every node of the catalogue, to open streams to it.
    pub meet: Box<dyn Fn(NodeId) + Send>,
    /// The queues to other nodes. Those of removed nodes are closed.
    pub outboxes: Arc<Outboxes>,
}

impl Reconciler {
    /// Runs until the catalogue's publisher is gone.
    pub async fn run(mut self, mut catalogue: watch::Receiver<Arc<Catalogue>>) {
        let mut before = Arc::clone(&catalogue.borrow());
        let mut held = Held::default();
        loop {
            let now = Arc::clone(&catalogue.borrow_and_update());
            for node in now.nodes() {
                self.book.set_registered(node.node, &node.peer_address);
                (self.meet)(node.node);
            }
            for node in now.removed_nodes() {
                self.book.forget(node.node);
                self.outboxes.forget(node.node);
            }
            for action in held
                .release(self.local.follow(&now), room_for_replicas(&self.context.config.data_dir))
            {
                self.note(&action, &before, &now);
                self.carry_out(action);
            }
            for shard in &self.context.shards {
                shard.inbox.send(ShardMessage::SettingsAsOf(now.applied()));
            }
            before = now;
            let patience = if held.actions.is_empty() { Duration::MAX } else { CREATION_TIME };
            if let Ok(Err(_)) = tokio::time::timeout(patience, catalogue.changed()).await {
                return;
            }
        }
    }

    fn shard(&self, replica: ReplicaId) -> &ShardHandle {
        &self.context.shards[shard_of(replica, self.context.shards.len())]
    }

    /// Only the earlier catalogue knows the name of a deleted topic.
    fn note(&self, action: &LocalAction, before: &Catalogue, now: &Catalogue) {
        match action {
            LocalAction::Start(start) => {
                self.context.grouped_log.note(
                    "creating replicas of partitions on this node",
                    name_of_log(now, start.log),
                );
            }
            LocalAction::Delete { log, .. } => {
                self.context.grouped_log.note(
                    "deleting replicas of partitions on this node",
                    name_of_log(before, *log),
                );
            }
            LocalAction::Configure { .. } | LocalAction::Intend { .. } => {}
        }
    }

    fn carry_out(&self, action: LocalAction) {
        match action {
            LocalAction::Start(start) => {
                let message = ShardMessage::Start(NewReplica {
                    replica: start.replica,
                    log: start.log,
                    membership: Membership::of_creation(start.voters, start.created).encode(),
                    intent: start.intent,
                    first_term: start.first_term,
                    preferred: start.preferred,
                    segment_bytes: start.settings.segment_bytes(),
                    retention: limits_of(&start.settings),
                    has_bound: start.settings.discards_new(),
                });
                self.shard(start.replica).inbox.send(message);
            }
            LocalAction::Configure { replica, settings } => {
                self.shard(replica).inbox.send(ShardMessage::Settings {
                    replica,
                    segment_bytes: settings.segment_bytes(),
                    retention: limits_of(&settings),
                    has_bound: settings.discards_new(),
                });
            }
            LocalAction::Intend { replica, intent } => {
                self.shard(replica).inbox.send(ShardMessage::Intend { replica, intent });
            }
            LocalAction::Delete { replica, ended, .. } => {
                self.shard(replica).inbox.send(ShardMessage::Delete { replica, ended });
            }
        }
    }
}
