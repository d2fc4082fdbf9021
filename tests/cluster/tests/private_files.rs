//! The machine's other users can't read records, also in folders that existed before the node.

use dlog_cluster_tests::{Cluster, NodeOptions, Turn, wait};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

fn mode(path: &Path) -> u32 {
    path.metadata().map_or(0, |found| found.permissions().mode() & 0o7777)
}

fn open_entries(dir: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(dir).expect("our own folder").flatten().map(|entry| entry.path());
    entries.filter(|path| mode(path) & 0o007 != 0).collect()
}

#[test]
fn folders_are_closed_and_the_group_keeps_its_rights() {
    // dlog leaves a sticky folder's mode as it is, like that of another user's folder.
    for (before, after) in [(0o775, 0o770), (0o1777, 0o1777)] {
        let turn = Turn::take(&format!("private-files-{before:o}"));
        let mut options = NodeOptions::new(turn.dir(), "n1");
        let [journal, store] = ["journal", "store"].map(|name| turn.dir().join(name));
        let folders = [options.data_dir.clone(), journal.clone(), store.clone()];
        for dir in &folders {
            fs::create_dir_all(dir).expect("our own folder");
            fs::set_permissions(dir, Permissions::from_mode(before)).expect("our own folder");
        }
        options.flags.push(format!("--journal-dir={}", journal.display()));
        options.flags.push(format!("--tier=file://{}", store.display()));
        let mut cluster = Cluster::form(vec![options]);
        cluster.create_topic("t", 1, &["--config", "remote.storage.enable=true"]);
        cluster.produce("t", "secret\n");
        for dir in &folders {
            assert_eq!((mode(dir), open_entries(dir)), (after, Vec::new()), "{}", dir.display());
        }

        // As version 0.9 has left them.
        assert_eq!(cluster.nodes[0].terminate(), 0);
        let opened =
            std::process::Command::new("chmod").args(["-R", "o+rX"]).args(&folders).status();
        assert!(opened.expect("chmod runs").success());
        cluster.restart(0);
        wait::until("all are closed again", wait::LONG, || {
            let is_closed = |dir: &PathBuf| mode(dir) & 0o007 == 0 || open_entries(dir).is_empty();
            folders.iter().all(is_closed).then_some(())
        });
        cluster.finish();
    }
}
