//! Initializes authentication, and warns at the start about settings that expose the node or keep
//! clients out.

use crate::auth::Auth;
use crate::base::config::NodeConfig;
use dlog_core::text;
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
    let hosts =
        config.clients.iter().filter_map(|client| Some(client.advertise.rsplit_once(':')?.0.trim_matches(['[', ']'])));
    for host in hosts.filter(|host| !certificates.chain.covers(host)) {
        let renew = text::command("dlog cert node certs", &[&config.name], &text::flag("--host", host));
        tracing::warn!(
            "the node advertises {host}, which is not a name in tls.crt: Kafka clients will refuse to connect. \
             {renew}"
        );
    }
}
