//! What in a node's own settings keeps clients out.

use crate::state::context::NodeContext;
use dlog_core::text;
use dlog_node_runtime::base::certificates::Certificates;
use dlog_node_runtime::base::config::{NodeConfig, WithoutTls};
use dlog_node_runtime::base::listen_on::{ListenOn, host_of, is_local};
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::NodeInfo;
use std::net::IpAddr;

pub fn issues(context: &NodeContext) -> impl Iterator<Item = NodeTrouble> {
    let config = &context.config;
    let catalogue = context.catalogue();
    let uncertified =
        context.auth.certificates().and_then(|certificates| uncertified(config, &certificates));
    let all = [
        alone(config, &catalogue),
        different_listeners(config, &catalogue),
        ambiguous(config, &catalogue),
    ];
    all.into_iter().chain([uncertified, missing_topics(context)]).flatten()
}

fn missing_topics(context: &NodeContext) -> Option<NodeTrouble> {
    Some(NodeTrouble {
        code: "topics_not_created".into(),
        subject: context.config.name.clone(),
        detail: format!(
            "the topic {} of its --create-topics doesn't exist yet",
            context.missing_topics().first()?
        ),
        next: "wait; if it persists, the node's log has the cause".into(),
        warning: false,
    })
}

fn alone(config: &NodeConfig, catalogue: &Catalogue) -> Option<NodeTrouble> {
    (catalogue.nodes_ever() == 1 && config.single_node_rule(1).is_err()).then(|| NodeTrouble {
        code: "single_not_allowed".into(),
        subject: config.name.clone(),
        detail: "it is the only node and refuses all records, since each would have one copy"
            .into(),
        next: "restart it with --single if one copy is enough, or let other nodes --join it".into(),
        warning: false,
    })
}

/// This is only a warning, because dlog's own clients don't check the host.
pub fn uncertified(config: &NodeConfig, certificates: &Certificates) -> Option<NodeTrouble> {
    let needing_tls =
        config.clients.iter().filter(|client| client.without_tls == WithoutTls::Refused);
    let hosts = needing_tls.map(|client| host_of(&client.advertise));
    let lacking = Vec::from_iter(hosts.filter(|host| !certificates.covers(host)));
    let flags = Vec::from_iter(lacking.iter().map(|host| text::flag("--host", host))).join(" ");
    (!lacking.is_empty()).then(|| NodeTrouble {
        code: "certificate_lacks_host".into(),
        subject: config.name.clone(),
        detail: format!(
            "it advertises {}, which is not a name in tls.crt, so Kafka clients refuse to connect",
            text::escape(&lacking.join(" and "))
        ),
        next: format!(
            "--advertise a name that tls.crt has, or copy a new certificate into its folder ({})",
            text::command("dlog cert node DIR", &[&config.name], &flags)
        ),
        warning: true,
    })
}

fn different_listeners(config: &NodeConfig, catalogue: &Catalogue) -> Option<NodeTrouble> {
    let own = Vec::from_iter(config.clients.iter().map(|client| client.advertise.as_str()));
    let mut others =
        catalogue.nodes().filter(|info| info.name != config.name && info.is_registered());
    let (other, listener) = others.find_map(|other| Some((other, first_mismatch(&own, other)?)))?;
    Some(NodeTrouble {
        code: "listeners_differ".into(),
        subject: config.name.clone(),
        detail: format!(
            "its listeners don't match those of {}, so clients of {} are sent to {}, which they \
             may not reach",
            other.name,
            text::escape(other.client_address_at(listener)),
            text::escape(own.get(listener).unwrap_or(&own[0]))
        ),
        next: "give every node a --listen and an --advertise for each network, in the same order"
            .into(),
        warning: true,
    })
}

/// The first listener of another node whose clients get an address of another network for this one.
fn first_mismatch(own: &[&str], other: &NodeInfo) -> Option<usize> {
    let is_remote = |address: &str| !is_local(host_of(address));
    other.client_addresses().enumerate().position(|(listener, theirs)| {
        let Some(ours) = own.get(listener) else { return true };
        let is_swapped = port_of(ours) != port_of(theirs)
            && own.iter().any(|address| port_of(address) == port_of(theirs))
            && other.client_addresses().any(|address| port_of(address) == port_of(ours));
        is_swapped || (!is_remote(ours) && is_remote(theirs) && is_remote(&other.peer_address))
    })
}

fn port_of(address: &str) -> Option<u16> {
    address.rsplit_once(':')?.1.parse().ok()
}

/// Whether an address is where this node listens for other nodes, or for probes.
fn is_not_for_clients(config: &NodeConfig, address: &str) -> bool {
    let has_port = |listen: &ListenOn| port_of(address) == Some(listen.port());
    let is_for_probes = host_of(address) == host_of(&config.peer_advertise)
        && config.ops_listen.as_ref().is_some_and(has_port)
        && !config.clients.iter().any(|client| has_port(&client.listen));
    address == config.peer_advertise || is_for_probes
}

/// An address that doesn't lead to this node's listener alone.
fn ambiguous(config: &NodeConfig, catalogue: &Catalogue) -> Option<NodeTrouble> {
    config.clients.iter().enumerate().find_map(|(listener, client)| {
        let mut others = catalogue.nodes().filter(|info| info.name != config.name);
        let what = match others.find(|info| info.client_address_at(listener) == client.advertise) {
            Some(other) => format!("as {} does, so clients reach only one of them", other.name),
            None if host_of(&client.advertise)
                .parse::<IpAddr>()
                .is_ok_and(|ip| ip.is_unspecified()) =>
            {
                "which clients on other machines can't connect to".to_owned()
            }
            None if is_not_for_clients(config, &client.advertise) => {
                format!("but its port for clients is {}", client.listen.port())
            }
            None => return None,
        };
        Some(NodeTrouble {
            code: "address_ambiguous".into(),
            subject: config.name.clone(),
            detail: format!("it advertises {}, {what}", text::escape(&client.advertise)),
            next: "restart it with an --advertise HOST:PORT that leads to this node's --listen"
                .into(),
            warning: true,
        })
    })
}
