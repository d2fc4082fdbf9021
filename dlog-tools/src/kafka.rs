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

pub use access::{Access, Acl, Quota};
pub use cluster::{Bounds, Kafka, Metadata, Origin, Route, Setting, Topic};
pub use fetcher::{Fetched, Fetcher};
pub use groups::Group;
pub use settings::Settings;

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
}

/// Checks the error code in the answer to a request.
fn check(request: &str, code: i16) -> Result<(), Error> {
    use ResponseError::{ClusterAuthorizationFailed, GroupAuthorizationFailed, TopicAuthorizationFailed};
    match ResponseError::try_from_code(code) {
        None => Ok(()),
        Some(error @ (TopicAuthorizationFailed | GroupAuthorizationFailed | ClusterAuthorizationFailed)) => {
            Err(Error::Refused(format!("the source's login has no permission for {request} ({error})")))
        }
        Some(error) => Err(Error::Transient(format!("the source answers {request} with {error}"))),
    }
}

fn text<T: From<StrBytes>>(text: &str) -> T {
    StrBytes::from_string(text.to_owned()).into()
}

fn address(host: &str, port: i32) -> String {
    if host.parse::<std::net::Ipv6Addr>().is_ok() { format!("[{host}]:{port}") } else { format!("{host}:{port}") }
}
