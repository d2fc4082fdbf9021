//! A watcher's copy equals the table.

use super::{open, run};
use crate::gaps::{self, COMPACTED};
use bytes::Bytes;
use dlog_client::table::{Entry, Event, If, ListOptions, Table, Watch, WatchFrom};
use dlog_cluster_tests::{Cluster, Turn, wait};
use std::collections::BTreeMap;
use tokio::runtime::Runtime;
use tokio_stream::StreamExt;

type Copy = BTreeMap<Bytes, Entry>;

/// Applies events until the copy is synced and equals a list. Returns the number of resets.
async fn catch_up(table: &Table, watch: &mut Watch, copy: &mut Copy) -> usize {
    let (mut options, mut listed, mut resets) = (ListOptions::default(), Copy::new(), 0);
    (options.prefix, options.values) = ("k".into(), true);
    let mut listing = table.list(options);
    while let Some(entry) = listing.next().await.expect("a list") {
        listed.insert(entry.key.clone(), entry);
    }
    while watch.cursor().is_none() || *copy != listed {
        match tokio::time::timeout(wait::LONG, watch.next())
            .await
            .expect("the copy becomes right")
            .expect("an event")
        {
            Event::Put(entry) => _ = copy.insert(entry.key.clone(), entry),
            Event::Delete(entry) => _ = copy.remove(&entry.key),
            Event::Reset(partition) => {
                copy.retain(|_, entry| entry.partition != partition);
                resets += 1;
            }
            _ => {}
        }
    }
    resets
}

#[test]
fn a_watcher_ends_with_the_right_table_though_its_tombstones_are_gone() {
    let (turn, runtime) = (Turn::take("table-watches"), Runtime::new().expect("a runtime"));
    let mut cluster = Cluster::start(&turn, 3);
    run(&cluster, &format!("kv create t --partitions 2 {COMPACTED}"));
    let write = |cluster: &Cluster, prefix: &str, keys: std::ops::Range<u64>, value| {
        gaps::write(cluster, "t", keys.map(|key| (format!("{prefix}{key}"), value)));
    };
    write(&cluster, "k", 0..2_500, Some(1));
    let (table, mut copy) = (runtime.block_on(open(&cluster, "t")), Copy::new());
    let mut watch = runtime.block_on(table.watch("k", WatchFrom::Snapshot)).expect("a watch");
    // These fall between the pages of its snapshot.
    write(&cluster, "k", 900..1_100, None);
    write(&cluster, "k", 980..990, Some(2));
    write(&cluster, "other", 0..10, Some(2));
    assert_eq!(runtime.block_on(catch_up(&table, &mut watch, &mut copy)), 0);

    let leader = cluster.index_of(&cluster.leader_of("t", 0));
    cluster.nodes[leader].kill();
    write(&cluster, "k", 0..50, Some(3));
    assert_eq!(runtime.block_on(catch_up(&table, &mut watch, &mut copy)), 0);
    cluster.restart(leader);
    cluster.wait_in_sync("t");

    let cursor: WatchFrom = watch.cursor().expect("synced").to_string().parse().expect("a cursor");
    drop(watch);
    write(&cluster, "k", 0..2_000, None);
    write(&cluster, "other", 0..10, Some(4));
    wait::until("the tombstones are gone", wait::LONG, || {
        run(&cluster, "topic compact t --wait");
        run(&cluster, "consume t -f json")
            .json_lines()
            .iter()
            .all(|record| !record["value"].is_null())
            .then_some(())
    });
    let mut watch = runtime.block_on(table.watch("k", cursor)).expect("a watch");
    assert_eq!((runtime.block_on(catch_up(&table, &mut watch, &mut copy)), copy.len()), (2, 500));

    run(&cluster, "topic delete t --yes");
    assert_eq!(
        runtime.block_on(watch.next()).expect_err("deleted").code(),
        dlog_client::ErrorCode::UnknownTopic
    );
    cluster.finish();
}

/// The error with which a watch ends.
async fn failure(watch: Watch) -> dlog_client::Error {
    let mut errors = watch.filter_map(Result::err);
    tokio::time::timeout(wait::LONG, errors.next()).await.expect("it ends").expect("an error")
}

#[test]
fn a_watch_ends_when_its_layout_or_its_cluster_is_another() {
    let (turn, runtime) = (Turn::take("table-watch-ends"), Runtime::new().expect("a runtime"));
    let mut cluster = Cluster::start(&turn, 1);
    let [hashed, grown, replaced] = ["hashed", "grown", "replaced"].map(|name| {
        run(&cluster, &format!("kv create {name} --partitions 2"));
        runtime
            .block_on(async { open(&cluster, name).await.watch("", WatchFrom::Latest).await })
            .expect("a watch")
    });
    run(&cluster, "topic alter hashed --config kv.partitioner=crc32 --yes");
    for change in
        ["--config kv.partitioner=none", "--partitions 4", "--config kv.partitioner=murmur2"]
    {
        run(&cluster, &format!("topic alter grown {change} --yes"));
    }
    let use_table = async {
        let table = open(&cluster, "hashed").await;
        for key in 0..20 {
            table.put(format!("k{key}"), "value").await?;
        }
        let revision = table.get("k0").await?.expect("it is there").revision;
        assert!(table.delete_if("k0", If::Revision(revision.plus(1))).await?.is_err());
        assert!(table.delete_if("k0", If::Revision(revision)).await?.is_ok());
        table.list(ListOptions::default()).collect::<Result<Vec<Entry>, _>>().await
    };
    assert_eq!(runtime.block_on(use_table).expect("no request fails").len(), 19);
    for watch in [hashed, grown] {
        assert!(runtime.block_on(failure(watch)).to_string().contains("have changed"));
    }
    cluster.nodes[0].kill();
    std::fs::remove_dir_all(cluster.data_dir(0)).expect("our own folder");
    cluster.restart(0);
    assert_eq!(runtime.block_on(failure(replaced)).code(), dlog_client::ErrorCode::WrongCluster);
    cluster.finish();
}
