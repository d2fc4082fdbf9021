//! [`Leaderships`]: the node's [`Balancer`], and what it needs to know of the node.

use super::context::NodeContext;
use dlog_core::{LogId, MonotonicTime, NodeId};
use dlog_node_runtime::base::clock::agreement::Verdict;
use dlog_node_runtime::shard::shard_of;
use dlog_replication::connectivity::{Check, Checks};
use dlog_replication::leadership::{Balancer, Conditions, Fitness, Leadership, Reason};
use std::sync::atomic::AtomicBool;
use std::sync::{Mutex, MutexGuard};
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub struct Leaderships {
    balancer: Mutex<Balancer>,
    /// Asks for a look before the next regular one.
    pub(crate) look_now: Notify,
    /// Whether the node led a partition of a topic at the last look.
    pub(crate) leads_partitions: AtomicBool,
}

impl Leaderships {
    pub(crate) fn balancer(&self) -> MutexGuard<'_, Balancer> {
        self.balancer.lock().expect("no holder panics")
    }

    pub(crate) fn order(&self, log: LogId, node: NodeId, now: MonotonicTime) {
        self.balancer().order(log, node, now);
        self.look_now.notify_one();
    }
}

impl NodeContext {
    pub(crate) fn own_checks(&self) -> Checks {
        let clock = match self.clock_agreement.verdict() {
            Verdict::Agrees => Check::Passed,
            Verdict::Unknown => Check::Unknown,
            Verdict::Differs(_) => Check::Failed,
        };
        Checks {
            index: if self.tables.trouble().is_some() { Check::Failed } else { Check::Passed },
            store: self.replicas.tier.remote().map_or(Check::Failed, |remote| remote.check()),
            clock,
        }
    }

    pub(crate) fn conditions(&self) -> Conditions {
        let blocked = self.links.avoided(self.clock.now());
        Conditions::of(&self.connectivity(), !self.links.cut().is_empty(), &blocked)
    }

    pub(crate) fn lasting_conditions(&self) -> Conditions {
        Conditions::lasting(&self.catalogue(), &self.connectivity())
    }

    /// All logs that this node leads, as they were at most a second ago.
    pub(crate) fn led(&self) -> Vec<Leadership> {
        let mut led = Vec::new();
        for shard in &self.shards {
            let statuses = shard.status.lock().expect("no holder panics");
            led.extend(statuses.values().filter_map(|status| status.leadership()));
        }
        led
    }

    /// Why a node doesn't lead a log that this node leads.
    pub(crate) fn why_follows(&self, conditions: &Conditions, log: LogId, node: NodeId) -> Reason {
        self.judge_follower(conditions, log, node).unwrap_or(Reason::NotInSync)
    }

    /// `None` unless this node leads the log, and `node` has a voter of it.
    fn judge_follower(&self, conditions: &Conditions, log: LogId, node: NodeId) -> Option<Reason> {
        let leader = self.replicas.get(log)?.replica;
        let shard = &self.shards[shard_of(leader, self.shards.len())];
        let leadership =
            shard.status.lock().expect("no holder panics").get(&leader)?.leadership()?;
        let follower = leadership.followers.iter().find(|it| it.replica.node() == node)?;
        let catalogue = self.catalogue();
        let fitness = Fitness::of(&catalogue, conditions, &leadership)?;
        Some(self.leaderships.balancer().reason(&fitness, follower.replica, self.clock.now()))
    }
}
