//! `dlog audit`: prints the audit log.

use super::access::cell;
use anyhow::Context;
use dlog_client::v1::AuditEntry;
use dlog_format::cli::{ClientArgs, Output, runtime};
use dlog_format::exit::Exit;
use dlog_format::show::table;
use dlog_format::{out, units};
use serde_json::{Value, json};

/// Characters of a login in the table: a token's id, or the beginning of a fingerprint.
const LOGIN_WIDTH: usize = 11;

#[derive(clap::Args, Debug)]
pub struct AuditArgs {
    /// Show only changes by this user or admin
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    #[command(flatten)]
    client: ClientArgs,
    #[command(flatten)]
    output: Output,
}

/// Prints the newest changes, the oldest first.
pub fn run(args: AuditArgs) -> anyhow::Result<Exit> {
    runtime::run_until_interrupted(async {
        let security = args.client.connect().await?.security();
        let entries =
            security.audit(args.user.as_deref()).await.context("can't read the audit log")?;
        if args.output.is_json() {
            out::json(&json!({"changes": Value::from_iter(entries.iter().map(entry_json))}))?;
        } else {
            table::print(
                &["TIME", "USER", "LOGIN", "NODE", "WHAT"],
                &Vec::from_iter(entries.into_iter().map(row)),
            )?;
        }
        Ok(Exit::Done)
    })
}

fn entry_json(AuditEntry { index, at_ms, user, login, node, what }: &AuditEntry) -> Value {
    json!({
        "index": index,
        "timestamp": at_ms,
        "user": user,
        "login": login,
        "node": node,
        "what": what,
    })
}

fn row(entry: AuditEntry) -> Vec<String> {
    let login: String = entry.login.chars().take(LOGIN_WIDTH).collect();
    vec![units::show_time(entry.at_ms), cell(&entry.user), cell(&login), entry.node, entry.what]
}
