//! A cluster across regions: far links, leaders near the clients, and a limit for catching up.

use crate::transactions::Writer;
use dlog_cluster_tests::relay::Relay;
use dlog_cluster_tests::{Cluster, NodeOptions, Random, Scrape, Turn, Verb, wait};
use std::time::{Duration, Instant};

#[test]
fn nodes_that_are_400_ms_apart_form_a_cluster_with_tls_and_replace_a_leader() {
    const ROUND_TRIP: Duration = Duration::from_millis(400);
    let turn = Turn::take("regions-far");
    let mut nodes = ["n1", "n2", "n3"].map(|name| NodeOptions::new(turn.dir(), name));
    let relays = nodes.each_ref().map(|node| Relay::start(node.peer, ROUND_TRIP));
    nodes.iter_mut().zip(&relays).for_each(|(node, relay)| node.relay = Some(relay.port()));
    let mut cluster = Cluster::form_closed(turn.dir(), nodes.into());
    cluster.create_topic("orders", 1, &["--timeout", "60s"]);
    cluster.produce("orders --timeout 60s", "first\n");
    let leader = cluster.index_of(&cluster.leader_of("orders", 0));
    cluster.nodes[leader].kill();
    cluster.produce("orders --timeout 60s", "second\n");
    cluster.nodes[leader].start();
    cluster.nodes[leader].wait_ready();
    cluster.wait_healthy();
    assert_eq!(cluster.ok("consume orders").text(), "first\nsecond\n");
    wait::until_ok("n1 has measured both links", wait::LONG, || {
        let both = Scrape::of(&cluster.nodes[0]).sum("dlog_peer_round_trip_seconds", "");
        if both >= 2.0 * ROUND_TRIP.as_secs_f64() {
            Ok(())
        } else {
            Err(format!("{both} s together"))
        }
    });
    cluster.finish();
}

/// Waits until a node leads so many logs, with the metadata group and the coordinators.
fn wait_leads(cluster: &Cluster, node: usize, count: u32) {
    wait::until_ok(&format!("n{} leads {count} logs", node + 1), wait::LONG, || {
        let leads = Scrape::of(&cluster.nodes[node]).sum("dlog_partition_leader", "");
        if leads == f64::from(count) { Ok(()) } else { Err(format!("it leads {leads}")) }
    });
}

#[test]
fn leaders_stay_in_the_preferred_rack_while_it_can_lead() {
    /// The metadata group, the coordinators, and the topic `old`.
    const LOGS: u32 = 1 + 32 + 6;
    let turn = Turn::take("regions-leaders");
    let mut cluster =
        Cluster::start_each(turn.dir(), &[&["--rack=far"], &["--rack=near"], &["--rack=near"]]);
    cluster.wait_healthy();
    cluster.create_topic("old", 6, &[]);
    Writer::new(&cluster, "first").commit("old", 0, &["first"]);
    let changed = cluster.ok("cluster defaults --config leader.racks=nera,near");
    assert_eq!(changed.text(), "leader.racks=nera,near  (no node is in rack nera)\n");
    wait_leads(&cluster, 0, 0);
    let transfer = cluster.dlog("partition transfer old/0 --to n1".split(' ')).run();
    assert!(
        transfer.code != Some(0) && transfer.stderr.contains("leader.racks=nera,near prefers n"),
        "{transfer}"
    );
    assert_eq!(cluster.ok("consume old --node n1").text(), "first\n");

    cluster.nodes[1].kill();
    wait_leads(&cluster, 2, LOGS);
    cluster.nodes[1].start();
    cluster.wait_healthy();

    cluster.create_topic("own", 3, &["--config", "leader.racks=far"]);
    wait_leads(&cluster, 0, 3);
    cluster.nodes[0].kill();
    cluster.produce("own --timeout 60s", "without its rack\n");
    cluster.nodes[0].start();
    cluster.nodes[0].wait_ready();
    wait_leads(&cluster, 0, 3);
    cluster.ok("topic alter own --config leader.racks=");
    wait_leads(&cluster, 0, 0);
    cluster.ok("topic alter old --config leader.racks=none");
    wait_leads(&cluster, 0, 2);
    cluster.finish();
}

#[test]
fn the_limit_for_catching_up_holds_back_no_acknowledgement_and_can_be_raised() {
    const BACKLOG_BYTES: f64 = 6e6;
    let turn = Turn::take("regions-throttle");
    let mut cluster =
        Cluster::start_each(turn.dir(), &[&["--rack=a"], &["--rack=b"], &["--rack=c"]]);
    cluster.wait_healthy();
    cluster.create_topic("orders", 1, &["--config", "leader.racks=a"]);
    wait::until("n1 leads", wait::LONG, || (cluster.leader_of("orders", 0) == "n1").then_some(()));
    // At this rate, the backlog takes an hour and a half.
    cluster.ok("cluster defaults --config replication.throttled.rate=1KiB");
    let mut random = Random::of_seed(1);
    let mut line =
        |_| String::from_iter((0..1000).map(|_| char::from(b'!' + random.below(90) as u8))) + "\n";
    let backlog = String::from_iter((0..6000).map(&mut line));
    let sent = |cluster: &Cluster, peer: &str| {
        Scrape::of(&cluster.nodes[0])
            .value(&format!("dlog_peer_sent_bytes_total{{peer=\"{peer}\"}}"))
    };

    cluster.nodes[2].kill();
    cluster.produce("orders --timeout 60s", backlog.as_str());
    cluster.nodes[2].start();
    cluster.nodes[2].wait_ready();
    cluster.nodes[1].kill();
    cluster.produce("orders --timeout 60s", "only n3 can acknowledge this\n");

    cluster.produce("orders --timeout 60s", backlog.as_str());
    let before = sent(&cluster, "n2");
    cluster.nodes[1].start();
    cluster.nodes[1].wait_ready();
    cluster.ok("topic create news --replicas 1");
    wait::until("n2 knows the new topic", wait::LONG, || {
        let listed =
            Verb::new(&cluster.nodes[1].options().client_address(), ["topic", "list"]).run();
        listed.text().contains("news").then_some(())
    });
    cluster.produce("orders --timeout 60s", "n3 acknowledges this\n");
    let held = sent(&cluster, "n2") - before;
    assert!(held < BACKLOG_BYTES / 2.0, "n2 has got {held} bytes");
    cluster.ok("cluster defaults --config replication.throttled.rate=10MiB");
    cluster.wait_healthy();
    assert!(sent(&cluster, "n2") - before > BACKLOG_BYTES / 2.0);
    assert!(
        Scrape::of(&cluster.nodes[1]).value("dlog_peer_received_bytes_total{peer=\"n1\"}")
            > BACKLOG_BYTES / 2.0
    );
    assert_eq!(cluster.consume("orders", Some("n2")).len(), 2 * 6000 + 2);
    cluster.finish();
}

#[test]
fn idle_partitions_add_next_to_no_traffic() {
    /// The heartbeats of 300 partitions have about 50,000 bytes a second.
    const RATE_MAX: f64 = 10_000.0;
    let turn = Turn::take("regions-idle");
    let cluster = Cluster::start(&turn, 3);
    cluster.create_topic("idle", 300, &["--timeout", "60s"]);
    cluster.wait_healthy();
    let total = |name| cluster.nodes.iter().map(|node| Scrape::of(node).sum(name, "")).sum::<f64>();
    wait::until_ok("the nodes keep their leaders with few bytes", wait::LONG, || {
        let (since, sent) = (Instant::now(), total("dlog_peer_sent_bytes_total"));
        let elections = total("dlog_elections_started_total");
        // It is longer than any election timeout.
        std::thread::sleep(Duration::from_secs(2));
        let rate = (total("dlog_peer_sent_bytes_total") - sent) / since.elapsed().as_secs_f64();
        let elections = total("dlog_elections_started_total") - elections;
        if rate < RATE_MAX && elections == 0.0 {
            Ok(())
        } else {
            Err(format!("{rate} B/s, {elections} elections"))
        }
    });
    cluster.finish();
}

/// With large batches each read has one entry, so a voter meets the learner at the same index.
#[test]
fn the_limit_holds_back_no_voter_that_shares_a_read_with_a_new_replica() {
    let turn = Turn::take("regions-throttle-shared");
    let mut cluster = Cluster::start(&turn, 4);
    cluster.create_topic("t", 1, &["--replicas", "3"]);
    cluster.ok("partition move t/0 --replicas n2,n3,n4 --wait");
    cluster.ok("partition transfer t/0 --to n2 --wait");
    cluster.ok("cluster defaults --config replication.throttled.rate=100KiB");
    cluster.nodes[2].kill();
    let large = format!("{}\n", "x".repeat(200_000));
    cluster.produce("t --compression none --batch-bytes 256KiB --timeout 60s", large.repeat(40));
    cluster.ok("partition move t/0 --replicas n2,n1,n4");
    wait::until("the new replica has some records", wait::LONG, || {
        let received = r#"dlog_peer_received_bytes_total{peer="n2"}"#;
        (Scrape::of(&cluster.nodes[0]).value(received) > 600_000.0).then_some(())
    });
    cluster.ok("cluster defaults --config replication.throttled.rate=1KiB");
    cluster.restart(2);
    cluster.nodes[3].kill();
    cluster.produce("t --timeout 60s", "only n3 can acknowledge this\n");
    cluster.finish();
}
