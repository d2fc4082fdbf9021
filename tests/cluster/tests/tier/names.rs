//! Nothing is dropped, deleted or recovered by a name or a number alone.

use super::folder::copy_folder;
use super::{Folder, LOCAL_BYTES, TOPIC};
use crate::gaps::run;
use crate::tier;
use dlog_cluster_tests::{Cluster, Input, Turn, Verb, wait};
use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::{Duration, SystemTime};

fn set_local_bytes(cluster: &Cluster, value: impl std::fmt::Display) {
    run(cluster, &format!("topic alter {TOPIC} --config local.retention.bytes={value}"));
}

fn wait_uploaded(cluster: &Cluster, topic: &str, records: u64) {
    tier::wait_status(cluster, topic, "its ended segments are uploaded", |status| {
        status.tiered_end + 500 > records && status.behind_bytes == 0
    });
}

/// Copies the only node's directory while it is stopped.
fn take_snapshot(cluster: &mut Cluster, to: &Path) {
    assert_eq!(cluster.nodes[0].terminate(), 0);
    copy_folder(cluster.data_dir(0), to);
    cluster.restart(0);
}

fn start_from_snapshot(cluster: &mut Cluster, snapshot: &Path) {
    assert_eq!(cluster.nodes[0].terminate(), 0);
    fs::remove_dir_all(cluster.data_dir(0)).expect("our own folder");
    fs::rename(snapshot, cluster.data_dir(0)).expect("our own folder");
    cluster.restart(0);
}

#[test]
fn objects_that_are_cut_short_are_uploaded_again_before_the_replicas_drop_them() {
    let turn = Turn::take("tier-short");
    let (cluster, folder) = tier::start(&turn);
    let input = Input::sample().first(3_000);
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    set_local_bytes(&cluster, "unlimited");
    tier::produce(&cluster, TOPIC, &input);
    wait_uploaded(&cluster, TOPIC, 3_000);

    let objects = folder.objects();
    for (object, bytes) in [(&objects[1], 0), (&objects[3], 20_000)] {
        File::options()
            .write(true)
            .open(&object.path)
            .and_then(|file| file.set_len(bytes))
            .expect("our own file");
    }
    set_local_bytes(&cluster, LOCAL_BYTES);
    tier::wait_status(&cluster, TOPIC, "both are passed", |status| {
        status.local_start >= objects[3].offsets.end
    });
    input.assert_exact("from the store", &cluster.consume(TOPIC, None));
    assert!(
        cluster.nodes.iter().any(|node| node.stderr().contains("uploaded again")),
        "no repair is silent"
    );
    cluster.wait_healthy();
    cluster.finish();
}

#[test]
fn nothing_is_dropped_while_the_leader_uses_the_old_copy_of_the_store() {
    let turn = Turn::take("tier-two-stores");
    let (mut cluster, old) = tier::start(&turn);
    let input = Input::sample().first(5_000);
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    tier::create_topic(&cluster, "paused", 1, &[]);
    run(&cluster, "topic alter paused --config remote.storage.enable=false");
    tier::produce(&cluster, TOPIC, &input.part(0..2_000));
    wait_uploaded(&cluster, TOPIC, 2_000);

    let new = old.copy_to(&turn.dir().join("new")).url();
    let move_node = |cluster: &mut Cluster, node: usize| {
        assert_eq!(cluster.nodes[node].terminate(), 0);
        cluster.nodes[node].set_flags(&tier::flags(&new));
        cluster.restart(node);
        cluster.wait_in_sync(TOPIC);
    };
    [1, 2].into_iter().for_each(|node| move_node(&mut cluster, node));
    run(&cluster, &format!("partition transfer {TOPIC}/0 --to n1 --wait"));
    let reason = cluster.wait_reason("tier_unusable");
    assert!(reason.to_string().contains("another store"), "{reason}");
    let resumed =
        cluster.dlog(["topic", "alter", "paused", "--config", "remote.storage.enable=true"]).run();
    resumed.expect_code(11).expect_says(&["n1", "another store"]);

    tier::produce(&cluster, TOPIC, &input.part(2_000..4_000));
    wait_uploaded(&cluster, TOPIC, 4_000);
    // The round that uploads these would also let the replicas drop the records before them.
    tier::produce(&cluster, TOPIC, &input.part(4_000..5_000));
    wait_uploaded(&cluster, TOPIC, 5_000);
    assert!(tier::status(&cluster, TOPIC)[0].local_start <= 2_000);

    move_node(&mut cluster, 0);
    tier::wait_status(&cluster, TOPIC, "the new store has the rest", |status| {
        status.local_start > 2_500
    });
    cluster.wait_healthy();
    input.assert_exact("from the new store", &cluster.consume(TOPIC, None));
    cluster.finish();
}

/// Gives an object's name a fixed time of arrival, and returns its new path.
fn arrived_at_once(path: &Path) -> PathBuf {
    let name = path.file_name().and_then(|name| name.to_str()).expect("a name");
    let mut fields = Vec::from_iter(name.split('-'));
    let arrival = fields.len() - 2;
    fields[arrival] = "1700000000000";
    let renamed = path.with_file_name(fields.join("-"));
    fs::rename(path, &renamed).expect("renamed");
    renamed
}

fn set_modified(path: &Path, time: SystemTime) {
    File::open(path).and_then(|file| file.set_modified(time)).expect("the time is set");
}

#[test]
fn after_a_start_from_a_snapshot_the_later_history_is_recovered_and_lost_topics_stay() {
    let turn = Turn::take("tier-snapshot");
    let (folder, snapshot) = (Folder::new(turn.dir()), turn.dir().join("snapshot"));
    let mut cluster = Cluster::start_with(&turn, 1, &tier::flags(&folder.url()));
    let input = Input::sample();
    tier::create_topic(&cluster, TOPIC, 1, &[]);
    tier::produce(&cluster, TOPIC, &input.part(0..1_000));
    take_snapshot(&mut cluster, &snapshot);

    tier::produce(&cluster, TOPIC, &input.part(10_000..13_000));
    wait_uploaded(&cluster, TOPIC, 4_000);
    let lost = ["late", "later"];
    for topic in lost {
        tier::create_topic(&cluster, topic, 1, &[]);
        tier::produce(&cluster, topic, &input.part(0..1_000));
        wait_uploaded(&cluster, topic, 1_000);
    }
    start_from_snapshot(&mut cluster, &snapshot);
    let before = Vec::from_iter(folder.objects().into_iter().map(|object| object.path));

    // These two get the ids of the lost topics.
    cluster.create_topic("plain", 1, &[]);
    tier::create_topic(&cluster, "tiered", 1, &[]);
    tier::produce(&cluster, "tiered", &input.part(5_000..6_000));
    wait_uploaded(&cluster, "tiered", 1_000);
    run(&cluster, "topic delete plain tiered --yes");
    wait::until("the deleted topic's objects are gone", wait::LONG, || {
        folder
            .objects()
            .iter()
            .all(|object| {
                before.contains(&object.path) || object.path.parent() == before[0].parent()
            })
            .then_some(())
    });
    assert!(before.iter().all(|path| path.exists()));

    tier::produce(&cluster, TOPIC, &input.part(1_000..2_500));
    wait_uploaded(&cluster, TOPIC, 2_500);
    cluster.finish();
    let recover = |dir: &str| {
        Verb::new("", ["tier", "recover", &folder.url(), "-o", "json"]).args([turn.dir().join(dir)])
    };

    // With one time of arrival and of upload for all objects, the operator must choose.
    let now = SystemTime::now();
    let objects = Vec::from_iter(
        folder.objects().iter().map(|it| (arrived_at_once(&it.path), before.contains(&it.path))),
    );
    objects.iter().for_each(|(path, _)| set_modified(path, now));
    let refused =
        recover("undecided").run().expect_code(11).expect_says(&["don't tell"]).stderr.clone();
    let ids = Vec::from_iter(refused.split("--history ").skip(1).map(|rest| &rest[..8]));
    let records = ids
        .iter()
        .map(|id| recover(id).args(["--history", id, "--topic", TOPIC]).ok().json()["topics"][0]["records"].as_u64());
    let mut records = Vec::from_iter(records.flatten());
    records.sort_unstable();
    assert!(
        records.len() == 2 && records[0] <= 2_500 && records[1] > 3_500,
        "{records:?} of {refused}"
    );

    for (path, _) in objects.iter().filter(|(_, is_earlier)| *is_earlier) {
        set_modified(path, now - Duration::from_secs(2));
    }
    let (backup, ran) = (turn.dir().join("recovered"), recover("recovered").ok());
    let report = ran.expect_says(&["forks"]).json();
    assert!(
        report["abandoned"][0]["to"].as_u64() > Some(3_500)
            && report["topics"][2]["name"] == "later",
        "{report}"
    );
    let restored = Cluster::start_in(&turn.dir().join("restored"), 1, &[]);
    restored.dlog(["cluster", "restore"]).args([&backup]).ok();
    let rows = restored.consume(TOPIC, None);
    assert!(rows.len() > 2_000);
    input.first(rows.len()).assert_exact("the later history", &rows);
    restored.finish();
}
