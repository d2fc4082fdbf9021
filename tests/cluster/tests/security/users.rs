//! Users in the audit and in backups, and their quotas.

use super::Secured;
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Turn, full, short_or_full, verb, wait};
use serde_json::Value;

#[test]
fn a_backup_has_users_and_grants_but_no_secret() {
    let turn = Turn::take("users-backup");
    let [first, second] =
        ["first", "second"].map(|name| Secured::start(&turn.dir().join(name), 1, true));
    first.cluster.create_topic("orders", 1, &[]);
    first.user("shop", "--write orders* --group billing --role viewer --expires 7d");
    assert!(first.dlog("cluster health").ok().text().contains("WARNING token_expires"));
    first
        .dlog("user create shop --save ./twice.login")
        .run()
        .expect_code(1)
        .expect_says(&["exists"]);
    first.dlog("user create dry --dry-run --save ./twice.login").ok();
    assert!(!std::path::Path::new(&first.path("twice.login")).exists());
    first.dlog("user grant * --read orders").ok();
    first.dlog("user quota shop --produce 1MiB/s").ok();
    assert!(
        first
            .dlog("user describe shop --login ./shop.login")
            .ok()
            .text()
            .contains("read topic orders (every user)")
    );
    first
        .dlog("cluster backup ./backup --login ./shop.login")
        .ok()
        .expect_says(&["left out", "users"]);
    first.dlog("cluster backup ./backup").ok();

    let restore = || second.dlog("cluster restore").args([first.path("backup")]).ok();
    restore().expect_says(&["dlog token create"]);
    let users = |secured: &Secured| secured.dlog("user list -o json").ok().json();
    let mut expected = users(&first);
    expected["users"][1]["tokens"] = Value::Array(Vec::new());
    assert_eq!(users(&second), expected);
    second.dlog("token create shop --save ./shop.login").ok();
    second.dlog("produce orders --login ./shop.login").stdin("one\n").ok();
    second.dlog("topic delete orders --yes").ok();
    second.dlog("user revoke shop --write orders*").ok();
    restore();
    second
        .dlog("produce orders --login ./shop.login")
        .stdin("two\n")
        .run()
        .expect_code(1)
        .expect_says(&["shop may not write to topic orders."]);
    first.finish();
    second.finish();
}

#[test]
fn each_change_is_in_the_audit_once_while_leaders_die() {
    let turn = Turn::take("audit");
    let mut secured = Secured::closed(&turn, 3);
    secured.user("maker", "--admin t*");
    let mut expected = Vec::new();
    for round in 0..short_or_full(2, 20) {
        secured.cluster.wait_healthy();
        let health = secured.dlog("cluster health -o json").run().json();
        let leader = health["nodes"]
            .as_array()
            .expect("nodes")
            .iter()
            .position(|node| node["role"] == "leader")
            .unwrap_or(0);
        let names = Vec::from_iter((0..5).map(|number| format!("t{round:02}-{number}")));
        let verbs = names.iter().map(|name| {
            secured.dlog(&format!("topic create {name} --timeout 60s --login ./maker.login"))
        });
        let makers = Vec::from_iter(verbs.map(|verb| std::thread::spawn(|| verb.ok())));
        // Each round meets the commands at another point of their way.
        std::thread::sleep(std::time::Duration::from_millis(40 + 7 * round));
        secured.cluster.nodes[leader].kill();
        makers.into_iter().for_each(|maker| drop(maker.join().expect("made")));
        secured.cluster.restart(leader);
        expected.extend(names.iter().map(|name| format!("create topic {name}")));
    }
    let audit = secured.dlog("audit --user maker -o json").ok().json();
    let mut noted = Vec::from_iter(
        audit["changes"]
            .as_array()
            .expect("a list")
            .iter()
            .filter_map(|change| change["what"].as_str()),
    );
    noted.sort_unstable();
    assert_eq!(noted, expected);
    secured.finish();
}

#[test]
fn a_groups_members_show_only_the_topics_that_the_caller_may_see() {
    let turn = Turn::take("hidden-assignments");
    let secured = Secured::closed(&turn, 1);
    ["own", "hidden"].into_iter().for_each(|topic| secured.cluster.create_topic(topic, 1, &[]));
    secured.user("shop", "--read own");
    let mut member = verb::command(&secured.cluster.servers());
    member
        .args("consume own hidden --group shop --share --follow --login".split(' '))
        .arg(secured.path("certs/admin.login"));
    let _member = Process::start(&mut member, &turn.dir().join("member.log"));
    let seen_by = |login| {
        secured
            .dlog(&format!("group describe shop -o json --login {login}"))
            .run()
            .text()
            .to_owned()
    };
    wait::until("the member has its partitions", wait::LONG, || {
        seen_by("./certs/admin.login").contains("hidden").then_some(())
    });
    let seen = seen_by("./shop.login");
    assert!(seen.contains("\"own\"") && !seen.contains("hidden"), "{seen}");
    secured.finish();
}

/// A busy machine can only make the limited user slower, so the short form checks that bound alone.
#[test]
fn a_user_gets_its_quota_and_others_are_not_held_back() {
    const RATE: usize = 1 << 20;
    let turn = Turn::take("quota");
    let secured = Secured::closed(&turn, 1);
    let seconds = short_or_full(2, 30);
    // The first second is free.
    let input = format!("{}\n", "x".repeat(4095)).repeat((seconds + 1) * RATE / 4096);
    for user in ["limited", "free"] {
        secured.cluster.create_topic(user, 2, &[]);
        secured.user(user, &format!("--read {user} --write {user}"));
    }
    secured.dlog(&format!("user quota limited --produce {RATE} --consume {RATE}")).ok();
    for verb in ["produce --compression none", "consume"] {
        let runs = ["limited", "free"].map(|user| {
            let verb = secured
                .dlog(&format!("{verb} {user} --timeout 90s --login ./{user}.login"))
                .stdin(input.clone());
            std::thread::spawn(|| verb.ok())
        });
        let [limited, free] = runs.map(|run| run.join().expect("no error"));
        assert_eq!(limited.stdout.len(), free.stdout.len());
        let [share, of_free] = [limited, free].map(|ran| seconds as f64 / ran.took.as_secs_f64());
        eprintln!(
            "{verb}: the limited user got {:.0} % of its quota, the other {:.0} %",
            100.0 * share,
            100.0 * of_free
        );
        assert!(share < short_or_full(1.5, 1.1) && (!full() || (share > 0.9 && of_free > 2.0)));
    }
    secured.finish();
}

#[test]
fn a_quota_slows_commands_down_beyond_their_timeout_and_they_say_so() {
    let turn = Turn::take("quota-timeout");
    let secured = Secured::closed(&turn, 1);
    secured.cluster.create_topic("t", 3, &[]);
    secured.user("app", "--read t --write t");
    secured.dlog("user quota app --produce 64KiB --consume 64KiB").ok();
    // Twice the timeout at this rate.
    let input = format!("{}\n", "x".repeat(4095)).repeat(11 * 16);
    let run = |line: &str| secured.dlog(&format!("{line} --timeout 5s --login ./app.login"));
    let produced = run("produce t --compression none --batch-bytes 64KiB").stdin(input.clone());
    produced.ok().expect_says(&["quota"]);
    assert!(run("consume t").ok().expect_says(&["quota"]).text() == input);

    secured.dlog("cluster backup ./backup").ok();
    secured.dlog("user grant app --role admin").ok();
    run("cluster restore ./backup --topic t --as back").ok().expect_says(&["quota"]);
    secured.finish();
}

#[test]
fn a_login_has_the_addresses_of_all_nodes() {
    let turn = Turn::take("login-addresses");
    let secured = Secured::closed(&turn, 3);
    let mut all = Vec::from_iter(secured.cluster.servers().split(',').map(str::to_owned));
    let mut servers = secured.user("app", &format!("--server {}", all[1])).servers().to_vec();
    servers.sort();
    all.sort();
    assert_eq!(servers, all);

    for node in ["n4=127.0.0.1:40", "n5=127.0.0.1:50"] {
        secured.dlog(&format!("cert node ./certs {node}")).ok();
    }
    let settings = std::fs::read_to_string(secured.path("certs/n5/dlog.toml")).expect("a file");
    assert!(settings.contains(",127.0.0.1:40\""), "{settings}");
    secured.dlog("cert admin ./certs ada").ok();
    let ada = dlog_client::Login::read(secured.path("certs/ada.login")).expect("a login");
    assert_eq!(ada.servers().len(), 5);
    secured.finish();
}
