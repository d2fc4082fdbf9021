//! DescribeShareGroupOffsets. Its answer is decoded by hand, since `kafka-protocol` lacks the
//! version with the lag.

use crate::kafka::text;
use anyhow::{Result, bail, ensure};
use bytes::Buf;
use kafka_protocol::messages::DescribeShareGroupOffsetsRequest as Known;
use kafka_protocol::messages::describe_share_group_offsets_request::DescribeShareGroupOffsetsRequestGroup;
use kafka_protocol::protocol::buf::{ByteBuf, ByteBufMut};
use kafka_protocol::protocol::{self, Decodable, Encodable, HeaderVersion, Message, VersionRange};

const VERSIONS: VersionRange = VersionRange { min: 0, max: 1 };
const UUID_BYTES: usize = 16;

/// Where a share group stands in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ShareStart {
    pub topic: String,
    pub partition: u32,
    /// No job before it is unfinished. Kafka has none until something is acknowledged.
    pub offset: Option<u64>,
    /// The number of unfinished jobs; `None` if the source doesn't say.
    pub lag: Option<u64>,
}

/// Both versions have the same fields.
pub struct Request(Known);

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Response {
    /// Those of the partitions, and then the group's.
    pub error_codes: Vec<i16>,
    pub starts: Vec<ShareStart>,
}

impl Request {
    pub fn of(group: &str) -> Request {
        let group = DescribeShareGroupOffsetsRequestGroup::default()
            .with_group_id(text(group))
            .with_topics(None);
        Request(Known::default().with_groups(vec![group]))
    }
}

impl protocol::Request for Request {
    const KEY: i16 = <Known as protocol::Request>::KEY;
    type Response = Response;
}

impl Message for Request {
    const VERSIONS: VersionRange = VERSIONS;
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl HeaderVersion for Request {
    fn header_version(version: i16) -> i16 {
        Known::header_version(version)
    }
}

impl Encodable for Request {
    fn encode<B: ByteBufMut>(&self, out: &mut B, _: i16) -> Result<()> {
        self.0.encode(out, 0)
    }

    fn compute_size(&self, _: i16) -> Result<usize> {
        self.0.compute_size(0)
    }
}

impl Decodable for Request {
    fn decode<B: ByteBuf>(bytes: &mut B, _: i16) -> Result<Request> {
        Known::decode(bytes, 0).map(Request)
    }
}

impl Message for Response {
    const VERSIONS: VersionRange = VERSIONS;
    const DEPRECATED_VERSIONS: Option<VersionRange> = None;
}

impl HeaderVersion for Response {
    fn header_version(version: i16) -> i16 {
        <Known as protocol::Request>::Response::header_version(version)
    }
}

/// The library's trait for requests demands this.
impl Encodable for Response {
    fn encode<B: ByteBufMut>(&self, _: &mut B, _: i16) -> Result<()> {
        bail!("a client sends no answers")
    }

    fn compute_size(&self, _: i16) -> Result<usize> {
        bail!("a client sends no answers")
    }
}

impl Decodable for Response {
    fn decode<B: ByteBuf>(bytes: &mut B, version: i16) -> Result<Response> {
        let mut answer = Response::default();
        let _throttle_ms = bytes.try_get_i32()?;
        ensure!(count(bytes)? == 1, "the answer is not about one group");
        string(bytes)?;
        for _ in 0..count(bytes)? {
            let topic = string(bytes)?;
            take(bytes, UUID_BYTES)?;
            for _ in 0..count(bytes)? {
                let partition = bytes.try_get_u32()?;
                let offset = u64::try_from(bytes.try_get_i64()?).ok();
                let _leader_epoch = bytes.try_get_i32()?;
                let lag =
                    if version >= 1 { u64::try_from(bytes.try_get_i64()?).ok() } else { None };
                answer.starts.push(ShareStart { topic: topic.clone(), partition, offset, lag });
                answer.error_codes.push(error(bytes)?);
            }
            skip_tags(bytes)?;
        }
        answer.error_codes.push(error(bytes)?);
        Ok(answer)
    }
}

fn varint(bytes: &mut impl Buf) -> Result<usize> {
    let mut value = 0;
    for shift in (0..32).step_by(7) {
        let byte = bytes.try_get_u8()?;
        value |= usize::from(byte & 0x7f) << shift;
        if byte < 0x80 {
            return Ok(value);
        }
    }
    bail!("a number is too long")
}

/// The length of a list or a string. Null counts as empty.
fn count(bytes: &mut impl Buf) -> Result<usize> {
    Ok(varint(bytes)?.saturating_sub(1))
}

fn take(bytes: &mut impl Buf, length: usize) -> Result<bytes::Bytes> {
    ensure!(length <= bytes.remaining(), "the answer ends early");
    Ok(bytes.copy_to_bytes(length))
}

fn string(bytes: &mut impl Buf) -> Result<String> {
    let length = count(bytes)?;
    Ok(String::from_utf8(take(bytes, length)?.to_vec())?)
}

/// Reads the end of a structure: its error code, the message, and its tagged fields.
fn error(bytes: &mut impl Buf) -> Result<i16> {
    let code = bytes.try_get_i16()?;
    string(bytes)?;
    skip_tags(bytes).map(|()| code)
}

fn skip_tags(bytes: &mut impl Buf) -> Result<()> {
    for _ in 0..varint(bytes)? {
        let _tag = varint(bytes)?;
        let length = varint(bytes)?;
        take(bytes, length)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use kafka_protocol::messages::describe_share_group_offsets_response::*;

    #[test]
    fn the_librarys_answer_is_read_and_no_part_of_it() {
        let partition =
            DescribeShareGroupOffsetsResponsePartition::default().with_partition_index(3);
        let partition = partition
            .with_start_offset(-1)
            .with_error_code(6)
            .with_unknown_tagged_field(9, "x".into());
        let topic = DescribeShareGroupOffsetsResponseTopic::default()
            .with_topic_name(text(&"t".repeat(200)));
        let topics = vec![topic.with_partitions(vec![partition])];
        let groups = vec![DescribeShareGroupOffsetsResponseGroup::default().with_topics(topics)];
        let mut bytes = bytes::BytesMut::new();
        DescribeShareGroupOffsetsResponse::default()
            .with_groups(groups)
            .encode(&mut bytes, 0)
            .expect("valid");
        let starts =
            vec![ShareStart { topic: "t".repeat(200), partition: 3, offset: None, lag: None }];
        let decode =
            |end: usize| Response::decode(&mut bytes.clone().freeze().slice(..end), 0).ok();
        assert_eq!(decode(bytes.len()), Some(Response { error_codes: vec![6, 0], starts }));
        // The last byte counts the tagged fields of the whole answer.
        assert!((0..bytes.len() - 1).all(|end| decode(end).is_none()));
    }
}
