//! Operations that write records: some to each partition of a topic.

use super::http;
use super::kafka::Client;
use super::life::Life;
use super::model::Row;
use bytes::Bytes;
use dlog_cluster_tests::Verb;
use dlog_core::batch::stamp_max_timestamp;
use dlog_core::limits::PRODUCER_WINDOW_BATCHES;
use dlog_core::{BatchBuilder, Codec, ProducerId, Record, TimestampMs};
use serde_json::{Value, json};

/// New records for all partitions of a topic.
fn new_rows(life: &mut Life, name: &str, how: &str) -> Vec<Vec<Row>> {
    let topic = life.topics[name].clone();
    let rows = Vec::from_iter(topic.numbered().map(|(number, _)| life.append(topic.name, number)));
    let offsets =
        Vec::from_iter(rows.iter().map(|rows| rows[0].offset..rows[0].offset + rows.len() as u64));
    life.note(format!("produce to {} by {how}, offsets {offsets:?}", topic.name));
    rows
}

pub fn by_grpc(life: &mut Life) {
    let name = life.some_topic().name;
    by_grpc_to(life, name);
}

pub fn by_grpc_to(life: &mut Life, name: &str) {
    let codec = life.pick(&Codec::ALL);
    let rows = new_rows(life, name, &format!("gRPC with {codec}"));
    command(life, name, &rows.concat()).args(["--compression", &codec.to_string()]).ok();
}

/// A `dlog produce` of these records.
pub fn command(life: &Life, name: &str, rows: &[Row]) -> Verb {
    let lines = String::from_iter(rows.iter().map(|row| format!("{}\n", row.to_json())));
    life.user(&format!("produce {name} --format json --keep-partitions --timeout 60s")).stdin(lines)
}

pub fn by_http(life: &mut Life) {
    let name = life.some_topic().name;
    let rows = new_rows(life, name, "HTTP");
    let body = Value::from_iter(rows.iter().flatten().map(Row::to_json)).to_string();
    let results =
        http::ask(life, &format!("POST /v1/topics/{name}/records"), http::JSON, &body).json(200);
    let places =
        rows.iter().flatten().map(|row| json!({"partition": row.partition, "offset": row.offset}));
    assert_eq!(results["results"], Value::from_iter(places));
}

pub fn by_kafka(life: &mut Life) {
    by_kafka_in_requests(life, 1);
}

pub fn by_kafka_overlapping(life: &mut Life) {
    by_kafka_in_requests(life, PRODUCER_WINDOW_BATCHES);
}

/// One idempotent producer for the whole life, which sends each batch twice. It divides the records
/// of a partition among at most `requests` requests, which are in flight together.
fn by_kafka_in_requests(life: &mut Life, requests: usize) {
    let (codec, without_greatest_time) = (life.pick(&Codec::ALL), life.pick(&[false, true]));
    let how = format!(
        "Kafka with {codec}, {requests} in flight, without the greatest timestamp: \
         {without_greatest_time}"
    );
    let name = life.some_topic().name;
    let rows = new_rows(life, name, &how);
    let producer = kafka_producer(life);
    for rows in rows {
        let (partition, parts) = (rows[0].partition, rows.chunks(rows.len().div_ceil(requests)));
        let offsets = Vec::from_iter(parts.clone().map(|rows| rows[0].offset));
        let sequence = &mut life.partition(name, partition).kafka_sequence;
        let batches = Vec::from_iter(parts.map(|rows| {
            let mut batch = BatchBuilder::new(codec).producer(producer, 0, *sequence);
            *sequence += rows.len() as i32;
            rows.iter().for_each(|row| batch.push(&record_of(row)).expect("a small record"));
            let batch = batch.build().expect("a small batch");
            // Older versions of the Go client sarama send -1 there.
            if without_greatest_time { stamp_max_timestamp(&batch, TimestampMs(-1)) } else { batch }
        }));
        let mut client = Client::new(life);
        for _ in 0..2 {
            assert_eq!(client.produce(name, partition, &batches), offsets);
        }
    }
}

pub fn kafka_producer(life: &mut Life) -> ProducerId {
    let id = life.kafka_producer.unwrap_or_else(|| Client::new(life).producer_id());
    ProducerId(*life.kafka_producer.insert(id))
}

pub fn record_of(row: &Row) -> Record {
    let (key, value) = (row.key.clone().map(Bytes::from), row.value.clone().map(Bytes::from));
    let record = Record { key, value, ..Record::new(TimestampMs(row.timestamp), "") };
    row.headers
        .iter()
        .fold(record, |record, (key, value)| record.with_header(key, Some(value.clone().into())))
}
