//! DescribeClientQuotas and AlterClientQuotas: Kafka's view of the users' byte rates. Kafka's
//! default user is dlog's `*`. Quotas of client ids and addresses don't exist, and setting one is
//! refused.

use super::errors::KafkaError;
use super::{Broker, acls};
use dlog_node_runtime::auth::Permission;
use dlog_protocol::v1::{self, ChangeAccessRequest};
use dlog_replication::access::{EVERY_USER, Quota};
use kafka_protocol::ResponseError;
use kafka_protocol::messages::alter_client_quotas_request::{EntryData as Alteration, OpData};
use kafka_protocol::messages::describe_client_quotas_request::ComponentData;
use kafka_protocol::messages::describe_client_quotas_response::{EntityData, EntryData, ValueData};
use kafka_protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, ApiKey, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, alter_client_quotas_response as altered,
};
use kafka_protocol::protocol::StrBytes;

/// Kafka's types of entities.
const USER: &str = "user";
const CLIENT_ID: &str = "client-id";
const IP: &str = "ip";
/// The quotas that dlog has.
const PRODUCE: &str = "producer_byte_rate";
const CONSUME: &str = "consumer_byte_rate";
/// Kafka's other quotas of a user. They are accepted without effect, because operators such as
/// Strimzi send them together with the byte rates.
const OTHERS: [&str; 2] = ["request_percentage", "controller_mutation_rate"];
/// How a filter matches: one name, the default entity, or all.
const EXACT: i8 = 0;
const DEFAULT: i8 = 1;
const ANY: i8 = 2;

fn invalid<T>(text: impl Into<String>) -> Result<T, KafkaError> {
    Err((ResponseError::InvalidRequest.code(), text.into()))
}

pub fn describe(
    broker: &Broker,
    request: &DescribeClientQuotasRequest,
) -> DescribeClientQuotasResponse {
    let (entries, done) = match find(broker, request) {
        Ok(entries) => (Some(entries), Ok(())),
        Err(error) => (None, Err(error)),
    };
    let (error, text) = broker.code_and_text(ApiKey::DescribeClientQuotas, done);
    DescribeClientQuotasResponse::default()
        .with_error_code(error)
        .with_error_message(text)
        .with_entries(entries)
}

fn find(
    broker: &Broker,
    request: &DescribeClientQuotasRequest,
) -> Result<Vec<EntryData>, KafkaError> {
    let catalogue = broker.context().catalogue();
    let access = catalogue.access();
    let default = (None, access.quota(EVERY_USER));
    let mut quotas: Vec<_> =
        access.users().map(|(name, quota)| (Some(name), quota)).chain([default]).collect();
    quotas.retain(|(_, quota)| *quota != Quota::default());
    // Consoles ask every cluster. Without authentication and without quotas there is nothing to
    // hide.
    if !(broker.context().auth().is_open() && quotas.is_empty()) {
        broker.may(Permission::ADMIN)?;
    }
    check_filter(&request.components)?;
    let matches = |user: Option<&str>| match &request.components[..] {
        [] => !request.strict,
        [only] => {
            only.entity_type.as_str() == USER
                && (only.match_type == ANY || only._match.as_deref() == user)
        }
        _ => false,
    };
    Ok(quotas
        .into_iter()
        .filter(|(user, _)| matches(*user))
        .map(|(user, quota)| entry(user, quota))
        .collect())
}

fn check_filter(components: &[ComponentData]) -> Result<(), KafkaError> {
    let mut types = Vec::new();
    for component in components {
        let kind = component.entity_type.as_str();
        if kind.is_empty() || types.contains(&kind) {
            return invalid("each component of a filter needs an entity type of its own");
        }
        if ![USER, CLIENT_ID, IP].contains(&kind) {
            let text = format!("the entity types are {USER}, {CLIENT_ID} and {IP}");
            return Err((ResponseError::UnsupportedVersion.code(), text));
        }
        if !matches!(
            (component.match_type, &component._match),
            (EXACT, Some(_)) | (DEFAULT | ANY, None)
        ) {
            return invalid(
                "a filter matches a name (type 0), or without a name the default (1) or all (2)",
            );
        }
        types.push(kind);
    }
    if types.contains(&IP) && types.len() > 1 {
        invalid("ip can't be combined with other entity types")
    } else {
        Ok(())
    }
}

fn entry(user: Option<&str>, quota: Quota) -> EntryData {
    let name = user.map(|name| StrBytes::from_string(name.to_owned()));
    let entity = EntityData::default()
        .with_entity_type(StrBytes::from_static_str(USER))
        .with_entity_name(name);
    let rates = [(CONSUME, quota.consume), (PRODUCE, quota.produce)]
        .into_iter()
        .filter(|(_, rate)| *rate > 0);
    let value = |(key, rate)| {
        ValueData::default().with_key(StrBytes::from_static_str(key)).with_value(rate as f64)
    };
    EntryData::default().with_entity(vec![entity]).with_values(rates.map(value).collect())
}

/// Changes the users one by one. If one fails, the others are still changed.
pub async fn alter(
    broker: &Broker,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let mut results = Vec::new();
    for alteration in request.entries {
        let done = apply(broker, &alteration, request.validate_only).await;
        let (error, text) = broker.code_and_text(ApiKey::AlterClientQuotas, done);
        let entity = alteration.entity.into_iter().map(|part| {
            altered::EntityData::default()
                .with_entity_type(part.entity_type)
                .with_entity_name(part.entity_name)
        });
        let result = altered::EntryData::default().with_error_code(error).with_error_message(text);
        results.push(result.with_entity(entity.collect()));
    }
    AlterClientQuotasResponse::default().with_entries(results)
}

async fn apply(broker: &Broker, alteration: &Alteration, dry_run: bool) -> Result<(), KafkaError> {
    broker.may(Permission::ADMIN)?;
    let quota = quota_of(alteration)?;
    if !dry_run {
        warn_of_others(broker, alteration, &quota.user);
    }
    let exists =
        quota.user == EVERY_USER || broker.context().catalogue().access().has_user(&quota.user);
    // Operators remove the quotas of a user that they delete, which must not bring it back.
    if quota.produce.max(quota.consume).is_none_or(|greater| greater == 0 && !exists) {
        return Ok(());
    }
    let ensure_users = acls::to_ensure(&quota.user);
    acls::apply(
        broker,
        ChangeAccessRequest {
            ensure_users,
            set_quotas: vec![quota],
            dry_run,
            ..ChangeAccessRequest::default()
        },
    )
    .await
}

fn warn_of_others(broker: &Broker, alteration: &Alteration, user: &str) {
    for key in OTHERS {
        let is_set = alteration
            .ops
            .iter()
            .any(|operation| operation.key.as_str() == key && !operation.remove);
        if is_set && let Some(times) = broker.context().warns(key) {
            tracing::warn!(
                user,
                times,
                "the quota {key} has no effect, and is not stored: dlog limits only byte rates"
            );
        }
    }
}

fn quota_of(alteration: &Alteration) -> Result<v1::Quota, KafkaError> {
    let user = match &alteration.entity[..] {
        [only] if only.entity_type.as_str() == USER => only.entity_name.as_deref(),
        _ => return invalid("dlog has quotas only for users, not for client ids or addresses"),
    };
    if user == Some(EVERY_USER) {
        return invalid("* is not a user; use the default entity for all users");
    }
    let mut quota =
        v1::Quota { user: user.unwrap_or(EVERY_USER).to_owned(), produce: None, consume: None };
    for operation in &alteration.ops {
        let rate = match operation.key.as_str() {
            PRODUCE => &mut quota.produce,
            CONSUME => &mut quota.consume,
            other if OTHERS.contains(&other) && (operation.remove || operation.value > 0.0) => {
                continue;
            }
            other if OTHERS.contains(&other) => return invalid(format!("{other} must be above 0")),
            _ => return invalid(format!("dlog has only the quotas {PRODUCE} and {CONSUME}")),
        };
        if rate.replace(rate_of(operation)?).is_some() {
            return invalid(format!("{} is given twice", operation.key.as_str()));
        }
    }
    Ok(quota)
}

/// The rate in bytes a second; 0 removes it.
fn rate_of(operation: &OpData) -> Result<u64, KafkaError> {
    match operation.value {
        _ if operation.remove => Ok(0),
        rate if (1.0..=i64::MAX as f64).contains(&rate) && rate.fract() == 0.0 => Ok(rate as u64),
        _ => invalid(format!("{} must be a whole number above 0", operation.key.as_str())),
    }
}
