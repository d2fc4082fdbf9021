//! Retention: old records go on every replica alike, by size and by age; a replica that was away
//! too long comes back without them, and nobody's acks or order suffer.

use crate::wire;
use dlog_cluster_tests::cluster::partitions;
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Input, Node, Producing, Row, Turn, wait};
use dlog_core::{BatchBuilder, Codec, Record, TimestampMs};
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::offset_for_leader_epoch_request::{
    OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use kafka_protocol::messages::{ListOffsetsRequest, OffsetForLeaderEpochRequest};
use serde_json::Value;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

const TOPIC: &str = "kept-for-a-while";
const SEGMENT_BYTES: u64 = 128 << 10;
const RETENTION_BYTES: u64 = 512 << 10;
/// Over the wanted bytes: a segment that is kept so that these are whole, the active one, and a
/// batch that made one larger.
const OVER_BYTES: u64 = 3 * SEGMENT_BYTES;

/// The folders of the topic's replicas by node: the log with records in it.
fn replica_dirs(cluster: &Cluster) -> Vec<PathBuf> {
    wait::until("each node has the log", wait::LONG, || {
        let logs = cluster.log_dirs().into_values();
        let has_records =
            |dir: &PathBuf| look(cluster, dir).is_some_and(|log| number(&log, "log_end") > 0);
        let mut found: Vec<Vec<PathBuf>> =
            logs.filter(|dirs| dirs.iter().any(has_records)).collect();
        found.pop().filter(|dirs| dirs.len() == cluster.nodes.len() && found.is_empty())
    })
}

/// `inspect log` of a replica, unless its node writes too fast to be looked at just now.
fn look(cluster: &Cluster, dir: &Path) -> Option<Value> {
    let ran = cluster.inspect_log(dir);
    (ran.code == Some(0)).then(|| ran.json())
}

fn number(log: &Value, field: &str) -> u64 {
    log[field].as_u64().unwrap_or_else(|| panic!("{field} is missing in {log}"))
}

pub fn segment_bytes(dir: &Path) -> u64 {
    let files = std::fs::read_dir(dir).expect("a replica's folder").flatten();
    let segments = files.filter(|file| file.path().extension().is_some_and(|end| end == "segment"));
    // A file that goes between the two calls takes no space.
    segments.filter_map(|file| file.metadata().ok()).map(|file| file.len()).sum()
}

/// Waits until all replicas have the same log start and the same frames above it, and gives one
/// picture of them.
fn wait_alike(cluster: &Cluster, dirs: &[PathBuf], what: impl Fn(&Value) -> bool) -> Value {
    wait::until("all replicas keep the same", wait::LONG, || {
        let logs: Vec<Value> = dirs.iter().map(|dir| look(cluster, dir)).collect::<Option<_>>()?;
        let same = ["log_start", "log_end", "last_index", "digest"];
        let alike =
            logs.windows(2).all(|two| same.iter().all(|field| two[0][*field] == two[1][*field]));
        (alike && logs.iter().all(|log| number(log, "damaged") == 0 && what(log)))
            .then(|| logs[0].clone())
    })
}

/// The rows are the input's lines from `from` or later on (retention may still be at work), each at
/// its own offset: one producer wrote one partition in order. Returns where they begin.
pub fn assert_rest(what: &str, rows: &[Row], input: &Input, from: u64) -> u64 {
    let offsets: Vec<u64> = rows.iter().map(|row| row.offset).collect();
    let start = offsets.first().copied().expect("retention leaves what is wanted");
    assert!(start >= from, "{what}: {start} is below the log start, {from}");
    assert_eq!(
        offsets,
        (start..input.len() as u64).collect::<Vec<_>>(),
        "{what}: every offset from {start} on, once"
    );
    for row in rows {
        let line = &input.events[usize::try_from(row.offset).expect("small")].line;
        assert_eq!(&row.value, line, "{what}: offset {}", row.offset);
    }
    start
}

fn kill_and_start_all(cluster: &mut Cluster) {
    cluster.kill_and_start_all();
    cluster.wait_in_sync(TOPIC);
}

#[test]
fn by_size_with_a_replica_away_past_the_start() {
    let turn = Turn::take("retention-size");
    let input = Input::sample();
    let mut cluster = Cluster::start(&turn, 3);
    let (segment, retention) =
        (format!("segment.bytes={SEGMENT_BYTES}"), format!("retention.bytes={RETENTION_BYTES}"));
    cluster.create_topic(
        TOPIC,
        1,
        &["--replicas", "3", "--config", &segment, "--config", &retention],
    );

    // One producer with one producer id, from the first record to the last.
    let mut producing = Producing::flights(&cluster, TOPIC, &input, input.len() / 30, &[]);
    producing.wait_acked(100);
    let dirs = replica_dirs(&cluster);
    let leader = cluster.leader_of(TOPIC, 0);
    let away = (0..3).find(|node| cluster.nodes[*node].name() != leader).expect("two of three");
    let place = |node: usize| {
        dirs.iter().find(|dir| dir.starts_with(cluster.data_dir(node))).expect("one each").clone()
    };
    let its_dir = place(away);
    wait::until("the log starts later on the replica that goes away", wait::LONG, || {
        look(&cluster, &its_dir).filter(|log| number(log, "log_start") > 0)
    });
    cluster.nodes[away].kill();
    let had =
        look(&cluster, &its_dir).map(|log| number(&log, "last_index")).expect("nobody writes it");
    let others: Vec<PathBuf> = dirs.iter().filter(|dir| **dir != its_dir).cloned().collect();
    for dir in &others {
        wait::until("what it lacks is gone elsewhere", wait::LONG, || {
            look(&cluster, dir).filter(|log| number(log, "first_index") > had + 1)
        });
    }
    cluster.restart(away);
    let produced = producing.finish(Duration::from_secs(300));
    produced.assert_all_acked(input.len());
    cluster.wait_in_sync(TOPIC);

    let log = wait_alike(&cluster, &dirs, |log| number(log, "log_end") == input.len() as u64);
    let bound = RETENTION_BYTES + OVER_BYTES;
    for dir in &dirs {
        wait::until("its files go", wait::LONG, || (segment_bytes(dir) <= bound).then_some(()));
        assert!(
            segment_bytes(dir) >= RETENTION_BYTES / 2,
            "not more than was wanted: {}",
            dir.display()
        );
    }
    let mut start = number(&log, "log_start");
    assert!(start > had, "{log}");
    for node in ["n1", "n2", "n3"] {
        start = assert_rest(node, &cluster.consume(TOPIC, Some(node)), &input, start);
    }
    let below = cluster.dlog(["consume", TOPIC, "--partition", "0", "--from", "0"]).run();
    let told = below.to_string();
    assert!(
        below.code != Some(0) && told.contains("out_of_range") && told.contains("there are"),
        "{below}"
    );

    // After the power went everywhere it still starts there, or later.
    kill_and_start_all(&mut cluster);
    wait_alike(&cluster, &dirs, |log| number(log, "log_start") >= start);
    assert_rest("after a crash of all", &cluster.consume(TOPIC, None), &input, start);
    cluster.finish();
}

/// Waits until every node has dropped something by age: whatever else could go there has gone.
fn wait_passes(cluster: &Cluster) {
    const GOES: &str = "goes-at-once";
    cluster.create_topic(GOES, 3, &["--replicas", "3", "--config", "retention.ms=1ms"]);
    wait::until("each node leads a partition", wait::LONG, || {
        (cluster.leaders(GOES).len() == 3).then_some(())
    });
    for partition in ["0", "1", "2"] {
        cluster.dlog(["produce", GOES, "-p", partition]).stdin("old in a moment\n").ok();
    }
    wait::until("it goes on every node", wait::LONG, || {
        partitions(&cluster.describe(GOES))
            .iter()
            .all(|partition| partition["log_start"] == 1)
            .then_some(())
    });
}

fn offsets(cluster: &Cluster) -> Vec<u64> {
    cluster.consume(TOPIC, None).iter().map(|row| row.offset).collect()
}

/// Gives every segment of the stopped cluster the time of two hours ago.
fn make_old(cluster: &Cluster) {
    let then = SystemTime::now() - Duration::from_secs(7200);
    for dir in cluster.log_dirs().into_values().flatten() {
        let files = std::fs::read_dir(dir).expect("a replica's folder").flatten();
        for file in files.filter(|file| file.path().extension().is_some_and(|end| end == "segment"))
        {
            File::open(file.path()).and_then(|file| file.set_modified(then)).expect("our own file");
        }
    }
}

/// Whatever the records' own times are; also on a node that has just made its copy, and though
/// nothing more comes.
#[test]
fn by_age_since_they_came() {
    let turn = Turn::take("retention-age");
    let input = Input::sample().first(2000);
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic(TOPIC, 1, &["--replicas", "1", "--config", "retention.ms=1h"]);
    // Their times are those of the flights, years ago.
    Producing::flights(&cluster, TOPIC, &input, 100_000, &[])
        .finish(Duration::from_secs(60))
        .assert_all_acked(input.len());
    // Microseconds taken for milliseconds: the year 58,000.
    let mut builder = BatchBuilder::new(Codec::None);
    builder
        .push(&Record::new(TimestampMs(1_767_225_600_000_000), "far ahead"))
        .expect("a small record");
    let leader = cluster.leader_of(TOPIC, 0);
    let address = cluster.nodes[cluster.index_of(&leader)].options().client_address();
    let far_ahead = wire::once(TOPIC, 0, builder.build().expect("a small batch"));
    wire::run(async { wire::log(&address).await.produce_once(far_ahead).await.expect("taken") });
    let compacted = ["--config", "retention.ms=1ms", "--config", "cleanup.policy=compact"];
    cluster.create_topic("compacted", 1, &compacted);
    cluster.dlog(["produce", "compacted"]).stdin("the newest of its key\n").ok();
    wait_passes(&cluster);
    assert_eq!(
        partitions(&cluster.describe("compacted"))[0]["log_start"],
        0,
        "retention has no say there"
    );
    assert_eq!(offsets(&cluster), (0..2001).collect::<Vec<u64>>(), "they have just come");

    // Two hours later another node gets them.
    cluster.dlog(["topic", "alter", TOPIC, "--config", "retention.ms="]).ok();
    for node in &mut cluster.nodes {
        assert_eq!(node.terminate(), 0);
    }
    make_old(&cluster);
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.nodes.iter_mut().for_each(Node::wait_ready);
    let other =
        cluster.nodes.iter().map(Node::name).find(|name| *name != leader).expect("two of three");
    cluster.dlog(["partition", "move", &format!("{TOPIC}/0"), "--replicas", other, "--wait"]).ok();
    assert_eq!(offsets(&cluster).len(), 2001);
    cluster.dlog(["topic", "alter", "--yes", TOPIC, "--config", "retention.ms=1h"]).ok();
    wait::until("they go", wait::LONG, || {
        let partition = partitions(&cluster.describe(TOPIC)).remove(0);
        (partition["leader"] == other && partition["log_start"] == 2001).then_some(())
    });

    let young = Input::sample().first(100);
    cluster.dlog(["produce", TOPIC, "-"]).stdin(young.bytes()).ok();
    assert_eq!(offsets(&cluster), (2001..2101).collect::<Vec<u64>>(), "no offset is given again");
    cluster.finish();
}

/// The offset and leader epoch that ListOffsets gives for the start (-2) or the end (-1).
fn listed(node: &Node, which: i64) -> (i64, i32) {
    let partition = ListOffsetsPartition::default().with_timestamp(which);
    let topic =
        ListOffsetsTopic::default().with_name(text(TOPIC).into()).with_partitions(vec![partition]);
    let request =
        ListOffsetsRequest::default().with_replica_id((-1).into()).with_topics(vec![topic]);
    wait::until("the node leads", wait::LONG, || {
        let found = Kafka::to(node).ask(7, &request).topics.remove(0).partitions.remove(0);
        (found.error_code == 0).then_some((found.offset, found.leader_epoch))
    })
}

/// The answer of OffsetForLeaderEpoch: an epoch and its end.
fn epoch_end(node: &Node, epoch: i32) -> (i32, i64) {
    let partition =
        OffsetForLeaderPartition::default().with_current_leader_epoch(-1).with_leader_epoch(epoch);
    let topic = OffsetForLeaderTopic::default()
        .with_topic(text(TOPIC).into())
        .with_partitions(vec![partition]);
    let request = OffsetForLeaderEpochRequest::default()
        .with_replica_id((-1).into())
        .with_topics(vec![topic]);
    wait::until("the node leads", wait::LONG, || {
        let found = Kafka::to(node).ask(4, &request).topics.remove(0).partitions.remove(0);
        (found.error_code == 0).then_some((found.leader_epoch, found.end_offset))
    })
}

/// Java's consumer validates its committed offset with its epoch, and resets it if the answer is -1
/// or below that offset.
#[test]
fn a_committed_offset_stays_valid_when_the_records_of_its_epoch_are_gone() {
    let turn = Turn::take("epoch-end");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic(TOPIC, 1, &[]);
    cluster.dlog(["produce", TOPIC]).stdin("old\n".repeat(10)).ok();
    let (committed, epoch) = listed(&cluster.nodes[0], -1);
    assert_eq!(committed, 10);
    let dir = replica_dirs(&cluster).remove(0);
    cluster.dlog(["topic", "trim", TOPIC, "--to", "latest", "--yes"]).ok();
    wait::until("the records' segment is removed", wait::LONG, || {
        (segment_bytes(&dir) < 300).then_some(())
    });
    assert_eq!(epoch_end(&cluster.nodes[0], epoch), (epoch, 10), "without a record");
    assert_eq!(listed(&cluster.nodes[0], -2), (10, epoch));

    kill_and_start_all(&mut cluster);
    assert_eq!(epoch_end(&cluster.nodes[0], epoch), (epoch, 10), "under a new leader");
    cluster.dlog(["produce", TOPIC]).stdin("new\n".repeat(5)).ok();
    let (_, newer) = listed(&cluster.nodes[0], -1);
    assert!(newer > epoch);
    assert_eq!(epoch_end(&cluster.nodes[0], epoch), (epoch, 10), "before new records");
    assert_eq!(epoch_end(&cluster.nodes[0], newer), (newer, 15));
    cluster.finish();
}

#[test]
fn a_limit_below_the_size_of_a_segment_bounds_a_partition() {
    const MIB: u64 = 1 << 20;
    let turn = Turn::take("retention-bound");
    let cluster = Cluster::start(&turn, 3);
    let input = format!("{}\n", "x".repeat(1023)).repeat(12 << 10);
    let await_bound = |topic: &str, limit: u64| {
        wait::until_ok("the partition is within its bound", wait::LONG, || {
            let partition = cluster.describe(topic)["partitions"][0].clone();
            let bytes = partition["bytes"].as_u64().expect("a size");
            assert!(bytes >= limit, "{partition}");
            if bytes <= 2 * limit + 2 * MIB { Ok(()) } else { Err(partition.to_string()) }
        });
    };
    cluster.create_topic("bounded", 1, &["--config", "retention.bytes=1MiB"]);
    cluster.create_topic("lowered", 1, &[]);
    for topic in ["bounded", "lowered"] {
        cluster.produce(&format!("{topic} --compression none"), input.clone());
    }
    await_bound("bounded", MIB);
    cluster.dlog("topic alter lowered --config retention.bytes=1MiB --yes".split(' ')).ok();
    await_bound("lowered", MIB);
    cluster.wait_in_sync("lowered");
    let kept = cluster.consume("lowered", None).len();
    assert!(kept >= 1000, "{kept}");
    cluster.finish();
}
