//! `retention.discard=new` for any topic that was never compacted or tiered. A partition is full
//! only within [`fill`]. Afterwards the topic keeps the setting, with a bound that it never
//! reaches.

use super::kafka::Client;
use super::life::Life;
use super::model::Row;
use super::producers::{self, record_of};
use super::transactions::{ID, wait_for_markers};
use super::{backup, encryption, http, nodes, topics};
use dlog_cluster_tests::wait;
use dlog_core::frame::FRAME_HEADER_BYTES;
use dlog_core::{BatchBuilder, Codec};

const BOUND: u64 = 8_000;
const LARGE_BOUND: u64 = 1 << 40;
/// At most so many bytes of entries without records count too, for each batch.
const OTHER_BYTES: u64 = 150;

pub fn fill(life: &mut Life) {
    let topic = topics::some_where(life, |topic| topic.tiering.is_none() && !topic.was_compacted);
    let (name, number) = (topic.name, life.some_partition(&topic));
    encryption::produce_to(life, name);
    set_bound(life, name, BOUND);
    // The leader may learn of the bound a moment later.
    wait::until("the partition is full", wait::LONG, || {
        write_one(life, name, number).is_none().then_some(())
    });
    assert_all_are_refused(life, name, number);
    nodes::change_leader(life, &topic, number);
    assert_eq!(write_one(life, name, number), None, "the new leader takes a record");
    backup::back_up(life);
    backup::restore(life);
    trim_and_fill_again(life, name, number);
    set_bound(life, name, LARGE_BOUND);
    for (number, _) in topic.numbered() {
        wait::until("the larger bound makes room", wait::LONG, || write_one(life, name, number));
    }
    life.saw("a full partition");
}

fn set_bound(life: &mut Life, name: &str, bytes: u64) {
    // This step counts the bytes that it sends, so they must be stored as they are.
    let flags = "--config retention.discard=new --config compression.type=producer";
    life.step(format!("topic alter {name} {flags} --config retention.bytes={bytes} --yes"));
    life.topic(name).discards_new = true;
    life.topic(name).settings.insert("retention.bytes", bytes);
}

/// A record that the model doesn't have yet.
fn next_row(life: &mut Life, name: &str, number: u32) -> Row {
    life.append_exactly(name, number, 1, 3_000);
    life.partition(name, number).rows.pop().expect("it was added")
}

/// Sends a batch by Kafka's protocol. Returns the bytes that it takes; `None` if it is refused.
fn write_one(life: &mut Life, name: &str, number: u32) -> Option<u64> {
    let (row, producer) = (next_row(life, name, number), producers::kafka_producer(life));
    let mut batch = BatchBuilder::new(Codec::None).producer(
        producer,
        0,
        life.partition(name, number).kafka_sequence,
    );
    batch.push(&record_of(&row)).expect("a small record");
    let batches = [batch.build().expect("a small batch")];
    let offsets = Client::new(life).produce_unless_full(name, number, &batches);
    life.note(format!("a batch for {name}/{number} gets {offsets:?}"));
    assert_eq!(offsets?, [row.offset]);
    // A retry gets its offset, even if this batch has filled the partition.
    assert_eq!(Client::new(life).produce(name, number, &batches), [row.offset]);
    life.partition(name, number).kafka_sequence += 1;
    life.partition(name, number).rows.push(row);
    Some((batches[0].len() + FRAME_HEADER_BYTES) as u64)
}

/// No refusal may take an offset, which the next record shows.
fn assert_all_are_refused(life: &mut Life, name: &str, number: u32) {
    life.note(format!("{name}/{number} refuses HTTP, gRPC, and an encrypted transaction"));
    let rows = [next_row(life, name, number)];
    let reply = http::ask(
        life,
        &format!("POST /v1/topics/{name}/records"),
        http::JSON,
        &rows[0].to_json().to_string(),
    );
    assert_eq!(reply.json(507)["code"], "topic_full");
    let transaction = producers::command(life, name, &rows).args(["--transactional-id", ID]);
    for command in
        [producers::command(life, name, &rows), encryption::encrypting(life, transaction)]
    {
        command.run().expect_code(1).expect_says(&[
            "topic_full",
            "trim",
            "retention.bytes",
            "--finished",
        ]);
    }
    wait_for_markers(life);
}

/// A trim makes room at once, for the bound and at most one batch.
fn trim_and_fill_again(life: &mut Life, name: &str, number: u32) {
    let end = life.partition(name, number).end();
    life.step(format!("topic trim {name} --partition {number} --to {end} --yes"));
    life.partition(name, number).log_start = end;
    let (mut least, mut most) = (0, 0);
    while let Some(bytes) = write_one(life, name, number) {
        assert!(least < BOUND, "{name}/{number} took a batch when it held {least} bytes");
        (least, most) = (least + bytes, most + bytes + OTHER_BYTES);
    }
    assert!(most >= BOUND, "{name}/{number} refused a batch when it held {least} bytes");
}

/// Prepares a topic for a setting that is refused together with `retention.discard=new`.
pub fn discard_old_for(life: &mut Life, name: &str, config: &str) {
    if life.topics[name].discards_new {
        life.user(&format!("topic alter {name} {config} --yes"))
            .run()
            .expect_codes(&[1, 2])
            .expect_says(&["retention.discard"]);
        discard_old(life, name);
    }
}

pub fn discard_old(life: &mut Life, name: &str) {
    life.step(format!("topic alter {name} --config retention.discard= --yes"));
    life.topic(name).discards_new = false;
}
