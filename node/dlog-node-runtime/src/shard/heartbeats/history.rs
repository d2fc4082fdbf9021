//! [`History`]: lets a stream say "the same heartbeats as before".
//!
//! Idle logs send the same heartbeats in the same order, several times a second. So both ends of a
//! stream remember each log's last heartbeat, and which log followed it. A *run* names a first log
//! and a length, and stands for that many heartbeats along these links.

use super::Heartbeat;
use dlog_core::{LogId, limits};
use dlog_protocol::v1::HeartbeatRuns;
use std::collections::HashMap;

/// Both ends forget everything after so many lists, and so lose the logs that have gone. One shard
/// sends them in about seven minutes.
const LISTS_MAX: usize = 8192;
/// They also forget if they know more logs than this. Both numbers are part of the protocol.
const LOGS_MAX: usize = 1 << 16;
/// No sender's queue holds more heartbeats.
const REPEATED_MAX: usize = limits::PEER_QUEUE_BYTES_MAX / Heartbeat::WEIGHT;

/// The heartbeats that one connection has carried, or else its answers.
///
/// Invariant: after the same bundles, the sender's history equals the receiver's.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct History {
    last: HashMap<LogId, Last>,
    lists: usize,
}

#[derive(Debug, PartialEq, Eq)]
struct Last {
    heartbeat: Heartbeat,
    next: Option<LogId>,
}

impl History {
    /// Divides a list into runs of known heartbeats, and the new ones.
    pub(super) fn shorten(&mut self, list: Vec<Heartbeat>) -> (HeartbeatRuns, Vec<Heartbeat>) {
        let mut runs = HeartbeatRuns::default();
        let mut repeated = Vec::with_capacity(list.len());
        let mut new = Vec::new();
        let mut expected = None;
        for heartbeat in list {
            let Some(last) =
                self.last.get(&heartbeat.log).filter(|last| last.heartbeat == heartbeat)
            else {
                new.push(heartbeat);
                continue;
            };
            match runs.lengths.last_mut() {
                Some(length) if expected == Some(heartbeat.log) => *length += 1,
                _ => {
                    runs.logs.push(heartbeat.log.0);
                    runs.lengths.push(1);
                }
            }
            expected = last.next;
            repeated.push(heartbeat);
        }
        self.remember(&runs, &repeated, &new);
        (runs, new)
    }

    /// The heartbeats of the runs, followed by the new ones.
    ///
    /// # Errors
    /// A text, if the runs don't fit this history. The connection must end then.
    pub(super) fn expand(
        &mut self,
        runs: &HeartbeatRuns,
        new: Vec<Heartbeat>,
    ) -> Result<Vec<Heartbeat>, String> {
        let count: u64 = runs.lengths.iter().copied().map(u64::from).sum();
        if runs.logs.len() != runs.lengths.len() || count > REPEATED_MAX as u64 {
            return Err(format!("a bundle has invalid runs of {count} heartbeats"));
        }
        let mut list = Vec::with_capacity(count as usize + new.len());
        for (first, length) in runs.logs.iter().zip(&runs.lengths) {
            let mut next = Some(LogId(*first));
            for _ in 0..*length {
                let Some(last) = next.and_then(|log| self.last.get(&log)) else {
                    return Err("a bundle repeats a heartbeat that was never sent".to_string());
                };
                list.push(last.heartbeat);
                next = last.next;
            }
        }
        self.remember(runs, &list, &new);
        list.extend(new);
        Ok(list)
    }

    fn remember(&mut self, runs: &HeartbeatRuns, repeated: &[Heartbeat], new: &[Heartbeat]) {
        if repeated.is_empty() && new.is_empty() {
            return;
        }
        // A single run is what the history has already.
        if runs.logs.len() > 1 || !new.is_empty() {
            let mut list = repeated.iter().chain(new).peekable();
            while let Some(&heartbeat) = list.next() {
                self.last.insert(
                    heartbeat.log,
                    Last { heartbeat, next: list.peek().map(|next| next.log) },
                );
            }
        }
        self.lists += 1;
        if self.lists == LISTS_MAX || self.last.len() > LOGS_MAX {
            *self = History::default();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dlog_core::{LogIndex, NodeId, ReplicaId, Term};
    use proptest::collection::vec;
    use proptest::prelude::*;

    fn heartbeat(log: u64, commit: u64) -> Heartbeat {
        let (from, to) = (ReplicaId::new(NodeId(1), 1), ReplicaId::new(NodeId(2), 1));
        Heartbeat {
            log: LogId(log),
            from,
            to,
            term: Term(1),
            commit: LogIndex(commit),
            is_response: false,
        }
    }

    fn idle(logs: impl Iterator<Item = u64>) -> Vec<Heartbeat> {
        logs.map(|log| heartbeat(log, 0)).collect()
    }

    /// The number of runs, and that of new heartbeats.
    fn cost(history: &mut History, list: Vec<Heartbeat>) -> (usize, usize) {
        let (runs, new) = history.shorten(list);
        (runs.logs.len(), new.len())
    }

    proptest! {
        #[test]
        fn every_list_arrives_whole(lists in vec(vec((0..12u64, 0..2u64), 0..20), 1..30)) {
            let (mut sender, mut receiver) = (History::default(), History::default());
            for list in lists {
                let mut sent = Vec::from_iter(list.into_iter().map(|(log, commit)| heartbeat(log, commit)));
                let (runs, new) = sender.shorten(sent.clone());
                let mut arrived = receiver.expand(&runs, new).expect("the histories are equal");
                for list in [&mut sent, &mut arrived] {
                    list.sort_by_key(|heartbeat| (heartbeat.log, heartbeat.commit));
                }
                prop_assert_eq!(arrived, sent);
                prop_assert_eq!(&receiver, &sender);
            }
        }
    }

    #[test]
    fn idle_logs_become_one_run_again_after_each_change() {
        let mut history = History::default();
        let of_tick = |tick| idle((0..1000).filter(move |log| log % 4 == tick));
        for expected in [(0, 250), (1, 0)] {
            assert_eq!([0, 1, 2, 3].map(|tick| cost(&mut history, of_tick(tick))), [expected; 4]);
        }
        let with_busy_log = |commit| {
            Vec::from_iter((0..1000).map(|log| heartbeat(log, commit * u64::from(log == 500))))
        };
        assert_eq!(
            cost(&mut history, with_busy_log(1)),
            (999, 1),
            "all logs have moved to one tick"
        );
        assert_eq!(cost(&mut history, with_busy_log(2)), (1, 1));
    }

    #[test]
    fn logs_that_have_gone_are_forgotten() {
        let mut history = History::default();
        history.shorten(idle(0..100));
        (1..LISTS_MAX).for_each(|_| _ = history.shorten(idle(0..1)));
        assert_eq!(cost(&mut history, idle(0..1)), (0, 1));
        assert_eq!(history.last.len(), 1);
        history.shorten(idle(0..LOGS_MAX as u64 + 1));
        assert!(history.last.is_empty());
    }

    #[test]
    fn runs_that_the_history_lacks_are_refused() {
        let mut history = History::default();
        history.shorten(idle(1..3));
        history.shorten(idle(7..9));
        // A run along a cycle could have any length.
        history.last.get_mut(&LogId(8)).expect("it was sent").next = Some(LogId(7));
        for (logs, lengths) in [
            (vec![3], vec![1]),
            (vec![1], vec![3]),
            (vec![1, 2], vec![1]),
            (vec![7], vec![u32::MAX]),
        ] {
            assert!(history.expand(&HeartbeatRuns { logs, lengths }, Vec::new()).is_err());
        }
    }
}
