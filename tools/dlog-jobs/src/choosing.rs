//! Finds the dead jobs that a user has named, by their own places or by those of their letters.
//!
//! A letter has the offset that its job had when it died. After a restore, or in a recreated topic,
//! that can be another dead job's offset too. Such a name is refused.

use crate::ranges::{Offsets, inside, pair};
use crate::{Change, Goal, Job, Jobs, Known};
use dlog_client::Error;
use dlog_client::v1::{JobRange, LetterRange};
use std::collections::{BTreeMap, BTreeSet};

/// A topic, a partition and an offset.
pub type Name = (String, u32, u64);

const LETTERS_NAMED_MAX: usize = 10;

/// Reads the name of a job.
pub fn place(text: &str) -> Result<Name, String> {
    let [topic, partition, offset] = Vec::from_iter(text.split([':', '/']))[..] else {
        return Err("write TOPIC:PARTITION:OFFSET, like uploads:0:17".to_owned());
    };
    let numbers = partition.parse().ok().zip(offset.parse().ok());
    let (partition, offset) = numbers.ok_or("the partition and the offset are numbers")?;
    Ok((topic.to_owned(), partition, offset))
}

fn name_of(place: &JobRange) -> Name {
    (place.topic.clone(), place.partition, place.first)
}

fn text((topic, partition, offset): &Name) -> String {
    format!("{topic}:{partition}:{offset}")
}

/// Returns only the named jobs, and adds why some names have none.
pub async fn choose(
    change: &Change<'_>,
    known: Known,
    names: &[Name],
    problems: &mut Vec<String>,
) -> Result<Known, Error> {
    let mut chosen = Known { queue: known.queue.clone(), ..Known::default() };
    let mut by_name = BTreeMap::from_iter(names.iter().map(|name| (name.clone(), Vec::new())));
    let mut candidates = Jobs::open(change.client, candidates(known, names)).await;
    while let Some(job) = candidates.next().await? {
        let job = Job { record: None, ..job };
        for place in job.letter.iter().chain([&job.place]) {
            by_name.entry(name_of(place)).and_modify(|jobs| jobs.push(job.clone()));
        }
    }
    let mut missing = 0;
    let mut letters = BTreeSet::new();
    for (name, jobs) in by_name {
        match &jobs[..] {
            [] => missing += 1,
            [Job { letter: None, place, .. }] => chosen.jobs.push(place.clone()),
            // It was named in both ways.
            [Job { letter: Some(letter), .. }] if !letters.insert(name_of(letter)) => {}
            [Job { letter: Some(letter), is_remembered: false, .. }] => {
                chosen.unread.push(letter.clone())
            }
            [Job { letter: Some(letter), place, .. }] => {
                chosen.remembered.push(pair(letter.clone(), Some(place.clone())))
            }
            several => problems.push(ambiguous(&name, several)),
        }
    }
    match candidates.failure {
        _ if missing == 0 => {}
        Some(error) => problems
            .push(format!("{missing} of these jobs may be in letters that can't be read: {error}")),
        None => problems.push(match change.goal {
            Goal::Retry => {
                format!("{missing} of these jobs are not dead; --delayed retries those that wait")
            }
            Goal::Discard => {
                format!("{missing} of these jobs are not dead; --delayed discards those that wait")
            }
            Goal::DiscardDelayed | Goal::RetryDelayed => {
                format!("{missing} of these jobs are not delayed")
            }
        }),
    }
    Ok(chosen)
}

/// Leaves out what can't have any of the names.
fn candidates(mut known: Known, names: &[Name]) -> Known {
    let named = Offsets::of_names(names);
    let named_parts =
        |ranges: &[JobRange]| Vec::from_iter(ranges.iter().flat_map(|it| inside(named.divide(it))));
    let remembered = known.remembered.iter().filter_map(|range| range.letters.as_ref());
    let letter_topics = BTreeSet::from_iter(
        remembered.chain(&known.counted).chain(&known.unread).map(|it| &it.topic),
    );
    if names.iter().all(|(topic, ..)| letter_topics.contains(topic)) {
        (known.counted, known.unread) = (named_parts(&known.counted), named_parts(&known.unread));
    }
    known.jobs = named_parts(&known.jobs);
    for range in std::mem::take(&mut known.remembered) {
        let [by_job, others] = named.divide_letters(&range);
        let by_letter =
            others.into_iter().flat_map(|other| inside(named.divide_letters(&swapped(other))));
        known.remembered.extend(by_job.into_iter().chain(by_letter.map(swapped)));
    }
    known
}

fn swapped(mut range: LetterRange) -> LetterRange {
    std::mem::swap(&mut range.letters, &mut range.jobs);
    range
}

fn ambiguous(name: &Name, jobs: &[Job]) -> String {
    let letters = jobs.iter().filter_map(|job| job.letter.as_ref()).take(LETTERS_NAMED_MAX);
    let letters = Vec::from_iter(letters.map(|letter| text(&name_of(letter)))).join(", ");
    format!(
        "{} dead jobs have the place {}; name one by the place of its letter: {letters}",
        jobs.len(),
        text(name)
    )
}
