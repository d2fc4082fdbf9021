//! Nodes that come back under new addresses. The others keep the old ones in their settings.

use super::life::{Life, NODES};
use dlog_cluster_tests::cluster::Moved;

/// A node that is down stays so during the move, and must learn of it afterwards.
pub fn move_one(life: &mut Life) {
    let node = life.some_node();
    move_nodes(life, &[node]);
}

pub fn move_all(life: &mut Life) {
    move_nodes(life, &Vec::from_iter(0..NODES));
}

pub fn move_nodes(life: &mut Life, nodes: &[usize]) {
    let (moved, kills) =
        (life.pick(&[Moved::PeerPort, Moved::AllPorts]), life.pick(&[false, true]));
    let names = Vec::from_iter(nodes.iter().map(|node| format!("n{}", node + 1)));
    life.note(format!(
        "{} {names:?}, and start them with a new {moved:?}",
        if kills { "kill -9" } else { "stop" }
    ));
    for &node in nodes {
        let node = &mut life.nodes()[node];
        match (node.is_started(), kills) {
            (true, true) => node.kill(),
            (true, false) => assert_eq!(node.terminate(), 0),
            (false, _) => {}
        }
    }
    life.cluster_mut().restart_moved(nodes, moved);
    life.start_all();
    life.wait_in_sync();
}
