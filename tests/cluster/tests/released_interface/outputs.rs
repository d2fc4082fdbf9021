//! The keys that the commands print, in a cluster that has something of every kind.

use super::{Interface, json};
use crate::schemas::ORDER;
use crate::tier::Folder;
use dlog_cluster_tests::cluster::files_below;
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Verb, verb, wait};
use serde_json::Value;
use std::path::Path;

/// They run in this order. `./` is the test's folder, and `RECEIPT` that of a job that is taken for
/// it.
const COMMANDS: &[&str] = &[
    "cluster defaults --config retention.ms=30d -o json",
    "topic create events --partitions 2 --config protected=true --config compression.type=lz4",
    "topic alter events --config preallocate=true",
    "topic alter events --config leader.racks=a",
    "topic create latest --config cleanup.policy=compact",
    "topic create full --config retention.discard=new --config retention.bytes=1GiB",
    "topic create tiered --config remote.storage.enable=true --config segment.ms=100ms",
    "topic create jobs failed",
    "produce events -p 0 -k key -H name=value -v -o json",
    "produce latest -k key --transactional-id load -o json",
    "produce tiered",
    "produce jobs",
    "consume events --group readers -o json",
    "consume events -f json",
    "offsets events --at 2000-01-01 -o json",
    "topic compact latest --wait -o json",
    "group list -o json",
    "group describe readers --members -o json",
    "transaction list --all -o json",
    "transaction describe load -o json",
    "queue create work --topic jobs --dead-letter failed --lock 1h -o json",
    "queue alter work --deliveries 9 -o json",
    "queue take work --max-wait 60s",
    "queue accept work RECEIPT -o json",
    "queue renew work RECEIPT -o json",
    "queue release work RECEIPT --delay 1h -o json",
    "queue reject work RECEIPT --reason bad -o json",
    "queue jobs work --state locked -o json",
    "queue jobs work --state dead -o json",
    "queue jobs work --state ready -o json",
    "queue jobs work --state delayed -o json",
    "queue retry work --delayed --dry-run -o json",
    "queue list -o json",
    "queue describe work -o json",
    "queue retry work --dead --dry-run -o json",
    "queue discard work --dead --dry-run -o json",
    "schema add orders-value ./order.avsc -o json",
    "schema add unused-value ./order.avsc",
    "schema list -o json",
    "schema show 1 -o json",
    "schema config --compatibility FULL -o json",
    "schema delete unused-value -o json",
    "schema adopt -o json",
    "kv create table",
    "kv put table key value -o json",
    "kv get table key -o json",
    "kv list table -o json",
    "kv watch table -n 1 -o json",
    "kv put table other value",
    "kv delete table other -o json",
    "id -o json",
    "id show 4194316295 -o json",
    "key new ./reader.key -o json",
    "key show ./reader.key -o json",
    "cert show ./certs/n1/tls.crt -o json",
    "user create shop --read events --write events --save ./shop.login",
    "user quota shop --produce 1MiB",
    "user create root --role admin --save ./root.login",
    "user list -o json",
    "user describe shop -o json",
    "token list -o json",
    "login show --login ./shop.login -o json",
    "audit -o json",
    "topic list -o json",
    "topic describe events -o json",
    "topic describe latest -o json",
    "topic describe full -o json",
    "topic describe table -o json",
    "partition list -o json",
    "partition describe events/0 -o json",
    "placement -o json",
    "node list -o json",
    "node describe n1 -o json",
    "cluster status -o json",
    "cluster health -o json",
    "cluster finish-upgrade --dry-run -o json",
    "cluster backup ./backup --topic jobs --topic events -o json",
    "cluster restore ./backup --check -o json",
    "cluster restore ./backup --topic jobs --as restored -o json",
    "cluster bundle ./bundle.tar.gz -o json",
    "tier check -o json",
    "tier status tiered -o json",
    "mirror check --source SOURCE -o json",
    "mirror run --source SOURCE --once -o json",
    "mirror status --source SOURCE -o json",
    "mirror verify --source SOURCE -o json",
    "mirror promote --source SOURCE --yes -o json",
    "topic describe mirrored -o json",
    "bench produce --duration 100ms --warm-up 0s -o json",
    "bench latency --duration 100ms --warm-up 0s -o json",
    "bench transaction --duration 100ms --warm-up 0s -o json",
    "bench kv --duration 500ms --warm-up 0s --clients 2 --keys 10 -o json",
    "bench consume --duration 500ms --rate 100 -o json",
    "bench disk --dir ./ --duration 100ms -o json",
];

/// Runs a command, and adds the keys of its JSON under the longest name that `--help` has listed.
fn run(interface: &mut Interface, line: &str, verb: Verb) {
    let ran = verb.stdin("1\n2\n3\n4\n5\n6\n").run();
    if ran.code != Some(0) {
        interface.failures.push(ran.to_string());
    }
    let words = Vec::from_iter(line.split(' '));
    let mut command = format!("dlog {}", words[..2].join(" "));
    if !interface.lines.contains(&format!("command {command}")) {
        command = format!("dlog {}", words[0]);
    }
    let values = serde_json::Deserializer::from_slice(&ran.stdout).into_iter::<Value>();
    for value in values.map_while(Result::ok) {
        for key in json::keys(&value, "") {
            interface.add(format!("json {command}: {key}"));
        }
    }
}

pub fn observe(interface: &mut Interface, cluster: &Cluster, dir: &Path) {
    let source = Cluster::start_in(&dir.join("source"), 1, &[]);
    source.create_topic("mirrored", 1, &[]);
    source.dlog(["produce", "mirrored"]).stdin("one\n").ok();
    source.dlog(["consume", "mirrored", "--group", "mirrored"]).ok();
    std::fs::write(dir.join("order.avsc"), ORDER).expect("a file");

    let receipt = || cluster.dlog("queue take work --max-wait 60s".split(' ')).ok().json();
    let word = |word: &str| match word {
        "RECEIPT" => receipt()["receipt"].as_str().expect("a receipt").to_owned(),
        "SOURCE" => source.servers(),
        _ => word.replace("./", &format!("{}/", dir.display())),
    };
    for line in COMMANDS {
        run(interface, line, cluster.dlog(line.split(' ').map(word)));
    }
    source.finish();
    observe_member(interface, cluster, dir);
}

/// Describes a group while it has a member.
fn observe_member(interface: &mut Interface, cluster: &Cluster, dir: &Path) {
    let mut command = verb::command(&cluster.servers());
    command.args("consume events --group sharing --share --follow --login".split(' '));
    let _member = Process::start(command.arg(dir.join("root.login")), &dir.join("member.log"));
    let line = "group describe sharing --members -o json";
    wait::until("the member has its partitions", wait::LONG, || {
        let ran = cluster.dlog(line.split(' ')).run();
        (ran.code == Some(0) && ran.json()["state"] == "stable").then_some(())
    });
    run(interface, line, cluster.dlog(line.split(' ')));
}

/// Stops the nodes, and runs the commands that read their files.
pub fn observe_stopped(interface: &mut Interface, cluster: &mut Cluster, dir: &Path) {
    wait::until("the store has a record", wait::LONG, || {
        cluster.dlog(["produce", "tiered"]).stdin("more\n").ok();
        (crate::tier::status(cluster, "tiered")[0].tiered_end > 0).then_some(())
    });
    assert_eq!(cluster.nodes[2].terminate(), 0);
    cluster.wait_reason("node_down");
    run(interface, "cluster health", cluster.dlog(["cluster", "health", "-o", "json"]));
    for node in &mut cluster.nodes[..2] {
        assert_eq!(node.terminate(), 0);
    }
    let data = cluster.data_dir(0);
    let files = files_below(data);
    let largest = |extension: &str| {
        let of_kind =
            files.iter().filter(|file| file.extension().is_some_and(|it| it == extension));
        of_kind
            .max_by_key(|file| file.metadata().expect("it is there").len())
            .expect("there is one")
    };
    let segment = largest("segment");
    let recover_tier = format!("tier recover {}", Folder::new(dir).url());
    for (line, path) in [
        ("inspect segment", segment.as_path()),
        ("inspect log", segment.parent().expect("a log's folder")),
        ("inspect journal", largest("journal")),
        ("inspect ids", &data.join("id-ceiling")),
        ("verify --data-dir", data),
        ("recover --dry-run --data-dir", data),
        (&recover_tier, &dir.join("recovered")),
    ] {
        run(interface, line, Verb::new("", line.split(' ')).args([path]).args(["-o", "json"]));
    }
}
