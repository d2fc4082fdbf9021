//! The streams on which nodes send consensus messages. They are connections to the peer listener,
//! which also accepts gRPC.
//!
//! The connecting side sends [`PREFACE`], then [`PeerBundle`](crate::v1::PeerBundle)s; the other
//! side answers with [`PeerNotice`](crate::v1::PeerNotice)s. Each message follows its length: four
//! bytes, big-endian. HTTP/2 would add nothing here, and would cost about a fifth more processor
//! time for each record (`docs/developers/decisions/0016-peer-streams.md`).

use crate::wire::Wire;
use bytes::BytesMut;
use dlog_core::limits::GRPC_MESSAGE_BYTES_MAX;
use prost::Message;
use std::io;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::timeout;
use tokio_util::codec::{Decoder, LengthDelimitedCodec};

/// The first bytes of such a connection. Their number is the same as that of HTTP/2's preface, so
/// that a listener can distinguish the two with one read.
pub const PREFACE: [u8; 24] = *b"dlog/1 peer messages\r\n\r\n";

/// The longest time between two messages of a side. If there is nothing to send, it sends an empty
/// message.
pub const BEAT_INTERVAL: Duration = Duration::from_millis(500);
/// A connection on which nothing arrives for this time counts as broken. Opening a new one is
/// faster than waiting until TCP recovers.
pub const SILENCE_MAX: Duration = Duration::from_secs(3);
const _: () = assert!(SILENCE_MAX.as_millis() >= 4 * BEAT_INTERVAL.as_millis(), "one late beat is no silence");

/// How long the closing side waits for the other side to notice.
const LINGER: Duration = Duration::from_millis(500);
/// Bytes before each message.
const LENGTH_BYTES: usize = 4;
/// Bytes that a reader allocates for the next message, and the largest buffer that a writer keeps
/// after an empty message.
const BUFFER_BYTES: usize = 64 << 10;
/// The most bytes that wait unsent in a socket. Only what is still in the node's queue can be passed by
/// a small append, and on a full link the kernel would take megabytes. Bytes in flight don't count.
#[cfg(target_os = "linux")]
const UNSENT_BYTES_MAX: u32 = 64 << 10;

/// The incoming direction of a connection.
pub type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
/// The outgoing direction of a connection.
pub type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;
/// Both directions of a connection.
pub type Halves = (MessageReader<ReadHalf>, MessageWriter<WriteHalf>);

/// Begins to send messages on a new connection.
///
/// # Errors
/// Those of the connection.
pub async fn begin(wire: impl Into<Wire>) -> io::Result<Halves> {
    let mut wire = wire.into();
    wire.tcp().set_nodelay(true)?;
    // Some sandboxes lack the option, and the stream works without it.
    #[cfg(target_os = "linux")]
    let _ = socket2::SockRef::from(wire.tcp()).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
    wire.write_all(&PREFACE).await?;
    wire.flush().await?;
    Ok(halves(wire))
}

/// Both directions of a connection, after the preface.
pub fn halves(wire: Wire) -> Halves {
    let (read, write): (ReadHalf, WriteHalf) = match wire {
        Wire::Plain(stream) => {
            let (read, write) = stream.into_split();
            (Box::new(read), Box::new(write))
        }
        Wire::Tls(_) => {
            let (read, write) = tokio::io::split(wire);
            (Box::new(read), Box::new(write))
        }
    };
    (MessageReader::new(read), MessageWriter::new(write))
}

/// Sends messages.
#[derive(Debug)]
pub struct MessageWriter<W> {
    stream: W,
    buffer: Vec<u8>,
    count: u64,
}

impl<W: AsyncWrite + Unpin> MessageWriter<W> {
    /// Use it after the preface of the connection.
    pub fn new(stream: W) -> MessageWriter<W> {
        MessageWriter { stream, buffer: Vec::new(), count: 0 }
    }

    /// The bytes that were sent since the last call.
    pub fn take_count(&mut self) -> u64 {
        std::mem::take(&mut self.count)
    }

    /// Sends one message. Returns once the operating system has accepted all of its bytes. If the
    /// future is dropped before that, no further message may be sent.
    ///
    /// # Errors
    /// Those of the connection; [`io::ErrorKind::InvalidInput`] for a message of more than
    /// [`GRPC_MESSAGE_BYTES_MAX`] bytes.
    pub async fn send(&mut self, message: &impl Message) -> io::Result<()> {
        let bytes = message.encoded_len();
        let length = u32::try_from(bytes).ok().filter(|_| bytes <= GRPC_MESSAGE_BYTES_MAX).ok_or_else(|| {
            io::Error::new(io::ErrorKind::InvalidInput, format!("a message of {bytes} bytes is larger than any"))
        })?;
        self.buffer.clear();
        if self.buffer.capacity() < LENGTH_BYTES + bytes {
            // Growing it would copy the last message.
            self.buffer = Vec::with_capacity(LENGTH_BYTES + bytes);
        }
        self.buffer.extend_from_slice(&length.to_be_bytes());
        message.encode(&mut self.buffer).map_err(io::Error::other)?;
        self.stream.write_all(&self.buffer).await?;
        // TLS keeps what the system didn't take at once; it must not wait for the next message.
        self.stream.flush().await?;
        self.count += self.buffer.len() as u64;
        if bytes == 0 && self.buffer.capacity() > BUFFER_BYTES {
            self.buffer = Vec::new();
        }
        Ok(())
    }

    /// Ends the connection without losing sent messages. If it were closed with unread data, TCP
    /// would reset it and drop them.
    pub async fn finish<R: AsyncRead + Unpin>(mut self, mut reader: MessageReader<R>) {
        let _ = self.stream.shutdown().await;
        let _ = timeout(LINGER, tokio::io::copy(&mut reader.stream, &mut tokio::io::sink())).await;
    }
}

/// Receives messages.
#[derive(Debug)]
pub struct MessageReader<R> {
    stream: R,
    lengths: LengthDelimitedCodec,
    buffer: BytesMut,
    silence_max: Duration,
    count: u64,
}

impl<R: AsyncRead + Unpin> MessageReader<R> {
    /// Use it after the preface of the connection.
    pub fn new(stream: R) -> MessageReader<R> {
        let lengths = LengthDelimitedCodec::builder()
            .length_field_length(LENGTH_BYTES)
            .max_frame_length(GRPC_MESSAGE_BYTES_MAX)
            .new_codec();
        MessageReader { stream, lengths, buffer: BytesMut::new(), silence_max: SILENCE_MAX, count: 0 }
    }

    /// The bytes that have arrived since the last call.
    pub fn take_count(&mut self) -> u64 {
        std::mem::take(&mut self.count)
    }

    /// The next message; `None` once the other side has ended the connection. The future may be
    /// dropped and the method called again; no message is lost.
    ///
    /// # Errors
    /// Those of the connection; [`io::ErrorKind::TimedOut`] after [`SILENCE_MAX`] without a byte;
    /// [`io::ErrorKind::InvalidData`] for a message that is invalid or too large.
    pub async fn next<M: Message + Default>(&mut self) -> io::Result<Option<M>> {
        loop {
            if let Some(message) = self.lengths.decode(&mut self.buffer)? {
                let message = M::decode(message.freeze());
                return message.map(Some).map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error));
            }
            if self.buffer.is_empty() {
                // If the buffer isn't empty, the decoder has already reserved memory for the rest
                // of the message.
                self.buffer.reserve(BUFFER_BYTES);
            }
            let read = timeout(self.silence_max, self.stream.read_buf(&mut self.buffer)).await.map_err(|_| {
                let text = format!("the other side has said nothing for {:?}", self.silence_max);
                io::Error::new(io::ErrorKind::TimedOut, text)
            })??;
            self.count += read as u64;
            if read == 0 {
                return match self.buffer.is_empty() {
                    true => Ok(None),
                    false => Err(io::ErrorKind::UnexpectedEof.into()),
                };
            }
        }
    }
}

#[cfg(test)]
#[path = "peer_stream_tests.rs"]
mod tests;
