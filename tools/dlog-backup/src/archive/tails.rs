//! [`Tail`]: the records of a cut that lie behind an open transaction.
//!
//! A partition's main file ends at the last stable offset, so it only grows. The transaction may
//! yet commit, and its records then belong between those of the tail. So each run writes a new one.

use super::batches::{BatchReader, Extent};
use super::{Archive, TopicFile, names};
use bytes::Bytes;
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;
use std::fs;
use std::ops::Range;
use std::path::PathBuf;

const EXTENSION: &str = "tail";
/// Beyond so many ranges of a partition, the oldest two are joined.
const PASSED_MAX: usize = 16;

#[derive(Serialize, Deserialize, Clone, Copy, Debug, PartialEq, Eq)]
pub struct Tail {
    /// The run that has written it. It is part of the file's name.
    pub run: u64,
    pub has: Extent,
}

impl TopicFile {
    /// Notes offsets in which a tail has left out a transaction.
    pub fn note_passed(&mut self, partition: u32, offsets: Range<u64>) {
        let all = self.passed.entry(partition).or_default();
        match all.last_mut() {
            Some(last) if last.start == offsets.start => last.end = last.end.max(offsets.end),
            _ => all.push(offsets),
        }
        if all.len() > PASSED_MAX {
            let oldest = all.remove(0);
            all[0] = oldest.start..oldest.end.max(all[0].end);
        }
    }
}

/// The files of one partition, in the order of their offsets. None is empty.
#[derive(Clone, Debug)]
pub struct Files(pub Vec<(PathBuf, Extent)>);

impl Files {
    pub fn records(&self) -> u64 {
        self.0.iter().map(|(_, has)| has.records).sum()
    }

    /// The offset of the first record.
    pub fn first_offset(&self) -> Option<u64> {
        self.0.first().map(|(_, has)| has.first_offset)
    }

    /// A reader for each file.
    pub fn readers(&self) -> impl Iterator<Item = anyhow::Result<BatchReader>> {
        self.0.iter().map(|(path, has)| BatchReader::whole(path, *has))
    }

    /// How many records come before an offset.
    ///
    /// # Errors
    /// As [`BatchReader::records_before`].
    pub fn records_before(&self, offset: u64) -> anyhow::Result<u64> {
        let mut count = 0;
        for (path, has) in &self.0 {
            count += if has.has_gaps() && (has.first_offset + 1..has.next_offset).contains(&offset)
            {
                BatchReader::whole(path, *has)?.records_before(offset)?
            } else {
                offset.saturating_sub(has.first_offset).min(has.records)
            };
        }
        Ok(count)
    }

    /// The batch that has the record at an offset, and the offset of its first record.
    ///
    /// # Errors
    /// As [`BatchReader::next`].
    pub fn batch_at(&self, offset: u64) -> anyhow::Result<Option<(u64, Bytes)>> {
        let Some((path, has)) = self.0.iter().find(|(_, has)| offset < has.next_offset) else {
            return Ok(None);
        };
        let mut batches = BatchReader::whole(path, *has)?;
        batches.records_before(offset)?;
        let found = batches.next()?.map(|(header, batch)| (header.base_offset.0, batch));
        Ok(found.filter(|(first, _)| *first <= offset))
    }
}

impl Archive {
    pub fn tail_path(&self, topic: &str, partition: u32, run: u64) -> PathBuf {
        self.topic_dir(topic).join(format!("{partition}-{run}.{EXTENSION}"))
    }

    pub fn files(&self, topic: &TopicFile, partition: u32) -> Files {
        let main =
            (self.partition_path(&topic.name, partition), topic.partitions[partition as usize]);
        let tail = topic.tails.get(&partition);
        let tail = tail.map(|tail| (self.tail_path(&topic.name, partition, tail.run), tail.has));
        let all = std::iter::once(main).chain(tail);
        Files(all.filter(|(_, has)| has.bytes > 0 || has.records > 0).collect())
    }

    /// The files of all partitions of a topic.
    pub fn all_files<'a>(&'a self, topic: &'a TopicFile) -> impl Iterator<Item = Files> + 'a {
        topic.partitions.iter().map(|has| self.files(topic, has.partition))
    }

    /// Removes the tails of earlier and of interrupted runs. One that stays does no harm.
    pub(super) fn remove_old_tails(&self, topic: &TopicFile) {
        let current =
            topic.tails.iter().map(|(at, tail)| self.tail_path(&topic.name, *at, tail.run));
        let current = BTreeSet::from_iter(current);
        let dir = self.topic_dir(&topic.name);
        for path in names(&dir).into_iter().flatten().map(|name| dir.join(name)) {
            if path.extension().is_some_and(|it| it == EXTENSION) && !current.contains(&path) {
                let _ = fs::remove_file(path);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_passed_offsets_stay_few_and_none_is_forgotten() {
        let mut topic = TopicFile::default();
        (0..100).for_each(|run| topic.note_passed(0, 10 * run..10 * run + 3));
        let all = &topic.passed[&0];
        assert_eq!(all.len(), PASSED_MAX);
        assert!((0..100).all(|run| all.iter().any(|range| range.contains(&(10 * run + 2)))));
    }
}
