//! [`Request`]: a request of a supported kind and version, not decoded yet. [`EncodedResponse`]:
//! the encoded answer.

use super::apis::{self, Api};
use super::{dropped_versions, shape};
use bytes::{BufMut, Bytes, BytesMut};
use dlog_memory::{ELEMENT_BYTES, NoMemory, REQUEST_BYTES, RESERVATION_BYTES_MAX, TooSlow, heavy};
use kafka_protocol::messages::{ApiKey, ResponseHeader};
use kafka_protocol::protocol::{Decodable, Encodable, StrBytes};
use std::collections::VecDeque;
use std::io;

/// What an element costs whose answer lists the settings of a topic.
const SETTINGS_BYTES: usize = 16 * ELEMENT_BYTES;

/// Most answers fit into this, so their buffer needn't grow.
const SHORT_ANSWER_BYTES: usize = 256;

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
    /// Authentication has failed, and the reason is logged.
    #[error("the client has no valid login")]
    NoLogin,
    /// A client that needs a login has not finished it in time.
    #[error("the client has not logged in within the timeout")]
    LoginTimeout,
    #[error(transparent)]
    NoMemory(#[from] NoMemory),
    #[error(transparent)]
    TooSlow(#[from] TooSlow),
}

impl Fault {
    pub(super) fn answer_too_large(bytes: usize) -> Fault {
        Fault::Refused(format!(
            "a response of {bytes} bytes, but the limit is {RESERVATION_BYTES_MAX}"
        ))
    }
}

/// A request that was checked and can be decoded.
#[derive(Clone, Debug)]
pub struct Request {
    api: &'static Api,
    version: i16,
    /// The version that the client has sent, if the request was translated to `version`.
    dropped_version: Option<i16>,
    correlation: i32,
    client_id: StrBytes,
    /// The number of list elements and tagged fields.
    elements: usize,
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
    pub fn parse(bytes: Bytes) -> Result<Parsed, Fault> {
        Request::parse_within(&bytes, shape::ELEMENTS_MAX)
    }

    /// Like [`Request::parse`], but a request with many elements is checked on another thread.
    ///
    /// # Errors
    /// As [`Request::parse`].
    pub async fn parse_without_blocking(bytes: Bytes) -> Result<Parsed, Fault> {
        match Request::parse_within(&bytes, heavy::LIGHT_ELEMENTS_MAX) {
            Err(_) if bytes.len() > heavy::LIGHT_ELEMENTS_MAX => {
                heavy::run_if(true, async { Request::parse(bytes) }).await
            }
            parsed => parsed,
        }
    }

    fn parse_within(bytes: &Bytes, elements_max: usize) -> Result<Parsed, Fault> {
        let Some(first) = bytes.first_chunk::<8>() else {
            return Err(Fault::Refused("a request of less than 8 bytes".into()));
        };
        let [key, version] = [0, 2].map(|at| i16::from_be_bytes([first[at], first[at + 1]]));
        let correlation = i32::from_be_bytes([first[4], first[5], first[6], first[7]]);
        let api = apis::by_number(key).ok_or_else(|| Fault::Refused(unknown_api(key, version)))?;
        let dropped_version =
            if dropped_versions::is_translated(api.key, version) { Some(version) } else { None };
        if !api.versions.contains(&version) && dropped_version.is_none() {
            return match api.key {
                ApiKey::ApiVersions => Ok(Parsed::NewerVersions { correlation }),
                _ => Err(Fault::Refused(unsupported_version(api, version))),
            };
        }
        let malformed = |why: String| {
            Fault::Refused(format!("{:?} in version {version} that is malformed: {why}", api.key))
        };
        let flexible = api.key.request_header_version(version) >= 2;
        let (client_id, body) = shape::split_header(flexible, elements_max, &bytes[first.len()..])
            .map_err(|error| malformed(error.to_string()))?;
        let client_id = StrBytes::from_utf8(bytes.slice_ref(client_id))
            .map_err(|error| malformed(error.to_string()))?;
        let body = dropped_versions::request(api.key, version, bytes.slice_ref(body));
        let version = version.max(*api.versions.start());
        let elements =
            shape::check(api.fields, version, flexible, api.brokers_tags, elements_max, &body)
                .map_err(|error| malformed(error.to_string()))?;
        Ok(Parsed::Known(Request {
            api,
            version,
            dropped_version,
            correlation,
            client_id,
            elements,
            body,
        }))
    }

    /// The bytes of the body that aren't decoded yet.
    pub fn bytes(&self) -> usize {
        self.body.len()
    }

    /// The number of list elements and tagged fields.
    pub fn elements(&self) -> usize {
        self.elements
    }

    /// The memory that the request takes beyond its own bytes, while it is decoded and handled.
    pub fn decoded_bytes(&self) -> usize {
        REQUEST_BYTES
            + match self.key() {
                ApiKey::CreateTopics => self.elements * SETTINGS_BYTES,
                // Only topics that exist have settings, and tools ask for all of them at once.
                ApiKey::DescribeConfigs => (self.elements * SETTINGS_BYTES)
                    .min(RESERVATION_BYTES_MAX / 2)
                    .max(self.elements * ELEMENT_BYTES),
                _ => self.elements * ELEMENT_BYTES,
            }
    }

    pub fn key(&self) -> ApiKey {
        self.api.key
    }

    pub fn version(&self) -> i16 {
        self.version
    }

    /// The client id, which the client chooses.
    pub fn client_id(&self) -> Option<&str> {
        Some(self.client_id.as_str()).filter(|id| !id.is_empty())
    }

    /// Decodes the body.
    ///
    /// # Errors
    /// If the bytes don't fit the type.
    pub fn decode<T: Decodable>(&mut self) -> Result<T, Fault> {
        T::decode(&mut self.body, self.version).map_err(|error| {
            Fault::Refused(format!(
                "{:?} in version {} that is malformed: {error}",
                self.api.key, self.version
            ))
        })
    }

    /// Encodes the beginning of an answer. The caller appends the body.
    pub fn begin_answer(&self) -> Result<BytesMut, Fault> {
        begin_answer(self.correlation, self.api.key.response_header_version(self.version))
    }

    /// Encodes an answer.
    ///
    /// # Errors
    /// If the answer is too large, or if this version can't express it, which is an error in dlog.
    pub fn answer(&self, body: &impl Encodable) -> Result<EncodedResponse, Fault> {
        let size = body.compute_size(self.version).map_err(|error| encoding_failed(&error))?;
        if size > RESERVATION_BYTES_MAX {
            return Err(Fault::answer_too_large(size));
        }
        let mut bytes = self.begin_answer()?;
        bytes.reserve(size);
        let header = bytes.len();
        body.encode(&mut bytes, self.version).map_err(|error| encoding_failed(&error))?;
        if let Some(version) = self.dropped_version {
            let newer = bytes.split_off(header);
            dropped_versions::answer(self.api.key, version, &newer, &mut bytes);
        }
        EncodedResponse::whole(bytes)
    }
}

/// The client id in a request's header, even if the request is unsupported.
pub(super) fn client_id_of(bytes: &[u8]) -> Option<&str> {
    let (client_id, _) = shape::split_header(false, 0, bytes.get(8..)?).ok()?;
    str::from_utf8(client_id).ok()
}

fn unsupported_version(api: &Api, version: i16) -> String {
    let from = api.versions.start();
    let to = api.versions.end();
    let cure = if version < *from {
        "remove the setting that pins it to an old Kafka (such as api_version), or upgrade it"
    } else {
        "let it negotiate versions, or set it to an older Kafka"
    };
    format!("{:?} in version {version}, but dlog supports {from} to {to}; {cure}", api.key)
}

fn unknown_api(key: i16, version: i16) -> String {
    match ApiKey::try_from(key) {
        Ok(known) => format!("{known:?} in version {version}, which dlog doesn't support"),
        Err(()) => format!("request {key} in version {version}, which dlog doesn't know"),
    }
}

fn encoding_failed(error: &dyn std::fmt::Display) -> Fault {
    Fault::Refused(format!("something that dlog failed to answer ({error}); please report it"))
}

/// Encodes the header of an answer, after four bytes for the length.
fn begin_answer(correlation: i32, header_version: i16) -> Result<BytesMut, Fault> {
    let mut bytes = BytesMut::with_capacity(SHORT_ANSWER_BYTES);
    bytes.put_u32(0);
    let header = ResponseHeader::default().with_correlation_id(correlation);
    header.encode(&mut bytes, header_version).map_err(|error| encoding_failed(&error))?;
    Ok(bytes)
}

/// Encodes the answer to an ApiVersions request of an unknown version.
///
/// # Errors
/// Only after a programming error.
pub fn answer_in_first_version(
    correlation: i32,
    body: &impl Encodable,
) -> Result<EncodedResponse, Fault> {
    let mut bytes = begin_answer(correlation, 0)?;
    body.encode(&mut bytes, 0).map_err(|error| encoding_failed(&error))?;
    EncodedResponse::whole(bytes)
}

/// An encoded answer. Its records are the bytes that were read, without a copy.
#[derive(Debug)]
pub struct EncodedResponse {
    /// The parts to send, in order.
    pub parts: VecDeque<Bytes>,
}

impl EncodedResponse {
    /// An answer of one part, whose first four bytes are reserved for the length.
    ///
    /// # Errors
    /// As [`EncodedResponse::from_parts`].
    pub fn whole(bytes: BytesMut) -> Result<EncodedResponse, Fault> {
        EncodedResponse::from_parts(VecDeque::new(), bytes)
    }

    /// The bytes of all parts.
    pub fn bytes(&self) -> usize {
        self.parts.iter().map(Bytes::len).sum()
    }

    /// Joins the parts of an answer. Fills in the length, for which the first four bytes are
    /// reserved.
    ///
    /// # Errors
    /// If the length doesn't fit into them.
    pub fn from_parts(
        mut parts: VecDeque<Bytes>,
        mut last: BytesMut,
    ) -> Result<EncodedResponse, Fault> {
        let length = parts.iter().map(Bytes::len).sum::<usize>() + last.len() - 4;
        let length =
            i32::try_from(length).map_err(|_| Fault::answer_too_large(length))?.to_be_bytes();
        match parts.front_mut() {
            Some(first) => {
                let rest = first.split_off(4);
                *first = Bytes::copy_from_slice(&length);
                parts.insert(1, rest);
            }
            None => last[..4].copy_from_slice(&length),
        }
        parts.push_back(last.freeze());
        Ok(EncodedResponse { parts })
    }
}
