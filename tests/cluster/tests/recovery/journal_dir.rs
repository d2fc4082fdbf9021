//! Journals on a disk of their own.

use super::{copy_folder, files, in_segment, kill_all, put, recover, restored, values};
use dlog_cluster_tests::trace::Tracer;
use dlog_cluster_tests::{Cluster, Ran, Turn, Verb, hosts, skip, wait};
use std::path::Path;

fn keep_in(cluster: &mut Cluster, node: usize, dir: Option<&Path>) {
    cluster.nodes[node].options_mut().env =
        Vec::from_iter(dir.map(|dir| ("DLOG_JOURNAL_DIR".into(), dir.display().to_string())));
}

/// A removed file may still be in the trash, from which nothing is read.
fn has_journal(dir: &Path) -> bool {
    files(dir).iter().any(|file| file.to_string_lossy().contains("/journal/"))
}

fn verify(cluster: &Cluster) -> Ran {
    Verb::new("", ["verify", "--data-dir"]).args([cluster.data_dir(0)]).run()
}

#[test]
fn a_journal_moves_after_each_kill_and_leaves_no_copy() {
    let turn = Turn::take("journal-moves");
    let mut cluster = Cluster::start_with(&turn, 1, &["--shards", "2"]);
    let [data, one, two] = ["n1", "one", "two"].map(|name| turn.dir().join(name));
    cluster.create_topic("t", 1, &[]);
    // The level is stored by then.
    assert_eq!(cluster.nodes[0].terminate(), 0);
    cluster.restart(0);
    for (value, from, to) in [("a", &data, Some(&*one)), ("b", &one, Some(&two)), ("c", &two, None)]
    {
        put(&cluster, "t", value);
        if *from == one {
            ["data-dir", "data-dir.spare"]
                .iter()
                .for_each(|name| std::fs::remove_file(one.join(name)).expect("a stamp"));
            wait::until("the stamp is written again", wait::LONG, || {
                one.join("data-dir").exists().then_some(())
            });
        }
        kill_all(&mut cluster);
        verify(&cluster).expect_code(0);
        cluster
            .log_dirs()
            .values()
            .flatten()
            .for_each(|log| drop(cluster.inspect_log(log).expect_code(0)));
        keep_in(&mut cluster, 0, to);
        cluster.restart(0);
        assert!(has_journal(to.unwrap_or(&data)) && !has_journal(from), "{:?}", files(from));
    }
    assert_eq!(values(&cluster, "t"), ["a", "b", "c"]);
    cluster.finish();
}

#[test]
fn a_wrong_journal_stops_the_start_and_the_right_one_is_recovered() {
    let turn = Turn::take("journal-wrong");
    let [own, other, old, empty, right, saved] =
        ["own", "other", "old", "empty", "right", "saved"].map(|name| turn.dir().join(name));
    let [first, second] = [&own, &other].map(|dir| format!("--journal-dir={}", dir.display()));
    let mut cluster = Cluster::start_each(turn.dir(), &[&[&first], &[&second]]);
    cluster.create_topic("t", 1, &["--replicas", "2"]);
    cluster.nodes[0].kill();
    copy_folder(&own, &old);
    cluster.restart(0);
    put(&cluster, "t", "acknowledged");
    in_segment(cluster.data_dir(0), "acknowledged");
    kill_all(&mut cluster);
    std::fs::rename(&own, &right).and_then(|()| std::fs::create_dir(&empty)).expect("our own");
    for (wrong, says) in
        [(empty, "journal is missing"), (other, "another node"), (old, "not from the same start")]
    {
        let _ = std::fs::remove_dir_all(&own);
        std::fs::rename(wrong, &own).expect("our own");
        cluster.nodes[0].start();
        assert!(
            cluster.nodes[0].wait_end() == 12 && cluster.nodes[0].stderr().contains(says),
            "{}",
            cluster.nodes[0].stderr()
        );
        assert!(verify(&cluster).expect_code(1).text().contains(says));
        recover(&cluster, &[0], "").expect_code(1).expect_says(&[says, "cluster backup"]);
    }
    let backup =
        cluster.dlog(["cluster", "backup", "--data-dir"]).args([cluster.data_dir(0), &saved]);
    backup.run().expect_code(1).expect_says(&["may be missing"]);
    assert_eq!(values(&restored(&saved), "t"), ["acknowledged"]);

    let flag = format!("--journal-dir={}", right.display());
    recover(&cluster, &[0], &flag).expect_code(0);
    cluster.nodes[0].set_flags(&[&flag]);
    cluster.restart(0);
    assert_eq!(values(&cluster, "t"), ["acknowledged"]);
}

#[test]
fn a_data_volume_that_is_not_mounted_is_named_and_costs_nothing() {
    let turn = Turn::take("journal-unmounted");
    let mut cluster = Cluster::start_with(
        &turn,
        1,
        &[&format!("--journal-dir={}", turn.dir().join("journals").display())],
    );
    cluster.create_topic("t", 1, &[]);
    put(&cluster, "t", "acknowledged");
    kill_all(&mut cluster);
    let (data, volume) = (cluster.data_dir(0).to_owned(), turn.dir().join("volume"));
    std::fs::rename(&data, &volume).expect("our own");
    cluster.nodes[0].start();
    let (code, said) = (cluster.nodes[0].wait_end(), cluster.nodes[0].stderr());
    assert!(
        code == 12
            && said.contains("is its volume mounted?")
            && !said.contains("keep this directory"),
        "{said}"
    );
    assert_eq!(files(&data), [data.join("lock")]);

    std::fs::remove_dir_all(&data).and_then(|()| std::fs::rename(volume, data)).expect("our own");
    cluster.restart(0);
    assert_eq!(values(&cluster, "t"), ["acknowledged"]);
}

#[test]
fn a_small_journal_disk_and_a_stuck_data_disk_are_reported() {
    const TEST: &str =
        "recovery::journal_dir::a_small_journal_disk_and_a_stuck_data_disk_are_reported";
    if !hosts::enter(TEST) {
        return;
    }
    let turn = Turn::take("journal-small");
    let journals = turn.dir().join("journals");
    std::fs::create_dir(&journals).expect("our own");
    Verb::of("ip".as_ref(), "", ["link", "set", "lo", "up"]).ok();
    Verb::of("mount".as_ref(), "", ["-t", "tmpfs", "-o", "size=170m", "tmpfs"])
        .args([&journals])
        .ok();
    let flags = [
        "--shards=1",
        "--disk-stuck-after=3s",
        "--disk-exit-after=1h",
        &format!("--journal-dir={}", journals.display()),
    ];
    let mut cluster = Cluster::start_with(&turn, 1, &flags);
    // With so many partitions, no write is large enough to skip the journal.
    cluster.create_topic("t", 200, &[]);
    let input = String::from_iter((0..5000).map(|key| format!("{key}:{key:10000}\n")));
    for _ in 0..4 {
        cluster
            .dlog("produce t --key-separator : --compression none --timeout 60s".split(' '))
            .stdin(&*input)
            .ok();
    }
    cluster.wait_reason("journal_disk_full");

    let (pid, segments) = (cluster.nodes[0].process().pid(), cluster.log_files());
    match Tracer::inject(pid, &turn.dir().join("trace"), &segments, "delay_enter=3600000000") {
        Ok(_tracer) => {
            cluster
                .dlog(["produce", "t", "--timeout", "2s"])
                .stdin("only the journal is synced")
                .run();
            cluster.wait_reason("disk_stuck");
        }
        Err(why) => skip(TEST, &why),
    }
    kill_all(&mut cluster);
    Verb::of("umount".as_ref(), "", [&journals]).ok();
}
