//! `_export.json`: ties a destination to one topic and one list of fields.

use super::destination::Destination;
use crate::records::columns::{self, Field};
use crate::records::sample::Sample;
use crate::records::source::Topic;
use dlog_store::StoreError;
use dlog_tools::format::exit::{Exit, ExitError};
use serde::{Deserialize, Serialize};

const NAME: &str = "_export.json";
const VERSION: u32 = 1;

#[derive(Serialize, Deserialize)]
struct Manifest {
    version: u32,
    cluster: String,
    topic: String,
    topic_id: u64,
    columns: Vec<Field>,
}

/// Reads or creates the manifest, checks it, and returns its fields.
pub async fn settle(
    Destination { store, .. }: &Destination,
    has_files: bool,
    cluster: String,
    topic: &Topic,
    declared: Option<Vec<Field>>,
) -> anyhow::Result<Vec<Field>> {
    let bytes = match store.get(NAME, None).await {
        Err(StoreError::NotFound(_)) if has_files => {
            return Err(refusal(&format!("it has files of an export, but no {NAME}")));
        }
        Err(StoreError::NotFound(_)) => {
            let columns = match &declared {
                Some(fields) => fields.clone(),
                None => sampled(topic).await?,
            };
            let own = Manifest {
                version: VERSION,
                cluster: cluster.clone(),
                topic: topic.name.clone(),
                topic_id: topic.id.0,
                columns,
            };
            // Another exporter may be faster, and then its fields count.
            store.create(NAME, serde_json::to_vec_pretty(&own)?.into()).await?;
            store.get(NAME, None).await?
        }
        read => read?,
    };
    let found = serde_json::from_slice(&bytes).ok().filter(|found: &Manifest| found.version == VERSION);
    let found = found.ok_or_else(|| refusal(&format!("its {NAME} is damaged, or from a later version of dlog")))?;
    Err(refusal(&match () {
        () if found.cluster != cluster => format!("it holds an export of another cluster, {}", found.cluster),
        () if found.topic_id != topic.id.0 || found.topic != topic.name => {
            format!("it holds an export of another topic: {} with the id {}", found.topic, found.topic_id)
        }
        () if declared.is_some_and(|fields| fields != found.columns) => {
            format!("its files have other columns: '{}'", columns::show(&found.columns))
        }
        () if store.create(NAME, bytes).await? => {
            "the store creates an object twice, so records could be repeated".to_owned()
        }
        () => return Ok(found.columns),
    }))
}

async fn sampled(topic: &Topic) -> anyhow::Result<Vec<Field>> {
    let fields = Sample::take(topic, &topic.stable_offsets(&[]).await?).await?.fields;
    if fields.is_empty() {
        topic.warnings.add(format!(
            "{} has no JSON fields now, so all values stay in _value; --columns declares fields for a new DEST",
            topic.name
        ));
    }
    Ok(fields)
}

fn refusal(why: &str) -> anyhow::Error {
    let message = format!("DEST is refused: {why}\nnext: export to another DEST");
    ExitError { exit: Exit::Unsafe, message }.into()
}
