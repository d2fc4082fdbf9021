//! Measures the lag of groups, the jobs of queues and open transactions, for descriptions, metrics
//! and health.

pub mod group_warnings;
pub mod lag;
pub mod metrics;
pub mod queues;
pub mod transactions;
