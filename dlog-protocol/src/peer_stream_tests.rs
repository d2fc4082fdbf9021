//! Streams in memory, cut at any place.

use super::*;
use crate::v1::{PeerBundle, RaftEntry, RaftMessage};
use proptest::prelude::*;
use tokio::io::DuplexStream;
use tokio::runtime::{Builder, Runtime};

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().build().expect("a runtime")
}

fn bundle(payload: &[u8]) -> PeerBundle {
    let entries = vec![RaftEntry {
        term: 1,
        index: 2,
        kind: 1,
        payload: Bytes::copy_from_slice(payload),
        base_offset: None,
    }];
    let message = RaftMessage { log: 7, entries, ..RaftMessage::default() };
    PeerBundle { messages: vec![message], ..PeerBundle::default() }
}

fn pair(buffered: usize) -> (MessageWriter<DuplexStream>, MessageReader<DuplexStream>) {
    let (near, far) = tokio::io::duplex(buffered);
    (MessageWriter::new(near), MessageReader::new(far))
}

proptest! {
    #[test]
    fn messages_arrive_as_they_were_sent(
        payloads in proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..9000), 0..8),
        buffered in 1..20_000usize,
    ) {
        runtime().block_on(async {
            let (mut writer, mut reader) = pair(buffered);
            let sent: Vec<PeerBundle> = payloads.iter().map(|payload| bundle(payload)).collect();
            let send = async {
                for bundle in &sent {
                    writer.send(bundle).await.expect("somebody reads");
                }
                drop(writer);
            };
            let receive = async {
                let mut heard = Vec::new();
                while let Some(bundle) = reader.next::<PeerBundle>().await.expect("whole messages") {
                    heard.push(bundle);
                }
                heard
            };
            let ((), heard) = tokio::join!(send, receive);
            assert_eq!(heard, sent);
        });
    }

    #[test]
    fn anything_is_answered(bytes in proptest::collection::vec(any::<u8>(), 0..200)) {
        runtime().block_on(async {
            let mut reader = MessageReader::new(&bytes[..]);
            // Ends: every message takes bytes away.
            while let Ok(Some(_)) = reader.next::<PeerBundle>().await {}
        });
    }
}

#[test]
fn an_empty_message_is_one() {
    runtime().block_on(async {
        let (mut writer, mut reader) = pair(64);
        writer.send(&PeerBundle::default()).await.expect("room");
        assert_eq!(reader.next().await.expect("a message"), Some(PeerBundle::default()));
    });
}

#[test]
fn too_much_is_neither_sent_nor_read() {
    runtime().block_on(async {
        let (mut writer, _reader) = pair(64);
        let error =
            writer.send(&bundle(&vec![0; GRPC_MESSAGE_BYTES_MAX])).await.expect_err("too large");
        assert_eq!(error.kind(), io::ErrorKind::InvalidInput);
        let length = (GRPC_MESSAGE_BYTES_MAX as u32 + 1).to_be_bytes();
        let error =
            MessageReader::new(&length[..]).next::<PeerBundle>().await.expect_err("too large");
        assert_eq!(error.kind(), io::ErrorKind::InvalidData);
    });
}

#[test]
fn silence_ends_a_connection() {
    runtime().block_on(async {
        let (near, far) = tokio::io::duplex(1024);
        let mut reader =
            MessageReader { silence_max: Duration::from_millis(5), ..MessageReader::new(far) };
        let error = reader.next::<PeerBundle>().await.expect_err("nothing comes");
        assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        drop(near);
    });
}

#[test]
fn a_message_that_breaks_off_is_no_end() {
    runtime().block_on(async {
        let error = MessageReader::new(&[0, 0, 0, 9, 1][..])
            .next::<PeerBundle>()
            .await
            .expect_err("cut off");
        assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
    });
}

#[test]
fn a_long_message_has_its_buffer_to_itself() {
    runtime().block_on(async {
        let (mut writer, mut reader) = pair(1 << 20);
        let sent =
            [10, 100_000, 10, 50_000, READ_AHEAD_BYTES, 10].map(|bytes| bundle(&vec![7; bytes]));
        for bundle in &sent {
            writer.send(bundle).await.expect("room");
        }
        for bundle in sent {
            let bytes = reader.next_bytes().await.expect("whole").expect("a message");
            assert_eq!(PeerBundle::decode(&bytes[..]).as_ref(), Ok(&bundle));
            if bytes.len() > READ_AHEAD_BYTES {
                let own = bytes.try_into_mut().expect("the reader keeps none of it");
                assert_eq!(own.capacity(), bundle.encoded_len() + LENGTH_BYTES);
            }
        }
    });
}
