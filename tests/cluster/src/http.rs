//! A client of HTTP/1 that sends exactly what a test says.

use crate::Node;
use crate::socket::Socket;
use dlog_client::Login;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};

pub const JSON: &str = "Content-Type: application/json\r\n";
pub const EVENTS: &str = "Accept: text/event-stream\r\n";

/// One connection, for any number of requests.
pub struct Http {
    socket: BufReader<Socket>,
    /// The `Authorization` header of every request, or nothing.
    authorization: String,
    /// What has arrived of the next events. One may come in several chunks.
    events: Vec<u8>,
}

pub struct Reply {
    pub status: u16,
    head: Vec<String>,
    pub body: Vec<u8>,
}

impl Reply {
    pub fn header(&self, name: &str) -> Option<&str> {
        self.head.iter().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    #[track_caller]
    pub fn json(&self, status: u16) -> Value {
        let text = String::from_utf8_lossy(&self.body);
        assert_eq!(self.status, status, "{text}");
        serde_json::from_str(&text).unwrap_or_else(|error| panic!("{error}: {text}"))
    }
}

impl Http {
    pub fn to(node: &Node) -> Http {
        Http::with_login(node, None)
    }

    /// Without a token.
    pub fn over(socket: Socket) -> Http {
        Http { socket: BufReader::new(socket), authorization: String::new(), events: Vec::new() }
    }

    /// With a user's login it uses TLS, and sends the token with every request.
    pub fn with_login(node: &Node, login: Option<&Login>) -> Http {
        let token = login.and_then(Login::token);
        Http {
            socket: BufReader::new(Socket::connect(&node.options().client_address(), login)),
            authorization: token
                .map(|token| format!("Authorization: Bearer {}\r\n", token.reveal()))
                .unwrap_or_default(),
            events: Vec::new(),
        }
    }

    pub fn write(&mut self, text: &str) {
        self.socket.get_mut().write_all(text.as_bytes()).expect("sent");
    }

    pub fn send(&mut self, request: &str, headers: &str, body: &str) {
        self.send_bytes(request, headers, body.as_bytes());
    }

    fn send_bytes(&mut self, request: &str, headers: &str, body: &[u8]) {
        let (login, length) = (&self.authorization, body.len());
        let head = format!(
            "{request} HTTP/1.1\r\nHost: localhost\r\n{login}{headers}Content-Length: {length}\r\n\
             \r\n"
        );
        self.socket.get_mut().write_all(&[head.as_bytes(), body].concat()).expect("sent");
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        assert!(
            self.socket.read_line(&mut line).expect("an answer") > 0,
            "the connection has ended"
        );
        line.trim_end().to_owned()
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        self.socket.read_exact(&mut bytes).expect("as many as announced");
        bytes
    }

    /// An answer without its body.
    pub fn head(&mut self) -> Reply {
        let head: Vec<String> =
            std::iter::repeat_with(|| self.line()).take_while(|line| !line.is_empty()).collect();
        Reply { status: head[0][9..12].parse().expect("a status"), head, body: Vec::new() }
    }

    fn chunk(&mut self) -> Vec<u8> {
        let count = usize::from_str_radix(&self.line(), 16).expect("a length");
        (self.bytes(count), self.line()).0
    }

    pub fn reply(&mut self) -> Reply {
        let mut reply = self.head();
        if let Some(length) = reply.header("content-length") {
            reply.body = self.bytes(length.parse().expect("a number"));
        } else if reply.header("transfer-encoding").is_some() {
            reply.body = std::iter::repeat_with(|| self.chunk())
                .take_while(|chunk| !chunk.is_empty())
                .flatten()
                .collect();
        }
        reply
    }

    pub fn ask(&mut self, request: &str, headers: &str, body: &str) -> Reply {
        self.ask_bytes(request, headers, body.as_bytes())
    }

    pub fn ask_bytes(&mut self, request: &str, headers: &str, body: &[u8]) -> Reply {
        self.send_bytes(request, headers, body);
        self.reply()
    }

    /// The id and the data of the next event.
    pub fn event(&mut self) -> (String, Value) {
        let end = loop {
            if let Some(at) = self.events.windows(2).position(|pair| pair == b"\n\n") {
                break at + 2;
            }
            let chunk = self.chunk();
            assert!(!chunk.is_empty(), "the stream has ended");
            self.events.extend(chunk);
        };
        let text = String::from_utf8(self.events.drain(..end).collect()).expect("text");
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        (
            field("id: ").unwrap_or_default().to_owned(),
            field("data: ").unwrap_or("[]").parse().expect("JSON"),
        )
    }
}
