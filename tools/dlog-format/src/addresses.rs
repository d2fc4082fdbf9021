//! The addresses of nodes, as flags give them.

use anyhow::{bail, ensure};
use dlog_core::text::check_name;
use std::collections::BTreeMap;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

/// `HOST:PORT`, or `NAME://HOST:PORT` as in Kafka's settings. Its host may not resolve yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Address<'a> {
    /// The name of the listener, such as `PLAINTEXT`.
    pub listener: Option<&'a str>,
    /// An IPv6 address has no brackets here. Kafka leaves the host empty for all interfaces.
    pub host: &'a str,
    pub port: u16,
}

impl<'a> Address<'a> {
    /// Takes a text apart, whatever its host is. `None` if it has no port.
    pub fn split(text: &'a str) -> Option<Address<'a>> {
        let (listener, rest) =
            text.trim().split_once("://").map_or((None, text), |(name, rest)| (Some(name), rest));
        let (host, port) = rest.trim().rsplit_once(':')?;
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        Some(Address { listener, host, port: port.parse().ok()? })
    }

    /// An address to connect to.
    ///
    /// # Errors
    /// The flag, its value and what is allowed.
    pub fn parse(flag: &str, text: &'a str) -> anyhow::Result<Address<'a>> {
        match Address::split(text) {
            Some(address) if !address.host.is_empty() && address.port > 0 => Ok(address),
            _ => bail!(
                "{flag} is {text:?}; it must be HOST:PORT with a port from 1 to 65535, like \
                 db1:7411"
            ),
        }
    }

    /// Whether the host has the form of a name or of an IP address.
    pub fn has_valid_host(&self) -> bool {
        let without_zone = self.host.split('%').next().unwrap_or_default();
        let is_of_name = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        without_zone.parse::<Ipv6Addr>().is_ok()
            || (!self.host.is_empty() && self.host.chars().all(is_of_name))
    }

    /// Whether a listener at this address takes connections on all interfaces.
    pub fn is_wildcard(&self) -> bool {
        self.host.is_empty() || self.host.parse::<IpAddr>().is_ok_and(|ip| ip.is_unspecified())
    }

    /// Where a program on the same machine reaches a listener at this address.
    pub fn on_own_machine(&self) -> String {
        if self.is_wildcard() && self.host.contains(':') {
            SocketAddr::from((Ipv6Addr::LOCALHOST, self.port)).to_string()
        } else if self.is_wildcard() {
            format!("127.0.0.1:{}", self.port)
        } else {
            self.to_string()
        }
    }
}

/// `HOST:PORT`, without the listener's name.
impl fmt::Display for Address<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host {
            "" => write!(f, "0.0.0.0:{}", self.port),
            host if host.contains(':') => write!(f, "[{host}]:{}", self.port),
            host => write!(f, "{host}:{}", self.port),
        }
    }
}

/// Checks that an address can work, as far as its form shows.
///
/// # Errors
/// The flag, its value and what is allowed.
pub fn check_host_port(flag: &str, text: &str) -> anyhow::Result<()> {
    let address = Address::parse(flag, text)?;
    ensure!(
        address.has_valid_host() && address.listener.is_none(),
        "{flag} is {text:?}; it must be HOST:PORT, like db1:7411, 10.0.0.1:7411 or [fd00::1]:7411"
    );
    Ok(())
}

/// Parses `n1=HOST:PORT,n2=…`.
///
/// # Errors
/// The part that is wrong: no `=`, a bad name, a bad address, or a name or address given twice.
pub fn parse_initial_cluster(list: &str) -> anyhow::Result<BTreeMap<String, String>> {
    let mut nodes = BTreeMap::new();
    for part in list.split(',').map(str::trim).filter(|p| !p.is_empty()) {
        let Some((name, address)) = part.split_once('=') else {
            bail!("--initial-cluster has {part:?}; each part must be NAME=HOST:PEERPORT");
        };
        check_name("a name in --initial-cluster", name).map_err(anyhow::Error::msg)?;
        let address = Address::parse("an address in --initial-cluster", address)?.to_string();
        ensure!(
            !nodes.values().any(|a| *a == address),
            "--initial-cluster gives the address {address} to two nodes"
        );
        ensure!(
            nodes.insert(name.to_string(), address).is_none(),
            "--initial-cluster names {name} twice: two nodes can't share a name"
        );
    }
    ensure!(!nodes.is_empty(), "--initial-cluster is empty; it must be NAME=HOST:PEERPORT,…");
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spellings_are_understood_or_refused() {
        for (text, plain) in [
            ("PLAINTEXT://kafka:9092", "kafka:9092"),
            (" http://db_1.example.:1", "db_1.example.:1"),
            ("OUTER://[fd00::1]:1", "[fd00::1]:1"),
            ("::1:9092", "[::1]:9092"),
            ("[fe80::1%2]:1", "[fe80::1%2]:1"),
        ] {
            assert_eq!(Address::parse("--flag", text).expect(text).to_string(), plain);
            check_host_port("--flag", plain).expect(plain);
        }
        for text in [
            ":1",
            "h",
            "h:0",
            "h:1/",
            "a b:1",
            "u@h:1",
            "PLAINTEXT:h:1",
            "fd00::1",
            "${HOST}:1",
            "a:1;b:2",
        ] {
            let error = check_host_port("--flag", text).expect_err(text).to_string();
            assert!(error.contains("--flag") && error.contains("HOST:PORT"), "{error}");
        }
    }

    #[test]
    fn the_list_names_each_node_once() {
        assert_eq!(parse_initial_cluster("a=h:1,b=h:2").expect("valid").len(), 2);
        for (list, says) in [
            ("a=h:1,a=h:2", "twice"),
            ("a=h:1,b=h:1", "two nodes"),
            ("a", "NAME=HOST"),
            ("a=h", "HOST:PORT"),
            ("", "empty"),
        ] {
            let error = parse_initial_cluster(list).expect_err(list).to_string();
            assert!(error.contains(says), "{list}: {error}");
        }
    }
}
