//! [`Permission`]: what an operation requires of its caller, and the error message if it is denied.

use dlog_core::text;
use dlog_replication::access::{ANONYMOUS, Access, Grant, Operation, Resource};

/// An operation on a resource with a name. The cluster's name is empty.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Permission<'a> {
    pub operation: Operation,
    pub resource: Resource,
    pub name: &'a str,
}

impl<'a> Permission<'a> {
    /// To see the cluster.
    pub const VIEWER: Permission<'static> =
        Permission { operation: Operation::Describe, resource: Resource::Cluster, name: "" };
    /// To change nodes and partitions.
    pub const OPERATOR: Permission<'static> =
        Permission { operation: Operation::Alter, ..Permission::VIEWER };
    /// To see and change users. This is enforced even if authentication is off. Otherwise an
    /// anonymous caller could become an admin before it is turned on.
    pub const ADMIN: Permission<'static> =
        Permission { operation: Operation::All, ..Permission::VIEWER };

    pub fn topic(operation: Operation, name: &'a str) -> Permission<'a> {
        Permission { operation, resource: Resource::Topic, name }
    }

    pub fn group(operation: Operation, name: &'a str) -> Permission<'a> {
        Permission { operation, resource: Resource::Group, name }
    }

    pub fn transactional_id(operation: Operation, name: &'a str) -> Permission<'a> {
        Permission { operation, resource: Resource::TransactionalId, name }
    }

    /// Whether a user has it, however that user logs in. [`ANONYMOUS`] may have no login at all.
    pub(super) fn is_held_by(self, access: &Access, user: &str) -> bool {
        if user == ANONYMOUS {
            return access.allows_anonymous(self.operation, self.resource, self.name);
        }
        access.allows(user, self.operation, self.resource, self.name)
    }

    /// Says what a user may not do, and the command that allows it.
    pub(super) fn refusal(self, user: &str) -> String {
        use Operation::{
            Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
        };
        // Quote unusual names, so that a name can't be mistaken for the advice after it.
        let name = if text::quote(self.name) == self.name {
            self.name.to_owned()
        } else {
            format!("{:?}", self.name)
        };
        let grant = |flags: &str| text::command("dlog user grant", &[user], flags);
        let grant_with =
            |flag: &str| self.is_grantable().then(|| grant(&text::flag(flag, self.name)));
        let owns_names = Access::owns_names(user) && user != ANONYMOUS;
        let (action, command) = match (self.resource, self.operation) {
            (Resource::Topic, Read) => (format!("read topic {name}"), grant_with("--read")),
            (Resource::Topic, Write) => (format!("write to topic {name}"), grant_with("--write")),
            // Producers and consumers both ask for a topic's description first.
            (Resource::Topic, Describe | DescribeConfigs) => {
                let or_read = |write| format!("{write} (or {})", text::flag("--read", self.name));
                (format!("write to topic {name}, nor read it"), grant_with("--write").map(or_read))
            }
            (Resource::Topic, Create) => (format!("create topic {name}"), grant_with("--admin")),
            (Resource::Topic, Delete) => {
                (format!("delete topic {name} or its records"), grant_with("--admin"))
            }
            (Resource::Topic, _) => (format!("alter topic {name}"), grant_with("--admin")),
            (Resource::Group, Delete) => {
                (format!("delete group {name}"), grant_with("--group-admin"))
            }
            (Resource::Group, AlterConfigs) => {
                (format!("alter queue or group {name}"), grant_with("--group-admin"))
            }
            (Resource::Group, _) if !owns_names => {
                (format!("use group {name}"), grant_with("--group"))
            }
            (Resource::TransactionalId, _) if !owns_names => {
                (format!("use transactional id {name}"), grant_with("--transactional-id"))
            }
            (Resource::TransactionalId, _) => {
                let or_grant =
                    grant_with("--transactional-id").map(|command| format!(", or: {command}"));
                let or_grant = or_grant.unwrap_or_default();
                return format!(
                    "{user} may use the transactional ids {user} and {user}.…, not {name}. Rename \
                     it{or_grant}"
                );
            }
            (Resource::Group, _) => {
                let or_grant = grant_with("--group")
                    .map(|command| format!(", or: {command}"))
                    .unwrap_or_default();
                return format!(
                    "{user} may use the groups {user} and {user}.…, not {name}. Rename it{or_grant}"
                );
            }
            _ if user == ANONYMOUS => {
                return format!(
                    "this needs a role, which {user} can't have without a login: log in as a user \
                     with one"
                );
            }
            (_, Describe | DescribeConfigs) => {
                ("see the cluster".to_owned(), Some(grant("--role viewer")))
            }
            (_, Alter) => {
                ("change nodes and partitions".to_owned(), Some(grant("--role operator")))
            }
            _ => (
                "see or change users and their permissions".to_owned(),
                Some(grant("--role admin")),
            ),
        };
        match command {
            Some(command) => format!("{user} may not {action}. An admin can allow it: {command}"),
            None => format!("{user} may not {action}, which is not a valid name"),
        }
    }

    /// Whether a grant can name this and nothing else. `dlog user grant` would read `a*` as a
    /// pattern, and the topic `a,b` as two topics.
    fn is_grantable(self) -> bool {
        let grant = Grant::new("", self.operation, self.resource, self.name);
        !grant.is_prefix && grant.check().is_ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_suggested_grant_allows_only_what_was_refused() {
        let of_group = |name| Permission::group(Operation::Read, name).refusal("shop");
        let of_topic = |name| Permission::topic(Operation::Read, name).refusal("shop");
        assert!(
            of_group("g --role admin").ends_with(": dlog user grant shop --group 'g --role admin'")
        );
        assert!(of_topic("-t").ends_with(": dlog user grant shop --read=-t"));
        assert!(
            Permission::group(Operation::Read, "a.b")
                .refusal("a.b")
                .starts_with("a.b may not use group a.b.")
        );
        for refusal in [
            of_group("*"),
            of_group("a\nb"),
            of_topic("t*"),
            of_topic("t,secret"),
            of_topic("t --role admin"),
        ] {
            assert!(!refusal.contains("dlog user grant") && !refusal.contains('\n'), "{refusal}");
        }
    }
}
