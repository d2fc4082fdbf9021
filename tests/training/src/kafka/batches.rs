//! The batches that producers choose from. They are built once, since this program isn't optimised.

use super::producer::Shape;
use bytes::Bytes;
use dlog_cluster_tests::Input;

use dlog_core::{BatchBuilder, Record, TimestampMs};
use std::time::UNIX_EPOCH;

const COUNT: usize = 40;

#[derive(Clone, Copy)]
pub enum Values {
    Flights,
    /// So many bytes that don't compress.
    Random(usize),
}

pub fn build(shape: &Shape, flights: &Input) -> Vec<Bytes> {
    let now = UNIX_EPOCH.elapsed().expect("the clock is after 1970").as_millis();
    let timestamp = TimestampMs(now as i64);
    let mut noise = vec![0; 1 << 16];
    fastrand::fill(&mut noise);
    let mut events = flights.events.iter().cycle();
    let mut batches = Vec::new();
    for _ in 0..COUNT {
        let mut batch = BatchBuilder::new(shape.codec);
        for _ in 0..fastrand::usize(shape.records_max.div_ceil(2)..=shape.records_max) {
            let event = events.next().expect("there are flights");
            let value = match shape.values {
                Values::Flights => event.line.as_bytes(),
                Values::Random(bytes) => &noise[fastrand::usize(..noise.len() - bytes)..][..bytes],
            };
            let mut record = Record::new(timestamp, value.to_vec());
            if fastrand::bool() {
                record.key = event.key.clone().map(Bytes::from);
            }
            if fastrand::u8(..10) == 0 {
                record = record.with_header("source", Some("training".into()));
            }
            batch.push(&record).expect("a valid record");
        }
        batches.push(batch.build().expect("a valid batch"));
    }
    batches
}
