//! Changes of a topic's number of replicas. They must change nothing that a reader sees.

use super::life::{Life, NODES};
use super::nodes::replicas_of;
use super::{Action, addresses, nodes, producers, topics};

/// What may happen while the replicas change.
const EVENTS: [Action; 4] = [producers::by_kafka, nodes::kill, addresses::move_one, topics::grow];

/// Raises the number and lowers it, in either order.
pub fn raise_and_lower(life: &mut Life) {
    let topic = life.some_topic();
    let first = another_number(life, topic.replicas);
    let second =
        if first > topic.replicas { life.between(1, first as u64 - 1) as usize } else { NODES };
    for replicas in [first, second] {
        begin(life, topic.name, replicas);
        producers::by_grpc_to(life, topic.name);
        if replicas == second {
            life.pick(&EVENTS)(life);
        }
        finish(life, topic.name);
    }
}

/// One change, in which nothing is written.
pub fn change(life: &mut Life) {
    let topic = life.some_topic();
    let replicas = another_number(life, topic.replicas);
    begin(life, topic.name, replicas);
    finish(life, topic.name);
}

fn another_number(life: &mut Life, replicas: usize) -> usize {
    life.pick(&Vec::from_iter((1..=NODES).filter(|other| *other != replicas)))
}

fn begin(life: &mut Life, name: &str, replicas: usize) {
    life.start_all();
    life.cluster().wait_in_sync(name);
    life.step(format!("topic alter {name} --replicas {replicas}"));
    life.topic(name).replicas = replicas;
}

fn finish(life: &mut Life, name: &str) {
    life.start_all();
    life.step(format!(
        "topic alter {name} --replicas {} --wait --timeout 90s",
        life.topics[name].replicas
    ));
    for (number, _) in life.topics[name].numbered() {
        assert_eq!(
            replicas_of(life, name, number).len(),
            life.topics[name].replicas,
            "the replicas of {name}/{number}"
        );
    }
}
