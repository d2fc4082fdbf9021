//! Sealing and opening together: the documented bytes, and all that a reader must notice.

mod keys;

use super::cipher::{Cipher, DataKey};
use super::envelope::{self, Envelope};
use super::*;
use crate::ConsumedRecord;
use bytes::Bytes;
use dlog_core::limits::{RECORD_HEADERS_MAX, RECORD_VALUE_BYTES_MAX};
use dlog_core::{BatchBuilder, Codec, Header, Offset, TimestampMs};
use proptest::prelude::*;
use std::sync::{Arc, Mutex};

fn key(byte: u8) -> PrivateKey {
    PrivateKey::of(&[byte; 64]).expect("any bytes are a key")
}

fn encryption() -> Encryption {
    Encryption::to([key(1).public()]).expect("one reader")
}

fn decryption() -> Decryption {
    Decryption::with([key(1)]).expect("one key").any_producer()
}

fn record(value: impl ToString) -> Record {
    Record::new(TimestampMs(1), value.to_string()).with_key("k").with_header("h", Some("v".into()))
}

/// The first records of a new data key, for partition 0 of `t`.
fn run(encryption: Encryption, count: usize) -> Vec<Record> {
    let mut sealer = Sealer::new(encryption, "t", 0).expect("a name");
    (0..count).map(|number| sealer.seal(record(number)).expect("sealed")).collect()
}

fn from_zero(decryption: Decryption) -> Opener {
    let mut opener = Opener::new(decryption, "t");
    opener.begins_at_zero(0);
    opener
}

fn open(opener: &mut Opener, partition: u32, record: &Record) -> Result<Record, Cause> {
    let opened =
        opener.open(ConsumedRecord { partition, offset: Offset(0), record: record.clone() });
    Ok(opened.map_err(|unverified| unverified.cause)?.expect("nothing is left out").record)
}

/// The value or the cause of each record.
fn told<'a>(opener: &mut Opener, records: impl IntoIterator<Item = &'a Record>) -> String {
    let tell = |record| match open(opener, 0, record) {
        Ok(record) => String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned(),
        Err(cause) => cause.name().to_owned(),
    };
    records.into_iter().map(tell).collect::<Vec<_>>().join(" ")
}

fn envelope_of(record: &Record) -> Vec<u8> {
    let header = record.headers.iter().find(|header| header.key == ENVELOPE_HEADER);
    header.and_then(|header| header.value.as_deref()).expect("an envelope").to_vec()
}

fn with_envelope(record: &Record, envelope: &[u8]) -> Record {
    let mut record = record.clone();
    record.headers.retain(|header| header.key != ENVELOPE_HEADER);
    record.with_header(ENVELOPE_HEADER, Some(Bytes::copy_from_slice(envelope)))
}

#[test]
fn the_documented_vector_is_read_and_written() {
    let page = include_str!("../../ENCRYPTION.md");
    let vector = page.split_once("## A test vector").expect("the section").1;
    let text = |name: &str| {
        String::from_iter(vector.lines().filter_map(|line| Some(line.strip_prefix(name)?.trim())))
    };
    let bytes = |name: &str| {
        let hex = text(&format!("{name:<11}"));
        Bytes::from_iter(
            (0..hex.len())
                .step_by(2)
                .map(|at| u8::from_str_radix(&hex[at..at + 2], 16).expect("hex")),
        )
    };
    let key = PrivateKey::parse(text("private ").as_bytes()).expect("a key");
    assert_eq!(key.public().to_string(), text("public "));
    assert_eq!(
        *key_text::Kind::Private.encode(&std::array::from_fn(|at| at as u8)),
        text("private ")
    );

    let tombstone = Record { timestamp: TimestampMs(1), ..Record::default() }.with_key("ada");
    let order = Record { value: Some("3 apples".into()), ..tombstone.clone() };
    let order = order.with_header("shop", Some("7".into())).with_header("gift", None);
    let envelope = bytes("envelope");
    let mut cipher =
        Cipher::new(&DataKey::of(&std::array::from_fn(|at| 64 + at as u8)), &sha256(&[&envelope]));
    assert_eq!(
        (cipher.seal(0, &order), cipher.seal(1, &tombstone)),
        (Ok(bytes("value")), Ok(bytes("tombstone")))
    );

    let mut opener = Opener::new(
        Decryption::with([key.clone()]).expect("a key").trust([key.public()]),
        "orders",
    );
    let sealed = with_envelope(&Record { value: Some(bytes("value")), ..order.clone() }, &envelope);
    assert_eq!(open(&mut opener, 3, &sealed), Ok(order));
    let sealed =
        with_envelope(&tombstone, &envelope).with_header(SEAL_HEADER, Some(bytes("tombstone")));
    assert_eq!(open(&mut opener, 3, &sealed), Ok(tombstone));
}

#[test]
fn a_change_of_any_byte_of_an_envelope_or_a_value_is_noticed() {
    let both = Encryption::to([key(1).public(), key(2).public()]).expect("two readers");
    for encryption in [both.clone(), both.signed_with(key(3))] {
        let sealed = run(encryption, 1).remove(0);
        let (envelope, value) =
            (envelope_of(&sealed), sealed.value.clone().expect("a value").to_vec());
        let changes = |bytes: Vec<u8>| {
            let flipped =
                |at: usize| [&bytes[..at], &[bytes[at] ^ 1 << (at % 8)], &bytes[at + 1..]].concat();
            let both = (0..bytes.len()).flat_map(|at| [flipped(at), bytes[..at].to_vec()]);
            Vec::from_iter(both.chain([[&bytes[..], &[0]].concat()]))
        };
        let envelopes =
            changes(envelope).into_iter().map(|envelope| with_envelope(&sealed, &envelope));
        let values = changes(value)
            .into_iter()
            .map(|value| Record { value: Some(value.into()), ..sealed.clone() });
        let mut opener = from_zero(decryption());
        for changed in envelopes.chain(values) {
            open(&mut opener, 0, &changed).expect_err("it was changed");
        }
        assert_eq!(told(&mut opener, [&sealed]), "0");
    }
}

#[test]
fn each_wrong_record_has_its_cause() {
    let sealed = run(encryption(), 1).remove(0);
    let changed = |change: fn(&mut Record)| {
        let mut record = sealed.clone();
        change(&mut record);
        record
    };
    let elsewhere = |topic, partition| Sealer::new(encryption(), topic, partition)?.seal(record(0));
    let cases = [
        ("plain", record(0)),
        ("changed", changed(|record| record.key = None)),
        ("changed", changed(|record| record.key = Some("other".into()))),
        (
            "changed",
            changed(|record| {
                record.headers[0] = Header { key: "hv".into(), value: Some(Bytes::new()) }
            }),
        ),
        ("changed", changed(|record| drop(record.headers.remove(0)))),
        ("changed", sealed.clone().with_header("more", None)),
        ("malformed", changed(|record| record.value = None)),
        ("malformed", changed(|record| record.headers[1].value = None)),
        ("malformed", changed(|record| record.headers.push(record.headers[1].clone()))),
        ("malformed", sealed.clone().with_header(SEAL_HEADER, Some(vec![0; 20].into()))),
        ("misplaced", elsewhere("u", 0).expect("sealed")),
        ("misplaced", elsewhere("t", 1).expect("sealed")),
        ("not_for_key", run(Encryption::to([key(2).public()]).expect("a reader"), 1).remove(0)),
    ];
    for (cause, record) in cases {
        assert_eq!(told(&mut from_zero(decryption()), [&record]), cause, "{record:?}");
    }
    let mut restored = from_zero(decryption().from_topic("u").expect("a name"));
    assert_eq!(told(&mut restored, [&elsewhere("u", 0).expect("sealed"), &sealed]), "0 0");
}

#[test]
fn a_known_data_key_is_refused_in_another_partition_and_keeps_its_count() {
    let (a, b) = (run(encryption(), 2), run(encryption(), 1));
    let mut opener = from_zero(decryption());
    for first in [&a[0], &b[0]] {
        assert_eq!(told(&mut opener, [first]), "0");
        assert_eq!(
            open(&mut opener, 1, &a[1]),
            Err(Cause::Misplaced { topic: "t".into(), partition: 0 })
        );
    }
    assert_eq!(told(&mut opener, [&a[0], &a[1]]), "repeated 1");
}

#[test]
fn an_empty_value_and_a_tombstone_can_not_be_taken_for_each_other() {
    let seal = |value| Sealer::new(encryption(), "t", 0)?.seal(Record { value, ..record(0) });
    let (mut empty, mut tombstone) =
        (seal(Some(Bytes::new())).expect("sealed"), seal(None).expect("sealed"));
    assert_eq!(tombstone.value, None, "compaction must see it");
    empty.headers.push(Header { key: SEAL_HEADER.into(), value: empty.value.take() });
    tombstone.value = tombstone.headers.pop().expect("the seal").value;
    assert_eq!(told(&mut from_zero(decryption()), [&empty, &tombstone]), "changed changed");
}

#[test]
fn trust_needs_the_signature_of_a_listed_key() {
    let [unsigned, by_3, by_4] =
        [encryption(), encryption().signed_with(key(3)), encryption().signed_with(key(4))]
            .map(|encryption| run(encryption, 1).remove(0));
    let all = [&unsigned, &by_3, &by_4];
    assert_eq!(told(&mut from_zero(decryption()), all), "0 0 0");
    assert_eq!(
        told(&mut from_zero(decryption().trust([key(3).public()])), all),
        "untrusted 0 untrusted"
    );
    assert_eq!(told(&mut from_zero(decryption().trust([])), all), "untrusted untrusted untrusted");

    // Without its signature, or with another, it must not count as a new data key.
    let mut bare = envelope_of(&by_3);
    bare.truncate(bare.len() - 97);
    let mut signed = [&bare[..], &[1], key(4).public().signing()].concat();
    signed.extend(
        key(4).signing().sign(&[&b"dlog-e2e-1 signature\0"[..], &signed].concat()).as_ref(),
    );
    bare.push(0);
    let forged = [with_envelope(&by_3, &bare), with_envelope(&by_3, &signed)];
    assert_eq!(told(&mut from_zero(decryption()), &forged), "changed changed");
}

#[test]
fn a_producer_can_not_give_readers_different_data_keys() {
    let (committed, other) = (DataKey::of(&[1; 32]), DataKey::of(&[2; 32]));
    let topic = "t".parse().expect("a name");
    let mut bytes =
        Envelope::write(&committed, (&topic, 0), &[key(1).public()], None).expect("an envelope");
    let info = [&b"dlog-e2e-1 data key\0"[..], &bytes[..39]].concat();
    bytes.splice(40..124, envelope::entry(&other, &info, &key(1).public()).expect("wrapped"));
    let cause =
        Envelope::parse(&bytes).expect("well-formed").data_key(&[key(1)]).expect_err("another key");
    assert!(cause.to_string().contains("commits to"), "{cause}");
}

#[test]
fn numbers_must_follow_each_other() {
    let sealed = run(encryption(), 6);
    let read = |mut opener: Opener, order: &[usize]| {
        told(&mut opener, order.iter().map(|at| &sealed[*at]))
    };
    assert_eq!(read(from_zero(decryption()), &[0, 1, 1, 0, 2]), "0 1 repeated repeated 2");
    assert_eq!(read(from_zero(decryption()), &[0, 2, 1, 3]), "0 gap out_of_order 3");
    assert_eq!(read(from_zero(decryption()), &[1, 2]), "gap 2");
    assert_eq!(read(Opener::new(decryption(), "t"), &[2, 3, 5, 0]), "2 3 gap out_of_order");
    assert_eq!(
        read(from_zero(decryption().allow_gaps()), &[1, 4, 4, 2, 5]),
        "1 4 repeated out_of_order 5"
    );

    let damaged = Record { key: None, ..sealed[1].clone() };
    assert_eq!(
        told(&mut from_zero(decryption()), [&sealed[0], &damaged, &sealed[2], &sealed[4]]),
        "0 changed 2 gap"
    );
    assert_eq!(
        told(&mut from_zero(decryption()), [&sealed[0], &damaged, &sealed[3]]),
        "0 changed gap"
    );
}

#[test]
fn a_move_excuses_one_gap_of_each_data_key_and_no_replay() {
    let (a, b, c) = (run(encryption(), 6), run(encryption(), 3), run(encryption(), 2));
    let mut opener = from_zero(decryption());
    assert_eq!(told(&mut opener, [&a[0], &b[0]]), "0 0");
    opener.moved(0);
    assert_eq!(told(&mut opener, [&a[0], &a[3], &c[1], &b[2], &a[5]]), "repeated 3 1 2 gap");
}

#[test]
fn a_reader_forgets_only_data_keys_that_it_has_not_met_for_long() {
    let (idle, busy) = (run(encryption(), 3), run(encryption(), 20));
    let mut opener = from_zero(decryption());
    opener.others.generation = 4;
    assert_eq!(told(&mut opener, &idle[..2]), "0 1");
    for (number, next) in busy.iter().enumerate() {
        assert_eq!(
            told(&mut opener, [&run(encryption(), 1)[0], &busy[0]]).ends_with("repeated"),
            number > 0
        );
        assert!(number == 0 || open(&mut opener, 0, next).is_ok());
        assert!(opener.others.len() <= 8);
    }
    assert_eq!(told(&mut opener, [&idle[2]]), "2", "it raises no false alarm");
}

#[test]
fn a_filter_sees_verified_values_and_skipped_records_are_reported() {
    let reported = Arc::new(Mutex::new(Vec::new()));
    let list = Arc::clone(&reported);
    let decryption =
        decryption().filter(dlog_core::filter::Filter::parse(["value*=2"]).expect("a condition"));
    let mut opener = from_zero(
        decryption.skip_unverified(move |it| list.lock().expect("a lock").push(it.to_string())),
    );
    let mut records = run(encryption(), 3);
    records.insert(1, record(2));
    let open = |(at, record)| {
        opener.open(ConsumedRecord { partition: 0, offset: Offset(at), record }).expect("skipped")
    };
    assert_eq!(
        (0..).zip(records).filter_map(open).map(|found| found.offset.0).collect::<Vec<_>>(),
        [3]
    );
    let expected = ["the record at offset 1 of partition 0 of t is plain, not encrypted"];
    assert_eq!(*reported.lock().expect("a lock"), expected);
}

#[test]
fn a_record_that_can_not_be_sealed_gets_no_number() {
    let mut sealer = Sealer::new(encryption(), "t", 0).expect("a name");
    let with_headers =
        |count| Record { headers: vec![record(0).headers.remove(0); count], ..record(0) };
    let large = |bytes| Record::new(TimestampMs(1), vec![0; bytes]);
    let largest = RECORD_VALUE_BYTES_MAX
        - encryption().check(&"t".parse().expect("a name"), &large(0)).expect("small");
    for (record, code) in [
        (record(0).with_header(ENVELOPE_HEADER, None), ErrorCode::InvalidArgument),
        (record(0).with_header(SEAL_HEADER, None), ErrorCode::InvalidArgument),
        (with_headers(RECORD_HEADERS_MAX), ErrorCode::BatchTooLarge),
        (Record { value: None, ..with_headers(RECORD_HEADERS_MAX - 1) }, ErrorCode::BatchTooLarge),
        (large(largest + 1), ErrorCode::BatchTooLarge),
    ] {
        assert_eq!(sealer.seal(record).err().map(|error| error.code()), Some(code));
    }
    let mut opener = from_zero(decryption());
    for record in [with_headers(RECORD_HEADERS_MAX - 1), large(largest)] {
        let sealed = sealer.seal(record.clone()).expect("it just fits");
        BatchBuilder::new(Codec::None).push(&sealed).expect("a batch holds it");
        assert!(open(&mut opener, 0, &sealed) == Ok(record));
    }
}

fn any_record() -> impl Strategy<Value = Record> {
    let bytes =
        |most| prop::option::of(prop::collection::vec(any::<u8>(), 0..most).prop_map(Bytes::from));
    let headers = prop::collection::vec(
        ("[a-c]{0,2}", bytes(4)).prop_map(|(key, value)| Header { key, value }),
        0..3,
    );
    let record = |(key, value, headers)| Record { timestamp: TimestampMs(1), key, value, headers };
    (bytes(4), bytes(100), headers).prop_map(record)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(48))]

    #[test]
    fn every_reader_gets_the_records_of_interleaved_producers(
        steps in prop::collection::vec((0..3usize, 0..8u8, any_record()), 1..30),
        readers in 1..=16u8,
        reader in any::<u8>(),
    ) {
        let encryption = Encryption::to((0..readers).map(|byte| key(byte).public())).expect("up to 16");
        let encryptions = [encryption.clone(), encryption.clone(), encryption.signed_with(key(99))];
        let mut sealers = encryptions.clone().map(|encryption| Sealer::new(encryption, "t", 0).expect("a name"));
        let mut opener = from_zero(Decryption::with([key(77), key(reader % readers)]).expect("keys").any_producer());
        let size = |record: &Record| {
            let headers = record.headers.iter().map(|it| it.key.len() + it.value.as_ref().map_or(0, Bytes::len));
            headers.sum::<usize>() + record.value.as_ref().map_or(0, Bytes::len)
        };
        for (producer, luck, record) in steps {
            if luck == 0 {
                sealers[producer].rotate();
            }
            let gain = encryptions[producer].check(&"t".parse().expect("a name"), &record).expect("small");
            let sealed = sealers[producer].seal(record.clone()).expect("sealed");
            prop_assert!(is_sealed(&sealed) && !is_sealed(&record));
            prop_assert_eq!(size(&sealed), size(&record) + gain);
            prop_assert_eq!(open(&mut opener, 0, &sealed), Ok(record));
        }
    }

    #[test]
    fn what_passes_before_the_first_error_is_a_prefix(order in prop::collection::vec(0..5usize, 0..8)) {
        let (sealed, mut opener) = (run(encryption(), 5), from_zero(decryption()));
        let passed = order.iter().take_while(|at| open(&mut opener, 0, &sealed[**at]).is_ok()).count();
        prop_assert_eq!(passed, order.iter().zip(0..).take_while(|(at, number)| **at == *number).count());
    }

    #[test]
    fn a_seal_fits_no_other_key_or_headers(record in any_record(), other in any_record()) {
        let sealed = Sealer::new(encryption(), "t", 0).and_then(|mut it| it.seal(record.clone())).expect("sealed");
        let headers = [&other.headers[..], &sealed.headers[record.headers.len()..]].concat();
        for moved in [Record { key: other.key, ..sealed.clone() }, Record { headers, ..sealed.clone() }] {
            prop_assert_eq!(open(&mut from_zero(decryption()), 0, &moved).is_ok(), moved == sealed);
        }
    }
}
