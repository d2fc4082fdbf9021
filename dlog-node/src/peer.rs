//! Connections to other nodes: streams of Raft messages ([`outgoing`]) and their [`hello`], calls
//! ([`pool`]), addresses ([`address_book`]), the nodes that are up ([`presence`]), and the removed
//! ones ([`removed`]).

pub mod address_book;
pub mod arrivals;
pub mod hello;
pub mod outgoing;
pub mod pool;
pub mod presence;
pub mod removed;
