//! Tests of batches that admission refuses or repairs, and that earlier versions stored.

use super::*;
use crate::limits::{MIB, RECORD_HEADERS_MAX, RECORD_KEY_BYTES_MAX, STORED_DECOMPRESSED_BYTES_MAX};
use crate::{CodecError, ErrorCode, Header, Record};

fn stored(codec: Codec, records: &[Record]) -> Bytes {
    let mut builder = BatchBuilder::for_stored(codec);
    records.iter().for_each(|record| builder.push(record).expect("no limits"));
    builder.build().expect("small when compressed")
}

fn header(batch: &[u8]) -> BatchHeader {
    validate(batch, BatchLimits::HARD).expect("a valid header")
}

fn read(batch: &Bytes) -> Result<Vec<Record>, BatchError> {
    decode_records(batch)?.map(|found| Ok(found?.record)).collect()
}

fn times(batch: &[u8]) -> Vec<i64> {
    timestamps(&header(batch), batch).map(|(_, time)| time.0).collect()
}

fn at(time: i64) -> Record {
    Record::new(TimestampMs(time), vec![b'v'; 200])
}

#[test]
fn readers_decode_what_is_above_the_limits_of_admission() {
    let headers = vec![Header { key: "h".into(), value: None }; RECORD_HEADERS_MAX + 1];
    for record in [
        Record::new(TimestampMs(7), vec![b'a'; 17_000_000]),
        Record::new(TimestampMs(7), vec![b'a'; 73_000_000]),
        Record { headers, ..at(7) },
        at(7).with_key(vec![b'k'; RECORD_KEY_BYTES_MAX + 1]),
    ] {
        let records = [at(5), record, at(6)];
        let batch = stored(Codec::Zstd, &records);
        assert_eq!(
            validate_records(&batch).expect_err("above a limit").code(),
            ErrorCode::BatchTooLarge
        );
        assert!(read(&batch).expect("readable") == records);
        assert_eq!(times(&batch), [5, 7, 6]);
    }
}

#[test]
fn readers_have_a_limit_too() {
    let mut batch = stored(Codec::Zstd, &[at(1)])[..BATCH_HEADER_BYTES].to_vec();
    let mut frame = Vec::new();
    Codec::Zstd.compress(&vec![0; MIB], &mut frame).expect("a working codec");
    batch.extend(frame.repeat(STORED_DECOMPRESSED_BYTES_MAX / MIB + 1));
    let length = (batch.len() - BATCH_LENGTH_END) as u32;
    batch[8..12].copy_from_slice(&length.to_be_bytes());
    let error = CodecError::TooLarge { codec: Codec::Zstd, max: STORED_DECOMPRESSED_BYTES_MAX };
    assert_eq!(read(&batch.into()), Err(error.into()));
}

#[test]
fn readers_take_attributes_and_header_names_as_kafkas_clients_do() {
    let mut batch =
        stored(Codec::None, &[Record::new(TimestampMs(1), "v").with_header("h", None)]).to_vec();
    let name = batch.len() - 2;
    (batch[BATCH_HEADER_BYTES + 1], batch[name]) = (1, 0xe4);
    write_crc(&mut batch);
    assert_eq!(validate_records(&batch).expect_err("not admitted").code(), ErrorCode::InvalidBatch);
    assert_eq!(
        read(&batch.into()),
        Ok(vec![Record::new(TimestampMs(1), "v").with_header("\u{fffd}", None)])
    );
}

#[test]
fn a_missing_greatest_timestamp_is_found_in_the_records() {
    for codec in Codec::ALL {
        let right = stored(codec, &[at(50), at(70), at(60)]);
        for missing in [-1, 0, 49] {
            let batch = stamp_max_timestamp(&right, TimestampMs(missing));
            assert_eq!(
                (header(&batch).codec(), header(&batch).greatest_timestamp()),
                (codec, None)
            );
            assert_eq!(greatest_timestamp(&header(&batch), &batch), TimestampMs(70));
            assert_eq!(
                check_records(&header(&batch), &batch, crate::SizeClass::Standard, MIB),
                Ok(TimestampMs(70))
            );
            assert_eq!(stamp_max_timestamp(&batch, TimestampMs(70)), right);
        }
        let appended = stamp(&right, Offset(0), Term(1), Some(TimestampMs(9)));
        assert_eq!(
            (header(&appended).greatest_timestamp(), times(&appended)),
            (Some(TimestampMs(9)), vec![9; 3])
        );
    }
}

#[test]
fn timestamps_end_at_a_malformed_record() {
    let mut batch = stored(Codec::None, &[at(50), at(70)]).to_vec();
    let second = stored(Codec::None, &[at(50)]).len();
    batch[second] = 1;
    let batch = stamp_max_timestamp(&batch, TimestampMs::NONE);
    assert_eq!(
        (times(&batch), greatest_timestamp(&header(&batch), &batch)),
        (vec![50], TimestampMs(50))
    );
}
