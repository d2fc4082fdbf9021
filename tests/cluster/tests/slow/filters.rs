//! Filters with tiered records, and under a quota.

use crate::filters::{LATE, committed, late};
use crate::security::Secured;
use crate::tier::{self, Folder};
use dlog_cluster_tests::{Cluster, Input, Turn};

/// Reads the topic `flights`, which has the input in one partition.
fn assert_filtered(cluster: &Cluster, input: &Input) {
    let (consume, late) = (|| cluster.dlog(["consume", "flights"]).args(LATE), late(input));
    assert!(consume().args(["--group", "g"]).ok().text().lines().eq(&late));
    assert_eq!(committed(cluster, "g"), input.len() as u64);
    let listed = consume().args(["--no-values", "-f", "json"]).ok().json_lines();
    assert!(
        listed
            .iter()
            .map(|record| record["value_bytes"].as_u64())
            .eq(late.iter().map(|line| Some(line.len() as u64)))
    );
}

#[test]
fn records_in_the_object_store_are_filtered() {
    let turn = Turn::take("filters-tiered");
    let (url, input) = (Folder::new(turn.dir()).url(), Input::sample().first(3000));
    let cluster = Cluster::start_with(&turn, 1, &tier::flags(&url));
    tier::create_topic(&cluster, "flights", 1, &[]);
    tier::produce(&cluster, "flights", &input);
    tier::wait_tiered(&cluster, "flights");
    assert_filtered(&cluster, &input);
    cluster.finish();
}

/// A busy machine can only make the reader slower.
#[test]
fn scanned_bytes_count_against_the_quota() {
    let turn = Turn::take("filters-quota");
    let (secured, input) = (Secured::closed(&turn, 1), Input::sample().first(3000));
    secured.cluster.create_topic("flights", 1, &[]);
    tier::produce(&secured.cluster, "flights", &input);
    secured.user("limited", "--read flights");
    // The first second is free.
    secured.dlog(&format!("user quota limited --consume {}", input.bytes().len() / 3)).ok();
    let ran = secured.dlog("consume flights --timeout 90s --login ./limited.login").args(LATE).ok();
    assert!(ran.text().lines().eq(&late(&input)));
    assert!(ran.took.as_secs_f64() >= 2.0, "{:?}", ran.took);
    secured.finish();
}
