//! Ends every transaction that is open somewhere. One that its coordinator has forgotten would stop
//! committed readers for ever.

use super::{Change, LogPlan};
use crate::report::ReplicaReport;
use dlog_core::mutants::{self, Mutant};
use dlog_core::transaction::{Marker, ProducerEpoch};
use dlog_core::{LogId, ProducerId};
use dlog_groups::transactions::Target;
use dlog_groups::transactions::recovery::{self, Numbered};
use dlog_replication::Catalogue;
use std::collections::{BTreeMap, BTreeSet};

/// Adds the markers to the forced logs. For kept ones and for groups, coordinators deliver them.
pub(super) fn end_all(
    catalogue: &Catalogue,
    all: &[&ReplicaReport],
    logs: &mut BTreeMap<LogId, LogPlan>,
    at_ms: i64,
) -> Vec<Marker> {
    let outcomes = outcomes(all, logs);
    let marker = |(id, number): Numbered, epoch| Marker {
        producer: ProducerEpoch { id, epoch },
        number,
        commits: outcomes.get(&(id, number)) == Some(&true),
    };
    let mut open = BTreeMap::<Numbered, (Marker, BTreeSet<Target>)>::new();
    if !mutants::is(Mutant::RecoveryWithoutMarkers) {
        for replica in all.iter() {
            let Some(partition) =
                replica.log.and_then(|log| catalogue.partition_of_log(LogId(log)))
            else {
                continue;
            };
            let Some(plan) = logs
                .get_mut(&partition.log)
                .filter(|it| it.remaining.replicas().contains(&replica.id()))
            else {
                continue;
            };
            // The replicas of a forced log are equal, and all get the same markers.
            if matches!(plan.change, Change::Append { .. })
                && plan.remaining.replicas()[0] != replica.id()
            {
                continue;
            }
            // The next leader of a kept log may lack any marker that isn't committed.
            let stays =
                if matches!(plan.change, Change::None) { replica.commit } else { replica.last };
            let unmarked = replica
                .transactions
                .iter()
                .filter(|(_, it)| it.marker.is_none_or(|(index, _)| index > stays));
            for (&(producer, number), transaction) in unmarked {
                let numbered = (ProducerId(producer), number);
                let (marker, targets) = open
                    .entry(numbered)
                    .or_insert((marker(numbered, transaction.epoch), BTreeSet::new()));
                match &mut plan.change {
                    Change::Append { markers, .. } => markers.push(*marker),
                    _ => _ = targets.insert(Target::Partition((partition.topic, partition.index))),
                }
            }
        }
    }
    for plan in logs.values_mut() {
        let Change::Restart { state, .. } = &mut plan.change else { continue };
        for (numbered, group) in recovery::staged(state) {
            open.entry(numbered)
                .or_insert((marker(numbered, 0), BTreeSet::new()))
                .1
                .insert(Target::Group(group));
        }
        state.change(recovery::fence_all(state));
    }
    for (marker, targets) in open.values().filter(|(_, targets)| !targets.is_empty()) {
        let (coordinator, changes) = recovery::ending(*marker, targets.clone(), at_ms);
        let log = LogId(LogId::FIRST_STATE.0 + u64::from(coordinator));
        if let Some(LogPlan { change: Change::Restart { state, .. }, .. }) = logs.get_mut(&log) {
            state.change(changes);
        }
    }
    open.into_values().map(|(marker, _)| marker).collect()
}

/// Whether each transaction of which something is known has committed. A marker proves it, while a
/// coordinator's last entries may never have been committed.
fn outcomes(all: &[&ReplicaReport], logs: &BTreeMap<LogId, LogPlan>) -> BTreeMap<Numbered, bool> {
    let mut outcomes = BTreeMap::new();
    for plan in logs.values() {
        if let Change::Restart { state, .. } = &plan.change {
            outcomes
                .extend(recovery::committed(state).into_iter().map(|numbered| (numbered, true)));
        }
    }
    for (&(producer, number), transaction) in all.iter().flat_map(|replica| &replica.transactions) {
        outcomes.extend(
            transaction.marker.map(|(_, commits)| ((ProducerId(producer), number), commits)),
        );
    }
    outcomes
}
