//! When a cluster below [`LEVEL_BEFORE`] may raise itself to that level. Until it has, the nodes of
//! this version serve no client.
//!
//! No file is rewritten. But a member that doesn't support the level would get another catalogue,
//! so every member has to say that it does.

use crate::catalogue::Catalogue;
use crate::level::{LEVEL_BEFORE, past};
use dlog_core::{NodeId, text};
use std::collections::BTreeMap;

/// The feature level that each node supports; `None` if it didn't answer.
pub type Levels = BTreeMap<NodeId, Option<u32>>;

/// What keeps a cluster from a level, and what an operator can do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{detail}: {next}")]
pub struct Obstacle {
    pub detail: String,
    pub next: String,
}

impl Catalogue {
    /// Whether it is of a cluster below [`LEVEL_BEFORE`]. That may also mean that it is behind.
    pub fn needs_migration(&self) -> bool {
        self.cluster().is_some() && self.level() < LEVEL_BEFORE
    }

    /// The names of the topics that lose records once the level is raised, in order. Version 0.2
    /// took `cleanup.policy=compact`, and kept every record.
    pub fn topics_awaiting_compaction(&self) -> Vec<String> {
        if self.level() >= past::COMPACTION {
            return Vec::new();
        }
        let compacted = self.topics().filter(|info| info.settings.cleanup_policy().compacts());
        let mut names = Vec::from_iter(compacted.map(|info| info.name.to_string()));
        names.sort_unstable();
        names
    }
}

/// Checks that every member supports `level`.
///
/// # Errors
/// Names the first that doesn't, or doesn't answer.
pub fn check_members(catalogue: &Catalogue, levels: &Levels, level: u32) -> Result<(), Obstacle> {
    for info in catalogue.nodes() {
        let name = &info.name;
        match levels.get(&info.node).copied().flatten() {
            Some(supported) if supported >= level => {}
            Some(_) => {
                return Err(Obstacle {
                    detail: format!(
                        "node {name} runs dlog {}, which is older than what others run, and would \
                         be refused",
                        info.version
                    ),
                    next: "restart it with their version first".to_owned(),
                });
            }
            None => {
                return Err(Obstacle {
                    detail: format!("node {name} doesn't answer, and may run the older version"),
                    next: format!(
                        "start it with the new one first; if it is lost permanently, run `{}`",
                        text::command("dlog node remove", &[name], "--force")
                    ),
                });
            }
        }
    }
    Ok(())
}

/// Checks that a cluster may go to [`LEVEL_BEFORE`] without being told to.
///
/// # Errors
/// A member that may not support it, or a topic that would lose records.
pub fn check(catalogue: &Catalogue, levels: &Levels) -> Result<(), Obstacle> {
    check_members(catalogue, levels, LEVEL_BEFORE)?;
    let Some(first) = catalogue.topics_awaiting_compaction().into_iter().next() else {
        return Ok(());
    };
    Err(Obstacle {
        detail: format!("compaction would begin to delete records, as of topic {first}"),
        next: "`dlog cluster finish-upgrade --dry-run` lists such topics; give them \
               cleanup.policy=delete, or accept that with `dlog cluster finish-upgrade`"
            .to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::TopicSettings;
    use crate::command::{CommandBody, CreateTopic};
    use crate::planner::tests::founded_at;
    use crate::support_tests::apply;

    fn verdict(catalogue: &Catalogue, levels: [Option<u32>; 3]) -> Result<(), String> {
        check(catalogue, &(1..).map(NodeId).zip(levels).collect()).map_err(|it| it.detail)
    }

    #[test]
    fn it_waits_for_a_member_that_is_old_or_silent() {
        let catalogue = founded_at(9, &["", "", ""]);
        assert!(catalogue.needs_migration() && !Catalogue::new().needs_migration());
        assert_eq!(verdict(&catalogue, [Some(11), Some(10), Some(10)]), Ok(()));
        let old = verdict(&catalogue, [Some(11), Some(9), Some(10)]);
        assert!(old.expect_err("one is old").starts_with("node n2 runs dlog"));
        let silent = verdict(&catalogue, [Some(11), Some(11), None]);
        assert!(silent.expect_err("one is silent").starts_with("node n3 doesn't answer"));
    }

    #[test]
    fn it_begins_no_compaction() {
        for (level, may_begin) in [(3, false), (4, true)] {
            let mut catalogue = founded_at(level, &["", "", ""]);
            let settings = TopicSettings::parse(["cleanup.policy=compact"]).ok();
            let create =
                CreateTopic { name: "t".into(), partitions: 1, settings, ..Default::default() };
            apply(&mut catalogue, CommandBody::CreateTopic(create));
            assert_eq!(verdict(&catalogue, [Some(11); 3]).is_ok(), may_begin, "{level}");
        }
    }
}
