//! The index as a part of its node: health, leaders, a full disk, memory, and erased values.

use super::{fails, run};
use crate::gaps;
use dlog_cluster_tests::http::Http;
use dlog_cluster_tests::usage::Memory;
use dlog_cluster_tests::{Cluster, Random, Turn, cluster, wait};
use std::path::Path;

#[test]
fn a_node_without_an_index_says_so_and_leads_no_table() {
    let turn = Turn::take("table-no-index");
    let mut cluster = Cluster::start(&turn, 3);
    run(&cluster, "kv create t");
    run(&cluster, "kv put t k v");
    let name = cluster.leader_of("t", 0);
    let (node, folder) =
        (cluster.index_of(&name), cluster.data_dir(cluster.index_of(&name)).join("kv"));
    cluster.nodes[node].terminate();
    std::fs::remove_dir_all(&folder).expect("our own folder");
    std::fs::write(&folder, "no folder").expect("our own folder");
    cluster.restart(node);
    assert_eq!(cluster.wait_reason("index_failed")["subject"], name);
    cluster.wait_in_sync("t");
    // The node may win an election, too.
    cluster.dlog(["partition", "transfer", "t/0", "--to", &name, "--timeout", "2s"]).run();
    run(&cluster, "kv put t k w --if-revision 0 --timeout 30s");
    wait::until("another node leads", wait::LONG, || {
        (cluster.leader_of("t", 0) != name).then_some(())
    });
    std::fs::remove_file(&folder).expect("our own file");
    cluster.wait_healthy();
    wait::until("it leads again", wait::LONG, || (cluster.leader_of("t", 0) == name).then_some(()));
    cluster.finish();
}

#[test]
fn a_small_table_is_read_after_a_crash_on_a_full_disk() {
    let turn = Turn::take("table-full-disk");
    let mut cluster = Cluster::start(&turn, 1);
    run(&cluster, "kv create t");
    gaps::write(
        &cluster,
        "t",
        (0..12_000).map(|number| (format!("k{}", number % 10), Some(number))),
    );
    cluster.nodes[0].kill();
    cluster.nodes[0].set_flags(&["--disk-reserve", "1000000GiB"]);
    cluster.nodes[0].start();
    cluster.wait_reason("disk_full");
    assert_eq!(run(&cluster, "kv get t k9 --timeout 30s").text(), "11999");
    cluster.nodes[0].kill();
}

fn is_stored(folder: &Path, value: &str) -> bool {
    let has_value =
        |bytes: Vec<u8>| bytes.windows(value.len()).any(|part| part == value.as_bytes());
    cluster::entries(folder).iter().filter_map(|file| std::fs::read(file).ok()).any(has_value)
}

#[test]
fn deleted_values_leave_the_files_of_the_index() {
    let turn = Turn::take("table-erased");
    let mut cluster = Cluster::start(&turn, 1);
    let (folder, values) = (cluster.data_dir(0).join("kv"), ["Zq8xW3pLm0Tb", "Hv5nR7cYd2Ks"]);
    for (table, value) in ["kept", "gone"].into_iter().zip(values) {
        run(&cluster, &format!("kv create {table}"));
        run(&cluster, &format!("kv put {table} k {value}"));
        run(&cluster, &format!("kv get {table} k"));
    }
    cluster.nodes[0].terminate();
    assert!(values.iter().all(|value| is_stored(&folder, value)), "a stop writes the index");
    cluster.restart(0);
    run(&cluster, "topic delete gone --yes");
    wait::until("the table's value is gone", wait::LONG, || {
        (!is_stored(&folder, values[1])).then_some(())
    });
    run(&cluster, "kv delete kept k");
    run(&cluster, "topic compact kept --wait");
    wait::until("the key's value is gone", wait::LONG, || {
        (!is_stored(&folder, values[0])).then_some(())
    });
    fails(&cluster, "kv get kept k", 4, "has no key");
    cluster.finish();
}

#[test]
fn watchers_that_do_not_read_take_little_memory() {
    const VALUES: usize = 30;
    let turn = Turn::take("table-unread-watches");
    let mut cluster = Cluster::start(&turn, 1);
    run(&cluster, "kv create t");
    let value = Vec::from_iter(
        Random::new("watches").bytes(900_000).into_iter().map(|byte| b'a' + byte % 26),
    );
    let put_all = |cluster: &Cluster| {
        (0..VALUES).for_each(|key| {
            drop(cluster.dlog(["kv", "put", "t", &key.to_string()]).stdin(&value[..]).ok())
        });
    };
    let watch = |cluster: &Cluster, from: &str| {
        let mut http = Http::to(&cluster.nodes[0]);
        http.send(
            &format!("GET /v1/topics/t/keys?from={from}"),
            "accept: text/event-stream\r\n",
            "",
        );
        assert_eq!(http.head().status, 200);
        http
    };
    put_all(&cluster);
    let _unread = Vec::from_iter(
        (0..255).map(|number| watch(&cluster, ["snapshot", "latest", "0:0"][number % 3])),
    );
    let mut reader = watch(&cluster, "latest");
    assert_eq!(reader.event().1["op"], "synced");
    std::thread::scope(|scope| {
        // Events without a key only keep the connection alive.
        let keys =
            std::iter::repeat_with(move || reader.event().1["key"].as_str().map(str::to_owned))
                .flatten();
        scope.spawn(|| assert!(keys.take(2).eq(["0", "1"]), "a watcher that reads gets its turns"));
        put_all(&cluster);
    });
    let peak = Memory::of(cluster.nodes[0].process().pid()).peak >> 20;
    println!("the node took {peak} MiB at most");
    assert!(peak < 512 + 192, "sizing.md promises less than {peak} MiB");
    cluster.finish();
}
