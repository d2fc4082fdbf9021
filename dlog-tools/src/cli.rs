//! The commands that need no node in their process: one file for each. [`args`] has the flags that
//! many of them share.

pub mod access;
pub mod args;
pub mod audit;
pub mod backup;
pub mod bench;
pub mod cert;
pub mod cluster;
pub mod confirm;
pub mod console;
pub mod consume;
pub mod each;
pub mod group;
pub mod id;
pub mod key;
pub mod kv;
pub mod local_node;
pub mod login;
#[cfg(feature = "mirror")]
pub mod mirror;
pub mod new_file;
pub mod node;
pub mod offsets;
pub mod partition;
pub mod placement;
pub mod produce;
pub mod progress;
pub mod queue;
pub mod queue_losses;
pub mod runtime;
pub mod schema;
pub mod signals;
pub mod similar;
pub mod sql;
pub mod tier;
pub mod token;
pub mod topic;
pub mod transaction;
pub mod user;
pub mod waiting;
pub mod wrong_port;

pub use args::{ClientArgs, Output};
