//! Tells the readers of encrypted records what a restore under another name means for them. An
//! envelope names its topic, and only a holder of the keys could write a new one.

use super::plan::TopicPlan;
use crate::archive::Archive;
use crate::archive::batches::{BatchReader, Extent};
use dlog_client::encryption::is_sealed;
use dlog_core::batch::decode_records;
use dlog_format::out;
use std::path::Path;

/// Warns if the topic gets another name, and a partition begins or ends with encrypted records.
pub fn warn(archive: &Archive, plan: &TopicPlan) {
    let old = &plan.topic.name;
    let new = &plan.name;
    // Damage is reported when the records are restored.
    let is_encrypted = |has: &Extent| {
        has_envelope(&archive.partition_path(old, has.partition), *has).unwrap_or(false)
    };
    if old != new && plan.topic.partitions.iter().any(is_encrypted) {
        out::note(format!(
            "warning: topic {old} has encrypted records, which stay bound to the name that they \
             were written under; read them with: dlog consume {new} --decrypt-with KEY --trust PUBLIC \
             --from-topic {old}"
        ));
    }
}

/// Whether the first or the last batch of a file has an encrypted record.
fn has_envelope(path: &Path, has: Extent) -> anyhow::Result<bool> {
    let mut batches = BatchReader::whole(path, has)?;
    for number in [0, has.records.saturating_sub(1)] {
        batches.skip_to(number)?;
        if let Some((_, bytes)) = batches.next()?
            && decode_records(&bytes)?.map_while(Result::ok).any(|found| is_sealed(&found.record))
        {
            return Ok(true);
        }
    }
    Ok(false)
}
