//! The package `dlog.v1` as Rust: messages, clients and server traits, generated from the .proto
//! files, whose comments are the documentation. Payloads are shared buffers ([`bytes::Bytes`]).

#![allow(clippy::allow_attributes_without_reason, reason = "tonic generates them")]

tonic::include_proto!("dlog.v1");

impl std::fmt::Debug for NewPassword {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a password of {}", self.user)
    }
}
