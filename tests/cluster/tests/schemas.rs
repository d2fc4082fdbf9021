//! Avro by the schemas in the topic `_schemas`, for commands and HTTP. The other formats and
//! registries are in `tests/interop/schemas/test_schemas.py`, with Confluent's serializers.

use crate::gaps::run;
use crate::recovery::{in_segment, kill_all, recover};
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Turn};
use serde_json::{Value, json};

pub const ORDER: &str = r#"{"type":"record","name":"Order","fields":[{"name":"n","type":"long"}]}"#;

/// The record by which a registry adds a version, as a line for `produce --format json`.
fn registration(subject: &str, id: u32) -> String {
    let key = json!({"keytype": "SCHEMA", "subject": subject, "version": id, "magic": 1});
    let value = json!({"subject": subject, "version": id, "id": id, "schema": ORDER});
    json!({"key": key.to_string(), "value": value.to_string()}).to_string()
}

/// The lines of orders with these numbers.
pub fn orders(numbers: impl Iterator<Item = u64>) -> String {
    numbers.map(|number| format!("{{\"n\":{number}}}\n")).collect()
}

/// Three orders, one with the unknown id 9, and three more.
fn fill(cluster: &Cluster) {
    let run = |line: &str, input: String| cluster.dlog(line.split(' ')).stdin(input).ok();
    run("topic create _schemas t", String::new());
    run("produce _schemas --format json", registration("t-value", 7));
    run("produce t --schema t-value", orders(0..3));
    run("produce t", "\0\0\0\0\t\x06".into());
    run("produce t --schema 7", orders(4..7));
}

#[test]
fn a_group_stops_before_an_undecodable_record_and_misses_none() {
    let turn = Turn::take("schemas-group");
    let cluster = Cluster::start(&turn, 1);
    fill(&cluster);
    let consume = |flags: &str| cluster.dlog(format!("consume t {flags}").split(' ')).run();
    consume("-n 2").expect_code(0).expect_says(&["Avro or Protobuf with the id 7", "--decode"]);
    consume("--where /n>1").expect_code(0).expect_says(&["sees only the bytes", "--decode"]);
    for group in ["-g alone", "-g team --share"] {
        let failed = consume(&format!("--decode {group}")).expect_code(1);
        assert_eq!(failed.text(), orders(0..3));
        failed.expect_says(&["offset 3 in partition 0 of t", "no schema with the id 9"]);
    }
    let passed = consume("--decode --on-undecodable raw --where /n>=2").expect_code(0);
    assert_eq!(passed.expect_says(&["1 key or value"]).text(), orders([2, 4, 5, 6].into_iter()));
    cluster
        .dlog(["produce", "_schemas", "--format", "json"])
        .stdin(registration("t-value", 9))
        .ok();
    assert_eq!(consume("--decode -g alone").expect_code(0).text(), orders(3..7));
    assert!(consume("--decode -g team --share").expect_code(0).text().ends_with(&orders(3..7)));
    cluster.finish();
}

#[test]
fn http_decodes_in_the_order_asked_for_and_with_the_callers_permissions() {
    let turn = Turn::take("schemas-http");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    fill(&cluster);
    let ask = |user: &str, query: &str| {
        let login = dlog_client::Login::read(turn.dir().join(user)).expect("a login");
        Http::with_login(&cluster.nodes[0], Some(&login)).ask(
            &format!("GET /v1/topics/t/decoded?{query}"),
            "",
            "",
        )
    };
    for (user, topics) in [("full", "*"), ("half", "t")] {
        cluster
            .dlog(["user", "create", user, "--read", topics, "--save"])
            .args([turn.dir().join(user)])
            .ok();
    }
    let records = &ask("full", "at=0:5,0:99,0:3,0:0&value_max=6").json(200)["records"];
    assert_eq!((&records[0]["value"], &records[0]["value_bytes"]), (&json!("{\"n\":5"), &json!(7)));
    assert_eq!(records[0]["value_schema"], json!({"id": 7, "type": "avro", "message": null}));
    assert_eq!((&records[1], &records[3]["offset"]), (&Value::Null, &json!(0)));
    assert_eq!(records[2]["undecodable"], "topic _schemas has no schema with the id 9");
    let refusal = ask("half", "at=0:0").json(403);
    assert!(
        refusal["detail"].as_str().is_some_and(|text| text.contains("--read _schemas")),
        "{refusal}"
    );
    ["at=0", "value_max=1"].into_iter().for_each(|query| drop(ask("full", query).json(400)));
    // An id means what the topic of this name says now.
    cluster.dlog(["topic", "delete", "_schemas", "--yes"]).ok();
    assert!(ask("full", "at=0:0").json(200)["records"][0]["undecodable"].is_string());
    cluster.dlog(["topic", "create", "_schemas"]).ok();
    cluster
        .dlog(["produce", "_schemas", "--format", "json"])
        .stdin(registration("t-value", 9))
        .ok();
    let records = &ask("full", "at=0:0,0:3").json(200)["records"];
    assert!(
        records[0]["undecodable"].is_string() && records[1]["value"] == "{\"n\":3}",
        "{records}"
    );
    cluster.finish();
}

#[test]
fn that_are_added_at_once_get_one_id_each_and_none_is_added_beside_a_registry() {
    let turn = Turn::take("schemas-add");
    let cluster = Cluster::start(&turn, 3);
    cluster.dlog("schema config s --compatibility NONE --timeout 60s".split(' ')).ok();
    let add = |subject: &str, number: u32| {
        let line = format!("schema add {subject} - -o json --timeout 60s");
        cluster.dlog(line.split(' ')).stdin(ORDER.replace("Order", &format!("Order{number}")))
    };
    let answers = std::thread::scope(|scope| {
        let runs = [0, 0, 1, 1, 2, 2, 3, 3]
            .map(|number| add("s", number))
            .map(|it| scope.spawn(|| it.ok().json()));
        runs.map(|run| run.join().expect("it succeeds"))
    });
    assert!(
        answers.chunks(2).all(|it| it[0]["id"] == it[1]["id"] && it[0]["added"] != it[1]["added"]),
        "{answers:?}"
    );
    let ids = std::collections::BTreeSet::from_iter(
        answers.iter().filter_map(|added| added["id"].as_u64()),
    );
    assert_eq!(ids, [1, 2, 3, 4].into());
    assert_eq!(add("other", 3).ok().json()["id"], answers[7]["id"]);
    add("other", 2).run().expect_code(1).expect_says(&[
        "can't read the records of version 1 of subject other",
        "Order2 can't read",
    ]);

    cluster
        .dlog("produce _schemas --format json --timeout 60s".split(' '))
        .stdin(registration("t-value", 7))
        .ok();
    add("s", 4).run().expect_code(11).expect_says(&[
        "records of a registry",
        "URL",
        "dlog schema adopt",
    ]);
    cluster.finish();
}

#[test]
fn no_id_is_given_twice_after_a_restore_a_promotion_or_a_recovery() {
    let turn = Turn::double("schemas-ids");
    let mut cluster = Cluster::start(&turn, 3);
    let [restored, standby] =
        ["restored", "standby"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    let add = |cluster: &Cluster, name: &str| {
        let line = format!("schema add {name} - -o json --timeout 60s");
        cluster.dlog(line.split(' ')).stdin(ORDER.replace("Order", name)).ok().json()["id"]
            .as_u64()
            .expect("an id")
    };
    let (saved, source) = (turn.dir().join("saved"), format!("--source {}", cluster.servers()));
    assert_eq!(add(&cluster, "kept"), 1);
    cluster.dlog("topic delete _schemas --yes".split(' ')).run().expect_code(11);
    cluster.dlog(["cluster", "backup"]).args([&saved]).ok();
    restored.dlog(["cluster", "restore"]).args([&saved]).ok();
    run(&standby, &format!("mirror run --once {source}"));
    in_segment(cluster.data_dir(0), "kept");
    cluster.nodes[0].kill();
    assert_eq!(add(&cluster, "lost"), 2);
    kill_all(&mut cluster);
    run(&standby, "mirror promote --force --yes");
    recover(&cluster, &[0], "").expect_code(0);
    cluster.restart(0);

    for copy in [&cluster, &restored, &standby] {
        let next = add(copy, "later");
        assert!(next > 100_000, "{next}");
        assert_eq!([add(copy, "last"), add(copy, "kept")], [next + 1, 1]);
        assert_eq!(run(copy, "schema list").text(), "kept\nlast\nlater\n");
        copy.dlog(["schema", "show", "2"]).run().expect_code(1);
    }
}
