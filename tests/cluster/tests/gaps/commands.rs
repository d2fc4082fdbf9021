//! `dlog consume`, `dlog group` and `dlog topic trim` count records, not offsets.

use super::{END, numbers, run};
use dlog_cluster_tests::Cluster;
use serde_json::json;

pub fn consume(cluster: &Cluster, existing: &[u64]) {
    let read = |flags: &str| {
        let ran = run(cluster, &format!("consume t {flags}"));
        assert_eq!(ran.stderr, "", "a gap is no reason for a warning");
        numbers(&ran)
    };
    assert_eq!(read(""), existing);
    for (from, to) in
        [(0, 2), (0, 3), (3, 5), (4, 500), (6, 1000), (500, 600), (1001, 3010), (4000, END)]
    {
        let wanted =
            Vec::from_iter(existing.iter().copied().filter(|offset| (from..to).contains(offset)));
        assert_eq!(read(&format!("--from {from} --to {to}")), wanted, "{from}..{to}");
    }
    assert_eq!(read("--from 6 --on-gap latest"), existing[3..]);
    assert_eq!(read("--from 4 --to 2000 --follow"), [5, 1000, 1001]);
    assert_eq!(read("--from -3"), existing[existing.len() - 3..]);
    assert_eq!(read("--from -100"), existing);
}

/// Leaves the group `g` in the gap after the third record.
pub fn groups(cluster: &Cluster, existing: &[u64]) {
    let place = |group: &str| {
        let described = run(cluster, &format!("group describe {group} -o json")).json();
        let at = &described["positions"][0];
        assert_eq!((&described["lag"], &at["lost"]), (&at["lag"], &json!(0)), "{described}");
        assert_eq!(at["lag_seconds"].is_u64(), at["lag"] != 0, "{described}");
        (
            at["committed"].as_u64().expect("an offset"),
            at["lag"].as_u64().expect("a number") as usize,
        )
    };
    assert_eq!(numbers(&run(cluster, "consume t --group g -n 3")), [2, 3, 5]);
    assert_eq!(place("g"), (6, existing.len() - 3));
    assert_eq!(run(cluster, "group list -o json").json()[0]["lag"], existing.len() - 3);

    run(cluster, "group seek h --topic t --to -2");
    assert_eq!(place("h").1, 2);
    assert_eq!(numbers(&run(cluster, "consume t --group h")), existing[existing.len() - 2..]);
    assert_eq!(place("h"), (END, 0));
}

pub fn trim(cluster: &Cluster, existing: &[u64]) {
    assert_eq!(
        run(cluster, "topic trim t --to 500 --dry-run").text(),
        "t/0: 3 records would go, 0 to 499\n"
    );
    run(cluster, "topic trim t --to 500 --yes").expect_says(&["3 records of 1 partition"]);
    assert_eq!(numbers(&run(cluster, "consume t")), existing[3..]);
    let deleted = format!("{} records of 1 partition", existing.len() - 3 - 4);
    run(cluster, "topic trim t --to -4 --yes").expect_says(&[&deleted]);
    assert_eq!(numbers(&run(cluster, "consume t")), existing[existing.len() - 4..]);
}
