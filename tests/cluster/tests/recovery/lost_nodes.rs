//! Nodes that are gone for good.

use super::{add_nodes, in_segment, kill_all, put, recover, recover_one, start, values};
use crate::gaps::run;
use crate::transactions::Writer;
use dlog_cluster_tests::{Cluster, Producing, Turn, Verb, full, skip, wait};
use std::collections::BTreeMap;
use std::time::Duration;

#[test]
fn two_of_three_under_load() {
    lose_the_majority(&Turn::take("recover-three"), 3);
}

#[test]
fn three_of_five_under_load() {
    lose_the_majority(&Turn::take("recover-five"), 5);
}

/// A group, a queue and a table that are in use. Returns an application's login.
fn fill(cluster: &Cluster, turn: &Turn) -> String {
    let (login, replicas) =
        (turn.dir().join("shop.login").display().to_string(), cluster.nodes.len().to_string());
    run(cluster, &format!("user create shop --read * --write * --group * --save {login}"));
    cluster.create_topic("load", 10, &[]);
    cluster.create_topic("t", 1, &["--replicas", &replicas]);
    cluster.dlog(["produce", "t"]).stdin("a\nb\n").ok();
    let table = format!("kv create table --replicas {replicas}");
    for line in [
        "queue create jobs --topic t",
        "queue work jobs -- true",
        "consume t --group g --count 1",
        &table,
        "kv put table key kept-value",
    ] {
        run(cluster, line);
    }
    in_segment(cluster.data_dir(0), "kept-value");
    cluster.wait_healthy();
    login
}

fn lose_the_majority(turn: &Turn, count: usize) {
    let mut cluster = Cluster::start_closed(turn.dir(), count, &[]);
    let (login, survivors) = (fill(&cluster, turn), Vec::from_iter(0..count / 2));
    let mut writer = Writer::new(&cluster, "open");
    let open = writer.open("t", 0, &["never committed"]);
    in_segment(cluster.data_dir(0), "never committed");
    let lines = Vec::from_iter((1..=3000).map(|line| format!("{line}:{line}")));
    let mut load = Producing::lines(
        &cluster,
        "load",
        lines,
        1000,
        &["--key-separator", ":", "--login", &login, "--timeout", "120s"],
    );
    load.allow(2000);
    load.wait_acked(1000);
    // The survivors miss the last acknowledged records.
    survivors.iter().for_each(|node| cluster.nodes[*node].kill());
    load.allow(2500);
    put(&cluster, "t", "lost");
    recover(&cluster, &survivors, "").expect_code(11).expect_says(&["answers", "--no-probe"]);
    kill_all(&mut cluster);
    let plan = recover(&cluster, &survivors, "").expect_code(0).json();
    assert_eq!(
        (plan["state"].as_str(), plan["transactions"][0]["commits"].as_bool()),
        (Some("recovered"), Some(false))
    );
    start(&mut cluster, &survivors);

    let produced = load.finish(2 * wait::LONG);
    assert!(
        produced.code == Some(0) || produced.stderr.contains("sequence"),
        "{}",
        produced.stderr
    );
    let rows = BTreeMap::from_iter(
        cluster
            .consume("load", None)
            .into_iter()
            .map(|row| ((row.partition, row.offset), row.value)),
    );
    for ack in &produced.acks {
        let log = plan["logs"]
            .as_array()
            .expect("a list")
            .iter()
            .find(|log| log["name"] == format!("load/{}", ack.partition));
        let [from, to] =
            ["from", "to"].map(|key| log.expect("planned")["gap"][key].as_u64().unwrap_or(0));
        let expected = (!(from..to).contains(&ack.offset)).then(|| ack.line.to_string());
        assert_eq!(rows.get(&(ack.partition, ack.offset)), expected.as_ref(), "{ack:?}");
    }
    assert!(open.try_commit().is_err());
    Writer::new(&cluster, "open").commit("t", 0, &["c"]);
    assert_eq!(
        run(&cluster, &format!("consume t --group g --login {login} --format %o=%v,")).text(),
        "1=b,2000000000=c,"
    );
    assert_eq!(run(&cluster, "queue take jobs --max-wait 60s").json()["value"], "c");
    run(&cluster, "kv put table key new --if-revision 0");

    cluster.nodes[count - 1].start();
    assert_eq!(cluster.nodes[count - 1].wait_end(), 12);
    add_nodes(&mut cluster, turn.dir(), count - survivors.len());
    cluster.wait_healthy();
    cluster.nodes[0].kill();
    assert_eq!(
        (values(&cluster, "t").concat(), cluster.consume("load", None).len()),
        ("abc".to_owned(), rows.len())
    );
    assert_eq!(run(&cluster, "kv get table key").text().trim(), "new");
    cluster.finish();
}

#[test]
fn five_nodes_lose_two_without_a_recovery() {
    let turn = Turn::take("five-lose-two");
    let mut cluster = Cluster::start(&turn, 5);
    cluster.create_topic("t", 1, &["--replicas", "5"]);
    run(&cluster, "queue create jobs --topic t");
    cluster.wait_healthy();
    cluster.nodes[..2].iter_mut().for_each(|node| node.kill());
    Writer::new(&cluster, "id").commit("t", 0, &["a"]);
    (0..24).for_each(|group| {
        assert_eq!(run(&cluster, &format!("consume t --group g{group}")).text(), "a\n")
    });
    assert_eq!(run(&cluster, "queue take jobs --max-wait 60s").json()["value"], "a");
    cluster.dlog(["cluster", "backup"]).args([turn.dir().join("backup")]).ok();
    for node in ["n1", "n2"] {
        let remove = || cluster.dlog(["node", "remove", node, "--force"]).run();
        wait::until_ok("it is removed", wait::LONG, || {
            Some(remove()).filter(|ran| ran.code != Some(0)).map_or(Ok(()), |ran| Err(ran.stderr))
        });
    }
    add_nodes(&mut cluster, turn.dir(), 2);
    cluster.wait_healthy();
    cluster.finish();
}

#[test]
fn a_recovery_can_be_cancelled_and_resumed() {
    let turn = Turn::take("recover-steps");
    let mut cluster = Cluster::start(&turn, 3);
    cluster.create_topic("t", 1, &[]);
    put(&cluster, "t", "a");
    recover(&cluster, &[0], "").expect_codes(&[1, 12]);
    kill_all(&mut cluster);
    assert_eq!(recover(&cluster, &[0, 1, 2], "").json()["state"], "not_needed");
    let step = |cluster: &Cluster, node, flags| {
        recover_one(cluster, node, &[0, 1], &turn.dir().join("reports"), flags)
    };
    assert_eq!(step(&cluster, 0, "").json()["missing_reports"][0], "n2");
    cluster.nodes[0].start();
    assert_eq!(cluster.nodes[0].wait_end(), 12);
    step(&cluster, 0, "--cancel").expect_code(0);
    assert_eq!(step(&cluster, 1, "").json()["state"], "waiting");
    step(&cluster, 0, "--rolled-back").expect_code(11);
    let plan = step(&cluster, 0, "").json()["plan"].take();

    // It looks so after a crash while the new state is written.
    let dir = cluster.data_dir(0);
    std::fs::rename(dir.join("identity"), dir.join("identity.recovering")).expect("our own");
    std::fs::remove_file(dir.join("state/CURRENT")).expect("our own");
    step(&cluster, 0, "--cancel").expect_code(11);
    (0..2).for_each(|node| assert_eq!(step(&cluster, node, "").json()["plan"], plan));
    start(&mut cluster, &[0, 1]);
    put(&cluster, "t", "b");
    assert_eq!(super::offsets(&cluster, "t"), [0, 1]);
    kill_all(&mut cluster);
    step(&cluster, 0, "").expect_code(11).expect_says(&["empty folder"]);
}

#[test]
fn the_two_sides_of_a_recovery_are_never_taken_for_one() {
    let turn = Turn::take("recover-sides");
    let mut cluster = Cluster::start(&turn, 3);
    let [reports, stale, backup] = ["reports", "stale", "backup"].map(|name| turn.dir().join(name));
    cluster.create_topic("t", 1, &[]);
    kill_all(&mut cluster);
    recover_one(&cluster, 0, &[0, 1], &reports, "").expect_code(0);
    super::copy_folder(&reports, &stale);
    recover_one(&cluster, 0, &[0], &reports, "--cancel").expect_code(2);
    recover_one(&cluster, 0, &[0, 1], &reports, "--cancel").expect_code(0);
    start(&mut cluster, &[0, 2]);
    put(&cluster, "t", "n2 lacks this");
    kill_all(&mut cluster);
    recover_one(&cluster, 1, &[0, 1], &stale, "").expect_code(0);
    recover(&cluster, &[0, 1], "--rolled-back")
        .expect_code(11)
        .expect_says(&["n1 has missed a recovery"]);

    let save = || {
        cluster.dlog(["cluster", "backup"]).args([
            backup.as_path(),
            "--data-dir".as_ref(),
            cluster.data_dir(0),
        ])
    };
    save()
        .args(["--data-dir".as_ref(), cluster.data_dir(1)])
        .run()
        .expect_code(1)
        .expect_says(&["each side"]);
    save().ok();
    recover(&cluster, &[1], "").expect_code(0);
    cluster.restart(1);
    cluster
        .dlog(["cluster", "restore"])
        .args([&backup])
        .run()
        .expect_code(11)
        .expect_says(&["t/0 has lost", "--as"]);
}

#[test]
fn ten_times_the_data_take_no_longer() {
    if !full() {
        return skip("ten_times_the_data_take_no_longer", "it measures; `make chaos` runs it");
    }
    let turn = Turn::alone("recover-time");
    let [small, large]: [Duration; 2] = [1, 10].map(|rounds| {
        let mut cluster = Cluster::start_in(&turn.dir().join(rounds.to_string()), 3, &[]);
        cluster.create_topic("t", 6, &[]);
        (0..rounds)
            .for_each(|_| put(&cluster, "t", &format!("{}\n", "x".repeat(1000)).repeat(50_000)));
        run(&cluster, "consume t --group g --count 1");
        assert_eq!(cluster.nodes[0].terminate(), 0);
        kill_all(&mut cluster);
        Verb::new("", ["recover", "--accept-loss", "--yes", "--data-dir"])
            .args([cluster.data_dir(0)])
            .ok()
            .took
    });
    eprintln!("recover: {small:?} for 50 MB, {large:?} for 500 MB");
    assert!(large < 2 * small);
}
