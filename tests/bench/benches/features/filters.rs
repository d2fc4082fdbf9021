//! What a filtered reader costs others: the latency of acks beside it, and beside a plain one.

use dlog_cluster_tests::acks::median;
use dlog_cluster_tests::{Cluster, Input, Turn, short_or_full, verb};
use std::process::Stdio;

/// The conditions for flights that left JFK more than an hour late.
const LATE: [&str; 4] = ["--where", "/origin=JFK", "--where", "/dep_delay>60"];

/// The p99 of a producer's acks in milliseconds, while `dlog consume` reads the flights again and
/// again.
fn p99_beside(cluster: &Cluster, flags: &[&str]) -> f64 {
    let duration = short_or_full("500ms", "4s");
    let line = format!(
        "bench produce --topic acks --rate 1000 --warm-up 300ms --duration {duration} -o json"
    );
    let bench = cluster.dlog(line.split(' '));
    let bench = std::thread::spawn(|| bench.ok().json());
    while !bench.is_finished() {
        let mut reader = verb::command(&cluster.servers());
        assert!(
            reader
                .args(["consume", "flights"])
                .args(flags)
                .stdout(Stdio::null())
                .status()
                .expect("runs")
                .success()
        );
    }
    bench.join().expect("no error")["p99_ms"].as_f64().expect("a time")
}

pub fn measure() {
    let turn = Turn::alone("filters-acks");
    let cluster = Cluster::start(&turn, 3);
    cluster.create_topic("flights", 1, &[]);
    cluster.command("produce flights --compression none").stdin(Input::chosen().bytes()).ok();
    cluster.create_topic("acks", 3, &[]);
    let rounds =
        (0..short_or_full(1, 5)).map(|_| (p99_beside(&cluster, &[]), p99_beside(&cluster, &LATE)));
    let (plain, filtered): (Vec<f64>, Vec<f64>) = rounds.unzip();
    println!(
        "p99 of acks in ms, by round: {plain:.1?} beside an unfiltered reader, {filtered:.1?} \
         beside a filtered one"
    );
    let ratio = median(filtered) / median(plain);
    println!("the median is {ratio:.2} times as long beside the filtered reader");
    cluster.finish();
}
