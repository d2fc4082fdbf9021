//! A node computes no future time from a clock that the others don't confirm.

use super::{coordinator, numbers, ok, receipts, take};
use crate::clocks;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Cluster, NodeOptions, Turn, skip, wait};
use std::path::PathBuf;
use std::time::{SystemTime, UNIX_EPOCH};

const MINUTE_MS: i64 = 60_000;

/// Three nodes with the topic `t`, and the files that set their clocks.
fn start(
    turn: &Turn,
    form: impl FnOnce(Vec<NodeOptions>) -> Cluster,
) -> Option<(Cluster, [PathBuf; 3])> {
    let Some(library) = clocks::library() else {
        skip("clocks", "libfaketime is missing (package faketime)");
        return None;
    };
    let files = [1, 2, 3].map(|number| turn.dir().join(format!("clock-{number}")));
    let options = files.iter().zip(1..).map(|(file, number)| {
        clocks::set_clock(file, "+0");
        let mut options = NodeOptions::new(turn.dir(), &format!("n{number}"));
        options.env = clocks::variables(&library, file);
        options
    });
    let cluster = form(options.collect());
    cluster.create_topic("t", 1, &[]);
    Some((cluster, files))
}

#[track_caller]
fn assert_in_ten_minutes(time_ms: i64, what: &str) {
    let now_ms = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis();
    let left_ms = time_ms - now_ms as i64;
    // The smallest error of a clock here is 50 s, and the answer took less than half of that.
    assert!(
        (10 * MINUTE_MS - 25_000..10 * MINUTE_MS + 1_000).contains(&left_ms),
        "{what}: {left_ms} ms"
    );
}

#[test]
fn every_duration_counts_from_the_agreed_time_or_is_refused() {
    let turn = Turn::take("wrong-clock-durations");
    let form = |options| Cluster::form_closed(turn.dir(), options);
    let Some((cluster, files)) = start(&turn, form) else { return };
    let saved = turn.dir().join("shop.login");
    ok(&cluster, &format!("user create shop --write t --save {} --timeout 60s", saved.display()));
    let login = dlog_client::Login::read(&saved).expect("a login");
    let delays =
        ["POST /v1/topics/t/records?delay=10m", "POST /v1/topics/t/records?lines&delay=10m"];
    // The commands ask the first node first.
    for (off, is_refused) in [("-3600", true), ("-50", false), ("+3600", true), ("+0", false)] {
        clocks::set_clock(&files[0], off);
        for request in delays {
            let ask = |node| {
                Http::with_login(&cluster.nodes[node], Some(&login)).ask(request, "", "job\n")
            };
            if is_refused {
                assert!(ask(0).json(503).to_string().contains("this node's clock"), "{request}");
            }
            let node = usize::from(is_refused);
            wait::until("the delay is taken", wait::LONG, || {
                (ask(node).status == 200).then_some(())
            });
            let last =
                ok(&cluster, "consume t --from -1 -o json --timeout 60s").json_lines().remove(0);
            let due = last["headers"][0]["value"].as_str().and_then(|text| text.parse().ok());
            assert_in_ten_minutes(due.expect("a time"), &format!("{request} at {off}"));
        }
        let saved = turn.dir().join(format!("token{off}")).display().to_string();
        ok(
            &cluster,
            &format!("token create shop --expires 10m --note at{off} --save {saved} --timeout 60s"),
        );
        let tokens = ok(&cluster, "token list -o json --timeout 60s").json();
        let tokens = tokens["tokens"].as_array().expect("a list");
        let token =
            tokens.iter().find(|token| token["note"] == format!("at{off}")).expect("a token");
        assert_in_ten_minutes(
            token["expires"].as_i64().expect("a time"),
            &format!("a token at {off}"),
        );
    }
    cluster.finish();
}

#[test]
fn a_token_expires_by_the_clocks_of_the_majority() {
    let turn = Turn::take("wrong-clock-tokens");
    let form = |options| Cluster::form_closed(turn.dir(), options);
    let Some((cluster, files)) = start(&turn, form) else { return };
    let [short, long] = [("short", "1s"), ("long", "1h")].map(|(user, life)| {
        let saved = turn.dir().join(user);
        ok(
            &cluster,
            &format!(
                "user create {user} --read t --expires {life} --save {} --timeout 60s",
                saved.display()
            ),
        );
        dlog_client::Login::read(&saved).expect("a login")
    });
    let status = |login| {
        Http::with_login(&cluster.nodes[0], Some(login)).ask("GET /v1/topics", "", "").status
    };
    wait::until("the short token expires", wait::LONG, || (status(&short) == 401).then_some(()));
    for off in ["-300", "+7200"] {
        clocks::set_clock(&files[0], off);
        wait::until(&format!("the node has compared its clock of {off}"), wait::LONG, || {
            ((status(&short), status(&long)) == (401, 200)).then_some(())
        });
    }
    cluster.finish();
}

#[test]
fn a_release_is_taken_by_a_coordinator_whose_clock_is_behind_and_keeps_its_delay() {
    let turn = Turn::take("wrong-clock-release");
    let Some((mut cluster, files)) = start(&turn, Cluster::form) else { return };
    ok(&cluster, "queue create q --topic t --lock 1h --timeout 60s");
    cluster.produce_numbers("t --timeout 60s", 0..1);
    let jobs = take(&cluster, "--max-wait 30s --timeout 60s");
    let wrong = coordinator(&cluster);
    clocks::set_clock(&files[wrong], "-3600");
    ok(&cluster, &format!("queue release q {} --delay 30m --timeout 60s", receipts(&jobs)));
    cluster.nodes[wrong].kill();

    cluster.produce_numbers("t --timeout 60s", 1..2);
    let taken = wait::until("a job comes", wait::LONG, || {
        Some(numbers(&take(&cluster, "--max-wait 2s --timeout 60s")))
            .filter(|jobs| !jobs.is_empty())
    });
    assert_eq!(taken, [1]);
    assert_eq!(super::describe(&cluster)["delayed"], 1);
    clocks::set_clock(&files[wrong], "+0");
    cluster.restart(wrong);
    cluster.finish();
}
