//! Many partitions at rest leave a node nearly idle: a bounded share of a core, bounded memory, and
//! health still answers.

use dlog_cluster_tests::scrape::Scrape;
use dlog_cluster_tests::usage::{Memory, cpu_time};
use dlog_cluster_tests::{Cluster, Turn, short_or_full, wait};
use std::time::{Duration, Instant};

const TOPIC: &str = "at-rest";
/// Of one core, for each node, with assertions on: far above what ticks and heartbeats cost, far
/// below a loop that never rests.
const CPU_MAX: f64 = 0.6;
const RESIDENT_MAX: u64 = 500 << 20;
/// For `cluster health`, in the long form: it asks every node for every partition.
const HEALTH_MAX: Duration = Duration::from_secs(1);

#[test]
fn partitions_cost_little() {
    let turn = Turn::alone("idle");
    let mut cluster = Cluster::start(&turn, 3);
    let partitions = short_or_full(200, 2_000);
    cluster.create_topic(TOPIC, partitions, &["--replicas", "3"]);
    cluster.wait_healthy();
    // What follows a start or a topic's making is upkeep of its own, the comparison of all replicas
    // above all: it has an end.
    let over = short_or_full(Duration::from_secs(5), Duration::from_secs(30));
    let pids: Vec<u32> = cluster.nodes.iter_mut().map(|node| node.process().pid()).collect();
    let compared = |cluster: &Cluster| -> f64 {
        cluster
            .nodes
            .iter()
            .map(|node| Scrape::of(node).sum("dlog_compared_ranges_total", ""))
            .sum()
    };
    let shares =
        wait::until_ok(&format!("{partitions} partitions are at rest"), 3 * wait::LONG, || {
            let compared_before = compared(&cluster);
            let (began, before) =
                (Instant::now(), pids.iter().map(|pid| cpu_time(*pid)).collect::<Vec<_>>());
            std::thread::sleep(over);
            let share = |(pid, before): (&u32, &Duration)| {
                (cpu_time(*pid) - *before).div_duration_f64(began.elapsed())
            };
            let shares: Vec<f64> = pids.iter().zip(&before).map(share).collect();
            if compared(&cluster) > compared_before {
                return Err("replicas are being compared".to_string());
            }
            if shares.iter().all(|share| *share <= CPU_MAX) {
                Ok(shares)
            } else {
                Err(format!("{shares:.3?} of a core"))
            }
        });
    let resident: Vec<u64> = pids.iter().map(|pid| Memory::of(*pid).resident).collect();
    let health = cluster.dlog(["cluster", "health"]).ok().took;
    eprintln!(
        "idle: {partitions} partitions: {shares:.3?} of a core, {resident:?} bytes resident, \
         health in {health:?}"
    );
    assert!(resident.iter().all(|bytes| *bytes <= RESIDENT_MAX), "{resident:?} bytes resident");
    assert!(health <= short_or_full(wait::LONG, HEALTH_MAX), "health took {health:?}");
    cluster.finish();
}
