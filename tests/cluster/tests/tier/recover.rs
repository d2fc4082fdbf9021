//! `dlog tier recover` after the loss of all nodes, and backup and restore of a tiered topic.

use super::{Folder, TOPIC};
use crate::transactions::Writer;
use dlog_cluster_tests::{Cluster, Input, Ran, Turn, Verb, wait};
use serde_json::{Value, json};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

/// Has transactions, and the name of a topic that was deleted.
const LEDGER: &str = "ledger";
/// Has an object of several blocks.
const LARGE: &str = "large";
/// The partitions that get objects. A third one of [`TOPIC`] stays empty.
const FILLED: [(&str, u32); 4] = [(TOPIC, 0), (TOPIC, 1), (LEDGER, 0), (LARGE, 0)];

/// The store of a lost cluster.
struct Lost {
    folder: Folder,
    dir: PathBuf,
    recoveries: u32,
}

impl Lost {
    /// Recovers into a new directory.
    fn recover(&mut self, flags: &[&str]) -> Ran {
        self.recoveries += 1;
        Verb::new("", ["tier", "recover", &self.folder.url(), "-o", "json"])
            .args([self.backup()])
            .args(flags)
            .run()
    }

    fn backup(&self) -> PathBuf {
        self.dir.join(format!("recovered-{}", self.recoveries))
    }
}

fn produce(cluster: &Cluster, topic: &str, partition: u32, flights: usize) {
    let fields = [
        "--key-json",
        "/tailnum",
        "--timestamp-json",
        "/time",
        "-H",
        "from=test",
        "--batch-bytes",
        "8KiB",
    ];
    let verb = cluster
        .dlog(["produce", topic, "--timeout", "60s", "-p", &partition.to_string()])
        .args(fields);
    verb.stdin(Input::sample().first(flights).bytes()).ok();
}

fn consume(cluster: &Cluster, topic: &str, partition: u32) -> Vec<Value> {
    let flags = ["-p", &partition.to_string(), "--read", "linearizable", "-f", "json"];
    cluster.dlog(["consume", topic]).args(flags).ok().json_lines()
}

/// A restore closes the gaps that transactions and missing objects leave.
fn without_offsets(mut records: Vec<Value>) -> Vec<Value> {
    records.iter_mut().for_each(|record| record["offset"] = Value::Null);
    records
}

fn offset(record: &Value) -> u64 {
    record["offset"].as_u64().expect("an offset")
}

fn restore(cluster: &Cluster, dir: &Path, flags: &[&str]) -> Ran {
    cluster.dlog(["cluster", "restore"]).args([dir]).args(flags).ok()
}

fn flip_middle_byte(path: &Path) {
    let mut bytes = fs::read(path).expect("an object");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).expect("our own file");
}

fn fill(source: &Cluster) {
    super::create_topic(source, LEDGER, 1, &[]);
    produce(source, LEDGER, 0, 500);
    super::wait_status(source, LEDGER, "it has an object", |status| status.tiered_end > 0);
    source.dlog(["topic", "delete", LEDGER, "--yes"]).ok();

    super::create_topic(source, TOPIC, 1, &[]);
    produce(source, TOPIC, 0, 2_500);
    source.dlog(["topic", "alter", "--yes", TOPIC, "--partitions", "3"]).ok();
    produce(source, TOPIC, 1, 500);

    super::create_topic(source, LEDGER, 1, &[]);
    let mut writer = Writer::new(source, "writer");
    writer.commit(LEDGER, 0, &["committed"]);
    // Its marker is in a later object than its record.
    let aborted = writer.open(LEDGER, 0, &["aborted"]);
    produce(source, LEDGER, 0, 500);
    aborted.abort();
    produce(source, LEDGER, 0, 700);

    source.create_topic(
        LARGE,
        1,
        &["--config", "remote.storage.enable=true", "--config", "segment.bytes=3MiB"],
    );
    let lines =
        String::from_iter((0..50).map(|number| format!("{number:x>99}").repeat(1_000) + "\n"));
    source
        .dlog(["produce", LARGE, "--batch-bytes", "128KiB", "--timeout", "60s"])
        .stdin(lines)
        .ok();
}

/// Waits until each of [`FILLED`] has its objects, and returns the tiered ends.
fn tiered_ends(source: &Cluster) -> [u64; 4] {
    let least = [2_000, 1, 504, 1];
    std::array::from_fn(|number| {
        let ((topic, partition), least) = (FILLED[number], least[number]);
        wait::until_ok("the records are uploaded", wait::LONG, || {
            let status = super::status(source, topic)[partition as usize];
            let is_done = status.tiered_end >= least && (number > 0 || status.local_start > 0);
            if is_done {
                Ok(status.tiered_end)
            } else {
                Err(format!("{topic}/{partition}: {status:?}"))
            }
        })
    })
}

#[test]
fn the_store_outlives_all_data_directories() {
    let turn = Turn::take("tier-recover");
    let (dir, saved) = (turn.dir(), turn.dir().join("saved"));
    let folder = Folder::new(dir);
    // With the default delay, the objects of the deleted topic stay.
    let flags = ["--tier", &folder.url()];
    let mut source = Cluster::start_in(&dir.join("source"), 3, &flags);
    fill(&source);
    let ends = tiered_ends(&source);
    let records = FILLED.map(|(topic, partition)| consume(&source, topic, partition));
    let settings = source.describe(TOPIC)["config"].take();
    source.dlog(["cluster", "backup", "--topic", TOPIC]).args([&saved]).ok();
    source.nodes.iter_mut().for_each(|node| node.kill());
    fs::remove_dir_all(dir.join("source")).expect("our own folder");

    let mut lost = Lost { folder, dir: dir.to_owned(), recoveries: 0 };
    let report = lost.recover(&[]).expect_code(0).expect_says(&["created again", LEDGER]).json();
    assert_eq!(
        (&report["missing"], &report["topics"][0]["partitions"]),
        (&json!([]), &json!(3)),
        "{report}"
    );
    let plain = Cluster::start_in(&dir.join("plain"), 1, &[]);
    restore(&plain, &lost.backup(), &[]);
    for (((topic, partition), all), end) in FILLED.into_iter().zip(&records).zip(ends) {
        let restored = consume(&plain, topic, partition);
        assert!(
            restored.len() >= all.partition_point(|record| offset(record) < end),
            "{topic}/{partition}"
        );
        let expected = all[..restored.len()].to_vec();
        match topic {
            LEDGER => {
                assert!(without_offsets(restored) == without_offsets(expected), "{topic} differs")
            }
            _ => assert!(restored == expected, "{topic}/{partition} differs"),
        }
    }

    restore(&plain, &lost.backup(), &["--topic", LEDGER, "--as", "kept", "--keep-offsets"]);
    let kept = Vec::from_iter(
        consume(&plain, "kept", 0).iter().map(|record| (offset(record), record["value"].clone())),
    );
    assert!(
        kept.len() > 500
            && kept
                .iter()
                .zip(&records[2])
                .all(|(it, old)| (it.0, &it.1) == (offset(old), &old["value"]))
    );

    // A backup has the records that were only in the store, and needs no store to be restored.
    restore(&plain, &saved, &[]).expect_says(&["without tiered storage", "unsafe_refused"]);
    assert!(consume(&plain, TOPIC, 0) == records[0], "the backup differs");

    damage(&mut lost, &plain, &records[0]);
    let tiered = Cluster::start_in(&dir.join("tiered"), 1, &flags);
    restore(&tiered, &saved, &[]);
    assert_eq!(tiered.describe(TOPIC)["config"], settings);
    refusals(&mut lost, &saved);
    plain.finish();
    tiered.finish();
}

fn damage(lost: &mut Lost, target: &Cluster, records: &[Value]) {
    let objects = lost.folder.objects();
    let longest =
        objects.iter().max_by_key(|object| object.offsets.end).expect("objects").path.parent();
    let flights = Vec::from_iter(objects.iter().filter(|object| object.path.parent() == longest));
    let (changed, removed) = (flights[1], flights[3]);

    // A second upload of the same frames differs in its nonce.
    let name = changed.path.to_str().and_then(|path| path.rsplit_once('-')).expect("a nonce").0;
    let spare = PathBuf::from(format!("{name}-0000000000000000.dlog"));
    fs::copy(&changed.path, &spare).expect("our own folder");
    for path in [&spare, &changed.path] {
        flip_middle_byte(path);
        assert_eq!(lost.recover(&["--topic", TOPIC]).expect_code(0).json()["missing"], json!([]));
        flip_middle_byte(path);
    }

    fs::remove_file(spare).and_then(|()| fs::remove_file(&removed.path)).expect("our own files");
    flip_middle_byte(&changed.path);
    let ran =
        lost.recover(&["--topic", TOPIC]).expect_code(1).expect_says(&["flights/0", "checksum"]);
    let gaps = [&changed.offsets, &removed.offsets];
    let line = |gap: &Range<u64>| {
        json!({
            "topic": TOPIC,
            "partition": 0,
            "from": gap.start,
            "to": gap.end,
        })
    };
    assert_eq!(ran.json()["missing"], json!(gaps.map(line)));
    target.dlog(["topic", "delete", TOPIC, "--yes"]).ok();
    restore(target, &lost.backup(), &[]);
    let end = flights.last().expect("objects").offsets.end;
    let is_kept = |record: &&Value| {
        offset(record) < end && !gaps.iter().any(|gap| gap.contains(&offset(record)))
    };
    let rest = records.iter().filter(is_kept).cloned().collect();
    assert!(
        without_offsets(consume(target, TOPIC, 0)) == without_offsets(rest),
        "the other records differ"
    );

    let size = |path: &Path| path.metadata().map_or(0, |file| file.len());
    let large = objects.iter().max_by_key(|object| size(&object.path)).expect("objects");
    flip_middle_byte(&large.path);
    let report = lost.recover(&["--topic", LARGE]).expect_code(1).json();
    let [from, to] =
        ["from", "to"].map(|key| report["missing"][0][key].as_u64().expect("an offset"));
    assert!(0 < from && to < large.offsets.end, "only one block is lost: {report}");
    assert_eq!(report["topics"][0]["records"], large.offsets.end - (to - from));

    fs::write(&large.path, "").expect("our own file");
    let unknown = json!([{"topic": null, "partition": null, "from": 0, "to": large.offsets.end}]);
    assert_eq!(lost.recover(&["--topic", LEDGER]).expect_code(1).json()["missing"], unknown);
    fs::remove_file(&large.path).expect("our own file");
}

/// The store has two clusters by now. `saved` is a backup of the lost one.
fn refusals(lost: &mut Lost, saved: &Path) {
    let file: Value =
        serde_json::from_slice(&fs::read(saved.join("cluster.json")).expect("a backup"))
            .expect("JSON");
    let id = file["cluster_id"].as_str().expect("an id");
    lost.recover(&[]).expect_code(2).expect_says(&["several clusters", "--cluster", id]);
    lost.recover(&["--cluster", "other"]).expect_code(2).expect_says(&["no cluster other", id]);
    lost.recover(&["--cluster", id, "--topic", "other"])
        .expect_code(1)
        .expect_says(&["no topic other", TOPIC]);
    assert!(!lost.backup().exists());
    lost.recover(&["--cluster", id, "--topic", LEDGER]).expect_code(0);

    let recover =
        |url: &str| Verb::new("", ["tier", "recover", url, "--cluster", id]).args([saved]).run();
    recover(&lost.folder.url()).expect_code(1).expect_says(&["isn't empty"]);
    recover(&format!("file://{}", saved.display()))
        .expect_code(1)
        .expect_says(&["no cluster has used"]);
    recover("store").expect_code(2).expect_says(&["file:///DIR"]);
}
