//! The files of a backup: lost and stray ones, who may read them, and those of version 0.2.

use super::{closed_with_token, dlog, run};
use dlog_cluster_tests::cluster::entries;
use dlog_cluster_tests::{Cluster, Turn, Verb};
use serde_json::{Value, json};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

fn read_json(path: &Path) -> Value {
    serde_json::from_slice(&fs::read(path).expect("our own file")).expect("JSON")
}

fn edit_json(path: &Path, edit: impl FnOnce(&mut Value)) {
    let mut content = read_json(path);
    edit(&mut content);
    fs::write(path, content.to_string()).expect("our own file");
}

#[track_caller]
fn assert_private(path: &Path) {
    assert_eq!(
        path.metadata().expect("it exists").permissions().mode() & 0o077,
        0,
        "{}",
        path.display()
    );
    for inside in entries(path) {
        assert_private(&inside);
    }
}

#[test]
fn every_lost_or_damaged_file_fails_the_dry_run_and_the_check_and_stray_ones_do_not() {
    let turn = Turn::take("backup-files");
    let cluster = closed_with_token(turn.dir());
    let (dir, away) = (turn.dir().join("backup"), turn.dir().join("away"));
    dlog(&cluster, "topic create t other").ok();
    dlog(&cluster, "produce t").stdin("a\nb\n").ok();
    dlog(&cluster, "consume t --group g -n 1").ok();
    fs::create_dir(&dir)
        .and_then(|()| fs::set_permissions(&dir, Permissions::from_mode(0o755)))
        .expect("a folder");
    run(&cluster, "backup", &dir, &[]).expect_code(0);
    assert_private(&dir);
    dlog(&cluster, "topic delete t other --yes").ok();

    let assert_found = |name: &str| {
        for flag in ["--dry-run", "--check"] {
            let found = run(&cluster, "restore", &dir, &[flag, "-o", "json"])
                .expect_code(1)
                .expect_says(&[name]);
            assert!(
                name == "cluster.json"
                    || found.json()["damaged"][0]["file"].to_string().contains(name),
                "{found}"
            );
        }
    };
    for name in [
        "cluster.json",
        "groups.json",
        "users.json",
        "topics/t/topic.json",
        "topics/t/0.batches",
        "topics/t",
    ] {
        let path = dir.join(name);
        fs::rename(&path, &away).expect("our own file");
        assert_found(name);
        if let Ok(content) = fs::read(&away) {
            fs::write(&path, &content[..20]).expect("our own file");
            assert_found(name);
        }
        fs::rename(&away, &path).expect("our own file");
    }
    let set_records = |count| {
        edit_json(&dir.join("topics/t/topic.json"), |t| t["partitions"][0]["records"] = count)
    };
    set_records(json!(3));
    assert_found("topics/t/0.batches");
    set_records(json!(2));

    fs::create_dir(dir.join("topics/.Trashes")).expect("a folder");
    for stray in
        [".DS_Store", "topics/.DS_Store", "topics/._t", "topics/t/._0.batches", "topics/notes.txt"]
    {
        fs::write(dir.join(stray), "stray").expect("our own folder");
    }
    assert_eq!(
        run(&cluster, "restore", &dir, &["--dry-run", "-o", "json"]).expect_code(0).json()["left_out"],
        json!([])
    );

    // A real restore fails too, and brings back all the rest.
    fs::remove_dir_all(dir.join("topics/other")).expect("our own folder");
    run(&cluster, "restore", &dir, &[])
        .expect_code(1)
        .expect_says(&["topics/other", "directory is missing"]);
    assert_eq!(dlog(&cluster, "consume t --group g").ok().text(), "b\n");

    // A check needs no cluster, and reads every byte.
    let servers = cluster.servers();
    cluster.finish();
    let check = || {
        Verb::new(&servers, ["cluster", "restore", "--check", "--topic", "t"]).args([&dir]).run()
    };
    let intact =
        check().expect_code(0).expect_says(&["the backup is intact: 2 records of 1 topic"]);
    assert!(intact.text().starts_with("TOPIC") && intact.text().contains("\nt "), "{intact}");
    let file = dir.join("topics/t/0.batches");
    super::damage(&file, &fs::read(&file).expect("our own file"));
    check().expect_code(1).expect_says(&["0.batches is damaged at byte"]);
}

#[test]
fn a_login_without_a_role_saves_what_it_sees_and_says_so() {
    let turn = Turn::take("backup-limited");
    let cluster = Cluster::start_closed(turn.dir(), 1, &[]);
    let (dir, login) =
        (turn.dir().join("backup"), turn.dir().join("shop.login").display().to_string());
    dlog(&cluster, "user create shop --read t --save").args([&login]).ok();
    dlog(&cluster, "topic create t hidden").ok();
    dlog(&cluster, "produce t").stdin("a\n").ok();
    dlog(&cluster, "consume t --group others").ok();
    assert_eq!(
        run(&cluster, "backup", &dir, &["-o", "json"]).expect_code(0).json()["limited_by_login"],
        false
    );
    dlog(&cluster, "produce t").stdin("b\n").ok();
    let limited = run(&cluster, "backup", &dir, &["-o", "json", "--login", &login]).expect_code(0);
    assert_eq!(
        (&limited.json()["limited_by_login"], &limited.json()["new_records"]),
        (&json!(true), &json!(1))
    );
    assert!(limited.stderr.contains("no role") && !limited.stderr.contains("hidden"), "{limited}");
    assert_eq!(
        read_json(&dir.join("groups.json"))[0]["group"],
        "others",
        "what it can't see stays"
    );
    cluster.finish();
}

#[test]
fn a_backup_of_version_0_2_is_restored_and_continued() {
    let turn = Turn::take("backup-released");
    crate::old_directories::unpack("ce388af", turn.dir());
    let (dir, cluster) =
        (turn.dir().join("backup"), Cluster::start_closed(&turn.dir().join("cluster"), 1, &[]));
    let restored = run(&cluster, "restore", &dir, &["-o", "json"])
        .expect_code(0)
        .expect_says(&["may come back"])
        .json();
    assert_eq!(restored["topics"][2]["deleted_records"], Value::Null, "{restored}");
    let count = |args: &str| {
        dlog(&cluster, &format!("consume {args} -f %o\\n")).ok().text().lines().count()
    };
    assert_eq!(["grown", "latest", "trimmed"].map(count), [5000, 4001, 794]);
    assert_eq!(["grown --group theirs", "trimmed --group ours"].map(count), [0, 2000 - 1334]);
    dlog(&cluster, "user describe shop").ok();

    // Make it a backup of this cluster that lacks added partitions, as that version left them.
    let cluster_id = dlog(&cluster, "cluster status -o json").ok().json()["cluster_id"].take();
    edit_json(&dir.join("cluster.json"), |file| file["cluster_id"] = cluster_id);
    edit_json(&dir.join("topics/grown/topic.json"), |topic| {
        topic["id"] = cluster.describe("grown")["id"].take();
        topic["partitions"].as_array_mut().expect("partitions").truncate(3);
    });
    fs::remove_file(dir.join("topics/grown/3.batches")).expect("our own file");
    for topic in ["latest", "trimmed"] {
        fs::remove_dir_all(dir.join("topics").join(topic)).expect("our own folder");
    }
    run(&cluster, "restore", &dir, &["--dry-run"])
        .expect_code(1)
        .expect_says(&["lacks partition 3"]);
    let saved = run(&cluster, "backup", &dir, &["-o", "json"]).expect_code(0).json();
    assert_eq!(
        (&saved["topics"][0]["new_records"], &saved["topics"][0]["records"]),
        (&json!(37), &json!(5000))
    );
    assert_private(&dir);
    run(&cluster, "restore", &dir, &["--dry-run"]).expect_code(0);
    cluster.finish();
}
