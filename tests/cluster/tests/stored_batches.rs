//! Batches whose header and records disagree: new ones, and those that are stored already.
