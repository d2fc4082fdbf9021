//! Who may use a Kafka cluster: its ACLs, quotas and users, and what the own login may see.

use super::{Error, Kafka, Metadata, check, text};
use dlog_core::grant::{Operation, Resource};
use kafka_protocol::ResponseError::{
    GroupAuthorizationFailed, SecurityDisabled, TopicAuthorizationFailed,
};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    DescribeAclsRequest, DescribeClientQuotasRequest, DescribeUserScramCredentialsRequest,
    FindCoordinatorRequest, MetadataRequest,
};
use std::fmt;

/// In a filter of ACLs, every value of a field.
const ANY: i8 = 1;
const ALLOW: i8 = 3;
const PREFIXED: i8 = 4;
/// The most names in one request.
const PROBES_MAX: usize = 500;
/// The end of a name that no ACL names by itself.
pub const UNUSED_NAME: &str = "dlog-mirror-probe";

pub struct Access {
    /// Whether the cluster checks permissions, or may.
    pub has_authorizer: bool,
    pub acls: Result<Vec<Acl>, Error>,
    pub quotas: Result<Vec<Quota>, Error>,
    /// Those with a SCRAM password.
    pub users: Result<Vec<String>, Error>,
}

/// Operations and resources have Kafka's numbers.
pub struct Acl {
    pub principal: String,
    pub host: String,
    pub allows: bool,
    pub operation: i8,
    pub resource: i8,
    pub name: String,
    pub is_prefix: bool,
}

pub struct Quota {
    /// Each kind with its name; `None` stands for all without a quota of their own.
    pub entity: Vec<(String, Option<String>)>,
    pub values: Vec<(String, f64)>,
}

impl Acl {
    /// # Errors
    /// The number of one that dlog lacks.
    pub fn operation(&self) -> Result<Operation, i8> {
        Operation::try_from(i32::from(self.operation)).map_err(|_| self.operation)
    }

    /// # Errors
    /// The number of one that dlog lacks.
    pub fn resource(&self) -> Result<Resource, i8> {
        Resource::try_from(i32::from(self.resource)).map_err(|_| self.resource)
    }
}

impl fmt::Display for Acl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Acl { principal, name, host, .. } = self;
        let verb = if self.allows { "ALLOW" } else { "DENY" };
        let operation = self
            .operation()
            .map_or_else(|number| format!("operation {number}"), |it| it.name().to_owned());
        let resource = self
            .resource()
            .map_or_else(|number| format!("resource {number}"), |it| it.name().to_owned());
        write!(
            f,
            "{verb} {principal} {operation} on {resource} {name}{}",
            if self.is_prefix { "*" } else { "" }
        )?;
        if host == "*" { Ok(()) } else { write!(f, " from {host}") }
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let entity = self
            .entity
            .iter()
            .map(|(kind, name)| format!("{kind} {}", name.as_deref().unwrap_or("(default)")));
        let values = self.values.iter().map(|(key, value)| format!("{key}={value}"));
        f.write_str(&Vec::from_iter(entity.chain(values)).join(", "))
    }
}

impl Kafka {
    pub async fn access(&self, metadata: &Metadata) -> Access {
        let acls = self.acls(metadata).await;
        // A cluster without an authorizer shows its users to everybody, except dlog without
        // authentication.
        let has_none = |error: &Error| matches!((&acls, error), (Ok(None), Error::Denied { .. }));
        let users = self
            .users(metadata)
            .await
            .or_else(|error| if has_none(&error) { Ok(Vec::new()) } else { Err(error) });
        let has_authorizer = !matches!(acls, Ok(None));
        Access {
            has_authorizer,
            acls: acls.map(Option::unwrap_or_default),
            quotas: self.quotas(metadata).await,
            users,
        }
    }

    /// `None` if the cluster has no authorizer.
    ///
    /// # Errors
    /// If the broker doesn't answer, or the login may not describe the cluster.
    pub async fn acls(&self, metadata: &Metadata) -> Result<Option<Vec<Acl>>, Error> {
        let request = DescribeAclsRequest::default()
            .with_resource_type_filter(ANY)
            .with_pattern_type_filter(ANY);
        let request = request.with_operation(ANY).with_permission_type(ANY);
        let request = request
            .with_resource_name_filter(None)
            .with_principal_filter(None)
            .with_host_filter(None);
        let answer = self.link(&metadata.answered_by).ask(1..=3, &request).await?;
        if answer.error_code == SecurityDisabled.code() {
            return Ok(None);
        }
        check("DescribeAcls", answer.error_code)?;
        let all =
            answer.resources.iter().flat_map(|of| of.acls.iter().map(move |acl| (of, acl))).map(
                |(of, acl)| Acl {
                    principal: acl.principal.to_string(),
                    host: acl.host.to_string(),
                    allows: acl.permission_type == ALLOW,
                    operation: acl.operation,
                    resource: of.resource_type,
                    name: of.resource_name.to_string(),
                    is_prefix: of.pattern_type == PREFIXED,
                },
            );
        let mut all = Vec::from_iter(all);
        all.sort_by_cached_key(Acl::to_string);
        Ok(Some(all))
    }

    async fn quotas(&self, metadata: &Metadata) -> Result<Vec<Quota>, Error> {
        let answer = self
            .link(&metadata.answered_by)
            .ask(0..=1, &DescribeClientQuotasRequest::default())
            .await?;
        check("DescribeClientQuotas", answer.error_code)?;
        let mut all = Vec::from_iter(answer.entries.into_iter().flatten().map(|entry| {
            Quota {
                entity: entry
                    .entity
                    .iter()
                    .map(|it| {
                        (
                            it.entity_type.to_string(),
                            it.entity_name.as_ref().map(ToString::to_string),
                        )
                    })
                    .collect(),
                values: entry.values.iter().map(|it| (it.key.to_string(), it.value)).collect(),
            }
        }));
        all.iter_mut().for_each(|quota| quota.values.sort_by(|one, other| one.0.cmp(&other.0)));
        all.sort_by_cached_key(Quota::to_string);
        Ok(all)
    }

    async fn users(&self, metadata: &Metadata) -> Result<Vec<String>, Error> {
        let request = DescribeUserScramCredentialsRequest::default().with_users(None);
        let answer = self.link(&metadata.answered_by).ask(0..=0, &request).await?;
        check("DescribeUserScramCredentials", answer.error_code)?;
        let mut all = Vec::from_iter(answer.results.iter().map(|result| result.user.to_string()));
        all.sort_unstable();
        Ok(all)
    }

    /// Those of these topics that the login may not describe, whether they exist or not. Lists
    /// leave them out in silence.
    ///
    /// # Errors
    /// If the broker doesn't answer.
    pub async fn refused_topics(
        &self,
        metadata: &Metadata,
        names: &[String],
    ) -> Result<Vec<String>, Error> {
        let mut refused = Vec::new();
        for some in names.chunks(PROBES_MAX) {
            let topics =
                some.iter().map(|name| MetadataRequestTopic::default().with_name(Some(text(name))));
            let request = MetadataRequest::default().with_topics(Some(topics.collect()));
            let request = request.with_allow_auto_topic_creation(false);
            let answer = self.link(&metadata.answered_by).ask(7..=12, &request).await?;
            let topics = answer
                .topics
                .into_iter()
                .filter(|topic| topic.error_code == TopicAuthorizationFailed.code());
            refused.extend(topics.map(|topic| topic.name.unwrap_or_default().to_string()));
        }
        refused.sort_unstable();
        Ok(refused)
    }

    /// Whether the login may describe a group, whether that exists or not.
    ///
    /// # Errors
    /// If the broker doesn't answer.
    pub async fn sees_group(&self, metadata: &Metadata, name: &str) -> Result<bool, Error> {
        let request = FindCoordinatorRequest::default().with_key(text(name));
        let answer = self.link(&metadata.answered_by).ask(0..=3, &request).await?;
        Ok(answer.error_code != GroupAuthorizationFailed.code())
    }
}
