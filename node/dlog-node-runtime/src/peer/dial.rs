//! Opens a stream to whichever node listens at an address: connects, and exchanges hellos.

use super::hello::HelloCheck;
use super::pool::{ACCEPT_TIMEOUT, CONNECT_TIMEOUT};
use crate::auth::{Auth, Transport};
use dlog_core::error::ErrorCode;
use dlog_protocol::peer_stream::{self, Halves};
use dlog_protocol::tls::{self, TlsClient};
use dlog_protocol::v1::{Hello, PeerBundle, PeerNotice, StreamPriority};
use std::io;
use std::net::IpAddr;
use std::time::{Duration, Instant};
use tokio::time::timeout;

/// The peer must answer the hello within this.
const HELLO_TIMEOUT: Duration = Duration::from_secs(3);

/// Why a stream is down.
#[derive(Debug)]
pub struct Down {
    pub text: String,
    /// The connection was refused: the host is up, but no process listens.
    pub no_listener: bool,
    /// One node has rejected the other, so waiting doesn't help.
    pub refused: bool,
}

impl Down {
    pub fn refused(text: impl Into<String>) -> Down {
        Down { refused: true, ..text.into().into() }
    }
}

impl<T: Into<String>> From<T> for Down {
    fn from(text: T) -> Down {
        Down { text: text.into(), no_listener: false, refused: false }
    }
}

/// A stream to a node that has admitted this one.
pub struct Dialed {
    pub transport: Transport,
    /// What its name stood for.
    pub ip: IpAddr,
    /// Who it says it is. Only its name is checked yet, against its certificate.
    pub hello: Hello,
    pub halves: Halves,
    /// The time until the answer to the hello.
    pub round_trip: Duration,
}

/// Sends this node's hello to an address, and waits for the answer. If the other side refuses this
/// start for good, `check` is told so, in the name of `peer`.
///
/// # Errors
/// No node answers, or one of the two refuses the other.
pub async fn dial(
    auth: &Auth,
    check: &HelloCheck,
    peer: &str,
    address: &str,
    priority: StreamPriority,
) -> Result<Dialed, Down> {
    let (transport, ip, (mut notices, mut bundles)) =
        connect(address, auth.tls_to_peers().as_ref()).await?;
    let first = PeerBundle { hello: Some(check.own(priority)), ..PeerBundle::default() };
    let sent = Instant::now();
    bundles.send(&first).await.map_err(|error| ended(&error))?;
    let answer = timeout(HELLO_TIMEOUT, notices.next::<PeerNotice>()).await;
    let round_trip = sent.elapsed();
    let first = answer
        .map_err(|_| format!("{address} did not answer the hello"))?
        .map_err(|error| ended(&error))?;
    let first = first.ok_or("the peer ended the stream")?;
    let name = first.hello.as_ref().map(|hello| hello.name.as_str());
    auth.admit_node(&transport, name).map_err(|error| Down::refused(error.message))?;
    if let Some(error) = &first.error {
        if let Some(start) = &first.refused {
            check.note_refused(peer, start, &error.message);
        }
        let is_passing = error.code == u32::from(ErrorCode::Unavailable.number());
        return Err(Down { refused: !is_passing, ..error.message.as_str().into() });
    }
    let hello =
        first.hello.ok_or_else(|| Down::refused("the stream doesn't begin with a hello"))?;
    check.check_own_journal(peer, &first.reported).map_err(Down::refused)?;
    Ok(Dialed { transport, ip, hello, halves: (notices, bundles), round_trip })
}

/// A connection to a peer's listener that carries messages.
async fn connect(
    address: &str,
    tls: Option<&TlsClient>,
) -> Result<(Transport, IpAddr, Halves), Down> {
    let begun = async {
        let wire = tls::open(address, tls, ACCEPT_TIMEOUT).await?;
        let ip = wire.tcp().peer_addr()?.ip();
        io::Result::Ok((Transport::of(&wire, None), ip, peer_stream::begin(wire).await?))
    };
    let begun = timeout(CONNECT_TIMEOUT, begun)
        .await
        .map_err(|_| format!("the handshake with {address} timed out"))?;
    begun.map_err(|error| Down {
        text: format!("{address}: {error}"),
        no_listener: error.kind() == io::ErrorKind::ConnectionRefused,
        refused: false,
    })
}

/// The reason of a stream that this error has ended.
pub fn ended(error: &io::Error) -> String {
    format!("the stream broke: {error}")
}
