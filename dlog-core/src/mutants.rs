//! Mutants: deliberate errors that can be switched on, to show that the tests find them.
//!
//! At the place of each mutant, the code calls [`is`] to decide whether to make the error. Without
//! the feature `mutants`, the result is always `false`, and the build contains no mutant's name.
//! Only the mutation tests and the tests of the storage engine enable the feature. With it,
//! `choose` selects a mutant for the current thread. The choice is per thread because several
//! simulated runs, of one thread each, run at the same time.

/// Whether this build has the mutants.
pub const ARE_HERE: bool = cfg!(feature = "mutants");

/// Declares the mutants, each with a name and a description.
macro_rules! mutants {
    ($($mutant:ident $name:literal $wrong:literal)*) => {
        /// A deliberate error.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant {
            $(#[doc = $wrong] $mutant,)*
        }

        #[cfg(feature = "mutants")]
        impl Mutant {
            /// All mutants.
            pub const ALL: &[Mutant] = &[$(Mutant::$mutant),*];

            /// The name on a command line.
            pub const fn name(self) -> &'static str {
                match self {
                    $(Mutant::$mutant => $name,)*
                }
            }

            /// The description of the error, in one sentence.
            pub const fn wrong(self) -> &'static str {
                match self {
                    $(Mutant::$mutant => $wrong,)*
                }
            }
        }
    };
}

mutants! {
    // Messages that are sent before their content is durable.
    AnswerBeforeSync "answer-before-sync" "A follower acknowledges entries before they are durable."
    OwnCopyBeforeSync "own-copy-before-sync" "A leader counts its own copy before it is durable."
    VoteBeforeSync "vote-before-sync" "A vote is told before it is durable."
    LeadsBeforeTerm "leads-before-term" "A leader's messages leave before its term is durable."
    MustSyncIgnored "must-sync-ignored" "A group without frames (terms and votes) is written, but \
         not synced."

    // Acks.
    AckedOnLeader "acked-on-leader" "An entry is acked when the leader alone has it."
    DuplicateAckedAtOnce "duplicate-acked-at-once" "A retry of a batch in flight is acked before \
         the batch is committed."

    // Producers.
    NoOverlay "no-overlay" "A leader looks for retries only among applied batches, not among those \
                            in flight."
    OverlayKept "overlay-kept" "What was in flight when leadership was lost counts as appended \
                                when it comes back."
    EarlyProducers "early-producers" "A leader takes producers' batches before it has applied what \
         its predecessors left."
    SequenceUnchecked "sequence-unchecked" "A batch is appended whatever its sequence."
    ProducersNotRebuilt "producers-not-rebuilt" "A start takes the table of producers from its \
         file, and doesn't replay what came after it."
    SnapshotWithoutProducers "snapshot-without-producers" "A snapshot carries no producers."
    SnapshotOfPlace "snapshot-of-place" "A snapshot's state is said to be as of its place, not of \
         the entry that it is as of."
    StateOfApplied "state-of-applied" "Snapshots and tables are as of what is applied, though the \
         sender's own state may be newer, of a snapshot."

    // Reads.
    ReadPastWritten "read-past-written" "Readers are let up to the high watermark, written here or \
         not."
    ReadUncommitted "read-uncommitted" "Readers are let up to what is written here, committed or \
         not."
    SegmentsPastTail "segments-past-tail" "A read of segments goes on into offsets of which only \
         the tail has the committed records."
    ReadContextReused "read-context-reused" "All reads of a replica ask the leader in the same \
         words, so that an old answer does for a new read."
    EndWithoutReadIndex "end-without-read-index" "A leader says where the log ends without asking \
         a majority."
    LeaseRead "lease-read" "A leader answers reads for as long as it takes itself for one."

    // Commands.
    CommandOfAnyTerm "command-of-any-term" "A command that holds results is taken in any term, not \
         only in the one in which it was decided."

    // The driver of a coordinator.
    AnswerBeforeCommit "answer-before-commit" "A coordinator answers before its changes are \
         committed."
    StepBeforeApplied "step-before-applied" "A coordinator reads its state before the committed \
         entries are applied to it."
    ReadUnconfirmed "read-unconfirmed" "A coordinator answers reads without asking a majority \
         whether it still leads."

    // Forced recovery.
    RecoveryWithoutGap "recovery-without-gap" "A forced log goes on at its end, where lost records \
         had offsets."
    RecoveryWithoutJump "recovery-without-jump" "Group 0 restarts right behind the last index that \
         a survivor knows."
    RecoveryDropsTail "recovery-drops-tail" "A log is forced from the replica with the least after \
         its commit index."
    RecoveryKeepsRival "recovery-keeps-rival" "The other replicas of a forced log stay."
    RecoveryWithoutMarkers "recovery-without-markers" "Transactions that their coordinator has \
         forgotten stay open."

    // Groups of the new protocol.
    CopyAtAnyEnd "copy-at-any-end" "A copied batch is appended although the log ends before the \
                                    expected offset."
    GapUnflagged "gap-unflagged" "A replica forgets that a copy has left a gap in its log."
    GrantBeforeRelease "grant-before-release" "A partition is granted before its last owner has \
         released it."
    GrantBeforeClassicRelease "grant-before-classic-release" "A partition is granted before a \
         classic member of a mixed group has released it."
    CommitOfAnyEpoch "commit-of-any-epoch" "A member of the new protocol may commit with any epoch."

    // Queues.
    NextBeforeRun "next-before-run" "A queue's next offset is written before the jobs that it \
                                     passes."
    SettlementOfAnyHolder "settlement-of-any-holder" "A job can be settled with the receipt of an \
         earlier lock."
    FinishedBeforeCopy "finished-before-copy" "A dead job is finished before the dead-letter topic \
         has it."
    RetryOvertaken "retry-overtaken" "An ordered queue hands out a new job while an earlier one \
         waits for its retry."
    DueByOwnClock "due-by-own-clock" "A leader delivers delayed jobs by a clock that no majority \
         has confirmed."
    HurryForgotten "hurry-forgotten" "A job that an operator has hurried waits for its time again \
        after a release."
    LetterSentUnclaimed "letter-sent-unclaimed" "A retry sends a dead letter whose claim was \
         refused."
    UnsentLetterSettled "unsent-letter-settled" "A retry settles a dead letter whose job was not \
         acknowledged."

    // Membership.
    LearnerCounted "learner-counted" "What learners hold counts for acks as if they voted."
    ChangesBelowState "changes-below-state" "Changes of membership are applied once more by who \
         has them already, from a snapshot or a start."
    NewcomersNotAwaited "newcomers-not-awaited" "The joint state is entered before those who are \
         to vote have the log."
    ChangeInFlight "change-in-flight" "A change of membership is proposed while another is in \
         flight."
    LeavesWithoutHandover "leaves-without-handover" "A leader that will have no vote leaves the \
         joint state itself, and hands nothing over."
    LateConfirmation "late-confirmation" "The catalogue takes a confirmation for the newest \
         intent, whichever it was made for."
    DeletedOnIntent "deleted-on-intent" "A replica is deleted as soon as it is no longer intended, \
         before its log goes without it."
    UsedIdStartedEmpty "used-id-started-empty" "A checkpoint forgets which replicas were deleted, \
         so that their ids can be started empty."
    StaleBootAccepted "stale-boot-accepted" "A node is believed with an earlier start of its \
         directory than was seen."
    RecoveredLessAccepted "below-told-accepted" "A node is believed with a new start that \
         recovered less than the node had told."

    // Commit.
    CommitNotCarried "commit-not-carried" "The commit index doesn't go with a replica's records."
    CutTooFar "cut-too-far" "A cut takes the frame before it, too, which may be committed."

    // Compaction.
    DroppedBeforeFinish "dropped-before-finish" "Segments are dropped as soon as a pass has copied \
         some of their records."
    TombstoneInFirstPass "tombstone-in-first-pass" "A tombstone is removed by the first pass that \
         covers it."
    SnapshotWithoutFinish "snapshot-without-finish" "A snapshot doesn't say where the log's clean \
         part is."
    // The loops of a shard.
    QueuedIsDurable "queued-is-durable" "The committer reports a group with the writes that still \
         wait for the next one."
    TruncationForgotten "truncation-forgotten" "The replicator takes the flusher's report of \
         frames that a later group has truncated."
    BacklogKept "backlog-kept" "The flusher doesn't take the groups that it has written from its \
                                backlog."
    NoCheckpointUnreported "no-checkpoint-unreported" "The flusher gives up a checkpoint, and \
         doesn't tell the committer."

    // Transactions.
    MarkerBeforeDecision "marker-before-decision" "Markers leave before the coordinator's decision \
         is committed."
    MarkerOfAnyNumber "marker-of-any-number" "A marker ends its producer's open transaction, \
         whatever its number."
    MarkerIgnoredInCheck "marker-ignored-in-check" "A transaction begins in a partition though its \
         marker came during the check."
    HoldBeforeMarkers "hold-before-markers" "A cut doesn't wait for the markers of the commits \
         that were decided before its hold."
    CheckUnconfirmed "check-unconfirmed" "A coordinator answers a check without asking whether it \
         still leads."
    LateRequestTaken "late-request-taken" "A request of the old protocol counts though a newer \
         connection has used its id."
    AbortedShown "aborted-shown" "A reader of committed records gets those of aborted transactions."

    // Tiered storage.
    TierEntryUnverified "tier-entry-unverified" "The tiered end moves though its object wasn't \
         read back."
    FloorTrustsNames "floor-trusts-names" "The floor passes objects that are only known from a \
         listing."
    FloorAboveTieredEnd "floor-above-tiered-end" "Local retention moves the floor over frames that \
         aren't uploaded."
    FloorByOffset "floor-by-offset" "Frames without records behind the floor are dropped with \
                                     those before it."
    ResetRaisesLogStart "reset-raises-log-start" "A snapshot moves its receiver's log start to the \
         local start."
    EmptySegmentExpiresTier "empty-segment-expires-tier" "A first local segment without records \
         expires, and the tier with it."
    OneClockDeletes "one-clock-deletes" "Records are as old as any one replica says."
    StalledLeaderStays "stalled-leader-stays" "A leader whose entries reach no majority goes on \
         leading."
    BalanceIgnoresLinks "balance-ignores-links" "A leadership returns to a preferred replica that \
         reaches fewer nodes."
    FitnessIgnoresClock "fitness-ignores-clock" "A node with a wrong clock keeps its leaderships."
    BalanceIgnoresRacks "balance-ignores-racks" "A replica moves for the balance into a rack that \
         has one already."
    BytesIgnoreReceiver "bytes-ignore-receiver" "A replica moves for the bytes although its new node \
         then has more than its old one had."
    UploadAboveStable "upload-above-stable" "Records of open transactions are uploaded."

    // Tables.
    KeysInFlightIgnored "keys-in-flight-ignored" "A condition counts though its key was written \
         after the index's end."
    RecentKeysKept "recent-keys-kept" "A leader goes by the recent keys of its earlier term."
    ConflictUnconfirmed "conflict-unconfirmed" "A condition fails without a read index."
    ConditionBeforeDuplicate "condition-before-duplicate" "A repeated write is a conflict with its \
         own first attempt."
    AnswerInCleanPart "answer-in-clean-part" "An index answers though compaction has left keys out \
         of it."

    // Storage.
    GroupUnsynced "group-unsynced" "A group is written, but not synced, whatever is in it."
    OvertakesOwnLog "overtakes-own-log" "A small write passes the large ones of its own log."
    PlacedUnsynced "placed-unsynced" "The journal says that frames stand in a segment before that \
         is synced."
    OneSegmentSynced "one-segment-synced" "Of a group's direct segments, only the first is synced."
    NewFolderUnsynced "new-folder-unsynced" "A new log is written directly before its folder is \
         durable."
    AllocatedUnsynced "allocated-unsynced" "A journal file that was only allocated gets its name \
         before it is synced."
    TruncateBeforeGroup "cut-before-group" "A cut takes segments before the group that says so is \
         durable."
    RecycledBeforeCheckpoint "recycled-before-checkpoint" "A file of the journal is used again as \
         soon as it is full, before the checkpoint that does without it."
    RecycledTooSoon "recycled-too-soon" "Files of the journal are used again when one checkpoint \
         does without them, not both."
    CheckpointBeforeSegments "checkpoint-before-segments" "A checkpoint names segments that aren't \
         synced."
    DirectoryUnsynced "directory-unsynced" "A new segment's bytes are synced, its name isn't."
    EqualBytesSkipped "equal-bytes-skipped" "Recovery doesn't write what it can read: after a \
         failed sync that is gone with the power."
    UnprovedGroupDropped "unproved-group-dropped" "Recovery takes a whole group for torn if \
         nothing follows it."
    BadGroupDropped "bad-group-dropped" "Recovery takes any damaged group for torn, and drops all \
         that follows."
    NoSeal "no-seal" "Nothing proves that the last sync returned."
}

/// Whether to make this error: always `false`.
#[cfg(not(feature = "mutants"))]
#[inline(always)]
pub const fn is(_: Mutant) -> bool {
    false
}

#[cfg(not(feature = "mutants"))]
const _: () =
    assert!(!is(Mutant::AnswerBeforeSync), "a build for use is right at compile time already");

#[cfg(feature = "mutants")]
mod chosen {
    use super::Mutant;
    use std::cell::Cell;

    thread_local! {
        static CHOSEN: Cell<Option<Mutant>> = const { Cell::new(None) };
    }

    /// Whether to make this error on the current thread.
    pub fn is(mutant: Mutant) -> bool {
        CHOSEN.get() == Some(mutant)
    }

    /// Sets the one mutant that is active on this thread from now on.
    pub fn choose(mutant: Option<Mutant>) {
        CHOSEN.set(mutant);
    }
}

#[cfg(feature = "mutants")]
pub use chosen::{choose, is};

#[cfg(all(test, feature = "mutants"))]
mod tests {
    use super::*;

    #[test]
    fn a_thread_does_one_thing_wrong() {
        assert!(ARE_HERE && Mutant::ALL.iter().all(|mutant| !is(*mutant)));
        choose(Some(Mutant::NoSeal));
        let wrong: Vec<Mutant> = Mutant::ALL.iter().copied().filter(|mutant| is(*mutant)).collect();
        assert_eq!(wrong, [Mutant::NoSeal]);
        choose(None);
        assert!(!is(Mutant::NoSeal));
    }

    #[test]
    fn names_differ_and_sentences_end() {
        let mut names: Vec<&str> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), Mutant::ALL.len());
        assert!(Mutant::ALL.iter().all(|mutant| mutant.wrong().ends_with('.')));
    }
}
