//! Refuses to restore records into a cluster in which the ids of their schemas may mean other ones.

use super::planning::Planner;
use crate::archive::batches::BatchReader;
use crate::archive::{Archive, TopicFile};
use dlog_core::batch::decode_records;
use dlog_core::{Record, TopicId};
use dlog_format::exit::{Exit, ExitError};
use dlog_format::records::framing::Part;
pub use dlog_format::schemas::TOPIC;
use dlog_schema::SchemaId;

/// Other binary data can begin with a zero too, but no registry has come this far.
const ID_MAX: u32 = 1 << 24;

/// `there` is the id of the cluster's `_schemas`.
///
/// # Errors
/// If that differs from the backup's, and one of the `chosen` topics has the ids of schemas.
pub async fn check(
    planner: &Planner,
    chosen: &[TopicFile],
    there: Option<TopicId>,
) -> anyhow::Result<()> {
    let archive = &planner.archive;
    if there.is_none() || !archive.topic_names()?.iter().any(|name| name == TOPIC) {
        return Ok(());
    }
    // A damaged file is reported if it was chosen.
    let Ok(Some(saved)) = archive.finished_topic(TOPIC) else { return Ok(()) };
    let why = match planner.clone().plan(archive.recount(saved)?, TOPIC.to_owned(), there).await {
        Ok(Ok(_)) => return Ok(()),
        Ok(Err(refusal)) => refusal.why,
        Err(error) => format!("the two {TOPIC} can't be compared: {error:#}"),
    };
    let Some(user) = tokio::task::block_in_place(|| {
        chosen.iter().find(|it| it.name != TOPIC && has_ids(archive, it))
    }) else {
        return Ok(());
    };
    let message = format!(
        "nothing was restored: the ids of schemas in topic {} may mean other schemas in this \
         cluster, since {why}\n\
         next: restore into another cluster; or, if no record needs this cluster's schemas, run \
         `dlog topic alter {TOPIC} --config protected=false` and `dlog topic delete {TOPIC} \
         --yes`, and restore {TOPIC} too; or accept wrong values with --ignore-schemas",
        user.name
    );
    Err(ExitError { exit: Exit::Unsafe, message }.into())
}

fn has_ids(archive: &Archive, topic: &TopicFile) -> bool {
    // Damage is reported when the records are restored.
    let in_file = |batches| file_has_ids(batches).unwrap_or(false);
    archive.all_files(topic).any(|files| files.readers().flatten().any(in_file))
}

fn file_has_ids(mut batches: BatchReader) -> anyhow::Result<bool> {
    while let Some((_, bytes)) = batches.next()? {
        if decode_records(&bytes)?.map_while(Result::ok).any(|found| has_id(&found.record)) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// A GUID is a hash of its schema, and so means the same everywhere.
fn has_id(record: &Record) -> bool {
    let mut frames = Part::BOTH.into_iter().filter_map(|part| part.frame(record));
    frames.any(|frame| matches!(frame.id, SchemaId::Number(1..ID_MAX)))
}
