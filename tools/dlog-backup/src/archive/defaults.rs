//! `defaults.json`: the cluster's defaults for new topics.

use super::{Archive, read_json, write_json};
use anyhow::Context;
use dlog_client::{Client, Error, ErrorCode, ErrorReason, v1};
use dlog_format::{defaults_command, out};
use std::collections::BTreeMap;

const FILE: &str = "defaults.json";

pub type Defaults = BTreeMap<String, String>;

impl Archive {
    /// Saves what the cluster has answered.
    pub fn back_up_defaults(
        &self,
        answer: anyhow::Result<v1::TopicDefaults>,
    ) -> anyhow::Result<()> {
        let path = self.dir.join(FILE);
        match answer {
            Ok(defaults) if defaults.config.is_empty() && !path.exists() => {}
            Ok(defaults) => write_json(&path, &defaults.config)?,
            Err(error) => match error.downcast_ref().map(Error::code) {
                Some(ErrorCode::PermissionDenied) => {
                    out::note(
                        "left out, because this login has no role: the defaults of new topics",
                    );
                }
                _ => return Err(error),
            },
        }
        Ok(())
    }

    /// # Errors
    /// [`BadFile`](super::BadFile); that it can't be read.
    pub fn defaults(&self) -> anyhow::Result<Defaults> {
        Ok(read_json(&self.dir.join(FILE))?.unwrap_or_default())
    }
}

/// Gives the saved defaults to a cluster that has none. Otherwise it prints the command that would.
pub async fn restore(client: &Client, saved: &Defaults, dry_run: bool) -> anyhow::Result<()> {
    if saved.is_empty() {
        return Ok(());
    }
    let restored = match client.admin().topic_defaults().await {
        Ok(there) if there.config.is_empty() => {
            client.admin().alter_topic_defaults(saved.clone(), dry_run).await
        }
        there => there,
    };
    let why = match restored {
        Ok(now) if now.config == *saved => {
            let pairs = Vec::from_iter(saved.iter().map(|(key, value)| format!("{key}={value}")))
                .join(", ");
            let verb = if dry_run { "would get" } else { "get" };
            out::note(format!(
                "new topics {verb} the backup's defaults: {}",
                dlog_core::text::escape(&pairs)
            ));
            return Ok(());
        }
        Ok(_) => "the cluster has its own".to_owned(),
        Err(error) if is_refusal(&error) => error.to_string(),
        Err(error) => return Err(error).context("can't restore the defaults of new topics"),
    };
    out::note(format!(
        "warning: the defaults of new topics are not restored: {why}\nnext: {}",
        defaults_command(saved)
    ));
    Ok(())
}

/// A smaller cluster or a lesser login can still take the records.
fn is_refusal(error: &Error) -> bool {
    error.reason() == Some(ErrorReason::InvalidSetting)
        || error.code() == ErrorCode::PermissionDenied
}
