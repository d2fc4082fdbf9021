//! Tiered storage for any topic that was never compacted. It must change nothing that a reader
//! sees.

use super::life::Life;
use super::model::Topic;
use super::{Action, addresses, encryption, full, nodes, producers, replicas, topics};
use crate::tier::{self, Status};
use dlog_cluster_tests::wait;
use serde_json::json;
use std::time::{Duration, Instant};

/// What may happen while the store is away.
const EVENTS: [Action; 6] = [
    nodes::kill,
    nodes::restart,
    nodes::move_leader,
    nodes::move_replicas,
    addresses::move_one,
    replicas::change,
];
/// The exit code of a command that is refused as unsafe.
const UNSAFE: i32 = 11;
/// After a change of the leader, an idle partition may keep its last segment until the next record.
const NEXT_RECORD_AFTER: Duration = Duration::from_secs(20);

pub fn turn_on(life: &mut Life) {
    tiered_topic(life);
}

/// Turns tiering on for some topic, whose records then leave the disks as soon as they can.
fn tiered_topic(life: &mut Life) -> &'static str {
    let name = topics::some_where(life, |topic| !topic.was_compacted).name;
    full::discard_old_for(life, name, "--config remote.storage.enable=true");
    let line = format!(
        "topic alter {name} --config remote.storage.enable=true --config local.retention.ms=1"
    );
    life.note(format!("dlog {line}"));
    let ran = wait::until_ok("all nodes pass the check of the store", wait::LONG, || {
        let ran = life.user(&line).run();
        if ran.code == Some(UNSAFE) { Err(ran.to_string()) } else { Ok(ran) }
    });
    ran.expect_code(0);
    life.topic(name).tiering = Some(true);
    life.topic(name).settings.insert("local.retention.ms", 1);
    name
}

pub fn turn_off(life: &mut Life) {
    if let Some(topic) = life.available().iter().find(|topic| topic.tiering == Some(true)) {
        life.step(format!("topic alter {} --config remote.storage.enable=false", topic.name));
        life.topic(topic.name).tiering = Some(false);
    }
}

/// Waits until some encrypted records are only in the store.
pub fn wait_for_a_drop(life: &mut Life) {
    let name = tiered_topic(life);
    if life.topics[name].partitions.iter().all(|partition| partition.first_sealed().is_none()) {
        encryption::produce_to(life, name);
    }
    life.note(format!("wait until records of {name} are only in the store"));
    let mut written = Instant::now();
    wait::until("records leave the disks", wait::LONG, || {
        if written.elapsed() > NEXT_RECORD_AFTER {
            encryption::produce_to(life, name);
            written = Instant::now();
        }
        has_sealed_in_the_store(&life.topics[name], &tier::status(life.cluster(), name))
            .then_some(())
    });
}

pub fn unmount_for_a_moment(life: &mut Life) {
    let name = tiered_topic(life);
    life.note("unmount the store");
    life.store.unmount();
    producers::by_grpc_to(life, name);
    life.pick(&EVENTS)(life);
    life.note("mount the store");
    life.store.mount();
}

/// Replaces the store by an empty one, gives up what it had, and fills the new one.
pub fn lose_the_store(life: &mut Life) {
    life.start_all();
    life.wait_in_sync();
    life.note("lose the store, and run dlog tier reset");
    life.store.unmount();
    wait::until_ok("all nodes accept the new store", wait::LONG, || {
        let ran = life.admin("tier reset --yes").run();
        if ran.code == Some(0) { Ok(()) } else { Err(ran.to_string()) }
    });
    for Topic { name, .. } in life.available().into_iter().filter(|topic| topic.tiering.is_some()) {
        for (number, Status { tiered_end, .. }) in (0..).zip(tier::status(life.cluster(), name)) {
            life.step(format!("topic trim {name} --partition {number} --to {tiered_end} --yes"));
            life.partition(name, number).log_start = tiered_end;
        }
    }
    wait_for_a_drop(life);
    wait::until("no object is missed", wait::LONG, || {
        life.cluster().reasons("tier_damaged").is_empty().then_some(())
    });
}

/// Whether a reader of the whole topic gets a record that its leader's disk doesn't have.
fn needs_the_store(topic: &Topic, status: &[Status]) -> bool {
    let mut partitions = topic.partitions.iter().zip(status);
    partitions.any(|(partition, status)| {
        partition.from(0).first().is_some_and(|row| row.offset < status.local_start)
    })
}

fn has_sealed_in_the_store(topic: &Topic, status: &[Status]) -> bool {
    let mut partitions = topic.partitions.iter().zip(status);
    partitions.any(|(partition, status)| {
        partition.first_sealed().is_some_and(|offset| offset < status.local_start)
    })
}

/// `dlog tier status`, and no report of damage. Notes whether the next readers need the store.
pub fn status(life: &mut Life) {
    for topic in life.available() {
        let Some(enabled) = topic.tiering else {
            assert_eq!(
                life.user(&format!("tier status {} -o json", topic.name)).ok().json(),
                json!([])
            );
            continue;
        };
        let wanted =
            Vec::from_iter(topic.partitions.iter().map(|one| (enabled, one.log_start, one.end())));
        // A new leader may not know the last commit yet.
        let status = wait::until_ok(
            &format!("the status of {} is {wanted:?}", topic.name),
            wait::LONG,
            || {
                let status = tier::status(life.cluster(), topic.name);
                let got = Vec::from_iter(
                    status.iter().map(|one| (one.enabled, one.log_start, one.high_watermark)),
                );
                if got == wanted { Ok(status) } else { Err(format!("{status:?}")) }
            },
        );
        for one in &status {
            assert!(
                [one.log_start, one.local_start, one.tiered_end, one.high_watermark].is_sorted(),
                "{one:?}"
            );
        }
        if needs_the_store(&topic, &status) {
            life.saw("a read from the store");
        }
        if has_sealed_in_the_store(&topic, &status) {
            life.saw("decryption from the store");
        }
    }
    for code in ["tier_damaged", "tier_shared"] {
        assert_eq!(life.cluster().reasons(code).first(), None);
    }
}
