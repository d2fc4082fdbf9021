//! `dlog group delete --idle-for`: deletes the consumer groups that nobody has used for long.

use super::{DeleteArgs, Kind};
use crate::confirm;
use anyhow::Context;
use dlog_client::{Admin, ErrorCode};
use dlog_core::text::escape;
use dlog_format::cli::runtime;
use dlog_format::exit::Exit;
use dlog_format::{out, units};
use futures_util::{StreamExt, TryStreamExt, stream};
use std::collections::BTreeSet;
use std::time::Duration;

const DELETED_AT_ONCE: usize = 64;

#[derive(clap::Args, Debug)]
#[command(mut_arg("groups", |groups| groups.required(false).required_unless_present("idle_for")))]
pub struct DeleteGroupsArgs {
    #[command(flatten)]
    named: DeleteArgs,
    /// Delete all consumer groups that have had no member and no commit for this time, such as 30d.
    /// Queues stay
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = units::duration,
        conflicts_with_all = ["groups", "topic"]
    )]
    idle_for: Option<Duration>,
}

pub fn delete(DeleteGroupsArgs { named, idle_for }: DeleteGroupsArgs) -> anyhow::Result<Exit> {
    match idle_for {
        Some(time) => runtime::run_change("`dlog group list`", delete_idle(named, time)),
        None => super::delete(named, Kind::Any),
    }
}

async fn delete_idle(args: DeleteArgs, time: Duration) -> anyhow::Result<Exit> {
    let admin = args.client.connect().await?.admin();
    let mut groups = idle(&admin, time).await?;
    if !args.confirm.yes && !groups.is_empty() {
        groups.iter().try_for_each(|group| out::print(&format!("{}\n", escape(group))))?;
        let count = groups.len();
        confirm::consent(false, &format!("Delete these {count} groups with their offsets?"))
            .await?;
        // A group may have been used while the question waited.
        groups = &groups & &idle(&admin, time).await?;
    }
    let delete_one = async |group: &String| match admin.delete_group(group, Vec::new()).await {
        Ok(_) => Ok(1),
        Err(error) if matches!(error.code(), ErrorCode::GroupInUse | ErrorCode::UnknownGroup) => {
            Ok(0)
        }
        Err(error) => Err(error).with_context(|| format!("can't delete group {}", escape(group))),
    };
    let deleted = stream::iter(&groups).map(delete_one).buffer_unordered(DELETED_AT_ONCE);
    let count: usize = deleted.try_collect::<Vec<usize>>().await?.into_iter().sum();
    out::note(format!("deleted {count} groups that were idle for {}", units::show_duration(time)));
    Ok(Exit::Done)
}

async fn idle(admin: &Admin, time: Duration) -> anyhow::Result<BTreeSet<String>> {
    let groups = admin.list_groups(Default::default()).await.context("can't list the groups")?;
    let before_ms = units::now_ms().saturating_sub_unsigned(time.as_millis() as u64);
    let groups = dlog_jobs::without_bookkeeping(admin, groups).await.into_iter();
    let idle = groups.filter(|it| it.idle_since_ms.is_some_and(|since| since <= before_ms));
    Ok(idle.map(|it| it.group).collect())
}
