//! [`Waits`]: how long a node must wait before it gets leaderships back. They delay only the
//! balance, and never a transfer away from a leader with a fault.

use super::{Leadership, Reason, Transfer};
use core::net::IpAddr;
use dlog_core::{LogId, LogIndex, MonotonicTime, NodeId, ReplicaId, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The JVM remembers the address of a name for 30 seconds.
const AFTER_NEW_ADDRESS: Duration = Duration::from_secs(35);
/// The backoff once a node has lost a leadership that was returned to it. Each repeat doubles it.
const BACKOFF_FIRST: Duration = Duration::from_secs(10);
const BACKOFF_MAX: Duration = Duration::from_secs(320);
/// A node that keeps its leaderships for this long begins without a backoff again.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(15 * 60);

/// What one node remembers of its peers.
#[derive(Clone, Debug, Default)]
pub(super) struct Waits {
    addresses: BTreeMap<NodeId, IpAddr>,
    new_address_at: BTreeMap<NodeId, MonotonicTime>,
    /// The last index of each follower that is out of sync.
    lagging: BTreeMap<ReplicaId, LogIndex>,
    /// While a node catches up on some logs, its disk has no room for the acks of others.
    catching_up: BTreeSet<NodeId>,
    returns: BTreeMap<NodeId, LeadershipBackoff>,
}

/// The leaderships that this node has returned to one peer.
#[derive(Clone, Debug, Default)]
struct LeadershipBackoff {
    /// Those since its last loss, each with the last term in which this node led.
    logs: BTreeMap<LogId, Term>,
    last_at: MonotonicTime,
    backoff: Duration,
    /// Whether the backoff has yet to pass.
    backs_off: bool,
    /// Since when the peer has been fit to take a leadership back, without a break.
    fit_since: Option<MonotonicTime>,
}

impl Waits {
    pub fn reason(&self, node: NodeId, now: MonotonicTime) -> Option<Reason> {
        if self.returns.get(&node).is_some_and(|returns| returns.backs_off) {
            return Some(Reason::RepeatedLoss);
        }
        if self.new_address_at.get(&node).is_some_and(|at| now.since(*at) < AFTER_NEW_ADDRESS) {
            return Some(Reason::NewAddress);
        }
        self.catching_up.contains(&node).then_some(Reason::CatchingUp)
    }

    pub fn note_address(&mut self, node: NodeId, address: IpAddr, now: MonotonicTime) {
        if self.addresses.insert(node, address).is_some_and(|before| before != address) {
            self.new_address_at.insert(node, now);
        }
    }

    /// A follower that makes no progress doesn't count, or it would keep its node from leading for
    /// good.
    pub fn note_progress(&mut self, led: &[Leadership]) {
        let lagging = led.iter().flat_map(|it| &it.followers).filter(|it| !it.in_sync);
        let lagging = BTreeMap::from_iter(lagging.map(|it| (it.replica, it.matched)));
        let advanced = lagging.iter().filter(|(replica, matched)| {
            self.lagging.get(replica).is_some_and(|before| before < *matched)
        });
        self.catching_up = advanced.map(|(replica, _)| replica.node()).collect();
        self.lagging = lagging;
    }

    pub fn note_return(&mut self, transfer: Transfer, term: Term, now: MonotonicTime) {
        let returns = self.returns.entry(transfer.to.node()).or_default();
        returns.logs.insert(transfer.log, term);
        returns.last_at = now;
    }

    /// This node leads a log that `node` should lead. If it has returned that log before, the peer
    /// has lost it again. The other logs that it has lost at the same time don't count.
    pub fn note_lead(&mut self, node: NodeId, leadership: &Leadership) {
        let Some(returns) = self.returns.get_mut(&node) else { return };
        if returns.logs.get(&leadership.log).is_some_and(|term| *term < leadership.term) {
            returns.logs.clear();
            returns.backoff = (2 * returns.backoff).clamp(BACKOFF_FIRST, BACKOFF_MAX);
            returns.backs_off = true;
            returns.fit_since = None;
        }
    }

    /// A leadership that goes away by an operator's or the planner's choice is not lost.
    pub fn forget_return(&mut self, log: LogId, unless_to: Option<NodeId>) {
        for (node, returns) in &mut self.returns {
            if Some(*node) != unless_to {
                returns.logs.remove(&log);
            }
        }
    }

    /// Lets the backoffs of the `fit` nodes run, and begins those of the others again.
    pub fn advance(&mut self, fit: &BTreeSet<NodeId>, now: MonotonicTime) {
        self.returns.retain(|_, returns| now.since(returns.last_at) < FORGOTTEN_AFTER);
        for (node, returns) in &mut self.returns {
            returns.fit_since = fit.contains(node).then(|| returns.fit_since.unwrap_or(now));
            if returns.fit_since.is_some_and(|since| now.since(since) >= returns.backoff) {
                returns.backs_off = false;
            }
        }
    }
}
