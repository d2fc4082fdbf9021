//! All that counts, compares, resumes or walks offsets, on a recovered cluster. Each goes on if it
//! has seen no lost record, and says so if it has. A new reader of offsets gets a row here.

use super::{in_segment, kill_all, put, recover};
use crate::gaps::run;
use crate::tier;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, Input, Turn, Verb};
use serde_json::{Value, json};

const LOST: &str = "has lost offsets 2 to 3 in a forced recovery";

/// The command, its exit code, and what its output has. `!` before a text means that it lacks it.
type Row = (&'static str, i32, &'static [&'static str]);

const AT_THE_CLUSTER: &[Row] = &[
    ("consume plain --from 2 --format %o,", 0, &["2000000000,", "!lost"]),
    ("consume plain --from 4 --format %o,", 0, &["2000000000,", LOST]),
    ("consume plain --from -2 --format %o,", 0, &["1,2000000000,", "!lost"]),
    ("consume emptied --format %v", 0, &["after", "!lost"]),
    ("group describe early -o json", 0, &["\"lag\":2,", "\"lost\":0,"]),
    ("consume plain --group early", 0, &["kept\nafter\n", "!lost"]),
    ("group seek late --topic plain --to 4", 0, &[]),
    ("consume plain --group late", 0, &["after\n", LOST]),
    ("queue describe jobs -o json", 0, &["\"ready\":4"]),
    ("queue work jobs -- true", 0, &["4 accepted"]),
    ("topic trim plain --to latest --dry-run", 0, &["3 records"]),
    ("kv watch table --from 0:2 -n 1", 0, &["\"after\"", "!reset"]),
    ("kv watch table --from 0:4 -n 2", 0, &["reset", "deleted-key"]),
    ("cluster restore DIR/behind", 0, &["!lost"]),
    ("cluster restore DIR/ahead --topic plain", 11, &["plain/0 has lost", "--as"]),
    ("cluster restore DIR/ahead --topic table", 11, &["table/0 has lost", "--as"]),
    ("cluster restore DIR/ahead --topic table --as saved", 0, &[]),
    ("kv get saved lost-key", 0, &["lost"]),
    ("cluster backup DIR/behind --topic plain --topic table", 0, &["!lost"]),
    ("cluster backup DIR/ahead --topic plain", 1, &[LOST, "another directory"]),
    ("cluster backup DIR/ahead --topic table", 1, &[LOST, "another directory"]),
    ("cluster backup DIR/new --topic plain --topic table --topic emptied", 0, &["!lost"]),
];

fn difference(cluster: &Cluster, turn: &Turn, (line, code, texts): &Row) -> Option<String> {
    let ran = cluster.dlog(line.replace("DIR", &turn.dir().display().to_string()).split(' ')).run();
    let output = format!("{}{}", ran.text(), ran.stderr);
    let holds = |text: &&str| {
        text.strip_prefix('!').map_or_else(|| output.contains(text), |it| !output.contains(it))
    };
    (ran.code != Some(*code) || !texts.iter().all(holds))
        .then(|| format!("not {code} with {texts:?}: {ran}"))
}

/// The states of the topics that a standby copies.
fn mirror(source: &Cluster, standby: &Cluster, topics: &str) -> Value {
    let line =
        format!("mirror run --once --no-groups -o json --source {} {topics}", source.servers());
    let report = standby.dlog(line.split(' ')).run().expect_codes(&[0, 10]).json();
    report["topics"]
        .as_array()
        .expect("a list")
        .iter()
        .map(|topic| topic["state"].clone())
        .collect()
}

/// Leaves two offsets of `plain` and `table` on n1, and loses two more, and all of `emptied`.
fn lose_records(turn: &Turn, cluster: &mut Cluster, [behind, ahead]: &[Cluster; 2]) {
    let back_up = |cluster: &Cluster, name| {
        cluster
            .dlog("cluster backup --topic plain --topic table".split(' '))
            .args([turn.dir().join(name)])
            .ok()
    };
    cluster.create_topic("plain", 1, &[]);
    cluster.create_topic("emptied", 1, &["--replicas", "1"]);
    cluster.dlog(["produce", "plain"]).stdin("first\nkept\n").ok();
    for line in [
        "partition move emptied/0 --replicas n2 --wait",
        "queue create jobs --topic plain --topic emptied",
        "consume plain --group early --count 1",
        "kv create table",
        "kv put table deleted-key old",
        "kv put table other-key kept-value",
    ] {
        run(cluster, line);
    }
    cluster.wait_healthy();
    in_segment(cluster.data_dir(0), "kept-value");
    back_up(cluster, "behind");
    mirror(cluster, behind, "--topic plain --topic table --topic emptied");
    cluster.nodes[0].kill();
    cluster.dlog(["produce", "plain", "--timeout", "60s"]).stdin("lost\nlost\n").ok();
    put(cluster, "emptied", "lost");
    run(cluster, "kv put table lost-key lost --timeout 60s");
    run(cluster, "kv delete table deleted-key");
    back_up(cluster, "ahead");
    assert_eq!(
        mirror(cluster, ahead, "--topic plain --topic table"),
        json!(["mirroring", "mirroring"])
    );
    kill_all(cluster);
}

#[test]
fn each_reader_knows_the_gap() {
    let turn = Turn::double("recover-readers");
    let mut cluster = Cluster::start(&turn, 3);
    let standbys = ["standby-behind", "standby-ahead"]
        .map(|name| Cluster::start_in(&turn.dir().join(name), 1, &[]));
    lose_records(&turn, &mut cluster, &standbys);
    recover(&cluster, &[0], "").expect_code(0);
    cluster.restart(0);
    ["plain", "emptied"].into_iter().for_each(|topic| put(&cluster, topic, "after"));
    run(&cluster, "kv put table other-key after --timeout 60s");
    // The gap then looks like any other hole.
    run(&cluster, "topic compact table --wait");

    let mut http = Http::to(&cluster.nodes[0]);
    let page = http.ask("GET /v1/topics/plain/records?count=1", "", "").json(200);
    assert_eq!((&page["left"], &page["warnings"]), (&json!(2), &Value::Null), "{page}");
    let page = http.ask("GET /v1/topics/plain/records?from=4", "", "").json(200);
    assert!(
        page["records"][0]["offset"] == 2_000_000_000
            && page["warnings"].to_string().contains(LOST),
        "{page}"
    );
    for (accept, from) in
        [("application/x-ndjson", 2), ("application/x-ndjson", 4), ("text/event-stream", 4)]
    {
        let request = format!("GET /v1/topics/plain/records?from={from}&count=1");
        let stream =
            Http::to(&cluster.nodes[0]).ask(&request, &format!("Accept: {accept}\r\n"), "");
        let body = String::from_utf8_lossy(&stream.body);
        assert_eq!(
            stream.header("dlog-warning").is_some_and(|text| text.contains(LOST)),
            from == 4
        );
        assert!(
            body.contains("after") && body.contains(LOST) == (accept == "text/event-stream"),
            "{body}"
        );
    }
    // A partition without a survivor has a gap that is too long to walk.
    for query in ["", "?newest=5"] {
        let page = http.ask(&format!("GET /v1/topics/emptied/records{query}"), "", "").json(200);
        assert_eq!(
            (&page["records"][0]["value"], &page["left"]),
            (&json!("after"), &Value::Null),
            "{page}"
        );
    }
    let topics = http.ask("GET /v1/topics?prefix=plain", "", "").json(200);
    assert_eq!(topics[0]["records"], 3, "{topics}");

    let [behind, ahead] = &standbys;
    assert_eq!(
        mirror(&cluster, behind, "--topic plain --topic table --topic emptied"),
        Value::from(["mirroring"; 3].to_vec())
    );
    assert_eq!(super::values(behind, "emptied"), ["after"]);
    assert_eq!(
        mirror(&cluster, ahead, "--topic plain --topic table"),
        json!(["diverged", "diverged"])
    );
    let wrong =
        Vec::from_iter(AT_THE_CLUSTER.iter().filter_map(|row| difference(&cluster, &turn, row)));
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn the_store_gives_the_records_in_a_gap_after_later_uploads() {
    let turn = Turn::take("recover-tiered");
    let ((mut cluster, folder), input) = (tier::start(&turn), Input::sample().first(3_000));
    tier::create_topic(&cluster, "emptied", 1, &["--replicas", "1"]);
    tier::create_topic(&cluster, "lagging", 1, &[]);
    run(&cluster, "partition move emptied/0 --replicas n2 --wait");
    tier::produce(&cluster, "lagging", &input.part(0..500));
    run(&cluster, "consume lagging --node n1 --follow --count 500");
    cluster.nodes[0].kill();
    let upload = |cluster: &Cluster, topic, records, beyond| {
        tier::produce(cluster, topic, &input.part(records));
        tier::wait_status(cluster, topic, "it is uploaded", |status| status.tiered_end > beyond);
    };
    upload(&cluster, "lagging", 500..2_000, 1_500);
    upload(&cluster, "emptied", 0..2_000, 1_500);
    kill_all(&mut cluster);
    recover(&cluster, &[0], "").expect_code(0).expect_says(&["dlog tier recover"]);
    cluster.restart(0);
    for topic in ["emptied", "lagging"] {
        upload(
            &cluster,
            topic,
            2_000..3_000,
            tier::status(&cluster, topic)[0].high_watermark.max(1_000_000_000),
        );
    }

    let saved = turn.dir().join("saved");
    let report =
        Verb::new("", ["tier", "recover", &folder.url(), "-o", "json"]).args([&saved]).ok().json();
    assert_eq!((&report["abandoned"], &report["missing"]), (&json!([]), &json!([])), "{report}");
    for topic in ["emptied", "lagging"] {
        let copy = format!("{topic}-saved");
        cluster.dlog(["cluster", "restore", "--topic", topic, "--as", &copy]).args([&saved]).ok();
        let found = super::values(&cluster, &copy);
        let old = found
            .iter()
            .zip(&input.events)
            .take_while(|(value, event)| **value == event.line)
            .count();
        let new = found[old..].iter().zip(&input.events[2_000..]);
        assert!(
            old > 1_500
                && new.len() > 0
                && new.into_iter().all(|(value, event)| *value == event.line),
            "{topic}: {old}"
        );
    }
}
