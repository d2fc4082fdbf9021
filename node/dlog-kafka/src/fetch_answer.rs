//! Encodes the answer to a Fetch request without copying its batches.

use super::request::{EncodedResponse, Fault, Request};
use bytes::{BufMut, Bytes, BytesMut};
use dlog_core::transaction::Abort;
use kafka_protocol::messages::fetch_response::NodeEndpoint;
use kafka_protocol::protocol::StrBytes;
use std::collections::VecDeque;
use uuid::Uuid;

/// From this version on, lengths are compact and there are tagged fields.
const FLEXIBLE_SINCE: i16 = 12;
/// From this version on, topics have UUIDs instead of names.
pub const IDS_SINCE: i16 = 13;

/// About the length of an answer for a partition, without its batches.
const PARTITION_BYTES: usize = 48;

/// The answer for one partition.
#[derive(Debug, Default)]
pub struct PartitionAnswer {
    pub index: i32,
    /// Kafka's error code; 0 if there is no error.
    pub error: i16,
    /// The end of the committed records. It isn't sent with an error.
    pub high_watermark: i64,
    /// Where the oldest open transaction begins, or else the high watermark.
    pub last_stable: i64,
    /// The first offset that can be read. It isn't sent with an error.
    pub log_start: i64,
    /// If the client's log differs from this one: an epoch, and where it ends here. The client's
    /// records after that offset aren't in this log.
    pub diverging: Option<(i32, i64)>,
    /// The leader's node id and its epoch.
    pub leader: Option<(i32, i32)>,
    /// The preferred read replica: the node at which the client is to read instead.
    pub read_at: Option<i32>,
    pub batches: Vec<Bytes>,
    /// The aborted transactions that overlap the batches, sorted by their first offsets.
    pub aborts: Vec<Abort>,
}

#[derive(Debug)]
pub struct TopicAnswer {
    /// The topic's name, for versions before 13.
    pub name: StrBytes,
    /// The topic's UUID, for newer versions.
    pub id: Uuid,
    /// In the order of the request.
    pub partitions: Vec<PartitionAnswer>,
}

/// Encodes the answer. `committed_only` says that the client wants no records of open transactions.
/// `leaders` has the addresses of the leaders that the partitions name.
///
/// # Errors
/// Only after a programming error.
pub fn write(
    request: &Request,
    committed_only: bool,
    (throttle_ms, session_id): (i32, i32),
    topics: Vec<TopicAnswer>,
    leaders: &[NodeEndpoint],
) -> Result<EncodedResponse, Fault> {
    let version = request.version();
    let partitions: usize = topics.iter().map(|topic| topic.partitions.len()).sum();
    let mut out = Writer {
        parts: VecDeque::with_capacity(2 * partitions + 2),
        open: request.begin_answer()?,
        version,
    };
    out.open.reserve(partitions * PARTITION_BYTES);
    out.open.put_i32(throttle_ms);
    if version >= 7 {
        out.open.put_i16(0);
        out.open.put_i32(session_id);
    }
    out.count(topics.len());
    for topic in topics {
        match version {
            IDS_SINCE.. => out.open.put_slice(topic.id.as_bytes()),
            _ => out.text(&topic.name),
        }
        out.count(topic.partitions.len());
        for partition in topic.partitions {
            out.partition(committed_only, partition);
        }
        out.tags(&[]);
    }
    out.tags(
        Vec::from_iter((!leaders.is_empty()).then(|| (0, endpoints(version, leaders)))).as_slice(),
    );
    EncodedResponse::from_parts(out.parts, out.open)
}

fn endpoints(version: i16, nodes: &[NodeEndpoint]) -> Bytes {
    let mut out = Writer { parts: VecDeque::new(), open: BytesMut::new(), version };
    out.count(nodes.len());
    for node in nodes {
        out.open.put_i32(node.node_id.0);
        out.text(&node.host);
        out.open.put_i32(node.port);
        match &node.rack {
            Some(rack) => out.text(rack),
            None => out.varint(0),
        }
        out.tags(&[]);
    }
    out.open.freeze()
}

struct Writer {
    /// The finished parts, in order.
    parts: VecDeque<Bytes>,
    /// The part that is being written.
    open: BytesMut,
    version: i16,
}

impl Writer {
    fn is_flexible(&self) -> bool {
        self.version >= FLEXIBLE_SINCE
    }

    fn varint(&mut self, mut value: u32) {
        while value >= 0x80 {
            self.open.put_u8(value as u8 | 0x80);
            value >>= 7;
        }
        self.open.put_u8(value as u8);
    }

    /// Writes the length of a list or of records.
    fn count(&mut self, count: usize) {
        let count = u32::try_from(count).expect("answers are bounded far below");
        if self.is_flexible() { self.varint(count + 1) } else { self.open.put_u32(count) }
    }

    fn text(&mut self, text: &str) {
        if self.is_flexible() {
            self.count(text.len());
        } else {
            // The name came from the request, where its length had 16 bits as well.
            self.open.put_u16(text.len() as u16);
        }
        self.open.put_slice(text.as_bytes());
    }

    fn tags(&mut self, tags: &[(u32, Bytes)]) {
        if self.is_flexible() {
            self.varint(tags.len() as u32);
            for (tag, value) in tags {
                self.varint(*tag);
                self.varint(value.len() as u32);
                self.open.put_slice(value);
            }
        }
    }

    fn aborts(&mut self, aborts: &[Abort]) {
        self.count(aborts.len());
        for abort in aborts {
            self.open.put_i64(abort.producer.0);
            self.open.put_u64(abort.first.0);
            self.tags(&[]);
        }
    }

    fn partition(&mut self, committed_only: bool, partition: PartitionAnswer) {
        self.open.put_i32(partition.index);
        self.open.put_i16(partition.error);
        let is_ok = partition.error == 0;
        let unless_refused = |offset| if is_ok { offset } else { -1 };
        self.open.put_i64(unless_refused(partition.high_watermark));
        self.open.put_i64(unless_refused(partition.last_stable));
        if self.version >= 5 {
            self.open.put_i64(unless_refused(partition.log_start));
        }
        match (committed_only, self.is_flexible()) {
            (true, _) => self.aborts(&partition.aborts),
            (false, true) => self.varint(0),
            (false, false) => self.open.put_i32(-1),
        }
        if self.version >= 11 {
            self.open.put_i32(partition.read_at.unwrap_or(-1));
        }
        self.count(partition.batches.iter().map(Bytes::len).sum());
        if !partition.batches.is_empty() {
            self.parts.push_back(self.open.split().freeze());
            self.parts.extend(partition.batches);
        }
        let diverging = partition
            .diverging
            .map(|(epoch, end)| (0, structure(&epoch.to_be_bytes(), &end.to_be_bytes())));
        let leader = partition
            .leader
            .map(|(node, epoch)| (1, structure(&node.to_be_bytes(), &epoch.to_be_bytes())));
        let tags: Vec<(u32, Bytes)> = diverging.into_iter().chain(leader).collect();
        self.tags(&tags);
    }
}

/// Encodes a structure of two numbers without tagged fields.
fn structure(first: &[u8], second: &[u8]) -> Bytes {
    [first, second, &[0]].concat().into()
}
