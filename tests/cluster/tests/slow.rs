//! Tests that take long even in their short form: `make slow` runs them, and CI. `make test` leaves
//! them out.

mod addresses;
mod bench_memory;
mod compaction;
mod cuts;
mod few_handles;
mod filters;
mod flood;
mod held_back;
mod idle;
mod linearizable;
mod memory;
mod moves;
mod node_changes;
mod overtaken_reads;
mod produce_ends;
mod released_readers;
pub mod s3;
mod soak;
mod tier;
mod turnover;
mod unread;
mod upgrade;
mod upgrade_settings;
