//! A producer of the old cluster that is pointed at the new one gets no false acknowledgement.

use super::{client, mirror, single};
use crate::gaps::run;
use crate::transactions::Writer;
use crate::wire;
use dlog_client::Error;
use dlog_cluster_tests::{Cluster, Turn};
use dlog_core::{BatchBuilder, Codec, ProducerId, Record, TimestampMs};

/// An idempotent producer that keeps its id and its sequence, whichever cluster answers.
struct Sender {
    name: &'static str,
    id: ProducerId,
    sequence: i32,
}

impl Sender {
    fn new(cluster: &Cluster, name: &'static str) -> Sender {
        let ids = wire::run(async { client(cluster).admin().allocate_producer_ids(1).await });
        Sender { name, id: ids.expect("an id").0, sequence: 0 }
    }

    /// Returns the value if it is acknowledged.
    fn send(&mut self, cluster: &Cluster, topic: &str) -> Result<String, Error> {
        let value = format!("{}{}", self.name, self.sequence);
        let mut builder = BatchBuilder::new(Codec::None).producer(self.id, 0, self.sequence);
        builder.push(&Record::new(TimestampMs(1), value.clone())).expect("a small record");
        let batch = builder.build().expect("a small batch");
        wire::run(async { client(cluster).admin().append_batch(topic, 0, batch).await })?;
        self.sequence += 1;
        Ok(value)
    }
}

/// The steps that lost records of both producers while all clusters counted their ids from 0.
fn assert_no_false_ack(target: &Cluster, topic: &str, old: &mut Sender) {
    let mut new = Sender::new(target, "new");
    let mut acked =
        Vec::from_iter((0..6).map(|_| new.send(target, topic).expect("its own producer is taken")));
    acked.extend((0..6).filter_map(|_| old.send(target, topic).ok()));
    acked.extend((0..3).map(|_| new.send(target, topic).expect("its own producer is taken")));
    let stored = run(target, &format!("consume {topic}"));
    assert_eq!(Vec::from_iter(stored.text().lines().skip(3)), acked);
}

#[test]
fn neither_a_promotion_nor_a_restore_mixes_up_producers() {
    let turn = Turn::take("mirror-producers");
    let [source, standby, restored] =
        ["source", "standby", "restored"].map(|name| single(&turn, name));
    run(&source, "topic create t");
    let mut old = Sender::new(&source, "old");
    (0..3).for_each(|_| drop(old.send(&source, "t").expect("an ack")));
    let saved = turn.dir().join("saved");
    source.dlog(["cluster", "backup"]).args([&saved]).ok();
    restored.dlog(["cluster", "restore"]).args([&saved]).ok();
    mirror(&source, &standby, "run --once").expect_code(0);
    mirror(&source, &standby, "promote").expect_code(0);
    for target in [&standby, &restored] {
        assert_no_false_ack(target, "t", &mut Sender { ..old });
        let refused = Sender { name: "kafka", id: ProducerId(0), sequence: 0 }.send(target, "t");
        assert!(refused.is_err_and(|error| error.to_string().contains("restart this producer")));
    }
    [source, standby, restored].into_iter().for_each(Cluster::finish);
}

/// Both clusters have given the id 0. `early` was promoted, and has one record of that producer, one
/// committed and one of a transaction that is left open. `late` is still a mirror.
#[test]
fn producers_and_transactions_of_version_0_4_run_on_after_the_upgrade() {
    let turn = Turn::take("mirror-upgrade");
    let [source, target] =
        ["source-0.4", "target-0.4"].map(|name| crate::old_directories::start_single(&turn, name));
    let mut own = Sender { name: "own", id: ProducerId(0), sequence: 0 };
    let mut foreign = Sender { name: "old", id: ProducerId(0), sequence: 3 };
    // The first is a repeat.
    (0..2).for_each(|_| drop(own.send(&target, "early").expect("an ack")));
    let mut writer = Writer::new(&target, "writer");
    writer.commit("early", 0, &["after"]);
    assert_eq!(
        run(&target, "consume early --read linearizable").text(),
        "own0\ncommitted\nown1\nafter\n"
    );
    assert!(!Sender::new(&target, "").id.is_counted());

    mirror(&source, &target, "promote --topic late").expect_code(0);
    assert_no_false_ack(&target, "late", &mut foreign);
    writer.commit("late", 0, &["with a new producer id"]);
    [source, target].into_iter().for_each(Cluster::finish);
}
