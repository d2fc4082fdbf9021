//! Users as tables and as JSON.

use crate::access::cell;
use crate::token;
use dlog_client::v1::{DescribeAccessResponse, Password, TokenDescription};
use dlog_core::grant::{EVERY_USER, Grant};
use dlog_format::show::table;
use dlog_format::units;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// All that the cluster says of one user, or of every user.
#[derive(Clone, Debug, Default)]
pub struct User {
    pub name: String,
    pub grants: Vec<Grant>,
    pub tokens: Vec<TokenDescription>,
    pub passwords: Vec<Password>,
    /// Whether a certificate of the users' CA may log in although it has a role.
    pub allows_certificate: bool,
    /// Its own quotas, in bytes a second.
    pub produce: Option<u64>,
    pub consume: Option<u64>,
}

impl User {
    pub fn named(name: &str) -> User {
        User { name: name.to_owned(), ..User::default() }
    }

    /// The users by name. `*` is among them if it has a grant or a quota.
    pub fn all(access: &DescribeAccessResponse) -> Vec<User> {
        let mut users: BTreeMap<&String, User> =
            access.users.iter().map(|name| (name, User::default())).collect();
        access.grants.iter().for_each(|grant| {
            users.entry(&grant.user).or_default().grants.push(Grant::from(grant))
        });
        access
            .tokens
            .iter()
            .for_each(|token| users.entry(&token.user).or_default().tokens.push(token.clone()));
        access
            .passwords
            .iter()
            .for_each(|one| users.entry(&one.user).or_default().passwords.push(one.clone()));
        for name in &access.certificate_users {
            users.entry(name).or_default().allows_certificate = true;
        }
        for quota in &access.quotas {
            let user = users.entry(&quota.user).or_default();
            (user.produce, user.consume) = (quota.produce, quota.consume);
        }
        users.into_iter().map(|(name, user)| User { name: name.clone(), ..user }).collect()
    }

    pub fn json(&self) -> Value {
        let grant = |grant: &Grant| {
            json!({
                "operation": grant.operation().name(),
                "resource": grant.resource().name(),
                "pattern": grant.pattern(),
                "role": grant.role(),
            })
        };
        let password =
            |one: &Password| json!({ "mechanism": one.mechanism, "iterations": one.iterations });
        json!({
            "name": self.name,
            "grants": Value::from_iter(self.grants.iter().map(grant)),
            "tokens": Value::from_iter(self.tokens.iter().map(token::token_json)),
            "passwords": Value::from_iter(self.passwords.iter().map(password)),
            "certificate": self.allows_certificate,
            "produce_quota": self.produce,
            "consume_quota": self.consume,
        })
    }

    /// The description for humans. It includes what holds for `everybody`.
    pub fn text(&self, everybody: &User) -> String {
        let mut lines = vec![format!("user   {}", self.name)];
        lines.extend(self.grants.iter().map(|grant| format!("grant  {grant}")));
        if self.name != EVERY_USER {
            lines.extend(
                everybody.grants.iter().map(|grant| format!("grant  {grant} (every user)")),
            );
        }
        for (direction, rate) in [
            ("produce", self.produce.or(everybody.produce)),
            ("consume", self.consume.or(everybody.consume)),
        ] {
            lines.extend(rate.map(|rate| {
                format!("quota  {direction} {}/s on each node", units::show_bytes(rate))
            }));
        }
        lines.extend(self.passwords.iter().map(|one| {
            format!("login  password, {} with {} iterations", one.mechanism, one.iterations)
        }));
        lines.extend(self.allows_certificate.then(|| "login  certificate".to_owned()));
        let tokens = if self.tokens.is_empty() {
            String::new()
        } else {
            format!("\n{}", token::tokens_text(&self.tokens))
        };
        format!("{}\n{tokens}", lines.join("\n"))
    }
}

pub fn users_text(users: &[User]) -> String {
    let row = |user: &User| {
        let grants = Vec::from_iter(user.grants.iter().map(Grant::to_string)).join(", ");
        let password = if user.passwords.is_empty() { "" } else { "+password" };
        vec![user.name.clone(), format!("{}{password}", user.tokens.len()), cell(&grants)]
    };
    table::render(&["USER", "TOKENS", "GRANTS"], &Vec::from_iter(users.iter().map(row)))
}
