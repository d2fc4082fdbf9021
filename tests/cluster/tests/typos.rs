//! A mistake in a setting is noticed before it deletes records, and a restore doesn't repeat it.

use crate::gaps::run;
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::{Cluster, Turn, Verb, binary, wait};

fn with_records(turn: &Turn, flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(turn, 1);
    cluster.create_topic("t", 2, flags);
    cluster.dlog(["produce", "t", "--key", "k"]).stdin("record\n".repeat(100)).ok();
    cluster
}

#[test]
fn a_change_counts_what_it_deletes_and_a_restore_keeps_it() {
    let turn = Turn::take("typo");
    let (cluster, backup) =
        (with_records(&turn, &[]), turn.dir().join("backup").display().to_string());
    assert!(!run(&cluster, "topic alter t --config retention.ms=30d").stderr.contains("warning"));
    run(&cluster, "topic alter t --config cleanup.policy=compact --dry-run")
        .expect_says(&["deletes up to 100 records"]);
    let preview = Http::to(&cluster.nodes[0]).ask(
        "PATCH /v1/topics/t?dry_run=true",
        JSON,
        r#"{"retention.ms":30}"#,
    );
    assert_eq!(preview.json(200)["would_delete"]["records"], 100);
    let line = format!("{} topic alter t --config retention.ms=30", binary::dlog().display());
    let on_terminal = Verb::of("script".as_ref(), &cluster.servers(), ["-qec", &line, "/dev/null"])
        .stdin("n\n")
        .run();
    assert!(on_terminal.expect_code(1).text().contains("[y/N]"));
    assert_eq!(cluster.describe("t")["config"]["retention.ms"], "2592000000");

    run(&cluster, &format!("cluster backup {backup}"));
    run(&cluster, "topic alter t --config retention.ms=30 --yes")
        .expect_says(&["deletes 100 records"]);
    wait::until("they are gone", wait::LONG, || {
        cluster.dlog(["consume", "t"]).run().stdout.is_empty().then_some(())
    });
    run(&cluster, &format!("cluster backup {backup}"));
    run(&cluster, &format!("cluster restore {backup} --topic t --as back"))
        .expect_says(&["--config retention.ms=30"]);
    assert_eq!(cluster.describe("back")["config"]["retention.ms"], "unlimited");
    assert_eq!(cluster.consume("back", None).len(), 100);
}

#[test]
fn a_protected_topic_keeps_its_records_and_is_restored_so() {
    let turn = Turn::take("protected");
    let cluster =
        with_records(&turn, &["--config", "protected=true", "--config", "retention.ms=30d"]);
    let backup = turn.dir().join("backup").display().to_string();
    run(&cluster, &format!("cluster backup {backup}"));
    run(&cluster, &format!("cluster restore {backup} --topic t --as back"));
    for line in [
        "delete back --yes",
        "delete t --yes",
        "trim t --to latest --yes",
        "alter t --config retention.ms=30 --config protected=false",
    ] {
        cluster
            .dlog(["topic"])
            .args(line.split(' '))
            .run()
            .expect_code(11)
            .expect_says(&["protected=false"]);
    }
    for (request, body) in
        [("DELETE /v1/topics/t", ""), ("PATCH /v1/topics/t", r#"{"cleanup.policy":"compact"}"#)]
    {
        assert!(
            Http::to(&cluster.nodes[0])
                .ask(request, JSON, body)
                .json(409)
                .to_string()
                .contains("protected")
        );
    }
    assert_eq!(cluster.consume("t", None).len(), 100);
    run(&cluster, "topic alter t --config protected=false");
    run(&cluster, "topic delete t --yes");
}
