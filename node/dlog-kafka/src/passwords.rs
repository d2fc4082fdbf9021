//! DescribeUserScramCredentials and AlterUserScramCredentials. Both need the role admin: by Kafka's
//! rule, an operator could take over any login.

use super::errors::KafkaError;
use super::{Broker, acls};
use dlog_node_runtime::auth::Permission;
use dlog_protocol::scram::{Credential, Mechanism};
use dlog_protocol::v1::{self, ChangeAccessRequest};
use dlog_replication::LEVEL;
use dlog_replication::access::{PasswordName, check_user_name};
use kafka_protocol::ResponseError::{
    self, DuplicateResource, ResourceNotFound, UnacceptableCredential, UnsupportedSaslMechanism,
};
use kafka_protocol::messages::alter_user_scram_credentials_request::ScramCredentialUpsertion;
use kafka_protocol::messages::alter_user_scram_credentials_response::AlterUserScramCredentialsResult;
use kafka_protocol::messages::describe_user_scram_credentials_response::{
    CredentialInfo, DescribeUserScramCredentialsResult,
};
use kafka_protocol::messages::{
    AlterUserScramCredentialsRequest, AlterUserScramCredentialsResponse, ApiKey,
    DescribeUserScramCredentialsRequest, DescribeUserScramCredentialsResponse,
};
use kafka_protocol::protocol::StrBytes;
use std::collections::{BTreeMap, BTreeSet};

/// A mechanism's number, with the new credential unless it is deleted.
type Alteration<'a> = (i8, Option<&'a ScramCredentialUpsertion>);

fn refusal(error: ResponseError, text: impl Into<String>) -> KafkaError {
    (error.code(), text.into())
}

fn name_of(user: &str, mechanism: Mechanism) -> PasswordName {
    PasswordName { user: user.to_owned(), mechanism: mechanism.name().to_owned() }
}

pub fn describe(
    broker: &Broker,
    request: &DescribeUserScramCredentialsRequest,
) -> DescribeUserScramCredentialsResponse {
    let catalogue = broker.context().catalogue();
    let key = ApiKey::DescribeUserScramCredentials;
    let passwords = catalogue.access().passwords();
    // Consoles ask every cluster. Without authentication and without passwords there is nothing to
    // hide.
    let allowed = if broker.context().auth().is_open() && passwords.is_empty() {
        Ok(())
    } else {
        broker.may(Permission::ADMIN)
    };
    let mut times_named = BTreeMap::<&str, usize>::new();
    request
        .users
        .iter()
        .flatten()
        .for_each(|user| *times_named.entry(&user.name).or_default() += 1);
    if times_named.is_empty() && allowed.is_ok() {
        times_named.extend(passwords.keys().map(|name| (name.user.as_str(), 1)));
    }
    let find = |user: &str, times| {
        allowed.clone()?;
        let info = |mechanism| {
            let iterations = passwords.get(&name_of(user, mechanism))?.iterations;
            Some(
                CredentialInfo::default()
                    .with_mechanism(mechanism as i8)
                    .with_iterations(iterations as i32),
            )
        };
        match Vec::from_iter(Mechanism::ALL.into_iter().filter_map(info)) {
            _ if times > 1 => Err(refusal(DuplicateResource, "the request names this user twice")),
            found if found.is_empty() => {
                Err(refusal(ResourceNotFound, "this user has no password"))
            }
            found => Ok(found),
        }
    };
    let results = Vec::from_iter(times_named.into_iter().map(|(user, times)| {
        let found = find(user, times);
        let result = DescribeUserScramCredentialsResult::default()
            .with_user(StrBytes::from_string(user.to_owned()));
        let (error, text) = broker.code_and_text(key, found.clone().map(drop));
        result
            .with_error_code(error)
            .with_error_message(text)
            .with_credential_infos(found.unwrap_or_default())
    }));
    let (error, text) = broker.code_and_text(key, allowed);
    DescribeUserScramCredentialsResponse::default()
        .with_error_code(error)
        .with_error_message(text)
        .with_results(results)
}

/// Changes the users one by one. If one fails, the others are still changed.
pub async fn alter(
    broker: &Broker,
    request: AlterUserScramCredentialsRequest,
) -> AlterUserScramCredentialsResponse {
    let mut by_user = BTreeMap::<&StrBytes, Vec<Alteration>>::new();
    let mut results = Vec::new();
    request
        .deletions
        .iter()
        .for_each(|it| by_user.entry(&it.name).or_default().push((it.mechanism, None)));
    request
        .upsertions
        .iter()
        .for_each(|it| by_user.entry(&it.name).or_default().push((it.mechanism, Some(it))));
    for (user, alterations) in by_user {
        let altering = async {
            broker.may(Permission::ADMIN)?;
            acls::apply(broker, change_of(broker, user, &alterations)?).await
        };
        let (error, text) = broker.code_and_text(ApiKey::AlterUserScramCredentials, altering.await);
        let result = AlterUserScramCredentialsResult::default().with_user(user.clone());
        results.push(result.with_error_code(error).with_error_message(text));
    }
    AlterUserScramCredentialsResponse::default().with_results(results)
}

fn change_of(
    broker: &Broker,
    user: &str,
    alterations: &[Alteration],
) -> Result<ChangeAccessRequest, KafkaError> {
    check_user_name(user, LEVEL).map_err(|why| refusal(UnacceptableCredential, why))?;
    let mut change = ChangeAccessRequest::default();
    let mut seen = BTreeSet::new();
    for (number, new) in alterations {
        let unknown = || {
            refusal(UnsupportedSaslMechanism, "the mechanisms are SCRAM-SHA-256 and SCRAM-SHA-512")
        };
        let mechanism = Mechanism::numbered((*number).into()).ok_or_else(unknown)?;
        if !seen.insert(mechanism) {
            return Err(refusal(DuplicateResource, "the request changes one password twice"));
        }
        let name = name_of(user, mechanism);
        if let Some(new) = new {
            change.ensure_users = vec![name.user];
            change.set_passwords.push(
                password(mechanism, new).map_err(|why| refusal(UnacceptableCredential, why))?,
            );
        } else if broker.context().catalogue().access().passwords().contains_key(&name) {
            change.delete_passwords.push(v1::Password {
                user: name.user,
                mechanism: name.mechanism,
                ..v1::Password::default()
            });
        } else {
            return Err(refusal(
                ResourceNotFound,
                format!("this user has no password for {}", name.mechanism),
            ));
        }
    }
    Ok(change)
}

fn password(
    mechanism: Mechanism,
    new: &ScramCredentialUpsertion,
) -> Result<v1::NewPassword, &'static str> {
    if new.salted_password.len() != mechanism.hash_bytes() {
        return Err("the salted password has the wrong length for its mechanism");
    }
    let iterations = u32::try_from(new.iterations).unwrap_or(0);
    let password = Credential::of_salted(mechanism, iterations, &new.salt, &new.salted_password)
        .for_user(&new.name);
    password.check().map(|()| password)
}
