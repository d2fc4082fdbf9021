//! The commands that reach a cluster only through `dlog-client`: one module for each.
//! [`dlog_format::cli`] has the flags that many of them share.

pub mod access;
pub mod apply;
pub mod audit;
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
pub mod login;
pub mod mirror;
pub mod new_file;
pub mod node;
pub mod offsets;
pub mod partition;
pub mod placement;
pub mod produce;
pub mod queue;
pub mod schema;
pub mod tier;
pub mod token;
pub mod topic;
pub mod transaction;
pub mod user;
pub mod waiting;
