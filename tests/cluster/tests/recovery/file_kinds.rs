//! Every kind of file in a data directory, and the ways to damage it.

use super::{files, find, flip};
use std::fs;
use std::path::{Path, PathBuf};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum How {
    Flipped,
    Cut,
    Removed,
}

/// Their names, and patterns of their paths. Three neighbours are also damaged together.
pub const KINDS: [(&str, &[&str]); 21] = [
    ("records", &["shard-0/logs/1/*.segment"]),
    ("metadata", &["shard-0/logs/0/*.segment"]),
    ("coordinators", &["shard-0/logs/COORDINATOR/*.segment"]),
    ("indexes", &["*.index"]),
    ("producers", &["*.producers"]),
    ("checkpoint", &["shard-0/checkpoint-a"]),
    ("identity", &["identity"]),
    ("state-tables", &["state/*.sst"]),
    ("state-log", &["state/*.log"]),
    ("state-manifest", &["state/MANIFEST-*"]),
    ("state-current", &["state/CURRENT"]),
    ("journal", &["*.journal"]),
    ("state", &["state/*"]),
    ("identities", &["identity", "identity.spare"]),
    ("checkpoints", &["shard-0/checkpoint-*"]),
    ("boots", &["boots"]),
    ("ids", &["id-ceiling"]),
    ("table-index", &["kv/*"]),
    (
        "without-data",
        &[
            "lock",
            "timers",
            "shard-0/ballast",
            "shard-0/spares/*",
            "shard-0/clean-stop",
            "*.tmp",
            "trash/*",
        ],
    ),
    ("stamp", &["journal-dir"]),
    ("stamps", &["journal-dir*"]),
];

/// Whether only a node with `--journal-dir` has this kind.
pub fn needs_journal_dir(kind: usize) -> bool {
    KINDS[kind % KINDS.len()].0.starts_with("stamp")
}

fn matches(dir: &Path, file: &Path, pattern: &str) -> bool {
    let mut parts = Vec::from_iter(
        file.strip_prefix(dir).expect("inside").iter().map(|it| it.to_str().expect("ASCII")),
    );
    if let [_, "logs", log, ..] = &mut parts[..]
        && log.len() > 5
    {
        *log = "COORDINATOR";
    }
    let path = parts.join("/");
    pattern
        .split_once('*')
        .map_or(path == pattern, |(start, end)| path.starts_with(start) && path.ends_with(end))
}

fn of_kind(dir: &Path, kind: usize) -> Vec<PathBuf> {
    files(dir)
        .into_iter()
        .filter(|file| KINDS[kind].1.iter().any(|pattern| matches(dir, file, pattern)))
        .collect()
}

/// Fails unless the directory has every kind, and no other.
pub fn assert_complete(dir: &Path, has_peers: bool) {
    let known = Vec::from_iter((0..KINDS.len()).map(|kind| of_kind(dir, kind)));
    for file in files(dir).into_iter().filter(|file| !matches(dir, file, "*.segment")) {
        assert!(
            known.concat().contains(&file),
            "{} is a new kind of file; add it to KINDS",
            file.display()
        );
    }
    for (_, ((name, _), found)) in
        KINDS.iter().zip(known).enumerate().filter(|(kind, _)| !needs_journal_dir(*kind))
    {
        assert!(
            !found.is_empty() || (*name == "boots" && !has_peers),
            "the test makes no file of the kind {name}"
        );
    }
}

/// The files that are damaged on this node. Each node loses another segment of records.
pub fn chosen(dir: &Path, kind: usize, node: usize) -> Vec<PathBuf> {
    let mut all = of_kind(dir, kind);
    all.sort();
    if kind == 0 { vec![all.remove(node)] } else { all }
}

/// A flip hits one of the `texts`, if the file has any.
pub fn damage(file: &Path, how: How, texts: &[&str]) {
    let middle = file.metadata().expect("it exists").len() / 2;
    match how {
        How::Flipped if middle == 0 => {}
        How::Flipped => flip((
            file.to_owned(),
            texts.iter().find_map(|text| find(file, text)).unwrap_or(middle),
        )),
        How::Cut => fs::File::options()
            .write(true)
            .open(file)
            .and_then(|it| it.set_len(middle))
            .expect("our own"),
        How::Removed => fs::remove_file(file).expect("our own"),
    }
}
