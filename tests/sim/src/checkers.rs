//! What must hold, one file for each rule. They know only what a client or an operator could see,
//! and the frames.

pub mod acks;
pub mod bounds;
pub mod catalogues;
pub mod committed_offsets;
pub mod compaction;
pub mod fittest;
pub mod jobs;
pub mod leaders;
pub mod letters;
pub mod linearizable;
pub mod log_matching;
pub mod members;
pub mod owners;
pub mod progress;
pub mod promises;
pub mod racks;
pub mod rescue;
pub mod size;
pub mod stamps;
pub mod states;
pub mod tables;
pub mod tiering;
pub mod transactions;

use acks::Acks;
use catalogues::Catalogues;
use committed_offsets::CommittedOffsets;
use compaction::Compaction;
use dlog_core::{LogId, Offset};
use leaders::Leaders;
use log_matching::CommittedLog;
use members::Members;
use promises::Promises;
use stamps::Stamps;
use states::LogStates;
use std::collections::BTreeMap;
use tables::Tables;
use tiering::Tiering;
use transactions::Transactions;

/// What is known of one log.
#[derive(Debug, Default)]
pub struct LogChecks {
    /// The one log that all its replicas must agree on.
    pub log: CommittedLog,
    /// What was sent and acked.
    pub acks: Acks,
    /// Its records and passes, if it is compacted.
    pub compaction: Compaction,
    /// Its tiered end, floor and uploads, if it is tiered.
    pub tier: Tiering,
    /// What it holds, if it has a bound.
    pub size: size::Size,
    /// Its append times.
    pub stamps: Stamps,
    /// Its producers as replicas keep them.
    pub tables: Tables,
    /// Its state as replicas keep it, if it is a coordinators' log.
    pub states: LogStates,
    /// Its members as replicas keep them.
    pub members: Members,
    /// Where it was said to start, at least.
    pub log_start: Offset,
}

/// The checkers of one run.
#[derive(Debug, Default)]
pub struct Checkers {
    /// By log; those of deleted topics stay.
    pub logs: BTreeMap<LogId, LogChecks>,
    /// What nodes have of the catalogue, and what its commands' makers were told.
    pub catalogues: Catalogues,
    /// Who led when.
    pub leaders: Leaders,
    /// What nodes told each other that they had written.
    pub promises: Promises,
    /// Committed offsets of consumer groups.
    pub committed_offsets: CommittedOffsets,
    /// The transfers of transactional producers.
    pub transactions: Transactions,
}

impl Checkers {
    /// Those of one log.
    pub fn of(&mut self, log: LogId) -> &mut LogChecks {
        self.logs.entry(log).or_default()
    }
}
