//! How commands read and write login files.

use crate::out;
use anyhow::ensure;
use dlog_client::Login;
use dlog_protocol::tls::certificates::{Fields, WARN_AHEAD, explain};
use dlog_protocol::tls::{self, ADMIN_NAME, Chain};
use jiff::Timestamp;
use serde_json::json;
use std::path::Path;
use std::sync::Once;

/// Reads a login file, and warns if an admin's certificate expires soon or will be refused.
///
/// # Errors
/// If the file is invalid, or its certificate isn't valid now.
pub fn read(path: &Path) -> anyhow::Result<Login> {
    static WARNED: Once = Once::new();
    let login = Login::read(path)?;
    if let Some(chain) = chain(&login)? {
        let Fields { from, until, .. } = Fields::of(&chain)?;
        let now = Timestamp::now();
        let path = path.display();
        let renew = format!(
            "`{}` creates a new one",
            dlog_core::text::command("dlog cert admin DIR", &[login.user().unwrap_or("NAME")], "")
        );
        ensure!(
            (from..until).contains(&now),
            "{path} is valid from {from} to {until}, but the time on this machine is {now:.0}: \
             compare date -u with a correct clock; {renew}"
        );
        // A node refuses a certificate with an alert that names no cause. This is only a warning,
        // because the nodes may trust a CA that the login lacks.
        if let Err(why) = check_admin(&login, &chain) {
            WARNED.call_once(|| out::note(format!("warning: nodes may refuse {path}: {why}")));
        } else if now.duration_until(until) < WARN_AHEAD {
            WARNED.call_once(|| out::note(format!("warning: {path} expires at {until}; {renew}")));
        }
    }
    Ok(login)
}

/// Checks the certificate of a login as a node with the login's CA would.
fn check_admin(login: &Login, chain: &Chain) -> anyhow::Result<()> {
    let ca = login.ca().as_bytes();
    let certificate = login.certificate().unwrap_or_default().as_bytes();
    tls::check_caller(ca, chain).map_err(|error| explain(error, ca, certificate))?;
    ensure!(
        chain.is_for(ADMIN_NAME),
        "the certificate: its subject alternative names lack {ADMIN_NAME}"
    );
    Ok(())
}

/// The certificate of an admin's login.
pub fn chain(login: &Login) -> anyhow::Result<Option<Chain>> {
    Ok(login.certificate().map(|pem| Chain::from_pem(pem.as_bytes())).transpose()?)
}

/// The text of a login file. `others` has the further keys, such as the token. PEM stays as it is,
/// so that OpenSSL can read the CA from this file.
pub fn text(servers: &[String], ca: &str, user: &str, others: &[(&str, &str)]) -> String {
    let entry = |(key, value): &(&str, &str)| {
        if value.contains('\n') {
            format!("{key} = '''\n{}\n'''\n", value.trim())
        } else {
            format!("{key} = {}\n", json!(value))
        }
    };
    let entries: String =
        [("user", user)].iter().chain(others).chain(&[("ca", ca)]).map(entry).collect();
    format!("servers = {}\n{entries}", json!(servers))
}
