//! Retention, a trim and a topic's deletion apply to the whole log, and objects follow them late.

use super::{DELAY, Folder, SEGMENT_BYTES, TOPIC};
use crate::gaps::run;
use crate::retention::assert_rest;
use crate::tier;
use dlog_cluster_tests::{Input, Turn, wait};
use std::time::Instant;

#[test]
fn objects_are_deleted_a_delay_after_their_records() {
    const KEPT_BYTES: u64 = 6 * SEGMENT_BYTES;
    let turn = Turn::take("tier-deleting");
    let (cluster, folder) = tier::start(&turn);
    let input = Input::sample().first(4_000);
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    tier::produce(&cluster, TOPIC, &input);
    tier::wait_status(&cluster, TOPIC, "most records are only in the store", |status| {
        status.local_start > 2_500
    });

    let (asked, to) = (Instant::now(), folder.objects()[1].offsets.start + 1);
    run(&cluster, &format!("topic trim {TOPIC} --partition 0 --to {to} --yes"));
    wait_deleted_below(&folder, to);
    assert!(asked.elapsed() >= DELAY, "a reader that began before the trim has time to finish");
    assert_eq!(assert_rest("after a trim", &cluster.consume(TOPIC, None), &input, to), to);

    run(&cluster, &format!("topic alter {TOPIC} --config retention.bytes={KEPT_BYTES} --yes"));
    let status = tier::wait_status(&cluster, TOPIC, "retention moves the log start", |status| {
        status.log_start > to
    })[0];
    wait_deleted_below(&folder, status.log_start);
    let rows = cluster.consume(TOPIC, None);
    assert_rest("after retention", &rows, &input, status.log_start);
    // The values are most of a segment's bytes.
    let kept: u64 = rows.iter().map(|row| row.value.len() as u64).sum();
    assert!(
        kept.abs_diff(KEPT_BYTES) < 2 * SEGMENT_BYTES,
        "store and disk count together: {kept} bytes, {status:?}"
    );
    cluster.wait_healthy();

    let asked = Instant::now();
    run(&cluster, &format!("topic delete {TOPIC} --yes"));
    wait_deleted_below(&folder, u64::MAX);
    assert!(asked.elapsed() >= DELAY);
    cluster.finish();
}

#[track_caller]
fn wait_deleted_below(folder: &Folder, offset: u64) {
    wait::until(&format!("the objects below offset {offset} are deleted"), wait::LONG, || {
        folder.objects().iter().all(|object| object.offsets.end > offset).then_some(())
    });
}
