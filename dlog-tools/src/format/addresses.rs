//! The addresses of nodes, as flags give them.

use anyhow::{bail, ensure};
use dlog_core::text::check_name;
use std::collections::BTreeMap;

/// Checks the form of an address that may name a host which doesn't resolve yet.
///
/// # Errors
/// The flag, its value and what is allowed.
pub fn check_host_port(flag: &str, text: &str) -> anyhow::Result<()> {
    let port = text.rsplit_once(':').and_then(|(host, port)| (!host.is_empty()).then_some(port)?.parse::<u16>().ok());
    ensure!(port.is_some_and(|p| p > 0), "{flag} is {text:?}; it must be HOST:PORT with a port from 1 to 65535");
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
        check_host_port("an address in --initial-cluster", address)?;
        ensure!(!nodes.values().any(|a| a == address), "--initial-cluster gives the address {address} to two nodes");
        ensure!(
            nodes.insert(name.to_string(), address.to_string()).is_none(),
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
