//! Connections to other nodes: streams of Raft messages ([`outgoing`], [`dial`]) and their
//! [`hello`], calls ([`pool`]), addresses ([`address_book`], [`introduction`]), the nodes that are
//! up ([`presence`]), and those that are refused ([`removed`], [`copies`]).

pub mod address_book;
pub mod arrivals;
pub mod copies;
pub mod dial;
pub mod hello;
pub mod introduction;
pub mod links;
pub mod outgoing;
pub mod pool;
pub mod presence;
pub mod removed;
pub mod state;
