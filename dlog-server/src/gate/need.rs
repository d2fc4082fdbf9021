//! [`Need`]: the right that a deed needs, and the words for its refusal.

use dlog_replication::access::{Operation, Resource};

/// An operation on a resource with a name. The cluster's name is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Need<'a> {
    pub operation: Operation,
    pub resource: Resource,
    pub name: &'a str,
}

impl<'a> Need<'a> {
    /// To see the cluster.
    pub const VIEWER: Need<'static> = Need { operation: Operation::Describe, resource: Resource::Cluster, name: "" };
    /// To change nodes and partitions.
    pub const OPERATOR: Need<'static> = Need { operation: Operation::Alter, ..Need::VIEWER };
    /// To see and change users. Open clusters enforce this too: else a stranger could make himself
    /// an admin before the cluster is closed.
    pub const ADMIN: Need<'static> = Need { operation: Operation::All, ..Need::VIEWER };

    pub fn topic(operation: Operation, name: &'a str) -> Need<'a> {
        Need { operation, resource: Resource::Topic, name }
    }

    pub fn group(operation: Operation, name: &'a str) -> Need<'a> {
        Need { operation, resource: Resource::Group, name }
    }

    /// Says what a user may not do, and the command that allows it.
    pub(super) fn refusal(self, user: &str) -> String {
        use Operation::{Alter, Create, Delete, Describe, DescribeConfigs, Read, Write};
        let name = self.name.escape_debug();
        let (deed, flag) = match (self.resource, self.operation) {
            (Resource::Topic, Read) => (format!("read topic {name}"), format!("--read {name}")),
            (Resource::Topic, Write) => (format!("write to topic {name}"), format!("--write {name}")),
            // Producers and consumers both ask for a topic's description first.
            (Resource::Topic, Describe | DescribeConfigs) => {
                (format!("write to topic {name}, nor read it"), format!("--write {name} (or --read {name})"))
            }
            (Resource::Topic, Create) => (format!("create topic {name}"), format!("--admin {name}")),
            (Resource::Topic, Delete) => (format!("delete topic {name} or its records"), format!("--admin {name}")),
            (Resource::Topic, _) => (format!("alter topic {name}"), format!("--admin {name}")),
            (Resource::Group, Delete) => {
                return format!("{user} may delete the groups {user} and {user}.…, not {name}. An admin can");
            }
            (Resource::Group | Resource::TransactionalId, _) => {
                return format!(
                    "{user} may use the groups {user} and {user}.…, not {name}. Rename it, or: dlog user grant {user} --group {name}"
                );
            }
            (_, Describe | DescribeConfigs) => ("see the cluster".to_owned(), "--role viewer".to_owned()),
            (_, Alter) => ("change nodes and partitions".to_owned(), "--role operator".to_owned()),
            _ => ("see or change users and their rights".to_owned(), "--role admin".to_owned()),
        };
        format!("{user} may not {deed}. An admin allows it: dlog user grant {user} {flag}")
    }
}
