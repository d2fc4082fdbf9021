//! [`Gate`]: whether the store is known to be the right one, and what has been failing. It has no
//! clock and does no I/O.
//!
//! Failures are kept for each kind of request. A store that is full or read-only passes every
//! verification; it must still show in health, and its old records must stay readable.

use dlog_metrics::tier::Request;
use dlog_replication::connectivity::Check;
use dlog_tier::StoreError;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

const BACK_OFF_MIN: Duration = Duration::from_millis(100);
const BACK_OFF_MAX: Duration = Duration::from_secs(10);
/// Failures are forgotten if nobody has repeated the request for this long.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(30);

/// A node can't reach the store once its verifications have failed for this long.
const UNREACHABLE_AFTER: Duration = Duration::from_secs(10);
/// A verification counts for less than that, so in an outage for all no node still vouches for the
/// store when the first gives up.
const VERIFIED_FOR: Duration = Duration::from_secs(8);
/// All nodes have noticed the end of an outage within this time.
const RECOVERED_WITHIN: Duration = Duration::from_secs(20);

#[derive(Default)]
pub struct Gate {
    /// The store's id in the catalogue.
    expected: Option<u128>,
    /// The store had that id, and no request has failed since.
    is_open: bool,
    failures: BTreeMap<Request, Failures>,
    /// When the last outage ended.
    recovered: Option<Instant>,
    /// When the last verification succeeded.
    verified_at: Option<Instant>,
}

/// Failures of one kind of request, with no success between them.
struct Failures {
    since: Instant,
    last: Instant,
    error: StoreError,
}

impl Failures {
    fn duration(&self) -> Duration {
        self.last - self.since
    }

    fn is_recent(&self, now: Instant) -> bool {
        now - self.last < FORGOTTEN_AFTER
    }
}

impl Gate {
    pub fn expected(&self) -> Option<u128> {
        self.expected
    }

    pub fn expect(&mut self, id: Option<u128>) {
        if id != self.expected {
            *self = Gate { expected: id, ..Gate::default() };
        }
    }

    pub fn is_open(&self) -> bool {
        self.is_open
    }

    /// Notes that the store has the id `id`.
    pub fn verified(&mut self, id: u128) {
        self.is_open |= self.expected == Some(id);
    }

    pub fn succeeded(&mut self, kind: Request, now: Instant) {
        if kind == Request::Verify {
            self.verified_at = Some(now);
        }
        if self.failures.remove(&kind).is_some() && kind == Request::Verify {
            // The whole store was away, which explains the other failures.
            self.failures.clear();
            self.recovered = Some(now);
        }
    }

    pub fn failed(&mut self, kind: Request, began: Instant, now: Instant, error: StoreError) {
        self.is_open = false;
        // A request that has hung since the last outage says nothing about the present.
        if self.recovered.is_some_and(|recovered| began < recovered) {
            return;
        }
        let earlier = self.failures.get(&kind).filter(|failures| failures.is_recent(began));
        let since = earlier.map_or(began, |failures| failures.since);
        self.failures.insert(kind, Failures { since, last: now, error });
    }

    /// The last error, while verifications back off. They wait as long as they have failed, so the
    /// pauses double.
    pub fn check_back_off(&self, now: Instant) -> Result<(), StoreError> {
        match self.failures.get(&Request::Verify) {
            Some(failures)
                if now < failures.last + failures.duration().clamp(BACK_OFF_MIN, BACK_OFF_MAX) =>
            {
                Err(failures.error.clone())
            }
            _ => Ok(()),
        }
    }

    /// Whether this node reaches the store. Only verifications count, since all nodes make them: a
    /// store that refuses uploads would fail each leader in turn.
    pub fn check(&self, now: Instant) -> Check {
        if let Some(failures) = self.failures.get(&Request::Verify) {
            let is_lasting = failures.duration() >= UNREACHABLE_AFTER;
            return if is_lasting { Check::Failed } else { Check::Unknown };
        }
        let is_fresh = self.verified_at.is_some_and(|at| now - at < VERIFIED_FOR);
        let has_settled = self.recovered.is_none_or(|at| now - at >= RECOVERED_WITHIN);
        if is_fresh && has_settled { Check::Passed } else { Check::Unknown }
    }

    /// The longest run of failures: its duration and its last error.
    pub fn trouble(&self, now: Instant) -> Option<(Duration, String)> {
        let recent = self.failures.values().filter(|failures| failures.is_recent(now));
        recent.map(|failures| (failures.duration(), failures.error.to_string())).max()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An open gate, and a clock in seconds.
    fn open_gate() -> (Gate, impl Fn(u64) -> Instant) {
        let (mut gate, start) = (Gate::default(), Instant::now());
        gate.expect(Some(7));
        gate.verified(7);
        (gate, move |seconds| start + Duration::from_secs(seconds))
    }

    fn fail(gate: &mut Gate, kind: Request, at: Instant) {
        gate.failed(kind, at, at, StoreError::Failed("refused".into()));
    }

    #[test]
    fn a_node_vouches_for_the_store_only_while_no_outage_is_near() {
        let (mut gate, at) = open_gate();
        gate.succeeded(Request::Verify, at(0));
        [0, 10].into_iter().for_each(|second| fail(&mut gate, Request::Put, at(second)));
        assert_eq!([7, 8].map(|second| gate.check(at(second))), [Check::Passed, Check::Unknown]);
        fail(&mut gate, Request::Verify, at(20));
        assert_eq!(gate.check(at(29)), Check::Unknown);
        fail(&mut gate, Request::Verify, at(30));
        assert_eq!(gate.check(at(30)), Check::Failed);
        for (second, check) in [(35, Check::Unknown), (50, Check::Unknown), (55, Check::Passed)] {
            gate.succeeded(Request::Verify, at(second));
            assert_eq!(gate.check(at(second)), check);
        }
    }

    #[test]
    fn a_failure_or_another_id_closes_the_gate() {
        let (mut gate, at) = open_gate();
        gate.expect(Some(7));
        assert!(gate.is_open());
        fail(&mut gate, Request::Get, at(0));
        assert!(!gate.is_open());
        gate.expect(Some(8));
        gate.verified(7);
        assert!(!gate.is_open(), "the answer is about the id before");
        gate.verified(8);
        assert!(gate.is_open());
    }

    #[test]
    fn the_pauses_grow_up_to_their_limit() {
        let (mut gate, at) = open_gate();
        fail(&mut gate, Request::Verify, at(0));
        for (fails, retries) in [(1, 2), (2, 4), (4, 8), (8, 16), (16, 26), (26, 36)] {
            fail(&mut gate, Request::Verify, at(fails));
            assert!(gate.check_back_off(at(retries - 1)).is_err());
            assert!(gate.check_back_off(at(retries)).is_ok());
        }
    }

    #[test]
    fn refused_writes_are_trouble_while_reads_go_on() {
        let (mut gate, at) = open_gate();
        for second in [0, 6, 12] {
            fail(&mut gate, Request::Put, at(second));
            gate.succeeded(Request::Verify, at(second));
            assert!(gate.check_back_off(at(second)).is_ok());
        }
        assert_eq!(gate.trouble(at(13)), Some((Duration::from_secs(12), "refused".into())));
        assert_eq!(gate.trouble(at(12) + FORGOTTEN_AFTER), None, "nobody writes any more");
        gate.succeeded(Request::Put, at(14));
        assert_eq!(gate.trouble(at(14)), None);
    }

    #[test]
    fn the_end_of_an_outage_ends_all_its_trouble() {
        let (mut gate, at) = open_gate();
        fail(&mut gate, Request::List, at(0));
        gate.failed(Request::Verify, at(0), at(10), StoreError::Failed("hangs".into()));
        assert_eq!(gate.trouble(at(10)), Some((Duration::from_secs(10), "hangs".into())));
        gate.succeeded(Request::Verify, at(15));
        gate.failed(Request::Get, at(0), at(30), StoreError::Failed("hangs".into()));
        assert_eq!(gate.trouble(at(30)), None);
    }
}
