//! [`Turns`]: which replica is read next.
//!
//! This module does no I/O, so that the simulator's readers can use it too.

use dlog_core::{MonotonicTime, NodeId};
use std::time::Duration;

/// Chooses the next replica. Even turns take a replica in the preferred rack; if there is none,
/// they take the leader, which has all records. Odd turns take the other replicas.
#[derive(Clone, Copy, Debug, Default)]
pub struct Turns {
    turn: usize,
    /// Since when a replica outside the preferred rack is read.
    elsewhere_since: Option<MonotonicTime>,
}

/// A replica that the reader can choose.
#[derive(Clone, Copy, Debug)]
pub struct Choice {
    /// The node that holds the replica.
    pub node: NodeId,
    /// Whether it is in the preferred rack.
    pub in_rack: bool,
}

impl Turns {
    /// The replica to ask now; `None` if there is none.
    pub fn choose(
        &mut self,
        now: MonotonicTime,
        replicas: &[Choice],
        leader: Option<NodeId>,
    ) -> Option<NodeId> {
        let mut replicas = replicas.to_vec();
        // The leader first: it is never behind.
        replicas.sort_by_key(|one| leader != Some(one.node));
        let by_rack = replicas.iter().any(|one| one.in_rack);
        let (preferred, others): (Vec<Choice>, Vec<Choice>) = replicas
            .into_iter()
            .partition(|one| if by_rack { one.in_rack } else { leader == Some(one.node) });
        let round = self.turn / 2;
        let pick = |from: &[Choice]| from.get(round % from.len().max(1)).copied();
        let chosen = if self.turn.is_multiple_of(2) {
            pick(&preferred).or_else(|| pick(&others))
        } else {
            pick(&others).or_else(|| pick(&preferred))
        };
        let at_home = !by_rack || chosen.is_some_and(|one| one.in_rack);
        self.elsewhere_since = if at_home { None } else { self.elsewhere_since.or(Some(now)) };
        chosen.map(|one| one.node)
    }

    /// Notes that the replica failed, so that the next choice is another one.
    pub fn failed(&mut self) {
        self.turn += 1;
    }

    /// Notes that the replica answered. After its next failure, the other replicas are asked again
    /// from the first one on.
    pub fn succeeded(&mut self) {
        self.turn = 0;
    }

    /// Whether the reader has used a replica outside the preferred rack for `recheck`. The next one
    /// is then a preferred replica again.
    pub fn goes_back(&mut self, now: MonotonicTime, recheck: Duration) -> bool {
        let goes_back = self.elsewhere_since.is_some_and(|since| now.since(since) >= recheck);
        if goes_back {
            *self = Turns::default();
        }
        goes_back
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: MonotonicTime = MonotonicTime(0);

    fn choices(in_rack: &[u32]) -> Vec<Choice> {
        (1..=3)
            .map(|node| Choice { node: NodeId(node), in_rack: in_rack.contains(&node) })
            .collect()
    }

    fn order(replicas: &[Choice], leader: Option<NodeId>) -> Vec<u32> {
        let mut turns = Turns::default();
        let mut next = || {
            let chosen = turns.choose(NOW, replicas, leader).expect("there are replicas").0;
            turns.failed();
            chosen
        };
        (0..4).map(|_| next()).collect()
    }

    #[test]
    fn the_preferred_and_the_others_take_turns() {
        assert_eq!(order(&choices(&[]), Some(NodeId(2))), [2, 1, 2, 3]);
        assert_eq!(order(&choices(&[3]), Some(NodeId(2))), [3, 2, 3, 1]);
        assert_eq!(order(&choices(&[]), None), [1, 1, 2, 2], "nobody is preferred");
        assert_eq!(Turns::default().choose(NOW, &[], None), None);
    }

    #[test]
    fn it_goes_back_to_its_rack_after_a_while() {
        let mut turns = Turns::default();
        let later = NOW.plus(Duration::from_secs(5));
        turns.failed();
        assert_eq!(turns.choose(NOW, &choices(&[3]), Some(NodeId(1))), Some(NodeId(1)));
        assert!(
            !turns.goes_back(NOW, Duration::from_secs(5))
                && turns.goes_back(later, Duration::from_secs(5))
        );
        assert_eq!(turns.choose(later, &choices(&[3]), Some(NodeId(1))), Some(NodeId(3)));
    }
}
