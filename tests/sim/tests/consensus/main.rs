//! The rules of `dlog-consensus`, on the harness's `Cluster`. `chaos.rs` lets seeds choose the
//! steps; a test that aims at one rule chooses them itself.

mod acks;
mod bounds;
mod catch_up;
mod chains;
mod chaos;
mod clients;
mod cluster;
mod disks;
mod distances;
mod durability;
mod good_weather;
mod group_zero;
mod membership;
mod membership_chaos;
mod past_bugs;
mod reads;
mod refusals;
mod retention;
mod retries;
mod successors;
mod transactions;
mod work;
