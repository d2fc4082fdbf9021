//! What every part of a node needs: settings, clocks, errors, files and names for the log.

pub mod certificates;
pub mod clock;
pub mod concurrent;
pub mod config;
pub mod errors;
pub mod fatal;
pub mod grouped_log;
pub mod handles;
pub mod journal_dir;
pub mod limits;
pub mod listen_on;
pub mod names;
pub mod oidc;
pub mod permissions;
pub mod polling;
pub mod random;
pub(crate) mod timers;
pub mod trash;
pub mod user_rules;
pub mod version;
