//! `dlog key`, and the mistakes that are refused before a cluster is asked.

use super::Shell;
use serde_json::json;
use std::os::unix::fs::PermissionsExt;
use tempfile::TempDir;

/// Its server is a port where nobody listens, so a command that connects can't end with 0 or 2.
fn without_cluster() -> (TempDir, Shell) {
    let dir = tempfile::tempdir().expect("a folder");
    let servers = format!("127.0.0.1:{}", dlog_cluster_tests::ports::free());
    let shell = Shell { dir: dir.path().to_owned(), servers };
    (dir, shell)
}

#[test]
fn a_key_is_made_once_and_shown_again() {
    let (dir, shell) = without_cluster();
    let public = shell.key("ada");
    assert_eq!(public.split_whitespace().count(), 1);
    assert_eq!(
        dir.path().join("ada.key").metadata().expect("a file").permissions().mode() & 0o777,
        0o600
    );
    shell.fails("key new ./ada.key", 1, &["ada.key", "exists"]);
    assert_eq!(shell.text("key show ./ada.key"), format!("{public}\n"));
    assert_eq!(shell.dlog("key show ./ada.key -o json").ok().json(), json!({"public_key": public}));
    let other = shell.dlog("key new ./bob.key -o json").ok().json();
    assert_eq!(other["public_key"], shell.text("key show ./bob.key").trim_end());
    assert_ne!(other["public_key"], public);
    shell.fails("key new ./no/folder.key", 1, &["folder.key", "can't be written"]);
    shell.fails("key show ./absent.key", 1, &["absent.key", "can't be read"]);
    shell.fails("key show ./ada.pub", 1, &["ada.pub", "is a public key"]);
}

#[test]
fn mistakes_are_usage_errors_that_show_no_secret() {
    let (_dir, shell) = without_cluster();
    let (public, secret) = (shell.key("ada"), shell.secret("ada"));
    shell.write("cut.key", &secret[..secret.len() - 1]);
    shell.write("second.pub", format!("{public}\n{}\n", &public[1..]));
    shell.write("empty.pub", "# nobody yet\n");
    shell.write("input.txt", "a line\n");
    let new = |_| {
        dlog_client::encryption::PrivateKey::generate().expect("a key").public().to_string() + "\n"
    };
    shell.write("many.pub", (0..17).map(new).collect::<String>());
    let conditions = " --where key=a".repeat(17);
    for (line, says) in [
        ("produce t --sign-with ./ada.key", &["--encrypt-to"][..]),
        ("produce t --encrypt-to ./ada.pub --acks leader", &["--acks leader"]),
        ("produce t --encrypt-to ./ada.key", &["--encrypt-to", "is a private key"]),
        (&format!("produce t --encrypt-to {secret}"), &["is a private key"]),
        (&format!("produce t --encrypt-to {}", &public[..90]), &["90 characters"]),
        ("produce t --encrypt-to ./second.pub", &["second.pub", "line 2"]),
        ("produce t --encrypt-to ./empty.pub", &["no key in it"]),
        ("produce t --encrypt-to ./many.pub", &["16", "17"]),
        (
            "produce t --encrypt-to ./ada.pub ./input.txt",
            &["input.txt", "name it before --encrypt-to"],
        ),
        (
            "produce t --encrypt-to ./ada.pub --sign-with ./ada.pub",
            &["--sign-with", "is a public key"],
        ),
        ("consume t --trust ./ada.pub", &["--decrypt-with"]),
        ("consume t --allow-gaps", &["--decrypt-with"]),
        ("consume t --skip-unverified", &["--decrypt-with"]),
        ("consume t --from-topic u", &["--decrypt-with"]),
        (
            "consume t --any-producer --decrypt-with ./ada.key --no-values",
            &["--no-values", "--decrypt-with"],
        ),
        ("consume t --any-producer --decrypt-with ./cut.key", &["cut.key", "99 characters"]),
        (
            "consume t --any-producer --decrypt-with ./ada.key ./absent.key",
            &["absent.key", "can't be read"],
        ),
        (&format!("consume t --any-producer --decrypt-with {secret}"), &["the name of a file"]),
        ("consume t --decrypt-with ./ada.key --trust ./empty.pub", &["--trust", "no key in it"]),
        ("consume t --where origin=JFK", &["key^=TEXT", "header.NAME", "value*=TEXT", "/POINTER"]),
        ("consume t --where /a --any-producer --decrypt-with ./ada.key", &["/POINTER"]),
        (&format!("consume t{conditions}"), &["at most 16"]),
    ] {
        let ran = shell.fails(line, 2, says);
        assert!(ran.stdout.is_empty() && !ran.stderr.contains(&secret[20..60]), "{}", ran.stderr);
    }
}
