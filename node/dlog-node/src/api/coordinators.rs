//! What the coordinators of groups, queues and transactions use of a node, beyond the calls that
//! protocols use too.

pub use crate::cluster::health_issues::fullness::nearly_full_here;
pub use crate::cluster::health_issues::memory::is_near_limit;
pub use crate::cluster::report::REPORT_TIMEOUT;
pub use crate::cluster::{audit, snapshots, unread};
pub use crate::state::coordinator_states::{LogState, States, log_of};
pub use crate::state::coordinators::Coordinators;
