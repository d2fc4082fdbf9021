//! `dlog cluster bundle` has what a bug report needs and nothing secret, also while nodes are down.

use dlog_client::Login;
use dlog_cluster_tests::cluster::entries;
use dlog_cluster_tests::{Cluster, NodeOptions, Turn};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

/// Every record and every key of the store contains it.
const MARKER: &str = "NotForOthers";

/// The files of an archive, by their paths below its one directory.
pub fn unpack(archive: &Path) -> BTreeMap<String, String> {
    let dir = archive.with_extension("unpacked");
    fs::create_dir(&dir).expect("our own folder");
    assert!(
        Command::new("tar")
            .arg("-xzf")
            .arg(archive)
            .arg("-C")
            .arg(&dir)
            .status()
            .expect("tar runs")
            .success()
    );
    let [top] = &entries(&dir)[..] else { panic!("not one directory: {:?}", entries(&dir)) };
    let paths = entries(top)
        .into_iter()
        .flat_map(|path| if path.is_dir() { entries(&path) } else { vec![path] });
    let name = |path: &Path| path.strip_prefix(top).expect("it is below").display().to_string();
    paths.map(|path| (name(&path), fs::read_to_string(&path).expect("a text"))).collect()
}

/// Three closed nodes that have keys for a store at this address.
fn start(dir: &Path, store: &TcpListener) -> Cluster {
    let endpoint = format!("http://{}", store.local_addr().expect("it is bound"));
    let keys = ["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"]
        .map(|name| (name, MARKER));
    let env = keys.into_iter().chain([("AWS_REGION", "us-east-1"), ("NO_PROXY", "127.0.0.1")]);
    let env = Vec::from_iter(env.map(|(name, value)| (name.to_owned(), value.to_owned())));
    let flags = ["--tier", "s3://history/dlog", "--tier-endpoint", &endpoint].map(str::to_owned);
    let node = |name| NodeOptions {
        flags: flags.to_vec(),
        env: env.clone(),
        ..NodeOptions::new(dir, name)
    };
    Cluster::form_closed(dir, ["n1", "n2", "n3"].map(node).into())
}

/// A part of the viewer's token and of each private key.
fn secrets(dir: &Path) -> Vec<String> {
    let key = |path: &str| {
        let text = fs::read_to_string(dir.join("certs").join(path)).expect("our own file");
        text.lines()
            .skip_while(|line| !line.contains("PRIVATE KEY"))
            .nth(2)
            .expect("a key")
            .to_owned()
    };
    let login = Login::read(dir.join("viewer.login")).expect("a login");
    let token = login.token().expect("a token").reveal()[16..59].to_owned();
    vec![MARKER.to_owned(), token, key("n1/tls.key"), key("admin.login")]
}

#[test]
fn it_has_every_node_that_answers_and_no_record_or_secret() {
    let turn = Turn::take("bundle");
    let store = TcpListener::bind("127.0.0.1:0").expect("a port");
    let mut cluster = start(turn.dir(), &store);
    let viewer = turn.dir().join("viewer.login");
    cluster.dlog(["user", "create", "viewer", "--role", "viewer", "--save"]).args([&viewer]).ok();
    cluster.create_topic("orders", 1, &["--config", "retention.ms=7d"]);
    let record =
        json!({"key": MARKER, "value": MARKER, "headers": [{"key": MARKER, "value": MARKER}]});
    cluster.dlog(["produce", "orders", "--format", "json"]).stdin(format!("{record}\n")).ok();
    cluster.dlog(["consume", "orders", "--group", "billing"]).ok();
    cluster.login = Some(viewer);

    let secrets = secrets(turn.dir());
    let bundle = |cluster: &Cluster, name: &str, timeout: &str| {
        let path = turn.dir().join(name);
        let ran = cluster
            .dlog(["cluster", "bundle", "-o", "json", "--timeout", timeout])
            .args([&path])
            .ok();
        assert_eq!(path.metadata().expect("it exists").permissions().mode() & 0o077, 0);
        let files = unpack(&path);
        for (name, text) in &files {
            assert!(
                !secrets.iter().any(|secret| text.contains(secret)),
                "a secret in {name}: {text}"
            );
        }
        assert_eq!(ran.json()["files"], json!(Vec::from_iter(files.keys())));
        assert_eq!(ran.json()["missing"], parsed(&files, "missing.json"));
        (files, ran)
    };
    let (files, _) = bundle(&cluster, "whole.tar.gz", "30s");
    assert_eq!(
        (parsed(&files, "missing.json"), files.len()),
        (json!([]), 6 + 3 * 4),
        "{:?}",
        files.keys()
    );
    assert_eq!(parsed(&files, "topics.json")[0]["config"]["retention.ms"], "604800000");
    assert_eq!(parsed(&files, "groups.json")[0]["group"], "billing");
    for (at, node) in ["n1", "n2", "n3"].into_iter().enumerate() {
        assert_eq!(parsed(&files, "versions.json")["nodes"][node], env!("CARGO_PKG_VERSION"));
        assert_eq!(parsed(&files, "status.json")["nodes"][at]["alive"], true);
        assert!(files[&format!("metrics/{node}.txt")].contains("dlog_build_info{"));
        let settings = parsed(&files, &format!("settings/{node}.json"));
        assert!(
            settings["name"] == node && settings["tier"].to_string().contains("s3://history/dlog"),
            "{settings}"
        );
    }
    let again = cluster.dlog(["cluster", "bundle"]).args([turn.dir().join("whole.tar.gz")]);
    again.run().expect_code(1).expect_says(&["already exists"]);
    let piped = turn.dir().join("piped.tar.gz");
    fs::write(&piped, cluster.dlog(["cluster", "bundle", "-"]).ok().stdout)
        .expect("our own folder");
    assert!(unpack(&piped).contains_key("health.json"));

    // The majority is lost: one node is gone, and one hangs.
    cluster.nodes[1].kill();
    cluster.nodes[2].pause();
    let (files, ran) = bundle(&cluster, "survivor.tar.gz", "5s");
    ran.expect_says(&["missing from the bundle", "metrics/n2.txt", "metrics/n3.txt"]);
    assert_eq!(parsed(&files, "health.json")["healthy"], false);
    for name in
        ["status.json", "topics.json", "metrics/n1.txt", "settings/n1.json", "stalls/n1.json"]
    {
        assert!(files.contains_key(name), "no {name}: {}", files["missing.json"]);
    }
    cluster.nodes[2].kill();
    cluster.finish();
}

#[track_caller]
fn parsed(files: &BTreeMap<String, String>, name: &str) -> Value {
    let text = files.get(name).unwrap_or_else(|| panic!("no {name}: {}", files["missing.json"]));
    serde_json::from_str(text).expect("JSON")
}
