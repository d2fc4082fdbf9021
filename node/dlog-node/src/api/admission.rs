//! Checks a producer's batch before it is passed to a shard: first its header, which is cheap, and
//! then its records.

mod lanes;

use bytes::Bytes;
use dlog_core::batch::{self, BatchError, BatchHeader, BatchLimits, TimestampType};
use dlog_core::error::{ErrorCode, ErrorDetail, Stage};
use dlog_core::limits::RECORD_OVERHEAD_BYTES_MAX;
use dlog_core::table::KeyRule;
use dlog_core::{Codec, CodecError, RecordError, SizeClass, TimestampMs, portability};
use dlog_replication::catalogue::TopicInfo;
use lanes::LANES;
use tokio::time::Instant;

/// A smaller batch isn't compressed: a codec's own header would take most of the gain.
const COMPRESSED_FROM_BYTES: usize = 256;

/// The source of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Producer,
    /// A cluster has acknowledged the batch before, perhaps without checking its records. A restore
    /// must bring it back as it is, or all later offsets would change.
    Backup,
}

/// Why the records of a batch weren't admitted.
#[derive(Debug)]
pub enum NotAdmitted {
    /// The records are malformed or above a limit.
    Invalid(BatchError),
    /// A table doesn't take the key of a record.
    Key(String),
    /// They weren't checked; the batch may be sent again.
    Unchecked(ErrorDetail),
}

impl NotAdmitted {
    /// The least batch that would hold the records, if their size is the reason.
    pub(super) fn needed_bytes(&self) -> Option<usize> {
        match self {
            NotAdmitted::Invalid(BatchError::Codec(CodecError::TooLarge { max, .. })) => {
                Some(max + 1)
            }
            NotAdmitted::Invalid(BatchError::Record {
                error: RecordError::TooLarge { size, .. },
                ..
            }) => Some(size + RECORD_OVERHEAD_BYTES_MAX),
            _ => None,
        }
    }
}

impl From<NotAdmitted> for ErrorDetail {
    fn from(error: NotAdmitted) -> ErrorDetail {
        match error {
            NotAdmitted::Invalid(error) => error.to_detail(Stage::Admission),
            NotAdmitted::Key(why) => {
                ErrorDetail::rejected(ErrorCode::InvalidBatch, Stage::Admission, why)
            }
            NotAdmitted::Unchecked(error) => error,
        }
    }
}

/// Checks that a batch is complete, undamaged and within the topic's size limit, and that clients
/// may produce it. `may_restore` tells whether the caller may restore a backup into the topic.
///
/// # Errors
/// `batch_too_large`, `invalid_batch` or `unsupported`, always rejected.
pub fn check_batch(
    bytes: &[u8],
    topic: &TopicInfo,
    may_restore: impl FnOnce() -> bool,
) -> Result<(BatchHeader, Origin), ErrorDetail> {
    let max = usize::try_from(topic.settings.max_batch_bytes()).unwrap_or(usize::MAX);
    let header = batch::validate(bytes, BatchLimits::of_topic(max))
        .map_err(|e| e.to_detail(Stage::Admission))?;
    let is_restored =
        header.producer().is_some_and(|producer| producer.is_restore()) && may_restore();
    let mut as_produced = header;
    if is_restored {
        // It may keep the append time of its first leader.
        as_produced.attributes.timestamp_type = TimestampType::Create;
    }
    as_produced.check_producible().map_err(|e| e.to_detail(Stage::Admission))?;
    Ok((header, if is_restored { Origin::Backup } else { Origin::Producer }))
}

/// Checks every record of a batch that passed [`check_batch`], so that every reader can decode it.
/// Returns the batch, with the greatest time stamp of its records in its header. A retry is
/// recognised by its sequence number, so that repair doesn't affect it.
///
/// To keep a producer's batches in order, the caller awaits this before it takes the next one.
///
/// # Errors
/// [`NotAdmitted`]; the batch waits for a thread no longer than until `deadline`.
pub async fn check_records(
    header: &mut BatchHeader,
    batch: Bytes,
    origin: Origin,
    class: SizeClass,
    deadline: Instant,
) -> Result<Bytes, NotAdmitted> {
    match LANES.check(*header, &batch, class, deadline).await {
        Ok(greatest) => Ok(with_greatest(header, batch, greatest)),
        Err(NotAdmitted::Invalid(_)) if origin == Origin::Backup => Ok(batch),
        Err(error) => Err(error),
    }
}

/// As [`check_records`] for a table. Also returns the hashes of the keys.
pub(super) async fn check_table_records(
    header: &mut BatchHeader,
    batch: Bytes,
    rule: KeyRule,
    class: SizeClass,
    deadline: Instant,
) -> Result<(Bytes, Vec<u32>), NotAdmitted> {
    let check = move |header: &BatchHeader, batch: &[u8], memory_max| {
        rule.check_records(header, batch, class, memory_max)
    };
    let (greatest, keys) = LANES.check_with(check, *header, &batch, class, deadline).await?;
    Ok((with_greatest(header, batch, greatest), keys.map_err(NotAdmitted::Key)?))
}

/// Compresses a checked batch, unless its producer has done so or it gains nothing.
pub(super) async fn compress(
    header: BatchHeader,
    batch: Bytes,
    codec: Codec,
    deadline: Instant,
) -> Result<Bytes, NotAdmitted> {
    if codec == Codec::None || batch.len() < COMPRESSED_FROM_BYTES || header.codec() != Codec::None
    {
        return Ok(batch);
    }
    Ok(LANES.compress(header, &batch, codec, deadline).await?.unwrap_or(batch))
}

/// Compresses a checked batch anew if one of Kafka's clients couldn't read it.
pub(super) async fn make_portable(
    header: BatchHeader,
    batch: Bytes,
    class: SizeClass,
    deadline: Instant,
) -> Result<Bytes, NotAdmitted> {
    if !portability::may_be_unportable(&header, &batch) {
        return Ok(batch);
    }
    let work = move |header: &BatchHeader, batch: &[u8], memory_max| {
        portability::made_portable(header, batch, class, memory_max)
    };
    Ok(LANES.check_with(work, header, &batch, class, deadline).await?.unwrap_or(batch))
}

/// Keeps `header` equal to that of the batch, since compression writes it again.
fn with_greatest(header: &mut BatchHeader, batch: Bytes, greatest: TimestampMs) -> Bytes {
    if greatest == header.max_timestamp {
        return batch;
    }
    let repaired = batch::stamp_max_timestamp(&batch, greatest);
    *header = BatchHeader::decode(&repaired).expect("only its time and checksum have changed");
    repaired
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::catalogue;
    use dlog_core::{BatchBuilder, Codec, ProducerId, Record, TimestampMs};
    use dlog_node_runtime::base::config::{ClientListener, NodeConfig};
    use std::time::Duration;

    fn batch(value_bytes: usize) -> Bytes {
        let mut builder = BatchBuilder::new(Codec::None);
        builder.push(&Record::new(TimestampMs(1), vec![7; value_bytes])).expect("fits");
        builder.build().expect("one record")
    }

    fn origin_of(
        bytes: &[u8],
        topic: &TopicInfo,
        may_restore: impl FnOnce() -> bool,
    ) -> Result<Origin, ErrorDetail> {
        check_batch(bytes, topic, may_restore).map(|(_, origin)| origin)
    }

    fn header(batch: &[u8]) -> BatchHeader {
        BatchHeader::decode(batch).expect("a batch")
    }

    #[test]
    fn batches_are_checked() {
        let catalogue = catalogue();
        let topic = catalogue.topic_by_name("a").expect("made");
        let good = batch(100);
        assert_eq!(origin_of(&good, topic, || true), Ok(Origin::Producer));
        let code = |bytes: &[u8]| origin_of(bytes, topic, || true).expect_err("refused").code;
        assert_eq!(code(&[]), ErrorCode::InvalidBatch, "empty");
        assert_eq!(code(&good[..good.len() - 1]), ErrorCode::InvalidBatch, "cut");
        let largest = batch(1_048_516);
        assert_eq!(
            (largest.len(), origin_of(&largest, topic, || true)),
            (1_048_588, Ok(Origin::Producer))
        );
        assert_eq!(
            code(&batch(1_048_517)),
            ErrorCode::BatchTooLarge,
            "the default limit is Kafka's"
        );
        let mut damaged = good.to_vec();
        *damaged.last_mut().expect("not empty") ^= 1;
        assert_eq!(code(&damaged), ErrorCode::InvalidBatch, "checksum");
    }

    #[test]
    fn batches_that_are_not_for_clients_are_refused() {
        let catalogue = catalogue();
        let topic = catalogue.topic_by_name("a").expect("made");
        for bit in [0x08u8, 0x10, 0x20] {
            let mut bytes = batch(10).to_vec();
            bytes[22] |= bit;
            let crc = crc_of(&bytes);
            bytes[17..21].copy_from_slice(&crc.to_be_bytes());
            let error = origin_of(&bytes, topic, || true)
                .expect_err("an append time, transactional or control");
            assert!(
                matches!(error.code, ErrorCode::Unsupported | ErrorCode::InvalidBatch),
                "{error}"
            );
        }
    }

    async fn admitted(batch: &Bytes, origin: Origin) -> Result<Bytes, ErrorDetail> {
        let (mut known, deadline) = (header(batch), Instant::now() + Duration::from_secs(60));
        let stored =
            check_records(&mut known, batch.clone(), origin, SizeClass::Standard, deadline).await?;
        assert_eq!(known, header(&stored));
        Ok(stored)
    }

    #[tokio::test]
    async fn what_no_reader_could_decode_is_admitted_only_from_a_backup() {
        for (at, byte, reason) in [(22, Codec::Zstd.number(), "zstd"), (61, 1, "record 0")] {
            let mut bytes = batch(10).to_vec();
            bytes[at] = byte;
            let bytes = batch::stamp_max_timestamp(&bytes, TimestampMs(1));
            let error = admitted(&bytes, Origin::Producer).await.expect_err("malformed");
            assert!(
                error.code == ErrorCode::InvalidBatch && error.message.contains(reason),
                "{error}"
            );
            assert_eq!(admitted(&bytes, Origin::Backup).await, Ok(bytes));
        }
    }

    #[test]
    fn a_restore_needs_its_producer_id_and_its_permission() {
        let catalogue = catalogue();
        let topic = catalogue.topic_by_name("a").expect("made");
        for (id, may_restore, origin) in [
            (i64::MAX, true, Origin::Backup),
            (i64::MAX, false, Origin::Producer),
            (7, true, Origin::Producer),
        ] {
            let producer =
                batch::ProducerSequence { id: ProducerId(id), epoch: 0, base_sequence: 0 };
            assert_eq!(
                origin_of(&batch::stamp_producer(&batch(1), producer), topic, || may_restore),
                Ok(origin)
            );
        }
    }

    #[tokio::test]
    async fn the_greatest_timestamp_is_repaired() {
        for codec in Codec::ALL {
            let mut builder = BatchBuilder::new(codec);
            for time in [50, 70, 60] {
                builder.push(&Record::new(TimestampMs(time), vec![7; 100])).expect("fits");
            }
            let right = builder.build().expect("records");
            for sent in [-1, 60, 70, i64::MAX] {
                let batch = batch::stamp_max_timestamp(&right, TimestampMs(sent));
                assert_eq!(
                    admitted(&batch, Origin::Producer).await.as_ref(),
                    Ok(&right),
                    "{codec} {sent}"
                );
            }
        }
    }

    #[tokio::test]
    async fn compression_changes_nothing_but_the_encoding() {
        let deadline = Instant::now() + Duration::from_secs(60);
        let sent_with = |codec, bytes| {
            let mut builder = BatchBuilder::new(codec).producer(ProducerId(7), 3, 40);
            builder.set_transactional(true);
            builder.push(&Record::new(TimestampMs(1), vec![7; bytes]).with_key("k")).expect("fits");
            builder.build().expect("one record")
        };
        for codec in Codec::ALL {
            let sent = sent_with(Codec::None, 9000);
            let stored = compress(header(&sent), sent, codec, deadline).await.expect("in time");
            assert_eq!(stored, sent_with(codec, 9000));
        }
        for (codec, bytes, why) in
            [(Codec::Lz4, 90_000, "compressed"), (Codec::None, 9 << 20, "the ratio")]
        {
            let sent = sent_with(codec, bytes);
            assert!(
                compress(header(&sent), sent.clone(), Codec::Zstd, deadline)
                    .await
                    .expect("in time")
                    == sent,
                "{why}"
            );
        }
    }

    /// CRC32C of a batch's covered part, bit by bit: the crate's own is not a dependency here.
    fn crc_of(batch: &[u8]) -> u32 {
        !batch[21..].iter().fold(!0u32, |crc, byte| {
            (0..8).fold(crc ^ u32::from(*byte), |c, _| {
                if c & 1 == 1 { (c >> 1) ^ 0x82f6_3b78 } else { c >> 1 }
            })
        })
    }

    #[test]
    fn one_copy_must_be_asked_for_beyond_loopback() {
        let config = |listen: &str, single| {
            let listen = listen.parse::<std::net::SocketAddr>().expect("an address").into();
            let clients = vec![ClientListener {
                listen,
                advertise: "n1:7411".into(),
                without_tls: Default::default(),
            }];
            NodeConfig { clients, single, ..crate::testing::config("d".as_ref()) }
        };
        let open = "0.0.0.0:7411";
        let error = config(open, false).single_node_rule(1).expect_err("refused");
        assert_eq!(error.code, ErrorCode::SingleNotAllowed);
        assert!(config(open, true).single_node_rule(1).is_ok());
        assert!(config("127.0.0.1:7411", false).single_node_rule(1).is_ok());
        assert!(config(open, false).single_node_rule(3).is_ok());
    }
}
