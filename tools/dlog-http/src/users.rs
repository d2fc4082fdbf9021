//! The users and their grants, for admins.

use super::response::{HttpResponse, HttpResult};
use super::routes::Call;
use dlog_core::grant::Grant;
use serde::Serialize;
use std::collections::BTreeMap;
use utoipa::ToSchema;

#[derive(Default, Serialize, ToSchema)]
#[schema(as = User)]
pub struct UserJson<'a> {
    /// With *, the grants of every user
    name: &'a str,
    #[schema(inline)]
    grants: Vec<GrantJson>,
    /// The number of its tokens, with those that have expired
    tokens: usize,
    has_password: bool,
}

#[derive(Serialize, ToSchema)]
struct GrantJson {
    operation: &'static str,
    resource: &'static str,
    /// A name, or a prefix that ends with *
    pattern: String,
    /// The role that this grant is
    role: Option<&'static str>,
}

pub async fn list(call: Call) -> HttpResult {
    call.query.end()?;
    let access = call.caller.client.security().describe().await?;
    let mut users =
        BTreeMap::from_iter(access.users.iter().map(|name| (name, UserJson::default())));
    for given in &access.grants {
        let grant = Grant::from(given);
        let operation = grant.operation().name();
        let resource = grant.resource().name();
        let json = GrantJson { operation, resource, pattern: grant.pattern(), role: grant.role() };
        users.entry(&given.user).or_default().grants.push(json);
    }
    access.tokens.iter().for_each(|token| users.entry(&token.user).or_default().tokens += 1);
    access
        .passwords
        .iter()
        .for_each(|password| users.entry(&password.user).or_default().has_password = true);
    Ok(HttpResponse::json(&Vec::from_iter(
        users.into_iter().map(|(name, user)| UserJson { name, ..user }),
    )))
}
