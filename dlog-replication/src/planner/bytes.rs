//! Evens out the nodes' bytes, once their numbers of replicas are even.
//!
//! A step makes neither a topic nor the totals less even, or another rule would undo it. So most
//! steps swap a large replica for a small one. Each brings two nodes closer, so the steps end.

use super::Planner;
use super::shares::Movable;
use dlog_core::limits::{KIB, MIB};
use dlog_core::mutants::{self, Mutant};
use dlog_core::{NodeId, TopicId};
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// A node is relieved while it has this much more than the mean.
const EXCESS_PERCENT: u64 = 25;
const EXCESS_BYTES_MIN: u64 = MIB as u64;
/// A step takes at least this much off a node, or a thousandth of the mean if that is more.
const MARGIN_BYTES_MIN: u64 = 128 * KIB as u64;

/// A replica that goes to a node with fewer bytes, and the one that comes back for it.
struct Swap<'a> {
    large: Movable<'a>,
    small: Option<Movable<'a>>,
}

impl Swap<'_> {
    /// How much the fuller node loses.
    fn relief(&self) -> u64 {
        self.large.bytes.saturating_sub(self.small.map_or(0, |small| small.bytes))
    }
}

impl<'a> Planner<'a> {
    pub(super) fn even_out_bytes(&mut self) {
        while self.under_way + 2 <= self.at_once
            && let Some((from, to, Swap { large, small })) = self.next_swap()
        {
            self.exchange(large.partition, large.replica, to);
            if let Some(small) = small {
                self.exchange(small.partition, small.replica, from);
            }
        }
    }

    fn next_swap(&self) -> Option<(NodeId, NodeId, Swap<'a>)> {
        let loads = self.loads(|node| self.shares.bytes(node));
        let mean = loads.iter().map(|(bytes, _)| bytes).sum::<u64>() / loads.len().max(1) as u64;
        let limit = mean + (mean / 100 * EXCESS_PERCENT).max(EXCESS_BYTES_MIN);
        let margin = (mean / 1_000).max(MARGIN_BYTES_MIN);
        let mut too_full = loads.iter().rev().take_while(|(bytes, _)| *bytes > limit);
        too_full.find_map(|&(most, from)| {
            let mut emptier = loads.iter().take_while(|(bytes, _)| *bytes < most);
            emptier.find_map(|&(least, to)| {
                Some((from, to, self.best_swap(from, to, most - least, margin)?))
            })
        })
    }

    /// The step that narrows the `gap` between two nodes most.
    fn best_swap(&self, from: NodeId, to: NodeId, gap: u64, margin: u64) -> Option<Swap<'a>> {
        // The receiver stays well below what the other has now, so that sizes may vary a little.
        let helps = |swap: &Swap<'_>| {
            let stays_below = swap.relief() <= gap / 3 * 2;
            swap.relief() >= margin && (stays_below || mutants::is(Mutant::BytesIgnoreReceiver))
        };
        self.swaps(from, to).into_iter().filter(helps).max_by_key(|swap| {
            let cost = (swap.small.is_some(), !swap.large.is_copyset);
            (Reverse(swap.relief().abs_diff(gap / 2)), Reverse(cost))
        })
    }

    /// Each replica of `from` alone and with the smallest ones of `to`, as far as the numbers of
    /// replicas allow that.
    fn swaps(&self, from: NodeId, to: NodeId) -> Vec<Swap<'a>> {
        let movable = |from, to| {
            let partitions = self.catalogue.replicas_on(from).map(|(_, partition)| partition);
            partitions.filter_map(move |partition| self.movable(partition, from, to))
        };
        let keeps_topic = |it: &Movable<'_>, from, to| {
            let count = |node| self.shares.in_topic(it.partition.topic, node);
            count(from) > count(to)
        };
        let mut smallest = BTreeMap::<TopicId, Movable<'a>>::new();
        for small in movable(to, from) {
            let known = smallest.entry(small.partition.topic).or_insert(small);
            *known = std::cmp::min_by_key(*known, small, |it| (it.bytes, !it.is_copyset));
        }
        let spare = smallest.values().copied().filter(|small| keeps_topic(small, to, from));
        let spare = spare.min_by_key(|small| small.bytes);
        let keeps_totals = self.load.replicas(from) > self.load.replicas(to);
        let mut swaps = Vec::new();
        for large in movable(from, to) {
            let with = |small| Swap { large, small: Some(small) };
            swaps.extend(smallest.get(&large.partition.topic).copied().map(with));
            if keeps_topic(&large, from, to) {
                swaps.extend(spare.map(with));
                swaps.extend(keeps_totals.then_some(Swap { large, small: None }));
            }
        }
        swaps
    }
}
