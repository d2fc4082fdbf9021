//! [`CatchUp`]: holds back the reads for replicas that catch up, for the node's limit and for full
//! links.
//!
//! They wait here and not in the read thread, because only a replica knows whether acknowledgements
//! wait for its peer, and that can change at any time.

use crate::shard::read_thread::FetchRequest;
use crate::shard::throttle::Throttle;
use dlog_consensus::FetchId;
use dlog_core::limits::MIB;
use dlog_core::{MonotonicTime, NodeId, ReplicaId};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// The most reads in the read thread that could have waited. One that can't wait queues behind
/// them.
const READING_MAX: usize = 16;
/// With more bytes queued for a node, its link is full, and new records go first.
const QUEUED_BYTES_MAX: usize = MIB;
/// A full link still gets a read this often, so that a steady load doesn't stop catching up.
const FULL_LINK_INTERVAL: Duration = Duration::from_millis(250);

#[derive(Default)]
pub(in crate::shard) struct CatchUp {
    /// The reads that may be unable to wait.
    unchecked: Vec<FetchRequest>,
    waiting: BTreeMap<NodeId, Link>,
    /// The bytes that each running read has taken from the throttle.
    reading: BTreeMap<(ReplicaId, FetchId), usize>,
}

#[derive(Default)]
struct Link {
    reads: VecDeque<FetchRequest>,
    last_read: MonotonicTime,
}

impl CatchUp {
    pub fn add(&mut self, request: FetchRequest) {
        self.unchecked.push(request);
    }

    /// Lets the next [`CatchUp::take_due`] ask of every read whether it can still wait.
    pub fn check_again(&mut self) {
        let new = std::mem::take(&mut self.unchecked);
        self.unchecked =
            self.waiting.values_mut().flat_map(|link| link.reads.drain(..)).chain(new).collect();
    }

    /// The reads that begin now. `queued` has the bytes of appends that wait for a node.
    pub fn take_due(
        &mut self,
        now: MonotonicTime,
        throttle: &Throttle,
        can_wait: impl Fn(&FetchRequest) -> bool,
        queued: impl Fn(NodeId) -> usize,
    ) -> Vec<FetchRequest> {
        let mut due = Vec::new();
        for request in self.unchecked.drain(..) {
            if can_wait(&request) {
                self.waiting.entry(request.peer.node()).or_default().reads.push_back(request);
            } else {
                due.push(request);
            }
        }
        while self.reading.len() < READING_MAX {
            let has_room = |node: NodeId, link: &Link| {
                now.since(link.last_read) >= FULL_LINK_INTERVAL || queued(node) <= QUEUED_BYTES_MAX
            };
            let ready = self
                .waiting
                .iter_mut()
                .filter(|(node, link)| !link.reads.is_empty() && has_room(**node, link));
            let Some((_, link)) = ready.min_by_key(|(_, link)| link.last_read) else { break };
            let Some(request) = link.reads.pop_front_if(|next| throttle.take(now, next.max_bytes))
            else {
                break;
            };
            link.last_read = now;
            self.reading.insert((request.replica, request.fetch), request.max_bytes);
            due.push(request);
        }
        due
    }

    /// Handles the end of a read of so many bytes.
    pub fn finish(&mut self, read: (ReplicaId, FetchId), bytes: usize, throttle: &Throttle) {
        if let Some(taken) = self.reading.remove(&read) {
            throttle.correct(taken, bytes);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{LogId, LogIndex};

    /// Three reads for node 2, and three for node 3. Each has its number as its id.
    fn six_reads() -> CatchUp {
        let mut catch_up = CatchUp::default();
        for number in 0..6 {
            let (replica, peer) =
                (ReplicaId::new(NodeId(1), number), ReplicaId::new(NodeId(2 + number / 3), number));
            let (log, fetch, from) = (LogId(1), FetchId(number.into()), LogIndex(1));
            catch_up.add(FetchRequest {
                replica,
                peer,
                log,
                fetch,
                from,
                to: from.next(),
                max_bytes: 1000,
            });
        }
        catch_up
    }

    fn at(millis: u64) -> MonotonicTime {
        MonotonicTime(0).plus(Duration::from_millis(millis))
    }

    fn ids(due: Vec<FetchRequest>) -> Vec<u64> {
        due.into_iter().map(|request| request.fetch.0).collect()
    }

    #[test]
    fn nodes_take_turns_and_a_held_read_begins_once_acknowledgements_wait_for_it() {
        let (mut catch_up, throttle) = (six_reads(), Throttle::default());
        throttle.set_rate(Some(1000));
        let due =
            [1000, 1500, 2000].map(|ms| ids(catch_up.take_due(at(ms), &throttle, |_| true, |_| 0)));
        assert_eq!(due, [vec![0], vec![], vec![3]]);
        catch_up.check_again();
        assert_eq!(
            ids(catch_up.take_due(at(2000), &throttle, |read| read.fetch.0 != 5, |_| 0)),
            [5]
        );
        throttle.set_rate(None);
        assert_eq!(ids(catch_up.take_due(at(2001), &throttle, |_| true, |_| 0)).len(), 3);
    }

    #[test]
    fn a_full_link_gets_few_reads_and_delays_no_other() {
        let (mut catch_up, throttle) = (six_reads(), Throttle::default());
        let queued = |node| if node == NodeId(2) { 2 * MIB } else { 0 };
        let due = [1000, 1100, 1250]
            .map(|ms| ids(catch_up.take_due(at(ms), &throttle, |_| true, queued)));
        assert_eq!(due, [vec![0, 3, 4, 5], vec![], vec![1]]);
    }
}
