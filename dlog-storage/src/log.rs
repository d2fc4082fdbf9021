//! The log of one replica. The [`writer`] appends frames to [`segment`]s and publishes views of
//! them, which a [`reader`] uses on any thread.

pub mod ages;
pub(crate) mod clean_part;
pub(crate) mod faults;
pub mod index;
pub mod log_state;
pub mod offset_times;
pub(crate) mod quarantine;
pub mod reader;
pub mod retention;
pub mod segment;
pub mod tail_cache;
pub(crate) mod untimed;
pub(crate) mod view;
pub(crate) mod walk;
pub mod writer;
