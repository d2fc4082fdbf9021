//! The state that the tasks and the API of a node share ([`context`]), with the state machines of
//! the catalogue and of consumer groups.

pub mod confirmed;
mod connectivity;
pub mod context;
pub mod coordinator_states;
pub mod coordinators;
pub mod group_zero;
pub mod ids;
pub mod leaderships;
pub mod lost_nodes;
pub mod machine;
pub mod open_listeners;
pub mod oversized;
pub mod producer_ids;
pub mod snapshot;
pub mod tables;
pub mod view;
