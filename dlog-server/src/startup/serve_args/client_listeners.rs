//! Pairs the values of `--listen` and `--advertise`. Each listener has an advertised address of its
//! own, because a name may be known in one network and not in another.

use anyhow::{Context, bail, ensure};
use dlog_format::addresses::Address;
use dlog_replication::catalogue::CLIENT_LISTENERS_MAX;

/// The default of `--listen`.
const LISTEN: &str = "127.0.0.1:7411";

/// One listener as it was given.
pub(super) struct Pair<'a> {
    pub listen: Address<'a>,
    pub advertise: Option<Address<'a>>,
}

impl Pair<'_> {
    pub fn forget_name(&mut self) {
        self.listen.listener = None;
        self.advertise = self.advertise.take().map(|address| Address { listener: None, ..address });
    }
}

/// Each value is an address or a comma-separated list. Addresses belong together by their
/// listeners' names if they all have one, as in Kafka, and otherwise by their order.
///
/// # Errors
/// If an address is invalid, or an advertised one has no listener.
pub(super) fn pair<'a>(
    listen: Option<&'a [String]>,
    advertise: Option<&'a [String]>,
) -> anyhow::Result<Vec<Pair<'a>>> {
    let mut listen = addresses(listen);
    if listen.is_empty() {
        listen.push(LISTEN);
    }
    ensure!(
        listen.len() <= CLIENT_LISTENERS_MAX,
        "--listen has {} addresses; a node has at most {CLIENT_LISTENERS_MAX} listeners for \
         clients",
        listen.len()
    );
    let alone = |text| Ok(Pair { listen: to_listen_on("--listen", text)?, advertise: None });
    let mut pairs = listen.into_iter().map(alone).collect::<anyhow::Result<Vec<_>>>()?;
    ensure!(
        !pairs.iter().any(|pair| is_named(&pair.listen, "CONTROLLER")),
        "--listen has a listener CONTROLLER; leave it out: dlog has no controllers, and its nodes \
         use --peer-listen"
    );
    let advertise =
        addresses(advertise).into_iter().map(|text| Address::parse("--advertise", text));
    let advertise = advertise.collect::<anyhow::Result<Vec<_>>>()?;
    let by_name =
        pairs.iter().map(|pair| &pair.listen).chain(&advertise).all(|it| it.listener.is_some());
    ensure!(
        by_name || advertise.is_empty() || advertise.len() == pairs.len(),
        "--listen has {} addresses and --advertise {}: give one --advertise for each --listen, in \
         the same order",
        pairs.len(),
        advertise.len()
    );
    for address in advertise {
        let name = address.listener.unwrap_or_default();
        let fits = |pair: &&mut Pair| {
            pair.advertise.is_none() && (!by_name || is_named(&pair.listen, name))
        };
        let Some(pair) = pairs.iter_mut().find(fits) else {
            bail!(
                "--advertise has {name}://{address}, for which --listen lacks an address \
                 {name}://HOST:PORT"
            );
        };
        pair.advertise = Some(address);
    }
    Ok(pairs)
}

/// An address to listen on, which may have no host and the port 0.
pub(super) fn to_listen_on<'a>(flag: &str, text: &'a str) -> anyhow::Result<Address<'a>> {
    Address::split(text).with_context(|| {
        format!("{flag} is {text:?}; it must be HOST:PORT with a host of this machine")
    })
}

pub(super) fn is_named(address: &Address, name: &str) -> bool {
    address.listener.is_some_and(|own| own.eq_ignore_ascii_case(name))
}

pub(super) fn addresses(given: Option<&[String]>) -> Vec<&str> {
    let lists = given.unwrap_or_default().iter();
    lists
        .flat_map(|list| list.split(','))
        .map(str::trim)
        .filter(|address| !address.is_empty())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::super::{Network, ServeArgs};
    use super::*;

    fn paired(listen: &[&str], advertise: &[&str]) -> anyhow::Result<Vec<(String, String)>> {
        let given = |values: &[&str]| values.iter().map(ToString::to_string).collect::<Vec<_>>();
        let args = ServeArgs {
            listen: Some(given(listen)),
            advertise: Some(given(advertise)),
            ..ServeArgs::default()
        };
        let pairs = Network::from_args(&args, None)?.clients;
        Ok(pairs.into_iter().map(|pair| (pair.listen.to_string(), pair.advertise)).collect())
    }

    #[test]
    fn each_listener_has_its_address() {
        let pairs = |pairs: &[(&str, &str)]| -> Vec<(String, String)> {
            pairs
                .iter()
                .map(|(listen, advertised_addresses)| {
                    (listen.to_string(), advertised_addresses.to_string())
                })
                .collect()
        };
        let both = pairs(&[("127.0.0.1:1", "n1:1"), ("0.0.0.0:2", "localhost:9")]);
        assert_eq!(
            paired(&["127.0.0.1:1", "0.0.0.0:2"], &["n1:1", "localhost:9"]).expect("flags"),
            both
        );
        assert_eq!(
            paired(&["127.0.0.1:1, 0.0.0.0:2"], &["n1:1,localhost:9,"]).expect("lists"),
            both
        );
        let kafkas = paired(&["IN://127.0.0.1:1,OUT://:2"], &["out://localhost:9,IN://n1:1"]);
        assert_eq!(kafkas.expect("by their names"), both);
        assert_eq!(paired(&["localhost:1"], &[]).expect("a name")[0].1, "localhost:1");
        let alike = pairs(&[("127.0.0.1:1", "127.0.0.1:1"), ("127.0.0.1:2", "127.0.0.1:2")]);
        assert_eq!(
            paired(&["127.0.0.1:1", "127.0.0.1:2"], &[]).expect("told what is listened on"),
            alike
        );
        assert_eq!(paired(&[], &["n1:1"]).expect("the default"), pairs(&[(LISTEN, "n1:1")]));
    }

    #[test]
    fn what_does_not_pair_is_refused_with_the_way_out() {
        let many = ["127.0.0.1:1"; CLIENT_LISTENERS_MAX + 1];
        for (listen, advertise, says) in [
            (
                &["127.0.0.1:1", "127.0.0.1:2"][..],
                &["n1:1"][..],
                "one --advertise for each --listen",
            ),
            (&["127.0.0.1:1"], &["n1:1,n1:2"], "--advertise 2"),
            (
                &["127.0.0.1:1", "0.0.0.0:2"],
                &[],
                "0.0.0.0:2 needs --advertise HOST:PORT, one for each listener",
            ),
            (&["A://:1"], &["B://n1:1"], "lacks an address B://HOST:PORT"),
            (&["A://:1,CONTROLLER://:2"], &["A://n1:1"], "leave it out"),
            (&["SSL://:1"], &["n1:1"], "needs --certs"),
            (&[":1"], &["${HOST}:1"], "like db1:7411"),
            (&["9092"], &[], "HOST:PORT"),
            (&many, &[], "at most 16"),
        ] {
            let error = paired(listen, advertise).expect_err(says).to_string();
            assert!(error.contains(says), "{error}");
        }
    }
}
