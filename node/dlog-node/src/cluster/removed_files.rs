//! Looks for files that another program has removed from the data directory. Open ones are saved.
//! Other segments are reported as damage, so that they are fetched while other replicas have them.
//! The state store is checked here too, since the scrub reads only segments.

use crate::state::context::NodeContext;
use dlog_core::{ShardId, text};
use dlog_node_runtime::base::journal_dir::with_dirs;
use dlog_protocol::v1::NodeTrouble;
use dlog_storage::directory::identity;
use dlog_storage::journal_dir::Place;
use dlog_storage::{OsDisk, StorageError, rescue_shard};
use std::sync::Arc;
use std::time::{Duration, Instant};

const LOOK_EVERY: Duration = Duration::from_secs(2);
/// The replicas whose folders are listed at one look, unless something was found.
const REPLICAS_PER_LOOK: usize = 64;
/// All of the state store is read once an hour.
const LOOKS_PER_STATE_CHECK: usize = 1800;
/// A damaged one is read twice a minute, since RocksDB may have replaced the file.
const LOOKS_PER_RECHECK: usize = 15;
/// How long health tells of saved files. The program that removed them will run again.
const REPORTED_FOR: Duration = Duration::from_secs(24 * 3600);
const NEXT: &str = "find the program that removes files there, such as tmpfiles or a cron job, and \
                    exclude the directory";

/// Runs until the node stops.
pub async fn keep_looking(context: Arc<NodeContext>, disk: OsDisk) {
    let mut last_saved: Option<(Instant, NodeTrouble)> = None;
    for look in 0.. {
        tokio::time::sleep(LOOK_EVERY).await;
        let node = Arc::clone(&context);
        let disk = disk.clone();
        let Ok((saved, failure)) =
            tokio::task::spawn_blocking(move || look_once(&node, &disk, look)).await
        else {
            return;
        };
        let trouble = |detail, warning| NodeTrouble {
            code: "files_removed".into(),
            subject: context.config.name.clone(),
            detail,
            next: NEXT.into(),
            warning,
        };
        if let Some(first) = saved.first() {
            tracing::error!(
                count = saved.len(),
                first,
                "another program has removed files; they were written again"
            );
            let detail = format!(
                "another program has removed {} from its data directory; it was saved",
                text::escape(first)
            );
            last_saved = Some((Instant::now(), trouble(detail, true)));
        }
        let unsaved = failure.map(|error| {
            trouble(format!("a file was removed, and can't be saved: {error}"), false)
        });
        let recent = last_saved
            .clone()
            .filter(|(at, _)| at.elapsed() < REPORTED_FOR)
            .map(|(_, trouble)| trouble);
        *context.replicas.files_removed.lock().expect("no holder panics") = unsaved.or(recent);
    }
}

/// Returns the files that were saved since the last look, and the first failure.
fn look_once(
    context: &NodeContext,
    disk: &OsDisk,
    look: usize,
) -> (Vec<String>, Option<StorageError>) {
    let rescues = Vec::from_iter(
        (0..context.identity.shards).map(|shard| rescue_shard(disk, ShardId(shard))),
    );
    let mut failure = rescues.into_iter().find_map(Result::err);
    let mut saved = disk.take_rescued();
    match identity::restore(disk, "", &context.identity) {
        Ok(restored) => saved.extend(restored.map(str::to_owned)),
        Err(error) => failure = failure.or(Some(error)),
    }
    if let Some(place) = disk.journal_dir().map(|dir| Place::Folder(dir.display().to_string())) {
        match with_dirs(&context.config.data_dir, &context.identity, |dirs| dirs.restore(&place)) {
            Ok(was_removed) => {
                saved.extend(was_removed.then(|| "the stamp of its journal".to_owned()))
            }
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    match context.coordinator_states.database.rescue_log() {
        Ok(was_removed) => saved.extend(was_removed.then(|| "state/*.log".to_owned())),
        Err(error) => failure = failure.or(Some(error)),
    }
    check_state(context, look);
    let all = context.replicas.all();
    let turns = if saved.is_empty() { all.len().div_ceil(REPLICAS_PER_LOOK).max(1) } else { 1 };
    for handle in all.iter().skip(look % turns).step_by(turns) {
        let missing = handle.reader().map(|reader| reader.missing_segments());
        missing.into_iter().flatten().for_each(|segment| handle.report_segment(segment));
    }
    (saved, failure)
}

/// Notes damage that would stop the next start.
fn check_state(context: &NodeContext, look: usize) {
    let known = || context.replicas.state_damaged.lock().expect("no holder panics");
    let database = &context.coordinator_states.database;
    let is_damaged = known().is_some();
    let reads_all = (look + 1).is_multiple_of(if is_damaged {
        LOOKS_PER_RECHECK
    } else {
        LOOKS_PER_STATE_CHECK
    });
    if is_damaged && !reads_all {
        return;
    }
    let checked = if reads_all { database.check() } else { database.check_names() };
    *known() = checked.err().map(|error| NodeTrouble {
        code: "state_damaged".into(),
        subject: context.config.name.clone(),
        detail: format!("its state store is damaged, so it may not start again: {error}"),
        next: "don't restart it: run `dlog cluster backup DIR`, add a new node, and `dlog node \
               decommission` this one"
            .into(),
        warning: false,
    });
}
