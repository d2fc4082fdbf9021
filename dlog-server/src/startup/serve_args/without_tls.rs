//! Decides what each listener takes without TLS. A name alone opens only SCRAM, as in version 0.7,
//! so that no upgrade opens anything.

use super::ServeArgs;
use super::client_listeners::{Pair, is_named};
use anyhow::{bail, ensure};
use dlog_node_runtime::base::config::WithoutTls;

/// Removes the names that have had their effect, since those are refused in other places.
///
/// # Errors
/// If a flag would have no effect, or a listener's name promises a login that it wouldn't require.
pub(super) fn of_listeners(
    args: &ServeArgs,
    pairs: &mut [Pair],
    has_certificates: bool,
) -> anyhow::Result<Vec<WithoutTls>> {
    let anonymous = anonymous_names(args, pairs)?;
    let is_for_dev_users = args.dev_users.is_some();
    let takes_plain = args.plain_without_tls.unwrap_or(is_for_dev_users);
    let mut kinds = Vec::new();
    for pair in pairs {
        let is = |name: &str| is_named(&pair.listen, name);
        let kind = if anonymous.iter().any(|name| is(name)) {
            WithoutTls::Anonymous
        } else if is("SASL_PLAINTEXT") || (is_for_dev_users && !is("SSL") && !is("SASL_SSL")) {
            if takes_plain { WithoutTls::ScramOrPlain } else { WithoutTls::Scram }
        } else {
            WithoutTls::Refused
        };
        if kind != WithoutTls::Refused {
            pair.forget_name();
        }
        kinds.push(kind);
    }
    let needed = if args.is_dev() {
        "--dev-users"
    } else {
        "--certs (`dlog cert new`): nodes and admins use TLS"
    };
    ensure!(
        has_certificates || anonymous.is_empty(),
        "--anonymous-listener is for a cluster with logins, which need {needed}"
    );
    ensure!(
        has_certificates || kinds.iter().all(|kind| *kind == WithoutTls::Refused),
        "--listen has SASL_PLAINTEXT://, but logins need {needed}"
    );
    ensure!(
        args.plain_without_tls != Some(true) || kinds.contains(&WithoutTls::ScramOrPlain),
        "--plain-without-tls needs a listener SASL_PLAINTEXT://HOST:PORT in --listen"
    );
    Ok(kinds)
}

fn anonymous_names<'a>(args: &'a ServeArgs, pairs: &[Pair]) -> anyhow::Result<Vec<&'a str>> {
    let Some(list) = &args.anonymous_listener else { return Ok(Vec::new()) };
    let names = Vec::from_iter(list.split(',').map(str::trim));
    for name in &names {
        if name.to_ascii_uppercase().starts_with("SASL_") {
            bail!(
                "--anonymous-listener is {name}, whose name promises a login: give that listener \
                 another name"
            );
        }
        ensure!(
            pairs.iter().any(|pair| is_named(&pair.listen, name)),
            "--anonymous-listener is {name:?}, but --listen has no address NAME://HOST:PORT with \
             that name"
        );
    }
    Ok(names)
}

#[cfg(test)]
mod tests {
    use super::super::client_listeners::pair;
    use super::*;
    use WithoutTls::{Anonymous, Refused, Scram, ScramOrPlain};

    const LISTEN: &str = "SASL_SSL://:1,PLAINTEXT://:2,SASL_PLAINTEXT://:3,sasl_plaintext://:4,:5";

    fn kinds(
        listen: &str,
        args: &ServeArgs,
        has_certificates: bool,
    ) -> anyhow::Result<Vec<WithoutTls>> {
        let listen = [listen.to_owned()];
        of_listeners(args, &mut pair(Some(&listen), None)?, has_certificates)
    }

    fn flags(plain_without_tls: Option<bool>, anonymous: Option<&str>) -> ServeArgs {
        ServeArgs {
            plain_without_tls,
            anonymous_listener: anonymous.map(String::from),
            ..ServeArgs::default()
        }
    }

    #[test]
    fn only_flags_open_more_than_scram() {
        let dev = |args| ServeArgs { dev_users: Some("a:b".into()), ..args };
        for (args, wanted) in [
            (flags(None, None), [Refused, Refused, Scram, Scram, Refused]),
            (flags(Some(true), None), [Refused, Refused, ScramOrPlain, ScramOrPlain, Refused]),
            (flags(None, Some("plaintext")), [Refused, Anonymous, Scram, Scram, Refused]),
            (
                dev(flags(None, None)),
                [Refused, ScramOrPlain, ScramOrPlain, ScramOrPlain, ScramOrPlain],
            ),
            (dev(flags(Some(false), Some("PLAINTEXT"))), [Refused, Anonymous, Scram, Scram, Scram]),
        ] {
            assert_eq!(kinds(LISTEN, &args, true).expect("valid"), wanted);
        }
    }

    #[test]
    fn a_flag_without_its_effect_is_refused() {
        for (listen, args, has_certificates, says) in [
            ("PLAINTEXT://:1", flags(Some(true), None), true, "needs a listener SASL_PLAINTEXT"),
            ("PLAINTEXT://:1", flags(None, Some("PLAINTEXT")), false, "need --certs"),
            ("SASL_PLAINTEXT://:1", flags(None, None), false, "need --certs"),
            (LISTEN, flags(None, Some("INSIDE")), true, "no address"),
            (LISTEN, flags(None, Some("")), true, "no address"),
            (LISTEN, flags(None, Some("PLAINTEXT,sasl_ssl")), true, "promises a login"),
        ] {
            let error = kinds(listen, &args, has_certificates).expect_err(says).to_string();
            assert!(error.contains(says), "{error}");
        }
    }
}
