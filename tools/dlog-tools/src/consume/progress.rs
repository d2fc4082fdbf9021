//! [`Progress`]: which records of a group's consumer are on their way out, and so not yet done.

use dlog_client::Offset;
use std::collections::VecDeque;
use std::sync::Arc;

/// The records of a partition before `next` are done once `bytes` of the output have arrived.
#[derive(Debug, PartialEq, Eq)]
pub struct Mark {
    pub topic: Arc<str>,
    pub partition: u32,
    pub next: Offset,
    pub bytes: u64,
}

impl Mark {
    fn has_partition_of(&self, other: &Mark) -> bool {
        self.partition == other.partition && self.topic == other.topic
    }
}

#[derive(Default)]
pub struct Progress {
    /// In the order of the output.
    marks: VecDeque<Mark>,
}

impl Progress {
    pub fn is_empty(&self) -> bool {
        self.marks.is_empty()
    }

    /// Adds a mark. It replaces the last one of its partition if that ends at `merge_from` or later,
    /// so that a long run of records needs little memory.
    pub fn push(&mut self, mark: Mark, merge_from: u64) {
        match self.marks.back_mut() {
            Some(last) if last.bytes >= merge_from && last.has_partition_of(&mark) => *last = mark,
            _ => self.marks.push_back(mark),
        }
    }

    /// Removes the next run of marks of one partition that have `arrived`, and returns its last.
    pub fn pop(&mut self, arrived: u64) -> Option<Mark> {
        let mut last = self.marks.pop_front_if(|mark| mark.bytes <= arrived)?;
        while let Some(mark) =
            self.marks.pop_front_if(|mark| mark.bytes <= arrived && mark.has_partition_of(&last))
        {
            last = mark;
        }
        Some(last)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mark(partition: u32, next: u64, bytes: u64) -> Mark {
        Mark { topic: "t".into(), partition, next: Offset(next), bytes }
    }

    #[test]
    fn a_record_is_done_when_its_last_byte_has_arrived() {
        let mut progress = Progress::default();
        for (partition, next, bytes) in [(0, 1, 10), (0, 2, 20), (1, 7, 30), (1, 8, 40)] {
            progress.push(mark(partition, next, bytes), bytes);
        }
        assert_eq!(progress.pop(9), None);
        assert_eq!(
            [progress.pop(39), progress.pop(39)],
            [mark(0, 2, 20), mark(1, 7, 30)].map(Some)
        );
        assert_eq!(progress.pop(39), None);
        assert_eq!(progress.pop(40), Some(mark(1, 8, 40)));
        assert!(progress.is_empty());
    }

    #[test]
    fn merged_records_are_done_together() {
        let mut progress = Progress::default();
        (1..=3).for_each(|next| progress.push(mark(0, next, 10 * next), 11));
        assert_eq!([progress.pop(29), progress.pop(29)], [Some(mark(0, 1, 10)), None]);
        assert_eq!(progress.pop(30), Some(mark(0, 3, 30)));
    }
}
