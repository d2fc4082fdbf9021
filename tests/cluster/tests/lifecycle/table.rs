//! A table that lives beside the topics, through the same restarts, new addresses and backups.

use super::kafka::Client;
use super::life::Life;
use dlog_cluster_tests::Verb;
use dlog_cluster_tests::http::Http;
use dlog_core::partitioner::partition_for_key;
use dlog_core::{BatchBuilder, Codec, ProducerId, Record, TimestampMs};
use serde_json::Value;
use std::collections::BTreeMap;

pub const NAME: &str = "table";
const PARTITIONS: u32 = 2;

/// The value and the revision of each key.
pub type Entries = BTreeMap<String, (String, u64)>;

fn entries_of(verb: Verb) -> Entries {
    let entry = |it: &Value| {
        Some((it["key"].as_str()?.into(), (it["value"].as_str()?.into(), it["revision"].as_u64()?)))
    };
    verb.args(["--timeout", "60s"]).ok().json_lines().iter().filter_map(entry).collect()
}

/// Swaps and deletes by the command line, puts by HTTP and by Kafka's protocol, and compacts.
pub fn write(life: &mut Life) {
    if life.table.is_none() {
        life.start_all();
        life.step(format!("kv create {NAME} --partitions {PARTITIONS} --replicas 3"));
        life.cluster().wait_in_sync(NAME);
    }
    life.note("write to the table");
    for way in [0, 1, 2, 3, 0, 2] {
        let (key, value) =
            (format!("key-{}", life.between(0, 5)), life.random.number().to_string());
        let old = life.table.get_or_insert_default().remove(&key);
        let revision = match way {
            0 => {
                let unchanged = old.map_or("--if-absent".to_owned(), |(_, revision)| {
                    format!("--if-revision {revision}")
                });
                let swap = || {
                    life.user(&format!(
                        "kv put {NAME} {key} {value} {unchanged} -o json --timeout 60s"
                    ))
                    .run()
                };
                let revision = swap().expect_code(0).json()["revision"].take();
                assert_eq!(swap().expect_code(5).json()["revision"], revision);
                revision.as_u64()
            }
            1 => Some(by_kafka(life, &key, &value)),
            2 => {
                let node = life.some_node();
                let mut http =
                    Http::with_login(&life.cluster().nodes[node], life.user_login().as_ref());
                http.ask(&format!("PUT /v1/topics/{NAME}/keys/{key}"), "", &value).json(200)["revision"].as_u64()
            }
            _ => {
                life.user(&format!("kv delete {NAME} {key}")).ok();
                None
            }
        };
        life.table
            .get_or_insert_default()
            .extend(revision.map(|revision| (key, (value, revision))));
    }
    life.step(format!("topic compact {NAME} --wait"));
}

fn by_kafka(life: &mut Life, key: &str, value: &str) -> u64 {
    let mut client = Client::new(life);
    let mut builder =
        BatchBuilder::new(Codec::Lz4).producer(ProducerId(client.producer_id()), 0, 0);
    builder
        .push(&Record::new(TimestampMs(1), value.to_owned()).with_key(key.to_owned()))
        .expect("small");
    client.produce(
        NAME,
        partition_for_key(key.as_bytes(), PARTITIONS),
        &[builder.build().expect("a batch")],
    )[0]
}

/// A replica goes, and a new one builds its index.
pub fn replace_a_replica(life: &mut Life) {
    write(life);
    life.start_all();
    life.cluster().wait_in_sync(NAME);
    for replicas in [2, 3] {
        life.step(format!("topic alter {NAME} --replicas {replicas} --wait --timeout 90s"));
    }
    life.cluster().wait_in_sync(NAME);
}

pub fn read(life: &mut Life) {
    let Some(model) = &life.table else { return };
    assert_eq!(&entries_of(life.user(&format!("kv list {NAME} --values -o json"))), model);
    assert_eq!(&entries_of(life.user(&format!("kv watch {NAME} -n {}", model.len()))), model);
}

/// A restore gives new revisions.
pub fn assert_restored(cluster: &dlog_cluster_tests::Cluster, saved: &Entries) {
    let values = |entries: Entries| {
        Vec::from_iter(entries.into_iter().map(|(key, (value, _))| (key, value)))
    };
    assert_eq!(
        values(entries_of(cluster.dlog(["kv", "list", NAME, "--values", "-o", "json"]))),
        values(saved.clone())
    );
}
