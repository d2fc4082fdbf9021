//! Checks whether clients can reach the nodes at their advertised addresses. The node that computes
//! the cluster's health connects to each.

use crate::state::context::NodeContext;
use dlog_core::NodeId;
use dlog_node_runtime::base::config::NodeConfig;
use dlog_node_runtime::base::listen_on::{host_of, is_local};
use dlog_protocol::names;
use dlog_replication::health::Reason;
use std::collections::BTreeMap;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;
use tokio::task::JoinSet;

/// The longest wait for a connection. It is shorter than the wait for the nodes' reports, which are
/// requested at the same time.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(700);

/// A warning for each node whose address for clients accepts no connection from here. This includes
/// nodes that are down.
pub async fn unreachable(context: &NodeContext) -> BTreeMap<NodeId, Reason> {
    let mut tries = JoinSet::new();
    for info in context.catalogue().nodes().filter(|info| info.is_registered()) {
        if context.may_have_moved(info) {
            continue;
        }
        // One of several listeners may serve the host of a container, which can't be tried from
        // here.
        let can_try = |address: &&String| {
            info.further_client_addresses.is_empty() || !is_local(host_of(address))
        };
        for address in info.client_addresses().filter(can_try).cloned() {
            let node = info.node;
            let name = info.name.clone();
            tries.spawn(async move { (node, name, connect(&address).await.err(), address) });
        }
    }
    let mut found = BTreeMap::new();
    while let Some(tried) = tries.join_next().await {
        if let Ok((node, name, Some(why), address)) = tried {
            found.insert(node, warning(&context.config.name, &name, &address, &why));
        }
    }
    found
}

/// Tries a connection, and closes it again.
pub async fn connect(address: &str) -> Result<(), String> {
    match tokio::time::timeout(CONNECT_TIMEOUT, names::connect(address)).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(error)) => Err(error.to_string()),
        Err(_) => Err(names::trouble_of(address).unwrap_or_else(|| "no answer".to_string())),
    }
}

/// Where the other nodes can reach a listener for clients, whatever it advertises. `None` if the
/// peer address is itself translated, and so says nothing about the machine's other ports.
pub async fn direct_address(config: &NodeConfig) -> Option<String> {
    let (host, _) = config.peer_advertise.rsplit_once(':')?;
    let mut own = names::resolve(&config.peer_advertise).await.ok()?;
    // Only an address of this machine can be bound.
    own.retain(|peer| {
        peer.port() == config.peer_listen.port() && UdpSocket::bind((peer.ip(), 0)).is_ok()
    });
    let takes = |bound: &SocketAddr, peer: &SocketAddr| {
        bound.ip() == peer.ip()
            || (bound.ip().is_unspecified() && (bound.is_ipv6() || peer.is_ipv4()))
    };
    let bound = || config.clients.iter().flat_map(|client| client.listen.addresses());
    match bound().find(|bound| own.iter().any(|peer| takes(bound, peer))) {
        Some(bound) => Some(format!("{host}:{}", bound.port())),
        None if own.is_empty() => None,
        None => bound()
            .find(|bound| !bound.ip().is_loopback() && !bound.ip().is_unspecified())
            .map(ToString::to_string),
    }
}

/// This is only a warning: clients on other machines may reach the node.
fn warning(asked: &str, name: &str, address: &str, why: &str) -> Reason {
    let detail = format!(
        "it advertises the address {address} to clients, but {asked} can't connect to it: {why}"
    );
    let next = format!(
        "if clients can't connect either, restart {name} with --advertise HOST:PORT set to an \
         address that they can reach; if a firewall blocks the port, `dlog node drain {name}` \
         moves its leaderships away"
    );
    Reason::new("address_unreachable", name, detail, next)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_is_tried() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("bound").to_string();
        assert_eq!(connect(&address).await, Ok(()));
        drop(listener);
        let why = connect(&address).await.expect_err("nobody listens");
        let told = warning("n1", "n2", &address, &why);
        assert!(
            told.detail.contains(&address)
                && told.detail.contains(&why)
                && told.next.contains("--advertise")
        );
        connect("no address").await.expect_err("nonsense");
    }
}
