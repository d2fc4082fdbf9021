//! Transactions over all partitions of any topic. None stays open between two operations, so the
//! model knows exactly what readers get.

use super::groups::GROUPS;
use super::kafka::{Client, Transactional};
use super::life::Life;
use super::model::{Row, Topic, assert_rows};
use super::producers::{self, record_of};
use super::readers::rows_of;
use super::{Action, addresses, nodes, replicas, topics};
use dlog_cluster_tests::wait;
use dlog_core::{BatchBuilder, Codec, ProducerId};

/// An id that the user owns.
pub const ID: &str = "app.life";
/// What may happen while a transaction is open.
const EVENTS: [Action; 7] = [
    nodes::kill,
    nodes::kill_all,
    nodes::move_leader,
    nodes::move_replicas,
    topics::grow,
    addresses::move_all,
    replicas::change,
];

/// An open transaction of Kafka's old protocol. It commits the group to where it began in
/// partition 0.
pub struct Open {
    /// Its topic, without its records.
    pub before: Topic,
    /// By partition.
    pub rows: Vec<Vec<Row>>,
    producer: Transactional,
    group: &'static str,
}

/// `dlog produce --transaction`, which speaks the new protocol.
pub fn by_grpc(life: &mut Life) {
    life.start_all();
    let topic = life.some_topic();
    let rows = new_rows(life, &topic);
    life.note(format!("commit a transaction in {} by gRPC", topic.name));
    producers::command(life, topic.name, &rows.concat()).args(["--transactional-id", ID]).ok();
    note_markers(life, &topic, &rows, true);
}

pub fn by_kafka(life: &mut Life) {
    let open = open(life);
    life.pick(&EVENTS)(life);
    close(life, open);
}

pub fn open(life: &mut Life) -> Open {
    life.start_all();
    let (topic, group, codec) = (life.some_topic(), life.pick(&GROUPS), life.pick(&Codec::ALL));
    let (name, rows) = (topic.name, new_rows(life, &topic));
    life.note(format!("open a transaction in {name} by Kafka, with an offset of {group}"));
    let producer = Client::new(life).begin(name, rows.len());
    for rows in &rows {
        let mut batch =
            BatchBuilder::new(codec).producer(ProducerId(producer.id), producer.epoch, 0);
        batch.set_transactional(true);
        rows.iter().for_each(|row| batch.push(&record_of(row)).expect("a small record"));
        let batch = batch.build().expect("a small batch");
        assert_eq!(Client::new(life).produce(name, rows[0].partition, &[batch]), [rows[0].offset]);
    }
    Client::new(life).stage(producer, group, name, topic.partitions[0].end());
    Open { before: topic, rows, producer, group }
}

pub fn close(life: &mut Life, Open { before, rows, producer, group }: Open) {
    life.start_all();
    assert_held_back(life, &before);
    let commits = end(life, producer);
    note_markers(life, &before, &rows, commits);
    if commits {
        life.partition(before.name, 0).committed.insert(group, before.partitions[0].end());
    }
}

fn new_rows(life: &mut Life, topic: &Topic) -> Vec<Vec<Row>> {
    topic.numbered().map(|(number, _)| life.append(topic.name, number)).collect()
}

/// Neither readers nor a trim get past the open transaction. `before` doesn't have its records.
fn assert_held_back(life: &mut Life, before: &Topic) {
    let line = format!("consume {}", before.name);
    wait::until("readers get all before the transaction", wait::LONG, || {
        let rows = rows_of(life.user(&line));
        (rows.len() >= before.rows().len()).then(|| assert_rows(&line, rows, before.rows()))
    });
    let beyond = before.partitions[0].end() + 1;
    life.admin(&format!("topic trim {} --partition 0 --to {beyond} --yes", before.name))
        .run()
        .expect_code(1);
}

/// Ends the transaction in one of four ways. Returns whether it is committed.
fn end(life: &mut Life, producer: Transactional) -> bool {
    let way = life.pick(&["commit", "commit", "abort", "operator", "new instance"]);
    life.note(format!("end the transaction by {way}"));
    match way {
        "operator" => life.step(format!("transaction abort {ID} --yes --timeout 60s")),
        "new instance" => _ = Client::new(life).init(),
        _ => Client::new(life).end(producer, way == "commit"),
    }
    wait_for_markers(life);
    way == "commit"
}

pub fn wait_for_markers(life: &Life) {
    wait::until_ok("the markers are committed", wait::LONG, || {
        let listed = life.user("transaction list -o json --timeout 60s").ok().json();
        listed.as_array().is_some_and(Vec::is_empty).then_some(()).ok_or_else(|| listed.to_string())
    });
}

pub fn note_markers(life: &mut Life, topic: &Topic, rows: &[Vec<Row>], commits: bool) {
    for rows in rows {
        let partition = life.partition(topic.name, rows[0].partition);
        let marker = partition.end();
        partition.rows.push(Row { offset: marker, ..rows[0].clone() });
        partition
            .hidden
            .extend(rows.iter().filter(|_| !commits).map(|row| row.offset).chain([marker]));
    }
}
