//! Ids in numbers: millions while nodes are killed, and the rate of one node.

use super::{assert_rising, at, lines, parts};
use dlog_cluster_tests::{Cluster, Random, Turn, Verb, short_or_full, wait};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};

const NODES: usize = 3;
/// Ids in one call while nodes are killed.
const COUNT: usize = 5_000;

/// Ends the callers when it is dropped, also by a panic.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

#[test]
fn none_comes_twice_while_nodes_are_killed() {
    let (each, rounds) = short_or_full((50_000, 3), (1_000_000, 20));
    let turn = Turn::alone("ids-kills");
    let mut cluster = Cluster::start(&turn, NODES);
    let addresses =
        Vec::from_iter(cluster.nodes.iter().map(|node| node.options().client_address()));
    let (given, stop) = (<[AtomicUsize; NODES]>::default(), AtomicBool::new(false));
    // Each caller has one address. If that node dies in a call, another one may answer.
    let call = |address: &str| {
        let mut ids = Vec::new();
        while !stop.load(Ordering::Relaxed) {
            let new = lines(
                &Verb::new(address, ["id", "--timeout", "60s", "-n", &COUNT.to_string()]).ok(),
            );
            assert_eq!(new.len(), COUNT);
            given[parts(new[0]).node as usize - 1].fetch_add(COUNT, Ordering::Relaxed);
            ids.extend(new);
        }
        ids
    };
    let (mut random, mut kills) = (Random::new("ids"), 0);
    let of_callers: Vec<Vec<i64>> = thread::scope(|scope| {
        let stop = Stop(&stop);
        let callers = Vec::from_iter(addresses.iter().map(|address| scope.spawn(|| call(address))));
        for round in 0..rounds {
            // One, two or all three at once.
            let first = random.below(NODES);
            let victims = Vec::from_iter((0..=round % NODES).map(|step| (first + step) % NODES));
            victims.iter().for_each(|node| cluster.nodes[*node].kill());
            victims.iter().for_each(|node| cluster.nodes[*node].start());
            kills += victims.len();
            let goals =
                given.each_ref().map(|count| count.load(Ordering::Relaxed) + each / rounds + 1);
            wait::until("every node gives more ids", wait::LONG, || {
                given
                    .iter()
                    .zip(goals)
                    .all(|(count, goal)| count.load(Ordering::Relaxed) >= goal)
                    .then_some(())
            });
        }
        drop(stop);
        callers.into_iter().map(|caller| caller.join().expect("no call failed")).collect()
    });
    let mut counts = [0; NODES];
    for (node, count) in (1..).zip(&mut counts) {
        let of_node = |ids: &Vec<i64>| {
            Vec::from_iter(ids.iter().copied().filter(|id| parts(*id).node == node))
        };
        let seen = Vec::from_iter(of_callers.iter().map(of_node));
        seen.iter().for_each(|ids| assert_rising(ids));
        let mut all = seen.concat();
        all.sort();
        assert_rising(&all);
        *count = all.len();
    }
    assert!(counts.iter().all(|count| *count >= each), "{counts:?}");
    assert_eq!(counts.iter().sum::<usize>(), of_callers.iter().map(Vec::len).sum::<usize>());
    println!(
        "ids: {counts:?} from the three nodes, through {kills} kills; none twice, no call failed"
    );
    cluster.finish();
}

/// Whole commands, with their start, connection and printing. The rate needs an optimised binary.
#[test]
fn rate_of_one_node() {
    let duration = Duration::from_secs(short_or_full(1, 10));
    let turn = Turn::alone("ids-rate");
    let cluster = Cluster::start(&turn, 1);
    let node = &cluster.nodes[0];
    let start = Instant::now();
    let call = || {
        let mut calls = 0;
        while start.elapsed() < duration {
            // Parsing the lines here would take longer than making them. An id has 18 or 19 digits.
            assert!((1_900_000..=2_000_000).contains(&at(node, "id -n 100000").ok().stdout.len()));
            calls += 1;
        }
        calls
    };
    let calls: u32 = thread::scope(|scope| {
        [scope.spawn(call), scope.spawn(call)]
            .into_iter()
            .map(|caller| caller.join().expect("no call failed"))
            .sum()
    });
    let rate = f64::from(calls) * 100_000.0 / start.elapsed().as_secs_f64();
    let lead = parts(lines(&at(node, "id").ok())[0]).time.0 - super::now_ms();
    println!(
        "ids: {rate:.0} a second from one node, to two callers; then {lead} ms ahead of the clock"
    );
    assert!(lead <= 1_100, "demand moves ids one second ahead at most");
    cluster.finish();
}
