//! Updates the rules of [`Auth`] when the catalogue or the node's certificates change.

use super::{Auth, Mode, lock};
use crate::base::certificates::Certificates;
use dlog_replication::Catalogue;
use dlog_storage::Identity;
use std::sync::Arc;
use std::sync::atomic::Ordering;

impl Auth {
    /// Takes users, grants and revocations from the catalogue of the node with this identity.
    pub fn take_catalogue(&self, catalogue: &Catalogue, identity: &Identity) {
        let own = catalogue.node(identity.node).filter(|info| info.is_registered());
        let access = catalogue.access();
        let is_current = own.is_some_and(|info| info.boot >= identity.boot.number);
        let has_changed = self.rules.send_if_modified(|rules| {
            let is_current = is_current && !self.awaits_users();
            let mode = match () {
                () if access.is_closed() => Mode::Closed,
                // A new node applies old commands first, from a time when the cluster was open.
                () if own.is_none() && rules.certificates.is_some() => Mode::Unknown,
                () => Mode::Open,
            };
            if mode == Mode::Closed {
                std::mem::take(&mut rules.while_open).cancel();
            }
            let before = (rules.mode, rules.is_current, rules.access.version(), rules.level);
            rules.level = catalogue.level();
            (rules.mode, rules.is_current, rules.access) = (mode, is_current, Arc::clone(access));
            before != (mode, is_current, access.version(), rules.level)
        });
        if has_changed {
            lock(&self.token_uses).retain(|id, _| access.token(id).is_some());
            lock(&self.quotas).forget_idle();
        }
    }

    /// While this is set, clients are told to try again. It counts from the next catalogue that is
    /// taken.
    pub fn set_awaits_users(&self, awaits: bool) {
        self.awaits_users.store(awaits, Ordering::Release);
    }

    pub fn awaits_users(&self) -> bool {
        self.awaits_users.load(Ordering::Acquire)
    }

    /// Stores why the certificates in the folder can't be used. Returns the problem before it.
    pub fn note_certificate_problem(&self, problem: Option<String>) -> Option<String> {
        std::mem::replace(&mut lock(&self.certificate_problem), problem)
    }

    pub fn take_certificates(&self, renewed: Certificates) {
        self.rules.send_modify(|rules| {
            rules.ca_changes +=
                u64::from(rules.certificates.as_ref().is_some_and(|old| {
                    (&old.ca, &old.users_ca) != (&renewed.ca, &renewed.users_ca)
                }));
            rules.certificates = Some(Arc::new(renewed));
        });
    }
}
