//! A small Kafka client that only reads, for the mirror. It needs the protocol of Kafka 2.1, and
//! leaves retries to its caller.

mod access;
mod cluster;
mod connection;
mod fetcher;
mod groups;
mod properties;
mod settings;
mod share_groups;
mod values;

pub use access::{Access, Acl, Quota, UNUSED_NAME};
pub use cluster::{Bounds, Kafka, Metadata, Origin, Route, Setting, Topic};
pub use fetcher::{Fetched, Fetcher};
pub use groups::{Group, Progress};
pub use settings::Settings;
pub use share_groups::{ShareGroup, ShareStart};
pub use values::kafka_value;

use kafka_protocol::ResponseError;
use kafka_protocol::protocol::StrBytes;

#[derive(Clone, Debug, thiserror::Error)]
pub enum Error {
    /// Another attempt may work.
    #[error("{0}")]
    Transient(String),
    /// An operator must change something first.
    #[error("{0}")]
    Refused(String),
    /// The login lacks a permission.
    #[error("the source's login has no permission for {request} ({code})")]
    Denied { request: String, code: ResponseError },
    /// Any other error code in an answer. Another attempt may work.
    #[error("the source answers {request} with {code}")]
    Answered { request: String, code: ResponseError },
}

impl Error {
    /// Whether it stays until an operator acts.
    pub fn is_permanent(&self) -> bool {
        matches!(self, Error::Refused(_) | Error::Denied { .. })
    }

    /// Whether an open transaction holds a group's offsets back.
    pub fn is_unstable_commit(&self) -> bool {
        matches!(self, Error::Answered { code: ResponseError::UnstableOffsetCommit, .. })
    }
}

/// Checks the error code in the answer to a request.
fn check(request: &str, code: i16) -> Result<(), Error> {
    use ResponseError::{
        ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed,
    };
    match ResponseError::try_from_code(code) {
        None => Ok(()),
        Some(
            code @ (TopicAuthorizationFailed
            | GroupAuthorizationFailed
            | ClusterAuthorizationFailed),
        ) => Err(Error::Denied { request: request.to_owned(), code }),
        Some(code) => Err(Error::Answered { request: request.to_owned(), code }),
    }
}

fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}

fn address(host: &str, port: i32) -> String {
    if host.parse::<std::net::Ipv6Addr>().is_ok() {
        format!("[{host}]:{port}")
    } else {
        format!("{host}:{port}")
    }
}
