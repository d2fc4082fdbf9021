//! [`Held`]: what one survivor can't add to a backup, and why.

use super::survivor::Survivor;
use crate::archive::batches::Extent;
use crate::missing::{self, Missing, Why};
use crate::selection;
use dlog_client::v1::{LocalPartition, LocalReplica};
use dlog_format::out;
use std::sync::Arc;

/// A partition as a survivor holds it.
pub struct Held {
    pub survivor: Arc<Survivor>,
    pub local: LocalPartition,
    /// Whether it is read beyond the last commit that the survivor knows of.
    pub with_unconfirmed: bool,
}

impl Held {
    /// The records below this offset aren't read, because they are in the object store.
    pub fn skipped_below(&self) -> u64 {
        if self.survivor.without_store {
            self.local.replica.as_ref().map_or(0, |replica| replica.local_start)
        } else {
            0
        }
    }

    /// What the survivor can't add to a file that has this part.
    pub fn missing(&self, subject: &str, has: Extent) -> Vec<Missing> {
        let node = &self.survivor.name;
        let causes = match &self.local.replica {
            Some(replica) => beyond(node, replica, has.next_offset, self.skipped_below()),
            None => {
                let saved = match has.records {
                    0 => "the backup has no record of it".to_owned(),
                    _ => format!("earlier backups have saved it up to offset {}", has.next_offset),
                };
                let others = selection::list(&self.local.nodes);
                vec![(Why::NotHeld, format!("{node} has no replica (replicas: {others}); {saved}"))]
            }
        };
        causes
            .into_iter()
            .map(|(why, detail)| Missing { subject: subject.to_owned(), why, detail })
            .collect()
    }

    /// The records after this part, which an error has kept from the file.
    pub fn unreadable(&self, subject: &str, has: Extent, error: &anyhow::Error) -> Missing {
        let (log_start, local_start) =
            self.local.replica.as_ref().map_or((0, 0), |it| (it.log_start, it.local_start));
        let from = has.next_offset.max(log_start).max(self.skipped_below());
        let mut detail = format!("the records from offset {from} on aren't saved: {error:#}");
        if from < local_start {
            detail += "; run this again when the object store works, or, if it is lost, with \
                       --without-store to save those on the node's disk";
        }
        Missing { subject: subject.to_owned(), why: Why::Unreadable, detail }
    }
}

/// What a replica can't add to a file that ends at the offset `saved`.
fn beyond(
    node: &str,
    replica: &LocalReplica,
    saved: u64,
    skipped_below: u64,
) -> Vec<(Why, String)> {
    let end = replica.end;
    let mut causes = Vec::new();
    if saved > end {
        let detail = format!(
            "{node} lags: it ends at offset {end}, and earlier backups have reached {saved}"
        );
        causes.push((Why::BehindBackup, detail));
    }
    let first = saved.max(replica.log_start);
    let last = saved.max(end);
    if skipped_below > first {
        let detail = format!(
            "offsets {first} to {} are only in the object store, and are left out",
            skipped_below - 1
        );
        causes.push((Why::InStore, detail));
    }
    if let Some(from) = replica.open_transactions.iter().map(|open| open.first_offset).min() {
        let count = replica.open_transactions.len();
        let detail = format!(
            "the records of open transactions ({count}, from offset {from} on) are left out"
        );
        causes.push((Why::OpenTransaction, detail));
    }
    if replica.log_end > last {
        let to = replica.log_end - 1;
        let detail = format!(
            "offsets {last} to {to} are left out, because {node} doesn't know that they are \
             committed; --with-unconfirmed adds them"
        );
        causes.push((Why::Unconfirmed, detail));
    }
    causes
}

/// Prints what may be missing from the backup of a node.
pub fn print(all: &[Missing], node: &str) {
    missing::warn(all);
    out::note(format!(
        "warning: what {node} hasn't received may be missing: the last records, committed offsets, \
         settings and users; add every other survivor to the same directory"
    ));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_offsets_that_the_file_lacks_are_missing() {
        let replica =
            LocalReplica { log_start: 5, end: 20, log_end: 23, ..LocalReplica::default() };
        let details = |saved, skipped| {
            Vec::from_iter(
                beyond("n1", &replica, saved, skipped).into_iter().map(|(_, detail)| detail),
            )
            .join("; ")
        };
        assert!(details(0, 0).starts_with("offsets 20 to 22 are left out, because n1"));
        assert!(details(0, 10).starts_with("offsets 5 to 9 are only in the object store"));
        assert_eq!(details(10, 10), details(0, 0));
        assert_eq!(
            details(23, 0),
            "n1 lags: it ends at offset 20, and earlier backups have reached 23"
        );
    }
}
