//! [`Login`]: the addresses of a cluster, its CA, and the caller's credentials.

use crate::error::Error;
use crate::{Client, ClientOptions};
use dlog_core::ErrorCode;
use dlog_protocol::tls::TlsClient;
use dlog_protocol::token::Token;
use std::path::Path;

/// The content of a login file: the addresses of a cluster, the certificate of its CA, and a user's
/// token or an admin's certificate. A client with a login encrypts its connections, and refuses
/// nodes whose certificate is from another CA. `Debug` shows no secret.
#[derive(Clone, Debug)]
pub struct Login {
    servers: Vec<String>,
    ca: String,
    root: Option<String>,
    user: Option<String>,
    certificate: Option<String>,
    pub(crate) token: Option<Token>,
    pub(crate) tls: TlsClient,
}

impl Client {
    /// Connects to the servers of a login file, with the default options.
    ///
    /// # Errors
    /// Those of [`Login::read`] and [`Client::connect_with`].
    pub async fn from_login(path: impl AsRef<Path>) -> Result<Client, Error> {
        let login = Login::read(path)?;
        Client::connect_with(ClientOptions::new(login.servers().to_vec()), login).await
    }
}

impl Login {
    /// A login without a file, from a CA's certificate in PEM form. It has no servers.
    ///
    /// # Errors
    /// `invalid_argument` if `ca` has no certificate.
    pub fn new(ca: &str, token: Option<Token>) -> Result<Login, Error> {
        let tls = TlsClient::new(ca.as_bytes(), None).map_err(no_login)?;
        Ok(Login {
            servers: Vec::new(),
            ca: ca.to_owned(),
            root: None,
            user: None,
            certificate: None,
            token,
            tls,
        })
    }

    /// Reads a login file, as `dlog user create` and `dlog cert new` write them.
    ///
    /// # Errors
    /// `invalid_argument` if the file can't be read or isn't a valid login.
    pub fn read(path: impl AsRef<Path>) -> Result<Login, Error> {
        let path = path.as_ref();
        let wrong = |why: String| {
            Error::rejected(ErrorCode::InvalidArgument, format!("{}: {why}", path.display()))
        };
        let text = dlog_protocol::files::read_to_string(path)
            .map_err(|error| wrong(format!("the login can't be read: {error}")))?;
        Login::parse(&text).map_err(|error| wrong(error.detail().message.clone()))
    }

    /// Parses the text of a login file: TOML with `servers`, a list of `host:port`; `ca`, a
    /// certificate in PEM form; and `user` and `token`, or `certificate` and `key` in PEM form.
    /// [`root`](Login::root) is optional, and unknown keys are ignored.
    ///
    /// # Errors
    /// `invalid_argument` if the text isn't a valid login.
    pub fn parse(text: &str) -> Result<Login, Error> {
        let table: toml::Table =
            text.parse().map_err(|error: toml::de::Error| no_login(error.message()))?;
        let text = |key: &str| table.get(key).and_then(toml::Value::as_str);
        let servers = table.get("servers").and_then(toml::Value::as_array).into_iter().flatten();
        let ca = text("ca").ok_or_else(|| no_login("it has no `ca`"))?;
        let own = match (text("certificate"), text("key")) {
            (Some(certificate), Some(key)) => Some((certificate.as_bytes(), key.as_bytes())),
            (None, None) => None,
            _ => return Err(no_login("it has only one of `certificate` and `key`")),
        };
        Ok(Login {
            servers: servers.filter_map(|server| Some(server.as_str()?.to_owned())).collect(),
            ca: ca.to_owned(),
            root: text("root").map(str::to_owned),
            user: text("user").map(str::to_owned),
            certificate: text("certificate").map(str::to_owned),
            token: text("token").map(str::parse).transpose().map_err(no_login)?,
            tls: TlsClient::new(ca.as_bytes(), own).map_err(no_login)?,
        })
    }

    /// The addresses from the login file, as `host:port`. They are used if the client's options
    /// name no server.
    pub fn servers(&self) -> &[String] {
        &self.servers
    }

    /// The certificates of the CAs that it trusts, in PEM form.
    pub fn ca(&self) -> &str {
        &self.ca
    }

    /// The certificates above an intermediate CA, in PEM form. This client doesn't trust them. They
    /// are for clients based on OpenSSL, which need a chain that ends at a self-signed certificate.
    pub fn root(&self) -> Option<&str> {
        self.root.as_deref()
    }

    /// The name of the user or admin, as written in the file. It is informational: the cluster
    /// identifies the caller by the token or the certificate.
    pub fn user(&self) -> Option<&str> {
        self.user.as_deref()
    }

    /// The secret that authenticates a user. `None` if the login has none, as with an admin's
    /// certificate.
    pub fn token(&self) -> Option<&Token> {
        self.token.as_ref()
    }

    /// An admin's certificate in PEM form, without its key.
    pub fn certificate(&self) -> Option<&str> {
        self.certificate.as_deref()
    }
}

fn no_login(why: impl std::fmt::Display) -> Error {
    Error::rejected(ErrorCode::InvalidArgument, format!("this is no login: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_no_login_is_refused_in_words() {
        for (text, says) in
            [("=", "no login"), ("servers = ['a:1']", "no `ca`"), ("ca = 'x'", "no certificate")]
        {
            let error = Login::parse(text).expect_err(text);
            assert_eq!(error.code(), ErrorCode::InvalidArgument);
            assert!(error.to_string().contains(says), "{error}");
        }
        assert!(
            Login::read("/nowhere/a.login").expect_err("missing").to_string().contains("a.login")
        );
    }
}
