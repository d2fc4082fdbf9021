//! A cluster can't change encrypted records unnoticed. A relay copies them from one node to a topic
//! of the same name on another, in valid batches, and alters each partition in its own way.

use crate::wire;
use bytes::Bytes;
use dlog_client::encryption::{Encryption, PublicKey, SEAL_HEADER, Sealer};
use dlog_client::{
    Client, ClientOptions, ConsumerOptions, Header, ProducerOptions, Record, TimestampMs,
};
use dlog_cluster_tests::{Cluster, Ran, Turn, Verb, wait};
use serde_json::json;

const TOPIC: &str = "payments";
/// In each partition. Record N has the key `key-N` and the value `value-N`.
const RECORDS: usize = 5;

/// What else a relay can use.
struct Material {
    /// Record 2 of another partition.
    foreign: Record,
    /// Encrypted for this partition, by somebody who knows only the reader's public key.
    forged: Record,
}

struct Attack {
    name: &'static str,
    alter: fn(&mut Vec<Record>, Material),
    /// Words of the first failure.
    says: &'static str,
    /// For each offset, the record that `--skip-unverified` prints; `-` where it skips one.
    prints: &'static str,
}

const fn attack(
    name: &'static str,
    says: &'static str,
    prints: &'static str,
    alter: fn(&mut Vec<Record>, Material),
) -> Attack {
    Attack { name, alter, says, prints }
}

/// One for each partition. A genuine record behind a missing one is refused too.
const ATTACKS: &[Attack] = &[
    attack("flip a bit of the text", "was changed", "01-34", |all, _| flip(&mut all[2].value, 6)),
    attack("flip a bit of the number", "was changed", "01-34", |all, _| flip(&mut all[2].value, 3)),
    attack("flip a bit of a header", "was changed", "01-34", |all, _| {
        flip(&mut all[2].headers[0].value, 0)
    }),
    attack("flip a bit of the envelope", "was changed", "01--4", |all, _| {
        flip(&mut all[2].headers[1].value, 60)
    }),
    attack("swap two values", "was changed", "01--4", |all, _| {
        (all[2].value, all[3].value) = (all[3].value.clone(), all[2].value.clone());
    }),
    attack("move a value to another key", "was changed", "01-34", |all, _| {
        all[2].key = all[0].key.clone()
    }),
    attack("turn a value into a tombstone", "was changed", "01-34", |all, _| {
        let seal = all[2].value.take().map(|value| value.slice(..20));
        all[2].headers.push(Header { key: SEAL_HEADER.to_owned(), value: seal });
    }),
    attack("repeat a record", "is repeated", "01-234", |all, _| all.insert(2, all[1].clone())),
    attack("swap two records", "behind a gap", "01--4", |all, _| all.swap(2, 3)),
    attack("drop a record", "behind a gap", "01-4", |all, _| drop(all.remove(2))),
    attack("drop the first record", "behind a gap", "-234", |all, _| drop(all.remove(0))),
    attack("add a plain record", "is plain", "01-234", |all, _| all.insert(2, intruder())),
    attack("add a forged record", "isn't signed", "01-234", |all, more| all.insert(2, more.forged)),
    attack("add a record of another partition", "was written to", "01-234", |all, more| {
        all.insert(2, more.foreign)
    }),
];

fn flip(field: &mut Option<Bytes>, at: usize) {
    let mut bytes = field.take().expect("it isn't null").to_vec();
    bytes[at] ^= 1;
    *field = Some(bytes.into());
}

fn intruder() -> Record {
    Record::new(TimestampMs(1), "intruder").with_key("key-2")
}

async fn relay(from: &Cluster, to: &Cluster, reader: PublicKey) {
    let connect = |cluster: &Cluster| {
        Client::connect(ClientOptions::new([cluster.servers()]).with_timeout(wait::LONG))
    };
    let source = connect(from).await.expect("the first node");
    let mut consumer = source.consumer(ConsumerOptions::new(TOPIC)).await.expect("the topic");
    let mut partitions = vec![Vec::new(); ATTACKS.len()];
    while let Some(found) = consumer.next().await {
        let found = found.expect("a record");
        partitions[found.partition as usize].push(found.record);
    }
    let mut altered = Vec::new();
    for (partition, attack) in ATTACKS.iter().enumerate() {
        let forger =
            Sealer::new(Encryption::to([reader]).expect("a reader"), TOPIC, partition as u32);
        let forged = forger.and_then(|mut forger| forger.seal(intruder())).expect("sealed");
        let foreign = partitions[(partition + 1) % ATTACKS.len()][2].clone();
        let mut records = partitions[partition].clone();
        (attack.alter)(&mut records, Material { foreign, forged });
        altered.extend(records.into_iter().map(|record| (Some(partition as u32), record)));
    }
    let options = ProducerOptions { timeout: wait::LONG, ..ProducerOptions::default() };
    let producer =
        connect(to).await.and_then(|client| client.producer(options)).expect("the second node");
    let mut deliveries = Vec::new();
    for (partition, record) in altered {
        deliveries.push(producer.send(TOPIC, partition, record).await.expect("queued"));
    }
    for delivery in deliveries {
        delivery.await.expect("written");
    }
}

/// The lines that a reader prints for a partition, from the offsets of [`Attack::prints`].
fn lines(partition: usize, prints: &str) -> Vec<String> {
    let printed = prints.chars().enumerate().filter(|(_, record)| *record != '-');
    printed
        .map(|(offset, record)| {
            format!("{partition} {offset} key-{record} value-{record} kind=test")
        })
        .collect()
}

fn printed(ran: &Ran, partition: usize) -> Vec<&str> {
    ran.text().lines().filter(|line| line.starts_with(&format!("{partition} "))).collect()
}

#[test]
fn a_reader_catches_every_change_by_a_relay() {
    let turn = Turn::take("tampering");
    let [honest, altered] =
        ["honest", "altered"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    let [(reader, reader_file), (writer, writer_file)] = ["reader.key", "writer.key"].map(|name| {
        let file = turn.dir().join(name).display().to_string();
        (Verb::new("", ["key", "new", &file]).ok().text().trim().to_owned(), file)
    });
    [&honest, &altered]
        .into_iter()
        .for_each(|cluster| cluster.create_topic(TOPIC, ATTACKS.len() as u32, &[]));
    let input = (0..ATTACKS.len() * RECORDS).map(|at| {
        let (key, value) = (format!("key-{}", at % RECORDS), format!("value-{}", at % RECORDS));
        let headers = [json!({"key": "kind", "value": "test"})];
        format!(
            "{}\n",
            json!({"partition": at / RECORDS, "key": key, "value": value, "headers": headers})
        )
    });
    let produce = honest.dlog([
        "produce",
        TOPIC,
        "--format",
        "json",
        "--keep-partitions",
        "--timeout",
        "60s",
    ]);
    produce
        .args(["--encrypt-to", &reader, "--sign-with", &writer_file])
        .stdin(String::from_iter(input))
        .ok();
    wire::run(relay(&honest, &altered, reader.parse().expect("a public key")));

    let consume = |cluster: &Cluster| {
        let command =
            cluster.dlog(["consume", TOPIC, "--format", r"%p %o %k %v %h\n", "--timeout", "60s"]);
        command.args(["--decrypt-with", &reader_file, "--trust", &writer])
    };
    let (original, skipping) =
        (consume(&honest).ok(), consume(&altered).args(["--skip-unverified"]).ok());
    for (partition, Attack { name, says, prints, .. }) in ATTACKS.iter().enumerate() {
        assert_eq!(printed(&original, partition), lines(partition, "01234"));
        let place = |offset: usize| format!("offset {offset} of partition {partition} ");
        let first = prints.find('-').expect("each attack fails a record");
        let stopped = consume(&altered).args(["--partition", &partition.to_string()]).run();
        let stopped = stopped.expect_code(1).expect_says(&[&place(first), says]);
        assert_eq!(
            Vec::from_iter(stopped.text().lines()),
            lines(partition, &prints[..first]),
            "{name}"
        );
        assert_eq!(printed(&skipping, partition), lines(partition, prints), "{name}");
        for (offset, record) in prints.char_indices() {
            assert_eq!(
                skipping.stderr.contains(&place(offset)),
                record == '-',
                "{name}, at {offset}: {skipping}"
            );
        }
        assert!(
            !stopped.stderr.contains("value-") && !stopped.stderr.contains("intruder"),
            "{stopped}"
        );
    }
    honest.finish();
    altered.finish();
}
