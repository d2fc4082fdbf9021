//! A rescue saves all that can be read, and says exactly what it lacks.

use super::{Folder, TOPIC};
use crate::gaps::run;
use crate::tier;
use dlog_cluster_tests::{Cluster, Input, Ran, Turn, Verb, s3, wait};
use serde_json::{Value, json};
use std::fs::{self, File};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};

fn fill(cluster: &Cluster, topic: &str, input: &Input) {
    tier::create_topic(cluster, topic, 1, &[]);
    tier::produce(cluster, topic, input);
    tier::wait_status(cluster, topic, "most records are only in the store", |status| {
        status.local_start + 1_200 > input.len() as u64 && status.behind_bytes == 0
    });
}

/// The details of what a backup or a restore calls unreadable.
fn unreadable(ran: &Ran) -> Vec<String> {
    let all = ran.json()["may_be_missing"].as_array().cloned().expect("a list");
    all.iter()
        .filter(|one| one["why"] == "unreadable")
        .map(|one| one["detail"].to_string())
        .collect()
}

#[track_caller]
fn assert_names(details: &[String], gaps: &[Range<u64>]) {
    let names = |(detail, gap): (&String, &Range<u64>)| {
        detail.contains(&format!("offsets {} to {}", gap.start, gap.end - 1))
    };
    assert!(
        details.len() == gaps.len() && details.iter().zip(gaps).all(names),
        "{details:#?} for {gaps:?}"
    );
}

fn back_up(cluster: &Cluster, dir: &Path) -> Ran {
    cluster
        .dlog(["cluster", "backup", "--node", "n1", "-o", "json", "--timeout", "1s"])
        .args([dir])
        .run()
}

#[test]
fn a_survivor_is_saved_behind_missing_and_short_objects() {
    let turn = Turn::take("rescue-objects");
    let (mut cluster, folder) = tier::start(&turn);
    let (input, dir) = (Input::sample().first(4_000), turn.dir().join("backup"));
    fill(&cluster, TOPIC, &input);
    run(&cluster, &format!("partition transfer {TOPIC}/0 --to n1 --wait"));
    wait::until("n1 has dropped its old records", wait::LONG, || {
        (tier::status(&cluster, TOPIC)[0].local_start > 2_800).then_some(())
    });
    cluster.nodes[1..].iter_mut().for_each(|node| node.kill());
    cluster.wait_reason("majority_lost");
    let objects = folder.objects();
    fs::remove_file(&objects[1].path).expect("our own file");
    File::options()
        .write(true)
        .open(&objects[3].path)
        .and_then(|file| file.set_len(9_000))
        .expect("our own file");

    let gaps = [objects[1].offsets.clone(), objects[3].offsets.clone()];
    let saved = back_up(&cluster, &dir).expect_code(1).expect_says(&["missing", "damaged"]);
    assert_names(&unreadable(&saved), &gaps);
    // A second run has nothing to add, and the backup remembers its gaps.
    back_up(&cluster, &dir).expect_code(0);
    let target = Cluster::start_in(&turn.dir().join("target"), 1, &[]);
    assert_names(
        &unreadable(&target.dlog(["cluster", "restore", "-o", "json"]).args([&dir]).ok()),
        &gaps,
    );
    let is_kept = |(offset, _): &(u64, _)| !gaps.iter().any(|gap| gap.contains(offset));
    let kept = (0..).zip(&input.events).filter(is_kept).map(|(_, event)| &event.line);
    assert!(target.consume(TOPIC, None).iter().map(|row| &row.value).eq(kept));
    target.finish();
}

#[test]
fn a_survivor_is_saved_behind_a_damaged_frame_on_its_disk() {
    let turn = Turn::take("rescue-disk");
    let (mut cluster, dir) = (Cluster::start(&turn, 1), turn.dir().join("backup"));
    cluster.create_topic(TOPIC, 1, &["--config", "segment.bytes=65536"]);
    tier::produce(&cluster, TOPIC, &Input::sample().first(2_000));
    assert_eq!(cluster.nodes[0].terminate(), 0);
    let size = |path: &Path| path.metadata().map_or(0, |file| file.len());
    let files =
        cluster.log_files().into_iter().filter(|path| (50_000..80_000).contains(&size(path)));
    let segment = files.min().expect("a full segment");
    File::options()
        .write(true)
        .open(segment)
        .and_then(|file| file.write_all_at(b"damage", 30_000))
        .expect("ours");
    cluster.restart(0);

    let saved = back_up(&cluster, &dir).expect_code(1);
    let records = saved.json()["topics"][0]["records"].as_u64().expect("a number");
    assert!((1_900..2_000).contains(&records) && unreadable(&saved).len() == 1, "{saved}");
}

#[test]
fn recovery_waits_for_a_busy_store_and_tells_a_refused_object_from_a_lost_one() {
    let turn = Turn::take("rescue-busy");
    let (cluster, server, folder) = tier::start_on_s3(&turn);
    fill(&cluster, TOPIC, &Input::sample().first(3_000));
    cluster.finish();
    let object = folder.objects().remove(1);
    let name = object.path.file_name().expect("a name").display().to_string();
    let recover = |dir: &str| {
        let verb =
            Verb::new("", ["tier", "recover", s3::URL, "-o", "json"]).args([turn.dir().join(dir)]);
        server.variables().iter().fold(verb, |verb, (name, value)| verb.env(name, value)).run()
    };

    let (busy, gets, lists) = (name.clone(), AtomicUsize::new(0), AtomicUsize::new(0));
    server.set_rule(move |method, key| {
        let count =
            if method == "LIST" { &lists } else { key.ends_with(&busy).then_some(&gets)? };
        (count.fetch_add(1, Ordering::Relaxed) < 3).then_some((503, "SlowDown"))
    });
    assert_eq!(recover("busy").expect_code(0).json()["missing"], json!([]));

    let archived = name.clone();
    server.set_rule(move |_, key| key.ends_with(&archived).then_some((403, "InvalidObjectState")));
    let ran = recover("archived").expect_code(1).expect_says(&[
        "archive class",
        "may be intact",
        "keep the store",
    ]);
    assert!(ran.json()["refused"][0].as_str().is_some_and(|key| key.ends_with(&name)), "{ran}");
    assert_eq!(ran.json()["missing"][0]["from"], object.offsets.start);
}

#[test]
fn a_deleted_topic_is_recovered_by_its_id_when_its_name_is_in_use_again() {
    let turn = Turn::take("rescue-id");
    let url = Folder::new(turn.dir()).url();
    let cluster = Cluster::start_with(&turn, 1, &["--tier", &url]);
    fill(&cluster, TOPIC, &Input::sample().first(3_000));
    let id = cluster.describe(TOPIC)["id"].to_string();
    run(&cluster, &format!("topic delete {TOPIC} --yes"));
    fill(&cluster, TOPIC, &Input::sample().first(1_000));
    tier::wait_status(&cluster, TOPIC, "it has an object", |status| status.tiered_end > 0);
    cluster.finish();

    let recover = |dir: &str, flags: &[&str]| {
        Verb::new("", ["tier", "recover", &url, "-o", "json"])
            .args([turn.dir().join(dir)])
            .args(flags)
            .run()
    };
    let records = |report: Value| report["topics"][0]["records"].as_u64().expect("a number");
    assert!(
        records(recover("newer", &[]).expect_says(&[&format!("--topic-id {id}")]).json()) <= 1_000
    );
    assert!(records(recover("older", &["--topic-id", &id]).expect_code(0).json()) > 2_000);
    recover("none", &["--topic-id", "99"]).expect_code(1).expect_says(&["no topic with the id 99"]);
}

#[test]
fn a_store_that_is_lost_for_good_is_replaced() {
    let turn = Turn::take("rescue-reset");
    let (mut cluster, folder) = tier::start(&turn);
    let input = Input::sample().first(5_000);
    fill(&cluster, TOPIC, &input.part(0..3_000));
    run(&cluster, "tier reset --yes").expect_says(&["nothing was changed"]);

    folder.unmount();
    let check = cluster.dlog(["tier", "check"]).run().expect_code(10);
    assert!(check.text().contains("dlog tier reset"), "{check}");
    cluster.dlog(["tier", "reset"]).run().expect_code(2);
    assert_eq!(cluster.nodes[2].terminate(), 0);
    cluster.dlog(["tier", "reset", "--yes"]).run().expect_code(11).expect_says(&["n3"]);
    cluster.restart(2);
    cluster.wait_in_sync(TOPIC);
    run(&cluster, "tier reset --dry-run");
    cluster.dlog(["tier", "check"]).run().expect_code(10);

    let reset = run(&cluster, "tier reset --yes");
    let (_, trim) = reset.text().trim().split_once("with: dlog ").expect("a command");
    run(&cluster, &format!("{trim} --yes"));
    let start = tier::status(&cluster, TOPIC)[0].log_start;
    tier::produce(&cluster, TOPIC, &input.part(3_000..5_000));
    tier::wait_status(&cluster, TOPIC, "the new store is in use", |status| {
        status.local_start > 3_500
    });
    cluster.wait_healthy();
    assert_eq!(
        crate::retention::assert_rest(
            "after the reset",
            &cluster.consume(TOPIC, None),
            &input,
            start
        ),
        start
    );
    cluster.finish();
}
