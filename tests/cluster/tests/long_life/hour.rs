//! The soak's load beside a turnover of producers, transactions, groups, jobs and bulk records.
//! Two nodes restart in turns. The first never does, so its memory would show a leak.

use super::producers::come_and_go;
use super::{dlog, files_below};
use crate::slow::soak;
use dlog_cluster_tests::usage::Memory;
use dlog_cluster_tests::{Cluster, Random, Turn, wait};
use dlog_core::Codec;
use std::time::{Duration, Instant};

const ROUND: Duration = Duration::from_secs(5);
const ROUNDS_PER_RESTART: usize = 12;
const PRODUCERS_PER_ROUND: i64 = 20;

/// All periods end within the first third of an hour.
fn create_topics(cluster: &Cluster) {
    let periods = "--config offsets.retention.minutes=10 --config producer.id.expiration.ms=15m";
    dlog(cluster, &format!("cluster defaults {periods} --yes")).ok();
    for (topic, partitions) in [("orders", 1), ("jobs", 1), ("visitors", 1), ("bulk", 8)] {
        cluster.create_topic(topic, partitions, &["--config", "retention.ms=5m"]);
    }
    dlog(cluster, "kv create table").ok();
    dlog(cluster, "queue create work --topic jobs").ok();
}

/// Each group and the queue must get exactly what this round has written.
fn one_round(cluster: &Cluster, round: usize) {
    let run = |line: &str| dlog(cluster, line).ok().text().to_owned();
    let codec = Codec::ALL[round % Codec::ALL.len()];
    let orders = String::from_iter((0..1000).map(|number| format!("order {round}.{number}\n")));
    dlog(cluster, &format!("produce orders --transaction --compression {codec}"))
        .stdin(orders.clone())
        .ok();
    // A transaction's markers may follow its acknowledgement.
    let mut read = String::new();
    wait::until("the orders are committed", wait::LONG, || {
        read += &run("consume orders --group billing");
        (read.len() >= orders.len()).then_some(())
    });
    assert_eq!(read, orders);

    dlog(cluster, "produce bulk").stdin(format!("{}\n", "x".repeat(1000)).repeat(4000)).ok();
    assert_eq!(run("consume bulk --group archive --format %o\\n").lines().count(), 4000);

    dlog(cluster, "produce jobs").stdin("x\n").ok();
    let job = wait::until("the job comes", wait::LONG, || {
        dlog(cluster, "queue take work").run().json_lines().pop()
    });
    assert_eq!(job["offset"], round);
    run(&format!("queue accept work {}", job["receipt"].as_str().expect("a receipt")));
    run(&format!("consume jobs --group console-{round}"));

    run(&format!("kv put table round {round}"));
    assert_eq!(run("kv get table round").trim(), round.to_string());
    let first_id = round as i64 * PRODUCERS_PER_ROUND;
    come_and_go(cluster, "visitors", 1, first_id..first_id + PRODUCERS_PER_ROUND);
}

mod long {
    use super::*;

    #[test]
    fn mixed_load_loses_nothing_and_memory_stays_level() {
        let (mut turn, mut random) = (Turn::take("an-hour"), Random::new("an hour"));
        turn.keep_if_failed();
        let (mut cluster, load, loading) =
            soak::start(&turn, &["--shards", "4", "--memory", "1GiB"]);
        create_topics(&cluster);
        let (began, mut resident_mib) = (Instant::now(), Vec::new());
        for round in (0..).take_while(|_| began.elapsed() < soak::duration()) {
            let round_began = Instant::now();
            one_round(&cluster, round);
            resident_mib.push(Memory::of(cluster.nodes[0].process().pid()).resident >> 20);
            if round % ROUNDS_PER_RESTART == 0 {
                let restart =
                    soak::restart_one(&mut cluster, 1 + random.below(2), &mut random, load);
                cluster.wait_healthy();
                let (seconds, files) =
                    (began.elapsed().as_secs(), files_below(cluster.data_dir(0)).len());
                eprintln!(
                    "round {round}, {seconds} s: {} MiB, {files} files; {restart}",
                    resident_mib[round]
                );
            }
            std::thread::sleep(ROUND.saturating_sub(round_began.elapsed()));
        }
        soak::check_history(&turn, &cluster, load, loading);
        let thirds = resident_mib.chunks(resident_mib.len().div_ceil(3));
        let peaks = Vec::from_iter(thirds.filter_map(|third| third.iter().max()));
        eprintln!(
            "{} rounds; the first node's peak in each third, in MiB: {peaks:?}",
            resident_mib.len()
        );
        // The caches fill during the first third.
        assert!(10 * peaks[2] <= 11 * peaks[1]);
        cluster.finish();
    }
}
