//! `dlog apply` gives a cluster what a file declares, and leaves everything else alone.

use crate::gaps::run;
use dlog_client::Login;
use dlog_cluster_tests::kafka::Kafka;
use dlog_cluster_tests::{Cluster, Turn, Verb, wait};
use serde_json::{Value, json};

const FILE: &str = r#"
[topics.orders]
partitions = 2
config = { "retention.ms" = "7d", "max.message.bytes" = 2000000, "segment.ms" = "default" }

[topics.dead]

[queues.mailer]
topics = ["orders"]
lock = "1m"
dead_letter = "dead"

[users.shop]
write = ["orders"]
produce = "1MiB"
password_env = "SHOP_PASSWORD"

[users."*"]
read = ["public*"]
"#;

fn apply(cluster: &Cluster, file: &str) -> Verb {
    cluster
        .dlog(["apply", "-", "--timeout", "60s"])
        .stdin(file)
        .env("SHOP_PASSWORD", "first secret")
}

fn audit(cluster: &Cluster) -> String {
    run(cluster, "audit -o json").text().to_owned()
}

fn user(cluster: &Cluster, name: &str) -> Value {
    cluster.dlog(["user", "describe", name, "-o", "json"]).ok().json()
}

fn logs_in(cluster: &Cluster, password: &str) -> bool {
    let admin =
        Login::read(cluster.login.as_ref().expect("the cluster is closed")).expect("a login");
    let login = Login::new(admin.ca(), None).expect("the CA is valid");
    Kafka::with_login(&cluster.nodes[0], Some(&login))
        .log_in("SCRAM-SHA-512", "shop", password)
        .is_ok()
}

#[test]
fn creates_all_that_is_declared_and_a_second_run_changes_nothing() {
    let turn = Turn::take("apply");
    let cluster = Cluster::start_closed(turn.dir(), 1, &["--topic-defaults", "segment.ms=1h"]);
    let before = audit(&cluster);
    let planned =
        apply(&cluster, FILE).env("SHOP_PASSWORD", "").args(["--dry-run"]).run().expect_code(5);
    for line in [
        "topic orders: create with partitions = 2, replicas = 1",
        "queue mailer: add topic orders, from earliest",
        "user shop: grant write topic orders",
        "user shop: set password",
    ] {
        assert!(planned.text().lines().any(|it| it == line), "{line}: {planned}");
    }
    let unset = apply(&cluster, FILE).env("SHOP_PASSWORD", "").run();
    unset.expect_code(1).expect_says(&[
        "line 13",
        "SHOP_PASSWORD has no value",
        "nothing was changed",
    ]);
    assert_eq!(audit(&cluster), before);

    let applied = apply(&cluster, FILE).ok();
    let config = &cluster.describe("orders")["config"];
    assert_eq!([&config["retention.ms"], &config["max.batch.bytes"]], ["604800000", "2000000"]);
    assert_ne!(config["segment.ms"], cluster.describe("dead")["config"]["segment.ms"]);
    assert!(run(&cluster, "queue describe mailer").text().contains("dead"));
    assert_eq!(user(&cluster, "shop")["produce_quota"], 1 << 20);
    assert_eq!(user(&cluster, "shop")["tokens"], json!([]));
    assert!(logs_in(&cluster, "first secret"));
    let entries = audit(&cluster);
    for object in ["topic orders", "queue mailer", "user shop"] {
        assert!(entries.contains(&format!("create {object}")), "{object}: {entries}");
    }
    assert!(!format!("{applied} {entries}").contains("first secret"));

    assert_eq!(apply(&cluster, FILE).args(["--dry-run"]).ok().text(), "");
    apply(&cluster, FILE)
        .env("SHOP_PASSWORD", "second secret")
        .ok()
        .expect_says(&["nothing to change"]);
    assert_eq!(audit(&cluster), entries);
    assert!(logs_in(&cluster, "first secret"));

    let path = turn.dir().join("users.toml");
    std::fs::write(&path, "[users.shop]\npassword_file = 'password'").expect("a file");
    let reset = || cluster.dlog(["apply", "--reset-passwords"]).args([&path]);
    std::fs::write(turn.dir().join("password"), "two\nlines\n").expect("a file");
    reset().run().expect_code(1).expect_says(&["several lines"]);
    std::fs::write(turn.dir().join("password"), "\u{feff}second secret\r\n").expect("a file");
    reset().ok().expect_says(&["user shop: revoke write topic orders"]);
    assert!(logs_in(&cluster, "second secret") && !logs_in(&cluster, "first secret"));
    cluster.finish();
}

#[test]
fn undoes_changes_to_what_is_declared_and_keeps_the_rest() {
    let turn = Turn::take("apply-drift");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    apply(&cluster, FILE).ok();
    for line in [
        "topic create other",
        "topic alter orders --config max.batch.bytes=3MiB --config segment.bytes=2MiB",
        "queue alter mailer --topic other --lock 5s --deliveries 9",
        "user grant shop --role viewer",
        "user revoke shop --write orders",
        "user quota shop --produce 0 --consume 5MiB",
        "user create guest --no-token --read other",
    ] {
        run(&cluster, line);
    }
    let planned = apply(&cluster, FILE)
        .args(["--dry-run"])
        .run()
        .expect_code(5)
        .expect_says(&["keeps topic other"]);
    assert_eq!(
        Vec::from_iter(planned.text().lines()),
        [
            "topic orders: max.batch.bytes = 2000000 (it was 3145728)",
            "queue mailer: lock = 60s (it was 5s)",
            "user shop: grant write topic orders",
            "user shop: revoke role viewer",
            "user shop: produce = 1048576 B/s (it was unset)",
        ]
    );
    apply(&cluster, FILE).ok();
    let unnamed = "[topics.orders.config]\nsegment.bytes = '2MiB'\n[queues.mailer]\ntopics = \
                   'other'\ndeliveries = 9\n[users.guest]\nread = 'other'\n[users.shop]\nwrite = \
                   'orders'\nconsume = '5MiB'";
    for file in [FILE, unnamed] {
        apply(&cluster, file).args(["--dry-run"]).ok();
    }
    cluster.finish();
}

#[test]
fn a_mistake_or_a_missing_yes_changes_nothing() {
    let turn = Turn::take("apply-refusals");
    let mut cluster = Cluster::start_closed(turn.dir(), 2, &[]);
    cluster.create_topic("orders", 2, &["--replicas", "1"]);
    cluster.dlog(["produce", "orders", "-k", "key"]).stdin("old\nnew\n").ok();
    run(&cluster, "consume orders --group readers");
    let before = audit(&cluster);
    let (partitions, compaction) =
        ("[topics.orders]\npartitions = 3", "[topics.orders.config]\ncleanup.policy = 'compact'");
    for (file, code, says) in [
        (partitions, 2, "needs --yes, for topic orders"),
        (compaction, 2, "records of topic orders"),
        ("[topics.orders]\npartitions = 1", 1, "line 2: can't apply topic orders"),
        (
            "[topics.orders.config]\nretention.ms = '1w'\nsegment.byte = 1",
            1,
            "line 4: can't apply topic orders",
        ),
        (
            "[topics.new.config]\nretention.ms = '1w'\nsegment.ms = 'soon'",
            1,
            "line 4: can't apply topic new",
        ),
        ("[topics.new]\nreplicas = 3", 1, "line 2: can't apply topic new"),
        ("[queues.q]\ntopics = 'missing'", 1, "missing"),
        (
            "[queues.q]\ntopics = 'orders'\ndead_letter = 'orders'",
            1,
            "line 2: can't apply queue q: orders can't be both",
        ),
        ("[queues.readers]\ntopics = 'orders'", 1, "`dlog queue create` turns a group"),
        ("[users.'a*']", 1, "no name for a user"),
    ] {
        let refused = apply(&cluster, &format!("[topics.valid]\n{file}")).run();
        refused.expect_code(code).expect_says(&[says, "nothing was changed"]);
    }
    assert_eq!(audit(&cluster), before);

    let replicas = "[topics.orders]\nreplicas = 2\nconfig.min.insync.replicas = 2";
    for (file, flags) in [(replicas, &[][..]), (partitions, &["--yes"]), (compaction, &["--yes"])] {
        apply(&cluster, file).args(flags).ok();
        wait::until_ok("every node has the change", wait::LONG, || {
            let planned = apply(&cluster, file).args(["--dry-run"]).run();
            if planned.code == Some(0) { Ok(()) } else { Err(planned.to_string()) }
        });
    }

    let fewer = apply(&cluster, "[topics.orders]\nreplicas = 1\nconfig.min.insync.replicas = 1")
        .args(["--dry-run"]);
    fewer.run().expect_code(5).expect_says(&["warning: topic orders loses replicas"]);

    // A team's login may declare its own topics, and no users.
    let login = turn.dir().join("team.login");
    cluster.dlog(["user", "create", "team", "--admin", "team.*", "--save"]).args([&login]).ok();
    let admin = cluster.login.replace(login);
    apply(&cluster, "[topics.'team.a']\n[queues.team]\ntopics = 'team.a'").ok();
    for file in ["[topics.foreign]", "[users.team]\nrole = 'admin'"] {
        apply(&cluster, file).run().expect_code(1).expect_says(&["nothing was changed"]);
    }
    cluster.login = admin;
    cluster.finish();
}
