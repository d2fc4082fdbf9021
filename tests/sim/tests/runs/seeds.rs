//! Seeds that must pass: short by default, in their full number with `DLOG_TEST_FULL=1`.

use dlog_sim::many::{Seeds, cores};
use dlog_sim::report::Counts;
use dlog_sim::{Broken, Report, Shape};

fn full() -> bool {
    std::env::var_os("DLOG_TEST_FULL").is_some_and(|value| !value.is_empty() && value != "0")
}

/// Runs seeds and gives back what happened in all of them.
fn run_all(shape: Shape, short: u64, long: u64) -> Vec<Report> {
    let count = if full() { long } else { short };
    let seeds = Seeds { first: 1, count, shape: Some(shape), broken: Broken::No, threads: cores() };
    let mut reports = Vec::new();
    seeds.run(|report| {
        if report.failure.is_some() {
            let again = format!("make sim SEED={} SHAPE={}", report.seed, shape.name());
            eprintln!("{}\n{report}\nreproduce: {again}", seeds.options(report.seed));
        }
        reports.push(report);
        true
    });
    let failed: Vec<u64> = reports
        .iter()
        .filter(|report| report.failure.is_some())
        .map(|report| report.seed)
        .collect();
    assert!(failed.is_empty(), "{} of {count} seeds failed: {failed:?}", failed.len());
    assert_eq!(reports.len() as u64, count);
    reports
}

fn sum(reports: &[Report], of: impl Fn(&Counts) -> u64) -> u64 {
    reports.iter().map(|report| of(&report.counts)).sum()
}

/// A run in which nothing happens proves nothing.
fn assert_happened(shape: &str, reports: &[Report], happened: &[(&str, u64)]) {
    println!("{} {shape} seeds: {happened:?}", reports.len());
    for (what, count) in happened {
        assert!(*count >= 10, "only {count} {what} in {} seeds", reports.len());
    }
}

#[test]
fn anything_may_break_and_nothing_acked_is_lost() {
    let reports = run_all(Shape::Mixed, 150, 10_000);
    let happened: [(&str, u64); 36] = [
        ("acks", sum(&reports, |c| c.acked)),
        ("retries that were found", sum(&reports, |c| c.duplicates)),
        ("deaths", sum(&reports, |c| c.deaths)),
        ("power losses", sum(&reports, |c| c.power_losses)),
        ("full disks", sum(&reports, |c| c.full_disks)),
        ("times without room", sum(&reports, |c| c.no_room)),
        ("times with less room told", sum(&reports, |c| c.less_room)),
        ("times with room again", sum(&reports, |c| c.room_again)),
        ("requests refused for want of room", sum(&reports, |c| c.disk_full)),
        ("logs written once", sum(&reports, |c| c.written_once)),
        ("ballasts given back", sum(&reports, |c| c.ballasts)),
        ("stuck disks", sum(&reports, |c| c.stuck)),
        ("ends for a stuck disk", sum(&reports, |c| c.hopeless)),
        ("jumps of wall clocks", sum(&reports, |c| c.clock_jumps)),
        ("append times that go back", sum(&reports, |c| c.stamps_back)),
        ("told ends that were read", sum(&reports, |c| c.ends_read)),
        ("orderly stops", sum(&reports, |c| c.graceful_stops)),
        ("partitions", sum(&reports, |c| c.partitions)),
        ("checkpoints", sum(&reports, |c| c.checkpoints)),
        ("cuts", sum(&reports, |c| c.cuts)),
        ("catch-up reads", sum(&reports, |c| c.catch_up_reads)),
        ("ends told", sum(&reports, |c| c.ends_told)),
        ("reads from memory", sum(&reports, |c| c.tail_reads)),
        ("batches read", sum(&reports, |c| c.batches_read)),
        ("log starts moved", sum(&reports, |c| c.log_start_moves)),
        ("logs shortened", sum(&reports, |c| c.drops)),
        ("snapshots installed", sum(&reports, |c| c.installs)),
        ("readers that came too late", sum(&reports, |c| c.skips)),
        ("batches rejected for good", sum(&reports, |c| c.rejected)),
        ("batches for a full topic", sum(&reports, |c| c.topic_full)),
        ("overlapping requests stopped", sum(&reports, |c| c.runs_stopped)),
        ("commands answered", sum(&reports, |c| c.commands)),
        ("replicas deleted", sum(&reports, |c| c.deletions)),
        ("changes of members", sum(&reports, |c| c.changes)),
        ("states of group 0 installed", sum(&reports, |c| c.states_installed)),
        ("intents confirmed", sum(&reports, |c| c.confirmed)),
    ];
    assert_happened("mixed", &reports, &happened);
}

#[test]
fn lost_disks_cost_nothing_acked() {
    let reports = run_all(Shape::LostDisks, 100, 3_000);
    let happened: [(&str, u64); 9] = [
        ("acks", sum(&reports, |c| c.acked)),
        ("runs of frames lost", sum(&reports, |c| c.faults)),
        ("replicas mended", sum(&reports, |c| c.repaired)),
        ("copies taken", sum(&reports, |c| c.copies)),
        ("copies put back", sum(&reports, |c| c.restored)),
        ("disks wiped", sum(&reports, |c| c.wiped)),
        ("disks that decayed", sum(&reports, |c| c.decayed)),
        ("nodes lost", sum(&reports, |c| c.lost)),
        ("starts refused", sum(&reports, |c| c.refused_starts)),
    ];
    assert_happened("lost-disks", &reports, &happened);
    let held = sum(&reports, |c| c.starts_held);
    assert!(held >= 3, "only {held} starts waited for lost frames");
    // Damage of journals and checkpoints is found by a node at its start, and never served.
    let found =
        sum(&reports, |c| c.lost) - sum(&reports, |c| c.restored) - sum(&reports, |c| c.wiped);
    assert!(found >= 3, "only {found} nodes found damage that nobody mends");
}

#[test]
fn changing_coordinators_lose_no_committed_offset() {
    let reports = run_all(Shape::Groups, 20, 1_000);
    let happened = [
        ("offset commits", sum(&reports, |c| c.offset_commits)),
        ("offset fetches", sum(&reports, |c| c.offset_fetches)),
    ];
    assert_happened("groups", &reports, &happened);
}

#[test]
fn no_partition_has_two_owners_and_no_removed_member_commits() {
    let reports = run_all(Shape::Members, 20, 1_000);
    let happened = [
        ("grants", sum(&reports, |c| c.grants)),
        ("fenced commits", sum(&reports, |c| c.fenced_commits)),
    ];
    assert_happened("members", &reports, &happened);
}

#[test]
fn each_job_has_one_lock_at_a_time_until_it_is_accepted_or_copied() {
    let reports = run_all(Shape::Queues, 20, 1_000);
    let happened = [
        ("accepts", sum(&reports, |c| c.jobs_accepted)),
        ("dead letters", sum(&reports, |c| c.dead_letters)),
        ("lost locks", sum(&reports, |c| c.locks_lost)),
        ("letters sent back", sum(&reports, |c| c.letters_sent)),
        ("ordered jobs", sum(&reports, |c| c.ordered_jobs)),
        ("delayed jobs", sum(&reports, |c| c.jobs_withheld)),
        ("hurried jobs", sum(&reports, |c| c.jobs_hurried)),
        ("killed retries", sum(&reports, |c| c.redrives_killed)),
    ];
    assert_happened("queues", &reports, &happened);
}

#[test]
fn a_copy_has_each_batch_once_at_its_own_offset() {
    let reports = run_all(Shape::Mirror, 20, 2_000);
    let happened = [
        ("acks", sum(&reports, |c| c.acked)),
        ("repeated copies", sum(&reports, |c| c.duplicates)),
    ];
    assert_happened("mirror", &reports, &happened);
}

#[test]
fn compaction_keeps_the_newest_record_of_each_key() {
    let reports = run_all(Shape::Compaction, 20, 2_000);
    let happened = [
        ("passes", sum(&reports, |c| c.passes)),
        ("tombstones removed", sum(&reports, |c| c.tombstones_removed)),
        ("reads of clean parts", sum(&reports, |c| c.clean_reads)),
        ("snapshots installed", sum(&reports, |c| c.installs)),
    ];
    assert_happened("compaction", &reports, &happened);
    assert!(sum(&reports, |c| c.resumed_passes) > 0, "no new leader has continued a pass");
}

#[test]
fn operations_on_a_key_are_linearizable() {
    let reports = run_all(Shape::Tables, 20, 2_000);
    let happened = [
        ("swaps", sum(&reports, |c| c.swaps)),
        ("conflicts", sum(&reports, |c| c.conflicts)),
        ("operations judged", sum(&reports, |c| c.operations_judged)),
        ("passes", sum(&reports, |c| c.passes)),
    ];
    assert_happened("tables", &reports, &happened);
}

#[test]
fn transactions_are_whole_and_only_committed_ones_are_read() {
    let reports = run_all(Shape::Transactions, 20, 2_000);
    let happened = [
        ("commits", sum(&reports, |c| c.commits)),
        ("aborts", sum(&reports, |c| c.aborts)),
        ("timeouts", sum(&reports, |c| c.timeouts)),
        ("cuts", sum(&reports, |c| c.cuts_read)),
        ("fenced instances", sum(&reports, |c| c.fenced)),
        ("ids out of epochs", sum(&reports, |c| c.new_producer_ids)),
        ("lists of aborts", sum(&reports, |c| c.abort_lists)),
        ("aborted batches left out", sum(&reports, |c| c.aborted_reads)),
        ("log starts moved", sum(&reports, |c| c.log_start_moves)),
        ("passes", sum(&reports, |c| c.passes)),
    ];
    assert_happened("transactions", &reports, &happened);
}

#[test]
fn tiered_records_stay_readable_until_they_expire() {
    let reports = run_all(Shape::Tiering, 20, 10_000);
    let happened = [
        ("uploads", sum(&reports, |c| c.uploads)),
        ("faults of the store", sum(&reports, |c| c.store_faults)),
        ("objects lost or cut short", sum(&reports, |c| c.objects_lost)),
        ("logs shortened", sum(&reports, |c| c.drops)),
        ("reads from the store", sum(&reports, |c| c.tiered_reads)),
        ("expiries", sum(&reports, |c| c.expiries)),
        ("objects deleted", sum(&reports, |c| c.objects_deleted)),
        ("snapshots installed", sum(&reports, |c| c.installs)),
        ("aborted batches left out", sum(&reports, |c| c.aborted_reads)),
    ];
    assert_happened("tiering", &reports, &happened);
}

#[test]
fn a_well_majority_writes_beside_half_broken_links() {
    let reports = run_all(Shape::HalfBroken, 20, 2_000);
    assert_happened(
        "half-broken",
        &reports,
        &[("half-broken links", sum(&reports, |c| c.half_broken))],
    );
}

#[test]
fn leaderships_come_to_rest_with_the_fittest_replicas() {
    let reports = run_all(Shape::Leaders, 12, 2_000);
    let happened = [
        ("transfers for a fault", sum(&reports, |c| c.fitter)),
        ("steps of the planner", sum(&reports, |c| c.planned)),
        ("throttled reads", sum(&reports, |c| c.throttled)),
    ];
    assert_happened("leaders", &reports, &happened);
}

#[test]
fn power_loss_of_all_loses_nothing_acked() {
    let reports = run_all(Shape::PowerLoss, 40, 2_000);
    let (losses, acked) = (sum(&reports, |c| c.all_power_losses), sum(&reports, |c| c.acked));
    println!(
        "{} power-loss seeds: all lost power {losses} times, {acked} batches acked",
        reports.len()
    );
    assert!(losses >= 2 * reports.len() as u64, "only {losses} power losses of all");
    assert!(acked >= 50 * reports.len() as u64, "only {acked} acks");
}

/// 22 busy logs share 2.6 MB/s, and each one's backlog is longer than some producers' timeouts.
#[test]
fn a_cluster_heals_on_a_disk_that_its_load_exceeds() {
    let seeds = Seeds { first: 91_821_927, count: 1, shape: None, broken: Broken::No, threads: 1 };
    seeds.run(|report| {
        assert!(report.failure.is_none(), "{report}");
        true
    });
}

#[test]
fn a_forced_recovery_keeps_what_has_survived_and_gives_no_offset_twice() {
    let reports = run_all(Shape::Recovery, 100, 5_000);
    let happened = [
        ("kept logs", sum(&reports, |c| c.recovered[0])),
        ("forced logs", sum(&reports, |c| c.recovered[1])),
        ("emptied logs", sum(&reports, |c| c.recovered[2])),
        ("ended transactions", sum(&reports, |c| c.recovered_transactions)),
        ("interrupted recoveries", sum(&reports, |c| c.recoveries_resumed)),
    ];
    assert_happened("recovery", &reports, &happened);
}
