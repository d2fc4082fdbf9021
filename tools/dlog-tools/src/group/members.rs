//! `dlog group remove-member`, and the waiting members of `dlog group describe`.

use crate::each::each;
use anyhow::{Context, ensure};
use dlog_client::Admin;
use dlog_client::v1::WaitingMember;
use dlog_core::text::escape;
use dlog_format::cli::ClientArgs;
use dlog_format::exit::Exit;
use dlog_format::{out, units};
use serde_json::{Value, json};
use std::time::Duration;

#[derive(clap::Args, Debug)]
pub struct RemoveArgs {
    /// Name of the group
    group: String,
    /// The group.instance.id of each member; one that still runs joins again
    #[arg(value_name = "INSTANCE", required = true)]
    instances: Vec<String>,
    #[command(flatten)]
    client: ClientArgs,
}

pub async fn remove(args: RemoveArgs) -> anyhow::Result<Exit> {
    let admin = args.client.connect().await?.admin();
    let group = escape(&args.group);
    each(&args.instances, async |instance| {
        let shown = escape(instance);
        let removed = admin.remove_group_member(&args.group, instance).await;
        let removed =
            removed.with_context(|| format!("can't remove {shown} from group {group}"))?;
        ensure!(
            removed,
            "group {group} has no member with the instance id {shown}\n\
             next: `dlog group describe GROUP -o json` shows the ids"
        );
        out::note(format!("removed {shown} from group {group}"));
        Ok(())
    })
    .await
}

/// The clients that wait to join a group. `None` if that is unknown.
pub struct Waiting(Option<Vec<WaitingMember>>);

impl Waiting {
    pub async fn find(admin: &Admin, group: &str) -> Waiting {
        let listed = admin.list_waiting_members(group).await;
        if let Err(error) = &listed {
            let group = escape(group);
            out::note(format!("warning: it is unknown whether clients wait for {group}: {error}"));
        }
        Waiting(listed.ok())
    }

    pub fn json(&self) -> Value {
        let member = |it: &WaitingMember| {
            json!({
                "client": it.client,
                "host": it.host,
                "protocol": it.protocol,
                "reason": it.reason,
                "waited_ms": it.waited_ms,
            })
        };
        self.0.as_ref().map_or(Value::Null, |all| all.iter().map(member).collect())
    }

    pub fn text(&self) -> String {
        let line = |it: &WaitingMember| {
            let waited = units::show_duration(Duration::from_secs(it.waited_ms / 1000));
            let WaitingMember { client, host, protocol, reason, .. } = it;
            let text = format!("{client} at {host} ({protocol}) has waited for {waited}: {reason}");
            format!("{}\n", escape(&text))
        };
        self.0.iter().flatten().map(line).collect()
    }
}
