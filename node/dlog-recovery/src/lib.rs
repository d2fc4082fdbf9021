//! The way back when a cluster can't heal by itself. All of it works on the files of stopped nodes.
//!
//! A forced recovery has three steps:
//!
//! 1. [`survey()`] reads one survivor's directory, and makes a [`Report`]. It writes nothing.
//! 2. [`Plan::of`] decides each log's future. It is a pure function of all reports, so survivors
//!    agree without a network, and a recovery that was interrupted comes to the same plan.
//! 3. [`apply()`] writes one survivor's part. It may be repeated after a crash.
//!
//! [`salvage`] reads the records of a replica that doesn't start.
//! `docs/developers/decisions/0049-forced-recovery.md` has the reasons.

mod apply;
mod plan;
mod report;
pub mod salvage;
mod state;
mod survey;

pub use apply::{NewState, apply};
pub use plan::{Action, GAP_DEFAULT, GAP_MAX, LogPlan, Plan, Refusal, recoveries_before};
pub use report::{Choices, ReplicaReport, Report};
pub use state::{Entries, StoredState, StoredStates};
pub use survey::{make_durable, survey};
