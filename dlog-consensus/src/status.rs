//! A replica's status, for `describe`, health and metrics.

use crate::membership::{Membership, Standing};
use crate::output::{ReplicaProgress, Role};
use crate::repair::FaultStatus;
use dlog_core::transaction::ProducerEpoch;
use dlog_core::{LogId, LogIndex, MonotonicTime, Offset, ReplicaId, Term};
use dlog_replication::leadership::{Follower, Leadership};

/// The status of one replica.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Status {
    pub log: LogId,
    pub replica: ReplicaId,
    pub term: Term,
    /// The replica's progress, with its role and the known leader.
    pub progress: ReplicaProgress,
    /// The index before its first frame.
    pub local_start: LogIndex,
    /// The base offset of its first frame; above the log start only in a compacted log.
    pub local_start_offset: Offset,
    /// Its last frame.
    pub last: LogIndex,
    /// Its last durable frame.
    pub persisted: LogIndex,
    /// Its last frame in a segment.
    pub written: LogIndex,
    /// The last entry that is applied to the producer table and the membership. Group 0's state
    /// machine has its own index, `state_applied`.
    pub applied: LogIndex,
    /// For a log with a state machine: the last command that the apply thread has reported.
    pub state_applied: LogIndex,
    /// The log's membership.
    pub membership: Membership,
    /// The entry of the last membership change, or C if the membership came with a snapshot; 0 for
    /// the first membership.
    pub membership_index: LogIndex,
    /// The replica's role in the membership; `None` if it was removed or isn't added yet.
    pub standing: Option<Standing>,
    /// The state of a membership change. Only a leader has it, and only if it knows an intent or is
    /// in a joint state.
    pub change: Option<ChangeStatus>,
    /// C of the last installed snapshot; 0 if there is none. Entries up to it change neither
    /// membership nor producers.
    pub as_of: LogIndex,
    /// The leader's view of every member, itself included, in the order of ids; empty on others.
    pub peers: Vec<PeerStatus>,
    /// The bytes that count against the log's bound. Only a leader that counts them has them.
    pub held_bytes: Option<u64>,
    /// Bytes of frames held in memory.
    pub pinned_bytes: usize,
    /// The number of requests that wait for an answer.
    pub pending_requests: usize,
    /// The number of producers in the table.
    pub producers: usize,
    /// False if the table has had to forget a producer that may still repeat a batch.
    pub knows_who_retries: bool,
    /// When the oldest write was made that isn't durable yet.
    pub unpersisted_since: Option<MonotonicTime>,
    /// For how many ticks an entry of a leader has waited to be committed and durable, at least.
    pub waited_ticks: u64,
    /// Failed reads of frames for peers, since the start.
    pub failed_fetches: u64,
    /// Snapshots sent, since the start. Peers need them if this log has dropped their next entries.
    pub sent_snapshots: u64,
    /// Sent snapshots that did not arrive in time.
    pub failed_snapshots: u64,
    /// Snapshots installed here, since the start.
    pub installed_snapshots: u64,
    /// The damaged parts of the log.
    pub faults: Vec<FaultStatus>,
    /// Faults that were repaired with others' frames, since the start.
    pub repaired_faults: u64,
    /// Why the replica has stopped for good, if it has.
    pub stuck: Option<String>,
}

impl Status {
    /// What decides who should lead the log; `None` unless this replica leads.
    pub fn leadership(&self) -> Option<Leadership> {
        let others = self.peers.iter().filter(|peer| peer.voter && peer.replica != self.replica);
        let followers = others.map(|peer| Follower {
            replica: peer.replica,
            in_sync: peer.in_sync,
            has_room: peer.has_room,
            matched: peer.matched,
        });
        (self.progress.role == Role::Leader).then(|| Leadership {
            log: self.log,
            leader: self.replica,
            term: self.term,
            followers: followers.collect(),
        })
    }
}

/// A member as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerStatus {
    /// The member.
    pub replica: ReplicaId,
    /// Whether the member has a vote. In a joint state, old and new voters count.
    pub voter: bool,
    /// Its role in the log.
    pub standing: Standing,
    /// The last index that is known to be durable on the member.
    pub matched: LogIndex,
    /// Ticks since the member was last heard in this term; `None` if never.
    pub silent_ticks: Option<u64>,
    /// Whether the member was heard within one election timeout, and has all entries that were
    /// committed one heartbeat ago.
    pub in_sync: bool,
    /// Whether the member's disk has room for producers' records, as far as known.
    pub has_room: bool,
    /// Whether large messages don't reach the member.
    pub is_blocked: bool,
}

/// A membership change, as the leader sees it. [`Status::peers`] has the progress of the replicas
/// that it waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeStatus {
    /// The intent that the change follows; `None` if the leader leaves a joint state without a
    /// known intent.
    pub intent: Option<LogIndex>,
    /// The present step.
    pub step: ChangeStep,
    /// The replicas that the step concerns or waits for, in the order of ids.
    pub waits_for: Vec<ReplicaId>,
}

/// A step of a change of membership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ChangeStep {
    /// A replica is added as a learner.
    AddLearner,
    /// New voters don't have all of the log yet, or weren't heard lately.
    CatchUp,
    /// The joint state is entered.
    EnterJoint,
    /// The joint state is left.
    LeaveJoint,
    /// Leadership is handed over to a voter that keeps its vote.
    HandOver,
    /// A learner that the intent doesn't name is removed.
    RemoveLearner,
    /// The membership matches the intent, and the catalogue has yet to confirm it.
    Confirm,
    /// The catalogue has confirmed the membership.
    Done,
}

/// A producer that a partition remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerStatus {
    pub producer: ProducerEpoch,
    /// The sequence number of its last record, and that record's offset.
    pub last_sequence: i32,
    pub last_offset: Offset,
    /// Where its open transaction begins.
    pub open_from: Option<Offset>,
}
