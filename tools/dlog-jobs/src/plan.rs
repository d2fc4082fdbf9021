//! [`Plan`]: the dead jobs that a dry run has counted, so that a confirmed change takes no others.

use crate::Known;
use crate::ranges::{Offsets, inside, part};
use dlog_client::v1::JobRange;
use std::fmt;
use std::str::FromStr;

/// The places of jobs without letters, and of letters. They name their topics by id, since a topic
/// can be created again, and a deleted one has no name.
#[derive(Clone, Debug, Default)]
pub struct Plan(Vec<JobRange>);

fn by_id(range: &JobRange) -> JobRange {
    JobRange { topic: range.topic_id.to_string(), ..range.clone() }
}

impl Plan {
    /// The ranges of unread letters must end where their partitions do now.
    pub(super) fn of(known: &Known) -> Plan {
        let letters = known.remembered.iter().filter_map(|range| range.letters.as_ref());
        Plan(
            known
                .jobs
                .iter()
                .chain(letters)
                .chain(&known.counted)
                .chain(&known.unread)
                .cloned()
                .collect(),
        )
    }

    /// Leaves out the jobs that have died since the dry run.
    pub(super) fn restrict(&self, known: &mut Known) {
        let mut planned = Offsets::default();
        self.0.iter().for_each(|it| {
            planned.insert(&it.topic_id.to_string(), it.partition, it.first..it.end)
        });
        let planned_parts = |range: &JobRange| {
            inside(planned.divide(&by_id(range))).into_iter().map(|it| it.first..it.end)
        };
        for ranges in [&mut known.jobs, &mut known.counted, &mut known.unread] {
            *ranges = ranges
                .iter()
                .flat_map(|range| planned_parts(range).map(|it| part(range, it)))
                .collect();
        }
        for range in std::mem::take(&mut known.remembered) {
            let Some((letters, jobs)) = range.letters.as_ref().zip(range.jobs.as_ref()) else {
                continue;
            };
            let job_of = |letter: u64| jobs.first + (letter - letters.first);
            for offsets in planned_parts(letters) {
                let own_jobs = part(jobs, job_of(offsets.start)..job_of(offsets.end));
                known.remembered.push(super::pair(part(letters, offsets), Some(own_jobs)));
            }
        }
    }
}

/// `TOPIC_ID:PARTITION:FIRST:END` for each range, with commas between.
impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let text =
            |it: &JobRange| format!("{}:{}:{}:{}", it.topic_id, it.partition, it.first, it.end);
        f.write_str(&Vec::from_iter(self.0.iter().map(text)).join(","))
    }
}

impl FromStr for Plan {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Plan, Self::Err> {
        let range = |text: &str| {
            let [topic_id, partition, first, end] = Vec::from_iter(text.splitn(4, ':'))[..] else {
                return None;
            };
            let topic_id = topic_id.parse().ok()?;
            let partition = partition.parse().ok()?;
            Some(JobRange {
                topic_id,
                partition,
                first: first.parse().ok()?,
                end: end.parse().ok()?,
                ..Default::default()
            })
        };
        let ranges: Option<Vec<JobRange>> = text.split_terminator(',').map(range).collect();
        ranges.map(Plan).ok_or("send the value from the answer of a dry run unchanged")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pair;
    use std::ops::Range;

    fn range(topic_id: u64, offsets: Range<u64>) -> JobRange {
        JobRange {
            topic: "t".into(),
            topic_id,
            first: offsets.start,
            end: offsets.end,
            ..JobRange::default()
        }
    }

    #[test]
    fn later_deaths_are_left_out_also_between_earlier_ones() {
        let counted = Known {
            jobs: vec![range(1, 0..1), range(1, 2..3)],
            remembered: vec![pair(range(9, 10..12), Some(range(1, 50..52)))],
            unread: vec![range(9, 12..14)],
            ..Known::default()
        };
        let plan: Plan = Plan::of(&counted).to_string().parse().expect("its own text");
        let mut now = Known {
            jobs: vec![range(1, 0..30), range(2, 0..3)],
            remembered: vec![pair(range(9, 9..13), Some(range(1, 49..53)))],
            counted: vec![range(9, 13..40)],
            unread: vec![range(9, 40..u64::MAX)],
            ..Known::default()
        };
        plan.restrict(&mut now);
        assert_eq!(now.jobs, counted.jobs);
        let letters = [(10..12, 50..52), (12..13, 52..53)]
            .map(|(own, jobs)| pair(range(9, own), Some(range(1, jobs))));
        assert_eq!(now.remembered, letters);
        assert_eq!((now.counted, now.unread), (vec![range(9, 13..14)], vec![]));
        assert!("".parse::<Plan>().is_ok() && "1:0:5".parse::<Plan>().is_err());
    }
}
