//! [`Balancer`]: decides when the transfers begin that [`Fitness`] wants.

use super::waits::Waits;
use super::{Conditions, Fitness, Leadership, Reason, Transfer, Verdict};
use crate::catalogue::Catalogue;
use core::net::IpAddr;
use dlog_core::{LogId, MonotonicTime, NodeId, ReplicaId, Term};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A replica must have been fit for this long before it gets a leadership for the balance, since a
/// node that has just restarted must catch up first. A failed transfer is repeated after this time.
const STEADY_FOR: Duration = Duration::from_secs(4);
/// One look begins half of the due transfers within these bounds, since each leaves its partition
/// without a leader for some milliseconds. Those away from a leader that can't do its work have no
/// limit.
const TRANSFERS_PER_LOOK_MIN: usize = 8;
const TRANSFERS_PER_LOOK_MAX: usize = 1_000;
/// An operator's choice goes without any wait until it is carried out, or for this long.
const ORDER_LASTS: Duration = Duration::from_secs(30);
/// A node is displaced once a fault has kept a leadership from it for this long.
const DISPLACED_AFTER: Duration = Duration::from_secs(12);

/// The state of one node. It should [look](Balancer::look) once a second.
#[derive(Clone, Debug, Default)]
pub struct Balancer {
    led: BTreeMap<LogId, Led>,
    orders: BTreeMap<LogId, Order>,
    waits: Waits,
    displaced_since: BTreeMap<(NodeId, Reason), MonotonicTime>,
}

/// An operator's choice of a leader.
#[derive(Clone, Copy, Debug)]
struct Order {
    node: NodeId,
    at: MonotonicTime,
    /// The term in which its transfer has begun. It doesn't count for a later one.
    begun_in: Option<Term>,
}

/// A log at the last look.
#[derive(Clone, Copy, Debug)]
struct Led {
    term: Term,
    /// The node that should have led when this term began. Only a transfer to it is a return.
    owner: Option<NodeId>,
    /// The leader that an operator has chosen.
    chosen: Option<ReplicaId>,
    wanted: Option<Wanted>,
}

#[derive(Clone, Copy, Debug)]
struct Wanted {
    transfer: Transfer,
    /// When it was first wanted, or last begun.
    since: MonotonicTime,
    has_begun: bool,
}

impl Balancer {
    /// An operator or an election wants `node` to lead. That ends its waits for this log.
    pub fn order(&mut self, log: LogId, node: NodeId, now: MonotonicTime) {
        self.orders.insert(log, Order { node, at: now, begun_in: None });
    }

    pub fn has_orders(&self) -> bool {
        !self.orders.is_empty()
    }

    /// The address at which a peer is connected.
    pub fn note_address(&mut self, node: NodeId, address: IpAddr, now: MonotonicTime) {
        self.waits.note_address(node, address, now);
    }

    /// The transfers to begin now. `led` are all logs that this node leads.
    pub fn look(
        &mut self,
        catalogue: &Catalogue,
        conditions: &Conditions,
        led: &[Leadership],
        now: MonotonicTime,
    ) -> Vec<Transfer> {
        self.waits.note_progress(led);
        let before = std::mem::take(&mut self.led);
        let displaced_before = std::mem::take(&mut self.displaced_since);
        for leadership in led {
            let Some(fitness) = Fitness::of(catalogue, conditions, leadership) else { continue };
            self.note_led(catalogue, &fitness, leadership, before.get(&leadership.log), now);
            if let Some(displaced) = self.displacement(&fitness, leadership, now) {
                let since = displaced_before.get(&displaced).copied().unwrap_or(now);
                self.displaced_since.insert(displaced, since);
            }
        }
        self.orders.retain(|log, order| {
            let is_open = |led: &Led| order.begun_in.is_none_or(|term| term == led.term);
            self.led.get(log).is_some_and(is_open) && now.since(order.at) < ORDER_LASTS
        });
        let wanted = self.led.values().filter_map(|led| led.wanted);
        self.waits.advance(&BTreeSet::from_iter(wanted.map(|it| it.transfer.to.node())), now);
        self.begin_due(now)
    }

    /// Why a replica doesn't lead.
    pub fn reason(&self, fitness: &Fitness<'_>, replica: ReplicaId, now: MonotonicTime) -> Reason {
        if let Verdict::Follows(reason) = fitness.judge(replica) {
            return reason;
        }
        match fitness.transfer() {
            Some(transfer) if transfer.to == replica => {
                self.wait(transfer, now).unwrap_or(Reason::Pending)
            }
            _ => Reason::NotPreferred,
        }
    }

    /// The peers in whose place this node has led for a while because of a fault.
    pub fn displaced(&self, now: MonotonicTime) -> Vec<(NodeId, Reason)> {
        let all = self.displaced_since.iter();
        all.filter(|(_, since)| now.since(**since) >= DISPLACED_AFTER).map(|(it, _)| *it).collect()
    }

    fn note_led(
        &mut self,
        catalogue: &Catalogue,
        fitness: &Fitness<'_>,
        leadership: &Leadership,
        before: Option<&Led>,
        now: MonotonicTime,
    ) {
        let Leadership { log, term, .. } = *leadership;
        let partition = catalogue.partition_of_log(log);
        let chosen = partition.filter(|it| it.chosen).map(|it| it.preferred);
        // A move sends no order.
        if let Some(chosen) = chosen
            && before.is_some_and(|before| before.chosen != Some(chosen))
        {
            self.order(log, chosen.node(), now);
        }
        let transfer = fitness.transfer();
        let in_same_term = before.filter(|before| before.term == term);
        let preferred = fitness.preferred().map(ReplicaId::node);
        let owner = preferred.filter(|node| catalogue.may_lead(*node));
        if in_same_term.is_none() {
            self.waits.forget_return(log, owner);
            owner.into_iter().for_each(|node| self.waits.note_lead(node, leadership));
        }
        let owner = in_same_term.map_or(owner, |before| before.owner);
        let earlier = in_same_term.and_then(|before| before.wanted);
        let wanted = transfer.map(|transfer| {
            let new = Wanted { transfer, since: now, has_begun: false };
            earlier.filter(|earlier| earlier.transfer == transfer).unwrap_or(new)
        });
        self.led.insert(log, Led { term, owner, chosen, wanted });
    }

    /// The fault that keeps a leadership from its preferred replica. A node that is down has
    /// reasons of its own in health.
    fn displacement(
        &self,
        fitness: &Fitness<'_>,
        leadership: &Leadership,
        now: MonotonicTime,
    ) -> Option<(NodeId, Reason)> {
        let preferred = fitness.preferred().filter(|it| *it != leadership.leader)?;
        let reason = self.reason(fitness, preferred, now);
        let is_fault = reason.is_failed_check()
            || reason.is_disconnection()
            || matches!(reason, Reason::LinkBlocked | Reason::RepeatedLoss);
        is_fault.then_some((preferred.node(), reason))
    }

    fn begin_due(&mut self, now: MonotonicTime) -> Vec<Transfer> {
        let wanted = self.led.values().filter_map(|led| led.wanted);
        let due = wanted.filter(|wanted| self.is_due(wanted, now)).map(|wanted| wanted.transfer);
        let (mut begun, mut others): (Vec<_>, Vec<_>) =
            due.partition(|it| it.reason.is_disconnection() || it.reason.is_failed_check());
        others.sort_by_key(|transfer| !self.is_ordered(*transfer));
        let count = (others.len() / 2).clamp(TRANSFERS_PER_LOOK_MIN, TRANSFERS_PER_LOOK_MAX);
        begun.extend(others.into_iter().take(count));
        for &transfer in &begun {
            let led = self.led.get_mut(&transfer.log).expect("only what is led is wanted");
            led.wanted = Some(Wanted { transfer, since: now, has_begun: true });
            if let Some(order) = self.orders.get_mut(&transfer.log) {
                order.begun_in = Some(led.term);
            }
            if transfer.reason.is_balance() && led.owner == Some(transfer.to.node()) {
                self.waits.note_return(transfer, led.term, now);
            }
        }
        begun
    }

    fn is_due(&self, wanted: &Wanted, now: MonotonicTime) -> bool {
        let transfer = wanted.transfer;
        if transfer.reason.is_disconnection() {
            return true;
        }
        let is_prompt = !transfer.reason.is_balance() || self.is_ordered(transfer);
        let is_steady = now.since(wanted.since) >= STEADY_FOR;
        (is_steady || (is_prompt && !wanted.has_begun)) && self.wait(transfer, now).is_none()
    }

    fn wait(&self, transfer: Transfer, now: MonotonicTime) -> Option<Reason> {
        if !transfer.reason.is_balance() || self.is_ordered(transfer) {
            return None;
        }
        self.waits.reason(transfer.to.node(), now)
    }

    fn is_ordered(&self, transfer: Transfer) -> bool {
        self.orders.get(&transfer.log).is_some_and(|order| order.node == transfer.to.node())
    }
}
