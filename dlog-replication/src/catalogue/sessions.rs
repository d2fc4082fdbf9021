//! The session timeouts of single consumer groups. As in Kafka, one can be set before its group
//! exists, and outlives it. So they are kept here, and not by the groups' coordinators.

use super::Catalogue;
use super::state::Key;
use crate::changes::Changes;
use crate::command::SetGroupSession;
use crate::outcome::{CommandOutcome, Rejection, RejectionCode};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The most groups with a timeout of their own. Every node keeps all of them in memory.
const SESSIONS_MAX: usize = 10_000;

/// Milliseconds by the group's name. Shared, because a node copies the catalogue for each batch of
/// commands.
pub(super) type Sessions = Arc<BTreeMap<String, u32>>;

impl Catalogue {
    /// The session timeout that was set for this group.
    pub fn group_session(&self, group: &str) -> Option<Duration> {
        self.sessions.get(group).map(|millis| Duration::from_millis((*millis).into()))
    }

    pub(super) fn set_group_session(
        &mut self,
        set: &SetGroupSession,
        changes: &mut Changes,
    ) -> Result<CommandOutcome, Rejection> {
        let key = Key::Session(set.group.clone());
        if set.session_ms == 0 {
            if Arc::make_mut(&mut self.sessions).remove(&set.group).is_some() {
                changes.delete(key);
            }
        } else if self.sessions.len() < SESSIONS_MAX || self.sessions.contains_key(&set.group) {
            Arc::make_mut(&mut self.sessions).insert(set.group.clone(), set.session_ms);
            changes.put(key, &set.session_ms);
        } else {
            let message = format!(
                "{SESSIONS_MAX} groups have a session timeout of their own; delete one first"
            );
            return Err(Rejection::new(RejectionCode::LimitReached, message));
        }
        Ok(CommandOutcome::GroupSessionSet)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::CommandBody;
    use crate::support_tests::{apply, cluster};

    #[test]
    fn a_timeout_is_stored_until_it_is_deleted() {
        let mut catalogue = cluster(&[""]);
        for (session_ms, wanted) in [(90_000, Some(Duration::from_secs(90))), (0, None)] {
            apply(
                &mut catalogue,
                CommandBody::SetGroupSession(SetGroupSession { group: "a/b".into(), session_ms }),
            );
            let loaded =
                Catalogue::load(catalogue.applied(), catalogue.entries()).expect("its own entries");
            assert_eq!((loaded.group_session("a/b"), loaded.group_session("a")), (wanted, None));
        }
    }
}
