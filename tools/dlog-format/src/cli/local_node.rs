//! [`LocalNode`]: the node whose variables a command has too, as in its container.

use crate::addresses::Address;
use crate::units;
use dlog_client::Router;
use std::path::{Path, PathBuf};

/// The default of `--listen` with `--dev`.
pub const DEV_LISTEN: &str = "127.0.0.1:9092";
/// Marks a data directory that `--dev` has made, and has its [`LocalNode`] as JSON.
pub const DEV_FILE: &str = ".dev";
/// The folder of `dlog cert new` that `--dev-users` keeps in the data directory.
pub const DEV_CERTS: &str = ".dev-certs";

#[derive(Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct LocalNode {
    /// Where it is reached from its own machine.
    pub address: String,
    /// What it advertises, which may be a port that is mapped on another machine.
    pub advertised: Vec<String>,
}

fn is_dev() -> bool {
    std::env::var("DLOG_DEV").is_ok_and(|value| units::switch(&value) == Ok(true))
}

impl LocalNode {
    /// `None` if this process has no variable that shows a node.
    pub fn find() -> Option<LocalNode> {
        let variable = |name: &str| std::env::var(name).ok().filter(|value| !value.is_empty());
        let noted = |dir: String| {
            serde_json::from_slice(&std::fs::read(Path::new(&dir).join(DEV_FILE)).ok()?).ok()
        };
        // The file also knows the node's flags.
        variable("DLOG_DATA_DIR").and_then(noted).or_else(|| {
            let listen =
                variable("DLOG_LISTEN").or_else(|| is_dev().then(|| DEV_LISTEN.to_owned()))?;
            LocalNode::of(&listen, &variable("DLOG_ADVERTISE").unwrap_or_default())
        })
    }

    /// The admin's login of a node with `--dev-users`, if this process has its data directory.
    pub fn admin_login() -> Option<PathBuf> {
        let dir = PathBuf::from(std::env::var_os("DLOG_DATA_DIR").filter(|dir| !dir.is_empty())?);
        let login = dir.join(DEV_CERTS).join("admin.login");
        (dir.join(DEV_FILE).exists() && login.exists()).then_some(login)
    }

    /// Whether the variables show such a node, which hasn't written that login yet.
    pub fn lacks_admin_login() -> bool {
        let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
        is_dev()
            && is_set("DLOG_DEV_USERS")
            && is_set("DLOG_DATA_DIR")
            && LocalNode::admin_login().is_none()
    }

    fn of(listen: &str, advertise: &str) -> Option<LocalNode> {
        let listeners =
            listen.split(',').filter_map(Address::split).filter(|address| address.port > 0);
        // A listener on the default port is the first choice.
        let address = listeners.min_by_key(|address| address.port != 7411)?.on_own_machine();
        let advertised =
            advertise.split(',').filter_map(Address::split).map(|address| address.to_string());
        Some(LocalNode { address, advertised: advertised.collect() })
    }

    /// The router of a client that begins at these `servers`.
    pub fn into_router(self, servers: &[String]) -> Router {
        // A node with --dev is alone, so whatever it advertises means itself. Its flags may not be
        // known.
        let is_only_node = is_dev() && servers == [self.address.clone()];
        Router::new(move |to| {
            let is_this_node = is_only_node || self.advertised.contains(&to);
            std::future::ready(if is_this_node { self.address.clone() } else { to })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_listener_is_reached_from_its_own_machine() {
        for (listen, address) in [
            ("PLAINTEXT://:9092", Some("127.0.0.1:9092")),
            ("[::]:9092,db1:1", Some("[::1]:9092")),
            ("db1:9092, 0.0.0.0:7411", Some("127.0.0.1:7411")),
            ("127.0.0.1:0", None),
        ] {
            assert_eq!(
                LocalNode::of(listen, "").map(|node| node.address).as_deref(),
                address,
                "{listen}"
            );
        }
    }
}
