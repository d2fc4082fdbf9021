//! How records, results, errors and units are read from people and shown to them.

pub mod addresses;
pub mod base64;
pub mod exit;
pub mod out;
pub mod records;
pub mod show;
pub mod spelling;
pub mod units;
