//! Chooses the object store before the first topic is tiered.
//!
//! Once all nodes have passed the check, this node marks the store with a random id and puts that
//! id into the catalogue. Nodes use a store only while it has the mark, which catches a wrong
//! bucket or a missing mount later on.

use crate::api::admin::batch::{Prepared, try_out};
use crate::api::admin::execute;
use crate::cluster::tier_check::{self, in_time, remote};
use crate::state::context::NodeContext;
use bytes::Bytes;
use dlog_core::error::{ErrorCode, ErrorDetail, ErrorReason, Stage};
use dlog_node_runtime::auth::Caller;
use dlog_node_runtime::base::random::random_seed;
use dlog_replication::command::{AlterTopic, CreateTopic, SetTierStore};
use dlog_replication::settings::REMOTE_STORAGE;
use dlog_replication::{Catalogue, CommandBody};
use dlog_tier::keys;
use std::sync::Arc;

/// Chooses the store if one of the commands would tier the first topic; a dry run only checks it.
/// If uploads are turned on again, as after a move, it checks that no node has another store. If
/// that fails, each command that turns tiering on is replaced with the error.
pub async fn prepare(
    context: &Arc<NodeContext>,
    caller: &Caller,
    commands: &mut [Prepared],
    is_dry_run: bool,
) {
    let catalogue = context.catalogue();
    let result = if !commands.iter().any(turns_tiering_on) {
        Ok(())
    } else if !catalogue.has_tiered_topics() {
        choose(context, caller, commands, is_dry_run).await
    } else if commands.iter().any(|command| resumes_uploads(&catalogue, command)) {
        let outsider = tier_check::run(context).await.outsider;
        outsider.and_then(|check| check.error).map_or(Ok(()), |error| Err(refused(&error)))
    } else {
        Ok(())
    };
    if let Err(error) = result {
        commands
            .iter_mut()
            .filter(|command| turns_tiering_on(command))
            .for_each(|command| *command = Err(error.clone()));
    }
}

/// A copy of the catalogue on which to try the commands out, with a store if they need one.
pub fn copy_for(catalogue: &Catalogue, commands: &[Prepared]) -> Catalogue {
    let mut copy = catalogue.clone();
    if commands.iter().any(turns_tiering_on) {
        // It is refused if a store is in use.
        let _ = try_out(&mut copy, CommandBody::SetTierStore(SetTierStore::default()));
    }
    copy
}

fn turns_tiering_on(command: &Prepared) -> bool {
    let Ok((
        _,
        CommandBody::CreateTopic(CreateTopic { settings, .. })
        | CommandBody::AlterTopic(AlterTopic { settings, .. }),
    )) = command
    else {
        return false;
    };
    settings.as_ref().is_some_and(|settings| settings.remote_storage())
}

fn resumes_uploads(catalogue: &Catalogue, command: &Prepared) -> bool {
    let Ok((_, CommandBody::AlterTopic(alter))) = command else { return false };
    let topic = catalogue.topic_by_name(&alter.name);
    turns_tiering_on(command)
        && topic.is_some_and(|info| info.was_tiered && !info.settings.remote_storage())
}

/// Whether the commands would make the first tiered topic. One that is refused anyway doesn't.
fn tier_the_first(catalogue: &Catalogue, commands: &[Prepared]) -> bool {
    let mut copy = copy_for(catalogue, commands);
    for (_, body) in commands.iter().filter(|command| turns_tiering_on(command)).flatten() {
        let _ = try_out(&mut copy, body.clone());
    }
    copy.has_tiered_topics() && !catalogue.has_tiered_topics()
}

async fn choose(
    context: &Arc<NodeContext>,
    caller: &Caller,
    commands: &[Prepared],
    is_dry_run: bool,
) -> Result<(), ErrorDetail> {
    if !tier_the_first(&context.catalogue(), commands) {
        return Ok(());
    }
    if let Some(error) =
        tier_check::run(context).await.nodes.into_iter().find_map(|node| node.error)
    {
        return Err(refused(&error));
    }
    if is_dry_run {
        return Ok(());
    }
    let id = (u128::from(random_seed()) << 64) | u128::from(random_seed());
    let mark = async { in_time(remote(context)?.put(&keys::store(id), Bytes::new())).await };
    mark.await.map_err(|error| refused(&format!("node {} {error}", context.config.name)))?;
    // A rejection means that another request was faster, and has chosen a store.
    execute(context, caller, None, CommandBody::SetTierStore(SetTierStore::new(id))).await.map(drop)
}

fn refused(why: &str) -> ErrorDetail {
    let text = format!(
        "{REMOTE_STORAGE} can't be true: {why}; `dlog tier check` shows the result of every node"
    );
    ErrorDetail::rejected(ErrorCode::UnsafeRefused, Stage::Service, text)
        .with_reason(ErrorReason::InvalidSetting)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;
    use dlog_replication::TopicSettings;

    fn create(name: &str, pairs: &[&str]) -> Prepared {
        let settings = Some(TopicSettings::parse(pairs).expect("valid"));
        let create = CreateTopic {
            name: name.into(),
            settings,
            if_not_exists: true,
            ..CreateTopic::default()
        };
        Ok((None, CommandBody::CreateTopic(create)))
    }

    #[test]
    fn only_the_first_topic_that_really_is_tiered_needs_the_check() {
        const ON: &str = "remote.storage.enable=true";
        let catalogue = catalogue();
        let mut commands = vec![
            create("b", &[]),
            create("a", &[ON]),
            create("c", &[ON, "cleanup.policy=compact"]),
        ];
        assert!(
            !tier_the_first(&catalogue, &commands),
            "one is plain, one exists, and one is refused"
        );
        commands.push(create("d", &[ON]));
        assert!(tier_the_first(&catalogue, &commands));
        let mut later = copy_for(&catalogue, &commands);
        try_out(&mut later, create("e", &[ON]).expect("prepared").1).expect("there is a store");
        assert!(!tier_the_first(&later, &commands));
    }
}
