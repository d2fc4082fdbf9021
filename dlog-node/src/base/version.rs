//! Which version this is, and whether a cluster has gone beyond it.

use dlog_replication::LEVEL;

/// The version of this program, as nodes report it to each other.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Why this program can't be part of a cluster that has come to `level`; `None` if it can.
pub fn too_old(level: u32) -> Option<String> {
    (level > LEVEL).then(|| {
        format!(
            "the cluster's upgrade was finished: it is at level {level} of the catalogue, dlog {VERSION} understands only level \
             {LEVEL}. Start this node with the version that the others run"
        )
    })
}
