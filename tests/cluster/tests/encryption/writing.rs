//! `dlog produce --encrypt-to`.

use super::Shell;
use serde_json::{Value, json};

/// The key, the value and the headers of each record.
fn contents(shell: &Shell, line: &str) -> Vec<Value> {
    let records = shell.dlog(line).args(["-f", "json"]).ok().json_lines();
    records
        .iter()
        .map(|record| json!([record["key"], record["value"], record["headers"]]))
        .collect()
}

pub fn every_input_format_is_encrypted(shell: &Shell) {
    shell.text("topic create formats");
    shell.write("formats.txt", "from a file\n");
    let kcat = r#"{"topic":"t","partition":0,"offset":0,"tstype":"create","ts":5,"key":"c","payload":"kcat"}"#;
    let whole = format!(
        "{}\n{}\n{kcat}\n",
        json!({"value": {"base64": "/wA="}}),
        json!({"key": "a", "value": null})
    );
    for (flags, input) in [
        ("-k k -H h=1", "\nline\n"),
        ("./formats.txt --compression none", ""),
        ("--key-separator = --compression zstd", "a=split\n"),
        ("--key-json /id --transaction", "{\"id\":7}\n"),
        ("--format json --transactional-id formats", &whole),
    ] {
        shell
            .dlog(&format!("produce formats {flags} --encrypt-to ./ada.pub --sign-with ./shop.key"))
            .stdin(input)
            .ok();
    }
    // Its first line is in the log, and readers must not miss it.
    let aborted =
        shell.dlog("produce formats --transaction --key-separator = --encrypt-to ./ada.pub");
    aborted.stdin("a=aborted\nno separator\n").run().expect_code(1);
    let header = json!([{"key": "h", "value": "1"}]);
    let expected = [
        json!(["k", "", header]),
        json!(["k", "line", header]),
        json!([null, "from a file", []]),
        json!(["a", "split", []]),
        json!(["7", "{\"id\":7}", []]),
        json!([null, {"base64": "/wA="}, []]),
        json!(["a", null, []]),
        json!(["c", "kcat", []]),
    ];
    assert_eq!(
        contents(shell, "consume formats --decrypt-with ./ada.key --trust ./shop.pub"),
        expected
    );
    let sealed = contents(shell, "consume formats");
    assert_eq!(sealed.len(), expected.len());
    for (sealed, plain) in sealed.iter().zip(&expected) {
        assert_eq!(
            (&sealed[0], sealed[1] == plain[1]),
            (&plain[0], plain[1].is_null()),
            "{sealed}"
        );
    }
}

pub fn lz4_is_the_default(shell: &Shell) {
    shell.text("topic create codecs");
    for flags in ["", " --compression none", " --transaction", " --compression zstd"] {
        // A batch of one record would not shrink, and so stay uncompressed.
        shell
            .dlog(&format!("produce codecs --linger 5s --encrypt-to ./ada.pub{flags}"))
            .stdin("v\n".repeat(9))
            .ok();
    }
    // A backup has the batches as they are stored.
    shell.text("cluster backup ./codecs --topic codecs");
    let stored =
        std::fs::read(shell.dir.join("codecs/topics/codecs/0.batches")).expect("the backup");
    let (mut rest, mut codecs) = (&stored[..], Vec::new());
    while !rest.is_empty() {
        codecs.push(["none", "gzip", "snappy", "lz4", "zstd"][usize::from(rest[22] & 7)]);
        rest = &rest[12 + u32::from_be_bytes(rest[8..12].try_into().expect("a length")) as usize..];
    }
    assert_eq!(codecs, ["lz4", "none", "lz4", "zstd"]);
}

pub fn every_listed_reader_can_read(shell: &Shell) {
    let [ada, bob] = ["ada.pub", "bob.pub"].map(|name| shell.read(name).trim_end().to_owned());
    shell.write("readers.txt", format!("\u{feff}# readers\r\n\r\n  {ada} \r\n{bob}"));
    shell.text("topic create readers");
    for (readers, value) in [
        ("./readers.txt", "file"),
        (&format!("{ada} {bob}"), "words"),
        (&format!("./ada.pub --encrypt-to {bob}"), "repeated"),
        ("./bob.pub", "rotated"),
    ] {
        shell.dlog(&format!("produce readers --encrypt-to {readers}")).stdin(value).ok();
    }
    assert_eq!(
        shell.text("consume readers --any-producer --decrypt-with ./bob.key"),
        "file\nwords\nrepeated\nrotated\n"
    );
    let old = shell.fails(
        "consume readers --any-producer --decrypt-with ./ada.key",
        1,
        &["offset 3", "any of the given keys"],
    );
    assert_eq!(old.text(), "file\nwords\nrepeated\n");
    shell.dlog("produce readers --encrypt-to ./ada.pub").stdin("back").ok();
    assert_eq!(
        shell.text("consume readers --from 3 --any-producer --decrypt-with ./ada.key ./bob.key"),
        "rotated\nback\n"
    );
}

pub fn a_full_topic_names_the_remedies_and_leaves_no_gap(shell: &Shell) {
    shell.text("topic create full --config retention.bytes=1MiB --config retention.discard=new");
    let lines = String::from_iter((0..2000).map(|number| format!("{number:01000}\n")));
    let produce = |flags: &str| {
        let ran = shell
            .dlog(&format!("produce full --encrypt-to ./ada.pub {flags}"))
            .stdin(lines.clone())
            .run();
        ran.expect_code(1).expect_says(&[
            "topic_full",
            "dlog topic trim",
            "retention.bytes",
            "--finished",
        ])
    };
    let acked = produce("-o json").json()["records"].as_u64().expect("a count") as usize;
    produce("--transaction");
    assert!(
        acked > 0
            && shell.text("consume full --any-producer --decrypt-with ./ada.key")
                == lines[..acked * 1001]
    );
}
