//! Ids during an upgrade: a node of version 0.2 sends clients on, and runs on a directory
//! that has a ceiling.

use super::{assert_rising, at, lines, parts};
use dlog_cluster_tests::{Cluster, NodeOptions, Turn, binary, skip};

#[test]
fn version_0_2_gives_none_and_keeps_the_ceiling() {
    let old = match binary::older("0.2.0") {
        Ok(old) => old,
        Err(why) => return skip("upgrade", &why),
    };
    let turn = Turn::take("ids-upgrade");
    let options = |name| NodeOptions { binary: old.clone(), ..NodeOptions::new(turn.dir(), name) };
    let mut cluster = Cluster::form(["n1", "n2", "n3"].map(options).into());
    let mut ids = Vec::new();
    for _ in 0..2 {
        at(&cluster.nodes[0], "id").run().expect_code(1).expect_says(&["too old to give ids"]);
        cluster.nodes[2].kill();
        cluster.nodes[2].set_binary(&binary::dlog());
        cluster.restart(2);
        ids.extend(lines(&at(&cluster.nodes[0], "id -n 3").ok()));
        cluster.nodes[2].kill();
        cluster.nodes[2].set_binary(&old);
        cluster.restart(2);
        assert!(cluster.data_dir(2).join("id-ceiling").exists());
    }
    assert_rising(&ids);
    assert!(ids.len() == 6 && ids.iter().all(|id| parts(*id).node == 3), "{ids:?}");
    cluster.finish();
}
