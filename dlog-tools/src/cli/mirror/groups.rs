//! Copies committed offsets. They need no translation, but must not pass the copy's end, nor undo the
//! progress of a consumer that has moved already.

use super::survey::Survey;
use super::{Mirror, together};
use crate::kafka;
use anyhow::Context;
use dlog_client::ErrorCode;
use dlog_client::v1::GroupPosition;
use std::cell::RefCell;
use std::collections::BTreeMap;

/// A group has the last of these that one of its partitions has.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum GroupState {
    Equal,
    Behind,
    Ahead,
    InUse,
}

impl GroupState {
    pub fn name(self) -> &'static str {
        ["equal", "behind", "ahead", "in_use"][self as usize]
    }
}

pub struct Group {
    pub name: String,
    pub state: GroupState,
    pub has_members_at_source: bool,
}

pub struct Groups {
    dry_run: bool,
    /// The offset that this process has committed last, by group, topic and partition.
    written: RefCell<BTreeMap<(String, String, u32), u64>>,
}

impl Groups {
    pub fn new(dry_run: bool) -> Groups {
        Groups { dry_run, written: RefCell::default() }
    }

    /// Copies the offsets in the wanted topics, and returns the groups that have some.
    ///
    /// # Errors
    /// That of one group or broker, after all others were copied.
    pub async fn copy(&self, mirror: &Mirror, survey: &Survey) -> anyhow::Result<Vec<Group>> {
        let (mut found, mut failure) = (BTreeMap::new(), Ok(()));
        if mirror.args.no_groups {
            return Ok(Vec::new());
        }
        for group in mirror.source.groups(&survey.metadata, |name| mirror.args.has_group(name)).await {
            match group {
                Ok(mut group) => {
                    group.positions.retain(|at| survey.topic(&at.topic).is_some_and(|topic| !topic.state.is_stopped()));
                    found.extend((!group.positions.is_empty()).then(|| (group.name.clone(), group)));
                }
                Err(error) => failure = Err(error),
            }
        }
        let copy = async |(name, group): (String, kafka::Group)| {
            let state = self.copy_one(mirror, survey, &group).await;
            let state =
                state.with_context(|| format!("can't copy group {name}, which --group or --no-groups leave out"))?;
            anyhow::Ok(Group { name, state, has_members_at_source: group.has_members })
        };
        let mut groups: Vec<Group> = Result::from_iter(together(found.into_iter().map(copy)).await)?;
        groups.sort_by(|one, other| one.name.cmp(&other.name));
        failure.map(|()| groups).context("can't read all groups")
    }

    async fn copy_one(&self, mirror: &Mirror, survey: &Survey, group: &kafka::Group) -> anyhow::Result<GroupState> {
        let admin = mirror.client.admin();
        let described = match admin.describe_group(&group.name).await {
            Err(error) if error.code() == ErrorCode::UnknownGroup => Default::default(),
            described => described?,
        };
        if !described.members.is_empty() {
            return Ok(GroupState::InUse);
        }
        let key = |at: &GroupPosition| (group.name.clone(), at.topic.clone(), at.partition);
        let known =
            BTreeMap::from_iter(described.positions.iter().flat_map(|lag| &lag.position).map(|at| (key(at), at)));
        let (mut commits, mut state) = (Vec::new(), GroupState::Equal);
        for at in &group.positions {
            let topic = survey.topic(&at.topic).filter(|topic| topic.is_wanted() && !self.dry_run);
            let end = topic.and_then(|topic| Some(topic.partitions.get(at.partition as usize)?.copy.as_ref()?.end));
            let (known, written) = (known.get(&key(at)).copied(), self.written.borrow().get(&key(at)).copied());
            let commit = end.and_then(|end| to_commit(at, end, known, written));
            state = state.max(match commit.as_ref().or(known).map(|now| now.offset).cmp(&Some(at.offset)) {
                std::cmp::Ordering::Less => GroupState::Behind,
                std::cmp::Ordering::Equal => GroupState::Equal,
                std::cmp::Ordering::Greater => GroupState::Ahead,
            });
            commits.extend(commit);
        }
        if !commits.is_empty() {
            match admin.set_positions(&group.name, commits.clone()).await {
                Err(error) if error.code() == ErrorCode::GroupInUse => return Ok(GroupState::InUse),
                set => set?,
            }
            self.written.borrow_mut().extend(commits.iter().map(|at| (key(at), at.offset)));
        }
        Ok(state)
    }
}

/// What to commit, given the source's offset, the copy's end, and dlog's offset.
fn to_commit(
    source: &GroupPosition,
    end: u64,
    known: Option<&GroupPosition>,
    written: Option<u64>,
) -> Option<GroupPosition> {
    let wanted = GroupPosition { offset: source.offset.min(end), ..source.clone() };
    let is_due = |known: &GroupPosition| match source.offset < known.offset {
        true => written == Some(known.offset),
        false => wanted.offset >= known.offset && wanted != *known,
    };
    known.is_none_or(is_due).then_some(wanted)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_offset_stops_at_the_end_and_moves_back_only_from_the_mirrors_own() {
        let at = |offset| GroupPosition { offset, ..GroupPosition::default() };
        let commit = |source, end, known: Option<u64>, written| {
            to_commit(&at(source), end, known.map(at).as_ref(), written).map(|at| at.offset)
        };
        assert_eq!([commit(9, 5, None, None), commit(9, 20, Some(5), None)], [Some(5), Some(9)]);
        assert_eq!([commit(9, 20, Some(9), Some(9)), commit(9, 5, Some(7), Some(7))], [None, None]);
        assert_eq!([commit(2, 20, Some(9), Some(9)), commit(2, 20, Some(12), Some(9))], [Some(2), None]);
    }
}
