//! The limits on a group's size. A group is stored as one value, which must fit into one entry of
//! the log. An entry that is refused would fail the requests of all groups of the coordinator, so
//! a request is checked before it changes anything.
//!
//! A large group stores only one protocol of each member, as Kafka does. The others come back when
//! the members next join.

use super::Group;
use crate::error::GroupError;
use crate::request::Join;
use bytes::Bytes;
use dlog_core::limits::{COMMAND_BYTES_MAX, KIB, MIB};
use std::collections::BTreeMap;

/// The most bytes of a group's members, each with its largest protocol and without its assignment.
const MEMBERS_BYTES_MAX: usize = 3 * MIB / 2;
/// The same with all their protocols, which the coordinator keeps in memory.
const OFFERED_BYTES_MAX: usize = 8 * MIB;
/// Up to this many bytes, assignments included, all protocols are stored.
const STORED_WHOLE_BYTES_MAX: usize = MIB;
/// The most bytes of an id or a name: what all versions of Kafka's protocol can carry.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;
/// The most bytes of the members with their assignments. The rest of the entry is for the group's
/// name, its protocol type, and the names of its protocol and its leader.
const GROUP_BYTES_MAX: usize = COMMAND_BYTES_MAX - 128 * KIB;
/// What a protocol counts beyond its name and metadata. It also covers the encoding of a member,
/// which has at least one protocol.
const PROTOCOL_BYTES: usize = 64;

/// The bytes of members without their assignments.
#[derive(Clone, Copy, Default)]
struct Size {
    /// With the largest protocol of each.
    stored: usize,
    /// With all protocols.
    offered: usize,
}

impl Size {
    fn with_member(self, texts: [&str; 4], protocols: &[(String, Bytes)]) -> Size {
        let texts: usize = texts.map(str::len).into_iter().sum();
        let protocols =
            protocols.iter().map(|(name, metadata)| name.len() + metadata.len() + PROTOCOL_BYTES);
        Size {
            stored: self.stored + texts + protocols.clone().max().unwrap_or_default(),
            offered: self.offered + texts + protocols.sum::<usize>(),
        }
    }
}

impl<C> Group<C> {
    /// The size of the members, except those that `join` replaces.
    fn size(&self, join: Option<&Join>) -> Size {
        let staying = self.members.iter().filter(|(id, member)| {
            join.is_none_or(|join| {
                **id != join.member && (join.instance.is_none() || member.instance != join.instance)
            })
        });
        staying.fold(Size::default(), |size, (id, member)| {
            let instance = member.instance.as_deref().unwrap_or_default();
            size.with_member([id, instance, &member.client, &member.host], &member.protocols)
        })
    }

    fn assignments_bytes(&self) -> usize {
        self.members.values().map(|member| member.assignment.len()).sum()
    }

    /// The one protocol that is stored, if the group is too large to store all. During a rebalance
    /// a member may lack the chosen one, but there is always one that all have.
    pub(super) fn sole_stored_protocol(&self) -> Option<&str> {
        if self.size(None).offered + self.assignments_bytes() <= STORED_WHOLE_BYTES_MAX {
            return None;
        }
        let offered = self.members.values().next()?.protocols.iter().map(|(name, _)| name);
        let all_have =
            |name: &&String| self.members.values().all(|member| member.metadata(name).is_some());
        [&self.protocol].into_iter().chain(offered).find(all_have).map(String::as_str)
    }

    /// Checks that the group can take this member.
    pub(super) fn check_size_with(&self, join: &Join) -> Result<(), GroupError> {
        let id = if join.member.is_empty() { &join.fresh_id } else { &join.member };
        let texts = [id, join.instance.as_deref().unwrap_or_default(), &join.client, &join.host];
        let names =
            join.protocols.iter().map(|(name, _)| name).chain([&join.kind]).map(String::as_str);
        let size = self.size(Some(join)).with_member(texts, &join.protocols);
        let fits = names.chain(texts).all(|text| text.len() <= TEXT_BYTES_MAX)
            && size.offered <= OFFERED_BYTES_MAX
            && size.stored <= MEMBERS_BYTES_MAX
            && size.stored + self.assignments_bytes() <= GROUP_BYTES_MAX;
        if fits { Ok(()) } else { Err(GroupError::Full) }
    }

    /// Checks that the group can store these assignments, which are by member id.
    pub(super) fn check_assignments(
        &self,
        given: &BTreeMap<String, Bytes>,
    ) -> Result<(), GroupError> {
        let assignments: usize =
            self.members.keys().filter_map(|id| given.get(id)).map(Bytes::len).sum();
        if self.size(None).stored + assignments <= GROUP_BYTES_MAX {
            Ok(())
        } else {
            Err(GroupError::Full)
        }
    }
}
