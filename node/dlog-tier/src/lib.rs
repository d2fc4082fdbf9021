//! Tiered storage without I/O: objects, their chain, and what a leader uploads, drops and deletes.
//!
//! An [`Object`] is a run of committed frames, written once under a unique name. The names in a
//! log's folder form a [`Chain`] back from the tiered end, so no manifest is needed. A leader's
//! [`Keeper`] keeps this order: upload, read back, commit the tiered end, commit the floor. Only
//! then do replicas drop their frames.
//!
//! The crate gets the store, the disk and the time as arguments, so the simulator runs it too.

mod chain;
mod format;
mod keeper;
mod object;
mod store;
#[cfg(test)]
mod testing;

pub use chain::{Chain, Gap, Listing};
pub use format::{Block, ObjectError, Origin, Summary, encode, read_whole};
pub use keeper::{Failure, Keeper, Leader, OBJECT_BYTES_MAX, Round, Settings, waiting_segments};
pub use object::{Object, ObjectName};
pub use store::{Listed, Store, StoreError, keys, put_and_read_back};
