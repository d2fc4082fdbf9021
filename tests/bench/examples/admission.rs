//! What it costs a leader to check the records of a batch, for each codec:
//! `cargo run --release -p dlog-bench --example admission`.

use dlog_core::batch::{BatchLimits, check_records, validate};
use dlog_core::{BatchBuilder, Codec, Record, TimestampMs};
use std::hint::black_box;
use std::time::Instant;

/// Bytes of values in a batch, before compression.
const BATCH_BYTES: u64 = 256 << 10;
const ROUNDS: usize = 101;

/// About 128 bytes of JSON, as an access log has them.
fn line(number: u64) -> String {
    let (id, user) = (number * 2_654_435_761 % 1_000_000_007, number * 7919 % 1000);
    let path = format!("/v1/customers/{user}/orders/{number}/items");
    format!(
        r#"{{"id":{id},"user":"user-{user}","path":"{path}","status":200,"agent":"curl/8.5.0","bytes":{}}}"#,
        id % 9973
    )
}

fn main() {
    println!("codec   bytes a record   ns a record   MB/s of records on one core");
    for (codec, lines) in Codec::ALL.into_iter().flat_map(|codec| [(codec, 1), (codec, 8)]) {
        let (mut builder, records) = (BatchBuilder::new(codec), BATCH_BYTES / (128 * lines));
        let mut bytes = 0;
        for number in 0..records {
            let value = String::from_iter((number * lines..(number + 1) * lines).map(line));
            bytes += value.len() as u64;
            builder.push(&Record::new(TimestampMs(number as i64), value)).expect("a small record");
        }
        let batch = builder.build().expect("a small batch");
        let header = validate(&batch, BatchLimits::HARD).expect("a valid batch");
        let mut times = Vec::from_iter((0..ROUNDS).map(|_| {
            let begun = Instant::now();
            black_box(check_records(&header, black_box(&batch), dlog_core::SizeClass::Standard, usize::MAX))
                .expect("valid records");
            begun.elapsed()
        }));
        times.sort();
        let median = times[ROUNDS / 2].as_secs_f64();
        let (each, rate) = (median * 1e9 / records as f64, bytes as f64 / median / 1e6);
        println!("{:<7} {:>14} {each:>13.0} {rate:>29.0}", codec.name(), bytes / records);
    }
}
