//! A batch of any client needs memory for its records, whatever sizes its header announces.
//!
//! Allocations are counted for the whole process, so this program has only one test.

use bytes::Bytes;
use dlog_core::Codec;
use dlog_core::batch::{BatchHeader, OffsetRecord, decode_records, timestamps, validate_records};
use dlog_core::limits::KIB;
use dlog_interop::recorded::{self, CLIENTS, Recorded};
use peak_alloc::PeakAlloc;

#[global_allocator]
static ALLOCATED: PeakAlloc = PeakAlloc;

/// Returns the number of records that it has read.
type Reader = fn(&BatchHeader, &Bytes) -> usize;

/// All ways in which a batch is decompressed.
const READERS: [(&str, Reader); 3] = [
    ("validating", |_, batch| validate_records(batch).expect("valid").record_count as usize),
    ("decoding", |_, batch| decode_records(batch).expect("valid").flatten().count()),
    ("searching by time", |header, batch| timestamps(header, batch).count()),
];

fn values(batch: &Bytes) -> Vec<Option<Bytes>> {
    decode_records(batch)
        .expect("valid")
        .flatten()
        .map(|OffsetRecord { record, .. }| record.value)
        .collect()
}

/// The least of three tries, because the test harness allocates on another thread.
fn peak_bytes(work: impl Fn()) -> usize {
    let one_try = |_| {
        ALLOCATED.reset_peak_usage();
        let before = ALLOCATED.current_usage();
        work();
        ALLOCATED.peak_usage().saturating_sub(before)
    };
    (0..3).map(one_try).min().expect("there are three")
}

#[test]
fn memory_follows_the_records_with_each_client_and_codec() {
    let (all, mut too_much) = (recorded::all(), Vec::new());
    for Recorded { codec, count, batches } in &all {
        let plain =
            all.iter().find(|it| (it.codec, it.count) == (Codec::None, *count)).expect("recorded");
        let (_, plain) = &plain.batches[0];
        // Gzip's decoder has a window of 32 KiB and its tables.
        let allowed = 4 * plain.len() + if *codec == Codec::Gzip { 48 * KIB } else { 4 * KIB };
        for (client, (header, batch)) in CLIENTS.into_iter().zip(batches) {
            let case = format!("{count} records of {client} with {codec}");
            assert!(header.codec() == *codec || *count == 1, "{case} aren't compressed");
            assert!(values(batch) == values(plain), "{case}");
            for (way, read) in READERS {
                let peak =
                    peak_bytes(|| assert_eq!(read(header, batch), *count as usize, "{way} {case}"));
                if peak > allowed {
                    too_much.push(format!(
                        "{way} {case} takes {peak} bytes, and {allowed} are allowed"
                    ));
                }
            }
        }
    }
    assert!(too_much.is_empty(), "{too_much:#?}");
}
