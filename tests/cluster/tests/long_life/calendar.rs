//! [`Calendar`]: restarts all nodes with later clocks.

use super::files_below;
use dlog_cluster_tests::{Cluster, Node, skip};
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

pub const DAY: Duration = Duration::from_hours(24);

pub struct Calendar {
    library: PathBuf,
    ahead: Duration,
    /// The true time of the last restart.
    restarted: SystemTime,
}

impl Calendar {
    pub fn new(test: &str) -> Option<Calendar> {
        let Some(library) = crate::clocks::library() else {
            skip(test, "libfaketime is missing (package faketime)");
            return None;
        };
        Some(Calendar { library, ahead: Duration::ZERO, restarted: SystemTime::now() })
    }

    pub fn restart_after(&mut self, cluster: &mut Cluster, time: Duration) {
        for node in &mut cluster.nodes {
            if node.is_started() {
                assert_eq!(node.terminate(), 0);
            }
            self.date_files(&node.options().data_dir);
        }
        (self.ahead, self.restarted) = (self.ahead + time, SystemTime::now());
        cluster.nodes.iter_mut().for_each(|node| self.start(node, self.ahead));
        cluster.nodes.iter_mut().for_each(Node::wait_ready);
    }

    pub fn start(&self, node: &mut Node, ahead: Duration) {
        let (library, ahead) =
            (self.library.display().to_string(), format!("+{}", ahead.as_secs()));
        let variables = [
            ("LD_PRELOAD", library.as_str()),
            ("FAKETIME", &ahead),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1"),
            ("NO_FAKE_STAT", "1"),
            ("FAKE_UTIME", "0"),
        ];
        node.options_mut().env =
            variables.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
        node.start();
    }

    /// The kernel has stamped the files of the last run with the true time.
    fn date_files(&self, dir: &Path) {
        for path in files_below(dir) {
            let file = File::open(path).expect("our own file");
            let modified = file.metadata().and_then(|it| it.modified()).expect("its time");
            if (self.restarted..=SystemTime::now()).contains(&modified) {
                file.set_modified(modified + self.ahead).expect("our own file");
            }
        }
    }
}
