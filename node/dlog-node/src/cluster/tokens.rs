//! Deletes tokens long after their end, so that they don't use up the cluster's limit.

use super::leads_here;
use super::registration::command;
use crate::state::context::NodeContext;
use dlog_core::limits::TOKENS_MAX;
use dlog_protocol::v1::NodeTrouble;
use dlog_replication::access::{ChangeAccess, EndToken};
use dlog_replication::{CommandBody, CommandOutcome};
use std::sync::Arc;
use std::time::Duration;

/// For so long, a client that still uses a token is told that it has expired.
const KEPT_MS: i64 = 30 * 86_400_000;
const LOOK_EVERY: Duration = Duration::from_secs(5);
/// From so many tokens on, all expired ones go, and health warns of the others.
const MANY: usize = TOKENS_MAX / 10 * 9;

/// Runs until the node stops. Only the leader of group 0 acts.
pub async fn keep_deleting(context: Arc<NodeContext>) {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        let end_tokens = expired(&context);
        let count = end_tokens.len();
        if count == 0 {
            continue;
        }
        let change = command(CommandBody::ChangeAccess(ChangeAccess {
            end_tokens,
            ..ChangeAccess::default()
        }));
        // After a failure, the next look finds them again.
        if let Ok(CommandOutcome::AccessChanged { .. }) =
            context.group_zero.execute(&change, LOOK_EVERY).await
        {
            tracing::info!(count, "deleted expired tokens");
        }
    }
}

fn expired(context: &NodeContext) -> Vec<EndToken> {
    let Some(wall) = context.clock_agreement.wall_clock() else { return Vec::new() };
    if !leads_here(context) {
        return Vec::new();
    }
    let catalogue = context.catalogue();
    let before_ms =
        if catalogue.access().tokens().count() < MANY { wall.0 - KEPT_MS } else { wall.0 };
    let old = catalogue
        .access()
        .tokens()
        .filter(|token| token.expires_ms.is_some_and(|end| end < before_ms));
    old.map(|token| EndToken { id: token.id.clone(), at_ms: None }).collect()
}

pub fn near_limit(context: &NodeContext) -> Option<NodeTrouble> {
    let count = leads_here(context).then(|| context.catalogue().access().tokens().count())?;
    (count >= MANY).then(|| NodeTrouble {
        code: "too_many_tokens".into(),
        subject: "cluster".into(),
        detail: format!("it has {count} tokens; at {TOKENS_MAX}, no token or user can be created"),
        next:
            "find unused ones with `dlog token list`, and remove them with `dlog token revoke ID`"
                .into(),
        warning: true,
    })
}
