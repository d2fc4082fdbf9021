//! The calls of the API, their errors, and the commands for the same.

use super::{Api, avro, compact, record};
use crate::gaps::run;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Turn, usage, wait};
use serde_json::{Value, json};
use std::fs;
use std::path::PathBuf;

const NONE: &Value = &Value::Null;

fn proto(text: &str) -> Value {
    json!({"schemaType": "PROTOBUF", "schema": format!("syntax = 'proto3'; {text}")})
}

fn with(mut body: Value, name: &str, value: Value) -> Value {
    body[name] = value;
    body
}

#[test]
fn a_schema_has_one_id_in_every_spelling_and_subject() {
    let turn = Turn::take("registry-ids");
    let cluster = Cluster::start(&turn, 1);
    let mut api = Api::of(&cluster.nodes[0]);
    assert_eq!([api.call("GET /subjects/"), api.call("GET /contexts")], [json!([]), json!(["."])]);
    api.refuses("GET /schemas/ids/1", NONE, 40403, "no schema");
    assert!(!run(&cluster, "topic list").text().contains("_schemas"), "a read creates nothing");

    let of_dotnet =
        with(with(json!({"schema": "\"int\""}), "metadata", json!(null)), "ruleSet", json!({}));
    let first = api.send("POST /subjects/a%2Fb/versions?normalize=False&new=1", &of_dotnet);
    let guid = "ef524ea1-b91e-7317-3d93-8ade36c1db32";
    let wanted = json!({
        "subject": "a/b",
        "version": 1,
        "id": 1,
        "guid": guid,
        "schemaType": "AVRO",
        "schema": "\"int\"",
    });
    assert_eq!(first, wanted);
    let respelled = json!({"schema": "// a licence\n{\"type\": \"int\"}", "id": -1, "version": 0});
    assert_eq!(api.send("POST /subjects/a%2Fb", &respelled), wanted);
    assert_eq!(api.send("POST /subjects/other/versions", &respelled)["schema"], "\"int\"");
    assert_eq!(api.call(&format!("GET /schemas/guids/{guid}"))["id"], 1);
    assert_eq!(api.call("GET /schemas/ids/1/subjects?limit=-1"), json!(["a/b", "other"]));
    assert_eq!(
        api.call("GET /schemas/ids/1/versions?offset=1"),
        json!([{"subject": "other", "version": 1}])
    );
    assert_eq!(api.call("GET /subjects/other/versions/-1/schema"), "int");

    api.register("part.proto", &proto("message Part { int32 a = 1; }"));
    let references = json!([{"name": "part.proto", "subject": "part.proto", "version": -1}]);
    let text = "import 'part.proto'; message M { map<int32, Part> m = 1; message N {} }";
    let id = api.register("whole", &with(proto(text), "references", references.clone()));
    let descriptor = api.call(&format!("GET /schemas/ids/{id}?format=serialized"));
    assert_eq!(descriptor["references"][0]["version"], 1);
    let descriptor =
        json!({"schemaType": "PROTOBUF", "schema": descriptor["schema"], "references": references});
    api.refuses("POST /subjects/whole", &descriptor, 40403, "doesn't have this schema");
    assert_eq!(api.send("POST /subjects/whole?normalize=true", &descriptor)["id"], id);
    assert_eq!(api.send("POST /subjects/whole/versions?normalize=True", &descriptor)["id"], id);
    // Its records name the message N by another index.
    let printed = api.send("POST /subjects/whole/versions", &descriptor);
    assert!(
        printed["id"] == id + 1
            && printed["schema"].as_str().is_some_and(|it| it.contains("message MEntry"))
    );
    assert_eq!(api.call("GET /subjects/part.proto/versions/1/referencedby"), json!([id, id + 1]));
    let newest = api.call("GET /schemas?subjectPrefix=wh&latestOnly=True");
    assert_eq!(newest, json!([printed]));

    // Kafka Connect leaves out the import of its options.
    let id = api.register(
        "c",
        &proto(r#"message C { int32 a = 1 [(confluent.field_meta) = { doc: "d" }]; }"#),
    );
    let descriptor = api.call(&format!("GET /schemas/ids/{id}?format=serialized"))["schema"].take();
    assert_eq!(api.send("POST /subjects/c", &with(proto(""), "schema", descriptor))["id"], id);
    let boolean = json!({"schema": r#"{"type":"boolean"}"#});
    let guid = api.send("POST /subjects/of-avro/versions", &boolean)["guid"].take();
    let id = api.register("of-json", &with(boolean, "schemaType", json!("JSON")));
    assert_eq!(
        api.call(&format!("GET /schemas/guids/{}?subject=of-json", guid.as_str().unwrap()))["id"],
        id
    );
    run(&cluster, "topic compact _schemas");
    cluster.dlog("topic delete _schemas --yes".split(' ')).run().expect_code(11);
    cluster.finish();
}

#[test]
fn each_level_compares_its_versions_in_its_directions() {
    let turn = Turn::take("registry-levels");
    let cluster = Cluster::start(&turn, 1);
    let mut api = Api::of(&cluster.nodes[0]);
    assert_eq!(
        api.send("POST /compatibility/subjects/s/versions/latest", &avro("R", &[])),
        json!({"is_compatible": true})
    );
    api.send("PUT /config/s", &json!({"compatibility": "none"}));
    api.register("s", &avro("R", &["a", "old"]));
    api.register("s", &avro("R", &["a", "b"]));
    // A reader may lack fields, and can't have more than the writer.
    let candidates = [&["a"][..], &["b"], &["a", "b", "c"], &["a", "b", "old"], &["b", "a"]];
    for (level, verdicts) in [
        ("NONE", [1, 1, 1, 1, 1]),
        ("BACKWARD", [1, 1, 0, 0, 1]),
        ("BACKWARD_TRANSITIVE", [1, 0, 0, 0, 0]),
        ("FORWARD", [0, 0, 1, 1, 1]),
        ("FORWARD_TRANSITIVE", [0, 0, 0, 1, 0]),
        ("FULL", [0, 0, 0, 0, 1]),
        ("FULL_TRANSITIVE", [0, 0, 0, 0, 0]),
    ] {
        run(&cluster, &format!("schema config s --compatibility {level}"));
        let check = |fields| {
            api.send("POST /compatibility/subjects/s/versions", &avro("R", fields))["is_compatible"]
                == true
        };
        assert_eq!(candidates.map(check).map(i32::from), verdicts, "{level}");
    }
    let add = |flags: &str| {
        cluster
            .dlog(format!("schema add s -{flags}").split(' '))
            .stdin(record("R", &["b", "c"]))
            .run()
    };
    add("").expect_code(1).expect_says(&[
        "FULL_TRANSITIVE",
        "version 2 of subject s",
        "/c",
        "default",
    ]);
    assert_eq!(
        run(&cluster, "schema config s --reset").text(),
        "compatibility: BACKWARD\nmode: READWRITE\n"
    );
    api.refuses("GET /config/s", NONE, 40408, "of its own");
    api.refuses("POST /subjects/s/versions", &avro("R", &["b", "c"]), 40901, "/c");
    let verbose =
        api.send("POST /compatibility/subjects/s/versions/1?verbose=true", &avro("R", &["b"]));
    assert!(
        verbose["messages"][0].as_str().is_some_and(|text| text.contains("version 1")),
        "{verbose}"
    );

    let url = format!(" --schema-registry http://{}", cluster.servers());
    for door in ["", &url] {
        add(&format!(" --dry-run{door}"))
            .expect_code(1)
            .expect_says(&["version 2 of subject s", "/c"]);
        let fits = cluster
            .dlog(format!("schema add s - --dry-run{door}").split(' '))
            .stdin(record("R", &["b"]))
            .ok();
        assert!(fits.text().starts_with("would add"), "{fits}");
    }
    add(&url).expect_code(1).expect_says(&["refuses it", "/c"]);
    assert_eq!(api.call("GET /subjects/s/versions"), json!([1, 2]));
    add("").expect_code(1).expect_says(&["BACKWARD", "/c"]);

    let object = |properties| {
        json!({
            "schemaType": "JSON",
            "schema": json!({"properties": properties}).to_string(),
        })
    };
    api.register("open", &object(json!({})));
    api.refuses(
        "POST /subjects/open/versions",
        &object(json!({"a": {"type": "string"}})),
        40901,
        "/a",
    );
    api.send("PUT /config", &json!({"compatibilityPolicy": "LENIENT"}));
    api.register("open", &object(json!({"a": {"type": "string"}})));
    cluster.finish();
}

#[test]
fn no_deletion_frees_an_id_or_a_reference() {
    let turn = Turn::take("registry-deletion");
    let mut cluster = Cluster::start(&turn, 3);
    let [mut api, mut idle] = [0, 1].map(|node| Api::of(&cluster.nodes[node]));
    assert_eq!(api.register("part", &avro("Part", &[])), 1);
    let whole = json!({
        "schema": "[\"Part\"]",
        "references": [{"name": "Part", "subject": "part", "version": 1}],
    });
    assert_eq!(api.register("whole", &whole), 2);
    api.refuses("DELETE /subjects/part", NONE, 42206, "version 1 of subject whole");
    api.refuses("DELETE /subjects/whole?permanent=true", NONE, 40405, "softly first");
    api.refuses("DELETE /subjects/whole/versions/1?permanent=true", NONE, 40407, "softly first");
    assert_eq!(api.call("DELETE /subjects/whole/versions/latest"), 1);
    api.refuses("DELETE /subjects/whole/versions/1", NONE, 40406, "already");
    api.refuses("DELETE /subjects/whole", NONE, 40404, "already");
    assert_eq!(
        [idle.call("GET /subjects"), idle.call("GET /subjects?deletedOnly=true")],
        [json!(["part"]), json!(["whole"])]
    );
    assert_eq!(idle.call("GET /schemas/ids/2")["schema"], whole["schema"]);
    let again = api.send("POST /subjects/whole/versions", &whole);
    assert_eq!([&again["id"], &again["version"]], [2, 2]);

    api.send("PUT /config/whole", &json!({"compatibility": "FULL"}));
    assert_eq!(run(&cluster, "schema delete whole -o json").json()["versions"], json!([2]));
    run(&cluster, "schema delete part@1");
    api.refuses("POST /subjects/third/versions", &whole, 42201, "deleted");
    api.refuses("DELETE /subjects/part?permanent=true", NONE, 42206, "permanently first");
    assert_eq!(idle.call("GET /subjects/whole/versions?deleted=true"), json!([1, 2]));
    cluster
        .dlog("schema delete whole --permanent".split(' '))
        .run()
        .expect_code(2)
        .expect_says(&["--yes"]);
    run(&cluster, "schema delete whole --permanent --yes");
    compact(&cluster);
    // This node has seen none of the tombstones.
    idle.refuses("GET /config/whole", NONE, 40408, "of its own");
    idle.refuses("GET /schemas/ids/2", NONE, 40403, "no schema");
    assert_eq!(idle.call("GET /subjects?deleted=true"), json!(["part"]));
    cluster.nodes[2].kill();
    cluster.restart(2);
    let mut fresh = Api::of(&cluster.nodes[2]);
    assert_eq!(fresh.register("whole", &avro("Other", &[])), 4, "the floor has used up the id 3");
    fresh.refuses("GET /schemas/ids/3", NONE, 40403, "no schema");
    cluster.finish();
}

#[test]
fn an_import_keeps_its_ids_and_takes_none_that_is_in_use() {
    let turn = Turn::take("registry-import");
    let cluster = Cluster::start(&turn, 1);
    let mut api = Api::of(&cluster.nodes[0]);
    let placed = |name, id: u32, version: u32| {
        with(with(avro(name, &[]), "id", id.into()), "version", version.into())
    };
    api.refuses("POST /subjects/s/versions", &placed("A", 7, 1), 42205, "IMPORT");
    run(&cluster, "schema config --mode readonly");
    api.refuses(
        "POST /subjects/s/versions",
        &avro("A", &[]),
        42205,
        "dlog schema config --mode READWRITE",
    );
    assert_eq!(api.call("DELETE /mode"), json!({"mode": "READONLY"}));
    api.send("PUT /mode", &json!({"mode": "IMPORT"}));
    // The floor had the id 1.
    for (subject, body) in
        [("s", placed("A", 1, 3)), ("s", placed("B", 700, 5)), ("t", placed("A", 1, 1))]
    {
        assert_eq!(
            [api.register(subject, &body), api.register(subject, &body)],
            [body["id"].clone(), body["id"].clone()]
        );
    }
    api.refuses("POST /subjects/u/versions", &placed("B", 1, 1), 42205, "another schema");
    api.refuses("POST /subjects/s/versions", &placed("C", 9, 5), 42205, "another id");
    api.refuses("POST /subjects/s/versions", &avro("C", &[]), 42205, "needs its id");
    let foreign = with(placed("C", 9, 1), "guid", json!("11111111-2222-3333-4444-555555555555"));
    api.refuses("POST /subjects/gone/versions", &foreign, 42205, "another GUID");
    api.register("gone", &with(placed("C", 9, 1), "deleted", json!(true)));
    api.refuses("POST /subjects/gone/versions", &placed("D", 10, 1), 42205, "permanently");
    assert_eq!(
        [api.call("GET /subjects"), api.call("GET /schemas/ids/9")["id"].take()],
        [json!(["s", "t"]), json!(9)]
    );
    api.send("PUT /mode", &json!({"mode": "READWRITE"}));
    api.refuses("PUT /mode/s", &json!({"mode": "IMPORT"}), 42205, "force");
    api.refuses("GET /mode/s", NONE, 40409, "of its own");
    let next = api.send(
        "POST /subjects/s/versions",
        &with(avro("B", &[]), "schema", record("x.B", &[]).into()),
    );
    assert!(
        next["id"].as_u64() > Some(100_700) && next["version"] == 6,
        "the old registry may have given 701: {next}"
    );
    cluster.finish();
}

#[test]
fn bad_input_gets_its_error_and_changes_nothing() {
    let turn = Turn::take("registry-errors");
    let cluster = Cluster::start(&turn, 1);
    let mut api = Api::of(&cluster.nodes[0]);
    let good = avro("R", &[]);
    api.register("s", &good);
    let (register, text) = ("POST /subjects/s/versions", |text: String| json!({"schema": text}));
    let reference = |version: i64| json!([{"name": "X", "subject": "none", "version": version}]);
    for (request, body, code, part) in [
        (register, json!("text"), 400, "JSON"),
        (register, json!({}), 42201, "empty"),
        (register, text("{".into()), 42201, "invalid"),
        (register, text(record("R", &["no name"])), 42201, "no name"),
        (register, text("[".repeat(1 << 20)), 42201, "levels"),
        (register, text(" ".repeat(5 << 20)), 42209, "4 MiB"),
        (register, with(good.clone(), "schemaType", json!("XML")), 42201, "XML"),
        (register, with(good.clone(), "references", reference(1)), 42201, "subject none"),
        (register, with(good.clone(), "references", reference(0)), 42201, "valid version"),
        (
            register,
            with(good.clone(), "metadata", json!({"properties": {"a": "b"}})),
            42205,
            "metadata",
        ),
        (
            register,
            with(good.clone(), "ruleSet", json!({"domainRules": [{"name": "a"}]})),
            42205,
            "rules",
        ),
        (register, with(good.clone(), "schemaTagsToAdd", json!([{}])), 42205, "tags"),
        (
            register,
            proto("import 'x.proto'; message M { X x = 1; }"),
            42201,
            "none of its references",
        ),
        (register, proto(&format!("option (a) = {};", "{b:".repeat(100_000))), 42201, "levels"),
        (register, with(proto(""), "schema", json!("edition = '2023';")), 42201, "editions"),
        (register, proto("message M {}"), 40901, "protobuf"),
        (
            register,
            json!({"schemaType": "JSON", "schema": r#"{"$ref":"http://localhost:1/a"}"#}),
            42201,
            "",
        ),
        ("POST /subjects/:.eu:s/versions", good.clone(), 42205, "contexts"),
        ("POST /contexts/.eu/subjects/s/versions", good.clone(), 42205, "contexts"),
        ("POST /subjects/_dlog.ids/versions", good.clone(), 42208, "reserved"),
        ("POST /subjects/a%0Ab/versions", good.clone(), 42208, "control"),
        ("POST /subjects/none", good.clone(), 40401, "no subject"),
        ("POST /subjects/s", avro("Other", &[]), 40403, "doesn't have"),
        ("POST /compatibility/subjects/s/versions/2", good.clone(), 40402, "version 2"),
        ("POST /compatibility/subjects/none/versions/1", good.clone(), 40402, "no subject"),
        ("POST /compatibility/subjects/s/versions", text("{".into()), 42201, "invalid"),
        (register, text(r#"{"type":["null","int"]}"#.into()), 42201, "must be a name"),
        (register, proto("enum E { A = 1; }"), 42201, "must be 0"),
        ("GET /subjects/s/versions/0", json!(null), 42202, "no version"),
        ("GET /subjects?limit=x", json!(null), 400, "limit"),
        ("GET /schemas/ids/x", json!(null), 40403, "no schema"),
        ("PUT /config", json!({"compatibility": "SIDEWAYS"}), 42203, "BACKWARD"),
        ("PUT /config", json!({}), 42203, "nothing"),
        ("PUT /config/s", json!({"alias": "t"}), 42205, "aliases"),
        (
            "PUT /config/s",
            json!({"compatibility": "FULL", "compatibilityGroup": "a"}),
            42205,
            "groups",
        ),
        ("PUT /mode", json!({"mode": "OFF"}), 42204, "READONLY"),
        ("DELETE /config/s", json!(null), 40401, "of its own"),
        ("PUT /subjects", json!(null), 405, "PUT"),
        ("GET /associations/resources/-/s", json!(null), 404, "associations"),
        ("GET /subjects/a/b/versions", json!(null), 404, "%2F"),
    ] {
        api.refuses(request, &body, code, part);
    }
    assert_eq!(run(&cluster, "consume _schemas").text().lines().count(), 1);
    let unknown = api.0.ask("GET /unknown", "", "").json(404);
    assert!(unknown["error_code"] == 404 && unknown["code"] == "unsupported", "{unknown}");
    let of_page = api.0.ask("GET /subjects", "Origin: http://other.example\r\n", "");
    assert_eq!(of_page.json(403)["error_code"], 40301);
    cluster.finish();
}

#[test]
fn reading_and_changing_need_their_grants_on_the_topic() {
    let turn = Turn::take("registry-logins");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    let user = |name: &str, grants: &str| {
        let file = turn.dir().join(name);
        cluster.dlog(format!("user create {name} {grants} --save").split(' ')).args([&file]).ok();
        Api(Http::with_login(
            &cluster.nodes[0],
            Some(&dlog_client::Login::read(file).expect("a login")),
        ))
    };
    let mut writer = user("writer", "--read _schemas --write _schemas");
    let (mut reader, mut blind) =
        (user("reader", "--read _schemas"), user("blind", "--write _schemas"));
    writer.refuses("POST /subjects/s/versions", &avro("R", &[]), 40301, "dlog schema adopt");
    run(&cluster, "schema adopt");
    assert_eq!(
        [writer.register("s", &avro("R", &["a"])), reader.register("s", &avro("R", &["a"]))],
        [1, 1]
    );
    assert_eq!(
        reader.send("POST /compatibility/subjects/s/versions", &avro("R", &[]))["is_compatible"],
        true
    );
    for (request, body) in [
        ("POST /subjects/s/versions", avro("R", &[])),
        ("PUT /config", json!({"compatibility": "NONE"})),
        ("PUT /mode", json!({"mode": "READONLY"})),
        ("DELETE /subjects/s", json!(null)),
    ] {
        reader.refuses(request, &body, 40301, "_schemas");
        blind.refuses(request, &body, 40301, "_schemas");
    }
    blind.refuses("GET /schemas/ids/1", NONE, 40301, "_schemas");
    Api::of(&cluster.nodes[0]).refuses("GET /schemas/types", NONE, 40101, "https://");
    cluster
        .dlog("schema config s --compatibility FULL --login".split(' '))
        .args([turn.dir().join("writer")])
        .ok();
    assert_eq!(reader.call("GET /config/s"), json!({"compatibilityLevel": "FULL"}));
    run(&cluster, "user revoke reader --read _schemas");
    reader.refuses("GET /schemas/ids/1", NONE, 40301, "_schemas");
    cluster.finish();
}

#[test]
fn a_stored_text_that_clients_cannot_parse_stands_only_for_itself() {
    let turn = Turn::take("registry-drafts");
    let cluster = Cluster::start(&turn, 1);
    let mut api = Api::of(&cluster.nodes[0]);
    let with_types = |name: &str, types: [Value; 2]| {
        let fields = Vec::from_iter(
            ["a", "b"].iter().zip(types).map(|(name, it)| json!({"name": name, "type": it})),
        );
        json!({"schema": json!({"type": "record", "name": name, "fields": fields}).to_string()})
    };
    let (symbols, optional) =
        (json!({"type": "enum", "name": "E", "symbols": ["A"]}), json!(["null", "string"]));
    let [draft, correct] =
        [json!({"type": optional}), optional].map(|it| with_types("U", [json!("int"), it]));
    let [repeated, standard] =
        [symbols.clone(), json!("E")].map(|it| with_types("R", [symbols.clone(), it]));

    // An import takes both as they are, as version 0.7 did.
    api.send("PUT /mode", &json!({"mode": "IMPORT"}));
    for (subject, body, id) in [("draft", &draft, 1), ("repeated", &repeated, 2)] {
        let imported = api.send(
            &format!("POST /subjects/{subject}/versions"),
            &with(body.clone(), "id", json!(id)),
        );
        assert_eq!(imported["schema"], body["schema"]);
    }
    api.send("PUT /mode", &json!({"mode": "READWRITE"}));
    assert_eq!([api.register("draft", &draft), api.register("repeated", &repeated)], [1, 2]);
    assert_eq!(
        api.send("POST /compatibility/subjects/draft/versions", &draft)["is_compatible"],
        true
    );
    api.refuses("POST /subjects/other/versions", &draft, 42201, "validateNewSchemas");
    let checked = api.send("POST /compatibility/subjects/other/versions?verbose=true", &draft);
    assert!(checked["is_compatible"] == false && checked["messages"][0].is_string(), "{checked}");

    for (subject, sent, stored) in [
        ("a", &correct, &correct),
        ("draft", &correct, &correct),
        ("b", &repeated, &standard),
        ("c", &standard, &standard),
    ] {
        let id = api.register(subject, sent);
        assert_eq!(
            api.call(&format!("GET /schemas/ids/{id}"))["schema"],
            stored["schema"],
            "{subject}"
        );
        assert_eq!(api.send(&format!("POST /subjects/{subject}"), sent)["id"], id, "{subject}");
    }
    api.send("PUT /config/lenient", &json!({"validateNewSchemas": false}));
    assert_eq!(api.register("lenient", &draft), 1);
    cluster.finish();
}

#[test]
fn requests_mean_what_they_mean_to_confluent_and_each_change_is_audited() {
    let turn = Turn::take("registry-audit");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    let login = turn.dir().join("writer");
    cluster
        .dlog("user create writer --read _schemas --write _schemas --save".split(' '))
        .args([&login])
        .ok();
    run(&cluster, "schema adopt");
    let mut api = Api(Http::with_login(
        &cluster.nodes[0],
        Some(&dlog_client::Login::read(login).expect("a login")),
    ));
    for both in [
        json!({"compatibility": "FULL", "compatibilityLevel": "NONE"}),
        json!({"compatibilityLevel": "NONE", "compatibility": "FULL"}),
    ] {
        api.send("PUT /config/s", &both);
        assert_eq!(api.call("GET /config/s")["compatibilityLevel"], "FULL");
    }
    run(&cluster, "schema config s --reset");
    let id = api.register("s", &avro("R", &["a"]));
    cluster.dlog(["schema", "add", "s", "-"]).stdin(record("R", &[])).ok();
    api.send("PUT /config", &json!({"compatibility": "NONE"}));
    let newest = with(avro("R", &["a"]), "version", json!(-1));
    for (body, version) in [(&avro("R", &["a"]), 1), (&newest, 3), (&newest, 3)] {
        let added = api.send("POST /subjects/s/versions", body);
        assert_eq!([&added["id"], &added["version"]], [id, version]);
    }
    api.call("DELETE /subjects/s/versions/2");
    run(&cluster, "schema delete s@2 --permanent --yes");
    api.send("PUT /mode/s", &json!({"mode": "READONLY"}));

    let audit = run(&cluster, "audit -o json").json();
    let entries = audit["changes"]
        .as_array()
        .expect("a list")
        .iter()
        .filter_map(|entry| entry["what"].as_str());
    let wanted = [
        r#"set the config of subject s to {"subject":"s","compatibilityLevel":"FULL"}"#,
        "reset the config of subject s",
        &format!("add version 1 of subject s with schema {id}"),
        &format!("add version 2 of subject s with schema {}", id + 1),
        r#"set the config of the registry to {"compatibilityLevel":"NONE"}"#,
        &format!("add version 3 of subject s with schema {id}"),
        "delete version 2 of subject s",
        "permanently delete version 2 of subject s",
        "set the mode of subject s to READONLY",
    ];
    assert_eq!(
        Vec::from_iter(entries.skip_while(|what| !what.starts_with("set the config"))),
        wanted
    );
    cluster.finish();
}

#[test]
fn a_restore_refuses_records_whose_ids_mean_other_schemas() {
    let turn = Turn::take("registry-collision");
    let [source, target] =
        ["source", "target"].map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    Api::of(&source.nodes[0]).register("orders-value", &avro("Order", &["total"]));
    Api::of(&target.nodes[0]).register("pings-value", &avro("Ping", &["latency_ms"]));
    run(&source, "topic create orders plain");
    source.dlog(["produce", "orders", "--schema", "orders-value"]).stdin("{\"total\":120}\n").ok();
    source.dlog(["produce", "plain"]).stdin("text\n").ok();
    let backup = turn.dir().join("backup").display().to_string();
    run(&source, &format!("cluster backup {backup}"));

    let restore =
        |flags: &str| target.dlog(format!("cluster restore {backup}{flags}").split(' ')).run();
    restore(" --topic plain").expect_code(0);
    restore(" --topic orders --as raw --ignore-schemas").expect_code(0);
    restore(" --topic orders").expect_code(11).expect_says(&["orders", "other schemas"]);
    let refused = restore("").expect_code(11);
    for advice in refused.stderr.split('`').filter_map(|part| part.strip_prefix("dlog ")) {
        run(&target, advice);
    }
    restore("").expect_code(0);
    assert_eq!(run(&target, "consume orders --decode").text(), "{\"total\":120}\n");
    restore(" --topic orders --as again").expect_code(0);
    [source, target].into_iter().for_each(Cluster::finish);
}

#[test]
fn the_parser_has_a_share_of_the_budget_and_ends_before_the_node() {
    let turn = Turn::take("registry-memory");
    let mut cluster = Cluster::start_with(&turn, 1, &["--memory", "512MiB"]);
    let (mut api, mut round) = (Api::of(&cluster.nodes[0]), 0);
    let (limits, score, allocated) = wait::until("a parser runs", wait::LONG, || {
        round += 1;
        api.register(&format!("s{round}"), &proto(&format!("message M{round} {{ int32 a = 1; }}")));
        let child = child_of(cluster.nodes[0].process().pid())?;
        let read = |name| fs::read_to_string(child.join(name)).ok();
        Some((read("limits")?, read("oom_score_adj")?, usage::data_bytes(&read("status")?)?))
    });
    // The limit doesn't apply to what the allocator has reserved before it was set.
    assert!(allocated < 64 << 20, "the parser may already use {allocated} bytes");
    assert!(
        limits.lines().any(|line| line.starts_with("Max data size") && line.contains(" 67108864 ")),
        "{limits}"
    );
    assert_eq!(score.trim(), "1000");

    // The first is above the size of the validator's regex, and the second takes it long.
    for (most, count) in [(255, 1), (100, 20)] {
        let name = json!({"type": "string", "pattern": format!("^[\\p{{L}} ]{{1,{most}}}$")});
        let properties =
            Value::from_iter((0..count).map(|number| (format!("p{number}"), name.clone())));
        let schema = json!({"type": "object", "properties": properties}).to_string();
        api.register(&format!("names{most}"), &json!({"schemaType": "JSON", "schema": schema}));
    }

    let mut http = Http::to(&cluster.nodes[0]);
    assert_eq!(
        http.ask("GET /", "Accept: application/vnd.schemaregistry.v1+json\r\n", "").json(200),
        json!({})
    );
    let page = http.ask("GET /", "Accept: text/html, application/json\r\n", "");
    assert_eq!(page.header("content-type"), Some("text/html; charset=utf-8"));
    cluster.finish();
}

/// The folder in `/proc` of a child of this process.
fn child_of(parent: u32) -> Option<PathBuf> {
    let is_child = |dir: &PathBuf| {
        fs::read_to_string(dir.join("status"))
            .is_ok_and(|status| status.contains(&format!("\nPPid:\t{parent}\n")))
    };
    fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path()).find(is_child)
}
