//! What a classic group takes from one of the new protocol, and leaves to it.
//! `consumer_group/conversion.rs` has the rules.

use super::{Answers, Caller, Group};
use crate::error::GroupError;
use crate::state::GroupValue;
use dlog_core::MonotonicTime;

impl<C: Caller> Group<C> {
    /// The group that had the new protocol until now, and its value to store.
    pub(crate) fn from_new_protocol(
        value: GroupValue,
        now: MonotonicTime,
    ) -> (Group<C>, GroupValue) {
        let mut group = Group::load(value, now);
        group.protocol = group.choose_protocol();
        let value = group.save();
        (group, value)
    }

    /// Its state with all protocols of its members.
    pub(crate) fn whole_value(&self) -> GroupValue {
        let members = self.members.iter().map(|(id, member)| member.save(id, None)).collect();
        GroupValue { members, ..self.save() }
    }

    /// The group has changed to the new protocol, so those who wait for it have to join again.
    pub(crate) fn end(self, out: &mut Answers<C>) {
        out.extend(self.into_callers().map(|caller| (caller, Err(GroupError::Rebalancing))));
    }
}
