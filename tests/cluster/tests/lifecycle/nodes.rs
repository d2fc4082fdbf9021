//! Operations on nodes, replicas and logins. They must change nothing that a reader sees.

use super::life::{Life, NODES, USER};
use super::model::Topic;
use super::{addresses, survivor};
use dlog_cluster_tests::cluster::entries;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::{Node, binary, wait};
use std::path::PathBuf;

/// The names of the nodes that hold a partition.
pub fn replicas_of(life: &Life, topic: &str, partition: u32) -> Vec<String> {
    wait::until_ok(&format!("{topic}/{partition} has replicas"), wait::LONG, || {
        let described = life.cluster().try_describe(topic)?;
        serde_json::from_value(described["partitions"][partition as usize]["replicas"].clone())
            .map_err(|_| described.to_string())
    })
}

pub fn move_replicas(life: &mut Life) {
    life.start_all();
    let movable =
        Vec::from_iter(life.available().into_iter().filter(|topic| topic.replicas < NODES));
    if movable.is_empty() {
        return move_leader(life);
    }
    let topic = life.pick(&movable);
    let partition = life.some_partition(&topic);
    move_a_replica(life, &topic, partition);
}

fn move_a_replica(life: &mut Life, topic: &Topic, partition: u32) {
    let mut replicas = replicas_of(life, topic.name, partition);
    let others = Vec::from_iter(
        (1..=NODES).map(|number| format!("n{number}")).filter(|node| !replicas.contains(node)),
    );
    replicas[life.random.below(topic.replicas)] = life.pick(&others);
    life.step(format!(
        "partition move {}/{partition} --replicas {} --wait --timeout 90s",
        topic.name,
        replicas.join(",")
    ));
    // Each node is a rack, and fewer than three replicas need all of theirs.
    let placement = life.admin("placement -o json").ok().json();
    let rack = placement["racks"]
        .as_array()
        .and_then(|all| all.iter().find(|rack| rack["rack"] == replicas[0]));
    let stopped = rack.and_then(|rack| rack["topics"].as_array());
    assert!(stopped.is_some_and(|topics| topics.contains(&topic.name.into())), "{placement}");
}

pub fn move_leader(life: &mut Life) {
    life.start_all();
    let topic = life.some_topic();
    life.cluster().wait_in_sync(topic.name);
    if topic.replicas > 1 {
        topic.numbered().for_each(|(partition, _)| transfer(life, topic.name, partition));
    }
}

/// Gives a partition another leader. All nodes must run.
pub fn change_leader(life: &mut Life, topic: &Topic, partition: u32) {
    life.cluster().wait_in_sync(topic.name);
    if topic.replicas > 1 {
        transfer(life, topic.name, partition)
    } else {
        move_a_replica(life, topic, partition)
    }
}

fn transfer(life: &mut Life, topic: &str, partition: u32) {
    let leader = life.cluster().leader_of(topic, partition);
    let followers = Vec::from_iter(
        replicas_of(life, topic, partition).into_iter().filter(|node| *node != leader),
    );
    let to = life.pick(&followers);
    life.step(format!("partition transfer {topic}/{partition} --to {to} --wait --timeout 90s"));
}

pub fn restart(life: &mut Life) {
    life.start_all();
    let node = life.some_node();
    life.note(format!("stop n{}", node + 1));
    if life.nodes()[node].options().binary == binary::dlog() {
        life.note("after its open segments were removed");
        remove_open_segments(&mut life.nodes()[node]);
    }
    let address = life.nodes()[node].options().client_address();
    let level =
        life.admin(&format!("cluster status -o json --server {address}")).ok().json()["level"]
            .as_u64();
    assert_eq!(life.nodes()[node].terminate(), 0);
    if level >= Some(7) {
        life.note("its journal moves to another folder, or back");
        let options = life.nodes()[node].options_mut();
        let setting =
            ("DLOG_JOURNAL_DIR".to_owned(), format!("{}-journals", options.data_dir.display()));
        if options.env.extract_if(.., |known| *known == setting).count() == 0 {
            options.env.push(setting);
        }
    }
    life.start_all();
}

/// Removes the newest segment of each replica, if the node has it open and so can save it.
fn remove_open_segments(node: &mut Node) {
    let handles = entries(format!("/proc/{}/fd", node.process().pid()).as_ref());
    let is_segment = |file: &PathBuf| file.extension().is_some_and(|end| end == "segment");
    for file in handles.iter().filter_map(|handle| std::fs::read_link(handle).ok()) {
        let newest = |dir| entries(dir).into_iter().filter(is_segment).max();
        if is_segment(&file) && file.parent().and_then(newest).as_ref() == Some(&file) {
            // Retention may have been faster.
            let _ = std::fs::remove_file(file);
        }
    }
}

/// The node stays down until an operation needs it.
pub fn kill(life: &mut Life) {
    life.start_all();
    let node = life.some_node();
    life.note(format!("kill -9 n{}", node + 1));
    life.nodes()[node].kill();
}

pub fn kill_all(life: &mut Life) {
    life.note("kill -9 all nodes");
    life.nodes().iter_mut().filter(|node| node.is_started()).for_each(Node::kill);
    life.start_all();
}

/// From the last release to this build, node by node. The first one also moves, and outlives the
/// others.
pub fn upgrade(life: &mut Life) {
    for node in 0..NODES {
        life.note(format!("upgrade n{}", node + 1));
        assert_eq!(life.nodes()[node].terminate(), 0);
        life.nodes()[node].set_binary(&binary::dlog());
        life.start_all();
        if node == 0 {
            addresses::move_nodes(life, &[node]);
            survivor::rescue(life, "n1", life.available(), None);
        }
    }
    life.cluster().wait_healthy();
    life.step("cluster finish-upgrade".to_owned());
}

/// From then on the user has only the new token, and every node refuses the old one.
pub fn rotate_token(life: &mut Life) {
    let Some(old) = life.user_login() else { return };
    life.start_all();
    let shown = life.user("login show").ok();
    let id =
        shown.text().lines().find_map(|line| line.strip_prefix("token_id=")).expect("a token's id");
    let new = life.dir.join(format!("after-{id}.login"));
    life.note("rotate the token");
    life.admin(&format!("token create {USER} --save")).args([&new]).ok();
    life.admin(&format!("token revoke {id}")).ok();
    life.login = Some(new);
    for node in &life.cluster().nodes {
        assert_eq!(
            Http::with_login(node, Some(&old)).ask("GET /v1/topics", "", "").status,
            401,
            "at {}",
            node.name()
        );
    }
}

/// A node's state store is rebuilt from the others'. All nodes survive, so nothing may be lost.
pub fn recover(life: &mut Life) {
    life.start_all();
    life.cluster().wait_healthy();
    let node = life.some_node();
    life.note(format!("kill -9 all nodes; rm n{}/state/CURRENT; dlog recover", node + 1));
    life.nodes().iter_mut().for_each(Node::kill);
    std::fs::remove_file(life.cluster().data_dir(node).join("state/CURRENT")).expect("our own");
    crate::recovery::recover(life.cluster(), &Vec::from_iter(0..NODES), "").expect_code(0);
    life.start_all();
}
