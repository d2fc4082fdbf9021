//! [`Grant`]: one right of one user. Operations and resources have the numbers of Kafka's ACLs.

use crate::limits::GRANT_NAME_BYTES_MAX;
use std::fmt;

/// The user of a grant or a quota that holds for all users.
pub const EVERY_USER: &str = "*";

/// What a caller does.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Operation {
    /// The field is missing. No grant has this.
    Unspecified = 0,
    All = 2,
    Read = 3,
    Write = 4,
    Create = 5,
    Delete = 6,
    Alter = 7,
    Describe = 8,
    DescribeConfigs = 10,
    AlterConfigs = 11,
    /// Kafka's tools grant this. No request needs it.
    IdempotentWrite = 12,
}

/// The kind of thing that a caller uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, prost::Enumeration)]
#[repr(i32)]
pub enum Resource {
    /// The field is missing. No grant has this.
    Unspecified = 0,
    Topic = 2,
    Group = 3,
    /// Its grants are the roles: `Describe` is a viewer, `Alter` an operator, `All` an admin.
    Cluster = 4,
    TransactionalId = 5,
}

/// A user may do one operation on the resources with a name, or with a beginning of their names.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, prost::Message)]
pub struct Grant {
    /// A user's name, or [`EVERY_USER`].
    #[prost(string, tag = "1")]
    pub user: String,
    #[prost(enumeration = "Operation", tag = "2")]
    pub operation: i32,
    #[prost(enumeration = "Resource", tag = "3")]
    pub resource: i32,
    /// Empty for the cluster. An empty prefix matches every name.
    #[prost(string, tag = "4")]
    pub name: String,
    #[prost(bool, tag = "5")]
    pub is_prefix: bool,
}

impl Operation {
    /// The name in snake_case.
    pub const fn name(self) -> &'static str {
        match self {
            Operation::Unspecified => "unspecified",
            Operation::All => "all",
            Operation::Read => "read",
            Operation::Write => "write",
            Operation::Create => "create",
            Operation::Delete => "delete",
            Operation::Alter => "alter",
            Operation::Describe => "describe",
            Operation::DescribeConfigs => "describe_configs",
            Operation::AlterConfigs => "alter_configs",
            Operation::IdempotentWrite => "idempotent_write",
        }
    }

    /// All operations that a grant can have.
    pub fn all() -> impl Iterator<Item = Operation> {
        (Operation::All as i32..=Operation::IdempotentWrite as i32)
            .filter_map(|number| number.try_into().ok())
    }
}

impl Resource {
    /// All resources that a grant can have.
    pub const ALL: [Resource; 4] =
        [Resource::Topic, Resource::Group, Resource::Cluster, Resource::TransactionalId];

    /// The name in snake_case.
    pub const fn name(self) -> &'static str {
        match self {
            Resource::Unspecified => "unspecified",
            Resource::Topic => "topic",
            Resource::Group => "group",
            Resource::Cluster => "cluster",
            Resource::TransactionalId => "transactional_id",
        }
    }
}

impl Grant {
    /// The grant for a pattern: a name, or a beginning of names with `*` at its end.
    pub fn new(user: &str, operation: Operation, resource: Resource, pattern: &str) -> Grant {
        let prefix = pattern.strip_suffix('*');
        Grant {
            user: user.to_owned(),
            operation: operation.into(),
            resource: resource.into(),
            name: prefix.unwrap_or(pattern).to_owned(),
            is_prefix: prefix.is_some(),
        }
    }

    /// The pattern, as [`Grant::new`] takes it.
    pub fn pattern(&self) -> String {
        format!("{}{}", self.name, if self.is_prefix { "*" } else { "" })
    }

    /// The role that it gives, if it gives one.
    pub fn role(&self) -> Option<&'static str> {
        match (self.resource(), self.operation()) {
            (Resource::Cluster, Operation::Describe) => Some("viewer"),
            (Resource::Cluster, Operation::Alter) => Some("operator"),
            (Resource::Cluster, Operation::All) => Some("admin"),
            _ => None,
        }
    }

    /// Checks all but the user.
    ///
    /// # Errors
    /// What is wrong, in one sentence.
    pub fn check(&self) -> Result<(), String> {
        let is_of_topics = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let wrong = match self.resource() {
            _ if self.operation() == Operation::Unspecified => {
                "a grant has an operation that dlog doesn't know"
            }
            Resource::Unspecified => "a grant has a kind of resource that dlog doesn't know",
            Resource::Cluster if self.name.is_empty() && !self.is_prefix => return Ok(()),
            Resource::Cluster => "a grant on the cluster has no name",
            _ if self.name.is_empty() && !self.is_prefix => "a grant needs a name; * means all",
            _ if self.name.len() > GRANT_NAME_BYTES_MAX => {
                "the name in a grant is longer than any name can be"
            }
            _ if self.name.contains('*') => "a * may stand only at the end of a pattern",
            _ if self.name.contains(char::is_control) => {
                "the name in a grant has a control character"
            }
            Resource::Topic if !self.name.chars().all(is_of_topics) => {
                "names of topics have only A-Z a-z 0-9 . _ -"
            }
            _ => return Ok(()),
        };
        Err(wrong.to_owned())
    }
}

/// The right without its user, such as `write topic orders*` or `role viewer`.
impl fmt::Display for Grant {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self.role(), self.resource(), self.operation()) {
            (Some(role), ..) => write!(f, "role {role}"),
            (_, Resource::Cluster, operation) => write!(f, "{} cluster", operation.name()),
            (_, resource, Operation::All) => {
                write!(f, "admin {} {}", resource.name(), self.pattern())
            }
            (_, resource, operation) => {
                write!(f, "{} {} {}", operation.name(), resource.name(), self.pattern())
            }
        }
    }
}
