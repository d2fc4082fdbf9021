//! Flags that many commands share.

use super::local_node::LocalNode;
use super::{login_file, wrong_port};
use crate::addresses::Address;
use crate::{out, units};
use anyhow::Context;
use dlog_client::{Client, ClientOptions, Login};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::transaction::TRANSACTIONAL_ID_BYTES_MAX;
use std::path::PathBuf;
use std::sync::Once;
use std::time::{Duration, Instant};

const SERVER_DEFAULT: &str = "127.0.0.1:7411";
pub const TIMEOUT_DEFAULT: Duration = Duration::from_secs(10);
/// `--wait` without `--timeout` gives up after this.
pub const WAIT_DEFAULT: Duration = Duration::from_secs(600);
/// After this time without an answer, the command prints what it is waiting for.
const REPORT_AFTER: Duration = Duration::from_secs(1);
/// How often a command looks for the login of a development broker that is starting.
const LOGIN_INTERVAL: Duration = Duration::from_millis(20);
/// The longest `--timeout`, which is how long a server keeps a request.
const TIMEOUT_MAX: &str = "10m";
/// The longest `--timeout` of a command that has `--wait`. Copying a large log can take days.
const WAIT_MAX: &str = "7d";

/// How to reach the cluster, and for how long to try.
#[derive(clap::Args, Debug, Clone)]
pub struct ClientArgs {
    /// Addresses of one or more nodes, separated by commas; the other nodes are discovered
    /// automatically [default: the addresses in the login file, the node of DLOG_LISTEN or
    /// DLOG_DEV, or 127.0.0.1:7411]
    #[arg(short, long, env = "DLOG_SERVER", value_name = "HOST:PORT")]
    #[arg(value_delimiter = ',', value_parser = server)]
    pub server: Option<Vec<String>>,
    /// Login file to authenticate with, as created by `dlog user create` or `dlog cert new`
    #[arg(long, env = "DLOG_LOGIN", value_name = "FILE")]
    pub login: Option<PathBuf>,
    /// Time limit for each request, including retries [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = timeout)]
    pub timeout: Option<Duration>,
}

impl ClientArgs {
    /// The bootstrap addresses, unless the login file has its own.
    pub fn servers(&self) -> Vec<String> {
        let local =
            || LocalNode::find().map_or_else(|| SERVER_DEFAULT.to_owned(), |node| node.address);
        self.server.clone().unwrap_or_else(|| vec![local()])
    }

    /// A client that connects at its first request.
    ///
    /// # Errors
    /// As [`Client::lazy`].
    pub fn lazy(
        options: ClientOptions,
        login: Option<Login>,
    ) -> Result<Client, dlog_client::Error> {
        let router = LocalNode::find().map(|node| node.into_router(&options.servers));
        Client::routed(options, login, router)
    }

    /// Reads the login file, if one is given, or if the command is for a development broker beside
    /// it.
    ///
    /// # Errors
    /// As [`login_file::read`].
    pub fn login(&self) -> anyhow::Result<Option<Login>> {
        let of_local_node = || if self.server.is_none() { LocalNode::admin_login() } else { None };
        self.login.clone().or_else(of_local_node).as_deref().map(login_file::read).transpose()
    }

    /// A script may start a development broker and a command at once. Without the login, that
    /// command would be refused for good.
    async fn wait_for_local_login(&self, timeout: Duration) {
        let began = Instant::now();
        while self.login.is_none()
            && self.server.is_none()
            && LocalNode::lacks_admin_login()
            && began.elapsed() < timeout
        {
            tokio::time::sleep(LOGIN_INTERVAL).await;
        }
    }

    /// The time limit of one request.
    pub fn timeout(&self) -> Duration {
        self.timeout.unwrap_or(TIMEOUT_DEFAULT)
    }

    /// Connects to the cluster.
    ///
    /// # Errors
    /// If no node answered within the timeout. Nothing was applied in that case.
    pub async fn connect(&self) -> anyhow::Result<Client> {
        self.connect_within(self.timeout()).await
    }

    /// Like [`ClientArgs::connect`], with a different timeout for this and all later requests.
    pub async fn connect_within(&self, timeout: Duration) -> anyhow::Result<Client> {
        let client = self.first_request(timeout, "no cluster at", Client::found).await?;
        if client.may_be_outdated() {
            out::note(
                "warning: only nodes that are cut off or behind answer, so their metadata may be \
                 out of date; see `dlog cluster health`",
            );
        }
        Ok(client)
    }

    /// Makes a command's first request, says so if it takes long, and explains a wrong port. The
    /// error begins with `failure` and the addresses.
    pub async fn first_request<T, F: Future<Output = Result<T, dlog_client::Error>>>(
        &self,
        timeout: Duration,
        failure: &str,
        request: impl FnOnce(Client) -> F,
    ) -> anyhow::Result<T> {
        self.wait_for_local_login(timeout).await;
        let login = self.login()?;
        let of_login =
            login.as_ref().filter(|login| self.server.is_none() && !login.servers().is_empty());
        let asked = of_login.map_or_else(|| self.servers(), |login| login.servers().to_vec());
        let options = ClientOptions::new(asked.iter().cloned()).with_timeout(timeout);
        let servers = asked.join(", ");
        let client = ClientArgs::lazy(options, login)?.with_strict_timeout().waiting_for_quota();
        let mut connecting = std::pin::pin!(request(client));
        let connected = match tokio::time::timeout(REPORT_AFTER, &mut connecting).await {
            Ok(connected) => connected,
            Err(_) => {
                // Printed only once, since a command that waits for a cluster connects again and
                // again.
                static REPORTED: Once = Once::new();
                REPORTED
                    .call_once(|| out::note(format!("no answer from {servers} yet; still trying")));
                connecting.await
            }
        };
        let Err(error) = connected else { return Ok(connected?) };
        if error.code() == ErrorCode::Unauthenticated {
            return Err(error.into());
        }
        match wrong_port::explain(&asked, &error).await {
            Some(message) => {
                Err(ErrorDetail::rejected(ErrorCode::Unavailable, Stage::Connection, message)
                    .into())
            }
            None => Err(error).with_context(|| format!("{failure} {servers}")),
        }
    }
}

/// How to print what was read.
#[derive(clap::Args, Debug, Clone, Copy, Default)]
pub struct Output {
    /// Output format
    #[arg(
        short,
        long,
        value_enum,
        default_value_t,
        value_name = "table|json",
        hide_possible_values = true
    )]
    output: OutputKind,
}

#[derive(clap::ValueEnum, Debug, Clone, Copy, Default, PartialEq, Eq)]
enum OutputKind {
    /// Human-readable text
    #[default]
    Table,
    /// JSON
    Json,
}

impl Output {
    pub fn is_json(self) -> bool {
        self.output == OutputKind::Json
    }
}

/// Flags of a command that shows something of the whole cluster.
#[derive(clap::Args, Debug)]
pub struct ShowArgs {
    #[command(flatten)]
    pub client: ClientArgs,
    #[command(flatten)]
    pub output: Output,
}

/// The `--yes` flag.
#[derive(clap::Args, Debug, Clone, Copy)]
pub struct Confirm {
    /// Don't ask for confirmation
    #[arg(short, long)]
    pub yes: bool,
}

/// Lets `--timeout` be as long as a wait may take. Every command with `--wait` applies it with
/// `#[command(mut_arg("timeout", allow_long_wait))]`.
pub fn allow_long_wait(timeout: clap::Arg) -> clap::Arg {
    timeout
        .value_parser(|text: &str| timeout_up_to(text, WAIT_MAX))
        .help("Time limit for each request, and for --wait [default: 10s, and 10m for --wait]")
}

fn timeout(text: &str) -> Result<Duration, String> {
    timeout_up_to(text, TIMEOUT_MAX)
}

fn timeout_up_to(text: &str, max: &str) -> Result<Duration, String> {
    let timeout = units::duration(text)?;
    if timeout < Duration::from_millis(1) || timeout > units::duration(max)? {
        return Err(format!("{text} is out of range: 1ms to {max} are allowed"));
    }
    Ok(timeout)
}

/// Parses a transactional id.
pub fn transactional_id(text: &str) -> Result<String, String> {
    match text.len() {
        1..=TRANSACTIONAL_ID_BYTES_MAX => Ok(text.to_owned()),
        bytes => {
            Err(format!("the id has {bytes} bytes: 1 to {TRANSACTIONAL_ID_BYTES_MAX} are allowed"))
        }
    }
}

/// `host:port`, `1.2.3.4:port` or `[::1]:port`. As Kafka's clients do, it ignores a listener's
/// name.
pub fn server(text: &str) -> Result<String, String> {
    let is_url = |address: &Address| matches!(address.listener, Some("http" | "https"));
    match Address::split(text) {
        Some(address) if address.has_valid_host() && address.port > 0 && !is_url(&address) => {
            Ok(address.to_string())
        }
        _ => Err(format!("{text:?} is not a valid address: write HOST:PORT, like 127.0.0.1:7411")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers() {
        for good in ["127.0.0.1:7411", "localhost:1", "[::1]:7411", " a.b:65535 "] {
            assert_eq!(server(good).as_deref(), Ok(good.trim()));
        }
        for bad in ["", "host", ":1", "h:", "h:0", "h:70000", "::1", "h:x", "http://h:1", "a b:1"] {
            assert!(server(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn timeouts() {
        assert_eq!(timeout("1ms"), Ok(Duration::from_millis(1)));
        assert_eq!(
            (timeout("10m"), timeout("5")),
            (Ok(Duration::from_secs(600)), Ok(Duration::from_secs(5)))
        );
        assert!(timeout("0").is_err() && timeout("11m").is_err());
    }
}
