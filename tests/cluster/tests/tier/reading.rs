//! Old records leave the disks, and readers notice nothing.

use super::{BATCH_BYTES, LOCAL_BYTES, SEGMENT_BYTES, TOPIC};
use crate::gaps::{numbers, run};
use crate::retention::segment_bytes;
use crate::tier;
use crate::transactions::Writer;
use dlog_client::{Record, TimestampMs};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Input, Node, Turn, wait};

pub const TRANSACTIONS: &str = "transactions";
/// The records of each transaction.
pub const EACH: u64 = 40;

#[test]
fn old_records_leave_the_disks_and_every_reader_gets_them() {
    let turn = Turn::take("tier-reading");
    let (mut cluster, _folder) = tier::start(&turn);
    let input = Input::sample().first(3_000);
    tier::create_topic(&cluster, TOPIC, 1, &["--replicas", "2"]);
    run(&cluster, &format!("partition move {TOPIC}/0 --replicas n1,n2 --wait"));
    tier::produce(&cluster, TOPIC, &input);
    let committed = write_transactions(&cluster);

    let local_start = tier::wait_tiered(&cluster, TOPIC)[0].local_start;
    tier::wait_tiered(&cluster, TRANSACTIONS);
    wait_small_disks(&cluster);
    for node in ["n1", "n2"] {
        input.assert_exact(node, &cluster.consume(TOPIC, Some(node)));
    }
    assert_http_gives(&cluster, &input);
    assert_seeks_are_exact(&cluster, &input, local_start as usize);
    assert_only_committed(&cluster, &committed);

    run(&cluster, &format!("partition move {TOPIC}/0 --replicas n3,n1 --wait"));
    run(&cluster, &format!("partition transfer {TOPIC}/0 --to n3 --wait"));
    let status = tier::status(&cluster, TOPIC)[0];
    assert!(
        status.log_start == 0 && status.local_start > 0,
        "the new replica has only the local part: {status:?}"
    );
    input.assert_exact("the new replica", &cluster.consume(TOPIC, Some("n3")));

    cluster.kill_and_start_all();
    input.assert_exact("after a crash of all nodes", &cluster.consume(TOPIC, None));
    assert_only_committed(&cluster, &committed);
    cluster.wait_healthy();
    cluster.finish();
}

/// Followers drop their segments later than the leader, and serve reads that the leader fails until
/// then.
pub fn wait_small_disks(cluster: &Cluster) {
    let bound = LOCAL_BYTES + 2 * (SEGMENT_BYTES + BATCH_BYTES);
    wait::until_ok(&format!("no replica has more than {bound} bytes"), wait::LONG, || {
        let sizes = Vec::from_iter(
            cluster.log_dirs().into_values().flatten().map(|dir| segment_bytes(&dir)),
        );
        sizes.iter().all(|bytes| *bytes <= bound).then_some(()).ok_or_else(|| format!("{sizes:?}"))
    });
}

fn assert_http_gives(cluster: &Cluster, input: &Input) {
    let request = format!("GET /v1/topics/{TOPIC}/records");
    let export = Http::to(&cluster.nodes[2]).ask(&request, "Accept: application/x-ndjson\r\n", "");
    let records =
        serde_json::Deserializer::from_slice(&export.body).into_iter::<serde_json::Value>();
    let values = Vec::from_iter(records.map(|record| record.expect("JSON")["value"].take()));
    assert!(
        values.iter().eq(input.events.iter().map(|event| &event.line)),
        "HTTP gives {} records",
        values.len()
    );
}

/// By time and from the end, to offsets in the store, at its edge and on the disk.
fn assert_seeks_are_exact(cluster: &Cluster, input: &Input, local_start: usize) {
    let end = input.len();
    let assert_reads = |from: String, first: usize| {
        let offsets =
            numbers(&cluster.dlog(["consume", TOPIC, "--from", &from, "--format", "%o\\n"]).ok());
        assert!(
            offsets.iter().copied().eq(first as u64..end as u64),
            "--from {from} begins at {:?}",
            offsets.first()
        );
    };
    for offset in [0, local_start / 2, local_start - 1, local_start, end - 1] {
        let time = input.events[offset].time_ms;
        assert_reads(
            format!("@{time}"),
            input.events.iter().position(|event| event.time_ms >= time).expect("its own"),
        );
        assert_reads(format!("-{}", end - offset), offset);
    }
}

/// Each transaction fills several segments, so markers are in later objects than their records,
/// and the last one is on the disk. Returns the offsets of the committed records.
pub fn write_transactions(cluster: &Cluster) -> Vec<u64> {
    tier::create_topic(cluster, TRANSACTIONS, 1, &[]);
    let (mut writer, mut committed) = (Writer::new(cluster, "writer"), Vec::new());
    for (number, commits) in (0..).zip([false, true, false]) {
        let first = number * (EACH + 1);
        let offsets = first..first + EACH;
        let mut open = writer.begin();
        for _ in offsets.clone() {
            let record = Record::new(TimestampMs::NONE, "x".repeat(BATCH_BYTES as usize - 200));
            open.try_send(TRANSACTIONS, 0, vec![record]).expect("it is acknowledged");
        }
        if commits {
            open.commit();
            committed.extend(offsets);
        } else {
            open.abort();
        }
    }
    committed
}

fn assert_only_committed(cluster: &Cluster, committed: &[u64]) {
    for node in cluster.nodes.iter().map(Node::name) {
        let line =
            format!("consume {TRANSACTIONS} --node {node} --read linearizable --format %o\\n");
        assert_eq!(numbers(&run(cluster, &line)), committed, "{line}");
    }
}
