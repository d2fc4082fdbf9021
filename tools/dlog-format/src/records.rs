//! Records as people write and read them, for the command line and HTTP: their formats, which ones
//! to read, and which input lines were acked.

pub mod doubts;
pub mod envelope;
pub mod format;
pub mod framing;
mod kcat;
pub mod malformed;
pub mod pick;
pub mod range;
pub mod ranges;
pub mod report;
pub mod schedule;
pub mod seeking;
pub mod text;
pub mod time;
