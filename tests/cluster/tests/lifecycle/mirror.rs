//! A standby that `dlog mirror` keeps: it has every record at its offset, and the groups' offsets.

use super::groups::{GROUPS, committed};
use super::life::Life;
use super::model::assert_rows;
use super::readers::rows_of;
use dlog_cluster_tests::Cluster;
use std::collections::BTreeMap;

pub struct Standby {
    pub cluster: Cluster,
    /// The id in the first cluster of each topic that it has.
    copied: BTreeMap<&'static str, u64>,
}

pub fn copy(life: &mut Life) {
    let (topics, file) = (life.available(), life.dir.join("source.properties"));
    if topics.is_empty() {
        return;
    }
    let login = life.login.as_ref().map(|_| life.user("login show --for java").ok().stdout);
    std::fs::write(&file, login.unwrap_or_default()).expect("our own folder");
    let (source, dir) = (life.cluster().servers(), life.dir.join("standby"));
    let start = || Standby { cluster: Cluster::start_in(&dir, 1, &[]), copied: BTreeMap::new() };
    let Standby { cluster, copied } = life.standby.get_or_insert_with(start);
    let mirror = |names: &[&str]| {
        // The model knows only what the first cluster's retention and compaction remove.
        let keep = "--config retention.ms=unlimited --config retention.bytes=unlimited --config \
                    cleanup.policy=delete";
        let line = format!(
            "mirror run --once --accept-loss --timeout 60s --source {source} {keep} --topic {}",
            names.join(" --topic ")
        );
        cluster.dlog(line.split(' ')).args(["--source-config"]).args([&file]).run()
    };
    for topic in &topics {
        if copied.insert(topic.name, topic.id).is_some_and(|before| before != topic.id) {
            mirror(&[topic.name]).expect_code(10).expect_says(&["source_recreated"]);
            cluster.dlog(["topic", "delete", topic.name, "--yes"]).ok();
        }
    }
    mirror(&Vec::from_iter(topics.iter().map(|topic| topic.name))).expect_code(0);
    let groups = BTreeMap::from_iter(GROUPS.iter().map(|group| (group, committed(cluster, group))));
    for topic in &topics {
        let mut rows = rows_of(cluster.dlog(["consume", topic.name]));
        // With a retention of its own, the copy keeps what the first cluster has deleted.
        rows.retain(|row| {
            let partition = &topic.partitions[row.partition as usize];
            row.offset >= partition.log_start && !partition.removed.contains(&row.offset)
        });
        assert_rows(&format!("the mirror of {}", topic.name), rows, topic.rows());
        for ((number, partition), (group, offsets)) in
            topic.numbered().flat_map(|one| groups.iter().map(move |group| (one, group)))
        {
            // Offsets that were deleted at the source stay.
            let (copy, wanted) =
                (offsets.get(&(topic.name.to_owned(), number)), partition.committed.get(*group));
            assert!(
                wanted.is_none() || copy == wanted,
                "{group} in {}/{number}: {copy:?} instead of {wanted:?}",
                topic.name
            );
        }
    }
}
