//! [`Links`]: which of a node's links to its peers pass small messages, but no large ones. A tunnel
//! with a wrong MTU does that.
//!
//! The caller reports each failure of a large message on a link whose small ones pass. One may be
//! chance, so it takes two to block a link. After that the link stays suspect for a while, and the
//! longer the more often it was blocked. No leadership returns to a node with a suspect link.

use dlog_core::{MonotonicTime, NodeId};
use std::collections::BTreeMap;
use std::time::Duration;

/// A link is blocked from its second failure within this time, until it has had none for this time.
const FAILURES_WITHIN: Duration = Duration::from_secs(8);
/// How much longer it is suspect after the first time. It doubles with each further time.
const PAUSE_FIRST: Duration = Duration::from_secs(5);
const DOUBLINGS_MAX: u32 = 6;
/// After this long without being blocked, its past is forgotten.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);

/// The links of one node, by peer.
#[derive(Clone, Debug, Default)]
pub struct Links(BTreeMap<NodeId, Link>);

#[derive(Clone, Copy, Debug, Default)]
struct Link {
    failed: Option<MonotonicTime>,
    /// The last failure that found it blocked, or made it so.
    blocked: Option<MonotonicTime>,
    doublings: u32,
}

fn is_within(at: Option<MonotonicTime>, time: Duration, now: MonotonicTime) -> bool {
    at.is_some_and(|at| now.since(at) < time)
}

impl Links {
    /// A large message to or from a peer has failed, while small ones pass.
    pub fn note_failure(&mut self, peer: NodeId, now: MonotonicTime) {
        let link = self.0.entry(peer).or_default();
        if is_within(link.failed.replace(now), FAILURES_WITHIN, now) {
            link.doublings = match link.blocked.replace(now) {
                before if is_within(before, FAILURES_WITHIN, now) => link.doublings,
                before if is_within(before, FORGOTTEN_AFTER, now) => {
                    (link.doublings + 1).min(DOUBLINGS_MAX)
                }
                _ => 0,
            };
        }
    }

    /// Whether the link has failed lately, so that it should be tried again at once.
    pub fn has_failed(&self, peer: NodeId, now: MonotonicTime) -> bool {
        self.0.get(&peer).is_some_and(|link| is_within(link.failed, FAILURES_WITHIN, now))
    }

    /// The peers whose links are blocked.
    pub fn blocked(&self, now: MonotonicTime) -> Vec<NodeId> {
        let blocked =
            self.0.iter().filter(|(_, link)| is_within(link.blocked, FAILURES_WITHIN, now));
        blocked.map(|(peer, _)| *peer).collect()
    }

    /// The peers whose links are blocked, or were a short while ago.
    pub fn suspect(&self, now: MonotonicTime) -> Vec<NodeId> {
        let is_suspect = |link: &Link| {
            is_within(link.blocked, FAILURES_WITHIN + PAUSE_FIRST * (1 << link.doublings), now)
        };
        self.0.iter().filter(|(_, link)| is_suspect(link)).map(|(peer, _)| *peer).collect()
    }
}

/// Whether leadership should stay away from `peer`, which has this many suspect links. One link to
/// a third node is no reason: that is what a well node has beside a sick one.
pub fn avoids(own_suspect: &[NodeId], peer: NodeId, suspect_of_peer: usize) -> bool {
    own_suspect.contains(&peer) || suspect_of_peer > 1
}

#[cfg(test)]
mod tests {
    use super::*;

    const PEER: NodeId = NodeId(2);

    fn at(seconds: u64) -> MonotonicTime {
        MonotonicTime(0).plus(Duration::from_secs(seconds))
    }

    #[test]
    fn it_takes_two_failures_to_block_a_link() {
        let mut links = Links::default();
        for second in [0, 10, 20] {
            links.note_failure(PEER, at(second));
            assert_eq!(links.suspect(at(second)), []);
        }
        links.note_failure(PEER, at(24));
        assert_eq!([links.blocked(at(31)), links.blocked(at(32))], [vec![PEER], vec![]]);
    }

    #[test]
    fn the_pause_grows_with_each_time_and_not_with_its_length() {
        let mut links = Links::default();
        let mut pause_after = |from: u64| {
            (from..=from + 100).step_by(4).for_each(|second| links.note_failure(PEER, at(second)));
            (0..).find(|pause| links.suspect(at(from + 108 + pause)).is_empty())
        };
        let pauses =
            [0, 1, 2, 3, 4, 5, 6, 7, 20].map(|time| pause_after(time * 1000).expect("it ends"));
        assert_eq!(pauses, [5, 10, 20, 40, 80, 160, 320, 320, 5]);
    }
}
