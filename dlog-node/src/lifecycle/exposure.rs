//! Initializes authentication, and warns at the start about settings that expose the node or keep
//! clients out.

use crate::auth::Auth;
use crate::base::config::NodeConfig;
use crate::cluster::health_issues::addresses;
use dlog_replication::Catalogue;
use dlog_storage::Identity;

pub fn begin(config: &NodeConfig, auth: &Auth, catalogue: &Catalogue, identity: &Identity) {
    auth.take_catalogue(catalogue, identity);
    let Some(certificates) = &config.certificates else { return };
    if config.insecure {
        tracing::info!("--insecure has no effect together with --certs");
    }
    if auth.is_open() {
        tracing::warn!(
            "the cluster is open (authentication is off): anyone who reaches it has full access, until you run `dlog \
             cluster close`"
        );
    }
    if let Some(issue) = addresses::uncertified(config, certificates) {
        tracing::warn!("node {}: {}; {}", issue.subject, issue.detail, issue.next);
    }
}
