//! Lists, retries and discards the jobs of a queue, for its commands and for HTTP.
//!
//! A dead job is one of three kinds. The queue keeps it without a letter, or remembers it with its
//! letter, or knows only the offsets of a dead-letter topic at which such letters are or may be.
//! [`redrive`] decides how letters go back to their topics. It is pure, and the simulator runs it.

mod bookkeeping;
mod changing;
mod choosing;
mod known;
mod listing;
mod partitions;
mod pass;
mod plan;
mod ranges;
mod reasons;
mod records;
pub mod redrive;
mod sender;
mod waiting;

pub use bookkeeping::{delete_group, without_bookkeeping};
pub use changing::{Change, Goal, Report};
pub use choosing::place;
pub use known::Known;
pub use listing::{Job, Jobs};
pub use plan::Plan;
pub use ranges::{follows, pair};
pub use reasons::Reasons;
pub use sender::compacts;
pub use waiting::{Delayed, SOONEST_MAX};
