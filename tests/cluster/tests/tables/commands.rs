//! `dlog kv` and `dlog produce --if-end`.

use super::{fails, run};
use crate::gaps;
use dlog_cluster_tests::{Cluster, wait};
use serde_json::json;
use std::path::Path;

pub fn conditions(cluster: &Cluster) {
    let printed = |line| run(cluster, line).text().to_owned();
    run(cluster, "kv create t");
    fails(cluster, "kv get t k", 4, "has no key k");
    let conflict = fails(cluster, "kv put t k v --if-exists -o json", 5, "does not exist").json();
    assert_eq!(conflict, json!({"key": "k", "partition": 0, "conflict": true, "revision": null}));
    assert_eq!(printed("kv put t k one --if-absent"), "0\n");
    assert_eq!(
        fails(cluster, "kv put t k v --if-absent -o json", 5, "revision 0").json()["revision"],
        0
    );
    assert_eq!(
        run(cluster, "kv put t k -2 --if-revision 0 -o json").json(),
        json!({"key": "k", "partition": 0, "revision": 1})
    );
    for stale in ["0", "2", "18446744073709551615"] {
        fails(cluster, &format!("kv delete t k --if-revision {stale}"), 5, "revision 1");
    }
    assert_eq!(printed("kv get t k"), "-2");
    assert_eq!([printed("kv delete t k --if-exists"), printed("kv delete t k")], ["2\n", "3\n"]);
    fails(cluster, "kv put t k v --if-revision 3", 5, "does not exist");
    for value in [&b""[..], b"\xff\t\n"] {
        cluster.dlog(["kv", "put", "t", "a\tb"]).stdin(value).ok();
        assert_eq!(cluster.dlog(["kv", "get", "t", "a\tb"]).ok().stdout, value);
    }
    let listed = printed("kv list t --values");
    assert_eq!(
        (listed.lines().count(), listed.split('\t').count(), listed.contains("\\xff")),
        (1, 2, true),
        "{listed}"
    );
    assert_eq!(
        run(cluster, "kv list t --values -o json").json()["value"],
        json!({"base64": "/wkK"})
    );
}

pub fn refusals(cluster: &Cluster) {
    let (longest, before) = ("k".repeat(4096), run(cluster, "consume t -f json").stdout);
    cluster
        .dlog(["kv", "put", "t", "", "v"])
        .run()
        .expect_code(2)
        .expect_says(&["1 to 4096 bytes"]);
    fails(cluster, &format!("kv put t {longest}k v"), 2, "not 4097");
    fails(cluster, &format!("kv list t --prefix {longest}"), 2, "at most 1024");
    fails(cluster, "kv put t k v --if-absent --if-exists", 2, "--if-absent");
    fails(cluster, "kv watch t --from 0:99", 1, "no valid offset");
    fails(cluster, "kv watch t --from 0:1,*@999", 1, "another table");
    fails(cluster, "kv put plain k v", 1, "not a table");
    fails(cluster, "kv put missing k v", 1, "next: dlog kv create missing");
    fails(cluster, "topic alter t --partitions 2 --yes", 11, "is a table");
    fails(cluster, "topic trim t --to latest --yes", 11, "is a table");
    fails(
        cluster,
        "topic alter t --config cleanup.policy=compact,delete --yes",
        1,
        "needs cleanup.policy=compact",
    );
    cluster
        .dlog(["produce", "t"])
        .stdin("no key\n")
        .run()
        .expect_code(1)
        .expect_says(&["needs a key"]);
    assert_eq!(run(cluster, "consume t -f json").stdout, before);
    run(cluster, &format!("kv put t {longest} v"));
}

/// 2,500 keys in two partitions need several pages of each.
pub fn pages_conversion_and_restore(cluster: &Cluster, backup: &Path) {
    cluster.create_topic("old", 2, &["--config", "cleanup.policy=compact"]);
    let keys = Vec::from_iter((0..2_500).map(|number| format!("{number:04}")));
    gaps::write(cluster, "old", keys.iter().zip((0..).map(Some)));
    // One of the two is misplaced.
    for partition in ["0", "1"] {
        cluster.dlog(["produce", "old", "-k", "0007", "-p", partition]).stdin("7\n").ok();
    }
    run(cluster, "topic alter old --config kv.partitioner=murmur2 --yes");
    let listed = run(cluster, "kv list old --values").expect_says(&["1 keys are left out"]);
    assert!(
        listed
            .text()
            .lines()
            .eq(keys.iter().zip(0..).map(|(key, value)| format!("{key}\t{value}")))
    );
    assert_eq!(run(cluster, "kv list old --prefix 12 --after 1297 -n 5").text(), "1298\n1299\n");
    assert_eq!(run(cluster, "kv list old --after 1297 -n 1").text(), "1298\n");
    // The backup asks any node for the settings.
    for node in &cluster.nodes {
        let line = format!("topic describe old --server {}", node.options().client_address());
        wait::until("the node knows the table", wait::LONG, || {
            run(cluster, &line).text().contains("murmur2").then_some(())
        });
    }
    cluster.dlog("cluster backup --topic old".split(' ')).args([backup]).ok();
    cluster.dlog("cluster restore --topic old --as new".split(' ')).args([backup]).ok();
    assert_eq!(run(cluster, "kv list new --values").text(), listed.text());
}

pub fn if_end(cluster: &Cluster) {
    let produce = |end: &str, lines: &str| {
        cluster
            .dlog("produce plain -p 0 -o json --if-end".split(' '))
            .args([end])
            .stdin(lines)
            .run()
    };
    produce("0", "a\nb\n").expect_code(0);
    for wrong in ["0", "3"] {
        assert_eq!(
            produce(wrong, "x\n").expect_code(5).json(),
            json!({"conflict": true, "end": 2})
        );
    }
    produce("2", "").expect_code(2);
    produce("2", &format!("{}\n", "x".repeat(999)).repeat(2_000))
        .expect_code(1)
        .expect_says(&["max.batch.bytes"]);
    produce("2", "c\n").expect_code(0);
    assert_eq!(run(cluster, "consume plain").text(), "a\nb\nc\n");
    fails(cluster, "produce plain --if-end 3", 2, "--partition");
}
