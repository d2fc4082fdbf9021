//! [`Missing`]: what the backup of a survivor may lack, as a backup and a restore report it.

use dlog_format::out;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The most lines that are printed for one cause.
const PRINTED_MAX: usize = 10;

#[derive(Serialize, Clone, Debug)]
pub struct Missing {
    /// `TOPIC/N`, or `groups`.
    pub subject: String,
    pub why: Why,
    pub detail: String,
}

#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[serde(rename_all = "snake_case")]
pub enum Why {
    NotHeld,
    BehindBackup,
    Unconfirmed,
    OpenTransaction,
    InStore,
    Unreadable,
}

impl Missing {
    /// Whether the node may have the records, and the backup has failed to get them.
    pub fn is_failure(&self) -> bool {
        self.why == Why::Unreadable
    }
}

/// Prints a warning for each, ordered by cause.
pub fn warn(all: &[Missing]) {
    let mut by_cause: BTreeMap<Why, Vec<&Missing>> = BTreeMap::new();
    all.iter().for_each(|one| by_cause.entry(one.why).or_default().push(one));
    for same in by_cause.values() {
        for Missing { subject, detail, .. } in same.iter().take(PRINTED_MAX) {
            out::note(format!("warning: {subject}: {detail}"));
        }
        if same.len() > PRINTED_MAX {
            out::note(format!(
                "warning: likewise {} more partitions; -o json lists all",
                same.len() - PRINTED_MAX
            ));
        }
    }
}
