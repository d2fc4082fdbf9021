//! dlog's own protocol: the gRPC services for clients and for other nodes. They convert requests
//! and answers, and leave all decisions to [`dlog_node::api`].

pub mod calls;
pub mod consume;
pub mod fields;
pub mod handler;
pub mod health;
pub mod log;
pub mod messages;
pub mod methods;
pub mod peer_routes;
pub mod produce;
pub mod responses;
pub mod status;
mod streams;
mod table;

#[cfg(test)]
mod memory_tests;

#[cfg(test)]
mod permission_tests;

#[cfg(test)]
mod tests;
