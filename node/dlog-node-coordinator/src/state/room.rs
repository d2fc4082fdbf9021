//! [`Room`]: the memory that the groups of this node's coordinators take. Beyond their share of the
//! budget, new groups are refused. Nothing is evicted, since that would cost a reader its place.

use crate::state::context::CoordinatorContext;
use dlog_core::LogId;
use dlog_core::error::ErrorDetail;
use dlog_core::limits::{COORDINATORS, KIB};
use dlog_core::units::show_bytes;
use dlog_groups::{GroupError, Request, coordinator_of};
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

pub(crate) const REMEDY: &str =
    "delete abandoned groups with `dlog group delete --idle-for 30d`, or give the node more memory";

/// What a group takes in its coordinator, in lists, and while its lag is measured.
const GROUP_BYTES: u64 = 2 * KIB as u64;
/// The same for a committed offset.
const OFFSET_BYTES: u64 = 64;
/// The offsets that a group counts with until it is measured.
const OFFSETS_ASSUMED: u64 = 50;

#[derive(Default)]
pub struct Room {
    /// By coordinator.
    groups: [AtomicU64; COORDINATORS as usize],
    /// The numbers of groups and of their offsets, when those were last counted.
    counted: Mutex<(u64, u64)>,
}

impl Room {
    /// A coordinator that this node doesn't lead has none.
    pub(super) fn note_groups(&self, log: LogId, count: usize) {
        let number = (log.0 - LogId::FIRST_STATE.0) as usize;
        self.groups[number].store(count as u64, Ordering::Relaxed);
    }

    pub(crate) fn note_offsets(&self, count: u64) {
        *self.counted.lock().expect("no holder panics") = (self.groups(), count);
    }

    pub(crate) fn groups(&self) -> u64 {
        self.groups.iter().map(|count| count.load(Ordering::Relaxed)).sum()
    }

    pub(crate) fn used_bytes(&self) -> u64 {
        let groups = self.groups();
        let (groups_then, offsets_then) = *self.counted.lock().expect("no holder panics");
        let offsets = match groups.checked_sub(groups_then) {
            Some(new) => offsets_then + new * OFFSETS_ASSUMED,
            None => offsets_then * groups / groups_then,
        };
        groups * GROUP_BYTES + offsets * OFFSET_BYTES
    }
}

/// The refusal of a request that would make a group for which there is no room.
///
/// # Errors
/// As [`CoordinatorContext::ask_group`].
pub(super) async fn refusal(
    context: &CoordinatorContext,
    group: &str,
    request: &Request,
) -> Result<Option<GroupError>, ErrorDetail> {
    let groups = &context.groups;
    let budget = context.node.config().memory;
    if !request.may_make_group() || groups.room.used_bytes() < budget.of_groups() {
        return Ok(None);
    }
    let describe = Request::Describe { group: group.to_owned() };
    let described = groups.ask_number(&context.node, coordinator_of(group), describe).await?;
    Ok((described == Err(GroupError::UnknownGroup)).then(|| {
        GroupError::NoRoom(format!(
            "{} coordinates {} groups, and its {} of memory have no room for another; {REMEDY}",
            context.node.config().name,
            groups.room.groups(),
            show_bytes(budget.bytes())
        ))
    }))
}
