//! The permission that each gRPC method requires before its request is read. A method that isn't
//! listed is not served, so a new one can't be left unprotected.

use dlog_node::api::Audience;
use dlog_node::auth::Permission;
use dlog_protocol::v1;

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

/// What the method at this path needs; `None` if there is no such method. Health needs nothing, and
/// isn't listed.
pub(crate) fn entry(path: &str) -> Option<Entry> {
    Some(match path.strip_prefix('/')?.split_once('/')? {
        ("dlog.v1.Log", "Produce" | "ProduceOnce" | "Consume" | "ListOffsets") => Entry::Login,
        ("dlog.v1.Admin", "CreateTopic" | "DeleteTopic" | "AlterTopic" | "ChangeReplicas") => {
            Entry::Login
        }
        (
            "dlog.v1.Admin",
            "AddPartitions" | "TrimPartition" | "CompactPartition" | "AllocateProducerId",
        ) => Entry::Login,
        ("dlog.v1.Admin", "ListTopics" | "DescribeTopic" | "ListPartitions" | "DescribeTier") => {
            Entry::Login
        }
        ("dlog.v1.Admin", "TransferLeadership" | "MovePartition") => {
            Entry::Role(Permission::OPERATOR)
        }
        ("dlog.v1.Admin", "ChangeNode" | "FinishUpgrade" | "CheckTier") => {
            Entry::Role(Permission::OPERATOR)
        }
        ("dlog.v1.Cluster", "Metadata" | "LocalTopics" | "LocalPositions") => Entry::Login,
        ("dlog.v1.Cluster", "Health" | "Status" | "ListNodes") => Entry::Role(Permission::VIEWER),
        ("dlog.v1.Cluster", "Placement" | "NodeStats" | "Diagnose") => {
            Entry::Role(Permission::VIEWER)
        }
        ("dlog.v1.Groups", "JoinGroup" | "CommitPositions") => Entry::Login,
        ("dlog.v1.Groups", "ListGroups" | "DescribeGroup" | "DeleteGroup") => Entry::Login,
        ("dlog.v1.Groups", "CommitCopied" | "DescribeCopied") => Entry::Login,
        ("dlog.v1.GroupMembers", "ListWaiting" | "RemoveMember") => Entry::Login,
        ("dlog.v1.Members", "Heartbeat" | "FetchPositions") => Entry::Login,
        (
            "dlog.v1.Transactions",
            "Init" | "AddPositions" | "End" | "List" | "Describe" | "Abort" | "Cut",
        ) => Entry::Login,
        ("dlog.v1.Kv", "Get" | "List" | "AppendIf") => Entry::Login,
        ("dlog.v1.Replicas", "Salvage" | "DescribeDeletion") => Entry::Login,
        ("dlog.v1.Leaders", "Describe") => Entry::Login,
        ("dlog.v1.Defaults", "DescribeDefaults") => Entry::Role(Permission::VIEWER),
        ("dlog.v1.Defaults", "AlterDefaults") => Entry::Role(Permission::OPERATOR),
        ("dlog.v1.Copies", "Copy" | "NoteCopies" | "DescribeCopies") => Entry::Login,
        ("dlog.v1.Queues", "Configure" | "Describe" | "Take" | "Settle" | "ListLocal") => {
            Entry::Login
        }
        ("dlog.v1.Jobs", "ListJobs" | "ChangeDeadJobs" | "Preset") => Entry::Login,
        ("dlog.v1.DeadJobs", "Describe" | "ListLetters" | "ChangeLetters") => Entry::Login,
        ("dlog.v1.DelayedJobs", "Discard" | "ListReady") => Entry::Login,
        ("dlog.v1.UnfinishedJobs", "Hurry" | "ListSoonest" | "ListFailures") => Entry::Login,
        ("dlog.v1.UnfinishedJobs", "Save" | "Restore") => Entry::Login,
        ("dlog.v1.Ids", "Next") => Entry::KnownLogin,
        ("dlog.v1.Security", "WhoAmI") => Entry::Login,
        ("dlog.v1.Security", "DescribeAccess" | "Audit") => Entry::Role(Permission::ADMIN),
        ("dlog.v1.Security", "ChangeAccess") => Entry::ChangesLogins,
        ("grpc.reflection.v1.ServerReflection", "ServerReflectionInfo") => Entry::Login,
        ("grpc.reflection.v1alpha.ServerReflection", "ServerReflectionInfo") => Entry::Login,
        _ => return None,
    })
}

/// For whom a call waits until a node that has just started knows the present. All calls wait,
/// except those that show what is wrong, and ids, which need no other node.
pub(crate) fn audience(path: &str) -> Option<Audience> {
    match path.strip_prefix('/')?.split_once('/')? {
        ("dlog.v1.Cluster", "Health" | "NodeStats" | "Diagnose") | ("dlog.v1.Ids", _) => None,
        ("dlog.v1.Cluster", "Metadata" | "Status" | "ListNodes")
        | ("dlog.v1.Admin", "DescribeTopic" | "AlterTopic" | "ChangeNode" | "FinishUpgrade")
        | ("dlog.v1.Replicas", "DescribeDeletion") => Some(Audience::Operators),
        (service, _) => SERVICES.contains(&service).then_some(Audience::Clients),
    }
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

/// The names under which the services report their health.
pub const SERVICES: [&str; 19] = [
    v1::log_server::SERVICE_NAME,
    v1::admin_server::SERVICE_NAME,
    v1::cluster_server::SERVICE_NAME,
    v1::groups_server::SERVICE_NAME,
    v1::members_server::SERVICE_NAME,
    v1::group_members_server::SERVICE_NAME,
    v1::transactions_server::SERVICE_NAME,
    v1::ids_server::SERVICE_NAME,
    v1::kv_server::SERVICE_NAME,
    v1::copies_server::SERVICE_NAME,
    v1::defaults_server::SERVICE_NAME,
    v1::replicas_server::SERVICE_NAME,
    v1::leaders_server::SERVICE_NAME,
    v1::queues_server::SERVICE_NAME,
    v1::jobs_server::SERVICE_NAME,
    v1::dead_jobs_server::SERVICE_NAME,
    v1::delayed_jobs_server::SERVICE_NAME,
    v1::unfinished_jobs_server::SERVICE_NAME,
    v1::security_server::SERVICE_NAME,
];

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(SERVICES.map(String::from), names.map(|name| format!("dlog.v1.{name}")));
        for odd in ["", "/", "dlog.v1.Log/Produce", "/dlog.v1.Log", "//"] {
            assert!(!SERVICES.contains(&service_of(odd)), "{odd:?}");
        }
    }
}
