//! Keeps a gate's rules up to date: with the catalogue, and with the folder of `--certs`.

use super::{Gate, Mode, lock};
use crate::certificates::Certificates;
use crate::context::NodeContext;
use dlog_replication::Catalogue;
use dlog_storage::Identity;
use std::sync::Arc;
use std::time::Duration;

/// How often the folder is read. Watching its files would miss a renewal on Kubernetes, which
/// exchanges a link to the folder.
const READ_INTERVAL: Duration = Duration::from_secs(2);

/// Runs until the node stops.
pub async fn follow_catalogue(context: Arc<NodeContext>) {
    let mut catalogues = context.catalogue.clone();
    loop {
        let catalogue = Arc::clone(&catalogues.borrow_and_update());
        context.gate.take_catalogue(&catalogue, &context.identity);
        if catalogues.changed().await.is_err() {
            return;
        }
    }
}

/// Runs until the node stops. The old certificates stay as long as the new ones can't be used.
pub async fn follow_folder(context: Arc<NodeContext>) {
    while let Some(present) = context.gate.certificates() {
        tokio::time::sleep(READ_INTERVAL).await;
        let name = context.config.name.clone();
        let Ok(renewed) = tokio::task::spawn_blocking(move || present.renewed(&name)).await else { return };
        let problem = renewed.as_ref().err().map(|error| format!("{error:#}"));
        let before = std::mem::replace(&mut *lock(&context.gate.certificate_problem), problem.clone());
        match renewed {
            Ok(Some(renewed)) => {
                tracing::info!(fingerprint = %renewed.chain.fingerprint(), until = %renewed.until, "the node uses new certificates");
                context.gate.take_certificates(renewed);
            }
            Err(_) if before.is_none() => tracing::warn!(error = problem, "the node keeps its old certificates"),
            Ok(None) | Err(_) => {}
        }
    }
}

impl Gate {
    /// Takes users, grants and revocations from the catalogue of the node with this identity.
    pub fn take_catalogue(&self, catalogue: &Catalogue, identity: &Identity) {
        let own = catalogue.node(identity.node).filter(|info| info.is_registered());
        let (access, is_current) = (catalogue.access(), own.is_some_and(|info| info.boot >= identity.boot.number));
        let has_changed = self.rules.send_if_modified(|rules| {
            let mode = match () {
                () if access.is_closed() => Mode::Closed,
                // A new node applies old commands first, from a time when the cluster was open.
                () if own.is_none() && rules.certificates.is_some() => Mode::Unknown,
                () => Mode::Open,
            };
            if mode == Mode::Closed {
                std::mem::take(&mut rules.while_open).cancel();
            }
            let before = (rules.mode, rules.is_current, rules.access.version());
            (rules.mode, rules.is_current, rules.access) = (mode, is_current, Arc::clone(access));
            before != (mode, is_current, access.version())
        });
        if has_changed {
            lock(&self.token_uses).retain(|id, _| access.token(id).is_some());
            lock(&self.quotas).forget_idle();
        }
    }

    fn take_certificates(&self, renewed: Certificates) {
        self.rules.send_modify(|rules| {
            rules.ca_changes += u64::from(rules.certificates.as_ref().is_some_and(|old| old.ca != renewed.ca));
            rules.certificates = Some(Arc::new(renewed));
        });
    }
}
