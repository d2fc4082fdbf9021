//! A node that joins replays group 0 from its first entry, through every old level. It must get the
//! catalogue that the release of that time has stored.

use crate::cli::stopped_node::StoppedNode;
use dlog_core::LogId;
use dlog_recovery::survey;
use dlog_replication::Catalogue;
use dlog_storage::StoreOptions;
use dlog_storage::directory::identity;
use std::fs::File;
use std::path::Path;

/// The commit of each release, and its level. The cluster of level 7 was recovered, so its log has
/// no first entry, and a new node gets a snapshot.
const RELEASES: [(&str, u32); 8] = [
    ("10476b0", 2),
    ("ce388af", 3),
    ("1d6f007a", 4),
    ("7605ddb7", 5),
    ("fcbbffba", 6),
    ("92af18e8", 8),
    ("ecb056ce", 9),
    ("4e92085c", 10),
];

fn unpack(commit: &str, into: &Path) {
    let path = format!("../tests/data/directories/released-{commit}.tar.zst");
    let unpacked = zstd::Decoder::new(File::open(path).expect("a fixture")).expect("zstd");
    tar::Archive::new(unpacked).unpack(into).expect("an archive");
}

/// The catalogue of a stopped node from its state store, and from its log alone.
fn stored_and_replayed(data_dir: &Path) -> [Catalogue; 2] {
    let node = StoppedNode::lock(data_dir, &[]).expect("a directory");
    let identity = identity::load(&node.disk, "").expect("it is intact").expect("an identity");
    let stored = node.catalogue().expect("a stored catalogue");
    let report = survey(&node.disk, &identity, StoreOptions::default(), None);
    let replicas = report.expect("its shards open").replicas;
    let group_zero = replicas.iter().find(|it| it.log == Some(LogId::GROUP_ZERO.0));
    let replayed = group_zero.expect("every node has group 0").catalogue();
    [stored, replayed.expect("its log is whole")]
}

#[test]
fn the_log_of_each_release_gives_the_catalogue_that_it_has_stored() {
    for (commit, level) in RELEASES {
        let folder = tempfile::tempdir().expect("a folder");
        unpack(commit, folder.path());
        let [stored, replayed] = stored_and_replayed(&folder.path().join("n1"));
        assert_eq!(stored.level(), level, "{commit}");
        // The applied indexes may differ by entries that are no commands.
        assert!(replayed.entries() == stored.entries(), "{commit}: {replayed:#?} {stored:#?}");
    }
}
