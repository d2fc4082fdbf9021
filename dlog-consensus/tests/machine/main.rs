//! The machine in a cluster that a seed drives: slow disks, a bad network, crashes that lose what
//! wasn't synced. What is checked after every step stands in `cluster/checks.rs`; `chaos.rs` runs
//! seeds, and a test that aims at one rule can choose each step (`cluster/steps.rs`).

mod acks;
mod catch_up;
mod chaos;
mod clients;
mod cluster;
mod disks;
mod durability;
mod forged;
mod group_zero;
mod membership;
mod membership_chaos;
mod model;
mod node;
mod reads;
mod refusals;
mod retention;
mod retries;
mod scenarios;
mod state;
mod successors;
mod work;
