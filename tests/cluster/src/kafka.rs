//! A client of Kafka's protocol that sends exactly what a test says.

use crate::Node;
use crate::socket::Socket;
use bytes::{BufMut, Bytes, BytesMut};
use dlog_client::Login;
use kafka_protocol::messages::{RequestHeader, ResponseHeader, SaslAuthenticateRequest, SaslHandshakeRequest};
use kafka_protocol::protocol::{Decodable, Encodable, HeaderVersion, Request, StrBytes};
use std::io::{Read, Write};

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
            assert_eq!(kafka.ask(1, &SaslHandshakeRequest::default().with_mechanism(text("PLAIN"))).error_code, 0);
            let credentials = Bytes::from(format!("\0{user}\0{}", token.reveal()));
            let answer = kafka.ask(2, &SaslAuthenticateRequest::default().with_auth_bytes(credentials));
            assert_eq!(answer.error_code, 0, "{user} can't log in at {}: {:?}", node.name(), answer.error_message);
        }
        kafka
    }

    /// Sends a request, and doesn't wait for its answer.
    #[track_caller]
    pub fn send<R: Request>(&mut self, version: i16, request: &R) {
        self.socket.write_all(&encode(version, request)).expect("the node takes the request");
    }

    /// Reads the answer to the oldest unanswered request, which is an `R` of this version.
    #[track_caller]
    pub fn receive<R: Request>(&mut self, version: i16) -> R::Response {
        let mut length = [0; 4];
        self.socket.read_exact(&mut length).expect("an answer");
        let mut bytes = vec![0; u32::from_be_bytes(length) as usize];
        self.socket.read_exact(&mut bytes).expect("as many bytes as announced");
        let mut bytes = Bytes::from(bytes);
        ResponseHeader::decode(&mut bytes, R::Response::header_version(version)).expect("a valid header");
        R::Response::decode(&mut bytes, version).expect("a valid answer")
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
    let header = RequestHeader::default().with_request_api_key(R::KEY).with_request_api_version(version);
    let mut bytes = BytesMut::new();
    bytes.put_u32(0);
    header.with_client_id(Some(text("test"))).encode(&mut bytes, R::header_version(version)).expect("a valid header");
    request.encode(&mut bytes, version).expect("fields that this version has");
    let length = u32::try_from(bytes.len() - 4).expect("less than 4 GiB");
    bytes[..4].copy_from_slice(&length.to_be_bytes());
    bytes.freeze()
}

/// A string of Kafka's messages. `.into()` makes a topic's or group's name of it.
pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}
