//! Handles damaged segments in the replicator. A reader reports the damage, the read thread
//! examines the segment, the replica gets the frames from its peers, and the committer writes them.
//! Then a replica that had to wait for the repair can start.

use super::ReplicatorShell;
use crate::shard::read_thread::ReadRequest;
use crate::shard::repair::RepairMessage;
use dlog_consensus::Input;
use dlog_core::ReplicaId;
use dlog_shard::Loaded;
use dlog_storage::SegmentName;
use std::collections::BTreeSet;

/// The running repairs.
#[derive(Default)]
pub(super) struct Repairs {
    /// Segments that are being examined.
    examined: BTreeSet<(ReplicaId, SegmentName)>,
    /// Segments whose damage the replica knows already. Another report about them is ignored.
    known: BTreeSet<(ReplicaId, SegmentName)>,
}

impl ReplicatorShell {
    pub(super) fn take_repair(&mut self, message: RepairMessage) {
        match message {
            RepairMessage::Met { replica, segment } => self.examine(replica, segment),
            RepairMessage::Found { replica, segment, faults } => {
                self.repairs.examined.remove(&(replica, segment));
                if !faults.is_empty() {
                    if self.repairs.known.insert((replica, segment)) {
                        let partition = self.port.name(replica);
                        let segment = segment.file();
                        let faults = faults.len();
                        tracing::error!(
                            partition,
                            segment,
                            faults,
                            "found damaged frames; fetching them from other replicas"
                        );
                    }
                    let known = self.replicator.host().faults(replica).len();
                    self.step(replica, Input::Faulty { faults });
                    // Several readers may have reported the same damage.
                    let new = self.replicator.host().faults(replica).len().saturating_sub(known);
                    self.port.channels.metrics.faults_found.add(new as u64);
                }
            }
            RepairMessage::Repaired { replica, fault, result } => {
                let first = fault.first();
                if matches!(result, Ok(dlog_core::Repaired::Intact | dlog_core::Repaired::Gone)) {
                    self.repairs.known.remove(&(replica, SegmentName::from(&fault)));
                }
                if result == Ok(dlog_core::Repaired::Intact) {
                    tracing::info!(
                        partition = self.port.name(replica),
                        %first,
                        last = %fault.last,
                        "repaired damaged frames"
                    );
                    self.port.channels.metrics.faults_repaired.add(1);
                }
                self.step(replica, Input::Repaired { fault: Box::new(fault), result });
            }
            RepairMessage::Loaded { replica, loaded } => self.adopt_loaded(replica, loaded),
        }
    }

    fn examine(&mut self, replica: ReplicaId, segment: SegmentName) {
        let Some(&log) = self.port.logs.get(&replica) else { return };
        let is_known = self.repairs.known.contains(&(replica, segment));
        if !is_known && self.repairs.examined.insert((replica, segment)) {
            let _ = self.port.channels.reads.send(ReadRequest::Examine { replica, log, segment });
        }
    }

    fn adopt_loaded(&mut self, replica: ReplicaId, loaded: Loaded) {
        match &loaded {
            Loaded::Running(machine) => {
                self.port.publish_aborts(replica, machine.aborts());
                self.port.publish(replica, machine.progress());
                tracing::info!(partition = self.port.name(replica), "starting a repaired replica");
            }
            Loaded::Waits(damaged) => {
                self.port.channels.metrics.faults_found.add(damaged.faults().len() as u64)
            }
        }
        if let Some(ended) = self.replicator.loaded(self.clock.now(), replica, loaded) {
            self.delete(replica, ended);
        }
    }
}
