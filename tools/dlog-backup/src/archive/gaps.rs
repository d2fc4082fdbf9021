//! [`Gap`]: what a backup remembers of the records that survivors couldn't give.

use super::batches::Extent;
use super::{Archive, TopicFile};
use crate::missing::{Missing, Why};
use crate::selection;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

/// Records that a partition's file may lack.
#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Gap {
    pub partition: u32,
    pub why: Why,
    /// `None` for all that follows the file's end, if the log's end is unknown.
    pub offsets: Option<Range<u64>>,
}

impl Gap {
    /// Describes it, given what the partition's file has.
    pub fn detail(&self, has: Option<&Extent>) -> String {
        let Some(Range { start, end }) = &self.offsets else {
            let saved = match has.filter(|has| has.records > 0) {
                Some(has) => format!("its records from offset {} on", has.next_offset),
                None => "all its records".to_owned(),
            };
            if self.why == Why::Unreadable {
                return format!(
                    "its end is unknown, because a journal or its checkpoints are damaged; the \
                     backup may lack {saved}"
                );
            }
            return format!(
                "no survivor that was saved has a replica, so the backup lacks {saved}"
            );
        };
        let cause = match self.why {
            Why::OpenTransaction => {
                return format!(
                    "between offsets {start} and {end}, the backup lacks transactions whose end is \
                     unknown"
                );
            }
            Why::InStore => "they were only in the object store",
            Why::Unconfirmed => "no survivor knew that they were committed",
            _ => "they couldn't be read",
        };
        format!("the backup lacks offsets {start} to {}, because {cause}", end.saturating_sub(1))
    }
}

impl Archive {
    /// What it may lack of these topics, and of the committed offsets in them.
    pub fn may_be_missing(&self, topics: &[TopicFile]) -> Vec<Missing> {
        let mut all = Vec::from_iter(topics.iter().flat_map(of_topic));
        let contents = self.contents();
        let logs = |name: &str| contents.as_ref()?.unsaved_offset_logs.get(name).map(BTreeSet::len);
        let lacking =
            topics.iter().filter(|topic| logs(&topic.name).is_some_and(|count| count > 0));
        let names = Vec::from_iter(lacking.map(|topic| topic.name.clone()));
        if !names.is_empty() {
            let detail = format!(
                "no survivor that was saved has some of the logs that keep committed offsets, so \
                 those in these topics may be old or missing: {}",
                selection::list(&names)
            );
            all.push(Missing { subject: "groups".to_owned(), why: Why::NotHeld, detail });
        }
        all
    }
}

pub(super) fn of_topic(topic: &TopicFile) -> Vec<Missing> {
    let missing = |partition: u32, why, detail| Missing {
        subject: format!("{}/{partition}", topic.name),
        why,
        detail,
    };
    let mut all = Vec::from_iter(topic.gaps.iter().map(|gap| {
        missing(gap.partition, gap.why, gap.detail(topic.partitions.get(gap.partition as usize)))
    }));
    let mut first_open = BTreeMap::<u32, u64>::new();
    for open in &topic.open_transactions {
        let from = first_open.entry(open.partition).or_insert(open.from);
        *from = open.from.min(*from);
    }
    for (partition, from) in first_open {
        let detail = format!(
            "the backup lacks the records of transactions that were open, from offset {from} on"
        );
        all.push(missing(partition, Why::OpenTransaction, detail));
    }
    all
}
