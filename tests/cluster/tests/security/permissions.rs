//! The everyday permissions, by each protocol. The unit tests of `dlog-server` have every request.

use super::Secured;
use dlog_cluster_tests::Turn;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_core::{BatchBuilder, Codec, Record, TimestampMs};
use kafka_protocol::ResponseError::TopicAuthorizationFailed;
use kafka_protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use kafka_protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use kafka_protocol::messages::{FetchRequest, ProduceRequest};

/// Each user sees both topics, so that only the check of the operation itself can refuse it.
const USERS: [(&str, &str); 3] = [
    ("reader", "--read t --read table"),
    ("writer", "--write t --write table --group g"),
    ("owner", "--admin t --admin table --group g"),
];

/// A command, and the users who may run it.
const COMMANDS: &[(&str, &[&str])] = &[
    ("produce t", &["writer", "owner"]),
    ("consume t", &["reader", "owner"]),
    ("consume t --group g", &["owner"]),
    ("consume t --group g --share", &["owner"]),
    ("kv put table k v", &["writer", "owner"]),
    ("kv put table k v --if-exists", &["owner"]),
    ("kv get table k", &["reader", "owner"]),
    ("kv list table", &["reader", "owner"]),
    ("topic alter t --config retention.ms=1d", &["owner"]),
    ("topic alter t --partitions 2 --yes", &["owner"]),
    ("topic trim t --partition 0 --to 1 --yes", &["owner"]),
    ("topic compact table", &["owner"]),
    ("topic create other", &[]),
    ("user create intruder --no-token", &[]),
    ("node drain n1 --dry-run", &[]),
    ("topic delete t --yes", &["owner"]),
];

#[test]
fn each_user_may_do_what_it_was_granted_and_nothing_else() {
    let turn = Turn::take("permissions");
    let secured = Secured::closed(&turn, 1);
    let node = &secured.cluster.nodes[0];
    secured.cluster.create_topic("t", 1, &[]);
    secured.dlog("kv create table").ok();

    for (user, rights) in USERS {
        let login = secured.user(user, rights);
        let mut kafka = Kafka::with_login(node, Some(&login));
        let http = |request| Http::with_login(node, Some(&login)).ask(request, "", "").status;
        let expected =
            |is_allowed| if is_allowed { (0, 200) } else { (TopicAuthorizationFailed.code(), 403) };
        let writes = (produce(&mut kafka), http("POST /v1/topics/t/records?raw"));
        assert_eq!(writes, expected(user != "reader"), "{user} writes");
        let reads = (fetch(&mut kafka), http("GET /v1/topics/t/records"));
        assert_eq!(reads, expected(user != "writer"), "{user} reads");
    }
    for (command, allowed) in COMMANDS {
        for (user, _) in USERS {
            let ran =
                secured.dlog(&format!("{command} --login ./{user}.login")).stdin("one\n").run();
            match allowed.contains(&user) {
                true => ran.expect_code(0),
                false => ran.expect_code(1).expect_says(&["permission_denied"]),
            };
        }
    }
    secured.finish();
}

/// Writes a record to `t` by Kafka's protocol, and returns the error code.
pub(super) fn produce(kafka: &mut Kafka) -> i16 {
    let mut batch = BatchBuilder::new(Codec::None);
    batch.push(&Record::new(TimestampMs(1), "one")).expect("a small record");
    let partition =
        PartitionProduceData::default().with_records(Some(batch.build().expect("a batch")));
    let topic = TopicProduceData::default()
        .with_name(text("t").into())
        .with_partition_data(vec![partition]);
    let request = ProduceRequest::default()
        .with_acks(-1)
        .with_timeout_ms(60_000)
        .with_topic_data(vec![topic]);
    kafka.ask(9, &request).responses[0].partition_responses[0].error_code
}

/// Reads `t` by Kafka's protocol, and returns the error code.
pub(super) fn fetch(kafka: &mut Kafka) -> i16 {
    let partition = FetchPartition::default().with_partition_max_bytes(1 << 20);
    let topic = FetchTopic::default().with_topic(text("t").into()).with_partitions(vec![partition]);
    kafka.ask(12, &FetchRequest::default().with_topics(vec![topic])).responses[0].partitions[0]
        .error_code
}
