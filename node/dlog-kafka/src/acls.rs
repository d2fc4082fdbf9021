//! DescribeAcls, CreateAcls and DeleteAcls: Kafka's view of the grants. One ACL is one grant. An
//! ACL that no grant can express is refused, never dropped.

use super::Broker;
use super::errors::KafkaError;
use dlog_node::api::security::change::change;
use dlog_node_runtime::auth::Permission;
use dlog_protocol::v1::{self, ChangeAccessRequest};
use dlog_replication::access::{EVERY_USER, Grant, Operation, Resource};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::create_acls_request::AclCreation;
use kafka_protocol::messages::create_acls_response::AclCreationResult;
use kafka_protocol::messages::delete_acls_request::DeleteAclsFilter;
use kafka_protocol::messages::delete_acls_response::{
    DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use kafka_protocol::messages::describe_acls_response::{AclDescription, DescribeAclsResource};
use kafka_protocol::messages::{
    ApiKey, CreateAclsRequest, CreateAclsResponse, DeleteAclsRequest, DeleteAclsResponse,
    DescribeAclsRequest, DescribeAclsResponse,
};
use kafka_protocol::protocol::StrBytes;

/// In a filter, every value of a field.
const ANY: i8 = 1;
/// In a filter, all patterns that cover a name.
const MATCH: i8 = 2;
/// A pattern that is one name, or `*`.
const LITERAL: i8 = 3;
/// A pattern that is a prefix of names.
const PREFIXED: i8 = 4;
/// The permission of every grant.
const ALLOW: i8 = 3;
/// Kafka's name for the cluster as a resource.
const CLUSTER: &str = "kafka-cluster";
/// The longest wait until all nodes have a change, in milliseconds.
const WAIT_MS: u32 = 5000;

pub fn describe(broker: &Broker, request: DescribeAclsRequest) -> DescribeAclsResponse {
    let filter = DeleteAclsFilter::default()
        .with_resource_type_filter(request.resource_type_filter)
        .with_resource_name_filter(request.resource_name_filter)
        .with_pattern_type_filter(request.pattern_type_filter)
        .with_principal_filter(request.principal_filter)
        .with_host_filter(request.host_filter)
        .with_operation(request.operation)
        .with_permission_type(request.permission_type);
    let resource = |acl: DeleteAclsMatchingAcl| {
        let entry = AclDescription::default().with_principal(acl.principal).with_host(acl.host);
        DescribeAclsResource::default()
            .with_resource_type(acl.resource_type)
            .with_resource_name(acl.resource_name)
            .with_pattern_type(acl.pattern_type)
            .with_acls(vec![entry.with_operation(acl.operation).with_permission_type(ALLOW)])
    };
    let found = find(broker, &filter);
    let resources = found.iter().flatten().map(acl).map(resource).collect();
    let (error, text) = broker.code_and_text(ApiKey::DescribeAcls, found.map(drop));
    DescribeAclsResponse::default()
        .with_error_code(error)
        .with_error_message(text)
        .with_resources(resources)
}

pub async fn create(broker: &Broker, request: CreateAclsRequest) -> CreateAclsResponse {
    let mut results = Vec::new();
    for creation in &request.creations {
        let creating = async {
            check_admin(broker)?;
            let create_grants = vec![v1::Grant::from(grant(creation)?)];
            let ensure_users = to_ensure(&create_grants[0].user);
            apply(
                broker,
                ChangeAccessRequest {
                    ensure_users,
                    create_grants,
                    ..ChangeAccessRequest::default()
                },
            )
            .await
        };
        let (error, text) = broker.code_and_text(ApiKey::CreateAcls, creating.await);
        results.push(AclCreationResult::default().with_error_code(error).with_error_message(text));
    }
    CreateAclsResponse::default().with_results(results)
}

pub async fn delete(broker: &Broker, request: DeleteAclsRequest) -> DeleteAclsResponse {
    let mut results = Vec::new();
    for filter in &request.filters {
        let mut deleted = Vec::new();
        let deleting = async {
            let found = find(broker, filter)?;
            if !found.is_empty() {
                let revoke_grants = found.iter().cloned().map(v1::Grant::from).collect();
                apply(
                    broker,
                    ChangeAccessRequest { revoke_grants, ..ChangeAccessRequest::default() },
                )
                .await?;
            }
            deleted.extend(found.iter().map(acl));
            Ok(())
        };
        let (error, text) = broker.code_and_text(ApiKey::DeleteAcls, deleting.await);
        results.push(
            DeleteAclsFilterResult::default()
                .with_error_code(error)
                .with_error_message(text)
                .with_matching_acls(deleted),
        );
    }
    DeleteAclsResponse::default().with_filter_results(results)
}

fn check_admin(broker: &Broker) -> Result<(), KafkaError> {
    // Consoles ask every cluster for its ACLs, and take this error to mean that it has none.
    if broker.caller.is_anonymous() {
        return Err((
            ResponseError::SecurityDisabled.code(),
            "authentication is off; listing grants requires an admin's login".into(),
        ));
    }
    broker.may(Permission::ADMIN)
}

/// Kafka has no request that creates a user, so its tools expect that a new name just works.
pub fn to_ensure(user: &str) -> Vec<String> {
    Vec::from_iter((user != EVERY_USER).then(|| user.to_owned()))
}

/// Changes users or grants, and waits until the nodes enforce the change.
pub async fn apply(broker: &Broker, request: ChangeAccessRequest) -> Result<(), KafkaError> {
    broker
        .caller
        .may_change_access()
        .map_err(|error| (ResponseError::ClusterAuthorizationFailed.code(), error.message))?;
    let changed = change(
        broker.context(),
        &broker.caller,
        ChangeAccessRequest { wait_ms: WAIT_MS, ..request },
    )
    .await;
    let behind = changed.map_err(|error| (broker.number(&error), error.message))?.nodes_behind;
    if behind.is_empty() {
        return Ok(());
    }
    let text = format!(
        "the deletion is made, but these nodes haven't confirmed it: {}",
        behind.join(", ")
    );
    Err((ResponseError::RequestTimedOut.code(), text))
}

/// The grants that a filter selects, for an admin.
fn find(broker: &Broker, filter: &DeleteAclsFilter) -> Result<Vec<Grant>, KafkaError> {
    check_admin(broker)?;
    Ok(broker
        .context()
        .catalogue()
        .access()
        .grants()
        .filter(|grant| selects(filter, grant))
        .collect())
}

fn selects(filter: &DeleteAclsFilter, grant: &Grant) -> bool {
    let acl = acl(grant);
    let number = |wanted: i8, has: i8| wanted == ANY || wanted == has;
    let text = |wanted: &Option<StrBytes>, has: &StrBytes| {
        wanted.as_ref().is_none_or(|wanted| wanted == has)
    };
    let named = match (filter.pattern_type_filter, &filter.resource_name_filter) {
        (MATCH, Some(name)) if grant.is_prefix => name.starts_with(&grant.name),
        (kind, name) => {
            (kind == MATCH || number(kind, acl.pattern_type)) && text(name, &acl.resource_name)
        }
    };
    named
        && number(filter.resource_type_filter, acl.resource_type)
        && number(filter.operation, acl.operation)
        && number(filter.permission_type, ALLOW)
        && text(&filter.principal_filter, &acl.principal)
        && text(&filter.host_filter, &acl.host)
}

fn acl(grant: &Grant) -> DeleteAclsMatchingAcl {
    let (kind, name) = match grant.name.as_str() {
        _ if grant.resource() == Resource::Cluster => (LITERAL, CLUSTER),
        "" => (LITERAL, "*"),
        name => (if grant.is_prefix { PREFIXED } else { LITERAL }, name),
    };
    DeleteAclsMatchingAcl::default()
        .with_resource_type(grant.resource as i8)
        .with_resource_name(StrBytes::from_string(name.to_owned()))
        .with_pattern_type(kind)
        .with_principal(StrBytes::from_string(format!("User:{}", grant.user)))
        .with_host(StrBytes::from_static_str("*"))
        .with_operation(grant.operation as i8)
        .with_permission_type(ALLOW)
}

fn grant(acl: &AclCreation) -> Result<Grant, KafkaError> {
    let refused = |text: &str| (ResponseError::InvalidRequest.code(), text.to_owned());
    if acl.permission_type != ALLOW {
        return Err(refused("dlog has no DENY: what isn't allowed is refused"));
    }
    if acl.host.as_str() != "*" {
        return Err(refused("dlog's grants apply to every host: use the host *"));
    }
    let user = acl
        .principal
        .strip_prefix("User:")
        .ok_or_else(|| refused("a principal is User:NAME or User:*"))?;
    let operation = Operation::try_from(i32::from(acl.operation));
    let operation = operation.map_err(|_| {
        refused("dlog doesn't support this operation; nodes don't need ClusterAction")
    })?;
    let resource = Resource::try_from(i32::from(acl.resource_type));
    let resource = resource.map_err(|_| {
        refused("dlog has permissions only on topics, groups, transactional ids and the cluster")
    })?;
    let pattern = match (acl.resource_pattern_type, acl.resource_name.as_str()) {
        (LITERAL, CLUSTER) if resource == Resource::Cluster => String::new(),
        (LITERAL, "*") => "*".to_owned(),
        (_, name) if name.is_empty() || name.contains('*') => {
            return Err(refused(
                "a resource name must be * or contain no *; to match a prefix, use PREFIXED",
            ));
        }
        (LITERAL, name) => name.to_owned(),
        (PREFIXED, name) => format!("{name}*"),
        _ => return Err(refused("a pattern is LITERAL or PREFIXED")),
    };
    Ok(Grant::new(user, operation, resource, &pattern))
}
