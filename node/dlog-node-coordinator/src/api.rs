//! What a protocol may ask of the coordinators. Functions check the caller's permissions, and
//! forward a request if another node coordinates its group or id.

pub mod cuts;
pub mod groups;
pub mod queues;
pub mod transactions;
