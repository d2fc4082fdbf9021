//! The ways back from damage, from a lost majority, and from disks that were rolled back.

mod copies;
mod damage_table;
mod file_kinds;
mod gap_readers;
mod histories;
mod journal_dir;
mod lost_nodes;
mod power_cuts;
mod rescue;
mod rollbacks;
mod saturated;

use dlog_cluster_tests::cluster::entries;
use dlog_cluster_tests::{Cluster, Node, NodeOptions, Ran, Verb, wait};
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Runs `dlog recover` for one of these survivors.
fn recover_one(
    cluster: &Cluster,
    node: usize,
    survivors: &[usize],
    reports: &Path,
    flags: &str,
) -> Ran {
    let verb = Verb::new(
        "",
        format!("recover --accept-loss --yes -o json {flags} --data-dir").split_whitespace(),
    );
    let (verb, names) = (
        verb.args([cluster.data_dir(node)]),
        Vec::from_iter(survivors.iter().map(|it| cluster.nodes[*it].name())),
    );
    if names.len() == 1 {
        verb
    } else {
        verb.args(["--survivors", &names.join(","), "--reports"]).args([reports])
    }
    .run()
}

/// Runs it twice on each. Returns the last run, or the first that fails.
pub fn recover(cluster: &Cluster, survivors: &[usize], flags: &str) -> Ran {
    let (reports, mut last) = (tempfile::tempdir().expect("a folder"), None);
    for node in survivors.repeat(2) {
        if last.insert(recover_one(cluster, node, survivors, reports.path(), flags)).code != Some(0)
        {
            break;
        }
    }
    last.expect("there are survivors")
}

pub fn kill_all(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().filter(|node| node.is_started()).for_each(Node::kill);
}

/// Kills all nodes before one can notice the end of another, and begin a term.
fn kill_at_once(cluster: &mut Cluster) {
    cluster.nodes.iter_mut().filter(|node| node.is_started()).for_each(Node::pause);
    kill_all(cluster);
}

/// Saves the directories of these stopped nodes.
fn rescue(cluster: &Cluster, nodes: &[usize], backup: &Path) -> Ran {
    let dirs = nodes.iter().flat_map(|node| ["--data-dir".as_ref(), cluster.data_dir(*node)]);
    Verb::new("", ["cluster", "backup", "-o", "json"]).args([backup]).args(dirs).run()
}

fn start(cluster: &mut Cluster, nodes: &[usize]) {
    nodes.iter().for_each(|node| cluster.nodes[*node].start());
    nodes.iter().for_each(|node| cluster.nodes[*node].wait_ready());
}

/// Lets new nodes join.
fn add_nodes(cluster: &mut Cluster, dir: &Path, count: usize) {
    for _ in 0..count {
        let (name, certs) = (format!("n{}", cluster.nodes.len() + 1), dir.join("certs"));
        let mut options = NodeOptions {
            flags: vec!["--join".to_owned(), cluster.peers()],
            ..NodeOptions::new(dir, &name)
        };
        if cluster.login.is_some() {
            Verb::new("", ["cert", "node"])
                .args([&certs])
                .args([format!("{name}={}", options.peer_address())])
                .ok();
            options.flags.extend(["--certs".to_owned(), certs.join(name).display().to_string()]);
        }
        cluster.nodes.push(Node::new(options));
        cluster.restart(cluster.nodes.len() - 1);
    }
}

fn copy_folder(from: &Path, to: &Path) {
    let _ = std::fs::remove_dir_all(to);
    Verb::of("cp".as_ref(), "", ["-a", "--sparse=always"]).args([from, to]).ok();
}

fn files(dir: &Path) -> Vec<PathBuf> {
    entries(dir)
        .into_iter()
        .flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] })
        .collect()
}

fn segments(dir: &Path) -> Vec<PathBuf> {
    files(dir)
        .into_iter()
        .filter(|file| file.extension().is_some_and(|it| it == "segment"))
        .collect()
}

/// Where a text is in the first 20 MB of a file.
fn find(file: &Path, text: &str) -> Option<u64> {
    let mut bytes = Vec::new();
    std::fs::File::open(file).ok()?.take(20_000_000).read_to_end(&mut bytes).ok()?;
    memchr::memmem::find(&bytes, text.as_bytes()).map(|at| at as u64)
}

/// Waits until a segment below this folder has a text.
pub fn in_segment(dir: &Path, text: &str) -> (PathBuf, u64) {
    let found = |file: PathBuf| find(&file, text).map(|at| (file, at));
    wait::until(&format!("a segment has {text:.20}"), wait::LONG, || {
        segments(dir).into_iter().find_map(found)
    })
}

fn flip((file, at): (PathBuf, u64)) {
    let (file, mut byte) =
        (std::fs::File::options().read(true).write(true).open(file).expect("our own"), [0]);
    file.read_exact_at(&mut byte, at)
        .and_then(|()| file.write_all_at(&[byte[0] ^ 4], at))
        .expect("within the file");
}

/// Writes one batch, as it is.
fn put(cluster: &Cluster, topic: &str, value: &str) {
    cluster.dlog(["produce", topic, "--compression", "none", "--timeout", "60s"]).stdin(value).ok();
}

fn values(cluster: &Cluster, topic: &str) -> Vec<String> {
    cluster.consume(topic, None).into_iter().map(|row| row.value).collect()
}

fn offsets(cluster: &Cluster, topic: &str) -> Vec<u64> {
    cluster.consume(topic, None).into_iter().map(|row| row.offset).collect()
}

/// A new single node with what a backup has.
fn restored(backup: &Path) -> Cluster {
    let cluster = Cluster::start_in(&backup.with_extension("restored"), 1, &[]);
    cluster.dlog(["cluster", "restore", "--keep-offsets"]).args([backup]).ok();
    cluster
}
