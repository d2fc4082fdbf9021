//! Initializes authentication, and warns at the start about settings that expose the node or keep
//! clients out.

use crate::cluster::health_issues::addresses;
use dlog_node_runtime::auth::Auth;
use dlog_node_runtime::base::config::NodeConfig;
use dlog_node_runtime::base::listen_on::{host_of, is_local};
use dlog_replication::Catalogue;
use dlog_storage::Identity;

pub fn begin(config: &NodeConfig, auth: &Auth, catalogue: &Catalogue, identity: &Identity) {
    auth.take_catalogue(catalogue, identity);
    warn_if_only_local(config, catalogue);
    let Some(certificates) = &config.certificates else { return };
    if config.insecure {
        tracing::info!("--insecure has no effect together with --certs");
    }
    if auth.is_open() {
        tracing::warn!(
            "the cluster is open (authentication is off): anyone who reaches it has full access, \
             until you run `dlog cluster close`"
        );
    }
    if let Some(issue) = addresses::uncertified(config, certificates) {
        tracing::warn!("node {}: {}; {}", issue.subject, issue.detail, issue.next);
    }
}

/// A node that was restarted without its usual settings would only say that it waits for the
/// others.
fn warn_if_only_local(config: &NodeConfig, catalogue: &Catalogue) {
    if is_local(host_of(&config.peer_advertise))
        && let Some(other) = catalogue
            .nodes()
            .find(|it| it.name != config.name && !is_local(host_of(&it.peer_address)))
    {
        tracing::warn!(
            "the peer address is {}, which {} at {} can't reach from another machine: is \
             --peer-listen or --config missing?",
            config.peer_advertise,
            other.name,
            other.peer_address
        );
    }
}
