//! `dlog consume` of encrypted records: what it prints, and where it stops.

use super::Shell;

pub fn a_reader_without_a_key_is_told_once(shell: &Shell) {
    shell.text("topic create sealed");
    shell.dlog("produce sealed").stdin("plain\n").ok();
    shell.dlog("produce sealed --encrypt-to ./ada.pub").stdin("first secret\nsecond secret\n").ok();
    assert_eq!(shell.dlog("consume sealed --to 1").ok().stderr, "");
    let ran = shell.dlog("consume sealed").ok().expect_says(&["encrypted", "--decrypt-with"]);
    assert_eq!(ran.stderr.lines().count(), 1, "{ran}");
    assert!(
        ran.stdout.starts_with(b"plain\n")
            && !String::from_utf8_lossy(&ran.stdout).contains("secret"),
        "{ran}"
    );
    assert_eq!(shell.text("consume sealed --no-values -f %S,"), "5,32,33,");
    assert_eq!(
        shell.dlog("consume sealed --from 1 --any-producer --decrypt-with ./ada.key").ok().stderr,
        ""
    );
}

pub fn a_record_that_fails_ends_the_read_or_is_skipped(shell: &Shell) {
    shell.text("topic create mixed");
    for (flags, value) in [
        ("--encrypt-to ./ada.pub --sign-with ./shop.key", "signed"),
        ("--encrypt-to ./ada.pub --sign-with ./bob.key", "stranger"),
        ("--encrypt-to ./ada.pub", "unsigned"),
        ("--compression none", "plain"),
        ("--encrypt-to ./ada.pub --sign-with ./shop.key", "last"),
    ] {
        shell.dlog(&format!("produce mixed {flags}")).stdin(value).ok();
    }
    let read = "consume mixed --decrypt-with ./ada.key";
    assert_eq!(shell.fails(read, 2, &["--trust", "--any-producer"]).text(), "");
    for (flags, printed, says) in [
        ("--trust ./shop.pub", "signed\n", ["offset 1 of partition 0", "--trust"]),
        (
            "--trust ./shop.pub ./bob.pub",
            "signed\nstranger\n",
            ["offset 2 of partition 0", "isn't signed"],
        ),
        (
            "--any-producer --allow-gaps",
            "signed\nstranger\nunsigned\n",
            ["offset 3 of partition 0", "is plain"],
        ),
        (
            "--any-producer --where value*=last",
            "",
            ["offset 3 of partition 0", "--skip-unverified"],
        ),
        // The group commits what it has printed, and not the record that failed.
        (
            "--trust ./shop.pub --group mixed",
            "signed\n",
            ["offset 1 of partition 0", "isn't trusted"],
        ),
        ("--trust ./shop.pub --group mixed", "", ["offset 1 of partition 0", "isn't trusted"]),
    ] {
        let ran = shell.fails(&format!("{read} {flags}"), 1, &says);
        assert!(ran.text() == printed && !ran.stderr.contains("dlog verify"), "{ran}");
    }
    let skipping = format!("{read} --trust ./shop.pub --group mixed --skip-unverified");
    let ran =
        shell.dlog(&skipping).ok().expect_says(&["offset 1 of", "offset 2 of", "offset 3 of"]);
    assert_eq!((ran.text(), ran.stderr.lines().count()), ("last\n", 3));
    let again = shell.dlog(&skipping).ok();
    assert_eq!((again.text(), again.stderr.as_str()), ("", ""));
}

pub fn gaps_and_repeats_are_refused(shell: &Shell) {
    shell.text("topic create whole edited");
    shell.dlog("produce whole --encrypt-to ./ada.pub").stdin("0\n1\n2\n3\n").ok();
    let sealed = shell.text("consume whole -f json");
    let sealed = Vec::from_iter(sealed.lines());
    shell
        .dlog("produce edited --format json")
        .stdin([0, 2, 3, 3, 1].map(|at| sealed[at]).join("\n"))
        .ok();
    let read = "consume edited --any-producer --decrypt-with ./ada.key --from-topic whole";
    assert_eq!(
        shell.fails(read, 1, &["offset 1 of partition 0", "gap", "--allow-gaps"]).text(),
        "0\n"
    );
    let repeated =
        shell.fails(&format!("{read} --allow-gaps"), 1, &["offset 3 of partition 0", "repeated"]);
    assert_eq!(repeated.text(), "0\n2\n3\n");
    let late =
        shell.fails(&format!("{read} --from 3"), 1, &["offset 4 of partition 0", "out of order"]);
    assert_eq!(late.text(), "3\n");

    // A group's next run has not seen the records that gave the replay away.
    for group in ["--group alone", "--group shared --share"] {
        let read = format!("{read} {group}");
        for (flags, cause, printed) in [
            ("", "gap", "0\n"),
            ("", "gap", ""),
            ("--allow-gaps", "repeated", "2\n3\n"),
            ("--allow-gaps", "repeated", ""),
            ("", "repeated", ""),
        ] {
            assert_eq!(shell.fails(format!("{read} {flags}").trim(), 1, &[cause]).text(), printed);
        }
        let skipped = shell.dlog(&format!("{read} --skip-unverified")).ok();
        assert_eq!(skipped.expect_says(&["offset 3 of", "offset 4 of"]).text(), "");
    }
}
