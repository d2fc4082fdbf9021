//! What people save and pipe into `dlog produce`: it becomes the records that they mean, or an
//! error names the command that helps.

use dlog_cluster_tests::{Cluster, Turn, verb, wait};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::OpenOptions;
use std::io::Write;
use std::process::Stdio;

/// Input, options, and the records that come of it, as `key|value`.
type Meant<'a> = (&'a [u8], &'a [&'a str], &'a [&'a str]);

const MEANT: [Meant<'_>; 12] = [
    (b"a\rb\r", &[], &["|a", "|b"]),
    (b"{\"id\":1}\r  \r{\"id\":2}\r", &["--key-json", "/id"], &["1|{\"id\":1}", "2|{\"id\":2}"]),
    (
        b"{\"value\":\"v\",\"timestamp\":1766400000}",
        &["--format", "json", "--timestamp-unit", "s"],
        &["|v"],
    ),
    (b"\xef\xbb\xbfbob:1\r\nbob:2\r\n\r\n", &["--key-separator", ":"], &["bob|1", "bob|2"]),
    (b"\xef\xbb\xbf{\"id\":1}\n", &["--key-json", "/id"], &["1|{\"id\":1}"]),
    (b"a\r\n\r\n", &[], &["|a", "|"]),
    (b"a\tb:c\n", &["--key-separator", r"\t"], &["a|b:c"]),
    (
        b"{\"k\":1e6}\n{\"k\":1E6}\n{\"k\":1.50}\n",
        &["--key-json", "/k"],
        &["1e6|{\"k\":1e6}", "1E6|{\"k\":1E6}", "1.50|{\"k\":1.50}"],
    ),
    (b"{\"id\":1}\n\n  \n\n", &["--key-json", "/id"], &["1|{\"id\":1}"]),
    (
        b"a:{\"t\":\"2013-07-01T00:00:00Z\"}\n",
        &["--key-separator", ":", "--timestamp-json", "/t"],
        &["a|{\"t\":\"2013-07-01T00:00:00Z\"}"],
    ),
    (b"{\"value\":\"v\",\"partition\":\"0\",\"offset\":1.0}\n\n\n", &["--format", "json"], &["|v"]),
    (
        b"{\"id\":1,\"name\":\"M\xfcller\"}\n",
        &["--key-json", "/id"],
        &["1|{\"id\":1,\"name\":\"M\u{fffd}ller\"}"],
    ),
];

/// Input, options, and what the error names.
type Helped<'a> = (&'a [u8], &'a [&'a str], &'a [&'a str]);

const HELPED: [Helped<'_>; 14] = [
    (
        b"{\"value\":\"v\",\"timestamp\":1766400000}",
        &["--format", "json"],
        &["seconds", "--timestamp-unit s"],
    ),
    (
        b"{\"id\":1}\r{\"id\":2}\n{\"id\":3}\n",
        &["--key-json", "/id"],
        &["carriage returns", r"`tr '\r' '\n'`"],
    ),
    (b"{\n  \"id\": 1\n}\n", &["--key-json", "/id"], &["line 1:", "`jq -c .`"]),
    (b"{\n  \"id\": 1\n}\n", &["--timestamp-json", "/id"], &["line 1:", "`jq -c .`"]),
    (b"{\n  \"value\": \"v\"\n}\n", &["--format", "json"], &["line 1:", "`jq -c .`"]),
    (b"[\n  {\"id\": 1}\n]\n", &["--key-json", "/id"], &["line 1:", "`jq -c '.[]'`"]),
    (b"[{\"id\": 1}, {\"id\": 2}]\n", &["--key-json", "/id"], &["line 1:", "`jq -c '.[]'`"]),
    (b"[{\"value\": \"v\"}]\n", &["--format", "json"], &["line 1:", "`jq -c '.[]'`"]),
    (
        b"{\"id\":\"M\xfcller\"}\n",
        &["--key-json", "/id"],
        &["isn't UTF-8", "`iconv -f CP1252 -t UTF-8`"],
    ),
    (
        b"{\"value\":\"M\xfcller\"}\n",
        &["--format", "json"],
        &["isn't UTF-8", "`iconv -f CP1252 -t UTF-8`"],
    ),
    (b"\xff\xfea\0\n\0", &[], &["UTF-16", "`… | iconv -f UTF-16 -t UTF-8 | ", "dlog produce t`"]),
    (b"PK\x03\x04\n", &[], &["zip archive", "`… | funzip | "]),
    (b"Obj\x01\n", &[], &["Avro file", "`… | avro-tools tojson - | "]),
    (
        b"",
        &["my", "text", "-k", "a"],
        &["can't open my", "`echo 'my text' | ", "dlog produce t -k a`"],
    ),
];

#[test]
fn is_what_people_mean() {
    let turn = Turn::take("produce-input");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let all = || {
        String::from_utf8_lossy(&cluster.dlog(["consume", "t", "-f", r"%k|%v\n"]).ok().stdout)
            .into_owned()
    };
    let mut sent = 0;
    for (input, options, records) in MEANT {
        cluster.dlog(["produce", "t"]).args(options).stdin(input).ok();
        assert_eq!(all().lines().skip(sent).collect::<Vec<_>>(), records, "{options:?}");
        sent += records.len();
    }
    for (input, options, named) in HELPED {
        let ran = cluster.dlog(["produce", "t"]).args(options).stdin(input).run();
        assert!(!ran.stderr.contains("at line"), "one line is named, not two: {ran}");
        ran.expect_codes(&[1, 2]).expect_says(named).expect_says(&["0 records acked"]);
    }
    assert_eq!(all().lines().count(), sent, "what is refused is not there");
    cluster.finish();
}

#[test]
fn may_be_several_files() {
    let turn = Turn::take("produce-files");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let file = |name: &str, bytes: &[u8]| {
        let path = turn.dir().join(name);
        std::fs::write(&path, bytes).expect("a file");
        path.display().to_string()
    };
    let a = file("a", b"\xef\xbb\xbfa:1\na:2\n\n");
    let b = file("b", b"\xef\xbb\xbfb:1\nno key\nb:3");
    let packed = file("c.gz", b"\x1f\x8b\x08");
    let produce = |files: &[&str], options: &[&str]| {
        cluster
            .dlog(["produce", "t", "--key-separator", ":"])
            .args(files)
            .args(options)
            .stdin("-:1\n")
            .run()
    };
    let broken = produce(&[&a, "-", &b], &["-v"]).expect_code(1);
    let mut acks: Vec<&str> = broken.text().lines().collect();
    acks.sort_unstable();
    assert_eq!(
        acks,
        ["0 0 1", "0 1 2", "0 2 4", "0 3 5"],
        "partition, offset and line, numbered through"
    );
    broken.expect_says(&[
        &format!("{b}:2: line 6: no key separator"),
        "lines that are missing: 6-7",
        "--lines 6-7",
    ]);
    produce(&[&a, "-", &b], &["--lines", "2,7"]).expect_code(0);
    produce(&[&a, &packed], &["--lines", "4-"]).expect_code(2).expect_says(&[
        &format!("gzip -dc {packed} | "),
        "dlog produce t --key-separator : --lines 4-`",
    ]);
    produce(&[&b, &packed], &["--lines", "3-"])
        .expect_code(2)
        .expect_says(&["lines that are missing: 4-\n"]);
    let values = cluster.dlog(["consume", "t", "-f", r"%k%v\n"]).ok();
    assert_eq!(values.text(), "a1\na2\n-1\nb1\na2\nb3\nb3\n");
    cluster.finish();
}

#[test]
fn is_reported_where_standard_output_is_full() {
    let turn = Turn::take("produce-full");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let full = OpenOptions::new().write(true).open("/dev/full").expect("Linux has it");
    let mut command = verb::command(&cluster.servers());
    command
        .args(["produce", "t", "-o", "json"])
        .stdin(Stdio::piped())
        .stdout(full)
        .stderr(Stdio::piped());
    let mut child = command.spawn().expect("dlog runs");
    child.stdin.take().expect("piped").write_all(b"1\n2\n").expect("it reads");
    let ended = child.wait_with_output().expect("it ends");
    let said = String::from_utf8_lossy(&ended.stderr);
    assert_eq!(ended.status.code(), Some(1), "{said}");
    assert!(said.contains("No space left") && said.contains("2 records acked"), "{said}");
    cluster.finish();
}

#[test]
fn a_closed_pipe_ends_no_load_and_hides_neither_a_failure_nor_drift() {
    let turn = Turn::take("produce-closed-pipe");
    let cluster = Cluster::start(&turn, 1);
    let exit_code = |line: &str, file: String| {
        std::fs::write(turn.dir().join("file"), file).expect("a folder");
        let (_, closed) = std::io::pipe().expect("a pipe");
        let mut command = verb::command(&cluster.servers());
        command.current_dir(turn.dir()).args(line.split(' ')).stdout(closed).stderr(Stdio::null());
        command.status().expect("it runs").code()
    };
    assert_eq!(exit_code("apply file --dry-run", "[topics.t]\n".into()), Some(5));
    cluster.create_topic("t", 1, &[]);
    assert_eq!(exit_code("produce t file -v", "x\n".repeat(300_000)), Some(0));
    assert_eq!(cluster.describe("t")["partitions"][0]["high_watermark"], 300_000);
    assert_eq!(exit_code("produce t file --key-separator : -o json", "a:1\nb\n".into()), Some(1));
    cluster.finish();
}

#[test]
fn an_interrupted_load_names_the_lines_that_it_has_not_sent() {
    let turn = Turn::take("produce-interrupted");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", 1, &[]);
    let mut command = verb::command(&cluster.servers());
    command.args(["produce", "t", "-o", "json"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("it runs");
    let mut input = child.stdin.take().expect("a pipe");
    input.write_all(b"a\nb\nhalf").expect("it reads");
    wait::until("two lines are stored", wait::LONG, || {
        (cluster.describe("t")["partitions"][0]["high_watermark"] == 2).then_some(())
    });
    kill_process(Pid::from_child(&child), Signal::INT).expect("it runs");
    let ended = child.wait_with_output().expect("it ends");
    let report: serde_json::Value = serde_json::from_slice(&ended.stdout).expect("a report");
    assert_eq!(ended.status.code(), Some(130));
    assert_eq!(report["missing"], serde_json::json!([[3, null]]), "{report}");
    cluster.finish();
}
