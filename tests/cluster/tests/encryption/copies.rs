//! `dlog consume -f json | dlog produce --format json` with encrypted records.

use super::Shell;

/// Each record without its topic, in an order that doesn't depend on the reading.
fn records(shell: &Shell, line: &str) -> Vec<String> {
    let printed = shell.text(&format!("{line} -f %p/%o,%T,%k,%S,%v,%h\\n"));
    let mut records = Vec::from_iter(printed.lines().map(str::to_owned));
    records.sort();
    records
}

/// Writes to a partition that neither the key nor chance would choose for each record, and returns
/// what a reader with the key gets.
fn write(shell: &Shell, topic: &str) -> Vec<String> {
    shell.text(&format!("topic create {topic} {topic}-copy --partitions 3"));
    let record = |n: usize| {
        let (key, value) = [("null", "\"a\""), ("\"k\"", "\"b\""), ("\"k\"", "null")][n / 3];
        format!("{{\"partition\":{},\"key\":{key},\"value\":{value}}}\n", n % 3)
    };
    let produce =
        format!("produce {topic} --format json --keep-partitions -H h=1 --encrypt-to ./ada.pub");
    shell
        .dlog(&format!("{produce} --sign-with ./shop.key"))
        .stdin(String::from_iter((0..9).map(record)))
        .ok();
    let written =
        records(shell, &format!("consume {topic} --any-producer --decrypt-with ./ada.key"));
    assert_eq!(written.len(), 9);
    written
}

pub fn sealed_records_stay_readable(shell: &Shell) {
    let written = write(shell, "kept");
    let sealed = shell.text("consume kept -f json");
    let copy = |flags: &str| {
        shell.dlog(&format!("produce kept-copy --format json{flags}")).stdin(sealed.clone())
    };
    copy(" --encrypt-to ./bob.pub").run().expect_code(1).expect_says(&["line 1", "dlog-envelope"]);
    copy("").ok();
    let read = "consume kept-copy --decrypt-with ./ada.key --trust ./shop.pub";
    assert_eq!(shell.fails(read, 1, &["offset 0", "topic kept", "--from-topic"]).text(), "");
    assert_eq!(records(shell, &format!("{read} --from-topic kept")), written);

    copy(" -H added=1").run().expect_code(1).expect_says(&["--header would change"]);
    let edited = sealed.replace(r#""headers":["#, r#""headers":[{"key":"added","value":"1"},"#);
    shell.dlog("produce kept-copy --format json").stdin(edited).ok();
    shell.fails(&format!("{read} --from-topic kept --from 3"), 1, &["offset 3", "was changed"]);
}

pub fn decrypted_records_become_plain(shell: &Shell) {
    let written = write(shell, "opened");
    let opened = shell.text("consume opened --any-producer --decrypt-with ./ada.key -f json");
    shell.dlog("produce opened-copy --format json --keep-partitions").stdin(opened).ok();
    assert_eq!(records(shell, "consume opened-copy"), written);
    assert!(written.iter().all(|record| record.ends_with(",h=1")), "{written:?}");
}
