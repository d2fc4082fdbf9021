//! The streams on which nodes send consensus messages. They are connections to the peer listener,
//! which also accepts gRPC.
//!
//! The connecting side sends [`PREFACE`], then [`PeerBundle`](crate::v1::PeerBundle)s; the other
//! side answers with [`PeerNotice`](crate::v1::PeerNotice)s. Each message follows its length: four
//! bytes, big-endian. HTTP/2 would add nothing here, and would cost about a fifth more processor
//! time for each record (`docs/developers/decisions/0016-peer-streams.md`).

pub mod fields;

use crate::wire::Wire;
use bytes::{Buf, Bytes, BytesMut};
use dlog_core::limits::GRPC_MESSAGE_BYTES_MAX;
use fields::{Fields, SHARED_BYTES_MIN};
use prost::Message;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::time::{Instant, Sleep, sleep, timeout};

/// The first bytes of such a connection. Their number is the same as that of HTTP/2's preface, so
/// that a listener can distinguish the two with one read.
pub const PREFACE: [u8; 24] = *b"dlog/1 peer messages\r\n\r\n";

/// The longest time between two messages of a side. If there is nothing to send, it sends an empty
/// message.
pub const BEAT_INTERVAL: Duration = Duration::from_millis(500);
/// A connection on which nothing arrives for this time counts as broken. Opening a new one is
/// faster than waiting until TCP recovers.
pub const SILENCE_MAX: Duration = Duration::from_secs(3);
const _: () = assert!(
    SILENCE_MAX.as_millis() >= 4 * BEAT_INTERVAL.as_millis(),
    "one late beat is no silence"
);

/// How long the closing side waits for the other side to notice.
const LINGER: Duration = Duration::from_millis(500);
/// Bytes before each message.
const LENGTH_BYTES: usize = 4;
/// The buffer that a reader keeps for short messages. A longer one is read into a buffer of its
/// own.
pub const READ_AHEAD_BYTES: usize = SHARED_BYTES_MIN;
/// The most bytes that wait unsent in a socket. Only what is still in the node's queue can be
/// passed by a small append, and on a full link the kernel would take megabytes. Bytes in flight
/// don't count.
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
    fields: Fields,
    count: u64,
}

impl<W: AsyncWrite + Unpin> MessageWriter<W> {
    /// Use it after the preface of the connection.
    pub fn new(stream: W) -> MessageWriter<W> {
        MessageWriter { stream, fields: Fields::default(), count: 0 }
    }

    /// The bytes that were sent since the last call.
    pub fn take_count(&mut self) -> u64 {
        std::mem::take(&mut self.count)
    }

    /// Fields that [`MessageWriter::send`] adds to the next message.
    pub fn fields(&mut self) -> &mut Fields {
        &mut self.fields
    }

    /// Sends one message. Returns once the operating system has accepted all of its bytes. After an
    /// error, or if the future is dropped before that, no further message may be sent.
    ///
    /// # Errors
    /// Those of the connection; [`io::ErrorKind::InvalidInput`] for a message of more than
    /// [`GRPC_MESSAGE_BYTES_MAX`] bytes.
    pub async fn send(&mut self, message: &impl Message) -> io::Result<()> {
        self.fields.extend(message);
        let bytes = self.fields.len();
        if bytes > GRPC_MESSAGE_BYTES_MAX {
            return Err(too_large(io::ErrorKind::InvalidInput, bytes));
        }
        let length = (bytes as u32).to_be_bytes();
        write_all(&mut self.stream, &mut self.fields.slices(&length)).await?;
        // TLS keeps what the system didn't take at once; it must not wait for the next message.
        self.stream.flush().await?;
        self.count += (LENGTH_BYTES + bytes) as u64;
        self.fields.clear();
        if bytes == 0 {
            // An idle stream needs no buffer.
            self.fields = Fields::default();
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

async fn write_all(
    stream: &mut (impl AsyncWrite + Unpin),
    mut slices: &mut [IoSlice<'_>],
) -> io::Result<()> {
    while !slices.is_empty() {
        match stream.write_vectored(slices).await? {
            0 => return Err(io::ErrorKind::WriteZero.into()),
            written => IoSlice::advance_slices(&mut slices, written),
        }
    }
    Ok(())
}

fn too_large(kind: io::ErrorKind, bytes: usize) -> io::Error {
    io::Error::new(kind, format!("a message of {bytes} bytes is larger than any"))
}

/// Receives messages. Each of its futures may be dropped and the method called again; no message is
/// lost.
#[derive(Debug)]
pub struct MessageReader<R> {
    stream: R,
    /// What has arrived, from the next message's length on.
    buffer: BytesMut,
    /// Whether `buffer` was made for one long message.
    is_for_one: bool,
    silence_max: Duration,
    /// One timer serves all reads, since postponing it costs far less than setting a new one.
    silence: Pin<Box<Sleep>>,
    count: u64,
}

impl<R: AsyncRead + Unpin> MessageReader<R> {
    /// Use it after the preface of the connection.
    pub fn new(stream: R) -> MessageReader<R> {
        let silence_max = SILENCE_MAX;
        let silence = Box::pin(sleep(SILENCE_MAX));
        MessageReader {
            stream,
            buffer: BytesMut::new(),
            is_for_one: false,
            silence_max,
            silence,
            count: 0,
        }
    }

    /// The bytes that have arrived since the last call.
    pub fn take_count(&mut self) -> u64 {
        std::mem::take(&mut self.count)
    }

    /// The next message; `None` once the other side has ended the connection.
    ///
    /// # Errors
    /// Those of the connection; [`io::ErrorKind::TimedOut`] after [`SILENCE_MAX`] without a byte;
    /// [`io::ErrorKind::InvalidData`] for a message that is invalid or too large.
    pub async fn next<M: Message + Default>(&mut self) -> io::Result<Option<M>> {
        let message = self.next_bytes().await?.map(M::decode).transpose();
        message.map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))
    }

    /// The length of the next message, for which no memory is allocated yet.
    ///
    /// # Errors
    /// As [`MessageReader::next`].
    pub async fn next_length(&mut self) -> io::Result<Option<usize>> {
        loop {
            if let Some(length) = self.buffer.first_chunk() {
                let bytes = u32::from_be_bytes(*length) as usize;
                let fits = bytes <= GRPC_MESSAGE_BYTES_MAX;
                return if fits {
                    Ok(Some(bytes))
                } else {
                    Err(too_large(io::ErrorKind::InvalidData, bytes))
                };
            }
            self.make_room(READ_AHEAD_BYTES);
            if !self.read().await? {
                return Ok(None);
            }
        }
    }

    /// The next message, not decoded. If it is longer than [`READ_AHEAD_BYTES`], a slice of it
    /// keeps no other message in memory.
    ///
    /// # Errors
    /// As [`MessageReader::next`].
    pub async fn next_bytes(&mut self) -> io::Result<Option<Bytes>> {
        let Some(length) = self.next_length().await? else { return Ok(None) };
        let end = LENGTH_BYTES + length;
        while self.buffer.len() < end {
            // With the next length, a long message that follows needn't be moved to its buffer.
            self.make_room(end + LENGTH_BYTES);
            self.read().await?;
        }
        let mut message = self.buffer.split_to(end).freeze();
        message.advance(LENGTH_BYTES);
        if std::mem::take(&mut self.is_for_one) {
            self.buffer = BytesMut::from(&self.buffer[..]);
        }
        Ok(Some(message))
    }

    /// Lets the buffer hold at least this many bytes in all.
    fn make_room(&mut self, bytes: usize) {
        if !self.buffer.try_reclaim(bytes - self.buffer.len()) {
            let mut larger = BytesMut::with_capacity(bytes.max(READ_AHEAD_BYTES));
            larger.extend_from_slice(&self.buffer);
            (self.buffer, self.is_for_one) = (larger, bytes > READ_AHEAD_BYTES);
        }
    }

    /// Returns `false` if the connection has ended between two messages.
    async fn read(&mut self) -> io::Result<bool> {
        self.silence.as_mut().reset(Instant::now() + self.silence_max);
        let read = tokio::select! {
            biased;
            read = self.stream.read_buf(&mut self.buffer) => read?,
            () = &mut self.silence => {
                let text = format!("the other side has said nothing for {:?}", self.silence_max);
                return Err(io::Error::new(io::ErrorKind::TimedOut, text));
            }
        };
        self.count += read as u64;
        if read == 0 && !self.buffer.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        Ok(read > 0)
    }
}

#[cfg(test)]
#[path = "peer_stream_tests.rs"]
mod tests;
