//! [`Wire`]: the messages of one connection, and the ways in which its client can stop a statement.

use crate::engine::settings::Deadline;
use crate::error::{Error, Kind, Result};
use futures::channel::oneshot;
use futures::future::Fuse;
use futures::{FutureExt, SinkExt, StreamExt};
use pgwire::api::ConnectionHandle;
use pgwire::error::{ErrorInfo, PgWireError};
use pgwire::messages::{PgWireBackendMessage as Backend, PgWireFrontendMessage as Frontend};
use pgwire::tokio::server::{MaybeTls, PgWireMessageServerCodec};
use std::collections::VecDeque;
use std::sync::Arc;
use std::task::Poll;
use tokio_util::codec::Framed;

/// The most bytes of an unfinished message. The codec alone would collect a gigabyte.
const MESSAGE_BYTES_MAX: usize = 1 << 20;
/// The most messages that are read while a statement runs, to notice the end of the connection.
const READ_AHEAD_MAX: usize = 8;

type Socket = Framed<MaybeTls, PgWireMessageServerCodec<()>>;

pub struct Wire {
    pub socket: Socket,
    pub cancels: Arc<ConnectionHandle>,
    /// That of the running statement.
    pub deadline: Deadline,
    cancelled: Fuse<oneshot::Receiver<()>>,
    read_ahead: VecDeque<Result<Option<Frontend>>>,
}

impl Wire {
    pub fn new(socket: Socket) -> Wire {
        Wire {
            socket,
            cancels: Arc::default(),
            deadline: Deadline::default(),
            cancelled: Fuse::terminated(),
            read_ahead: VecDeque::new(),
        }
    }

    /// Sends what is buffered, and returns the next message. `None` is the end of the connection.
    pub async fn receive(&mut self) -> Result<Option<Frontend>> {
        if let Some(message) = self.read_ahead.pop_front() {
            return message;
        }
        self.socket.flush().await?;
        let message = read(&mut self.socket).await;
        // A cancel request for an idle connection has no effect.
        self.cancelled = self.cancels.start_query().await.fuse();
        message
    }

    pub async fn send(&mut self, message: Backend) -> Result<()> {
        Ok(self.socket.feed(message).await?)
    }

    pub async fn send_error(&mut self, error: &Error) -> Result<()> {
        self.send(Backend::ErrorResponse(
            info("ERROR", sql_state(error.kind), &error.message).into(),
        ))
        .await
    }

    pub async fn send_warning(&mut self, text: &str) -> Result<()> {
        self.send(Backend::NoticeResponse(info("WARNING", "01000", text).into())).await
    }

    pub async fn close(mut self, error: Option<Error>) -> Result<()> {
        if let Some(Error { kind, message }) = error {
            self.send(Backend::ErrorResponse(info("FATAL", sql_state(kind), &message).into()))
                .await?;
        }
        Ok(self.socket.close().await?)
    }

    /// Waits for `work`, unless the client cancels it or goes away, or the statement's time is up.
    pub async fn wait<T>(&mut self, work: impl Future<Output = Result<T>>) -> Result<T> {
        let mut work = std::pin::pin!(self.deadline.limit(work));
        self.socket.flush().await?;
        while self.read_ahead.back().is_none_or(|last| matches!(last, Ok(Some(_)))) {
            tokio::select! {
                biased;
                _ = &mut self.cancelled => break,
                done = &mut work => return done,
                next = read(&mut self.socket), if self.read_ahead.len() < READ_AHEAD_MAX => self.read_ahead.push_back(next),
            }
        }
        self.cancelled = self.cancels.start_query().await.fuse();
        Err(Kind::Cancelled.error("canceling statement due to user request"))
    }
}

async fn read(socket: &mut Socket) -> Result<Option<Frontend>> {
    std::future::poll_fn(|context| match socket.poll_next_unpin(context) {
        Poll::Pending if socket.read_buffer().len() > MESSAGE_BYTES_MAX => Poll::Ready(Err(
            Kind::Protocol.error(format!("a message has more than {MESSAGE_BYTES_MAX} bytes")),
        )),
        polled => polled.map(|message| Ok(message.transpose()?)),
    })
    .await
}

/// Text for a field that a zero byte would end. Names come from records, so they may have one.
pub fn without_nul(text: &str) -> String {
    text.replace('\0', "\u{fffd}")
}

fn info(severity: &str, code: &str, message: &str) -> ErrorInfo {
    ErrorInfo::new(severity.into(), code.into(), without_nul(message))
}

fn sql_state(kind: Kind) -> &'static str {
    match kind {
        Kind::Login => "28P01",
        Kind::Permission => "42501",
        Kind::UnknownTopic => "42P01",
        Kind::UnknownColumn => "42703",
        Kind::Syntax => "42601",
        Kind::Write => "25006",
        Kind::Misfit => "22P02",
        Kind::Data => "22000",
        Kind::Unsupported => "0A000",
        Kind::Protocol => "08P01",
        Kind::UnknownStatement => "26000",
        Kind::UnknownCursor => "34000",
        Kind::UnknownSavepoint => "3B001",
        Kind::Memory => "53200",
        Kind::Timeout | Kind::Cancelled => "57014",
        Kind::Cluster => "58000",
        Kind::Internal => "XX000",
    }
}

impl From<PgWireError> for Error {
    fn from(error: PgWireError) -> Error {
        Kind::Protocol.error(error)
    }
}
