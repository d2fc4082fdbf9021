//! The targets, by crate.

mod archive;
mod batch;
mod catalogue;
mod client;
mod codec;
mod compaction;
mod consensus;
mod directory;
mod encryption;
mod filter;
mod frame;
mod journal;
mod kafka;
mod log_files;
mod protocol;
mod schema;
mod scram;
mod small_files;
mod tier;
mod transaction;
mod varint;

use crate::target::Target;

/// All of them.
pub const TARGETS: &[Target] = &[
    varint::VARINT,
    codec::CODEC,
    batch::BATCH,
    frame::FRAME,
    compaction::COMPACTION,
    transaction::TRANSACTION,
    filter::FILTER,
    small_files::IDENTITY,
    small_files::BOOTS,
    small_files::MANIFEST,
    small_files::PRODUCERS_FILE,
    small_files::CHECKPOINT,
    log_files::INDEX,
    log_files::SEGMENT,
    journal::TABLE,
    journal::FILE,
    directory::DIRECTORY,
    tier::ENTRY,
    tier::NAMES,
    tier::OBJECT,
    catalogue::COMMAND,
    catalogue::STATE,
    catalogue::OUTCOME,
    catalogue::SETTINGS,
    consensus::PAYLOADS,
    consensus::MESSAGE,
    protocol::REQUESTS,
    kafka::KAFKA,
    schema::SCHEMA,
    scram::SCRAM,
    client::ANSWER,
    encryption::ENVELOPE,
    encryption::KEY_FILE,
];

/// The target of this name.
pub fn named(name: &str) -> Option<&'static Target> {
    TARGETS.iter().find(|target| target.name == name)
}
