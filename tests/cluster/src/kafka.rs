//! A client of Kafka's protocol that sends exactly what a test says.

use crate::Node;
use crate::socket::Socket;
use bytes::{BufMut, Bytes, BytesMut};
use dlog_client::Login;
use dlog_protocol::scram::{self, ClientExchange, Mechanism};
use kafka_protocol::messages::{
    MetadataRequest, RequestHeader, ResponseHeader, SaslAuthenticateRequest,
    SaslAuthenticateResponse, SaslHandshakeRequest,
};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use std::io::{self, Read, Write};

/// What stands for a refusal if the node closes the connection without one.
pub const CLOSED: &str = "closed";

/// One connection, for any number of requests.
pub struct Kafka {
    pub socket: Socket,
}

impl Kafka {
    #[track_caller]
    pub fn to(node: &Node) -> Kafka {
        Kafka::with_login(node, None)
    }

    /// With a user's login it uses TLS, and authenticates by SASL/PLAIN.
    #[track_caller]
    pub fn with_login(node: &Node, login: Option<&Login>) -> Kafka {
        let mut kafka = Kafka { socket: Socket::connect(&node.options().client_address(), login) };
        if let Some((user, token)) = login.and_then(|login| login.user().zip(login.token())) {
            assert_eq!(
                kafka.log_in("PLAIN", user, token.reveal()),
                Ok(0),
                "{user} at {}",
                node.name()
            );
        }
        kafka
    }

    /// As [`Kafka::with_login`], for a node that may be down or refuse the login.
    pub fn try_at(address: &str, login: Option<&Login>) -> Option<Kafka> {
        let mut kafka =
            Kafka { socket: Socket::over(std::net::TcpStream::connect(address).ok()?, login) };
        if let Some((user, token)) = login.and_then(|login| login.user().zip(login.token())) {
            kafka.log_in("PLAIN", user, token.reveal()).ok()?;
        }
        Some(kafka)
    }

    /// Logs in with a password, a token or a JWT. Returns the login's lifetime, or the refusal.
    pub fn log_in(&mut self, mechanism: &str, user: &str, secret: &str) -> Result<i64, String> {
        let last = match Mechanism::named(mechanism) {
            Some(scram) => {
                let (exchange, first) = ClientExchange::begin(scram, user, scram::nonce());
                let challenge = self.begin_sasl(mechanism, first)?.auth_bytes;
                let (proof, signature) =
                    exchange.prove(&challenge, secret).expect("a valid challenge");
                self.sasl(proof).inspect(|last| assert_eq!(last.auth_bytes, signature))
            }
            None if mechanism == "PLAIN" => {
                self.begin_sasl(mechanism, format!("\0{user}\0{secret}"))
            }
            None => self.begin_sasl(mechanism, format!("n,,\x01auth=Bearer {secret}\x01\x01")),
        };
        Ok(last?.session_lifetime_ms)
    }

    pub fn begin_sasl(
        &mut self,
        mechanism: &str,
        first: String,
    ) -> Result<SaslAuthenticateResponse, String> {
        match self
            .try_ask(1, &SaslHandshakeRequest::default().with_mechanism(text(mechanism)))?
            .error_code
        {
            0 => self.sasl(first),
            code => Err(format!("error {code}")),
        }
    }

    fn sasl(&mut self, message: String) -> Result<SaslAuthenticateResponse, String> {
        let answer =
            self.try_ask(2, &SaslAuthenticateRequest::default().with_auth_bytes(message.into()))?;
        if answer.error_code == 0 {
            Ok(answer)
        } else {
            Err(answer.error_message.unwrap_or_default().to_string())
        }
    }

    /// Sends a request, and doesn't wait for its answer.
    #[track_caller]
    pub fn send<R: Request>(&mut self, version: i16, request: &R) {
        self.socket.write_all(&encode(version, request)).expect("the node takes the request");
    }

    /// Reads the answer to the oldest unanswered request, which is an `R` of this version.
    #[track_caller]
    pub fn receive<R: Request>(&mut self, version: i16) -> R::Response {
        self.try_receive::<R>(version).expect("an answer")
    }

    fn try_receive<R: Request>(&mut self, version: i16) -> io::Result<R::Response> {
        let mut length = [0; 4];
        self.socket.read_exact(&mut length)?;
        let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
        self.socket.read_exact(&mut bytes)?;
        let mut bytes = Bytes::from(bytes);
        ResponseHeader::decode(&mut bytes, R::Response::header_version(version))
            .expect("a valid header");
        Ok(R::Response::decode(&mut bytes, version).expect("a valid answer"))
    }

    /// As [`Kafka::ask`], but gives [`CLOSED`] if the connection ends.
    pub fn try_ask<R: Request>(
        &mut self,
        version: i16,
        request: &R,
    ) -> Result<R::Response, String> {
        self.socket
            .write_all(&encode(version, request))
            .and_then(|()| self.try_receive::<R>(version))
            .map_err(|_| CLOSED.into())
    }

    /// The topics that the caller may see; `None` if the connection has ended.
    pub fn topics(&mut self) -> Option<Vec<String>> {
        let all = self.try_ask(8, &MetadataRequest::default().with_topics(None)).ok()?.topics;
        all.into_iter().map(|topic| Some(topic.name?.to_string())).collect()
    }

    #[track_caller]
    pub fn ask<R: Request>(&mut self, version: i16, request: &R) -> R::Response {
        self.send(version, request);
        self.receive::<R>(version)
    }
}

/// A request as it is sent: its length, its header and its body.
#[track_caller]
pub fn encode<R: Request>(version: i16, request: &R) -> Bytes {
    let header =
        RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    let mut bytes = BytesMut::new();
    bytes.put_u32(0);
    header
        .with_client_id(Some(text("test")))
        .encode(&mut bytes, R::header_version(version))
        .expect("a valid header");
    request.encode(&mut bytes, version).expect("fields that this version has");
    let length = u32::try_from(bytes.len() - 4).expect("less than 4 GiB");
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    bytes.freeze()
}

/// A string of Kafka's messages. `.into()` makes a topic's or group's name of it.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
