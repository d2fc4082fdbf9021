//! The flags and the runtime that the programs `dlog` and `dlog-sql` share.

pub mod args;
pub mod keys;
pub mod local_node;
pub mod login_file;
pub mod runtime;
pub mod signals;
pub mod similar;
pub mod sql;
pub mod wrong_port;

pub use args::{ClientArgs, Output};
