//! How records, results, errors and units are read from people and shown to them.

pub mod addresses;
pub mod base64;
pub mod exit;
pub mod out;
pub mod records;
pub mod show;
pub mod spelling;
pub mod units;

/// The risk of a promotion or a restore below level 6.
pub(crate) const COUNTED_PRODUCERS: &str = "this cluster's upgrade to 0.5 isn't finished, so it can't tell the old cluster's \
    producers from its own, and may lose their records; restart every producer, or run `dlog cluster finish-upgrade` first";
