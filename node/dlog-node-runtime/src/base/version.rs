//! The version of this program, and whether it is too old for a cluster.

use dlog_replication::LEVEL;

/// The version of this program, as nodes report it to each other.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Why this program can't run in a cluster at this feature level; `None` if it can.
pub fn too_old(level: u32) -> Option<String> {
    (level > LEVEL).then(|| {
        format!(
            "the cluster's upgrade was finished: it is at feature level {level}, but dlog \
             {VERSION} supports only level {LEVEL}. Start this node with the version that the \
             others run"
        )
    })
}
