//! `--dev-users`: the users of a development broker. No message repeats the list, which has
//! passwords.

use super::ServeArgs;
use super::client_listeners::addresses;
use anyhow::{anyhow, bail, ensure};
use dlog_format::addresses::Address;
use dlog_protocol::v1::ChangeAccessRequest;
use dlog_replication::access::{ANONYMOUS, Grant, Operation, Resource, check_user_name};
use dlog_tools::user::password;

impl ServeArgs {
    /// The change that makes the users, or gives them their passwords again.
    pub(super) fn users_to_create(&self) -> anyhow::Result<Option<ChangeAccessRequest>> {
        let Some(list) = &self.dev_users else { return Ok(None) };
        ensure!(
            self.is_dev(),
            "--dev-users needs --dev; other clusters get their users from `dlog apply`"
        );
        let mut change = ChangeAccessRequest::default();
        for (name, secret) in parse(list)? {
            change.ensure_users.push(name.to_owned());
            change.set_passwords.extend(password::hashed(name, &secret));
        }
        if self.anonymous_listener.is_some()
            && !change.ensure_users.iter().any(|name| name == ANONYMOUS)
        {
            change.ensure_users.push(ANONYMOUS.to_owned());
        }
        for name in &change.ensure_users {
            for resource in [Resource::Topic, Resource::Group, Resource::TransactionalId] {
                change.create_grants.push(Grant::new(name, Operation::All, resource, "*").into());
            }
        }
        Ok(Some(change))
    }

    /// The hosts that clients with TLS expect in the node's certificate.
    pub(super) fn advertised_hosts(&self) -> Vec<String> {
        let given = addresses(self.advertise.as_deref().or(self.listen.as_deref()));
        let named =
            given.into_iter().filter_map(Address::split).filter(|address| !address.is_wildcard());
        named.map(|address| address.host.to_owned()).collect()
    }
}

/// Reads `NAME:PASSWORD,…`. A password may have colons.
fn parse(list: &str) -> anyhow::Result<Vec<(&str, String)>> {
    let mut users: Vec<(&str, String)> = Vec::new();
    for (index, entry) in list.trim().trim_end_matches(',').split(',').enumerate() {
        let place = format!("entry {} of --dev-users", index + 1);
        let Some((name, secret)) =
            entry.trim().split_once(':').filter(|(_, secret)| !secret.is_empty())
        else {
            bail!("{place} must be NAME:PASSWORD, and a password can't have a comma");
        };
        check_user_name(name, dlog_replication::LEVEL).map_err(|why| anyhow!("{place}: {why}"))?;
        ensure!(users.iter().all(|(other, _)| *other != name), "{place} names {name} again");
        users.push((
            name,
            password::check(secret.as_bytes()).map_err(|why| anyhow!("{place}: {why}"))?,
        ));
    }
    Ok(users)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_read_or_refused_without_showing_a_password() {
        assert_eq!(
            parse("shop:s3:cret, mail:a b,\n").expect("valid"),
            [("shop", "s3:cret".to_owned()), ("mail", "a b".to_owned())]
        );
        for (list, says) in [
            ("", "entry 1"),
            ("shop=s3cret", "NAME:PASSWORD"),
            ("shop:", "NAME:PASSWORD"),
            ("shop:a,s3cret", "entry 2"),
            ("*:s3cret", "entry 1"),
            ("shop:dlog_s3cret", "dlog_"),
            ("shop:s3cret,shop:other", "shop again"),
        ] {
            let error = parse(list).expect_err(says).to_string();
            assert!(error.contains(says) && !error.contains("s3cret"), "{error}");
        }
    }
}
