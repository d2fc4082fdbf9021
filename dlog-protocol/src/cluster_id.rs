//! [`ClusterId`], and the header with the cluster's id that clients send with every call.
//!
//! A node of another cluster may get an address that a client knows. It then refuses calls with the
//! wrong id, so that no call reaches the data of the wrong cluster. A call without an id is
//! accepted, since a client doesn't know the id before its first call.

use bytes::Bytes;
use dlog_core::{ErrorCode, ErrorDetail, Stage};
use std::fmt;
use std::str::FromStr;
use tonic::metadata::{MetadataMap, MetadataValue};

/// The header's name; its value is the id's 32 hex digits.
pub const CLUSTER_ID_HEADER: &str = "dlog-cluster-id";
/// Bytes of a cluster id.
pub const CLUSTER_ID_BYTES: usize = 16;

/// The id of a cluster: the first 16 bytes of a hash of its founding members.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ClusterId(pub [u8; CLUSTER_ID_BYTES]);

impl ClusterId {
    /// The id in a message's field.
    ///
    /// # Errors
    /// `invalid_argument` if it doesn't have 16 bytes.
    pub fn from_bytes(bytes: &[u8]) -> Result<ClusterId, ErrorDetail> {
        bytes.try_into().map(ClusterId).map_err(|_| {
            let message =
                format!("a cluster id has {CLUSTER_ID_BYTES} bytes, this one has {}", bytes.len());
            ErrorDetail::rejected(ErrorCode::InvalidArgument, Stage::Service, message)
        })
    }

    /// The id as a message's field.
    pub fn to_bytes(self) -> Bytes {
        Bytes::copy_from_slice(&self.0)
    }

    /// Adds the id to a call's headers.
    pub fn attach(self, headers: &mut MetadataMap) {
        let value =
            MetadataValue::try_from(self.to_string()).expect("hex digits are valid in a header");
        headers.insert(CLUSTER_ID_HEADER, value);
    }

    /// Checks that a call has this cluster's id or none.
    ///
    /// # Errors
    /// `wrong_cluster` if it has another id, or one that can't be parsed.
    pub fn check(self, headers: &MetadataMap) -> Result<(), ErrorDetail> {
        let Some(value) = headers.get(CLUSTER_ID_HEADER) else { return Ok(()) };
        if value.to_str().ok().and_then(|text| text.parse().ok()) == Some(self) {
            return Ok(());
        }
        let message = format!(
            "this node belongs to cluster {self}, the call means another; check the server \
             addresses"
        );
        Err(ErrorDetail::rejected(ErrorCode::WrongCluster, Stage::Service, message))
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "cluster:{self}")
    }
}

/// The error for a text that isn't a cluster id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("a cluster id is 32 hex digits")]
pub struct NotAClusterId;

impl FromStr for ClusterId {
    type Err = NotAClusterId;

    fn from_str(text: &str) -> Result<ClusterId, NotAClusterId> {
        let mut id = [0; CLUSTER_ID_BYTES];
        hex::decode_to_slice(text, &mut id).map_err(|_| NotAClusterId)?;
        Ok(ClusterId(id))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn text_and_header_round_trip(id in any::<[u8; 16]>(), other in any::<[u8; 16]>()) {
            let (id, other) = (ClusterId(id), ClusterId(other));
            prop_assert_eq!(id.to_string().parse(), Ok(id));
            prop_assert_eq!(ClusterId::from_bytes(&id.to_bytes()).expect("16 bytes"), id);
            let mut headers = MetadataMap::new();
            prop_assert!(id.check(&headers).is_ok(), "a call that says nothing is taken");
            id.attach(&mut headers);
            prop_assert!(id.check(&headers).is_ok());
            if id != other {
                prop_assert_eq!(other.check(&headers).expect_err("another cluster").code, ErrorCode::WrongCluster);
            }
        }

        #[test]
        fn any_text_is_answered(text in ".{0,40}") {
            if let Ok(id) = text.parse::<ClusterId>() {
                prop_assert_eq!(id.to_string(), text.to_lowercase());
            }
        }
    }

    #[test]
    fn a_header_that_is_no_id_is_refused() {
        let mut headers = MetadataMap::new();
        headers.insert(CLUSTER_ID_HEADER, MetadataValue::from_static("zz"));
        assert_eq!(
            ClusterId([0; 16]).check(&headers).expect_err("no id").code,
            ErrorCode::WrongCluster
        );
        assert!(ClusterId::from_bytes(&[0; 15]).is_err());
    }
}
