//! What a forced recovery reads and changes in a coordinator's state. That state may be old, so the
//! recovery decides all open transactions itself, and no producer goes on with its epoch.

use super::id::{Ending, Id, Last, Transaction};
use super::{EPOCH_MAX, Target, stored};
use crate::state::{STAGED, decode_staged};
use crate::{Change, StateView, coordinator_of};
use dlog_core::ProducerId;
use dlog_core::transaction::{Marker, ProducerEpoch};
use std::collections::{BTreeMap, BTreeSet};

/// A transaction, by its producer and its number.
pub type Numbered = (ProducerId, u64);

fn all(state: &impl StateView) -> BTreeMap<String, Id> {
    stored::all_idle(state)
        .map(|(name, id, _)| (name, id))
        .chain(stored::load_busy(state).unwrap_or_default())
        .collect()
}

/// The transactions that the state shows as committed: at most the last one of each id.
pub fn committed(state: &impl StateView) -> Vec<Numbered> {
    let of_id = |id: Id| match id.ending {
        Some(Ending { marker, .. }) => {
            marker.commits.then_some((marker.producer.id, marker.number))
        }
        None => id
            .last
            .filter(|last| last.commits)
            .map(|last| (last.producer.id, id.number - u64::from(id.open.is_some()))),
    };
    all(state).into_values().filter_map(of_id).collect()
}

/// The transactions that have offsets waiting in this state, each with the group.
pub fn staged(state: &impl StateView) -> Vec<(Numbered, String)> {
    let of_entry = |(key, value): (bytes::Bytes, bytes::Bytes)| {
        decode_staged(&key, &value)
            .map(|(group, (_, producer), staged)| ((producer, staged.number), group.to_owned()))
    };
    state.scan(STAGED).into_iter().filter_map(of_entry).collect()
}

/// Makes every id forget its transactions and use up its epochs. So its next init takes a new
/// producer id.
pub fn fence_all(state: &impl StateView) -> Vec<Change> {
    let fence = |(name, id): (String, Id)| {
        stored::changes(
            &name,
            &Id { timeout: id.timeout, number: id.number, ..fenced(id.producer.id, id.used_ms) },
        )
    };
    all(state).into_iter().flat_map(fence).collect()
}

/// An id of its own for one decided transaction, whose coordinator then delivers the marker.
/// Returns the coordinator, and the changes of its state.
pub fn ending(marker: Marker, targets: BTreeSet<Target>, now_ms: i64) -> (u32, Vec<Change>) {
    let Marker { producer, number, commits } = marker;
    let name = format!("recovered-{}-{number}", producer.id.0);
    let ending = Some(Ending {
        transaction: Transaction { deadline_ms: None, began_ms: now_ms, targets },
        marker,
        decided_ms: now_ms,
    });
    let id = Id {
        number,
        ending,
        last: Some(Last { producer, commits, is_forced: true }),
        ..fenced(producer.id, now_ms)
    };
    (coordinator_of(&name), stored::changes(&name, &id))
}

fn fenced(id: ProducerId, used_ms: i64) -> Id {
    Id { producer: ProducerEpoch { id, epoch: EPOCH_MAX + 1 }, used_ms, ..Id::new(id) }
}
