//! The limiter of a listener: decides which connections are accepted, and which must be closed for
//! a new one.
//!
//! A connection without a request so far is *pending*. Only few may be pending, and one of them is
//! closed for the next. So clients that open connections and send nothing (or only a preface)
//! replace only each other's connections, and a client that sends a request at once is always
//! accepted. A connection that has made a request is never closed for another one.

use dlog_metrics::connections::{ConnectionStats, RejectReason};
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio_util::sync::CancellationToken;

/// The limits of one listener.
#[derive(Clone, Copy, Debug)]
pub struct ListenerLimits {
    /// Connections of any kind.
    pub connections: usize,
    /// More connections, for Kafka's clients that have made a request.
    pub kafka: usize,
    /// Connections from one address.
    pub per_address: usize,
    /// Connections that have not made a request yet.
    pub pending_max: usize,
    /// Bytes that a connection must send before the server allocates buffers for it.
    pub first_bytes: usize,
    /// Recognises by its first four bytes a connection that is accepted at once. Its client may
    /// wait for an answer before it sends as many bytes as `first_bytes`.
    pub is_short_start: Option<fn(&[u8]) -> bool>,
    /// The longest time until these bytes must have arrived.
    pub silence_max: Duration,
    /// The longest time that a TLS handshake may take.
    pub handshake_timeout: Duration,
    /// Whether some refused clients get the reason, as the answer to their first request.
    pub sends_reason: bool,
    /// The limit on file handles, if it reduces the number of connections.
    pub few_handles: Option<u64>,
}

impl ListenerLimits {
    /// The text for a refused client from this address.
    pub fn refusal(&self, why: RejectReason, address: IpAddr) -> String {
        let whose = if why == RejectReason::AddressFull {
            format!(" from {address}")
        } else {
            String::new()
        };
        let slots =
            if why == RejectReason::AddressFull { self.per_address } else { self.connections };
        let advice = match self.few_handles {
            Some(limit) if why == RejectReason::Full => {
                format!(
                    "it is limited to {limit} file handles: raise the hard limit (`ulimit -Hn`)"
                )
            }
            _ => "close some of them".to_string(),
        };
        format!(
            "the node has reached its limit of {slots} connections{whose}; {advice}, or use \
             another node"
        )
    }
}

#[derive(Debug, Default)]
struct Inside {
    next: u64,
    open: usize,
    /// How many of the open ones count against [`ListenerLimits::kafka`].
    kafka: usize,
    by_address: BTreeMap<IpAddr, usize>,
    /// The pending connections by age, each with its start, its address and the token that closes
    /// it.
    pending: BTreeMap<u64, (Instant, IpAddr, CancellationToken)>,
}

impl Inside {
    /// Takes the pending connection that must give up its slot. The older half may stay for
    /// `patience`. Otherwise many simultaneous clients would evict each other before any handshake
    /// completes.
    fn take_pending(&mut self, patience: Duration) -> Option<(IpAddr, CancellationToken)> {
        let (_, (oldest, ..)) = self.pending.first_key_value()?;
        let spared = if oldest.elapsed() < patience { (self.pending.len() - 1) / 2 } else { 0 };
        let number = *self.pending.keys().nth(spared)?;
        self.pending.remove(&number).map(|(_, address, leave)| (address, leave))
    }

    /// Releases the slot of a connection.
    fn release(&mut self, address: IpAddr) {
        self.open -= 1;
        if let Some(count) = self.by_address.get_mut(&address) {
            *count -= 1;
            if *count == 0 {
                self.by_address.remove(&address);
            }
        }
    }
}

/// The limiter of one listener.
#[derive(Debug)]
pub struct ConnectionLimiter {
    limits: ListenerLimits,
    stats: Arc<ConnectionStats>,
    inside: Mutex<Inside>,
}

impl ConnectionLimiter {
    pub fn new(limits: ListenerLimits, stats: Arc<ConnectionStats>) -> Arc<ConnectionLimiter> {
        Arc::new(ConnectionLimiter { limits, stats, inside: Mutex::default() })
    }

    pub fn limits(&self) -> ListenerLimits {
        self.limits
    }

    pub fn stats(&self) -> &ConnectionStats {
        &self.stats
    }

    fn inside(&self) -> MutexGuard<'_, Inside> {
        self.inside.lock().expect("no holder panics")
    }

    /// Accepts a connection. If necessary, closes a pending connection for it.
    ///
    /// # Errors
    /// The reason why the connection is refused.
    pub fn enter(
        self: &Arc<ConnectionLimiter>,
        remote: SocketAddr,
    ) -> Result<ConnectionSlot, RejectReason> {
        let address = remote.ip().to_canonical();
        let mut inside = self.inside();
        let here = inside.by_address.get(&address).copied().unwrap_or(0);
        let full = inside.open - inside.kafka >= self.limits.connections;
        let refused = match () {
            () if here >= self.limits.per_address => Some(RejectReason::AddressFull),
            () if full && inside.pending.is_empty() => Some(RejectReason::Full),
            () => None,
        };
        if let Some(why) = refused {
            self.stats.count_rejected(why);
            return Err(why);
        }
        if (full || inside.pending.len() >= self.limits.pending_max)
            && let Some((address, leave)) = inside.take_pending(self.limits.handshake_timeout)
        {
            // Release its slot now, and not only when the connection has really closed.
            inside.release(address);
            self.stats.count_rejected(RejectReason::Evicted);
            leave.cancel();
        }
        let number = inside.next;
        let leave = CancellationToken::new();
        inside.next += 1;
        inside.open += 1;
        inside.pending.insert(number, (Instant::now(), address, leave.clone()));
        *inside.by_address.entry(address).or_default() += 1;
        self.stats.set_open(inside.open);
        self.stats.accept();
        let pending = Arc::new(PendingConnection {
            limiter: Arc::clone(self),
            number,
            settled: AtomicBool::new(false),
        });
        Ok(ConnectionSlot { pending, address, leave, is_plain: false, is_kafka: false })
    }
}

/// Whether a connection has made a request: shared between the connection and its requests.
#[derive(Debug)]
pub struct PendingConnection {
    limiter: Arc<ConnectionLimiter>,
    number: u64,
    settled: AtomicBool,
}

impl PendingConnection {
    /// Notes that the connection has made a request. From then on it isn't closed for a newer one.
    pub fn settle(&self) {
        if !self.is_settled() && self.limiter.inside().pending.remove(&self.number).is_some() {
            self.settled.store(true, Ordering::Relaxed);
        }
    }

    /// Whether the connection has made a request.
    pub fn is_settled(&self) -> bool {
        self.settled.load(Ordering::Relaxed)
    }
}

/// The slot of an accepted connection. Dropping it releases the slot.
#[derive(Debug)]
pub struct ConnectionSlot {
    pending: Arc<PendingConnection>,
    address: IpAddr,
    leave: CancellationToken,
    is_plain: bool,
    is_kafka: bool,
}

impl ConnectionSlot {
    /// Moves a connection that isn't pending to the slots for Kafka's clients, if one is free.
    pub fn count_as_kafka(&mut self) {
        if !self.is_kafka && self.pending.is_settled() {
            let limiter = &self.pending.limiter;
            let mut inside = limiter.inside();
            self.is_kafka = inside.kafka < limiter.limits.kafka;
            inside.kafka += usize::from(self.is_kafka);
        }
    }

    /// Counts the connection among those without TLS, until it ends. Call it once at most.
    pub fn count_as_plain(&mut self) {
        self.is_plain = true;
        self.pending.limiter.stats.add_plain();
    }

    /// The connection's pending state, which its first request ends.
    pub fn pending(&self) -> &Arc<PendingConnection> {
        &self.pending
    }

    /// Cancelled when the connection must close for a newer one.
    pub fn leave(&self) -> &CancellationToken {
        &self.leave
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let limiter = &self.pending.limiter;
        if self.is_plain {
            limiter.stats.remove_plain();
        }
        let mut inside = limiter.inside();
        inside.kafka -= usize::from(self.is_kafka);
        let was_pending = inside.pending.remove(&self.pending.number).is_some();
        // The slot of a connection that was closed for a newer one is already released.
        if was_pending || self.pending.is_settled() {
            inside.release(self.address);
        }
        limiter.stats.set_open(inside.open);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limiter(
        connections: usize,
        per_address: usize,
        pending_max: usize,
    ) -> Arc<ConnectionLimiter> {
        let handshake_timeout = Duration::from_secs(5);
        let limits = ListenerLimits {
            connections,
            per_address,
            pending_max,
            handshake_timeout,
            ..ListenerLimits::of_clients()
        };
        ConnectionLimiter::new(limits, Arc::default())
    }

    fn from(host: u8) -> SocketAddr {
        SocketAddr::from(([127, 0, 0, host], 1))
    }

    #[test]
    fn the_first_of_a_crowd_stay_until_their_time_is_over() {
        for (handshake_timeout, stay) in
            [(Duration::MAX, [0, 1, 97, 98, 99]), (Duration::ZERO, [95, 96, 97, 98, 99])]
        {
            let limits = ListenerLimits {
                pending_max: 5,
                handshake_timeout,
                ..ListenerLimits::of_clients()
            };
            let limiter = ConnectionLimiter::new(limits, Arc::default());
            let crowd =
                Vec::from_iter((0..100).map(|host| limiter.enter(from(host)).expect("room")));
            assert_eq!(
                Vec::from_iter((0..100).filter(|at| !crowd[*at].leave().is_cancelled())),
                stay
            );
        }
    }

    #[test]
    fn the_longest_waiting_newcomer_makes_room() {
        let limiter = limiter(100, 100, 2);
        let [first, second] = [1, 1].map(|host| limiter.enter(from(host)).expect("room"));
        first.pending().settle();
        let third = limiter.enter(from(1)).expect("room for a second newcomer");
        let fourth = limiter.enter(from(1)).expect("in another one's place");
        assert!(!first.leave().is_cancelled(), "it has made a request");
        assert!(
            second.leave().is_cancelled()
                && !third.leave().is_cancelled()
                && !fourth.leave().is_cancelled()
        );
        assert_eq!(limiter.stats().rejected(RejectReason::Evicted), 1);
        second.pending().settle();
        assert!(!second.pending().is_settled(), "too late");
        drop(second);
        assert_eq!(limiter.stats().open(), 3);
        drop((first, third, fourth));
        assert_eq!(limiter.stats().open(), 0);
    }

    #[test]
    fn a_full_house_takes_newcomers_places_only() {
        let limiter = limiter(2, 100, 2);
        let [first, second] = [1, 1].map(|host| limiter.enter(from(host)).expect("room"));
        first.pending().settle();
        let third = limiter.enter(from(1)).expect("in the second one's place");
        assert!(second.leave().is_cancelled());
        drop(second);
        third.pending().settle();
        assert_eq!(limiter.enter(from(1)).err(), Some(RejectReason::Full));
        drop(first);
        assert!(limiter.enter(from(1)).is_ok());
    }

    #[test]
    fn kafkas_clients_fill_their_own_slots_first() {
        let limiter = ConnectionLimiter::new(
            ListenerLimits { connections: 1, kafka: 2, ..ListenerLimits::of_clients() },
            Arc::default(),
        );
        for _ in 0..2 {
            let _held = [1, 2, 3].map(|host| {
                let mut slot = limiter.enter(from(host)).expect("room");
                slot.pending().settle();
                // Each request does so.
                slot.count_as_kafka();
                slot.count_as_kafka();
                slot
            });
            assert_eq!(
                (limiter.enter(from(4)).err(), limiter.stats().open()),
                (Some(RejectReason::Full), 3)
            );
        }
    }

    #[test]
    fn one_address_has_its_share() {
        let limiter = limiter(100, 1, 100);
        let first = limiter.enter(from(1)).expect("room");
        assert_eq!(limiter.enter(from(1)).err(), Some(RejectReason::AddressFull));
        let mapped: SocketAddr = "[::ffff:127.0.0.1]:9".parse().expect("an address");
        assert_eq!(
            limiter.enter(mapped).err(),
            Some(RejectReason::AddressFull),
            "the same address in another form"
        );
        assert!(limiter.enter(from(2)).is_ok());
        drop(first);
        assert!(limiter.enter(from(1)).is_ok());
        assert_eq!(limiter.stats().rejected(RejectReason::AddressFull), 2);
    }
}
