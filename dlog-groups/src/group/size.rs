//! The limits on a group's size. A group is stored as one value, which must fit into one entry of
//! the log. An entry that is refused would fail the requests of all groups of the coordinator, so
//! a request is checked before it changes anything.

use super::Group;
use crate::error::GroupError;
use crate::request::Join;
use bytes::Bytes;
use dlog_core::limits::{COMMAND_BYTES_MAX, KIB, MIB};
use std::collections::BTreeMap;

/// The most bytes of a group's members without their assignments.
const MEMBERS_BYTES_MAX: usize = MIB;
/// The most bytes of an id or a name: what all versions of Kafka's protocol can carry.
const TEXT_BYTES_MAX: usize = i16::MAX as usize;
/// The most bytes of the members with their assignments. The rest of the entry is for the group's
/// name, its protocol type, and the names of its protocol and its leader.
const GROUP_BYTES_MAX: usize = COMMAND_BYTES_MAX - 128 * KIB;
/// What a protocol counts beyond its name and metadata. It also covers the encoding of a member,
/// which has at least one protocol.
const PROTOCOL_BYTES: usize = 200;

/// The bytes of a member without its assignment.
fn member_bytes(texts: [&str; 4], protocols: &[(String, Bytes)]) -> usize {
    let protocols = protocols.iter().map(|(name, metadata)| name.len() + metadata.len() + PROTOCOL_BYTES);
    texts.map(str::len).into_iter().chain(protocols).sum()
}

impl<C> Group<C> {
    /// The bytes of the members without their assignments, except those that `join` replaces.
    fn members_bytes(&self, join: Option<&Join>) -> usize {
        let staying = self.members.iter().filter(|(id, member)| {
            join.is_none_or(|join| **id != join.member && (join.instance.is_none() || member.instance != join.instance))
        });
        let bytes = staying.map(|(id, member)| {
            let instance = member.instance.as_deref().unwrap_or_default();
            member_bytes([id, instance, &member.client, &member.host], &member.protocols)
        });
        bytes.sum()
    }

    /// Checks that the group can take this member.
    pub(super) fn check_size_with(&self, join: &Join) -> Result<(), GroupError> {
        let id = if join.member.is_empty() { &join.fresh_id } else { &join.member };
        let texts = [id, join.instance.as_deref().unwrap_or_default(), &join.client, &join.host];
        let names = join.protocols.iter().map(|(name, _)| name).chain([&join.kind]).map(String::as_str);
        let members = self.members_bytes(Some(join)) + member_bytes(texts, &join.protocols);
        let assignments: usize = self.members.values().map(|member| member.assignment.len()).sum();
        let fits = names.chain(texts).all(|text| text.len() <= TEXT_BYTES_MAX)
            && members <= MEMBERS_BYTES_MAX
            && members + assignments <= GROUP_BYTES_MAX;
        if fits { Ok(()) } else { Err(GroupError::Full) }
    }

    /// Checks that the group can store these assignments, which are by member id.
    pub(super) fn check_assignments(&self, given: &BTreeMap<String, Bytes>) -> Result<(), GroupError> {
        let assignments: usize = self.members.keys().filter_map(|id| given.get(id)).map(Bytes::len).sum();
        if self.members_bytes(None) + assignments <= GROUP_BYTES_MAX { Ok(()) } else { Err(GroupError::Full) }
    }
}
