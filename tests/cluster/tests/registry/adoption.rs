//! Topics that the registry serves and doesn't change, and the way out of each.

use super::{Api, avro, compact, record};
use crate::gaps::run;
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Turn, verb, wait};
use serde_json::{Value, json};

const NONE: &Value = &Value::Null;
const REGISTER: &str = "POST /subjects/new/versions";

fn write(cluster: &Cluster, records: &[(Value, Value)]) {
    let line = |(key, value): &(Value, Value)| {
        json!({"key": key.to_string(), "value": (!value.is_null()).then(|| value.to_string())})
            .to_string()
            + "\n"
    };
    cluster
        .dlog("produce _schemas --format json".split(' '))
        .stdin(String::from_iter(records.iter().map(line)))
        .ok();
}

/// A version as another registry writes it, with the members of its key in another order.
fn version(subject: &str, id: u32, mut value: Value) -> (Value, Value) {
    (value["subject"], value["version"], value["id"]) = (json!(subject), json!(1), json!(id));
    (json!({"subject": subject, "version": 1, "magic": 1, "keytype": "SCHEMA"}), value)
}

#[test]
fn a_mirror_of_another_registry_is_served_and_then_adopted() {
    let turn = Turn::double("registry-adoption");
    let [old, new] = ["old", "new"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    run(&old, "topic create _schemas --partitions 1 --config cleanup.policy=compact");
    let config = |subject: &str, value| {
        (json!({"keytype": "CONFIG", "subject": subject, "magic": 0}), value)
    };
    let rules = json!({"domainRules": [{"name": "hide", "type": "ENCRYPT", "disabled": false}]});
    write(
        &old,
        &[
            version("plain", 41, avro("A", &["a"])),
            version("spelt", 41, json!({"schema": record("A", &["a"]).replace(',', ", ")})),
            version(":.eu:plain", 41, avro("E", &[])),
            version("secret", 42, json!({"schema": record("S", &[]), "ruleSet": rules})),
            version("raced", 43, avro("One", &[])),
            version("raced-too", 43, avro("Two", &[])),
            version("broken", 44, json!({"schema": "{"})),
            config("plain", json!({"compatibilityLevel": "FULL", "offset": 6})),
            config("short", json!({"alias": "plain"})),
        ],
    );
    run(&new, &format!("mirror run --once --source {}", old.servers()));
    let mut api = Api::of(&new.nodes[0]);
    assert_eq!(api.call("GET /schemas/ids/41")["schema"], record("A", &["a"]));
    for target in [
        "/schemas/ids/41?subject=:.eu:",
        "/contexts/.eu/schemas/ids/41",
        "/subjects/:.eu:plain/versions/1",
    ] {
        assert_eq!(api.call(&format!("GET {target}"))["schema"], record("E", &[]));
    }
    assert_eq!(api.call("GET /schemas/ids/42")["ruleSet"], rules);
    api.refuses("GET /schemas/ids/43", NONE, 50001, "different schemas");
    assert_eq!(api.call("GET /config/plain"), json!({"compatibilityLevel": "FULL"}));
    assert_eq!(
        [api.register("short", &avro("A", &["a"])), api.register("secret", &avro("S", &[]))],
        [41, 42]
    );
    api.refuses(REGISTER, &avro("N", &[]), 42205, "dlog mirror promote");
    new.dlog(["schema", "adopt"]).run().expect_code(11).expect_says(&["mirror"]);

    run(&new, &format!("mirror promote --yes --source {}", old.servers()));
    api.refuses(REGISTER, &avro("N", &[]), 42205, "dlog schema adopt");
    new.dlog("schema adopt --next-id 44".split(' '))
        .run()
        .expect_code(11)
        .expect_says(&["up to 44"]);
    let adopted = run(&new, "schema adopt --next-id 100 -o json").json();
    assert_eq!(
        adopted["unsupported"],
        json!({":.eu:plain": "contexts", "secret": "rules", "short": "aliases"})
    );
    assert_eq!(
        [api.register("new", &avro("N", &[])), api.register("more", &avro("A", &["a"]))],
        [100, 41]
    );
    assert_eq!(api.register("again", &avro("One", &[])), 101);
    assert_eq!(run(&new, "schema adopt -o json").json()["adopted"], false);
    new.dlog("topic delete _schemas --yes".split(' ')).run().expect_code(11);
    api.refuses("POST /subjects/secret/versions", &avro("S", &["a"]), 42205, "rules");
    api.refuses("POST /subjects/short/versions", &avro("A", &[]), 40901, "FULL");
    api.refuses("POST /subjects/broken/versions", &avro("B", &[]), 42201, "can't be compared");

    api.call("DELETE /subjects/plain/versions/1");
    api.call("DELETE /subjects/plain?permanent=true");
    compact(&new);
    new.dlog("schema show plain@1".split(' ')).run().expect_code(1);
    assert!(
        !run(&new, "consume _schemas").text().contains(r#""subject":"plain""#),
        "each spelling got its tombstone"
    );

    // The other registry starts again.
    write(&new, &[(json!({"keytype": "NOOP", "magic": 0}), json!(null))]);
    api.refuses("PUT /config", &json!({"compatibility": "NONE"}), 42205, "dlog schema adopt");
    write(
        &new,
        &[version("one", 7_000, avro("One", &[])), version("other", 7_000, avro("Other", &[]))],
    );
    run(&new, "schema adopt").expect_says(&[
        "different schemas have the id 7000",
        "subject one",
        "subject other",
    ]);
    write(&new, &[(json!({"keytype": "ASSOC", "resourceName": "t"}), json!({"subject": "new"}))]);
    new.dlog(["schema", "adopt"]).run().expect_code(11).expect_says(&["associations"]);
}

#[test]
fn each_refusal_of_a_topic_names_its_way_out() {
    let turn = Turn::take("registry-topics");
    let cluster = Cluster::start(&turn, 1);
    let mut api = Api::of(&cluster.nodes[0]);
    run(&cluster, "topic create _schemas --partitions 2");
    api.refuses(REGISTER, &avro("A", &[]), 42205, "several partitions");
    run(&cluster, "topic delete _schemas --yes");
    run(&cluster, "topic create _schemas --partitions 1");
    api.refuses(
        REGISTER,
        &avro("A", &[]),
        42205,
        "dlog topic alter _schemas --config cleanup.policy=compact",
    );
    for name in ["A", "B"] {
        cluster.dlog(["schema", "add", name, "-"]).stdin(record(name, &[])).ok();
    }
    assert_eq!(api.call("GET /subjects"), json!(["A", "B"]));
    for (trimmed, left) in [(1, json!(["B"])), (4, json!([]))] {
        run(
            &cluster,
            "topic alter _schemas --config cleanup.policy=delete --config protected=false --yes",
        );
        run(&cluster, &format!("topic trim _schemas --to {trimmed} --yes"));
        run(&cluster, "topic alter _schemas --config cleanup.policy=compact --yes");
        assert_eq!(api.call("GET /subjects"), left);
        api.refuses(REGISTER, &avro("C", &[]), 42205, "has lost records");
        let next = run(&cluster, "schema adopt -o json").json()["next_id"].clone();
        assert!(
            next == api.register("new", &avro("C", &[])) && next.as_u64() > Some(100_000),
            "{next}"
        );
    }
    run(&cluster, "topic alter _schemas --config min.compaction.lag.ms=3153600000000 --yes");
    api.refuses("DELETE /subjects/new", NONE, 42205, "being restored");

    let mut reader = verb::command(&cluster.servers());
    reader.args("consume _schemas --follow --group schema-registry --share".split(' '));
    let member = Process::start(&mut reader, &turn.dir().join("member.log"));
    wait::until("the group has a member", wait::LONG, || {
        cluster
            .dlog(["schema", "adopt"])
            .run()
            .expect_code(11)
            .to_string()
            .contains("still runs")
            .then_some(())
    });
    drop(member);
    cluster.finish();
}

#[test]
fn it_is_off_without_http_and_beside_the_url_of_another() {
    let turn = Turn::take("registry-off");
    let cluster = Cluster::start_each(
        turn.dir(),
        &[
            &["--http", "off"],
            &["--schema-registry", "http://127.0.0.1:1"],
            &["--http", "api", "--schema-registry", "topic:own"],
        ],
    );
    Api::of(&cluster.nodes[0]).refuses("GET /subjects", NONE, 404, "--http off");
    Api::of(&cluster.nodes[1]).refuses("GET /subjects", NONE, 404, "--schema-registry");
    Api::of(&cluster.nodes[2]).register("s", &avro("A", &[]));
    assert_eq!(run(&cluster, "schema list --schema-registry topic:own").text(), "s\n");
    cluster.finish();
}
