//! dlog's own protocol: the gRPC services for clients and for other nodes. They convert requests
//! and answers, and leave all decisions to [`dlog_node::api`].

pub mod admin;
pub mod callers;
pub mod calls;
pub mod cluster;
pub mod consume;
pub mod fields;
pub mod groups;
pub mod health;
pub mod ids;
pub mod log;
pub mod messages;
pub mod methods;
pub mod peer;
pub mod peer_routes;
pub mod produce;
pub mod queues;
pub mod responses;
pub mod security;
pub mod status;
pub mod transactions;

#[cfg(test)]
mod memory_tests;

#[cfg(test)]
mod permission_tests;

#[cfg(test)]
mod tests;
