//! Compaction of any topic that was never tiered. Between these operations a minimum lag holds
//! passes back, so the model knows exactly which records exist.

use super::life::Life;
use super::model::{Partition, Row, Topic};
use super::nodes::{self, replicas_of};
use super::readers::rows_of;
use super::{encryption, full, topics};
use dlog_cluster_tests::wait;
use std::collections::BTreeMap;

const LAG: &str = "min.compaction.lag.ms";
/// 36500 days.
const NEVER_MS: u64 = 3_153_600_000_000;

pub fn compact(life: &mut Life) {
    compact_some(life, false);
}

/// Also removes the tombstones.
pub fn purge(life: &mut Life) {
    compact_some(life, true);
}

fn compact_some(life: &mut Life, purges: bool) {
    let name = topics::some_where(life, |topic| topic.tiering.is_none()).name;
    encryption::produce_to(life, name);
    life.topic(name).was_compacted = true;
    let (before, keep) = (life.topics[name].clone(), if purges { "0" } else { "1d" });
    let policy = "--config cleanup.policy=compact,delete";
    full::discard_old_for(life, name, policy);
    life.step(format!(
        "topic alter {name} {policy} --config {LAG}=0 --config delete.retention.ms={keep} --yes"
    ));
    life.topic(name).partitions.iter_mut().for_each(|partition| remove_replaced(partition, purges));
    if life.random.below(3) == 0 {
        life.step(format!("topic compact {name} --timeout 60s"));
        nodes::kill(life);
        life.start_all();
    }
    life.note(format!("dlog topic compact {name} --wait"));
    // Tombstones need a second pass, and a leader may learn of the settings after the request.
    wait::until_ok(&format!("every replica of {name} is compacted"), wait::LONG, || {
        life.user(&format!("topic compact {name} --wait --timeout 60s")).ok();
        check_replicas(life, &before)
    });
    life.step(format!("topic alter {name} --config {LAG}={NEVER_MS} --yes"));
    life.topic(name).settings.insert(LAG, NEVER_MS);
    encryption::read_over_gaps(life, name);
}

/// What passes to the end of a partition do.
fn remove_replaced(partition: &mut Partition, purges: bool) {
    let rows = partition.from(0);
    let newest = BTreeMap::from_iter(rows.iter().map(|row| (&row.key, row.offset)));
    for row in rows.iter().filter(|row| row.key.is_some()) {
        if newest[&row.key] != row.offset {
            partition.removed.insert(row.offset);
        } else if purges && row.value.is_none() && row.offset + 1 < partition.end() {
            partition.removed.insert(row.offset);
            partition.purged.push(row.clone());
        }
    }
}

/// `Err` while a replica still has records that must go. At no moment may it give other values.
fn check_replicas(life: &Life, before: &Topic) -> Result<(), String> {
    for (number, partition) in life.topics[before.name].numbered() {
        for node in replicas_of(life, before.name, number) {
            let line =
                format!("consume {} -p {number} --node {node} --read linearizable", before.name);
            let (got, wanted) = (rows_of(life.user(&line)), partition.from(0));
            assert_eq!(values(&got), values(&before.partitions[number as usize].from(0)), "{line}");
            if got != wanted {
                return Err(format!(
                    "`{line}` gives {} records instead of {}",
                    got.len(),
                    wanted.len()
                ));
            }
        }
    }
    Ok(())
}

/// The offset of the value of each key that isn't deleted.
fn values(rows: &[Row]) -> BTreeMap<&String, u64> {
    let newest = BTreeMap::from_iter(rows.iter().filter_map(|row| Some((row.key.as_ref()?, row))));
    newest
        .into_iter()
        .filter(|(_, row)| row.value.is_some())
        .map(|(key, row)| (key, row.offset))
        .collect()
}

/// Whether tombstones were removed that a backup hasn't saved, and whether a deleted key would
/// therefore come back in a restore.
pub fn missed_tombstones(saved: &Topic, topic: &Topic) -> (bool, bool) {
    let (mut any, mut harmful) = (false, false);
    for (number, partition) in topic.partitions.iter().enumerate() {
        let saved = saved.partitions.get(number).map_or(&[][..], |saved| &saved.rows);
        let next = saved.last().map_or(0, |row| row.offset + 1);
        for tombstone in partition.purged.iter().filter(|row| row.offset >= next) {
            any = true;
            let revives = tombstone.key.as_ref().is_some_and(|key| values(saved).contains_key(key));
            // Below the log start, the backup would have missed it without compaction too.
            harmful |= revives && tombstone.offset >= partition.log_start;
        }
    }
    (any, harmful)
}
