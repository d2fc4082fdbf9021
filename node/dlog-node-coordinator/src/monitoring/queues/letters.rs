//! Compares what a queue knows of its letters with the offsets that their topics have.

use dlog_core::Offset;
use dlog_groups::queue::exchange::Span;
use dlog_groups::queue::{LetterRange, Status};
use dlog_groups::request::Partition;
use dlog_node::api::coordinators::unread::Place;
use dlog_protocol::v1::UnreadRecords;
use dlog_replication::Catalogue;
use dlog_replication::catalogue::TopicInfo;
use std::collections::{BTreeMap, BTreeSet};

type UnreadByPlace = BTreeMap<Place, UnreadRecords>;

/// The names of a queue's dead-letter topic, and of the former ones that it knows.
pub fn letter_topics(catalogue: &Catalogue, status: &Status) -> Vec<String> {
    let known =
        status.uncounted.keys().filter_map(|(topic, _)| Some(&catalogue.topic(*topic)?.name));
    let names = BTreeSet::from_iter(known.chain(&status.definition.settings.dead_letter));
    names.into_iter().map(ToString::to_string).collect()
}

fn place_of(catalogue: &Catalogue, ((topic, index), offset): (Partition, u64)) -> Option<Place> {
    Some((catalogue.partitions_of(topic).find(|info| info.index == index)?.log, Offset(offset)))
}

/// The first offset to read in each partition that may have uncounted letters.
fn first_uncounted(catalogue: &Catalogue, status: &Status) -> Vec<(Partition, Place)> {
    if !status.definition.settings.remembers_dead {
        return Vec::new();
    }
    // Until a mirror is promoted, the queue at its source answers for the letters.
    let is_own = |topic: &&TopicInfo| topic.settings.mirrors().is_none();
    let topics = letter_topics(catalogue, status)
        .into_iter()
        .filter_map(|name| catalogue.topic_by_name(&name));
    let mut firsts = Vec::new();
    for info in topics.filter(is_own).flat_map(|topic| catalogue.partitions_of(topic.topic)) {
        let partition = (info.topic, info.index);
        let offsets = status.uncounted.get(&partition).cloned().unwrap_or(0..u64::MAX);
        if !offsets.is_empty() {
            firsts.push((partition, (info.log, Offset(offsets.start))));
        }
    }
    firsts
}

/// The places that [`deleted`] and [`uncounted`] need.
pub fn places(catalogue: &Catalogue, status: &Status) -> Vec<Place> {
    let first_letters = status.first_letters.iter().filter_map(|first| place_of(catalogue, *first));
    first_letters
        .chain(first_uncounted(catalogue, status).into_iter().map(|(_, place)| place))
        .collect()
}

/// The deleted parts of partitions in which the queue has letters.
pub fn deleted(catalogue: &Catalogue, status: &Status, found: &UnreadByPlace) -> Vec<LetterRange> {
    let deleted_part = |&(partition, first): &(Partition, u64)| {
        let log_start = if catalogue.was_topic_deleted(partition.0) {
            Offset::MAX.0
        } else {
            found.get(&place_of(catalogue, (partition, first))?)?.log_start
        };
        (log_start > first).then(|| LetterRange::new(Span::new(partition, 0..log_start), None))
    };
    status.first_letters.iter().filter_map(deleted_part).collect()
}

/// The offsets that may have uncounted letters. They have no end if the leader didn't answer.
pub fn uncounted(catalogue: &Catalogue, status: &Status, found: &UnreadByPlace) -> Vec<Span> {
    let span = |(partition, place): (Partition, Place)| {
        Span::new(
            partition,
            place.1.0..found.get(&place).map_or(Offset::MAX.0, |found| found.high_watermark),
        )
    };
    first_uncounted(catalogue, status)
        .into_iter()
        .map(span)
        .filter(|span| span.first < span.end)
        .collect()
}
