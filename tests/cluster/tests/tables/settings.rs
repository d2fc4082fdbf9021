//! No setting hides keys in silence, and nothing that a client keeps fits another table.

use super::{fails, run};
use crate::gaps;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Turn};

fn partitioners(cluster: &Cluster) {
    run(cluster, "kv create spread --partitions 4");
    gaps::write(cluster, "spread", (0..40).map(|key| (format!("k{key}"), Some(key))));
    for more in ["", "--dry-run", "--replicas 1", "--config mirror.source=none"] {
        fails(
            cluster,
            &format!("topic alter spread --config kv.partitioner=crc32 {more} --yes"),
            11,
            "would lose its keys",
        );
    }
    run(cluster, "topic alter spread --config kv.partitioner=none");
    fails(cluster, "kv create spread --if-not-exists", 1, "not a table");
    assert_eq!(run(cluster, "kv list").text(), "");
    let warning = run(cluster, "topic alter spread --config kv.partitioner=crc32 --yes").stderr;
    let hidden = 40 - run(cluster, "kv list spread").text().lines().count();
    assert!(hidden > 0 && warning.contains(&format!("hides {hidden} keys")), "{warning}");
    assert_eq!(
        Http::to(&cluster.nodes[0]).ask("GET /v1/topics/spread/keys", "", "").json(200)["misplaced"],
        hidden
    );
    run(cluster, "kv create spread --if-not-exists");
    assert_eq!(run(cluster, "kv list").text(), "spread\n");
}

fn small_faults(cluster: &Cluster) {
    run(cluster, "kv create aging --config retention.ms=1h")
        .expect_says(&["retention.ms has no effect"]);
    run(cluster, "topic alter aging --config retention.bytes=1GiB --yes")
        .expect_says(&["retention.bytes has no effect"]);
    assert!(run(cluster, "topic describe aging").text().contains("keys never expire"));
    ["\n", "\\n"]
        .into_iter()
        .for_each(|key| drop(cluster.dlog(["kv", "put", "aging", key, "v"]).ok()));
    assert_eq!(run(cluster, "kv list aging").text(), "\\n\n\\\\n\n");
    let part = Http::to(&cluster.nodes[0]).ask(
        "PUT /v1/topics/aging/keys/k",
        "content-range: bytes 0-0/9\r\n",
        "x",
    );
    assert_eq!(part.status, 400);
}

#[test]
fn settings_warn_or_are_refused() {
    let turn = Turn::take("table-settings");
    let cluster = Cluster::start(&turn, 1);
    partitioners(&cluster);
    small_faults(&cluster);
    cluster.finish();
}

#[test]
fn tags_and_cursors_of_a_lost_cluster_fit_nothing_in_the_restored_one() {
    let turn = Turn::take("table-restored");
    let [lost, restored] =
        ["lost", "restored"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    let (backup, key) = (turn.dir().join("backup"), "/v1/topics/t/keys/stock");
    run(&lost, "kv create t");
    run(&lost, "kv put t stock 10");
    lost.dlog(["cluster", "backup"]).args([&backup]).ok();
    let tag = Http::to(&lost.nodes[0])
        .ask(&format!("PUT {key}"), "", "9")
        .header("etag")
        .expect("a tag")
        .to_owned();
    let page = Http::to(&lost.nodes[0]).ask("GET /v1/topics/t/records", "", "").json(200);
    let cursor = page["next"].as_str().expect("a cursor");
    restored.dlog(["cluster", "restore", "--keep-offsets"]).args([&backup]).ok();
    run(&restored, "kv put t stock 500");

    let ask = |request: String, header: &str| {
        Http::to(&restored.nodes[0]).ask(&request, &format!("{header}: {tag}\r\n"), "").status
    };
    assert_eq!(
        [ask(format!("GET {key}"), "if-none-match"), ask(format!("PUT {key}"), "if-match")],
        [200, 412]
    );
    assert_eq!(ask(format!("GET /v1/topics/t/records?from={cursor}"), "x-unused"), 410);
    fails(&restored, &format!("kv watch t --from {cursor}"), 1, "another table");
    [lost, restored].into_iter().for_each(Cluster::finish);
}
