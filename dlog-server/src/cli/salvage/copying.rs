//! Writes the file of one partition from what its replicas have left.

use dlog_backup::missing::Why;
use dlog_backup::{BatchWriter, Gap, TopicFile, Unconfirmed};
use dlog_recovery::salvage::{Merged, Part};
use dlog_replication::settings::REMOTE_STORAGE;
use dlog_storage::OsDisk;

/// Fills the file, and adds it to the topic as its next partition.
pub fn copy(
    log: &Merged<OsDisk>,
    mut file: BatchWriter,
    topic: &mut TopicFile,
) -> anyhow::Result<()> {
    let start = log.start();
    let end = log.end();
    let is_tiered = topic.config.contains_key(REMOTE_STORAGE);
    let partition = file.has.partition;
    let in_store = log.highest(|it| it.ends.local_start);
    let mut from = start;
    while from < end {
        let Part { batches, has_undecided, next } = log.read(from);
        let why = match &batches {
            Some(_) => has_undecided.then_some(Why::OpenTransaction),
            None if is_tiered && next <= in_store => Some(Why::InStore),
            None => Some(Why::Unreadable),
        };
        topic.gaps.extend(why.map(|why| Gap { partition, why, offsets: Some(from.0..next.0) }));
        file.append(&batches.unwrap_or_default())?;
        from = next;
    }
    file.sync()?;
    if !log.sources.iter().any(|it| it.has_known_end) {
        let why =
            if log.sources.iter().all(|it| it.is_aside) { Why::NotHeld } else { Why::Unreadable };
        topic.gaps.push(Gap { partition, why, offsets: None });
    }
    let confirmed = log.highest(|it| it.confirmed());
    if confirmed < end {
        topic.unconfirmed.insert(
            partition,
            Unconfirmed { node: log.sources[0].node.clone(), from: confirmed.0 },
        );
    }
    topic.read_to.insert(partition, end.0);
    topic.log_starts.push(start.0);
    topic.partitions.push(file.has);
    Ok(())
}
