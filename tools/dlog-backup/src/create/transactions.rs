//! The open transactions that the backup of a survivor has passed. If the majority comes back, one
//! of them may still commit. Backup files are append-only, so later backups must notice.

use super::gaps::file_end;
use super::origin::{Origin, is_of_transaction};
use crate::archive::{Archive, PassedTransaction, TopicFile};
use anyhow::bail;
use dlog_client::v1::OpenTransaction;

/// The transactions whose records the topic's files will lack after a copy from these origins.
///
/// # Errors
/// If a transaction that an earlier backup has passed is committed now.
pub async fn left_out(
    archive: &Archive,
    topic: &TopicFile,
    origins: &[Origin],
) -> anyhow::Result<Vec<PassedTransaction>> {
    let mut all = Vec::new();
    for (origin, known) in origins.iter().zip(&topic.partitions) {
        let partition = known.partition;
        let open = origin.open_transactions();
        let mut passed = Vec::from_iter(
            topic.open_transactions.iter().filter(|it| it.partition == partition).copied(),
        );
        if passed.is_empty() && open.is_empty() {
            continue;
        }
        let next = file_end(archive, &topic.name, *known)?;
        if origin.end() >= next {
            let is_same = |passed: &PassedTransaction, open: &OpenTransaction| {
                open.producer_id == passed.producer_id && open.first_offset <= passed.from
            };
            // An origin that ends before a transaction can't know what became of it.
            let has_ended = |it: &PassedTransaction| {
                it.from < origin.end() && !open.iter().any(|open| is_same(it, open))
            };
            let ended = Vec::from_iter(passed.extract_if(.., |it| has_ended(it)));
            if let Some(offset) = first_committed(origin, &ended, next).await? {
                bail!(
                    "a transaction at offset {offset} of {} was committed after a backup with \
                     --node had left its records out; use another directory, or move {} out of \
                     this one and back up again",
                    origin.name(),
                    archive.topic_dir(&topic.name).display()
                );
            }
            for open in open {
                if !passed.iter().any(|it| is_same(it, open)) {
                    // A survivor may lack the marker of a transaction whose records the file has.
                    let producer_id = open.producer_id;
                    let from = open.first_offset.max(next);
                    passed.push(PassedTransaction { partition, producer_id, from });
                }
            }
        }
        all.append(&mut passed);
    }
    Ok(all)
}

/// The first record of these transactions below `until`; `None` if all were aborted.
async fn first_committed(
    origin: &Origin,
    ended: &[PassedTransaction],
    until: u64,
) -> anyhow::Result<Option<u64>> {
    let Some(from) = ended.iter().map(|it| it.from).min() else { return Ok(None) };
    let mut reading = origin.read(from.max(origin.start()), until);
    while let Some(answer) = reading.next().await? {
        let mut committed = answer
            .batches
            .iter()
            .map(|(header, _)| header)
            .filter(|header| !origin.is_open(header));
        if let Some(header) = committed
            .find(|at| ended.iter().any(|it| is_of_transaction(at, it.producer_id, it.from)))
        {
            return Ok(Some(header.base_offset.0));
        }
    }
    Ok(None)
}
