//! Listeners for clients. Each has an advertised address of its own, because a name may be known in
//! one network and not in another.

use super::advertised;
use anyhow::ensure;
use dlog_node::base::config::ClientListener;
use dlog_node::base::listen_on::ListenOn;
use dlog_replication::catalogue::CLIENT_LISTENERS_MAX;

/// The default of `--listen`.
const LISTEN: &str = "127.0.0.1:7411";

/// Pairs the values of `--listen` and `--advertise`. Each value is an address or a comma-separated
/// list.
///
/// # Errors
/// If an address is invalid, or the numbers of addresses differ.
pub(super) fn pair(listen: Option<&[String]>, advertise: Option<&[String]>) -> anyhow::Result<Vec<ClientListener>> {
    let mut listen = addresses(listen);
    if listen.is_empty() {
        listen.push(LISTEN);
    }
    let advertise = addresses(advertise);
    ensure!(
        advertise.is_empty() || advertise.len() == listen.len(),
        "--listen has {} addresses and --advertise {}: give one --advertise for each --listen, in the same order",
        listen.len(),
        advertise.len()
    );
    ensure!(
        listen.len() <= CLIENT_LISTENERS_MAX,
        "--listen has {} addresses; a node has at most {CLIENT_LISTENERS_MAX} listeners for clients",
        listen.len()
    );
    let mut advertised_addresses = advertise.into_iter();
    let pair = |listen| {
        let listen = ListenOn::resolve("--listen", listen)?;
        let advertise = advertised("--advertise", advertised_addresses.next(), &listen)?;
        Ok(ClientListener { listen, advertise })
    };
    listen.into_iter().map(pair).collect()
}

fn addresses(given: Option<&[String]>) -> Vec<&str> {
    let lists = given.unwrap_or_default().iter();
    lists.flat_map(|list| list.split(',')).map(str::trim).filter(|address| !address.is_empty()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn paired(listen: &[&str], advertise: &[&str]) -> anyhow::Result<Vec<(String, String)>> {
        let given = |values: &[&str]| values.iter().map(ToString::to_string).collect::<Vec<_>>();
        let (listen, advertise) = (given(listen), given(advertise));
        let pairs = pair(Some(&listen), Some(&advertise))?;
        Ok(pairs.into_iter().map(|pair| (pair.listen.to_string(), pair.advertise)).collect())
    }

    #[test]
    fn each_listener_has_its_address() {
        let pairs = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
            pairs
                .iter()
                .map(|(listen, advertised_addresses)| (listen.to_string(), advertised_addresses.to_string()))
                .collect()
        };
        let both = pairs(&[("127.0.0.1:1", "n1:1"), ("0.0.0.0:2", "localhost:9")]);
        assert_eq!(paired(&["127.0.0.1:1", "0.0.0.0:2"], &["n1:1", "localhost:9"]).expect("flags"), both);
        assert_eq!(paired(&["127.0.0.1:1, 0.0.0.0:2"], &["n1:1,localhost:9,"]).expect("lists"), both);
        let alike = pairs(&[("127.0.0.1:1", "127.0.0.1:1"), ("127.0.0.1:2", "127.0.0.1:2")]);
        assert_eq!(paired(&["127.0.0.1:1", "127.0.0.1:2"], &[]).expect("told what is listened on"), alike);
        assert_eq!(paired(&[], &["n1:1"]).expect("the default"), pairs(&[(LISTEN, "n1:1")]));
    }

    #[test]
    fn what_does_not_pair_is_refused_with_the_way_out() {
        let many = ["127.0.0.1:1"; CLIENT_LISTENERS_MAX + 1];
        for (listen, advertise, says) in [
            (&["127.0.0.1:1", "127.0.0.1:2"][..], &["n1:1"][..], "one --advertise for each --listen"),
            (&["127.0.0.1:1"], &["n1:1,n1:2"], "--advertise 2"),
            (&["127.0.0.1:1", "0.0.0.0:2"], &[], "0.0.0.0:2 needs --advertise HOST:PORT, one for each listener"),
            (&many, &[], "at most 16"),
        ] {
            let error = paired(listen, advertise).expect_err(says).to_string();
            assert!(error.contains(says), "{error}");
        }
    }
}
