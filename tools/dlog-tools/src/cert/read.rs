//! Shows certificates.

use anyhow::Context;
use dlog_client::Login;
use dlog_core::text::escape;
use dlog_format::cli::{Output, login_file};
use dlog_format::exit::Exit;
use dlog_format::out;
use dlog_protocol::tls::certificates::Fields;
use dlog_protocol::tls::{self, Chain};
use serde_json::json;
use std::path::Path;

/// The certificates in a PEM file, or in an admin's login.
pub fn of_file(path: &Path) -> anyhow::Result<Chain> {
    let bytes = dlog_protocol::files::read(path)
        .with_context(|| format!("can't read {}", path.display()))?;
    let chain = match Login::parse(&dlog_protocol::files::decode(&bytes).unwrap_or_default()) {
        Ok(login) => login_file::chain(&login)?
            .context("it is a user's login: see `dlog login show` and `dlog token revoke`"),
        Err(_) => Chain::from_pem(&bytes).map_err(anyhow::Error::from),
    };
    chain.with_context(|| format!("{} has no certificate of its own", path.display()))
}

/// Prints the certificates of a file or a running node.
pub async fn show(of: &str, output: Output) -> anyhow::Result<Exit> {
    let chain = if Path::new(of).exists() {
        of_file(Path::new(of))?
    } else {
        tls::shown_by(of)
            .await
            .with_context(|| format!("{of} is neither a file nor a node that uses TLS"))?
    };
    let mut text = String::new();
    let mut documents = Vec::new();
    for link in chain.links() {
        let Fields { from, until, names, is_ca, subject, .. } = Fields::of(&link)?;
        let fingerprint = link.fingerprint().to_string();
        let shown = if !names.is_empty() {
            escape(&names.join(", ")).into_owned()
        } else if is_ca {
            "a CA".to_owned()
        } else {
            format!("{}: it has no subject alternative names", escape(&subject))
        };
        text += &format!(
            "for          {shown}\nvalid        {from} to {until}\nfingerprint  {fingerprint}\n"
        );
        documents.push(json!({
            "names": names,
            "from": from.as_millisecond(),
            "until": until.as_millisecond(),
            "fingerprint": fingerprint,
        }));
    }
    if output.is_json() {
        out::json(&json!({"certificates": documents}))?
    } else {
        out::print(&text)?
    }
    Ok(Exit::Done)
}
