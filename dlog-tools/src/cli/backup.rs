//! `dlog cluster backup` ([`create`]) and `dlog cluster restore` ([`restore`]), and the files of a
//! backup ([`archive`]).

mod archive;
mod concurrent;
pub mod create;
mod meter;
mod replicas;
pub mod restore;
mod selection;
mod topics;
