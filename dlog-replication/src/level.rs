//! The level of the catalogue: the commands and fields that every node of the cluster supports.
//!
//! During an upgrade, nodes of two versions apply the same commands, and must get the same
//! catalogue. So commands and fields that only the newer version supports are not used before an
//! operator has finished the upgrade. From then on every node supports them, and nodes of the older
//! version are refused. The catalogue stores the level, which never falls.
//!
//! Versions 0.1 to 0.9 had the levels 2 to 10, and 0.10 has level 11. A node serves no client below
//! [`LEVEL_BEFORE`] ([`crate::migration`]). Lower levels matter only to replay: a node that joins
//! applies every command from the cluster's first, and must get the outcome that it had then.

use crate::command::CommandBody;
use crate::settings::TopicSettings;

/// The level that this version supports. A new kind of command, a new field of a command or a new
/// key of the state store needs the next level. Each release has its own level, which shows whether
/// the upgrade to it was finished.
pub const LEVEL: u32 = 11;
/// The level that the release before supports. Every peer must support it.
pub const LEVEL_BEFORE: u32 = 10;

/// The level from which new queues hold back delayed jobs, and no job runs before its time.
pub const LEVEL_OF_DEFAULT_DELAYS: u32 = 11;
/// The level from which a users' certificate logs in as a user with a role only if it allows that.
pub const LEVEL_OF_CERTIFICATE_USERS: u32 = 11;
/// The level from which every node takes part in a cut, and reads as of one.
pub const LEVEL_OF_CUTS: u32 = 11;
/// The level from which each topic's replicas are spread, and the nodes' bytes. An earlier planner
/// would undo that.
pub const LEVEL_OF_SHARES: u32 = 11;

/// The levels that decide what an old command has done, or what an old directory can hold.
pub mod past {
    /// From here on, names of topics may begin with `__`.
    pub const RESERVED_NAMES: u32 = 3;
    /// From here on, logs are compacted.
    pub const COMPACTION: u32 = 4;
    /// From here on, topics may be tiered.
    pub const TIERING: u32 = 4;
    /// From here on, the catalogue remembers which deleted topics were tiered.
    pub const DELETED_TOPICS: u32 = 5;
    /// From here on, a log may have gaps between its frames, which a forced recovery needs.
    pub const COPIES: u32 = 5;
    /// From here on, names of users may have `.` and `@`.
    pub const MAIL_NAMES: u32 = 5;
    /// From here on, the name of a user may be nearly any text.
    pub const FREE_NAMES: u32 = 6;
    /// From here on, a cluster's producer ids differ from those of other clusters.
    pub const RANDOM_PRODUCERS: u32 = 6;
    /// From here on, the cluster keeps notes on copied topics.
    pub const COPY_NOTES: u32 = 6;
    /// From here on, `compression.type` and a `max.batch.bytes` above 8 MiB take effect when set.
    pub const BATCH_SETTINGS: u32 = 7;
    /// From here on, the catalogue has the gaps of forced recoveries.
    pub const RECOVERY_GAPS: u32 = 8;
    /// From here on, topics remember the defaults that they have inherited.
    pub const INHERITANCE: u32 = 8;
    /// From here on, a topic that is restored from the cluster's own backup has a note too.
    pub const RESTORE_NOTES: u32 = 9;
    /// From here on, new topics get the best spread over racks.
    pub const RACKS: u32 = 9;
}

impl CommandBody {
    /// The level that the catalogue must have before such a command may be proposed.
    pub fn level(&self) -> u32 {
        match self {
            CommandBody::ChangeAccess(change) if change.names_certificate_users() => {
                LEVEL_OF_CERTIFICATE_USERS
            }
            // A topic may be altered before the migration, when a member may run version 0.2.
            CommandBody::AlterTopic(alter)
                if alter.settings.as_ref().is_some_and(TopicSettings::has_texts)
                    || alter.defaults.len() + alter.inherited.len() > 0 =>
            {
                LEVEL_BEFORE
            }
            _ => 0,
        }
    }
}
