//! Counts failed logins and denied permissions, for the log and for the dry run of `dlog cluster
//! close`.

use super::Permission;
use dlog_protocol::v1;
use dlog_replication::access::{Access, Operation, Resource};
use std::collections::BTreeMap;
use std::net::IpAddr;

/// The most kinds that are counted separately. Further ones are counted together.
const KINDS_MAX: usize = 1000;
/// The least time between two lines in the log for one kind, in milliseconds.
const LOG_INTERVAL_MS: i64 = 60_000;
/// When the table is full, it drops kinds that weren't seen for this many milliseconds.
const STALE_AFTER_MS: i64 = 3_600_000;

/// Why a caller was refused.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Reason {
    Login(String),
    Permission(Operation, Resource, String),
}

/// Refusals that count together.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Kind {
    pub(super) user: String,
    pub(super) address: Option<IpAddr>,
    pub(super) reason: Reason,
}

#[derive(Debug, Default)]
struct Counted {
    count: u64,
    last_ms: i64,
    /// Refusals since the last line in the log, and the time of that line.
    unlogged: u64,
    logged_ms: i64,
}

#[derive(Debug, Default)]
pub(super) struct Refusals {
    kinds: BTreeMap<Kind, Counted>,
    swept_ms: i64,
}

impl Kind {
    fn text(&self) -> String {
        match &self.reason {
            Reason::Login(text) => text.clone(),
            &Reason::Permission(operation, resource, ref name) => {
                Permission { operation, resource, name }.refusal(&self.user)
            }
        }
    }

    fn address(&self) -> String {
        self.address.map(|address| address.to_string()).unwrap_or_default()
    }
}

impl Refusals {
    /// Counts a refusal. It is logged only if it `is_real`; an open cluster lets the caller go on.
    pub(super) fn note(&mut self, mut kind: Kind, is_real: bool, now_ms: i64) {
        if self.kinds.len() >= KINDS_MAX && !self.kinds.contains_key(&kind) {
            if (now_ms - self.swept_ms).abs() >= LOG_INTERVAL_MS {
                self.swept_ms = now_ms;
                self.kinds.retain(|_, counted| now_ms - counted.last_ms < STALE_AFTER_MS);
            }
            kind = Kind {
                user: String::new(),
                address: None,
                reason: Reason::Login("others, too many to list".into()),
            };
        }
        let counted = self.kinds.entry(kind.clone()).or_default();
        (counted.count, counted.last_ms) = (counted.count + 1, now_ms);
        counted.unlogged += u64::from(is_real);
        if is_real && (now_ms - counted.logged_ms).abs() >= LOG_INTERVAL_MS {
            counted.logged_ms = now_ms;
            let times = std::mem::take(&mut counted.unlogged);
            tracing::warn!(
                user = kind.user,
                address = kind.address(),
                reason = kind.text(),
                times,
                "denied a request"
            );
        }
    }

    /// All kinds, except permissions that have been granted since.
    pub(super) fn list(&self, access: &Access) -> Vec<v1::Refusal> {
        let stands = |kind: &Kind| match &kind.reason {
            Reason::Login(_) => true,
            Reason::Permission(operation, resource, name) => {
                !Permission { operation: *operation, resource: *resource, name }
                    .is_held_by(access, &kind.user)
            }
        };
        let message = |(kind, counted): (&Kind, &Counted)| v1::Refusal {
            node: String::new(),
            user: kind.user.clone(),
            address: kind.address(),
            reason: kind.text(),
            count: counted.count,
            last_ms: counted.last_ms,
        };
        self.kinds.iter().filter(|(kind, _)| stands(kind)).map(message).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flood_fills_the_table_only_for_a_while() {
        let mut refusals = Refusals::default();
        let kind = |number: usize| Kind {
            user: String::new(),
            address: None,
            reason: Reason::Login(number.to_string()),
        };
        (0..3 * KINDS_MAX).for_each(|number| refusals.note(kind(number), false, 1));
        let listed = refusals.list(&Access::default());
        assert_eq!(
            (listed.len(), listed.iter().map(|kind| kind.count).sum::<u64>()),
            (KINDS_MAX + 1, 3 * KINDS_MAX as u64)
        );
        (0..2).for_each(|_| refusals.note(kind(5000), false, 1 + STALE_AFTER_MS));
        assert!(refusals.list(&Access::default()).iter().any(|kind| kind.reason == "5000"));
    }
}
