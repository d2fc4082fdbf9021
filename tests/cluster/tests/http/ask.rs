//! A client of HTTP/1 that sends exactly what a test says.

use dlog_cluster_tests::Node;
use serde_json::Value;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

pub const JSON: &str = "Content-Type: application/json\r\n";
pub const EVENTS: &str = "Accept: text/event-stream\r\n";

/// One connection, for any number of requests.
pub struct Http(BufReader<TcpStream>);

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
        let stream = TcpStream::connect(node.options().client_address()).expect("it listens");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("set");
        Http(BufReader::new(stream))
    }

    pub fn write(&mut self, text: &str) {
        self.0.get_mut().write_all(text.as_bytes()).expect("sent");
    }

    pub fn send(&mut self, request: &str, headers: &str, body: &str) {
        self.write(&format!(
            "{request} HTTP/1.1\r\nHost: localhost\r\n{headers}Content-Length: {}\r\n\r\n{body}",
            body.len()
        ));
    }

    fn line(&mut self) -> String {
        let mut line = String::new();
        assert!(self.0.read_line(&mut line).expect("an answer") > 0, "the connection has ended");
        line.trim_end().to_owned()
    }

    fn bytes(&mut self, count: usize) -> Vec<u8> {
        let mut bytes = vec![0; count];
        self.0.read_exact(&mut bytes).expect("as many as announced");
        bytes
    }

    /// An answer without its body.
    pub fn head(&mut self) -> Reply {
        let head: Vec<String> = std::iter::repeat_with(|| self.line()).take_while(|line| !line.is_empty()).collect();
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
            reply.body =
                std::iter::repeat_with(|| self.chunk()).take_while(|chunk| !chunk.is_empty()).flatten().collect();
        }
        reply
    }

    pub fn ask(&mut self, request: &str, headers: &str, body: &str) -> Reply {
        self.send(request, headers, body);
        self.reply()
    }

    /// The id and the data of the next event.
    pub fn event(&mut self) -> (String, Value) {
        let text = String::from_utf8(self.chunk()).expect("text");
        let field = |name| text.lines().find_map(|line| line.strip_prefix(name));
        (field("id: ").unwrap_or_default().to_owned(), field("data: ").unwrap_or("[]").parse().expect("JSON"))
    }
}

/// Begins to follow the topic `t`.
pub fn follow(node: &Node, headers: &str) -> Http {
    let mut events = Http::to(node);
    events.send("GET /v1/topics/t/records", &format!("{EVENTS}{headers}"), "");
    assert_eq!(events.head().status, 200);
    events
}

#[track_caller]
pub fn json_of(node: &Node, request: &str, body: &str, status: u16) -> Value {
    Http::to(node).ask(request, JSON, body).json(status)
}

/// The values of a list of records, which are numbers.
pub fn numbers(records: &Value) -> Vec<usize> {
    let number = |record: &Value| record["value"].as_str().expect("text").trim().parse().expect("a number");
    records.as_array().expect("a list").iter().map(number).collect()
}
