//! Tiered storage: the entry of the log, the names in a log's folder, and an object.

use crate::target::{Fix, Target};
use crate::targets::frame::mend_front;
use bytes::Bytes;
use dlog_core::tier::{Entry, Point};
use dlog_core::transaction::Abort;
use dlog_core::{BatchBuilder, Codec, Frame, FrameKind, Record, batch};
use dlog_core::{ClusterId, LogId, LogIndex, Offset, ProducerId, Term, TimestampMs, TopicId};
use dlog_tier::{Chain, Object, ObjectName, Origin, Summary, read_whole};
use std::sync::LazyLock;

pub(super) const ENTRY: Target = Target {
    name: "tier_entry",
    seeds: entry_seeds,
    fix: Fix::Nothing,
    check: check_entry,
    memory: 64 << 10,
    runs: 10_000,
};
pub(super) const NAMES: Target = Target {
    name: "object_names",
    seeds: name_seeds,
    fix: Fix::Nothing,
    check: check_names,
    memory: 64 << 10,
    runs: 4_000,
};
pub(super) const OBJECT: Target = Target {
    name: "object",
    seeds: object_seeds,
    fix: Fix::InPlace(mend_object),
    check: check_object,
    memory: 1 << 20,
    runs: 8_000,
};

const LOG: LogId = LogId(5);

/// A log with an empty entry and three batches of one record.
static FRAMES: LazyLock<Vec<Frame>> = LazyLock::new(|| {
    let mut frames = vec![Frame::new(
        LOG,
        FrameKind::NoOp,
        Term(1),
        LogIndex(1),
        Offset::ZERO,
        0,
        0,
        Bytes::new(),
    )];
    for time in 0..3 {
        let (mut builder, Point { index, next_offset, crc }) =
            (BatchBuilder::new(Codec::None), end_of(&frames));
        builder.push(&Record::new(TimestampMs(time), b"value".to_vec())).expect("a small record");
        let payload =
            batch::stamp(&builder.build().expect("a small batch"), next_offset, Term(1), None);
        frames.push(Frame::new(
            LOG,
            FrameKind::Records,
            Term(1),
            index.next(),
            next_offset,
            1,
            crc,
            payload,
        ));
    }
    frames
});

fn end_of(frames: &[Frame]) -> Point {
    frames.last().map(Point::after).unwrap_or_default()
}

fn encode(frames: &[Frame], aborts: Vec<Abort>) -> (ObjectName, Bytes) {
    let (cluster, topic, topic_name) = (ClusterId([9; 16]), TopicId(1), "flights".to_owned());
    let origin = Origin { cluster, log: LOG, topic, topic_name, partition: 1, partitions: 3 };
    dlog_tier::encode(&origin, frames, aborts, (TimestampMs(70), 255))
}

fn entry_seeds() -> Vec<Vec<u8>> {
    let (from, to, greatest_time) = (end_of(&FRAMES[..2]), end_of(&FRAMES), TimestampMs(2));
    let entries = [
        Entry { from, to, floor: from, greatest_time, floor_time: None },
        Entry { from: to, to, floor: to, greatest_time, floor_time: None },
    ];
    entries.iter().map(|entry| entry.encode().to_vec()).collect()
}

fn check_entry(input: &[u8]) -> bool {
    let Ok(entry) = Entry::decode(input) else { return false };
    assert_eq!(Entry::decode(&entry.encode()), Ok(entry), "it is read as it is written");
    true
}

/// One name in each line: a whole chain, one with a gap, and one with two ways.
fn name_seeds() -> Vec<Vec<u8>> {
    let line = |frames: &std::ops::Range<usize>| {
        format!("{}\n", encode(&FRAMES[frames.clone()], Vec::new()).0)
    };
    let folders = [&[0..2, 2..3, 3..4][..], &[0..2, 3..4], &[0..3, 2..4, 3..4, 0..2]];
    folders.iter().map(|folder| folder.iter().map(line).collect::<String>().into_bytes()).collect()
}

fn check_names(input: &[u8]) -> bool {
    let text = String::from_utf8_lossy(input);
    let names: Vec<ObjectName> = text.lines().filter_map(ObjectName::parse).collect();
    assert!(
        names.iter().all(|name| text.contains(&name.to_string())),
        "a name is written as it was read"
    );
    let Some(end) = names.iter().map(|name| name.last).max() else { return false };
    let objects = names.iter().map(|&name| Object { name, bytes: 1, modified: TimestampMs(1) });
    let chain = Chain::back_from(end, Offset::ZERO, objects);
    let gaps = chain.gaps.iter().map(|gap| gap.offsets.clone());
    let mut ranges: Vec<_> = chain.objects.iter().map(Object::offsets).chain(gaps).collect();
    ranges.sort_by_key(|range| (range.start, range.end));
    let reached =
        ranges.iter().try_fold(Offset::ZERO, |at, range| (range.start == at).then_some(range.end));
    assert_eq!(
        reached,
        Some(end.next_offset),
        "each offset is in one object or one gap: {chain:?}"
    );
    names.len() == text.lines().count()
}

fn object_seeds() -> Vec<Vec<u8>> {
    let abort = |first, marker| Abort {
        producer: ProducerId(300),
        first: Offset(first),
        marker: Offset(marker),
    };
    [Vec::new(), vec![abort(0, 1), abort(2, 1 << 40)]]
        .map(|aborts| encode(&FRAMES, aborts).1.to_vec())
        .into()
}

/// Mends the checksums of the summary and of the frames.
fn mend_object(bytes: &mut [u8]) {
    let Some(end) =
        Summary::end(bytes).ok().map(|end| end as usize).filter(|end| *end <= bytes.len())
    else {
        return;
    };
    let (prefix, rest) = bytes.split_at_mut(Summary::PREFIX_BYTES as usize);
    let (summary, mut frames) = rest.split_at_mut(end - prefix.len());
    *prefix.last_chunk_mut().expect("it ends with the checksum") =
        crc32c::crc32c(summary).to_le_bytes();
    while let Some((length, _)) = mend_front(LOG, frames, None) {
        frames = &mut frames[length..];
    }
}

fn check_object(input: &[u8]) -> bool {
    static NAME: LazyLock<ObjectName> = LazyLock::new(|| encode(&FRAMES, Vec::new()).0);
    let object = Object { name: *NAME, bytes: input.len() as u64, modified: TimestampMs(1) };
    let Ok((summary, frames)) = read_whole(&Bytes::copy_from_slice(input), &object) else {
        return false;
    };
    assert_eq!(frames, *FRAMES, "the name allows no other frames");
    assert!(
        summary.aborts.is_sorted_by_key(|abort| abort.first),
        "Kafka's clients need this order"
    );
    true
}
