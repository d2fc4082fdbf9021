//! Topics get more and fewer replicas while they are in use, and dlog's own logs follow the nodes.

use crate::tier;
use dlog_cluster_tests::cluster::partitions;
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::{Cluster, Input, Node, Producing, Turn, Verb, acks, wait};

const LINES: usize = 600;

fn alter(cluster: &Cluster, line: &str) -> Verb {
    cluster.dlog(["topic", "alter"]).args(line.split(' '))
}

/// The number of replicas of each partition.
fn sizes(cluster: &Cluster, topic: &str) -> Vec<usize> {
    partitions(&cluster.describe(topic))
        .iter()
        .map(|one| one["replicas"].as_array().map_or(0, Vec::len))
        .collect()
}

fn await_sizes(cluster: &Cluster, topic: &str, wanted: &[usize]) {
    wait::until(&format!("{topic} has {wanted:?} replicas"), wait::LONG, || {
        (sizes(cluster, topic) == wanted).then_some(())
    });
}

/// Starts two more nodes, and waits until all internal logs have followed.
fn grow(cluster: &mut Cluster, turn: &Turn) {
    for node in [cluster.add(turn.dir()), cluster.add(turn.dir())] {
        cluster.nodes[node].wait_ready();
    }
    cluster.wait_reason("topic_single_replica");
    cluster.wait_healthy();
}

#[test]
fn a_cluster_that_began_with_one_node_survives_its_loss() {
    let turn = Turn::take("replicas-grow");
    let mut cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 2, &[]);
    cluster.dlog(["produce", "t"]).stdin("first\n").ok();
    assert_eq!(cluster.dlog(["consume", "t", "--group", "g"]).ok().text(), "first\n");
    alter(&cluster, "t --replicas 3").run().expect_code(1).expect_says(&["start more nodes"]);
    grow(&mut cluster, &turn);
    assert_eq!(sizes(&cluster, "__coordinator"), [3; 32]);
    let warning = cluster.wait_reason("topic_single_replica");
    assert_eq!(warning["next"], "dlog topic alter t --replicas 3 --wait");
    assert_eq!(warning["warning"], true);

    let plan = alter(&cluster, "t --replicas 3 --dry-run").ok();
    assert_eq!((plan.text().lines().count(), sizes(&cluster, "t")), (3, vec![1, 1]), "{plan}");
    let value = |line: usize| format!("line {line}");
    let mut producing = Producing::lines(
        &cluster,
        "t",
        (1..=LINES).map(value).collect(),
        400,
        &["--timeout", "60s"],
    );
    producing.allow(LINES - 50);
    producing.wait_acked(50);
    alter(&cluster, "t --replicas 3 --partitions 3 --wait")
        .ok()
        .expect_says(&["3 replicas (it had 1)"]);
    assert_eq!(sizes(&cluster, "t"), [3, 3, 3]);
    assert_eq!(cluster.reasons("topic_single_replica").first(), None);

    cluster.nodes[0].kill();
    let produced = producing.finish(wait::LONG);
    produced.assert_all_acked(LINES);
    let unread = cluster.dlog(["consume", "t", "--group", "g", "--timeout", "60s"]).ok();
    assert_eq!(unread.text().lines().count(), LINES, "the group's position has survived");

    let mut http = Http::to(&cluster.nodes[1]);
    let changed =
        http.ask("PATCH /v1/topics/t", JSON, r#"{"replicas": 2, "retention.ms": "1d"}"#).json(200);
    assert_eq!(changed["replicas"], 2, "{changed}");
    assert_eq!(http.ask("PATCH /v1/topics/t", JSON, r#"{"replicas": "all"}"#).status, 400);
    alter(&cluster, "t --replicas 2 --wait").ok();
    assert!(
        !cluster.describe("t").to_string().contains("\"n1\""),
        "the replicas on the dead node have gone"
    );
    acks::assert_kept(&produced.acks, &cluster.consume("t", None), value);
    alter(&cluster, "t --replicas 3").run().expect_code(11).expect_says(&["start n1"]);
    let logged = String::from_iter(cluster.nodes.iter().map(Node::stderr));
    assert!(
        logged.contains("alter topic t to 2 replicas retention.ms="),
        "the audit's line is missing"
    );
    cluster.finish();
}

mod slow {
    use super::*;

    #[test]
    fn tiered_and_compacted_topics_keep_their_records_through_kills() {
        const TOPICS: [&str; 2] = ["tiered", "compacted"];
        let turn = Turn::take("replicas-kills");
        let (mut cluster, _store) = tier::start(&turn);
        tier::create_topic(&cluster, "tiered", 1, &["--replicas", "1"]);
        let compacts = [
            "--replicas",
            "1",
            "--config",
            "cleanup.policy=compact",
            "--config",
            "segment.bytes=65536",
        ];
        cluster.create_topic("compacted", 10, &compacts);
        let input = Input::sample().keyed();
        TOPICS.iter().for_each(|topic| tier::produce(&cluster, topic, &input));
        tier::wait_tiered(&cluster, "tiered");
        cluster.dlog(["topic", "compact", "compacted", "--wait"]).ok();
        let read = |cluster: &Cluster, node: Option<&str>| {
            let mut rows = TOPICS.map(|topic| cluster.consume(topic, node));
            rows.iter_mut().for_each(|rows| rows.sort_by_key(|row| (row.partition, row.offset)));
            rows
        };
        let before = read(&cluster, None);
        assert!(before[0].len() == input.len() && before[1].len() < input.len());

        // The change has just begun: 11 partitions are more than change at the same time.
        alter(&cluster, "tiered compacted --replicas 3").ok();
        cluster.kill_and_start_all();
        await_sizes(&cluster, "compacted", &[3; 10]);
        alter(&cluster, "tiered compacted --replicas 3 --wait").ok();
        cluster.wait_healthy();
        for node in ["n1", "n2", "n3"] {
            assert!(read(&cluster, Some(node)) == before, "{node} has other records");
        }

        // The tiered topic loses its first replica, so a copy is all that remains.
        let first = cluster.index_of(&cluster.leader_of("tiered", 0));
        cluster.nodes[first].kill();
        alter(&cluster, "tiered compacted --replicas 1 --wait").ok();
        assert_eq!(
            (sizes(&cluster, "tiered"), sizes(&cluster, "compacted")),
            (vec![1], vec![1; 10])
        );
        assert!(read(&cluster, None) == before, "records have changed");
        cluster.restart(first);
        wait::until("the other replicas are deleted", wait::LONG, || {
            (cluster.log_dirs().values().filter(|replicas| replicas.len() == 1).count() == 11)
                .then_some(())
        });
        cluster.finish();
    }
}
