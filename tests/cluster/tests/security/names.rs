//! Names that users choose stay text: on the terminal, in the log, and in suggested commands.

use super::Secured;
use dlog_cluster_tests::{Turn, Verb, binary, wait};
use serde_json::Value;
use std::process::Command;

/// Names for which a grant exists.
const PRINTABLE: [&str; 5] =
    ["g --role admin", "x$(echo y);z", "it's `echo a` \"b\" \\ %s", "-h", "a\u{202e}b"];
/// Names with control characters. The second one forges a row.
const CONTROL: [&str; 3] = ["-x\x1b[2J\x1b]0;title\x07", "a\nforged  empty", "ends\n"];

/// Gives a suggested command to a real shell, as the admin.
#[track_caller]
fn paste(secured: &Secured, command: &str) {
    let ran = Command::new("sh")
        .args(["-c", &format!("dlog() {{ \"$BINARY\" \"$@\"; }}; {command}")])
        .env("BINARY", binary::dlog())
        .env("DLOG_SERVER", secured.cluster.servers())
        .env("DLOG_LOGIN", secured.path("certs/admin.login"))
        .output()
        .expect("sh runs");
    assert!(ran.status.success(), "{command}: {}", String::from_utf8_lossy(&ran.stderr));
}

#[track_caller]
fn assert_inert(text: &str) {
    assert!(!text.contains(['\x1b', '\x07', '\u{202e}']) && !text.contains("\nforged"), "{text:?}");
}

fn consume_as(secured: &Secured, group: &str) -> Verb {
    secured.dlog("consume t").args([format!("--group={group}")])
}

#[test]
fn a_pasted_grant_allows_that_group_and_nothing_else() {
    let turn = Turn::take("names-grant");
    let secured = Secured::closed(&turn, 1);
    secured.cluster.create_topic("t", 1, &[]);
    secured.user("shop", "--read t");
    let refusal = |group| {
        let ran = consume_as(&secured, group)
            .args(["--login", &secured.path("shop.login")])
            .run()
            .expect_code(1);
        assert_inert(&ran.stderr);
        ran.stderr
    };
    for group in PRINTABLE {
        let said = refusal(group);
        let command =
            said.split_once(", or: ").and_then(|(_, rest)| rest.rsplit_once(" (permission_denied"));
        paste(&secured, command.unwrap_or_else(|| panic!("no command in {said}")).0);
    }
    for group in CONTROL.into_iter().chain(["*"]) {
        assert!(!refusal(group).contains("dlog user grant"), "{group:?}");
    }
    let grants = secured.dlog("user describe shop -o json").ok().json()["grants"].take();
    let mut patterns = Vec::from_iter(
        grants.as_array().into_iter().flatten().filter_map(|g| g["pattern"].as_str()),
    );
    let mut expected = [&PRINTABLE[..], &["t"]].concat();
    patterns.sort_unstable();
    expected.sort_unstable();
    assert_eq!(patterns, expected);
    for line in ["user describe shop", "user list", "audit", "cluster close --dry-run"] {
        assert_inert(secured.dlog(line).ok().text());
    }
    assert_inert(&secured.cluster.nodes[0].stderr());
    secured.finish();
}

#[test]
fn a_pasted_command_reaches_the_group_that_it_names() {
    let turn = Turn::take("names-groups");
    let secured = Secured::closed(&turn, 1);
    let groups = [&PRINTABLE[..], &CONTROL].concat();
    secured.cluster.create_topic("t", 1, &[]);
    secured.dlog("produce t").stdin("a\nb\nc\n").ok();
    for group in &groups {
        consume_as(&secured, group).args(["-n", "1"]).ok();
    }
    assert_eq!(secured.dlog("group list").ok().text().lines().count(), 1 + groups.len());
    assert_inert(secured.dlog("group list").ok().text());
    assert_inert(secured.dlog("group describe --members --").args(&groups).ok().text());

    secured.dlog("topic trim t --to 2 --yes").ok();
    let health = wait::until_ok("health warns of each group", wait::LONG, || {
        secured.dlog("group list").ok();
        let health = secured.dlog("cluster health --verbose").ok().text().to_owned();
        if health.matches("group_lost_records").count() == groups.len() {
            Ok(health)
        } else {
            Err(health)
        }
    });
    assert_inert(&health);
    health
        .split('`')
        .filter(|part| part.starts_with("dlog group seek"))
        .for_each(|command| paste(&secured, command));
    let described = secured.dlog("group describe -o json --").args(&groups).ok().json();
    let committed =
        described.as_array().into_iter().flatten().map(|group| &group["positions"][0]["committed"]);
    assert_eq!(Vec::from_iter(committed.filter_map(Value::as_u64)), vec![2; groups.len()]);

    let asked = secured.dlog("group delete --").args(&groups).run().expect_code(2).stderr;
    assert_inert(&asked);
    paste(
        &secured,
        asked.lines().find_map(|line| line.split_once("say --yes: ")).expect("a command").1,
    );
    assert_eq!(secured.dlog("group list -o json").ok().text().trim(), "[]");
    secured.finish();
}
