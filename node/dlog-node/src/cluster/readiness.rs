//! [`Readiness`]: whether a node accepts writes, and if not, what it waits for. There is one answer
//! for `/readyz`, for gRPC health and for the metrics, from the moment that its ports are bound
//! until they are closed.

use crate::state::context::NodeContext;
use dlog_core::LogId;
use dlog_node_runtime::base::fatal::note;
use dlog_node_runtime::shard::outbox::Outboxes;
use std::sync::{Arc, Mutex, OnceLock};
use std::time::{Duration, Instant};

/// How often a starting node prints what it waits for.
const REPORT_INTERVAL: Duration = Duration::from_secs(5);

/// A node whose shards run.
pub(crate) struct Running {
    pub context: Arc<NodeContext>,
    /// The outgoing queues to other nodes.
    pub outboxes: Arc<Outboxes>,
}

/// The readiness of a node, for its ports.
pub struct Readiness {
    /// What a starting node waits for, and when that was last reported.
    waits: Mutex<(String, Instant)>,
    running: OnceLock<Running>,
}

impl Default for Readiness {
    fn default() -> Readiness {
        Readiness {
            waits: Mutex::new(("the node is starting".to_string(), Instant::now())),
            running: OnceLock::new(),
        }
    }
}

impl Readiness {
    /// Records what the node waits for, such as "waiting for n2 to form the cluster". It is also
    /// printed periodically.
    pub(crate) fn waits(&self, what: String) {
        let mut waits = self.waits.lock().expect("no holder panics");
        if waits.1.elapsed() >= REPORT_INTERVAL {
            waits.1 = Instant::now();
            note(&what);
        }
        waits.0 = what;
    }

    /// From now on the running node gives the answer.
    pub(crate) fn set_running(&self, running: Running) {
        let _ = self.running.set(running);
    }

    /// The node, once its shards run.
    pub fn context(&self) -> Option<&Arc<NodeContext>> {
        self.running().map(|running| &running.context)
    }

    pub(crate) fn running(&self) -> Option<&Running> {
        self.running.get()
    }

    /// Whether the node accepts writes.
    ///
    /// # Errors
    /// The reason if it doesn't.
    pub fn check(&self) -> Result<(), String> {
        let Some(Running { context, .. }) = self.running() else {
            return Err(self.waits.lock().expect("no holder panics").0.clone());
        };
        if context.is_stopping() {
            return Err("the node is shutting down".into());
        }
        if context.catalogue().needs_migration() {
            return Err(self.waits.lock().expect("no holder panics").0.clone());
        }
        if !*context.registered.borrow() {
            return Err(
                "the node isn't registered yet: is a majority of the metadata group's nodes up?"
                    .into(),
            );
        }
        context
            .config
            .single_node_rule(context.catalogue().nodes_ever())
            .map_err(|error| error.message)?;
        if context.auth.awaits_users() {
            return Err("the users of --dev-users don't exist yet".into());
        }
        if let Some(name) = context.missing_topics().first() {
            return Err(format!("the topic {name} of --create-topics doesn't exist yet"));
        }
        if let Some(issue) = context.shards.iter().find_map(|shard| shard.disk_health.issue()) {
            return Err(issue.detail);
        }
        if context.links.is_behind() {
            return Err(
                "this node's cluster metadata is out of date: see `dlog cluster health`".into()
            );
        }
        let leader =
            context.replicas.get(LogId::GROUP_ZERO).and_then(|replica| replica.progress().leader);
        if leader.is_none() {
            return Err(
                "this node knows no leader of the metadata group: is a majority of its nodes up?"
                    .into(),
            );
        }
        Ok(())
    }
}
