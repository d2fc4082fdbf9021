//! The accept loop. It limits the number of connections, and the time that a connection may take to
//! send its first bytes.
//!
//! tonic's own loop has no such limits, and uses all of a processor when the process has no file
//! descriptors left.

use super::handshake;
use super::limiter::{ConnectionLimiter, ConnectionSlot, ListenerLimits, PendingConnection};
use super::pacing::Pacing;
use dlog_core::limits;
use dlog_metrics::connections::RejectReason;
use dlog_node::api::append::InFlight;
use dlog_node_runtime::auth::{Auth, Transport};
use dlog_protocol::tls::{self, Callers};
use dlog_protocol::wire::Wire;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::WaitForCancellationFutureOwned;
use tonic::Extensions;
use tonic::transport::server::Connected;

/// The length of HTTP/2's preface, which a client sends first. Until it has arrived, the server
/// allocates no buffers for the connection.
const PREFACE_BYTES: usize = 24;
/// Enough bytes to recognise the length field of a Kafka request, or a method of HTTP/1.
const SHORT_START_BYTES: usize = 4;
/// The time within which a TLS handshake must end, and another node must send its first bytes.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The time within which a client must send its first bytes. It is Kafka's, since programs connect
/// long before their first request, and some never connect again.
const SILENCE_MAX: Duration = Duration::from_secs(600);
/// The most refused connections that get the reason at the same time. The next one replaces one
/// of them.
const REFUSED_MAX: usize = 16;
/// Pause after a failed accept, for example because the process has no file descriptors left.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

impl ListenerLimits {
    /// The limits of the listener for clients.
    pub fn of_clients() -> ListenerLimits {
        ListenerLimits {
            connections: limits::CONNECTIONS_MAX,
            kafka: 0,
            per_address: limits::CONNECTIONS_PER_ADDRESS_MAX,
            pending_max: limits::HANDSHAKES_MAX,
            first_bytes: PREFACE_BYTES,
            is_short_start: None,
            silence_max: SILENCE_MAX,
            handshake_timeout: HANDSHAKE_TIMEOUT,
            sends_reason: false,
            few_handles: None,
        }
    }

    /// The limits for refused connections that get the reason.
    fn of_refused(self) -> ListenerLimits {
        ListenerLimits {
            connections: REFUSED_MAX,
            per_address: usize::MAX,
            pending_max: REFUSED_MAX,
            silence_max: HANDSHAKE_TIMEOUT,
            ..self
        }
    }
}

/// The data of a connection for services, in the extensions of its requests.
#[derive(Clone)]
pub struct ConnectionInfo {
    /// The address of the client.
    pub remote: Option<SocketAddr>,
    /// The number of the listener that accepted it, from 0.
    pub listener: usize,
    /// When the listener accepted it.
    pub accepted: Instant,
    /// Whether it is encrypted, and the certificate that it has shown.
    pub transport: Transport,
    /// The bytes of its produce requests in flight.
    pub in_flight: InFlight,
    /// The reason if the connection is refused. All its requests get this error.
    pub refused: Option<Arc<str>>,
    pending: Option<Arc<PendingConnection>>,
}

impl ConnectionInfo {
    /// The connection of a request with these extensions.
    pub fn of(extensions: &Extensions) -> ConnectionInfo {
        extensions.get().cloned().unwrap_or_default()
    }

    pub fn address(&self) -> Option<IpAddr> {
        self.remote.map(|remote| remote.ip().to_canonical())
    }

    /// Records that a request of the connection was authenticated.
    pub fn settle(&self) {
        if let Some(pending) = &self.pending {
            pending.settle();
        }
    }
}

impl Default for ConnectionInfo {
    fn default() -> ConnectionInfo {
        ConnectionInfo {
            remote: None,
            listener: 0,
            accepted: Instant::now(),
            transport: Transport::Plain,
            in_flight: InFlight::default(),
            refused: None,
            pending: None,
        }
    }
}

/// An accepted connection whose first bytes have arrived. It counts against the limits until it is
/// dropped.
///
/// Invariant: `leave` is set until the first request, and is cleared at the latest by the next
/// read.
pub struct Connection {
    stream: Wire,
    info: ConnectionInfo,
    /// The first bytes, which were already read.
    first: Vec<u8>,
    leave: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
    /// Ends an unencrypted connection when authentication is turned on.
    cut: Option<Pin<Box<WaitForCancellationFutureOwned>>>,
    slot: ConnectionSlot,
    pacing: Pacing,
}

/// Where a listener gets its certificates, and for whom it is.
pub type Tls = (Arc<Auth>, Callers);

/// Accepts connections on the sockets of each listener until the stream is dropped; then they are
/// closed at once. With certificates each may be encrypted or plain.
pub fn accept(
    listeners: impl IntoIterator<Item = Vec<TcpListener>>,
    limiter: Arc<ConnectionLimiter>,
    tls: Option<Tls>,
) -> ReceiverStream<io::Result<Connection>> {
    // A capacity of one is enough, since the server takes each at once.
    let (sender, receiver) = mpsc::channel(1);
    let sockets = |(number, sockets): (usize, Vec<TcpListener>)| {
        sockets.into_iter().map(move |socket| (number, socket))
    };
    for (number, socket) in listeners.into_iter().enumerate().flat_map(sockets) {
        let sender = sender.clone();
        let limiter = Arc::clone(&limiter);
        let tls = tls.clone();
        tokio::spawn(async move {
            tokio::select! {
                () = sender.closed() => {}
                () = run((number, socket), &limiter, tls.as_ref(), &sender) => {}
            }
        });
    }
    ReceiverStream::new(receiver)
}

async fn run(
    (listener, socket): (usize, TcpListener),
    limiter: &Arc<ConnectionLimiter>,
    tls: Option<&Tls>,
    accepted: &mpsc::Sender<io::Result<Connection>>,
) {
    let lobby = ConnectionLimiter::new(limiter.limits().of_refused(), Arc::default());
    let mut full = false;
    let mut failing = false;
    loop {
        let (stream, remote) = match socket.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                if !std::mem::replace(&mut failing, true) {
                    tracing::warn!(%error, "can't accept connections at the moment");
                }
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        failing = false;
        let (limiter, entered, refused) = match limiter.enter(remote) {
            Ok(slot) => (limiter, Ok(slot), None),
            Err(why) => {
                let refusal = limiter.limits().refusal(why, remote.ip());
                if !std::mem::replace(&mut full, true) {
                    tracing::warn!(
                        %remote,
                        reason = why.name(),
                        "refusing connections until some are closed: {refusal}"
                    );
                }
                if !limiter.limits().sends_reason {
                    continue;
                }
                (&lobby, lobby.enter(remote), Some(Arc::from(refusal)))
            }
        };
        let Ok(slot) = entered else { continue };
        full &= refused.is_some();
        if let Err(error) = stream.set_nodelay(true) {
            // The client has already disconnected.
            tracing::debug!(%error, "dropped a connection");
            continue;
        }
        // A refused connection always stays pending, so that the next one can replace it.
        let pending = refused.is_none().then(|| Arc::clone(slot.pending()));
        let info = ConnectionInfo {
            remote: Some(remote),
            listener,
            refused,
            pending,
            ..ConnectionInfo::default()
        };
        let limiter = Arc::clone(limiter);
        let tls = tls.cloned();
        let accepted = accepted.clone();
        tokio::spawn(async move {
            let leave = slot.leave().clone();
            tokio::select! {
                () = accepted.closed() => {}
                () = leave.cancelled() => {}
                () = greet((stream, tls), info, slot, &limiter, &accepted) => {}
            }
        });
    }
}

/// Waits for a connection's first bytes, then passes it to the server. Until then, the connection
/// costs only this task.
async fn greet(
    (stream, tls): (TcpStream, Option<Tls>),
    mut info: ConnectionInfo,
    mut slot: ConnectionSlot,
    limiter: &ConnectionLimiter,
    accepted: &mpsc::Sender<io::Result<Connection>>,
) {
    let limits = limiter.limits();
    let mut first = Vec::with_capacity(limits.first_bytes);
    let mut clients_of = None;
    let reading = async {
        let mut stream = match tls
            .as_ref()
            .and_then(|(auth, callers)| Some((auth.certificates()?, *callers)))
        {
            Some((certificates, callers)) if begins_with_tls(&stream).await? => {
                let encrypted = if callers == Callers::Nodes {
                    // Other nodes don't wait in the clients' queue of handshakes.
                    timeout(limits.handshake_timeout, certificates.peers.accept(stream)).await
                } else {
                    clients_of = Some(Arc::clone(&certificates));
                    let accepting =
                        handshake::aside(async move { certificates.clients.accept(stream).await });
                    timeout(limits.handshake_timeout, accepting).await
                };
                let encrypted = encrypted
                    .inspect_err(|_| limiter.stats().count_rejected(RejectReason::Silent))?;
                limiter.stats().handshake(encrypted.is_ok());
                if let (Err(error), Some((auth, Callers::Clients))) = (&encrypted, &tls) {
                    auth.note_handshake(info.remote.map(|remote| remote.ip()), error);
                }
                encrypted?
            }
            _ => Wire::Plain(stream),
        };
        if let Some(is_short_start) = limits.is_short_start {
            (&mut stream).take(SHORT_START_BYTES as u64).read_to_end(&mut first).await?;
            if is_short_start(&first) {
                return Ok(Some(stream));
            }
        }
        let rest = limits.first_bytes.saturating_sub(first.len());
        (&mut stream).take(rest as u64).read_to_end(&mut first).await?;
        io::Result::Ok((first.len() == limits.first_bytes).then_some(stream))
    };
    let stream = match timeout(limits.silence_max, reading).await {
        Ok(Ok(Some(stream))) => stream,
        Ok(_) => return,
        Err(_) => return limiter.stats().count_rejected(RejectReason::Silent),
    };
    let leave = Some(Box::pin(slot.leave().clone().cancelled_owned()));
    info.transport =
        Transport::of(&stream, clients_of.as_deref().zip(tls.as_ref().map(|(auth, _)| &**auth)));
    let mut cut = None;
    if info.transport.is_plain() {
        slot.count_as_plain();
        cut = tls
            .and_then(|(auth, _)| auth.while_open())
            .map(|open| Box::pin(open.cancelled_owned()));
    }
    // Sending fails only if the server has ended.
    let _ = accepted
        .send(Ok(Connection { stream, info, first, leave, cut, slot, pacing: Pacing::default() }))
        .await;
}

async fn begins_with_tls(stream: &TcpStream) -> io::Result<bool> {
    let mut first = [0];
    stream.peek(&mut first).await?;
    Ok(first == [tls::FIRST_BYTE])
}

impl Connection {
    /// The bytes by which its protocol is recognised.
    pub fn first_bytes(&self) -> &[u8] {
        &self.first
    }

    /// The connection's data for services.
    pub fn info(&self) -> &ConnectionInfo {
        &self.info
    }

    /// Sets whether the other side gets a reset instead of an orderly end. A reset drops what
    /// wasn't sent yet.
    pub fn reset_on_close(&self, resets: bool) {
        #[expect(deprecated, reason = "only a time above zero blocks the thread")]
        let set = self.stream.tcp().set_linger(resets.then_some(Duration::ZERO));
        if let Err(error) = set {
            tracing::debug!(%error, "can't set how a connection ends");
        }
    }

    /// The underlying connection after its first bytes, and its slot. This is for protocols other
    /// than HTTP.
    pub fn into_bare(self) -> (Wire, ConnectionInfo, ConnectionSlot) {
        (self.stream, self.info, self.slot)
    }
}

impl Connected for Connection {
    type ConnectInfo = ConnectionInfo;

    fn connect_info(&self) -> ConnectionInfo {
        self.info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if !this.first.is_empty() {
            let count = buffer.remaining().min(this.first.len());
            buffer.put_slice(&this.first[..count]);
            this.first.drain(..count);
            return Poll::Ready(Ok(()));
        }
        if let Some(leave) = &mut this.leave {
            if this.slot.pending().is_settled() {
                this.leave = None;
            } else if leave.as_mut().poll(cx).is_ready() {
                let text = "the connection made no request, and another one needed its slot";
                return Poll::Ready(Err(io::Error::new(io::ErrorKind::ConnectionAborted, text)));
            }
        }
        if this.cut.as_mut().is_some_and(|cut| cut.as_mut().poll(cx).is_ready()) {
            return Poll::Ready(Err(io::Error::new(
                io::ErrorKind::ConnectionAborted,
                "authentication was turned on",
            )));
        }
        if !this.pacing.may_read(cx) {
            return Poll::Pending;
        }
        let before = buffer.filled().len();
        let read = Pin::new(&mut this.stream).poll_read(cx, buffer);
        this.pacing.count_read(buffer.filled().len() - before);
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write(cx, bytes);
        self.pacing.write(cx, written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        parts: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = Pin::new(&mut self.stream).poll_write_vectored(cx, parts);
        self.pacing.write(cx, written)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        match Pin::new(&mut self.stream).poll_flush(cx) {
            Poll::Pending => self.pacing.write(cx, Poll::Pending),
            flushed => flushed,
        }
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::io::AsyncWriteExt;
    use tokio_stream::StreamExt;

    async fn listen(
        limits: ListenerLimits,
    ) -> (SocketAddr, ReceiverStream<io::Result<Connection>>, Arc<ConnectionLimiter>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("loopback");
        let address = listener.local_addr().expect("bound");
        let limiter = ConnectionLimiter::new(limits, Arc::default());
        (address, accept([vec![listener]], Arc::clone(&limiter), None), limiter)
    }

    async fn speaking(address: SocketAddr) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.expect("the kernel takes it");
        // The other side may have closed it.
        let _ = stream.write_all(&[b'x'; PREFACE_BYTES + 3]).await;
        stream
    }

    async fn is_closed(stream: &mut TcpStream) -> bool {
        stream.read(&mut [0; 1]).await.unwrap_or(0) == 0
    }

    #[tokio::test]
    async fn beyond_the_bound_connections_are_closed_until_one_ends() {
        let (address, mut incoming, _) =
            listen(ListenerLimits { connections: 1, ..ListenerLimits::of_clients() }).await;
        let _first = speaking(address).await;
        let held = incoming.next().await.expect("open").expect("accepted");
        held.info.settle();
        assert!(is_closed(&mut speaking(address).await).await, "closed without an answer");
        drop(held);
        let _third = speaking(address).await;
        assert!(incoming.next().await.expect("open").is_ok());
    }

    #[tokio::test]
    async fn a_client_may_be_silent_for_longer_than_a_handshake_takes() {
        let limits =
            ListenerLimits { handshake_timeout: Duration::ZERO, ..ListenerLimits::of_clients() };
        let (address, mut incoming, _limiter) = listen(limits).await;
        let mut late = TcpStream::connect(address).await.expect("there is room");
        let _later = speaking(address).await;
        let _accepted = incoming.next().await.expect("open").expect("accepted");
        tokio::io::AsyncWriteExt::write_all(&mut late, &[b'P'; PREFACE_BYTES])
            .await
            .expect("it is still open");
        assert_eq!(
            incoming.next().await.expect("open").expect("accepted").info().remote,
            late.local_addr().ok()
        );
    }

    #[tokio::test]
    async fn whoever_says_nothing_is_cut_off() {
        let limits = ListenerLimits {
            silence_max: Duration::from_millis(20),
            ..ListenerLimits::of_clients()
        };
        let (address, mut incoming, limiter) = listen(limits).await;
        let mut silent = TcpStream::connect(address).await.expect("there is room");
        assert!(is_closed(&mut silent).await);
        assert_eq!(
            (limiter.stats().rejected(RejectReason::Silent), limiter.stats().open()),
            (1, 0)
        );
        let _speaks = speaking(address).await;
        let mut held = incoming.next().await.expect("open").expect("accepted");
        let mut bytes = [0; PREFACE_BYTES + 3];
        held.read_exact(&mut bytes).await.expect("nothing is lost of what was read first");
        assert_eq!(bytes, [b'x'; PREFACE_BYTES + 3]);
    }

    #[tokio::test]
    async fn the_silent_never_stand_in_the_way() {
        let (address, mut incoming, limiter) =
            listen(ListenerLimits { pending_max: 4, ..ListenerLimits::of_clients() }).await;
        let mut silent = Vec::new();
        for _ in 0..64 {
            silent.push(TcpStream::connect(address).await.expect("the kernel takes it"));
        }
        let _speaks = speaking(address).await;
        let mut held = incoming.next().await.expect("open").expect("accepted at once");
        held.info.settle();
        for _ in 0..8 {
            silent.push(TcpStream::connect(address).await.expect("the kernel takes it"));
        }
        assert!(is_closed(&mut silent[1]).await, "it made room");
        while limiter.stats().open() > 5 {
            tokio::task::yield_now().await;
        }
        held.read_exact(&mut [0; PREFACE_BYTES]).await.expect("who has made a request stays");
    }

    #[tokio::test]
    async fn a_preface_without_a_request_makes_room() {
        let (address, mut incoming, _) =
            listen(ListenerLimits { pending_max: 1, ..ListenerLimits::of_clients() }).await;
        let _first = speaking(address).await;
        let mut held = incoming.next().await.expect("open").expect("accepted");
        held.read_exact(&mut [0; PREFACE_BYTES + 3]).await.expect("sent");
        let _second = speaking(address).await;
        let error = held.read(&mut [0; 1]).await.expect_err("it made room");
        assert_eq!(error.kind(), io::ErrorKind::ConnectionAborted);
    }

    #[tokio::test]
    async fn dropping_the_stream_closes_the_listener() {
        let (address, incoming, _) = listen(ListenerLimits::of_clients()).await;
        drop(incoming);
        while TcpStream::connect(address).await.is_ok() {
            tokio::task::yield_now().await;
        }
    }
}
