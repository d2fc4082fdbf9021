//! Users as tables and as JSON.

use crate::access::cell;
use crate::token;
use dlog_client::v1::Password;
use dlog_core::grant::{EVERY_USER, Grant};
use dlog_format::show::table;
use dlog_format::units;
pub use dlog_format::users::User;
use serde_json::{Value, json};

pub fn user_json(user: &User) -> Value {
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
        "name": user.name,
        "grants": Value::from_iter(user.grants.iter().map(grant)),
        "tokens": Value::from_iter(user.tokens.iter().map(token::token_json)),
        "passwords": Value::from_iter(user.passwords.iter().map(password)),
        "certificate": user.allows_certificate,
        "produce_quota": user.produce,
        "consume_quota": user.consume,
    })
}

/// The description for humans. It includes what holds for `everybody`.
pub fn user_text(user: &User, everybody: &User) -> String {
    let mut lines = vec![format!("user   {}", user.name)];
    lines.extend(user.grants.iter().map(|grant| format!("grant  {grant}")));
    if user.name != EVERY_USER {
        lines.extend(everybody.grants.iter().map(|grant| format!("grant  {grant} (every user)")));
    }
    for (direction, rate) in [
        ("produce", user.produce.or(everybody.produce)),
        ("consume", user.consume.or(everybody.consume)),
    ] {
        lines.extend(
            rate.map(|rate| {
                format!("quota  {direction} {}/s on each node", units::show_bytes(rate))
            }),
        );
    }
    lines.extend(user.passwords.iter().map(|one| {
        format!("login  password, {} with {} iterations", one.mechanism, one.iterations)
    }));
    lines.extend(user.allows_certificate.then(|| "login  certificate".to_owned()));
    let tokens = if user.tokens.is_empty() {
        String::new()
    } else {
        format!("\n{}", token::tokens_text(&user.tokens))
    };
    format!("{}\n{tokens}", lines.join("\n"))
}

pub fn users_text(users: &[User]) -> String {
    let row = |user: &User| {
        let grants = Vec::from_iter(user.grants.iter().map(Grant::to_string)).join(", ");
        let password = if user.passwords.is_empty() { "" } else { "+password" };
        vec![user.name.clone(), format!("{}{password}", user.tokens.len()), cell(&grants)]
    };
    table::render(&["USER", "TOKENS", "GRANTS"], &Vec::from_iter(users.iter().map(row)))
}
