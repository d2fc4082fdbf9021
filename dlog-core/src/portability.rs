//! Compresses a batch anew if dlog can read its frames, and one of Kafka's clients can't.
//!
//! | Codec | Option | Who fails |
//! |---|---|---|
//! | gzip | a second member with records | librdkafka |
//! | gzip | a name or a comment above 511 bytes | franz-go, sarama, kafka-go |
//! | snappy | other versions than 1 in xerial's framing | aiokafka |
//! | lz4 | linked blocks | Java |
//! | lz4 | a match near the end of a block | Java and librdkafka |
//! | zstd | a window above 128 MiB | Java and kafka-python; from 1 GiB on also the clients in Go |
//! | zstd | a match from beyond its window | Java |
//!
//! All of them read the other options. `test_kafka_frames.py` tries them.

use crate::batch::{BATCH_HEADER_BYTES, BatchError, BatchHeader};
use crate::batch_builder::with_body;
use crate::codec_check::GZIP_START;
use crate::{Codec, SizeClass, lz4, snappy, zstd_window};
use bytes::Bytes;
use std::io;

/// Go's gzip reads a name and a comment into 512 bytes, with their last zero.
const GZIP_TEXT_BYTES_MAX: usize = 511;
/// The bits of a gzip header's fourth byte that announce a name and a comment.
const GZIP_HAS_TEXTS: u8 = 0x18;

/// Whether [`made_portable`] may change a batch whose records are valid. It decompresses nothing.
pub fn may_be_unportable(header: &BatchHeader, batch: &[u8]) -> bool {
    let body = &batch[BATCH_HEADER_BYTES..];
    match header.codec() {
        Codec::None => false,
        Codec::Snappy => snappy::has_other_versions(body),
        // The same three bytes can also occur inside a member.
        Codec::Gzip => {
            body[3] & GZIP_HAS_TEXTS != 0 || memchr::memmem::find(&body[1..], &GZIP_START).is_some()
        }
        Codec::Lz4 => lz4::has_linked_blocks(body) || lz4::has_late_match(body),
        Codec::Zstd => zstd_window::is_too_large(body) || zstd_window::may_be_too_small(body),
    }
}

/// The batch with the same codec in a form that every client reads; `None` if it has one. All else
/// stays, so a retry is recognised as before. It decompresses at most `memory_max` bytes.
///
/// # Errors
/// If the records need more memory, or the new batch is too large for the class.
pub fn made_portable(
    header: &BatchHeader,
    batch: &[u8],
    class: SizeClass,
    memory_max: usize,
) -> Result<Option<Bytes>, BatchError> {
    let codec = header.codec();
    let body = &batch[BATCH_HEADER_BYTES..];
    if !may_be_unportable(header, batch) {
        return Ok(None);
    }
    let records =
        codec.decompress(body, class.decompressed_bytes_max(body.len()).min(memory_max))?;
    if codec == Codec::Gzip && is_one_plain_member(body) {
        return Ok(None);
    }
    let mut bytes = vec![0; BATCH_HEADER_BYTES];
    if codec == Codec::Zstd && !zstd_window::is_too_large(body) {
        bytes.extend_from_slice(body);
        let is_changed = zstd_window::widen(&mut bytes[BATCH_HEADER_BYTES..], records.len());
        return Ok(is_changed.then(|| with_body(header, codec, bytes)));
    }
    codec.compress_anew(&records, &mut bytes)?;
    if bytes.len() > class.batch_bytes_max() {
        return Err(BatchError::TooLarge { bytes: bytes.len(), max: class.batch_bytes_max() });
    }
    Ok(Some(with_body(header, codec, bytes)))
}

fn is_one_plain_member(body: &[u8]) -> bool {
    let mut decoder = flate2::bufread::GzDecoder::new(body);
    let is_read = io::copy(&mut decoder, &mut io::sink()).is_ok();
    let texts =
        decoder.header().map(|header| [header.filename(), header.comment()]).unwrap_or_default();
    let has_long_text = texts.into_iter().flatten().any(|text| text.len() > GZIP_TEXT_BYTES_MAX);
    is_read && !has_long_text && decoder.get_ref().is_empty()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batch::validate_records;
    use crate::limits::MIB;
    use crate::{BatchBuilder, ProducerId, Record, TimestampMs};
    use lz4_flex::frame::{BlockMode, FrameEncoder, FrameInfo};
    use std::io::Write;

    fn built(codec: Codec) -> Bytes {
        let mut builder = BatchBuilder::new(codec).producer(ProducerId(7), 3, 40);
        builder.set_transactional(true);
        // Stored without compression, this looks like the start of a gzip member.
        builder.push(&Record::new(TimestampMs(1), GZIP_START.repeat(50_000))).expect("fits");
        builder.build().expect("one record")
    }

    fn gzip(records: &[u8], name_bytes: usize) -> Vec<u8> {
        let builder = flate2::GzBuilder::new().filename("n".repeat(name_bytes));
        let mut encoder = builder.write(Vec::new(), flate2::Compression::none());
        encoder.write_all(records).and_then(|()| encoder.finish()).expect("in memory")
    }

    fn lz4(records: &[u8], mode: BlockMode) -> Vec<u8> {
        let mut encoder =
            FrameEncoder::with_frame_info(FrameInfo::new().block_mode(mode), Vec::new());
        encoder.write_all(records).expect("in memory");
        encoder.finish().expect("in memory")
    }

    fn zstd(records: &[u8], window: u8) -> Vec<u8> {
        // Only an encoder that doesn't know the size writes a window.
        let mut encoder = zstd::Encoder::new(Vec::new(), 3).expect("in memory");
        let mut frame = encoder.write_all(records).and_then(|()| encoder.finish()).expect("fits");
        assert_eq!(frame[4] & zstd_window::SINGLE_SEGMENT, 0);
        frame[5] = window;
        frame
    }

    #[test]
    fn only_what_a_client_cannot_read_is_compressed_anew() {
        let plain = built(Codec::None);
        let (header, records) =
            (BatchHeader::decode(&plain).expect("a batch"), &plain[BATCH_HEADER_BYTES..]);
        let ((first, second), window_of_128_mib) = (records.split_at(100), 17 << 3);
        for (case, codec, body, is_changed) in [
            ("one member", Codec::Gzip, gzip(records, 511), false),
            ("a long name", Codec::Gzip, gzip(records, 512), true),
            ("two members", Codec::Gzip, [gzip(first, 1), gzip(second, 1)].concat(), true),
            ("an empty member first", Codec::Gzip, [gzip(&[], 1), gzip(records, 1)].concat(), true),
            ("independent blocks", Codec::Lz4, lz4(records, BlockMode::Independent), false),
            ("linked blocks", Codec::Lz4, lz4(records, BlockMode::Linked), true),
            ("the largest window", Codec::Zstd, zstd(records, window_of_128_mib), false),
            ("a larger one", Codec::Zstd, zstd(records, window_of_128_mib + 1), true),
            (
                "in a later frame",
                Codec::Zstd,
                [zstd(first, 0), zstd(second, window_of_128_mib + 8)].concat(),
                true,
            ),
        ] {
            let sent = with_body(&header, codec, [&[0; BATCH_HEADER_BYTES][..], &body].concat());
            let header = validate_records(&sent).expect(case);
            let stored =
                made_portable(&header, &sent, SizeClass::Standard, usize::MAX).expect(case);
            assert_eq!(stored.is_some(), is_changed, "{case}");
            if let Some(stored) = stored {
                assert_is_portable(&stored, &header, records);
            }
        }
    }

    #[track_caller]
    fn assert_is_portable(stored: &Bytes, sent: &BatchHeader, records: &[u8]) {
        let header = validate_records(stored).expect("a valid batch");
        assert_eq!(made_portable(&header, stored, SizeClass::Standard, usize::MAX), Ok(None));
        let body = &stored[BATCH_HEADER_BYTES..];
        assert!(header.codec().decompress(body, MIB * 8).is_ok_and(|plain| plain == records));
        let with_same_body = with_body(sent, sent.codec(), stored.to_vec());
        assert!(with_same_body == stored, "the header's other fields stay");
    }

    /// Its last record repeats the first, after more than a megabyte.
    fn far_repeat() -> (BatchHeader, Bytes) {
        let mut random = fastrand::Rng::with_seed(1);
        let mut noise =
            |bytes| Bytes::from_iter(std::iter::repeat_with(|| random.u8(..)).take(bytes));
        let repeated = noise(100_000);
        let mut builder = BatchBuilder::new(Codec::None);
        for value in [repeated.clone(), vec![0; MIB].into(), repeated] {
            builder.push(&Record::new(TimestampMs(1), value)).expect("fits");
        }
        let plain = builder.build().expect("records");
        (BatchHeader::decode(&plain).expect("a batch"), plain.slice(BATCH_HEADER_BYTES..))
    }

    #[test]
    fn a_zstd_frame_that_refers_beyond_its_window_gets_a_wider_one() {
        let (header, records) = far_repeat();
        let window_of_128_kib = 7 << 3;
        let body = zstd(&records, window_of_128_kib);
        assert!(zstd::decode_all(&body[..]).is_err(), "Java has this streaming decoder");
        let sent = with_body(&header, Codec::Zstd, [&[0; BATCH_HEADER_BYTES][..], &body].concat());
        let header = validate_records(&sent).expect("dlog reads it in one pass");
        let stored = made_portable(&header, &sent, SizeClass::Standard, usize::MAX);
        let stored = stored.expect("valid").expect("changed");
        assert_is_portable(&stored, &header, &records);
        assert!(zstd::decode_all(&stored[BATCH_HEADER_BYTES..]).is_ok_and(|it| it == records));
    }

    #[test]
    fn an_lz4_batch_with_a_late_match_is_refused_if_it_would_be_too_large() {
        let mut random = fastrand::Rng::with_seed(1);
        let noise = Vec::from_iter(std::iter::repeat_with(|| random.u8(..)).take(8 * MIB));
        let mut body = lz4(&noise, BlockMode::Independent);
        let end_mark = body.split_off(body.len() - 4);
        // A block of six bytes: a literal, a match of eight bytes, and only one more literal.
        body.extend([6, 0, 0, 0, 0x14, b'a', 1, 0, 0x10, b'b'].into_iter().chain(end_mark));
        let header = BatchHeader::decode(&built(Codec::None)).expect("a batch");
        let sent = with_body(&header, Codec::Lz4, [&[0; BATCH_HEADER_BYTES][..], &body].concat());
        let header = BatchHeader::decode(&sent).expect("a batch");
        let stored = made_portable(&header, &sent, SizeClass::Standard, usize::MAX);
        assert!(matches!(stored, Err(BatchError::TooLarge { .. })), "{:?}", stored.map(drop));
    }

    #[test]
    fn linked_lz4_blocks_keep_most_of_their_matches() {
        let mut random = fastrand::Rng::with_seed(1);
        let value = Bytes::from_iter(std::iter::repeat_with(|| random.u8(..)).take(40_000));
        let mut builder = BatchBuilder::new(Codec::None);
        for _ in 0..20 {
            builder.push(&Record::new(TimestampMs(1), value.clone())).expect("fits");
        }
        let plain = builder.build().expect("records");
        let header = BatchHeader::decode(&plain).expect("a batch");
        let body = lz4(&plain[BATCH_HEADER_BYTES..], BlockMode::Linked);
        let sent = with_body(&header, Codec::Lz4, [&[0; BATCH_HEADER_BYTES][..], &body].concat());
        let header = validate_records(&sent).expect("valid");
        let stored = made_portable(&header, &sent, SizeClass::Standard, usize::MAX);
        assert!(stored.expect("valid").expect("changed").len() < 3 * value.len());
    }
}
