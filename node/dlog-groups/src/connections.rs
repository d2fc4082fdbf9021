//! [`Connections`]: finds the late requests of Kafka's old transaction protocol.
//!
//! All transactions of a producer have the same epoch there, so a delayed request could end the
//! next one, or add to it. But a client repeats a request on a new connection, and doesn't return
//! to the old one. So what comes on an older connection is late.

use crate::transactions::TransactionError;
use dlog_core::MonotonicTime;
use dlog_core::mutants::{self, Mutant};
use std::collections::BTreeMap;

/// The most senders whose connection is remembered.
const SENDERS_MAX: usize = 10_000;

/// When the newest connection of each sender was accepted.
pub(crate) struct Connections<K> {
    newest: BTreeMap<K, MonotonicTime>,
    /// Stands for all other senders: they may have given up any earlier connection.
    unknown_before: MonotonicTime,
}

impl<K: Ord> Connections<K> {
    pub(crate) fn new(now: MonotonicTime) -> Connections<K> {
        Connections { newest: BTreeMap::new(), unknown_before: now }
    }

    /// Without an earlier coordinator, no sender can have repeated a request elsewhere.
    pub(crate) fn note_first(&mut self) {
        self.unknown_before = MonotonicTime::default();
    }

    /// Takes a request, unless it is late.
    pub(crate) fn admit(
        &mut self,
        now: MonotonicTime,
        sender: K,
        connected: MonotonicTime,
    ) -> Result<(), TransactionError> {
        let newest = self.newest.get(&sender).unwrap_or(&self.unknown_before);
        if connected < *newest && !mutants::is(Mutant::LateRequestTaken) {
            return Err(TransactionError::Late);
        }
        self.set(now, sender, connected);
        Ok(())
    }

    /// Makes a connection the sender's newest, whatever its age.
    pub(crate) fn set(&mut self, now: MonotonicTime, sender: K, connected: MonotonicTime) {
        if self.newest.len() >= SENDERS_MAX && !self.newest.contains_key(&sender) {
            *self = Connections::new(now);
        }
        self.newest.insert(sender, connected);
    }
}
