//! What a record and a start cost doesn't depend on the node's past.

use super::dlog;
use super::producers::come_and_go;
use dlog_cluster_tests::{Cluster, Turn, usage, wait};
use std::thread::sleep;
use std::time::{Duration, Instant};

/// Long enough for a shard to count as idle.
const RECORD_EVERY: Duration = Duration::from_millis(2500);
const RECORD_BYTES_MAX: u64 = 64_000;

fn written(cluster: &mut Cluster) -> u64 {
    cluster.nodes.iter_mut().map(|node| usage::bytes_written(node.process().pid())).sum()
}

/// The bytes that a node writes for each of so many records in the topic `rare`.
pub fn bytes_per_record(cluster: &mut Cluster, records: u32) -> u64 {
    let mut before = 0;
    wait::until("the journals and the ballast are prepared", 3 * wait::LONG, || {
        sleep(3 * RECORD_EVERY);
        cluster.nodes.iter().for_each(|node| usage::drop_page_cache(&node.options().data_dir));
        (std::mem::replace(&mut before, written(cluster)) + 200_000 > before).then_some(())
    });
    let began = Instant::now();
    for number in 1..=records {
        dlog(cluster, "produce rare").stdin("x\n").ok();
        sleep((number * RECORD_EVERY).saturating_sub(began.elapsed()));
    }
    (written(cluster) - before) / u64::from(records) / cluster.nodes.len() as u64
}

fn beside_producers(turn: &Turn, producers: i64, records: u32) -> Cluster {
    let mut cluster = Cluster::start_with(turn, 1, &["--shards", "1"]);
    cluster.create_topic("rare", 1, &[]);
    cluster.create_topic("past", 100, &[]);
    come_and_go(&cluster, "past", 100, 0..producers);
    // The checkpoint that the load has made up for comes after this record at the latest.
    dlog(&cluster, "produce rare").stdin("x\n").ok();
    let bytes = bytes_per_record(&mut cluster, records);
    eprintln!("beside {producers} past producers on 100 partitions, a record costs {bytes} bytes");
    assert!(bytes < RECORD_BYTES_MAX);
    cluster
}

#[test]
fn a_rare_record_does_not_rewrite_the_producers_of_others() {
    let turn = Turn::take("past-producers");
    beside_producers(&turn, 500, 4).finish();
}

mod long {
    use super::*;
    use crate::long_life::files_below;
    use dlog_cluster_tests::Scrape;
    use dlog_cluster_tests::usage::Memory;

    /// Five minutes of them.
    const RECORDS: u32 = 120;

    /// Returns the node's process id.
    fn restart(cluster: &mut Cluster) -> u32 {
        assert_eq!(cluster.nodes[0].terminate(), 0);
        cluster.restart(0);
        cluster.nodes[0].process().pid()
    }

    #[test]
    fn beside_5000_past_producers() {
        let turn = Turn::take("5000-producers");
        let mut cluster = beside_producers(&turn, 5000, RECORDS);
        let with = Memory::of(restart(&mut cluster)).resident;
        dlog(&cluster, "topic delete past --yes").ok();
        cluster.create_topic("past", 100, &[]);
        let each = (with - Memory::of(restart(&mut cluster)).resident) / 500_000;
        eprintln!("after a start, a producer costs {each} bytes of memory for each partition");
        assert!(each < 100);
        cluster.finish();
    }

    #[test]
    fn beside_30000_segments() {
        let turn = Turn::take("30000-segments");
        let mut cluster = Cluster::start_with(&turn, 1, &["--shards", "1"]);
        cluster.create_topic("rare", 1, &[]);
        cluster.create_topic("past", 1, &["--config", "segment.bytes=64KiB"]);
        // No segment has room for two of these.
        let lines = format!("{}\n", "x".repeat(33_000)).repeat(1000);
        let [few, many] = [3_000, 30_000].map(|wanted| {
            let is_segment =
                |file: &&std::path::PathBuf| file.extension().is_some_and(|end| end == "segment");
            while files_below(cluster.data_dir(0)).iter().filter(is_segment).count() < wanted - 500
            {
                dlog(&cluster, "produce past --batch-bytes 40KiB").stdin(lines.clone()).ok();
            }
            usage::cpu_time(restart(&mut cluster))
        });
        // The file system stores a time of access for each new segment that the scrub reads.
        let has_scrubbed = || {
            (Scrape::of(&cluster.nodes[0]).value("dlog_scrub_bytes_total") > 29_500.0 * 33_000.0)
                .then_some(())
        };
        wait::until("the scrub has read all segments", 10 * wait::LONG, has_scrubbed);
        let bytes = bytes_per_record(&mut cluster, RECORDS);
        eprintln!(
            "a start takes {few:?} of CPU time with 3,000 segments, and {many:?} with 30,000"
        );
        eprintln!("beside 30,000 segments, a record costs {bytes} bytes");
        assert!(many <= 12 * few && bytes < RECORD_BYTES_MAX);
        cluster.finish();
    }
}
