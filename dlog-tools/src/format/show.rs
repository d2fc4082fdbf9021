//! The cluster's answers as JSON and as text. The command line and HTTP show the same.

pub mod cluster;
pub mod group;
pub mod log;
pub mod node;
pub mod problem;
pub mod table;
pub mod topic;
