//! Misuse at the start of a node: names, directories, ports, settings, a full disk. Each is told
//! clearly, with the right exit code, and harms nothing that runs or lies there.

use crate::misuse::Guard;
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Ran, Turn, Verb, scrape, skip, verb, wait};
use std::io::Write;
use std::os::unix::fs::DirBuilderExt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

/// A node that can't start says so within this.
const BOUND: Duration = Duration::from_secs(60);

/// Runs `dlog serve` and expects that it ends by itself.
#[track_caller]
fn refused(options: &NodeOptions) -> Ran {
    let ran = Verb::new("", options.args()).bound(BOUND).run();
    eprintln!("{}: exit {:?}: {}", ran.line, ran.code, ran.stderr.trim());
    assert!(!ran.stderr.lines().any(|line| line == "ready"), "{ran}");
    ran
}

#[test]
fn a_directory_that_it_may_not_write_to_is_told_with_both_users() {
    let turn = Turn::take("misuse-owner");
    let closed = turn.dir().join("closed");
    std::fs::DirBuilder::new().mode(0o500).create(&closed).expect("a folder");
    let user = rustix::process::getuid();
    // Without these capabilities, modes hold for root too.
    let prefix = ["setpriv", "--bounding-set=-dac_override,-dac_read_search", "--inh-caps=-all"]
        .map(String::from);
    let prefix = if user.is_root() { &prefix[..] } else { &[] };
    let open = NodeOptions::new(turn.dir(), "n1");
    let journal = vec!["--journal-dir".to_owned(), closed.display().to_string()];
    for options in [NodeOptions::new(&closed, "n1"), NodeOptions { flags: journal, ..open }] {
        let mut command = verb::command_behind(prefix, &dlog_cluster_tests::binary::dlog(), "");
        let ran = command.args(options.args()).output().expect("it starts");
        let (said, user) = (String::from_utf8_lossy(&ran.stderr), user.as_raw());
        assert_eq!(ran.status.code(), Some(1), "{said}");
        for part in [
            format!("runs as user {user}"),
            format!("closed belongs to user {user}"),
            "mode 0500".to_owned(),
        ] {
            assert!(said.contains(&part), "{part}: {said}");
        }
    }
}

#[test]
fn of_names_directories_and_ports() {
    let turn = Turn::take("misuse-start");
    let mut cluster = Cluster::start(&turn, 3);
    let guard = Guard::new(&cluster);
    let n1 = cluster.nodes[0].options().clone();
    let other = |name: &str| NodeOptions::new(&turn.dir().join("other"), name);

    // A second n1, with an empty directory and ports of its own, for the same cluster.
    let second = NodeOptions { initial_cluster: n1.initial_cluster.clone(), ..other("n1") };
    refused(&second).expect_codes(&[1, 12]).expect_says(&["n1"]);
    guard.assert_unchanged(&cluster, "a second n1");

    // A list that names a node twice, one that doesn't name this node, one that is nonsense.
    for (list, says) in [
        ("n1=127.0.0.1:1,n1=127.0.0.1:2", "n1"),
        ("n2=127.0.0.1:1", "n1"),
        ("nonsense", "nonsense"),
    ] {
        let options = NodeOptions { initial_cluster: Some(list.to_string()), ..other("n1") };
        refused(&options).expect_code(2).expect_says(&["--initial-cluster", says]);
    }

    // A directory in use.
    let in_use = NodeOptions { data_dir: n1.data_dir.clone(), ..other("n1") };
    refused(&in_use).expect_code(1).expect_says(&["use", &n1.data_dir.display().to_string()]);
    // Each port in use.
    for taken in [n1.client, n1.peer, n1.ops] {
        let mut options = other("lonely");
        match taken {
            port if port == n1.client => options.client = port,
            port if port == n1.peer => options.peer = port,
            port => options.ops = port,
        }
        refused(&options).expect_code(1).expect_says(&["use", &taken.to_string()]);
    }
    guard.assert_unchanged(&cluster, "directories and ports in use");

    // Another cluster's directory: of a cluster of one that had the same name, whose first start
    // died while it wrote who it is. What others leave in any folder makes it no stranger's.
    let mut stranger = Node::new(NodeOptions::new(&turn.dir().join("stranger"), "n3"));
    let dir = &stranger.options().data_dir;
    std::fs::create_dir_all(dir.join("lost+found")).expect("a folder");
    for (name, bytes) in
        [("identity.tmp", &b"DLOGIDN"[..]), (".gitkeep", b""), (".DS_Store", b"Bud1")]
    {
        std::fs::write(dir.join(name), bytes).expect("written");
    }
    stranger.start();
    stranger.wait_ready();
    assert_eq!(stranger.terminate(), 0);
    assert_eq!(cluster.nodes[2].terminate(), 0);
    let n3 = cluster.nodes[2].options().clone();
    let foreign = NodeOptions { data_dir: stranger.options().data_dir.clone(), ..n3.clone() };
    refused(&foreign).expect_code(12).expect_says(&["cluster"]);
    // And this cluster's directory under another name.
    let renamed = NodeOptions { name: "n2".to_string(), ..n3 };
    refused(&renamed).expect_codes(&[2, 12]).expect_says(&["n3"]);
    cluster.restart(2);
    guard.assert_unchanged(&cluster, "another cluster's directory");

    // The refused directory still works where it belongs.
    stranger.start();
    stranger.wait_ready();
    assert_eq!(stranger.terminate(), 0);
    cluster.finish();
}

#[test]
fn of_flags_and_keys() {
    // No node gets so far as to open a directory: no turn is needed.
    let dir = tempfile::tempdir().expect("a folder");
    let node = || NodeOptions::new(dir.path(), "n1");
    let with = |flags: &[&str]| NodeOptions {
        flags: flags.iter().map(|f| (*f).to_string()).collect(),
        ..node()
    };
    for (flags, says) in [
        (&["--nonsense", "1"][..], "--nonsense"),
        (&["--shards", "0"], "shards"),
        (&["--shards", "many"], "shards"),
        (&["--rack", "a/b"], "--rack"),
        (&["--advertise", "nowhere"], "--advertise"),
        (&["--config", "/nonexistent/dlog.toml"], "/nonexistent/dlog.toml"),
    ] {
        refused(&with(flags)).expect_code(2).expect_says(&[says]);
    }
    let file = dir.path().join("dlog.toml");
    for (text, says) in [
        ("nonsense = 1\n", "nonsense"),
        ("shards = \"many\"\n", "shards"),
        ("shards = \n", "dlog.toml"),
    ] {
        std::fs::write(&file, text).expect("a file");
        refused(&with(&["--config", &file.display().to_string()]))
            .expect_code(2)
            .expect_says(&[says]);
    }
    let environment =
        |name: &str, value: &str| Verb::new("", node().args()).env(name, value).bound(BOUND);
    environment("DLOG_SHARDS", "many").run().expect_code(2).expect_says(&["shards", "many"]);
    environment("DLOG_INSECURE", "maybe")
        .run()
        .expect_code(2)
        .expect_says(&["'DLOG_INSECURE'", "true or false"]);
    environment("DLOG_RACK", "a/b").run().expect_code(2).expect_says(&["DLOG_RACK is \"a/b\""]);
    // Empty ones count as unset: all that is wrong is the name.
    let empty = [
        "DLOG_JOIN",
        "DLOG_INITIAL_CLUSTER",
        "DLOG_INSECURE",
        "DLOG_SHARDS",
        "DLOG_CONFIG",
        "DLOG_ADVERTISE",
    ];
    let nameless = Verb::new("", ["serve", "--name", "a b", "--data-dir", "never-made"]);
    let nameless = empty.iter().fold(nameless, |verb, name| verb.env(name, "")).bound(BOUND);
    nameless.run().expect_code(2).expect_says(&["--name is \"a b\""]);
    Verb::new("", ["topic", "delete", "t"])
        .env("DLOG_SERVER", "")
        .run()
        .expect_code(2)
        .expect_says(&["--yes"]);
    let beyond = [
        "serve",
        "--name",
        "n1",
        "--data-dir",
        &node().data_dir.display().to_string(),
        "--listen",
        "0.0.0.0:7411",
    ];
    Verb::new("", beyond)
        .args(["--advertise", "db1:7411"])
        .run()
        .expect_code(2)
        .expect_says(&["--insecure"]);
    Verb::new("", ["serve"]).run().expect_code(2).expect_says(&["--name"]);
    assert!(!node().data_dir.exists(), "a refused start leaves no directory behind");
}

/// A file system of its own size, unmounted when it is dropped.
pub struct Tmpfs<'a>(pub &'a Path);

impl Tmpfs<'_> {
    pub fn mount(dir: &Path, options: &str) -> Result<(), String> {
        let out =
            Command::new("mount").args(["-t", "tmpfs", "-o", options, "tmpfs"]).arg(dir).output();
        let out = out.map_err(|e| format!("mount can't be run: {e}"))?;
        if out.status.success() {
            Ok(())
        } else {
            Err(String::from_utf8_lossy(&out.stderr).trim().to_string())
        }
    }
}

impl Drop for Tmpfs<'_> {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg(self.0).status();
    }
}

/// A node whose standard error doesn't lie beside its data, once `/readyz` says this.
fn start_with(turn: &Turn, options: &NodeOptions, says: &str) -> Process {
    let mut process =
        Process::start(verb::command("").args(options.args()), &turn.dir().join("n1.stderr"));
    wait::until_ok(&format!("the node says {says:?}"), BOUND, || {
        assert!(process.ended().is_none(), "the node ended; it said:\n{}", process.stderr());
        let said = scrape::get(options.ops, "/readyz", "*/*")?.body;
        if said.starts_with(says) { Ok(()) } else { Err(said) }
    });
    process
}

fn start(turn: &Turn, options: &NodeOptions) -> Process {
    start_with(turn, options, "ready")
}

fn terminate(process: &mut Process) {
    process.signal(rustix::process::Signal::TERM);
    assert_eq!(process.wait("the node", BOUND).code(), Some(0), "{}", process.stderr());
}

#[test]
fn without_space() {
    let turn = Turn::take("misuse-space");
    let small = turn.dir().join("small");
    std::fs::create_dir(&small).expect("a folder");
    if let Err(why) = Tmpfs::mount(&small, "size=1m") {
        return skip(
            "misuse_start::without_space",
            &format!("a small file system can't be mounted: {why}"),
        );
    }
    let mounted = Tmpfs(&small);
    // Standard error goes beside the mount: it must not fill it.
    let options = NodeOptions { data_dir: small.join("n1"), ..NodeOptions::new(turn.dir(), "n1") };
    refused(&options).expect_code(1).expect_says(&["space"]);
    // A second try says the same: the first left nothing that looks like damage.
    refused(&options).expect_code(1).expect_says(&["space"]);

    Tmpfs::mount(&small, "remount,size=1g").expect("a bigger file system");
    let mut process = start(&turn, &options);
    let address = options.client_address();
    Verb::new(&address, ["topic", "create", "t"]).ok();
    Verb::new(&address, ["produce", "t"]).stdin("a\n").ok();
    assert_eq!(Verb::new(&address, ["consume", "t"]).ok().text(), "a\n");
    terminate(&mut process);
    drop(mounted);
}

#[test]
fn on_a_disk_that_was_filled_meanwhile() {
    let turn = Turn::take("misuse-filled");
    let small = turn.dir().join("small");
    std::fs::create_dir(&small).expect("a folder");
    if let Err(why) = Tmpfs::mount(&small, "size=512m") {
        let test = "misuse_start::on_a_disk_that_was_filled_meanwhile";
        return skip(test, &format!("a small file system can't be mounted: {why}"));
    }
    let mounted = Tmpfs(&small);
    let options = NodeOptions { data_dir: small.join("n1"), ..NodeOptions::new(turn.dir(), "n1") };
    let address = options.client_address();
    let mut process = start(&turn, &options);
    Verb::new(&address, ["topic", "create", "t"]).ok();
    Verb::new(&address, ["produce", "t"]).stdin("before\n").ok();
    // A quarter of the reserve, which is an eighth of so small a disk.
    let ballast =
        || std::fs::metadata(options.data_dir.join("shard-0/ballast")).map_or(0, |file| file.len());
    wait::until("the ballast stands", BOUND, || (ballast() >= 16 << 20).then_some(()));
    terminate(&mut process);

    let filler = small.join("filler");
    let mut file = std::fs::File::create(&filler).expect("a file");
    while file.write_all(&[1; 4096]).is_ok() {}
    drop(file);
    let mut process = start_with(&turn, &options, "not ready: its disk is full");
    assert_eq!(ballast(), 0, "it was given back");
    assert_eq!(Verb::new(&address, ["consume", "t"]).ok().text(), "before\n");
    let refused = Verb::new(&address, ["produce", "t", "--timeout", "2s"]).stdin("refused\n").run();
    refused.expect_code(1).expect_says(&["disk_full"]);
    // What the metadata group writes has room in what the ballast took.
    Verb::new(&address, ["topic", "create", "u"]).ok();

    std::fs::remove_file(&filler).expect("it is there");
    Verb::new(&address, ["produce", "t", "--timeout", "60s"]).stdin("after\n").ok();
    assert_eq!(Verb::new(&address, ["consume", "t"]).ok().text(), "before\nafter\n");
    terminate(&mut process);
    drop(mounted);
}
