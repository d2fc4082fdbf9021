//! The verbs of `dlog queue` and their routes, with good and bad input.

use super::{await_counts, coordinator, describe, dlog, numbers, ok, receipts, take, with_queue};
use dlog_cluster_tests::http::{Http, JSON};
use dlog_cluster_tests::kafka::{Kafka, text};
use dlog_cluster_tests::{Cluster, Turn, wait};
use kafka_protocol::messages::{AlterShareGroupOffsetsRequest, alter_share_group_offsets_request};
use serde_json::json;

#[test]
fn each_verdict_has_its_effect_and_an_old_receipt_has_none() {
    let turn = Turn::take("queue-verdicts");
    let cluster = with_queue(&turn, 5, "--retry-delay 0s");
    let jobs = take(&cluster, "-n 4");
    assert_eq!(
        (numbers(&jobs), &jobs[0]["delivery"], &jobs[0]["lock_ms"]),
        (vec![0, 1, 2, 3], &json!(1), &json!(30_000))
    );
    let settle = |verb: &str, at: usize| {
        dlog(&cluster, &format!("queue {verb} q {} -o json", receipts(&jobs[at..=at])))
    };
    for (verb, at) in [
        ("accept", 0),
        ("accept", 0),
        ("reject", 1),
        ("reject", 1),
        ("release", 2),
        ("release --delay 1h", 3),
    ] {
        assert_eq!(
            settle(verb, at).expect_code(0).json(),
            json!({"results": [{"receipt": jobs[at]["receipt"], "result": "ok"}]})
        );
    }
    await_counts(&cluster, &[("ready", 2), ("delayed", 1), ("dead", 1)]);
    let again = take(&cluster, "-n 9");
    assert_eq!((numbers(&again), &again[0]["delivery"]), (vec![2, 4], &json!(2)));
    for (verb, at) in
        [("accept", 2), ("reject", 2), ("release", 2), ("renew", 2), ("renew", 0), ("accept", 3)]
    {
        assert_eq!(
            settle(verb, at).expect_code(5).json()["results"][0]["result"],
            "lock_lost",
            "{verb} {at}"
        );
    }
    for line in ["queue seek q --topic t --to earliest", "queue delete q --yes"] {
        dlog(&cluster, line).expect_code(1).expect_says(&["2 of the queue's jobs are locked"]);
    }
    ok(&cluster, &format!("queue accept q {}", receipts(&again)));
    assert_eq!(describe(&cluster)["partitions"][0]["start"], 3);
    assert_eq!(ok(&cluster, "queue list -o json").json()[0]["protocol"], "queue");
    ok(&cluster, "queue seek q --topic t --to 3 --yes");
    assert_eq!(numbers(&take(&cluster, "-n 9")), [3, 4]);
    cluster.finish();
}

#[test]
fn bad_input_changes_nothing() {
    let turn = Turn::take("queue-refusals");
    let cluster = with_queue(&turn, 3, "--lock 1h");
    ok(&cluster, "topic create compacted --config cleanup.policy=compact");
    ok(&cluster, "queue create other --topic t");
    ok(&cluster, "consume t --group readers -n 2");
    let receipt = receipts(&take(&cluster, ""));
    let before = describe(&cluster);
    let usage = [
        "alter q --lock 999ms".to_owned(),
        "alter q --deliveries 1".to_owned(),
        "alter q --max-locked 10001".to_owned(),
        "alter q --retry-delay 61m".to_owned(),
        "alter q --from latest".to_owned(),
        "alter q --topic failed --from 3".to_owned(),
        "alter q".to_owned(),
        format!(
            "alter q --topic {}",
            Vec::from_iter((0..101).map(|number| format!("t{number}"))).join(",")
        ),
        "take q -n 1001".to_owned(),
        format!("accept q {receipt} {}", &receipt[1..]),
        format!("accept other {receipt}"),
        format!("accept q {}", vec![receipt.as_str(); 1001].join(" ")),
        format!("release q {receipt} --delay 8d"),
        format!("reject q {receipt} --reason {}", "x".repeat(257)),
    ];
    usage.iter().for_each(|line| drop(dlog(&cluster, &format!("queue {line}")).expect_code(2)));
    for (line, says) in [
        ("queue create q --topic t", "exists"),
        ("queue alter q --topic missing --lock 5s", "no topic missing"),
        ("queue alter q --dead-letter missing", "no topic missing"),
        ("queue alter q --dead-letter compacted", "compacted"),
        ("queue alter q --dead-letter t", "both"),
        ("queue alter none --lock 5s", "there is no queue"),
        ("queue take none", "there is no queue"),
        ("queue seek none --topic t --to 0", "there is no queue"),
        ("queue take readers", "not_a_queue"),
        ("queue delete readers --yes", "not_a_queue"),
        ("consume t --group q", "group_in_use"),
        ("consume t --group q --share", "group_in_use"),
    ] {
        dlog(&cluster, line).expect_code(1).expect_says(&[says]);
    }
    assert_eq!(describe(&cluster), before);
    ok(&cluster, "queue create readers --topic t").expect_says(&["goes on at the offsets"]);
    assert_eq!(numbers(&ok(&cluster, "queue take readers -n 9").json_lines()), [2]);
    cluster.finish();
}

#[test]
fn a_queue_begins_where_its_topic_ended_when_it_was_added() {
    let turn = Turn::take("queue-starts");
    let cluster = with_queue(&turn, 3, "--from latest");
    cluster.produce_numbers("t", 3..4);
    ok(&cluster, "topic alter t --partitions 2 --yes");
    cluster.produce_numbers("t -p 1", 4..5);
    let mut jobs = numbers(&take(&cluster, "-n 9 --timeout 60s"));
    jobs.extend(numbers(&take(&cluster, "-n 9")));
    jobs.sort_unstable();
    assert_eq!(jobs, [3, 4]);

    ok(&cluster, "topic delete t --yes");
    assert!(
        take(&cluster, "").is_empty()
            && ok(&cluster, "queue describe q").text().contains("topic t doesn't exist")
    );
    ok(&cluster, "topic create t");
    cluster.produce_numbers("t", 7..9);
    assert_eq!(numbers(&take(&cluster, "-n 9")), [7, 8]);

    let lines = [1_700_000_000_000_u64, 1_700_000_060_000]
        .map(|ms| format!("{}\n", json!({"timestamp": ms, "value": ms.to_string()})));
    cluster.dlog(["produce", "failed", "--format", "json"]).stdin(lines.concat()).ok();
    ok(&cluster, "queue alter q --topic failed --from @2023-11-14T22:14:00Z");
    assert_eq!(numbers(&take(&cluster, "-n 9")), [1_700_000_060_000]);
    cluster.finish();
}

#[test]
fn kafkas_seek_in_one_partition_leaves_the_others_of_a_new_topic_at_their_end() {
    use alter_share_group_offsets_request::AlterShareGroupOffsetsRequestTopic as Topic;
    let turn = Turn::take("queue-kafka-seek");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 2, &[]);
    (0..2).for_each(|partition| {
        cluster.produce_numbers(&format!("t -p {partition}"), partition..partition + 1)
    });
    let topic = Topic::default()
        .with_topic_name(text("t").into())
        .with_partitions(vec![Default::default()]);
    let request = AlterShareGroupOffsetsRequest::default()
        .with_group_id(text("q").into())
        .with_topics(vec![topic]);
    let node = &cluster.nodes[coordinator(&cluster)];
    wait::until("the start is moved", wait::LONG, || {
        (Kafka::to(node).ask(0, &request).error_code == 0).then_some(())
    });
    await_counts(&cluster, &[("ready", 1)]);
    assert_eq!(numbers(&take(&cluster, "-n 9")), [0]);
    cluster.finish();
}

#[test]
fn curl_is_a_worker() {
    let turn = Turn::take("queue-http");
    let cluster = Cluster::start(&turn, 1);
    ok(&cluster, "topic create t failed");
    let mut http = Http::to(&cluster.nodes[0]);
    assert_eq!(http.ask("POST /v1/queues/q/take", "", "").json(404)["code"], "unknown_group");
    let change = json!({"topics": ["t"], "settings": {"lock_ms": 60_000, "dead_letter": "failed"}})
        .to_string();
    assert_eq!(http.ask("PUT /v1/queues/q", JSON, &change).json(200), describe(&cluster));
    assert_eq!(http.ask("POST /v1/queues/q/take", "", "").json(200), json!({"jobs": []}));
    http.send("POST /v1/queues/q/take?count=5&max_wait=20s", "", "");
    cluster.dlog(["produce", "t"]).stdin(&b"\xff\0\n"[..]).ok();
    let job = http.reply().json(200)["jobs"][0].take();
    assert_eq!(job["value"], json!({"base64": "/wA="}));
    let body = json!({"receipts": [job["receipt"]]}).to_string();
    for (request, body) in [
        ("PUT /v1/queues/q", r#"{"settings":{"lock_ms":1}}"#),
        ("PUT /v1/queues/q", r#"{"settings":{"lock":"1s"}}"#),
        ("POST /v1/queues/q/take?max_wait=21s", ""),
        ("POST /v1/queues/q/take", r#"{"count":5}"#),
        ("POST /v1/queues/q/accept", r#"{"receipts":["x"]}"#),
        ("POST /v1/queues/q/accept?delay=1s", &body),
        ("POST /v1/queues/q/release?delay=8d", &body),
    ] {
        assert_eq!(http.ask(request, JSON, body).status, 400, "{request} {body}");
    }
    for (verb, result) in
        [("renew", "ok"), ("reject?reason=no+good", "ok"), ("release", "lock_lost")]
    {
        assert_eq!(
            http.ask(&format!("POST /v1/queues/q/{verb}"), JSON, &body).json(200)["results"][0]["result"],
            result
        );
    }
    await_counts(&cluster, &[("dead", 1)]);
    assert!(ok(&cluster, "consume failed -f %h").text().ends_with("__dlq.errors.message=no good"));

    // A take whose client has left uses up no delivery.
    http.send("POST /v1/queues/q/take?max_wait=20s", "", "");
    drop(http);
    cluster.produce_numbers("t", 0..1);
    let jobs = wait::until("the job is ready", wait::LONG, || {
        Some(take(&cluster, "")).filter(|jobs| !jobs.is_empty())
    });
    assert_eq!(jobs[0]["delivery"], 1);
    cluster.finish();
}

#[test]
fn deleted_topics_give_way_to_new_ones() {
    let turn = Turn::take("queue-many-topics");
    let cluster = with_queue(&turn, 0, "");
    let names = Vec::from_iter((1..100).map(|number| format!("day{number}")));
    ok(&cluster, &format!("topic create {} --partitions 1 --timeout 60s", names.join(" ")));
    ok(&cluster, &format!("queue alter q --topic {} --timeout 60s", names.join(" --topic ")));
    dlog(&cluster, "queue alter q --topic failed").expect_says(&["100 topics at most"]);
    ok(&cluster, "topic delete day1 day2 --yes");
    ok(&cluster, "queue alter q --topic failed");
    assert_eq!(describe(&cluster)["topics"].as_array().map(Vec::len), Some(99));
    cluster.finish();
}
