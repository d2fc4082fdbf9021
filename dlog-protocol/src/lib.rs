//! The gRPC protocol of dlog, package dlog.v1, and the conversion of its messages to checked
//! values.
//!
//! The .proto files under `proto/` define the protocol, and [`v1`] is generated from them.
//! [`convert`] converts messages to checked values, and [`status`] converts errors to gRPC statuses
//! and back. [`services`] creates clients and servers with the same limits on message sizes, and
//! [`codec`] encodes their messages. [`cluster_id`] sends the cluster's id with every call.
//! [`peer_stream`] sends consensus messages, which don't use gRPC. [`tls`] encrypts all
//! connections, and a [`token`] says who calls. [`gaps`] covers the offsets that have no record.

pub mod bearer;
pub mod cluster_id;
pub mod codec;
pub mod convert;
pub mod dead_letter;
pub mod files;
mod filter;
pub mod gaps;
mod grant;
pub mod names;
pub mod peer_stream;
#[cfg(feature = "scram")]
pub mod scram;
pub mod services;
pub mod status;
mod table;
pub mod tls;
pub mod token;
mod transaction;
pub mod v1;
pub mod wire;

#[cfg(test)]
mod released_tests;

pub use cluster_id::ClusterId;
pub use convert::{
    ConsumeInput, Isolation, ListOffsetsInput, OnceBody, ProduceInput, ProduceOnceInput, TopicRef,
};
pub use dlog_core::Acks;

/// The compiled .proto files, for gRPC reflection and for programs that read the protocol at run
/// time.
pub const FILE_DESCRIPTOR_SET: &[u8] =
    include_bytes!(concat!(env!("OUT_DIR"), "/dlog_descriptor.bin"));

/// Makes a message that is `non_exhaustive`. Other fields have their defaults.
#[macro_export]
#[doc(hidden)]
macro_rules! message {
    ($name:ident { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = $crate::v1::$name::default();
        $(message.$field = $value;)*
        message
    }};
}

/// The header in which the answer to `WhoAmI` has the cluster's feature level.
pub const FEATURE_LEVEL_HEADER: &str = "dlog-feature-level";
/// The header that marks the answer to `Metadata` of a node which is cut off from most others, or
/// whose catalogue stays behind.
pub const CUT_OFF_HEADER: &str = "dlog-cut-off";
