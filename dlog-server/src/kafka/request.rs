//! [`Request`]: a request of a supported kind and version, not decoded yet. [`Answer`]: the encoded
//! answer.

use super::apis::{self, Api};
use super::shape;
use bytes::{BufMut, Bytes, BytesMut};
use kafka_protocol::messages::{ApiKey, RequestHeader, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use std::collections::VecDeque;
use std::io;
use tokio::sync::OwnedSemaphorePermit;

/// Why a connection ends.
#[derive(Debug, thiserror::Error)]
pub enum Fault {
    /// The client has disconnected, or has stopped in the middle of a message.
    #[error(transparent)]
    Gone(#[from] io::Error),
    /// The request is unsupported or malformed. An operator should know.
    #[error("{0}")]
    Refused(String),
    /// The client has to ask another node, or try again later.
    #[error("{0}")]
    Later(&'static str),
    /// The gate has refused the client, and has logged why.
    #[error("the client has no valid login")]
    NoLogin,
}

/// A request that was checked and can be decoded.
#[derive(Debug)]
pub struct Request {
    api: &'static Api,
    version: i16,
    correlation: i32,
    client_id: Option<StrBytes>,
    body: Bytes,
}

/// A request whose header was read.
#[derive(Debug)]
pub enum Parsed {
    /// The kind and version are supported.
    Known(Request),
    /// An ApiVersions request of an unknown version. Its answer has version 0.
    NewerVersions { correlation: i32 },
}

impl Request {
    /// Reads the header of a request and checks the body. `bytes` has no length at the beginning.
    ///
    /// # Errors
    /// Names the request if it is unsupported or malformed.
    pub fn parse(mut bytes: Bytes) -> Result<Parsed, Fault> {
        let Some(first) = bytes.first_chunk::<8>() else {
            return Err(Fault::Refused("a request of less than 8 bytes".into()));
        };
        let [key, version] = [0, 2].map(|at| i16::from_be_bytes([first[at], first[at + 1]]));
        let correlation = i32::from_be_bytes([first[4], first[5], first[6], first[7]]);
        let api = apis::by_number(key).ok_or_else(|| Fault::Refused(unknown_api(key, version)))?;
        if !api.versions.contains(&version) {
            if api.key == ApiKey::ApiVersions {
                return Ok(Parsed::NewerVersions { correlation });
            }
            let (from, to) = (api.versions.start(), api.versions.end());
            return Err(Fault::Refused(format!("{:?} in version {version}, and dlog has {from} to {to}", api.key)));
        }
        let malformed =
            |why: String| Fault::Refused(format!("{:?} in version {version} that is malformed: {why}", api.key));
        let header_version = api.key.request_header_version(version);
        let header = RequestHeader::decode(&mut bytes, header_version).map_err(|error| malformed(error.to_string()))?;
        let flexible = header_version >= 2;
        shape::check(api.fields, version, flexible, api.brokers_tags, &bytes)
            .map_err(|error| malformed(error.to_string()))?;
        Ok(Parsed::Known(Request { api, version, correlation, client_id: header.client_id, body: bytes }))
    }

    pub fn key(&self) -> ApiKey {
        self.api.key
    }

    pub fn version(&self) -> i16 {
        self.version
    }

    /// The client id, which the client chooses.
    pub fn client_id(&self) -> Option<&str> {
        self.client_id.as_deref()
    }

    /// Decodes the body.
    ///
    /// # Errors
    /// If the bytes don't fit the type.
    pub fn decode<T: Decodable>(&mut self) -> Result<T, Fault> {
        T::decode(&mut self.body, self.version).map_err(|error| {
            Fault::Refused(format!("{:?} in version {} that is malformed: {error}", self.api.key, self.version))
        })
    }

    /// Encodes the beginning of an answer. The caller appends the body.
    pub fn begin_answer(&self) -> Result<BytesMut, Fault> {
        begin_answer(self.correlation, self.api.key.response_header_version(self.version))
    }

    /// Encodes an answer.
    ///
    /// # Errors
    /// If this version can't express the answer, which is an error in dlog.
    pub fn answer(&self, body: &impl Encodable) -> Result<Answer, Fault> {
        let mut bytes = self.begin_answer()?;
        body.encode(&mut bytes, self.version).map_err(|error| unsayable(&error))?;
        Ok(Answer::whole(bytes))
    }
}

fn unknown_api(key: i16, version: i16) -> String {
    match ApiKey::try_from(key) {
        Ok(known) => format!("{known:?} in version {version}, which dlog doesn't have"),
        Err(()) => format!("request {key} in version {version}, which dlog doesn't know"),
    }
}

fn unsayable(error: &dyn std::fmt::Display) -> Fault {
    Fault::Refused(format!("something that dlog failed to answer ({error}); please report it"))
}

/// Encodes the header of an answer, after four bytes for the length.
fn begin_answer(correlation: i32, header_version: i16) -> Result<BytesMut, Fault> {
    let mut bytes = BytesMut::new();
    bytes.put_u32(0);
    let header = ResponseHeader::default().with_correlation_id(correlation);
    header.encode(&mut bytes, header_version).map_err(|error| unsayable(&error))?;
    Ok(bytes)
}

/// Encodes the answer to an ApiVersions request of an unknown version.
///
/// # Errors
/// Only after a programming error.
pub fn answer_in_first_version(correlation: i32, body: &impl Encodable) -> Result<Answer, Fault> {
    let mut bytes = begin_answer(correlation, 0)?;
    body.encode(&mut bytes, 0).map_err(|error| unsayable(&error))?;
    Ok(Answer::whole(bytes))
}

/// An encoded answer. Its records are the bytes that were read, without a copy.
#[derive(Debug)]
pub struct Answer {
    /// The parts to send, in order.
    pub parts: VecDeque<Bytes>,
    /// The reserved memory, released once the answer is sent.
    pub room: Option<OwnedSemaphorePermit>,
}

impl Answer {
    fn whole(bytes: BytesMut) -> Answer {
        Answer::of(VecDeque::new(), bytes, None)
    }

    /// Joins the parts of an answer. Fills in the length, for which the first four bytes are
    /// reserved.
    pub fn of(mut parts: VecDeque<Bytes>, mut last: BytesMut, room: Option<OwnedSemaphorePermit>) -> Answer {
        let length = parts.iter().map(Bytes::len).sum::<usize>() + last.len() - 4;
        let length = u32::try_from(length).expect("answers are bounded far below").to_be_bytes();
        match parts.front_mut() {
            Some(first) => {
                let rest = first.split_off(4);
                *first = Bytes::copy_from_slice(&length);
                parts.insert(1, rest);
            }
            None => last[..4].copy_from_slice(&length),
        }
        parts.push_back(last.freeze());
        Answer { parts, room }
    }
}
