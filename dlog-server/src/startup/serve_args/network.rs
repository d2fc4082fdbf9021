//! [`Network`]: where a node listens, what it advertises, and where it finds the other nodes.

use super::client_listeners::{is_named, pair, to_listen_on};
use super::{ServeArgs, without_tls};
use anyhow::{bail, ensure};
use dlog_format::addresses::{Address, check_host_port, parse_initial_cluster};
use dlog_node_runtime::base::certificates::Certificates;
use dlog_node_runtime::base::config::ClientListener;
use dlog_node_runtime::base::listen_on::{ListenOn, is_local};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs};

pub(super) const PEER_LISTEN: &str = "127.0.0.1:7412";
pub(super) const OPS_LISTEN: &str = "127.0.0.1:7413";

/// What Debian and Ubuntu write into `/etc/hosts` for a machine's own name.
const OWN_NAME: Ipv4Addr = Ipv4Addr::new(127, 0, 1, 1);

pub(super) struct Network {
    pub clients: Vec<ClientListener>,
    pub peer_listen: ListenOn,
    pub peer_advertise: String,
    pub ops_listen: ListenOn,
    pub initial_cluster: BTreeMap<String, String>,
    pub join: Vec<String>,
}

impl Network {
    /// Blocks while names are looked up.
    ///
    /// # Errors
    /// Names the setting, its value and what is allowed.
    pub fn from_args(
        args: &ServeArgs,
        certificates: Option<&Certificates>,
    ) -> anyhow::Result<Network> {
        let initial_cluster = args
            .initial_cluster
            .as_deref()
            .map(parse_initial_cluster)
            .transpose()?
            .unwrap_or_default();
        let join = args.join.as_deref().map(parse_join).transpose()?.unwrap_or_default();
        let mut pairs = pair(args.listen.as_deref(), args.advertise.as_deref())?;
        let peer =
            to_listen_on("--peer-listen", args.peer_listen.as_deref().unwrap_or(PEER_LISTEN))?;
        let ops = to_listen_on("--ops-listen", args.ops_listen.as_deref().unwrap_or(OPS_LISTEN))?;
        check_protocol("--ops-listen", &ops, Err("it has no TLS; write HOST:PORT"))?;
        let mut others = initial_cluster.clone();
        let listed = args.name.as_ref().and_then(|name| others.remove(name));
        let node = Node {
            args,
            certificates,
            others: others.into_values().chain(join.clone()).collect(),
            ports: pairs.iter().map(|pair| pair.listen.port).chain([peer.port, ops.port]).collect(),
        };
        for address in initial_cluster.values() {
            check_host_port("an address in --initial-cluster", address)?;
        }
        for address in &join {
            check_host_port("an address in --join", address)?;
        }
        let mut clients = Vec::new();
        let kinds = without_tls::of_listeners(args, &mut pairs, certificates.is_some())?;
        for (pair, without_tls) in pairs.into_iter().zip(kinds) {
            let mut listen = node.listen_on("--listen", &pair.listen)?;
            if args.listen.is_none() {
                listen = listen.with_both_loopbacks();
            }
            if args.is_dev() && pair.listen.is_wildcard() {
                listen.set_name(Some("localhost"));
            }
            // Such a certificate was made for version 0.5, which advertised the address.
            if !node.is_certified(pair.listen.host)
                && node.is_certified(&listen.addresses()[0].ip().to_string())
            {
                listen.set_name(None);
            }
            let advertise = node.advertised("--advertise", pair.advertise, &listen)?;
            clients.push(ClientListener { listen, advertise, without_tls });
        }
        let mut peer_listen = node.listen_on("--peer-listen", &peer)?;
        // A container's own name may be unknown to the other nodes, which version 0.5 gave its
        // address.
        let is_known = listed == Some(peer.to_string()) || node.is_certified(peer.host);
        if !is_known && !is_wildcard(&peer_listen) {
            peer_listen.set_name(None);
        }
        let given = args
            .peer_advertise
            .as_deref()
            .map(|text| Address::parse("--peer-advertise", text))
            .transpose()?;
        let peer_advertise = node.advertised("--peer-advertise", given, &peer_listen)?;
        let ops_listen = ListenOn::resolve("--ops-listen", &ops.to_string())?;
        Ok(Network { clients, peer_listen, peer_advertise, ops_listen, initial_cluster, join })
    }
}

/// What decides the meaning of a node's addresses.
struct Node<'a> {
    args: &'a ServeArgs,
    certificates: Option<&'a Certificates>,
    /// The peer addresses of the other nodes.
    others: Vec<String>,
    /// Those of all its listeners.
    ports: Vec<u16>,
}

impl Node<'_> {
    fn is_certified(&self, host: &str) -> bool {
        self.certificates.is_some_and(|certificates| certificates.covers(host))
    }

    fn check_protocol(&self, flag: &str, address: &Address) -> anyhow::Result<()> {
        if self.certificates.is_some() && is_named(address, "PLAINTEXT") {
            tracing::warn!(
                "{flag} names PLAINTEXT, but with authentication it needs a login and TLS, unless \
                 --anonymous-listener names it"
            );
        }
        check_protocol(
            flag,
            address,
            self.certificates.map(drop).ok_or("it needs --certs (`dlog cert new`)"),
        )
    }

    fn listen_on(&self, flag: &str, address: &Address) -> anyhow::Result<ListenOn> {
        self.check_protocol(flag, address)?;
        let mut listen = ListenOn::resolve(flag, &address.to_string())?;
        if listen.name().is_none_or(is_local) || listen.beyond_loopback().is_some() {
            return Ok(listen);
        }
        match self.wildcard_for(&listen) {
            Some(wildcard) => {
                tracing::info!(
                    "{address} is {listen} on this machine, so {flag} uses all interfaces"
                );
                listen.move_to(wildcard);
            }
            None => tracing::warn!(
                "{address} is {listen} on this machine, so no other machine can connect to {flag}; \
                 if one should, listen on 0.0.0.0:{} and advertise the name",
                address.port
            ),
        }
        Ok(listen)
    }

    /// Where to listen instead, if a name that is loopback here is meant for other machines.
    fn wildcard_for(&self, listen: &ListenOn) -> Option<IpAddr> {
        let may_be_reached = self.certificates.is_some() || self.args.insecure == Some(true);
        if !may_be_reached || self.ports.iter().filter(|port| **port == listen.port()).count() > 1 {
            return None;
        }
        if self.others.is_empty() {
            let may_be_alone =
                self.args.single == Some(true) || self.args.initial_cluster.is_some();
            let is_own_name = listen.addresses().iter().any(|address| address.ip() == OWN_NAME);
            return (may_be_alone && is_own_name).then_some(Ipv4Addr::UNSPECIFIED.into());
        }
        // A name that doesn't resolve yet is that of another machine.
        let found = self
            .others
            .iter()
            .map(|other| other.to_socket_addrs().map(Vec::from_iter).unwrap_or_default());
        let remote = found
            .into_iter()
            .find(|found| !found.iter().any(|address| address.ip().is_loopback()))?;
        let has_only_v6 = !remote.is_empty() && remote.iter().all(|address| address.is_ipv6());
        Some(if has_only_v6 { Ipv6Addr::UNSPECIFIED.into() } else { Ipv4Addr::UNSPECIFIED.into() })
    }

    fn advertised(
        &self,
        flag: &str,
        given: Option<Address>,
        listen: &ListenOn,
    ) -> anyhow::Result<String> {
        let Some(address) = given else {
            ensure!(
                listen.name().is_some() || !is_wildcard(listen),
                "listening on {listen} needs {flag} HOST:PORT, one for each listener: others can't \
                 connect to a wildcard address"
            );
            return Ok(listen.advertised());
        };
        self.check_protocol(flag, &address)?;
        check_host_port(flag, &address.to_string())?;
        if address.is_wildcard() {
            tracing::warn!(
                "{flag} is {address}, which works only on this machine: give its name or its \
                 address"
            );
        }
        Ok(address.to_string())
    }
}

/// Refuses the name of a listener if it promises a protection that the listener lacks. `tls` has
/// the reason if it has no TLS.
fn check_protocol(flag: &str, address: &Address, tls: Result<(), &str>) -> anyhow::Result<()> {
    let Some(name) = address.listener else { return Ok(()) };
    if is_named(address, "SASL_PLAINTEXT") {
        bail!("{flag} has {name}://, which is only for a listener that --listen names so");
    }
    if let Err(why) = tls
        && ["SSL", "SASL_SSL", "https"].iter().any(|protected| is_named(address, protected))
    {
        bail!("{flag} is {name}://{address}, but {why}");
    }
    Ok(())
}

fn is_wildcard(listen: &ListenOn) -> bool {
    listen.addresses().iter().any(|address| address.ip().is_unspecified())
}

/// Parses `HOST:PEERPORT,…`.
fn parse_join(list: &str) -> anyhow::Result<Vec<String>> {
    let parts = list.split(',').map(str::trim).filter(|part| !part.is_empty());
    let addresses = parts.map(|part| Ok(Address::parse("an address in --join", part)?.to_string()));
    let addresses = addresses.collect::<anyhow::Result<Vec<_>>>()?;
    ensure!(
        !addresses.is_empty(),
        "--join is empty; it must be HOST:PEERPORT,… of nodes of the cluster"
    );
    Ok(addresses)
}
