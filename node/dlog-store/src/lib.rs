//! The stores of tiered storage: a folder, S3, Google Cloud Storage and Azure.
//!
//! A [`Location`] is a checked URL with its credentials, and an [`ObjectStore`] makes requests
//! there. Every request has a deadline. No error, and no `Debug` output, contains a secret.

mod cloud;
mod deadline;
mod folder;
mod location;
pub mod privacy;
mod store;

pub use dlog_core::object_store::{Listed, StoreError};
pub use location::{Credentials, Location};
pub use store::ObjectStore;
