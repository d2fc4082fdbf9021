//! `_export.json`: ties a destination to one topic, its first offsets and a list of fields.

use super::destination::Destination;
use crate::records::columns::{self, Field};
use crate::records::sample::Sample;
use crate::records::source::Topic;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::records::framing::Part;
use dlog_store::{ObjectStore, StoreError};
use serde::{Deserialize, Serialize};

const NAME: &str = "_export.json";

/// Version 0.4 would go on with an export without decoding, so one that decodes has a version that
/// it refuses. The same holds for 0.5 and `--typed`.
fn version(decodes: bool, is_typed: bool) -> u32 {
    1 + u32::from(decodes) + u32::from(is_typed)
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Manifest {
    version: u32,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    decode: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    typed: bool,
    cluster: String,
    topic: String,
    topic_id: u64,
    pub columns: Vec<Field>,
    /// The offset of each partition at which the export has begun. Version 0.4 didn't record them.
    #[serde(default)]
    pub starts: Option<Vec<u64>>,
    /// Whether this run has written it.
    #[serde(skip)]
    pub is_new: bool,
}

/// Reads or creates the manifest, and checks it.
pub async fn settle(
    Destination { store, .. }: &Destination,
    has_files: bool,
    cluster: String,
    topic: &Topic,
    declared: Option<Vec<Field>>,
) -> anyhow::Result<Manifest> {
    let decodes = topic.decoder().is_some_and(|decoder| decoder.decodes(Part::Value));
    let typed = decodes && topic.decoder().is_some_and(|decoder| decoder.forms().is_typed);
    let mut is_new = false;
    let bytes = match store.get(NAME, None).await {
        Err(StoreError::NotFound(_)) if has_files => {
            return Err(refusal(&format!("it has files of an export, but no {NAME}")));
        }
        Err(StoreError::NotFound(_)) => {
            let offsets = topic.stable_offsets(&[]).await?;
            let columns = match &declared {
                Some(fields) => fields.clone(),
                None => sampled(topic, Sample::take(topic, &offsets).await?),
            };
            let own = Manifest {
                version: version(decodes, typed),
                typed,
                decode: decodes,
                cluster: cluster.clone(),
                topic: topic.name.clone(),
                topic_id: topic.id.0,
                columns,
                starts: Some(offsets.iter().map(|marks| marks.log_start).collect()),
                is_new,
            };
            // Another exporter may be faster, and then its fields count.
            is_new = store.create(NAME, serde_json::to_vec_pretty(&own)?.into()).await?;
            store.get(NAME, None).await?
        }
        read => read?,
    };
    let found = Manifest { is_new, ..decode(NAME, &bytes)? };
    Err(refusal(&match () {
        () if found.cluster != cluster => {
            format!("it holds an export of another cluster, {}", found.cluster)
        }
        () if found.topic_id != topic.id.0 || found.topic != topic.name => {
            format!(
                "it holds an export of another topic: {} with the id {}",
                found.topic, found.topic_id
            )
        }
        () if found.decode != decodes => {
            format!(
                "its files were written {} --decode",
                if found.decode { "with" } else { "without" }
            )
        }
        () if found.typed != typed => {
            format!(
                "its files were written {} --typed",
                if found.typed { "with" } else { "without" }
            )
        }
        () if store.create(NAME, bytes).await? => {
            "the store creates an object twice, so records could be repeated".to_owned()
        }
        () => return with_added_columns(store, found, declared).await,
    }))
}

fn decode(name: &str, bytes: &[u8]) -> anyhow::Result<Manifest> {
    let found = serde_json::from_slice(bytes)
        .ok()
        .filter(|found: &Manifest| found.version == version(found.decode, found.typed));
    found.ok_or_else(|| refusal(&format!("its {name} is damaged, or from a later version of dlog")))
}

/// Objects are never replaced, so each longer list of columns has a numbered manifest of its own.
async fn with_added_columns(
    store: &ObjectStore,
    mut manifest: Manifest,
    declared: Option<Vec<Field>>,
) -> anyhow::Result<Manifest> {
    // An exporter that was set up with an earlier list goes on.
    let mut wanted = declared.filter(|fields| *fields != manifest.columns);
    let mut number = 1;
    loop {
        let name = format!("_export-{number}.json");
        match (store.get(&name, None).await, &wanted) {
            (Err(StoreError::NotFound(_)), None) => return Ok(manifest),
            (Err(StoreError::NotFound(_)), Some(fields))
                if fields.starts_with(&manifest.columns) =>
            {
                let longer = Manifest { columns: fields.clone(), ..manifest.clone() };
                store.create(&name, serde_json::to_vec_pretty(&longer)?.into()).await?;
            }
            (Err(StoreError::NotFound(_)), Some(_)) => {
                let list = columns::show(&manifest.columns);
                return Err(refusal(&format!(
                    "its files have other columns, which new ones may only follow: '{list}'"
                )));
            }
            (read, _) => {
                manifest.columns = decode(&name, &read?)?.columns;
                wanted.take_if(|fields| *fields == manifest.columns);
                number += 1;
            }
        }
    }
}

fn sampled(topic: &Topic, mut sample: Sample) -> Vec<Field> {
    sample.warn(topic);
    // A column keeps its type for good, so none is guessed.
    sample.fields.retain(|field| !sample.without_values.contains(&field.name));
    if let Some(name) = sample.without_values.first() {
        topic.warnings.add(format!(
            "fields without a value so far, such as {name}, stay in _value; --columns adds them to \
             later files"
        ));
    }
    let is_column = |name: &str| sample.fields.iter().any(|field| field.name == name);
    sample.caveats.warn(&topic.name, &topic.warnings, is_column, true);
    if sample.fields.is_empty() {
        topic.warnings.add(format!(
            "{} has no JSON fields now, so all values stay in _value; --columns adds fields to \
             later files",
            topic.name
        ));
    }
    sample.fields
}

fn refusal(why: &str) -> anyhow::Error {
    let message = format!("DEST is refused: {why}\nnext: export to another DEST");
    ExitError { exit: Exit::Unsafe, message }.into()
}
