//! The entries of key compaction.

use crate::target::{Fix, Target};
use crate::targets::batch;
use bytes::Bytes;
use dlog_core::batch_runs::SplitBatch;
use dlog_core::compaction::entry::{Chunk, Entry, Finish, Span, is_chunk};
use dlog_core::compaction::{Outcome, Pass};
use dlog_core::limits::{BATCH_BYTES_MAX, STORED_DECOMPRESSED_BYTES_MAX};
use dlog_core::{BatchHeader, LogIndex, Offset, TimestampMs};

pub(super) const COMPACTION: Target = Target {
    name: "compaction",
    seeds,
    fix: Fix::Nothing,
    check,
    memory: 2 * STORED_DECOMPRESSED_BYTES_MAX + BATCH_BYTES_MAX,
    runs: 6_000,
};

const PASS: Pass = Pass { to: Offset(1 << 40), keep_from: LogIndex(4), tombstone_limit: Offset(2) };

/// A roll, chunks with the first batches of that target, and a finish entry.
fn seeds() -> Vec<Vec<u8>> {
    let chunk = |bytes: Vec<u8>| {
        Some(Chunk::new(PASS, Offset::ZERO, &[(BatchHeader::decode(&bytes).ok()?, bytes.into())]))
    };
    let chunks: Vec<Chunk> = batch::seeds().into_iter().take(4).filter_map(chunk).collect();
    let (listed, time) = (chunks[0].reference(LogIndex(5), 90), TimestampMs(7));
    let finish = Finish {
        pass: PASS,
        outcome: Outcome { records: u64::from(listed.records), ..Outcome::default() },
        at: time,
        directory: vec![listed],
        spans: vec![Span { end: PASS.to, arrived: time, compacted: time, has_tombstones: true }],
    };
    let entries = chunks.into_iter().map(Entry::Chunk).chain([Entry::Roll, Entry::Finish(finish)]);
    entries.map(|entry| entry.encode().to_vec()).collect()
}

fn check(input: &[u8]) -> bool {
    let Ok(entry) = Entry::decode(&Bytes::copy_from_slice(input)) else { return false };
    assert_eq!(Entry::decode(&entry.encode()).as_ref(), Ok(&entry), "it is read as it is written");
    let Entry::Chunk(chunk) = entry else { return true };
    assert!(is_chunk(input), "a full disk refuses it");
    let Ok(batches) = chunk.batches() else { return false };
    // A log holds only batches that were valid when they were appended.
    for (_, batch) in batches
        .iter()
        .filter(|(_, batch)| dlog_core::batch::validate(batch, Default::default()).is_ok())
    {
        let Some(split) = SplitBatch::parse(batch) else { continue };
        let stays = |offset: Offset| !offset.0.is_multiple_of(3);
        let in_runs: u32 = split.runs(stays).iter().map(|(header, _)| header.record_count).sum();
        assert_eq!(in_runs as usize, split.records().filter(|record| stays(record.offset)).count());
    }
    true
}
