//! `dlog cluster backup` (`create`) and `dlog cluster restore` (`restore`), and the files of a
//! backup (`archive`). A command can also make a [`NewBackup`] without a cluster.

mod archive;
pub mod concurrent;
pub mod create;
mod meter;
pub mod missing;
pub mod replicas;
pub mod restore;
pub mod selection;
mod topics;

pub use archive::batches::{BatchWriter, Extent};
pub use archive::gaps::Gap;
pub use archive::groups::{GroupFile, queues_of};
pub use archive::new_backup::NewBackup;
pub use archive::{TopicFile, Unconfirmed};
pub use create::BackupArgs;
pub use meter::Meter;
