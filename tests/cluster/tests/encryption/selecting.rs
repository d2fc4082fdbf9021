//! `--where` and `--no-values` together with the other flags of `dlog consume`.

use super::Shell;
use dlog_cluster_tests::scrape;
use serde_json::json;

/// Ten records with `{"n":OFFSET}` and the keys `even` and `odd`, then a tombstone.
fn write(shell: &Shell, topic: &str, flags: &str) {
    let record = |n: usize| {
        json!({
            "key": if n.is_multiple_of(2) { "even" } else { "odd" },
            "value": json!({"n": n}).to_string(),
        })
    };
    let records = (0..10).map(record).chain([json!({"key": "gone", "value": null})]);
    shell.text(&format!("topic create {topic}"));
    let lines = String::from_iter(records.map(|record| format!("{record}\n")));
    shell.dlog(&format!("produce {topic} --format json {flags}")).stdin(lines).ok();
}

/// What holds wherever the conditions are evaluated.
fn check_conditions(shell: &Shell, topic: &str, flags: &str) {
    let offsets = |more: &str| shell.text(&format!("consume {topic} {flags} -f %o, {more}"));
    assert_eq!(offsets("--where /n>2 --where key=odd"), "3,5,7,9,");
    assert_eq!(offsets("--where key=odd --count 2 --follow"), "1,3,");
    assert_eq!(offsets("--where key=odd --from 2 --to 7 --follow"), "3,5,");
    assert_eq!(offsets(&format!("--where /n>=4 --group {topic} --count 2")), "4,5,");
    assert_eq!(offsets(&format!("--where /n<8 --group {topic}")), "6,7,");
    assert_eq!(offsets(&format!("--group {topic}")), "", "the group has passed what didn't match");
}

pub fn the_nodes_select(shell: &Shell) {
    write(shell, "numbers", "-H h=1");
    check_conditions(shell, "numbers", "--where header.h");
    let sizes = "consume numbers --no-values --from 9";
    assert_eq!(shell.text(sizes), "0\t9\t7\todd\n0\t10\t-1\tgone\n");
    assert_eq!(shell.text(&format!("{sizes} --where /n=9 -f %k=%v(%S)%h")), "odd=(7)h=1");
    for format in ["-f json", "-o json"] {
        let records = shell.dlog(&format!("{sizes} {format}")).ok().json_lines();
        let fields = Vec::from_iter(
            records.iter().map(|record| (record.get("value"), record.get("value_bytes"))),
        );
        assert_eq!(fields, [(None, Some(&json!(7))), (None, Some(&json!(null)))]);
    }
}

pub fn a_reader_that_decrypts_selects(shell: &Shell) {
    write(shell, "secrets", "--encrypt-to ./ada.pub");
    check_conditions(shell, "secrets", "--any-producer --decrypt-with ./ada.key");
    assert_eq!(shell.text("consume secrets --where /n>=0"), "", "the nodes see no values");
    shell
        .dlog("consume secrets --where /n>=0")
        .ok()
        .expect_says(&["/n>=0 can't match encrypted values"]);
    let port = shell.servers.rsplit(':').next().and_then(|port| port.parse().ok()).expect("a port");
    let page = scrape::get(port, "/v1/topics/secrets/records?where=/n=1&where=key==odd", "*/*")
        .expect("a page")
        .body;
    assert!(
        page.contains("can't match encrypted values")
            && page.contains("the operator is a single ="),
        "{page}"
    );
    assert_eq!(shell.text("consume secrets --where key=gone -f %o"), "10", "but they see keys");
}
