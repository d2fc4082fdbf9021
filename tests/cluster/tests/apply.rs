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
    let with = |password: &str| apply(&cluster, FILE).env("SHOP_PASSWORD", password);
    with("first secret").ok().expect_says(&["nothing to change"]);
    let planned = with("other secret").args(["--dry-run"]).run();
    assert_eq!(planned.text().trim(), "user shop: set password", "{planned}");
    assert_eq!(audit(&cluster), entries);
    assert!(logs_in(&cluster, "first secret"));
    with("other secret").ok().expect_says(&["user shop: set password"]);
    assert!(logs_in(&cluster, "other secret") && !logs_in(&cluster, "first secret"));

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
    run(&cluster, "cluster defaults --config retention.ms=7d");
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
        (
            "[queues.q]\ntopics = 'kept'\ndelay_max = '7d'\n[topics.kept]",
            1,
            "line 2: can't apply queue q: topic kept has retention.ms=604800000",
        ),
        (
            "[queues.q]\ntopics = 'valid'\ndead_letter = 'd'\n[topics.d]\nconfig.cleanup.policy = \
             'compact'",
            1,
            "line 2: can't apply queue q: topic d can't take dead letters",
        ),
        (
            "[queues.q]\ntopics = 'valid'\nremember_dead = false",
            1,
            "line 2: can't apply queue q: only a queue with a dead-letter topic",
        ),
        ("[queues.q]\ntopics = '__audit'", 1, "line 2: can't apply queue q"),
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
    // The topic would be allowed, but a queue that reads a foreign one is not.
    let foreign = "[topics.'team.b']\n[queues.team2]\ntopics = ['team.b', 'orders']";
    apply(&cluster, foreign).run().expect_code(1).expect_says(&["nothing was changed"]);
    let exact = apply(&cluster, "[topics.'team.a']").args(["--dry-run", "--exact"]).run();
    exact.expect_code(1).expect_says(&["--exact can't tell"]);
    run(&cluster, "apply --export").expect_says(&["warning: not in the file: this login may not"]);
    cluster.login = admin;
    cluster.finish();
}

#[test]
fn a_lower_limit_of_delays_needs_yes_while_jobs_wait() {
    let turn = Turn::take("apply-delays");
    let cluster = Cluster::start(&turn, 1);
    let file = |limit| format!("[topics.t]\n[queues.q]\ntopics = 't'\ndelay_max = '{limit}'");
    for limit in ["7d", "3d"] {
        apply(&cluster, &file(limit)).ok();
    }
    cluster.dlog(["produce", "t", "--delay", "2d"]).stdin("job\n").ok();
    for limit in ["1d", "0s"] {
        let refused = apply(&cluster, &file(limit)).run();
        refused.expect_code(2).expect_says(&["needs --yes, for queue q"]);
    }
    apply(&cluster, &file("3d")).args(["--dry-run"]).ok();
    apply(&cluster, &file("1d")).args(["--yes"]).ok();
    cluster.finish();
}

#[test]
fn exact_lists_what_the_file_lacks_and_an_export_lacks_nothing() {
    let turn = Turn::take("apply-exact");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    apply(&cluster, FILE).ok();
    let exact = |file: &str| apply(&cluster, file).args(["--dry-run", "--exact"]);
    // A value that a new topic has too is no difference.
    run(
        &cluster,
        "topic alter orders --config cleanup.policy=delete --config protected=false --yes",
    );
    exact(FILE).ok();
    for line in [
        "topic create a.b --partitions 3 --config cleanup.policy=compact",
        "topic alter orders --config segment.bytes=2MiB",
        "topic alter dead --partitions 2 --yes",
        "kv create table",
        "cluster defaults --config retention.ms=30d",
        "topic create inheriting",
        "queue alter mailer --topic inheriting --isolation uncommitted --remember-dead=false",
        "queue create late --topic orders --from latest --delay-max 90s --retry-delay 1500ms",
        "user quota shop --consume 5MiB",
        "user create guest --role admin",
    ] {
        run(&cluster, line);
    }
    apply(&cluster, FILE).args(["--dry-run"]).ok();
    let before = audit(&cluster);
    assert_eq!(
        Vec::from_iter(exact(FILE).run().expect_code(5).text().lines()),
        [
            "topic a.b: not in the file",
            "topic dead: not in the file: partitions = 2",
            "topic dead: not in the file: retention.ms = unlimited",
            "topic inheriting: not in the file",
            "topic orders: not in the file: segment.bytes = 2097152",
            "topic table: not in the file",
            "queue late: not in the file",
            "queue mailer: not in the file: topic inheriting",
            "queue mailer: not in the file: remember_dead = false",
            "queue mailer: not in the file: isolation = uncommitted",
            "user guest: not in the file",
            "user shop: not in the file: consume = 5242880 B/s",
        ]
    );

    let exported = run(&cluster, "apply --export").expect_says(&[
        "not in the file: user shop has a password",
        "not in the file: user guest has tokens",
        "not in the file: `dlog cluster defaults` has retention.ms=",
    ]);
    exact(exported.text()).ok();
    apply(&cluster, exported.text()).ok().expect_says(&["nothing to change"]);
    assert_eq!(audit(&cluster), before);

    let empty = Cluster::start_closed(&turn.dir().join("empty"), 1, &[]);
    apply(&empty, exported.text()).ok();
    let declarations = |text: &str| {
        Vec::from_iter(text.lines().filter(|line| !line.starts_with('#')))
            .join("\n")
            .trim()
            .to_owned()
    };
    assert_eq!(declarations(run(&empty, "apply --export").text()), declarations(exported.text()));
    empty.finish();

    run(&cluster, "queue alter mailer --paused");
    exact(exported.text()).ok();
    cluster.finish();
}

#[test]
fn exports_and_finds_drift_without_logins() {
    let turn = Turn::take("apply-open");
    let cluster = Cluster::start(&turn, 1);
    run(&cluster, "cluster defaults --config compression.type=zstd");
    run(&cluster, "topic create t");
    run(&cluster, "topic alter t --config compression.type=");
    run(&cluster, "queue create q --topic t");
    run(&cluster, "queue alter q --paused");
    assert!(run(&cluster, "queue list").text().contains("paused"));
    let export = run(&cluster, "apply --export");
    assert!(export.text().contains(r#""compression.type" = "producer""#), "{export}");
    assert!(!export.stderr.contains("users"), "{export}");
    let exact = |file: &str| apply(&cluster, file).args(["--dry-run", "--exact"]).run();
    exact(export.text()).expect_code(0);
    let drift = exact("[topics.t]\n[queues.q]\ntopics = ['t']").expect_code(5);
    assert_eq!(drift.text(), "topic t: not in the file: compression.type = producer\n");
    cluster.finish();
}
