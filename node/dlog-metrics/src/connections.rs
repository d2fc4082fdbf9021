//! The counters of a listener.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The reason why a connection was refused or closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RejectReason {
    /// The listener has reached its limit, and all connections have made requests.
    Full,
    /// The address has reached its limit.
    AddressFull,
    /// The connection had made no request, and was closed for a newer one.
    Evicted,
    /// The connection did not send its first bytes in time.
    Silent,
}

impl RejectReason {
    pub const ALL: [RejectReason; 4] = [
        RejectReason::Full,
        RejectReason::AddressFull,
        RejectReason::Evicted,
        RejectReason::Silent,
    ];

    /// The name in metrics.
    pub const fn name(self) -> &'static str {
        match self {
            RejectReason::Full => "full",
            RejectReason::AddressFull => "address_full",
            RejectReason::Evicted => "made_room",
            RejectReason::Silent => "silent",
        }
    }
}

/// The counters of one listener since its start.
#[derive(Debug, Default)]
pub struct ConnectionStats {
    open: AtomicUsize,
    accepted: AtomicU64,
    plain: AtomicUsize,
    handshakes: [AtomicU64; 2],
    rejected: [AtomicU64; RejectReason::ALL.len()],
}

impl ConnectionStats {
    /// Connections open now.
    pub fn open(&self) -> usize {
        self.open.load(Ordering::Relaxed)
    }

    /// The number of accepted connections.
    pub fn accepted(&self) -> u64 {
        self.accepted.load(Ordering::Relaxed)
    }

    /// Open connections without TLS.
    pub fn plain(&self) -> usize {
        self.plain.load(Ordering::Relaxed)
    }

    /// The TLS handshakes so far that succeeded, or those that failed.
    pub fn handshakes(&self, succeeded: bool) -> u64 {
        self.handshakes[usize::from(succeeded)].load(Ordering::Relaxed)
    }

    /// Counts an accepted connection.
    pub fn accept(&self) {
        self.accepted.fetch_add(1, Ordering::Relaxed);
    }

    pub fn set_open(&self, connections: usize) {
        self.open.store(connections, Ordering::Relaxed);
    }

    /// Counts a connection without TLS.
    pub fn add_plain(&self) {
        self.plain.fetch_add(1, Ordering::Relaxed);
    }

    pub fn remove_plain(&self) {
        self.plain.fetch_sub(1, Ordering::Relaxed);
    }

    /// Counts a TLS handshake.
    pub fn handshake(&self, succeeded: bool) {
        self.handshakes[usize::from(succeeded)].fetch_add(1, Ordering::Relaxed);
    }

    /// The number of connections that were refused or closed for this reason.
    pub fn rejected(&self, why: RejectReason) -> u64 {
        self.rejected[why as usize].load(Ordering::Relaxed)
    }

    /// Counts a connection that was refused or closed.
    pub fn count_rejected(&self, why: RejectReason) {
        self.rejected[why as usize].fetch_add(1, Ordering::Relaxed);
    }
}
