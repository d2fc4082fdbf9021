//! Every command works on a closed cluster that has records, by certificate and by token.

use crate::schemas::ORDER;
use crate::tier::{self, Folder};
use dlog_cluster_tests::{Cluster, Turn, Verb};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;

/// Commands that send no request to a cluster.
const LOCAL: [&str; 20] = [
    "dev",
    "serve",
    "cert new",
    "cert node",
    "cert server",
    "cert admin",
    "login show",
    "key new",
    "key show",
    "bench disk",
    "inspect segment",
    "inspect journal",
    "inspect log",
    "inspect ids",
    "id show",
    "verify",
    "recover",
    "tier recover",
    "completions",
    "version",
];

/// All other commands, in an order that works. `ME` is a name of this round, `./` its folder.
const REMOTE: &[&str] = &[
    "topic create ME",
    "topic alter ME --partitions 2 --yes",
    "produce ME -p 1",
    "consume ME --group ME",
    "offsets ME",
    "topic list",
    "topic describe ME",
    "topic trim ME -p 1 --to 1 --yes",
    "topic alter ME --config cleanup.policy=compact --yes",
    "topic compact ME -p 0",
    "group list",
    "group describe ME",
    "group seek ME --topic ME --to earliest",
    "cluster backup ./backup --topic ME",
    "group delete ME --yes",
    "topic delete ME --yes",
    "cluster restore ./backup",
    "queue create ME-jobs --topic ME --yes",
    "queue alter ME-jobs --retry-delay 0s",
    "queue work ME-jobs -- true",
    "queue seek ME-jobs --topic ME --to earliest",
    "queue renew ME-jobs RECEIPT",
    "queue list",
    "queue describe ME-jobs",
    "queue take ME-jobs --max-wait 1ms",
    "queue create ME-done --topic ME --yes",
    "queue release ME-done RECEIPT",
    "queue reject ME-done RECEIPT",
    "queue jobs ME-done --state dead",
    "queue retry ME-done --dead",
    "queue discard ME-done --dead --yes",
    "queue seek ME-done --topic ME --to earliest",
    "queue accept ME-done RECEIPT",
    "queue delete ME-done --yes",
    "topic create ME-2",
    "produce ME-2 --transactional-id ME",
    "transaction list",
    "transaction describe ME",
    "schema add orders-value ./order.avsc --schema-registry topic:ME-schemas",
    "schema list --schema-registry topic:ME-schemas",
    "schema show 1 --schema-registry topic:ME-schemas",
    "schema config --compatibility FULL --schema-registry topic:ME-schemas",
    "schema delete orders-value --schema-registry topic:ME-schemas",
    "schema adopt --schema-registry topic:ME-schemas",
    "id",
    "kv create ME-3",
    "kv put ME-3 key --if-absent",
    "kv get ME-3 key",
    "kv list ME-3",
    "kv watch ME-3 -n 1",
    "kv delete ME-3 key",
    "tier check",
    "topic alter ME-2 --config remote.storage.enable=true",
    "tier status ME-2",
    "tier reset --yes",
    "partition list",
    "partition describe ME/0",
    "partition transfer ME/0 --to n1",
    "partition move ME/0 --replicas n1 --dry-run",
    "placement",
    "user create ME --save ./first.login",
    "user grant ME --read ME",
    "user revoke ME --read ME",
    "user quota ME --produce 1MiB",
    "user password ME",
    "user password ME --delete",
    "apply ./declared.toml",
    "apply --export",
    "user list",
    "user describe ME",
    "token create ME --save ./second.login",
    "token list",
    "token revoke TOKEN",
    "user delete ME --yes",
    "cert revoke 0101010101010101010101010101010101010101010101010101010101010101 --dry-run",
    "cert show SERVER",
    "audit",
    "node list",
    "node describe n1",
    "node undrain n1",
    "node recommission n1",
    "cluster status",
    "cluster health",
    "cluster bundle ./bundle.tar.gz",
    "cluster defaults",
    "cluster finish-upgrade",
    "cluster open --dry-run",
    "bench produce --duration 100ms --warm-up 0s",
    "bench latency --duration 100ms --warm-up 0s",
    "bench transaction --duration 100ms --warm-up 0s --topic ME-2",
    "bench kv --duration 2s --warm-up 0s --operation swap --clients 2 --keys 10",
    "bench consume --duration 2s --topic ME",
];

/// Commands that the cluster judges and refuses as unsafe: it has only one node, and the
/// transaction is committed.
const UNSAFE: [&str; 4] = [
    "node drain n1",
    "node decommission n1",
    "node remove n1 --force",
    "transaction abort ME --yes",
];

/// The commands that `--help` lists, from these words on.
fn commands(words: &[&str]) -> Vec<String> {
    let help = Verb::new("", words).args(["--help"]).ok();
    let lists =
        help.text().split("\n\n").filter_map(|section| Some(section.split_once("ommands:\n")?.1));
    let names =
        lists.flat_map(str::lines).filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    let names = Vec::from_iter(names.filter(|name| !["", "help"].contains(name)));
    match words {
        _ if names.is_empty() => vec![words.join(" ")],
        [] => names.iter().flat_map(|name| commands(&[name])).collect(),
        _ => names.iter().map(|name| format!("{} {name}", words.join(" "))).collect(),
    }
}

#[test]
fn every_command_is_listed_here() {
    let all = commands(&[]);
    assert!(all.len() > REMOTE.len(), "{all:?}");
    for command in all {
        // tests/interop/sql/sql_server.py runs SQL with logins, and mirror/logins.rs the mirror.
        // test_kafka_shared_groups.py has the static member to remove.
        let others = [
            "group remove-member",
            "console",
            "cluster close",
            "sql serve",
            "sql export",
            "mirror check",
            "mirror run",
            "mirror status",
            "mirror promote",
            "mirror verify",
        ];
        let mut lines = LOCAL.iter().chain(REMOTE).chain(&UNSAFE).chain(&others);
        assert!(
            lines.any(|line| format!("{line} ").starts_with(&format!("{command} "))),
            "add `{command}`"
        );
    }
}

#[test]
fn every_command_works_by_certificate_and_by_token() {
    let turn = Turn::take("cli-logins");
    let store = Folder::new(turn.dir()).url();
    let mut cluster = Cluster::start_closed(turn.dir(), 1, &tier::flags(&store));
    let token = turn.dir().join("root.login");
    cluster.dlog(["user", "create", "root", "--role", "admin", "--save"]).args([&token]).ok();
    run_all(&cluster, "certificate", turn.dir());
    // Closing takes a certificate on purpose, so that nobody is locked out.
    cluster.dlog(["cluster", "close", "--yes"]).ok();
    cluster.login = Some(token);
    run_all(&cluster, "token", turn.dir());
    cluster.finish();
}

fn run_all(cluster: &Cluster, name: &str, dir: &Path) {
    let dir = dir.join(name);
    std::fs::create_dir(&dir).expect("a folder");
    let word = |word: &str| match word {
        "SERVER" => cluster.servers(),
        "TOKEN" => {
            let login = dlog_client::Login::read(dir.join("second.login")).expect("a login");
            login.token().expect("a token").id().to_owned()
        }
        _ => word.replace("ME", name).replace("./", &format!("{}/", dir.display())),
    };
    std::fs::write(dir.join("order.avsc"), ORDER).expect("a file");
    std::fs::write(dir.join("declared.toml"), format!("[topics.{name}-4]\n[users.{name}]"))
        .expect("a file");
    for line in REMOTE {
        let mut words = Vec::from_iter(line.split(' ').map(word));
        if line.ends_with("RECEIPT") {
            let job = cluster.dlog(["queue", "take", &words[2], "--max-wait", "60s"]).ok().json();
            words[3] = job["receipt"].as_str().expect("a receipt").to_owned();
        }
        cluster.dlog(words).stdin("trimmed\nkept\n").ok();
    }
    for line in UNSAFE {
        cluster.dlog(line.split(' ').map(word)).run().expect_code(11);
    }
    assert!(
        cluster.dlog(["consume", name]).ok().text().ends_with("kept\n"),
        "the restore brought it back"
    );
    assert!(through_console(cluster, &format!("/v1/topics/{name}/records")).contains("kept"));
}

/// The answer of `dlog console` to a GET.
fn through_console(cluster: &Cluster, path: &str) -> String {
    let mut command = super::command(cluster);
    let mut console =
        command.args(["console", "--port", "0"]).stdout(Stdio::piped()).spawn().expect("it starts");
    let mut output = BufReader::new(console.stdout.take().expect("piped"));
    let mut ask = || -> std::io::Result<String> {
        let (mut link, mut answer) = (String::new(), String::new());
        output.read_line(&mut link)?;
        let (address, secret) =
            link.trim().trim_start_matches("http://").split_once("/#secret=").unwrap_or_default();
        let mut socket = TcpStream::connect(address)?;
        write!(
            socket,
            "GET {path} HTTP/1.0\r\nHost: {address}\r\nAuthorization: Bearer {secret}\r\n\r\n"
        )?;
        socket.read_to_string(&mut answer).map(|_| answer)
    };
    let answer = ask();
    console.kill().and_then(|()| console.wait()).expect("it ends");
    answer.expect("an answer")
}
