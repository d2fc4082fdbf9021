//! [`Method`]: a row of the table of gRPC methods, and how a path finds it.

use super::calls::{Coordinators, Services};
use super::handler::Handler;
use super::peer_routes::PeerRoutes;
use super::table;
use dlog_node::api::Audience;
use dlog_node_runtime::auth::Permission;
use std::collections::HashMap;
use std::sync::{Arc, LazyLock};

const PACKAGE: &str = "dlog.v1.";
const REFLECTION: [&str; 2] = [
    "/grpc.reflection.v1.ServerReflection/ServerReflectionInfo",
    "/grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo",
];

static METHODS: LazyLock<Vec<Method>> = LazyLock::new(table::all);
static BY_NAME: LazyLock<HashMap<&str, &Method>> =
    LazyLock::new(|| METHODS.iter().map(|method| (method.name, method)).collect());

/// The services for clients, under whose names the node also reports its health.
pub static SERVICES: LazyLock<Vec<String>> = LazyLock::new(|| {
    let of_clients = METHODS.iter().filter(|method| method.entry.is_some());
    let mut names = Vec::from_iter(of_clients.map(|it| format!("{PACKAGE}{}", it.parts().0)));
    names.dedup();
    names
});

pub(crate) struct Method {
    /// `Service/Method`.
    name: &'static str,
    /// What a client needs; `None` if the listener for clients doesn't serve it.
    pub entry: Option<Entry>,
    /// Whether the listener for nodes serves it.
    pub is_for_nodes: bool,
    /// Whether it changes nothing, so that it can be run twice.
    pub only_reads: bool,
    /// Whether a small request can have an answer about all partitions.
    pub lists_partitions: bool,
    /// For whom it waits until a node that has just started knows the present; `None` if it doesn't.
    pub audience: Option<Audience>,
    pub target: Target,
}

/// The part of the node that answers a method.
pub(crate) enum Target {
    Services(Handler<Arc<Services>>),
    Coordinators(Handler<Coordinators>),
    /// It also answers while the node starts.
    Peers(Handler<PeerRoutes>),
}

/// What the caller of a method needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// A login. The service checks the permissions on the topics, groups and ids that the request
    /// names.
    Login,
    /// A login that this node knows, even if it has not reached a majority since its start.
    KnownLogin,
    /// A login with this role.
    Role(Permission<'static>),
    /// An admin's login, which the call may revoke. So it isn't dropped when the login ends.
    ChangesLogins,
}

impl Method {
    /// A method for clients.
    pub fn client(name: &'static str, entry: Entry, handler: Handler<Arc<Services>>) -> Method {
        Method::new(name, Some(entry), Target::Services(handler)).not_for_nodes()
    }

    /// A method for clients with a login, which nodes forward to a coordinator.
    pub fn both(name: &'static str, handler: Handler<Coordinators>) -> Method {
        Method::new(name, Some(Entry::Login), Target::Coordinators(handler))
    }

    /// A method between nodes that belongs to coordinators.
    pub fn inner(name: &'static str, handler: Handler<Coordinators>) -> Method {
        Method::new(name, None, Target::Coordinators(handler))
    }

    /// Any other method between nodes.
    pub fn node(name: &'static str, handler: Handler<PeerRoutes>) -> Method {
        Method::new(name, None, Target::Peers(handler))
    }

    fn new(name: &'static str, entry: Option<Entry>, target: Target) -> Method {
        let audience = Some(Audience::Clients);
        Method {
            name,
            entry,
            is_for_nodes: true,
            only_reads: false,
            lists_partitions: false,
            audience,
            target,
        }
    }

    pub fn not_for_nodes(self) -> Method {
        Method { is_for_nodes: false, ..self }
    }

    pub fn reads(self) -> Method {
        Method { only_reads: true, ..self }
    }

    pub fn lists_partitions(self) -> Method {
        Method { lists_partitions: true, ..self }
    }

    /// It is answered while the cluster waits for its migration.
    pub fn in_migration(self) -> Method {
        Method { audience: Some(Audience::Operators), ..self }
    }

    /// It is answered even if the node may know only the past.
    pub fn at_once(self) -> Method {
        Method { audience: None, ..self }
    }

    /// The names of its service and of itself.
    pub fn parts(&self) -> (&'static str, &'static str) {
        self.name.split_once('/').expect("a name has both")
    }

    /// The method at this path, on any listener.
    pub fn at(path: &str) -> Option<&'static Method> {
        BY_NAME.get(path.strip_prefix('/')?.strip_prefix(PACKAGE)?).copied()
    }

    /// The method for clients at this path.
    pub fn of_clients(path: &str) -> Option<&'static Method> {
        Method::at(path).filter(|method| method.entry.is_some())
    }
}

/// What a client needs for this path; `None` if there is no such method. Health needs nothing, and
/// isn't listed.
pub(crate) fn entry(path: &str) -> Option<Entry> {
    if REFLECTION.contains(&path) { Some(Entry::Login) } else { Method::at(path)?.entry }
}

impl Entry {
    /// The permission that is required in addition to a login.
    pub(crate) fn permission(self) -> Option<Permission<'static>> {
        match self {
            Entry::Login | Entry::KnownLogin => None,
            Entry::Role(permission) => Some(permission),
            Entry::ChangesLogins => Some(Permission::ADMIN),
        }
    }
}

/// The service in a path `/package.Service/Method`.
pub fn service_of(path: &str) -> &str {
    path.strip_prefix('/').and_then(|rest| rest.split_once('/')).map_or("", |(service, _)| service)
}

#[cfg(test)]
mod tests {
    use super::*;
    use prost::Message;

    /// The types of a unary handler's request and answer.
    fn types<A>(handler: &Handler<A>) -> Option<[&'static str; 2]> {
        let Handler::Unary(_, types) = handler else { return None };
        Some(types.map(|name| name.trim_end_matches('>').rsplit("::").next().unwrap_or(name)))
    }

    #[test]
    fn every_published_method_has_one_row_with_its_types() {
        let set = prost_types::FileDescriptorSet::decode(dlog_protocol::FILE_DESCRIPTOR_SET);
        let mut count = 0;
        for service in set.expect("valid").file.into_iter().flat_map(|file| file.service) {
            for published in &service.method {
                let path = format!("/{PACKAGE}{}/{}", service.name(), published.name());
                let method = Method::at(&path).expect(&path);
                assert_eq!(method.entry.is_none(), service.name().ends_with("Peer"), "{path}");
                let wanted = [published.input_type(), published.output_type()];
                let found = match &method.target {
                    Target::Services(handler) => types(handler),
                    Target::Coordinators(handler) => types(handler),
                    Target::Peers(handler) => types(handler),
                };
                let found = found.map(|names| names.map(|name| format!(".{PACKAGE}{name}")));
                assert!(found.as_ref().is_none_or(|found| *found == wanted), "{path}: {found:?}");
                count += 1;
            }
        }
        assert_eq!(count, METHODS.len());
    }

    #[test]
    fn paths_name_a_service() {
        assert_eq!(service_of("/dlog.v1.Log/Produce"), "dlog.v1.Log");
        let names = [
            "Log",
            "Admin",
            "Cluster",
            "Groups",
            "Members",
            "GroupMembers",
            "Transactions",
            "Ids",
            "Kv",
            "Copies",
            "Defaults",
            "Replicas",
            "Leaders",
            "Queues",
            "Jobs",
            "DeadJobs",
            "DelayedJobs",
            "UnfinishedJobs",
            "Security",
        ];
        assert_eq!(*SERVICES, names.map(|name| format!("dlog.v1.{name}")));
        for odd in ["", "/", "dlog.v1.Log/Produce", "/dlog.v1.Log", "//"] {
            assert!(!SERVICES.iter().any(|name| name == service_of(odd)), "{odd:?}");
        }
    }
}
