//! Leaderships under faults that need hosts of their own.

use super::cut_links::{cut, start};
use crate::leaders::wait_for;
use dlog_cluster_tests::cluster::{Moved, partitions};
use dlog_cluster_tests::{Cluster, Hosts, Turn, hosts, wait};
use std::collections::BTreeSet;

const COORDINATORS: &str = "__coordinator";

fn ok(cluster: &Cluster, line: &str) -> dlog_cluster_tests::Ran {
    cluster.dlog(line.split(' ')).args(["--timeout", "60s"]).ok()
}

#[test]
fn in_a_chain_of_five_the_coordinators_reach_all_leaders() {
    if !hosts::enter("slow::leaders::in_a_chain_of_five_the_coordinators_reach_all_leaders") {
        return;
    }
    let turn = Turn::take("leaders-chain");
    let (hosts, cluster) = start(&turn, 5);
    // Each partition keeps a majority in the chain.
    for (partition, nodes) in
        ["n1,n2,n3", "n2,n1,n5", "n3,n2,n4", "n5,n4,n1", "n4,n5,n3"].iter().enumerate()
    {
        ok(&cluster, &format!("partition move orders/{partition} --replicas {nodes} --wait"));
    }
    ok(&cluster, "queue create q --topic orders");
    wait::until("the coordinators have five replicas", wait::LONG, || {
        let all = partitions(&cluster.try_describe(COORDINATORS).ok()?);
        all.iter().all(|it| it["in_sync"][4].is_string() && it["moving"].is_null()).then_some(())
    });
    for (one, other) in [(0, 2), (0, 3), (0, 4), (1, 3), (1, 4), (2, 4)] {
        cut(&hosts, one, other);
    }
    wait::until_ok("the node in the middle coordinates", wait::LONG, || {
        let described = cluster.try_describe(COORDINATORS)?;
        let all = described["partitions"].as_array().expect("a list");
        if all.iter().all(|it| it["leader"] == "n3") { Ok(()) } else { Err(described.to_string()) }
    });
    for partition in 0..5 {
        cluster.produce(&format!("orders --partition {partition} --timeout 60s"), "job\n");
    }
    let mut served = BTreeSet::new();
    wait::until("each partition gives its job", wait::LONG, || {
        let jobs = cluster.dlog("queue take q -n 5 --max-wait 2s".split(' ')).run().json_lines();
        served.extend(jobs.iter().filter_map(|job| job["partition"].as_u64()));
        (served.len() == 5).then_some(())
    });
    hosts.heal();
    cluster.finish();
}

#[test]
fn a_node_with_a_new_address_gets_none_back_at_first() {
    if !hosts::enter("slow::leaders::a_node_with_a_new_address_gets_none_back_at_first") {
        return;
    }
    let turn = Turn::take("leaders-address");
    let hosts = Hosts::new(turn.dir(), 4);
    let mut cluster =
        Cluster::form((0..3).map(|host| hosts.node_options(turn.dir(), host)).collect());
    cluster.create_topic("t", 1, &[]);
    ok(&cluster, "partition transfer t/0 --to n1 --wait");
    assert_eq!(cluster.nodes[0].terminate(), 0);
    let elsewhere = hosts.node_options(turn.dir(), 3);
    let options = cluster.nodes[0].options_mut();
    options.host = elsewhere.host;
    options.prefix = elsewhere.prefix;
    cluster.restart_moved(&[0], Moved::AllPorts);
    wait_for(&cluster, "t", "n1", "new_address");
    wait_for(&cluster, "t", "n1", "leads");
    cluster.finish();
}
