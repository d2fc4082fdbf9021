//! Reads segments for the replicator, which never waits for the disk itself. It reads old frames
//! for lagging followers, measures logs, examines damaged segments, and loads repaired replicas.

use super::disk_health::DiskHealth;
use super::inbox::{Inbox, ShardMessage};
use super::repair::RepairMessage;
use super::restore::restore;
use crate::base::clock::Clock;
use crate::shard::replicas::Replicas;
use dlog_consensus::{DamagedReplica, FetchId, Span};
use dlog_core::write::RestoredReplica;
use dlog_core::{Frame, LogId, LogIndex, ReplicaId};
use dlog_shard::{Loaded, Pacer, StatesFound};
use dlog_storage::SegmentName;
use std::sync::{Arc, mpsc};

/// A request to the read thread.
pub enum ReadRequest {
    /// Frames for a peer.
    Fetch(FetchRequest),
    /// Measure the bytes of a part of a log.
    Measure { replica: ReplicaId, log: LogId, span: Span },
    /// Read all of a segment in which a reader found damage.
    Examine { replica: ReplicaId, log: LogId, segment: SegmentName },
    /// Load a repaired replica, so that it can start.
    Load {
        /// The replica as storage has restored it.
        restored: Box<RestoredReplica>,
        /// The seed of its random generator.
        seed: u64,
    },
}

/// A request to read old frames for a follower.
pub struct FetchRequest {
    /// The replica that requests the frames.
    pub replica: ReplicaId,
    /// The replica that gets them.
    pub peer: ReplicaId,
    pub log: LogId,
    /// Identifies the request. The answer contains it.
    pub fetch: FetchId,
    /// The index of the first frame to read.
    pub from: LogIndex,
    /// The index after the last frame to read.
    pub to: LogIndex,
    /// The most bytes to read, except that at least one frame is read.
    pub max_bytes: usize,
}

/// Serves requests until all senders are dropped. `states` are from the node's start. They are
/// still valid, since a replica that isn't loaded doesn't change its state store.
pub fn run(
    requests: &mpsc::Receiver<ReadRequest>,
    inbox: &Inbox,
    replicas: &Arc<Replicas>,
    states: &StatesFound,
    disk: &DiskHealth,
) {
    let clock = Clock::start();
    let mut pacer = Pacer::new(clock.now());
    while let Ok(request) = requests.recv() {
        match request {
            ReadRequest::Fetch(request) => {
                std::thread::sleep(pacer.pause(clock.now(), disk.load().catch_up_rate()));
                pacer.count(clock.now(), fetch(&request, inbox, replicas) as u64);
            }
            ReadRequest::Measure { replica, log, span } => {
                inbox.send(ShardMessage::Measured {
                    replica,
                    span,
                    result: measure(log, span, replicas),
                });
            }
            ReadRequest::Examine { replica, log, segment } => {
                let found =
                    replicas.reader(log).map(|reader| reader.faults_in(segment, &mut |_| true));
                let faults = found.unwrap_or_else(|| Ok(Vec::new())).unwrap_or_else(|error| {
                    tracing::error!(
                        partition = replicas.names.of_log(log),
                        %error,
                        "can't examine a damaged segment"
                    );
                    Vec::new()
                });
                inbox.send(ShardMessage::Repair(RepairMessage::Found { replica, segment, faults }));
            }
            ReadRequest::Load { restored, seed } => {
                let replica = restored.state.replica;
                if let Some(loaded) = load(*restored, seed, replicas, states) {
                    inbox.send(ShardMessage::Repair(RepairMessage::Loaded { replica, loaded }));
                }
            }
        }
    }
}

/// Reads frames and sends them to the replicator. Returns the number of bytes read.
fn fetch(request: &FetchRequest, inbox: &Inbox, replicas: &Arc<Replicas>) -> usize {
    let log = request.log;
    let replica = request.replica;
    let frames = match replicas.reader(log) {
        Some(reader) => {
            reader.read_frames(request.from, request.to, request.max_bytes).map_err(|error| {
                if let Some(segment) = error.segment() {
                    inbox.send(ShardMessage::Repair(RepairMessage::Met { replica, segment }));
                }
                format!("reading {log} for another replica: {error}")
            })
        }
        None => Err(format!("log {log} has no segments here yet")),
    };
    if let Err(error) = &frames {
        let partition = replicas.names.of_log(log);
        tracing::warn!(
            partition,
            from = %request.from,
            to = %request.to,
            %error,
            "a read for another replica failed"
        );
    }
    let bytes = frames.iter().flatten().map(Frame::encoded_bytes).sum();
    inbox.send(ShardMessage::EntriesRead { replica, fetch: request.fetch, frames });
    bytes
}

fn measure(log: LogId, span: Span, replicas: &Replicas) -> Result<u64, String> {
    let handle = replicas.get(log).ok_or("the replica has left this node")?;
    let reader = handle.reader().ok_or("the log has no segments here yet")?;
    reader.held_bytes(span.from, span.through).map_err(|error| {
        handle.report(&error);
        error.to_string()
    })
}

/// A replica that can't be loaded after its repair stays stopped, and its status says why. The rest
/// of the node continues to work.
fn load(
    restored: RestoredReplica,
    seed: u64,
    replicas: &Arc<Replicas>,
    states: &StatesFound,
) -> Option<Loaded> {
    let log = restored.state.log;
    let reader = replicas.reader(log);
    match restore(reader.as_ref(), restored.clone(), states, seed, &replicas.names) {
        Ok(loaded) => Some(loaded),
        Err(error) => {
            tracing::error!(
                partition = replicas.names.of_log(log),
                %error,
                "a replica can't be loaded after its repair"
            );
            // This can only fail if the membership can't be decoded, and that succeeded before.
            DamagedReplica::stuck(restored, error.to_string())
                .ok()
                .map(|stuck| Loaded::Waits(Box::new(stuck)))
        }
    }
}
