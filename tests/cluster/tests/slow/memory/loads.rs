//! Connections that misbehave. Each sends some bytes, and never reads an answer.

use super::kafka;
use bytes::Bytes;
use dlog_cluster_tests::Node;
use dlog_cluster_tests::kafka::{encode, text};
use dlog_core::limits::{GRPC_MESSAGE_BYTES_MAX, KAFKA_REQUEST_BYTES_MAX, KIB, MIB};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{MetadataRequest, ProduceRequest};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};

pub const BACKLOG: &str = "backlog";
pub const BACKLOG_PARTITIONS: i32 = 8;
/// A topic of many partitions.
pub const WIDE: &str = "wide";
pub const TINY: &str = "tiny";

/// Types of HTTP/2 frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const SETTINGS: u8 = 4;
const WINDOW_UPDATE: u8 = 8;
/// Flags of HTTP/2 frames.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;

pub struct Load {
    pub name: &'static str,
    is_http2: bool,
    /// What each connection sends.
    pub bytes: fn() -> Vec<u8>,
}

pub const LOADS: &[Load] = &[
    Load { name: "Kafka, announced requests", is_http2: false, bytes: || kafka_beginning(2) },
    Load {
        name: "Kafka, half-sent requests",
        is_http2: false,
        bytes: || kafka_beginning(12 * MIB),
    },
    Load { name: "Kafka, unread answers", is_http2: false, bytes: kafka_fetches },
    Load { name: "Kafka, repeated names", is_http2: false, bytes: kafka_names },
    Load { name: "Kafka, tagged fields", is_http2: false, bytes: kafka_tags },
    Load { name: "gRPC, announced messages", is_http2: true, bytes: || grpc_beginnings(0) },
    Load { name: "gRPC, half-sent messages", is_http2: true, bytes: || grpc_beginnings(3 * MIB) },
    Load { name: "gRPC, unread streams", is_http2: true, bytes: grpc_consumes },
    Load { name: "gRPC, repeated names", is_http2: true, bytes: grpc_names },
    Load { name: "gRPC, empty records", is_http2: true, bytes: grpc_records },
    Load { name: "HTTP, half-sent bodies", is_http2: false, bytes: http_beginning },
    Load { name: "HTTP, unread pages", is_http2: false, bytes: http_pages },
];

impl Load {
    /// Sends as much of `bytes` as the node takes, and closes the connection after `time`.
    pub fn hold(&self, node: &Node, mut bytes: &[u8], time: Duration) {
        let end = Instant::now() + time;
        let mut socket = TcpStream::connect(node.options().client_address()).expect("it listens");
        if self.is_http2 {
            begin_http2(&mut socket);
        }
        socket.set_write_timeout(Some(Duration::from_millis(100))).expect("a timeout above zero");
        while !bytes.is_empty() && Instant::now() < end {
            match socket.write(bytes) {
                Ok(count) => bytes = &bytes[count..],
                Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
                // The node may close the connection.
                Err(_) => break,
            }
        }
        std::thread::sleep(end.saturating_duration_since(Instant::now()));
    }
}

/// The first bytes of a Produce request of the greatest length.
fn kafka_beginning(bytes: usize) -> Vec<u8> {
    [&(KAFKA_REQUEST_BYTES_MAX as u32).to_be_bytes()[..], &vec![0; bytes]].concat()
}

fn kafka_fetches() -> Vec<u8> {
    let mut request = kafka::fetch(BACKLOG, BACKLOG_PARTITIONS, 0);
    request.topics[0]
        .partitions
        .iter_mut()
        .for_each(|partition| partition.partition_max_bytes = 16 << 20);
    encode(12, &request).repeat(8)
}

fn kafka_names() -> Vec<u8> {
    let topic = MetadataRequestTopic::default().with_name(Some(text(WIDE).into()));
    encode(9, &MetadataRequest::default().with_topics(Some(vec![topic; 200_000]))).into()
}

fn kafka_tags() -> Vec<u8> {
    let tags = (0..200_000).map(|tag| (tag, Bytes::new())).collect();
    encode(9, &ProduceRequest::default().with_acks(-1).with_unknown_tagged_fields(tags)).into()
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    [&(payload.len() as u32).to_be_bytes()[1..], &[kind, flags], &stream.to_be_bytes(), payload]
        .concat()
}

/// Exchanges the settings, after which the node's large flow control windows hold.
fn begin_http2(socket: &mut TcpStream) {
    socket
        .write_all(
            &[&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], &frame(SETTINGS, 0, 0, &[])].concat(),
        )
        .expect("open");
    let mut header = [0; 9];
    while header[3] != WINDOW_UPDATE {
        socket.read_exact(&mut header).expect("a frame");
        let length = u32::from_be_bytes([0, header[0], header[1], header[2]]);
        socket.read_exact(&mut vec![0; length as usize]).expect("its payload");
    }
    socket.write_all(&frame(SETTINGS, ACK, 0, &[])).expect("open");
}

/// The frames of call `number` of a connection. Its message has `length` bytes, and begins with
/// `message`.
fn call(number: u32, method: &str, length: usize, message: &[u8]) -> Vec<u8> {
    let (stream, path) = (2 * number + 1, format!("/dlog.v1.{method}"));
    let headers = [
        (":method", "POST"),
        (":scheme", "http"),
        (":path", &path),
        ("content-type", "application/grpc"),
    ];
    let literal = |(name, value): (&str, &str)| {
        [&[0, name.len() as u8], name.as_bytes(), &[value.len() as u8], value.as_bytes()].concat()
    };
    let mut frames = frame(HEADERS, END_HEADERS, stream, &headers.map(literal).concat());
    for part in [&[0], &(length as u32).to_be_bytes()[..], message].concat().chunks(256 * KIB) {
        frames.extend(frame(DATA, 0, stream, part));
    }
    if message.len() == length {
        frames.extend(frame(DATA, END_STREAM, stream, &[]));
    }
    frames
}

/// A protobuf field of less than 128 bytes.
fn field(number: u8, content: &[u8]) -> Vec<u8> {
    [&[number << 3 | 2, content.len() as u8], content].concat()
}

/// The field with which most requests name a topic.
fn topic(name: &str) -> Vec<u8> {
    field(1, &field(1, name.as_bytes()))
}

fn grpc_beginnings(bytes: usize) -> Vec<u8> {
    let methods = ["Log/Produce", "Log/ProduceOnce", "Cluster/Metadata", "Admin/CreateTopic"];
    (0..)
        .zip(methods)
        .flat_map(|(number, method)| call(number, method, GRPC_MESSAGE_BYTES_MAX, &vec![0; bytes]))
        .collect()
}

fn grpc_consumes() -> Vec<u8> {
    let consume = |partition: u8| {
        let request = [topic(BACKLOG), vec![2 << 3, partition]].concat();
        call(partition.into(), "Log/Consume", request.len(), &request)
    };
    (0..BACKLOG_PARTITIONS as u8).flat_map(consume).collect()
}

fn grpc_names() -> Vec<u8> {
    let request = [topic(WIDE), topic("none")].concat().repeat(100_000);
    call(0, "Cluster/Metadata", request.len(), &request)
}

fn grpc_records() -> Vec<u8> {
    let request = [topic(TINY), field(4, &[]).repeat(250_000)].concat();
    call(0, "Log/ProduceOnce", request.len(), &request)
}

fn http_beginning() -> Vec<u8> {
    let head = format!(
        "POST /v1/topics/{TINY}/records HTTP/1.1\r\nHost: localhost\r\nContent-Length: {}\r\n\r\n",
        16 * MIB
    );
    [head.into_bytes(), vec![b'x'; 12 * MIB]].concat()
}

fn http_pages() -> Vec<u8> {
    format!("GET /v1/topics/{BACKLOG}/records?partition=0 HTTP/1.1\r\nHost: localhost\r\n\r\n")
        .repeat(2)
        .into()
}
