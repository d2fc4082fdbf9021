//! [`LettersFile`]: which letters of a queue wait, and the jobs that it remembers with them.

use dlog_client::v1::JobRange;
use dlog_client::{Admin, Error, ErrorCode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Serialize, Deserialize, Clone, Debug, Default, PartialEq, Eq)]
pub struct LettersFile {
    /// Each range of letters, and its jobs.
    pub remembered: Vec<[Offsets; 2]>,
    /// The offsets at which letters wait, or may wait, whose jobs it doesn't remember.
    #[serde(default)]
    pub unremembered: Vec<Offsets>,
    /// The offsets of dead-letter topics at which none of its letters waits.
    pub settled: Vec<Offsets>,
}

#[derive(Serialize, Deserialize, Clone, Debug, PartialEq, Eq)]
pub struct Offsets {
    pub topic: String,
    pub topic_id: u64,
    pub partition: u32,
    pub first: u64,
    pub end: u64,
}

impl From<JobRange> for Offsets {
    fn from(JobRange { topic, topic_id, partition, first, end, .. }: JobRange) -> Offsets {
        Offsets { topic, topic_id, partition, first, end }
    }
}

impl LettersFile {
    pub fn is_empty(&self) -> bool {
        self.remembered.is_empty() && self.unremembered.is_empty() && self.settled.is_empty()
    }

    /// The topics in which it knows of letters.
    pub fn topics(&self) -> BTreeSet<&str> {
        let remembered = self.remembered.iter().map(|[letters, _]| letters);
        remembered
            .chain(&self.unremembered)
            .chain(&self.settled)
            .map(|it| it.topic.as_str())
            .collect()
    }

    /// Read it before the starts and the records. Then no job is missed that dies or is retried
    /// meanwhile.
    pub async fn read(admin: &Admin, queue: &str) -> Result<LettersFile, Error> {
        let mut page = match admin.list_letters(queue, None).await {
            Err(error)
                if matches!(error.code(), ErrorCode::UnknownGroup | ErrorCode::GroupInUse) =>
            {
                return Ok(LettersFile::default());
            }
            page => page?,
        };
        while let Some(from) = page.next.take() {
            let more = admin.list_letters(queue, Some(from)).await?;
            page.ranges.extend(more.ranges);
            (page.next, page.hidden) = (more.next, page.hidden + more.hidden);
        }
        let mut file = LettersFile::default();
        // The letters of hidden jobs would look settled.
        if page.hidden == 0 {
            for tail in page.tails.iter() {
                let own = page.ranges.iter().filter_map(|range| range.letters.as_ref());
                let own = own.filter(|it| {
                    (it.topic_id, it.partition) == (tail.topic_id, tail.partition)
                        && it.first < tail.first
                });
                let mut first = 0;
                for range in own.chain([tail]) {
                    file.settled.extend((first < range.first).then(|| Offsets {
                        first,
                        end: range.first,
                        ..tail.clone().into()
                    }));
                    first = range.end;
                }
            }
        }
        for range in page.ranges {
            let Some(letters) = range.letters.map(Offsets::from) else { continue };
            match range.jobs {
                Some(jobs) => file.remembered.push([letters, jobs.into()]),
                None => file.unremembered.push(letters),
            }
        }
        if !page.tails_are_empty {
            file.unremembered.extend(page.tails.into_iter().map(Offsets::from));
        }
        Ok(file)
    }
}
