//! A store that is damaged or away: readers get errors and never a jump, and all heals by itself.

use super::TOPIC;
use super::reading::{EACH, TRANSACTIONS, wait_small_disks, write_transactions};
use crate::gaps::run;
use crate::tier;
use dlog_cluster_tests::flights::{ROW_FORMAT, parse_rows};
use dlog_cluster_tests::{Cluster, Input, Turn, wait};
use std::fs;

/// A read from this offset must end with this error. Returns the offsets that came before it.
#[track_caller]
fn read_fails(cluster: &Cluster, from: u64, code: &str) -> Vec<u64> {
    let read = cluster.dlog([
        "consume",
        TOPIC,
        "-p",
        "0",
        "--from",
        &from.to_string(),
        "--format",
        ROW_FORMAT,
    ]);
    let ran = read
        .args(["--timeout", "3s"])
        .run()
        .expect_code(1)
        .expect_says(&[code, "next: `dlog tier check`"]);
    parse_rows(&ran.stdout).iter().map(|row| row.offset).collect()
}

/// The lag of each group, by name.
fn lags(cluster: &Cluster) -> Vec<Option<u64>> {
    let groups = run(cluster, "group list -o json").json();
    groups.as_array().expect("a list").iter().map(|group| group["lag"].as_u64()).collect()
}

#[test]
fn a_removed_or_changed_object_is_reported_until_it_is_put_back() {
    let turn = Turn::take("tier-damage");
    let (cluster, folder) = tier::start(&turn);
    let input = Input::sample().first(3_000);
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    tier::produce(&cluster, TOPIC, &input);
    tier::wait_status(&cluster, TOPIC, "most records are only in the store", |status| {
        status.local_start > 1_800
    });
    wait_small_disks(&cluster);

    let remove: fn(Vec<u8>) -> Option<Vec<u8>> = |_| None;
    let change = |mut bytes: Vec<u8>| {
        *bytes.last_mut()? ^= 1;
        Some(bytes)
    };
    // Nodes cache what was read, and read ahead. So the later object is damaged first.
    let objects = folder.objects();
    for (before, object, damage) in
        [(&objects[2], &objects[3], remove), (&objects[0], &objects[1], change)]
    {
        let intact = fs::read(&object.path).expect("an object");
        match damage(intact.clone()) {
            Some(bytes) => fs::write(&object.path, bytes).expect("our own file"),
            None => fs::remove_file(&object.path).expect("our own file"),
        }
        let read = read_fails(&cluster, before.offsets.start, "corrupt_data");
        assert!(
            read.iter().copied().eq(before.offsets.clone()),
            "all up to the damage, and no more: {read:?}"
        );
        let reason = cluster.wait_reason("tier_damaged");
        assert_eq!(reason["subject"], format!("{TOPIC}/0"));
        assert!(
            reason["detail"].to_string().contains(&object.offsets.start.to_string()),
            "{reason}"
        );

        fs::write(&object.path, intact).expect("our own file");
        cluster.wait_healthy();
    }
    input.assert_exact("with all objects back", &cluster.consume(TOPIC, None));
    cluster.finish();
}

#[test]
fn without_its_mount_only_old_reads_fail_and_uploads_catch_up_later() {
    let turn = Turn::take("tier-unmounted");
    let (cluster, folder) = tier::start(&turn);
    let input = Input::sample().first(4_000);
    let (old, new) = (input.part(0..2_000), input.part(2_000..4_000));
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    tier::produce(&cluster, TOPIC, &old);
    tier::wait_tiered(&cluster, TOPIC);
    wait_small_disks(&cluster);

    folder.unmount();
    tier::produce(&cluster, TOPIC, &new);
    assert_eq!(read_fails(&cluster, 0, "unavailable"), [0; 0]);
    let reason = cluster.wait_reason("tier_unusable");
    assert!(reason["warning"] != true && reason.to_string().contains("mount"), "{reason}");
    assert_eq!(cluster.reasons("tier_damaged").len(), 0, "nothing is known to be lost");
    let status = tier::status(&cluster, TOPIC)[0];
    assert!(
        status.tiered_end <= 2_000 && status.behind_bytes > 0 && status.objects.is_none(),
        "{status:?}"
    );
    assert_eq!(folder.objects().len(), 0, "nothing is written below the mount point");
    for node in ["n1", "n2", "n3"] {
        let local =
            cluster.dlog(["consume", TOPIC, "-p", "0", "--from", "2000", "--node", node]).ok();
        assert!(local.stdout == new.bytes(), "{node} has dropped nothing: {local}");
    }

    folder.mount();
    tier::wait_status(&cluster, TOPIC, "uploads catch up", |status| status.local_start > 2_000);
    cluster.wait_healthy();
    input.assert_exact("with the mount back", &cluster.consume(TOPIC, None));
    cluster.finish();
}

#[test]
fn lag_skips_what_is_hidden_in_the_store_and_is_an_upper_bound_without_it() {
    let turn = Turn::take("tier-lag");
    let (cluster, folder) = tier::start(&turn);
    // The first and the last of three transactions are aborted.
    write_transactions(&cluster);
    let (second_marker, end) = (2 * EACH + 1, 3 * (EACH + 1));
    tier::wait_status(&cluster, TRANSACTIONS, "two markers are only in the store", |status| {
        status.local_start > second_marker
    });

    folder.unmount();
    for (group, offset) in [("at-the-start", 0), ("has-read-all", second_marker)] {
        run(&cluster, &format!("group seek {group} --topic {TRANSACTIONS} --to {offset}"));
    }
    assert_eq!(lags(&cluster), [Some(end), Some(end - second_marker)]);

    folder.mount();
    let exact = [Some(end - (EACH + 1)), Some(0)];
    wait::until_ok("the lags begin at a record", wait::LONG, || {
        let lags = lags(&cluster);
        (lags == exact).then_some(()).ok_or_else(|| format!("{lags:?}"))
    });
    cluster.finish();
}
