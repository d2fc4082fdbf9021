//! End-to-end encryption: what a reader makes of a record's envelope and seal, and of a key file.

use crate::target::{Fix, Target};
use bytes::Bytes;
use dlog_client::encryption::{
    Cause, Decryption, ENVELOPE_HEADER, Encryption, Opener, SEAL_HEADER, Sealer,
};
use dlog_client::encryption::{PrivateKey, PublicKey};
use dlog_client::{ConsumedRecord, Offset, Record, TimestampMs};
use std::sync::LazyLock;

pub(super) const ENVELOPE: Target =
    Target { name: "envelope", seeds, fix: Fix::Nothing, check, memory: 1 << 20, runs: 3_000 };

pub(super) const KEY_FILE: Target = Target {
    name: "key_file",
    seeds: key_files,
    fix: Fix::Nothing,
    check: check_keys,
    memory: 1 << 20,
    runs: 3_000,
};

/// The key of the format's test vector.
const WORD: &str = "dlogsec1AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8gISIjJCUmJygpKissLS4vMDEyMzQ1Njc4OTo7PD0-P21cDDsE";
static KEY: LazyLock<PrivateKey> =
    LazyLock::new(|| PrivateKey::parse(WORD.as_bytes()).expect("a key"));

fn plain(is_tombstone: bool) -> Record {
    Record {
        timestamp: TimestampMs(1),
        value: (!is_tombstone).then(|| "a value".into()),
        ..Record::default()
    }
}

/// A byte that is odd for a tombstone, a byte with the seal's length, the seal, and the envelope.
fn seeds() -> Vec<Vec<u8>> {
    let other = PrivateKey::generate().expect("a key");
    let alone = Encryption::to([KEY.public()]).expect("a reader");
    let signed =
        Encryption::to([KEY.public(), other.public()]).expect("readers").signed_with(other);
    let seed = |(encryption, is_tombstone): (&Encryption, bool)| {
        let mut sealer = Sealer::new(encryption.clone(), "t", 0).expect("a name");
        let Record { value, headers, .. } = sealer.seal(plain(is_tombstone)).expect("sealed");
        let mut values = headers.into_iter().filter_map(|header| header.value).chain(value);
        let (envelope, seal) =
            (values.next().expect("an envelope"), values.next().expect("a seal"));
        [&[u8::from(is_tombstone), seal.len() as u8][..], &seal, &envelope].concat()
    };
    [(&alone, false), (&alone, true), (&signed, false)].map(seed).into()
}

fn check(input: &[u8]) -> bool {
    let [kind, length, rest @ ..] = input else { return false };
    let Some((seal, envelope)) = rest.split_at_checked(usize::from(*length)) else { return false };
    let (is_tombstone, seal) = (kind % 2 == 1, Some(Bytes::copy_from_slice(seal)));
    let record = plain(true).with_header(ENVELOPE_HEADER, Some(Bytes::copy_from_slice(envelope)));
    let record = if is_tombstone {
        record.with_header(SEAL_HEADER, seal)
    } else {
        Record { value: seal, ..record }
    };
    let found = ConsumedRecord { partition: 0, offset: Offset(0), record };
    let mut opener =
        Opener::new(Decryption::with([KEY.clone()]).expect("a key").any_producer(), "t");
    match opener.open(found.clone()) {
        Ok(opened) => {
            assert_eq!(
                opened.map(|opened| opened.record),
                Some(plain(is_tombstone)),
                "it is what was sealed"
            );
            assert_eq!(
                opener.open(found).map_err(|again| again.cause),
                Err(Cause::Repeated { number: 0 })
            );
            true
        }
        Err(unverified) => {
            assert!(
                !unverified.to_string().contains(char::is_control),
                "the error is safe to print"
            );
            !matches!(unverified.cause, Cause::Malformed(_))
        }
    }
}

fn key_files() -> Vec<Vec<u8>> {
    let public = KEY.public();
    let files = [
        format!("# a comment\n{WORD}\n"),
        format!("\u{feff}{public}\r\n\r\n# another\r\n {public}\r\n"),
    ];
    files.map(String::into_bytes).into()
}

fn check_keys(input: &[u8]) -> bool {
    let private = PrivateKey::parse(input).map(|key| vec![key.public()]);
    let taken = [private, PublicKey::parse_all(input)].map(|parsed| {
        match &parsed {
            Ok(keys) => assert!(
                keys.iter().all(|key| *key == KEY.public()),
                "the checksum catches a change"
            ),
            Err(error) => {
                assert!(!error.to_string().contains(&WORD[8..20]), "an error shows no key")
            }
        }
        parsed.is_ok()
    });
    assert_ne!(taken, [true, true], "no file is both private and public");
    taken.contains(&true)
}
