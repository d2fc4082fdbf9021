//! Tests that take long even in their short form: `.ci/run slow` runs them. `make test-all` leaves
//! them out.

mod addresses;
mod bench_memory;
mod compaction;
mod cut_links;
mod cuts;
mod disk_full;
mod few_handles;
mod filters;
mod flood;
mod half_broken;
mod held_back;
mod http_load;
mod idle;
mod isolation;
mod leaders;
mod linearizable;
mod login_storm;
mod memory;
mod moves;
mod networks;
mod node_changes;
mod old_catalogue;
mod old_copies;
mod overtaken_reads;
mod produce_ends;
mod regions;
mod released_readers;
pub mod s3;
pub mod soak;
mod tier;
mod turnover;
mod unread;
mod upgrade;
mod zones;
