//! Keys, their files, and the errors for wrong ones.

use super::super::key_text::Kind;
use super::{decryption, encryption, from_zero, key, run, told};
use crate::encryption::{Decryption, Encryption, PrivateKey, PublicKey, Sealer};
use crate::error::Error;
use std::fmt::Debug;

fn secret() -> String {
    Kind::Private.encode(&[1; 64]).to_string()
}

#[track_caller]
fn assert_refused<T: Debug>(result: Result<T, Error>, cause: &str) {
    let error = format!("{:?}", result.expect_err(cause));
    assert!(error.contains(cause) && !error.contains(&secret()[8..40]), "{error}");
}

#[test]
fn a_key_file_is_for_its_owner_and_never_replaced() {
    let folder = tempfile::tempdir().expect("a folder");
    let (path, new) = (folder.path().join("a.key"), PrivateKey::generate().expect("a key"));
    new.write_new(&path).expect("written");
    #[cfg(unix)]
    assert_eq!(
        std::os::unix::fs::MetadataExt::mode(&path.metadata().expect("it exists")) & 0o777,
        0o600
    );
    assert_refused(key(1).write_new(&path), "a.key exists");
    assert_eq!(PrivateKey::read(&path).expect("read").public(), new.public());
    assert_ne!(PrivateKey::generate().expect("a key").public(), new.public());

    assert_refused(
        PublicKey::resolve(path.to_str().expect("text")),
        "a.key: line 2: this is a private key",
    );
    assert_refused(
        PrivateKey::read(folder.path().join("b.key")),
        "b.key: the key file can't be read",
    );
    assert_refused(key(1).write_new(folder.path().join("no/a.key")), "can't be written");
    std::fs::write(&path, vec![b'\n'; 300_000]).expect("written");
    assert_refused(PrivateKey::read(&path), "at most 256 KiB");
}

#[test]
fn files_from_other_systems_and_editors_are_read() {
    let file = format!("\u{feff}# ours\r\n\r\n  {}\t\r\n", secret());
    assert_eq!(PrivateKey::parse(file.as_bytes()).expect("a key").public(), key(1).public());
    let both = vec![key(1).public(), key(2).public()];
    assert_eq!(
        PublicKey::parse_all(format!("\u{feff}{}\r\n{}", both[0], both[1]).as_bytes()).as_ref(),
        Ok(&both)
    );
    assert_eq!(PublicKey::resolve(&both[0].to_string()), Ok(vec![both[0]]));
}

#[test]
fn a_wrong_key_is_explained_and_not_shown() {
    let (secret, public) = (secret(), key(1).public().to_string());
    let utf_16 =
        Vec::from_iter(format!("\u{feff}{secret}").encode_utf16().flat_map(u16::to_le_bytes));
    assert!(PrivateKey::parse(&utf_16).is_ok());
    assert_refused(PrivateKey::parse(&[0x80]), "no key file");
    for (file, cause) in [
        ("# nothing\n", "there is no key"),
        (&public, "this is a public key"),
        (&secret[1..], "begins with dlogsec1"),
        (&secret[..99], "99 characters"),
        (&format!("{}=", &secret[..99]), "a character other than"),
        (&format!("{}é", &secret[..99]), "a character other than"),
        (&format!("{secret}\n{secret}"), "line 2: more follows"),
    ] {
        assert_refused(PrivateKey::parse(file.as_bytes()), cause);
    }
    assert_refused(PrivateKey::read(&secret), "where the name of a file is needed");
    assert_refused(PrivateKey::read(&public), "a public key was given");
    assert_refused(PublicKey::resolve(&secret), "this is a private key");
    assert_refused(PublicKey::resolve(&public[..50]), "50 characters");
    assert_refused(PublicKey::resolve(&secret.replace("sec", "pub")), "checksum");
    for at in 8..public.len() {
        let other = if &public[at..=at] == "A" { "B" } else { "A" };
        assert_refused(
            [&public[..at], other, &public[at + 1..]].concat().parse::<PublicKey>(),
            "checksum",
        );
    }
}

#[test]
fn there_are_1_to_16_usable_readers() {
    assert_refused(Encryption::to([]), "not to 0");
    assert_refused(Encryption::to((0..17).map(|byte| key(byte).public())), "not to 17");
    assert_eq!(Encryption::to([key(1).public(); 17]).expect("one reader").readers.len(), 1);
    let of_low_order = Kind::Public.encode(&[0; 64]).parse().expect("a word");
    assert_refused(Encryption::to([of_low_order]), "nothing can be encrypted to");
    assert_refused(Decryption::with([]), "at least one");
}

#[test]
fn debug_shows_no_secret() {
    let mut sealer = Sealer::new(encryption().signed_with(key(1)), "t", 0).expect("a name");
    sealer.seal(super::record(0)).expect("sealed");
    let mut opener = from_zero(decryption());
    assert_eq!(told(&mut opener, &run(encryption(), 1)), "0");
    let shown = format!("{sealer:?} {opener:?}");
    assert!(
        shown.contains("cipher: Cipher,") && shown.contains(&key(1).public().to_string()),
        "{shown}"
    );
    assert!(
        ["1, 1, 1", "010101", "\\x01\\x01\\x01", &secret()[8..40]]
            .iter()
            .all(|it| !shown.contains(it)),
        "{shown}"
    );
}
