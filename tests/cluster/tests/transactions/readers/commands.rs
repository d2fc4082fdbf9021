//! `dlog consume`, `dlog offsets`, `dlog group` and `dlog topic trim`.

use super::{STABLE, TIME};
use crate::gaps::{numbers, run};
use dlog_cluster_tests::{Cluster, Verb};
use serde_json::json;

/// A group's committed offset and its lag.
pub fn place(cluster: &Cluster, group: &str) -> (u64, u64) {
    let described = run(cluster, &format!("group describe {group} -o json")).json();
    let at = &described["positions"][0];
    assert_eq!(at["lag_seconds"].is_u64(), at["lag"] != 0, "{described}");
    (at["committed"].as_u64().expect("an offset"), at["lag"].as_u64().expect("a number"))
}

/// Leaves the group `half` at the marker after the fourth record.
pub fn groups(cluster: &Cluster) {
    assert_eq!(numbers(&run(cluster, "consume t --group half -n 4")), STABLE[..4]);
    assert_eq!(place(cluster, "half"), (4, 10), "lag counts from offset 10");
    assert_eq!(numbers(&run(cluster, "consume t --group all -n 8")), STABLE);
    assert_eq!(place(cluster, "all"), (16, 0));
    assert_eq!(run(cluster, "consume t --group all").text(), "");
    assert_eq!(place(cluster, "all"), (20, 0), "it commits the offset after the last marker");
}

pub fn consume(cluster: &Cluster) {
    let read = |flags: &str| {
        let ran = run(cluster, &format!("consume t {flags}"));
        assert_eq!(ran.stderr, "", "{flags}");
        numbers(&ran)
    };
    for (from, to) in [(0, 20), (3, 11), (4, 10), (6, 13), (16, 20)] {
        let wanted =
            Vec::from_iter(STABLE.into_iter().filter(|offset| (from..to).contains(offset)));
        assert_eq!(read(&format!("--from {from} --to {to}")), wanted, "{from}..{to}");
    }
    for count in [1, 5, 9] {
        assert_eq!(
            read(&format!("--from -{count} --to 20")),
            STABLE[STABLE.len().saturating_sub(count)..]
        );
    }
    assert_eq!(read(&format!("--from @{} --to @{}", TIME + 4, TIME + 12)), [10, 11]);

    let all = [0, 1, 2, 3, 5, 6, 7, 9, 10, 11, 14, 15, 17, 18, 20, 21, 22];
    assert_eq!(read("--isolation uncommitted"), all);
    assert_eq!(read("--isolation uncommitted --from -4"), all[13..]);
    assert_eq!(read(&format!("--isolation uncommitted --from @{} -n 1", TIME + 4)), [5]);

    let offsets = |at: i64| run(cluster, &format!("offsets t --at {} -o json", TIME + at)).json();
    assert_eq!(
        offsets(4),
        json!([{"partition": 0, "log_start": 0, "high_watermark": 24, "last_stable": 20, "at": 10}])
    );
    assert!(offsets(16)[0]["at"].is_null(), "only aborted and open records are so late");
}

pub fn seek_and_trim(cluster: &Cluster) {
    let table = run(cluster, "offsets t");
    let cells = Vec::from_iter(table.text().split_whitespace());
    assert_eq!(
        cells,
        ["PARTITION", "LOG_START", "HIGH_WATERMARK", "LAST_STABLE", "0", "0", "24", "20"]
    );
    for (to, wanted) in [("latest", (20, 4)), ("-3", (11, 13))] {
        run(cluster, &format!("group seek moved --topic t --to {to}"));
        assert_eq!(place(cluster, "moved"), wanted, "{to}");
    }
    assert_eq!(
        run(cluster, "topic trim t --to latest --dry-run").text(),
        "t/0: up to 20 records would go, 0 to 19\n"
    );
    let beyond = cluster.dlog("topic trim t --to 21 --yes".split(' ')).run();
    beyond.expect_code(1).expect_says(&["open transaction", "offset_out_of_range"]);
}

/// The reads that wait for the open transaction in vain, all at the same time.
pub fn end_early(servers: &str) {
    let consume = |flags: &str| Verb::new(servers, format!("consume t {flags}").split(' ')).run();
    std::thread::scope(|scope| {
        for (from, wanted) in [("earliest", &STABLE[..]), ("22", &[])] {
            scope.spawn(move || {
                let ran = consume(&format!("--from {from}")).expect_code(0);
                assert_eq!(
                    numbers(&ran.expect_says(&["warning", "open transaction", "t/0"])),
                    wanted
                );
            });
        }
        let failed = consume("--read linearizable --timeout 1500ms").expect_code(1);
        assert_eq!(failed.expect_says(&["open transaction", "not_yet_available"]).text(), "");
    });
}
