//! Where each way to do it wrong must be found, and by how many seeds: with room to spare, since
//! any change of what a seed draws moves it.

use super::Place;
use crate::Broken;
use crate::options::Shape;
#[cfg(feature = "mutants")]
use dlog_core::mutants::Mutant;

/// The runs that find it, and how many must do. `None` of what is not wrong.
pub fn bound(broken: Broken) -> Option<(Place, u64)> {
    let mixed = Place::Cluster(Shape::Mixed);
    match broken {
        Broken::No => None,
        Broken::NoSync => Some((Place::Cluster(Shape::PowerLoss), 5)),
        Broken::SyncLater => Some((mixed, 40)),
        Broken::VotesForgotten | Broken::UncommittedRead | Broken::RetryWithoutSequence => {
            Some((mixed, 30))
        }
        #[cfg(feature = "mutants")]
        Broken::Production(mutant) => Some(bound_of_mutant(mutant)),
    }
}

#[cfg(feature = "mutants")]
fn bound_of_mutant(mutant: Mutant) -> (Place, u64) {
    let [mixed, splits, bad_disks, asked, moves, groups] =
        [Shape::Mixed, Shape::Splits, Shape::BadDisks, Shape::Asked, Shape::Moves, Shape::Groups]
            .map(Place::Cluster);
    let [tiering, recovery, queues] =
        [Shape::Tiering, Shape::Recovery, Shape::Queues].map(Place::Cluster);
    match mutant {
        Mutant::AnswerBeforeSync | Mutant::VoteBeforeSync | Mutant::MustSyncIgnored => (mixed, 60),
        Mutant::OwnCopyBeforeSync => (bad_disks, 60),
        Mutant::LeadsBeforeTerm => (Place::Scenario("lone_voter"), 1),
        Mutant::AckedOnLeader | Mutant::ProducersNotRebuilt => (mixed, 30),
        Mutant::DuplicateAckedAtOnce => (splits, 40),
        Mutant::OverlayKept => (asked, 200),
        Mutant::NoOverlay | Mutant::EarlyProducers | Mutant::SequenceUnchecked => (mixed, 30),
        Mutant::SnapshotWithoutProducers => (mixed, 40),
        Mutant::SnapshotOfPlace => (mixed, 120),
        Mutant::StateOfApplied => (mixed, 150),
        Mutant::ReadPastWritten | Mutant::ReadUncommitted => (mixed, 40),
        Mutant::SegmentsPastTail => (Place::Cluster(Shape::Behind), 200),
        Mutant::OvertakesOwnLog => (mixed, 10),
        Mutant::ReadContextReused => (asked, 20),
        Mutant::EndWithoutReadIndex | Mutant::LeaseRead => (asked, 250),
        Mutant::CommandOfAnyTerm => (Place::Scenario("led_again"), 1),
        Mutant::AnswerBeforeCommit | Mutant::StepBeforeApplied => (groups, 30),
        Mutant::ReadUnconfirmed => (groups, 80),
        Mutant::GrantBeforeRelease | Mutant::CommitOfAnyEpoch => {
            (Place::Cluster(Shape::Members), 20)
        }
        Mutant::GrantBeforeClassicRelease => (Place::Cluster(Shape::Members), 120),
        Mutant::FinishedBeforeCopy | Mutant::LetterSentUnclaimed | Mutant::UnsentLetterSettled => {
            (queues, 60)
        }
        Mutant::RetryOvertaken | Mutant::DueByOwnClock => (queues, 20),
        Mutant::HurryForgotten => (queues, 100),
        Mutant::SettlementOfAnyHolder | Mutant::NextBeforeRun => (queues, 180),
        Mutant::CopyAtAnyEnd | Mutant::GapUnflagged => (Place::Cluster(Shape::Mirror), 5),
        Mutant::LearnerCounted => (moves, 250),
        Mutant::UsedIdStartedEmpty => (moves, 600),
        Mutant::ChangesBelowState | Mutant::DeletedOnIntent | Mutant::CommitNotCarried => {
            (moves, 60)
        }
        Mutant::ChangeInFlight | Mutant::LateConfirmation => (moves, 40),
        Mutant::NewcomersNotAwaited => (moves, 200),
        Mutant::CutTooFar => (splits, 20),
        Mutant::StaleBootAccepted | Mutant::RecoveredLessAccepted => {
            (Place::Scenario("wiped_node"), 1)
        }
        Mutant::LeavesWithoutHandover => (Place::Scenario("leader_leaves"), 1),
        Mutant::DroppedBeforeFinish | Mutant::SnapshotWithoutFinish => {
            (Place::Cluster(Shape::Compaction), 40)
        }
        Mutant::TombstoneInFirstPass => (Place::Cluster(Shape::Compaction), 10),
        Mutant::MarkerBeforeDecision | Mutant::MarkerOfAnyNumber | Mutant::HoldBeforeMarkers => {
            (Place::Cluster(Shape::Transactions), 30)
        }
        Mutant::AbortedShown => (Place::Cluster(Shape::Transactions), 10),
        Mutant::LateRequestTaken => (Place::Cluster(Shape::Transactions), 300),
        Mutant::MarkerIgnoredInCheck | Mutant::CheckUnconfirmed => {
            (Place::Cluster(Shape::Transactions), 300)
        }
        Mutant::TierEntryUnverified | Mutant::FloorAboveTieredEnd | Mutant::FloorByOffset => {
            (tiering, 80)
        }
        Mutant::FloorTrustsNames | Mutant::ResetRaisesLogStart | Mutant::UploadAboveStable => {
            (tiering, 80)
        }
        Mutant::KeysInFlightIgnored | Mutant::ConflictUnconfirmed => {
            (Place::Cluster(Shape::Tables), 10)
        }
        Mutant::ConditionBeforeDuplicate | Mutant::AnswerInCleanPart => {
            (Place::Cluster(Shape::Tables), 20)
        }
        Mutant::RecentKeysKept => (Place::Cluster(Shape::Tables), 100),
        Mutant::EmptySegmentExpiresTier => (tiering, 300),
        Mutant::OneClockDeletes => (tiering, 600),
        Mutant::StalledLeaderStays => (Place::Cluster(Shape::HalfBroken), 150),
        Mutant::BalanceIgnoresLinks | Mutant::FitnessIgnoresClock | Mutant::BalanceIgnoresRacks => {
            (Place::Cluster(Shape::Leaders), 60)
        }
        Mutant::BytesIgnoreReceiver => (Place::Cluster(Shape::Leaders), 30),
        Mutant::QueuedIsDurable => (mixed, 80),
        Mutant::NoCheckpointUnreported => (mixed, 300),
        Mutant::TruncationForgotten => (Place::Cluster(Shape::Behind), 60),
        Mutant::BacklogKept => (mixed, 10),
        Mutant::GroupUnsynced => (Place::Cluster(Shape::PowerLoss), 5),
        Mutant::TruncateBeforeGroup => (splits, 600),
        Mutant::RecycledBeforeCheckpoint => (mixed, 250),
        Mutant::CheckpointBeforeSegments | Mutant::DirectoryUnsynced => (mixed, 30),
        Mutant::PlacedUnsynced => (Place::Cluster(Shape::PowerLoss), 60),
        Mutant::OneSegmentSynced | Mutant::NewFolderUnsynced => {
            (Place::Cluster(Shape::PowerLoss), 60)
        }
        Mutant::AllocatedUnsynced => (Place::Decay, 400),
        Mutant::EqualBytesSkipped => (bad_disks, 150),
        Mutant::UnprovedGroupDropped => (mixed, 20),
        Mutant::RecycledTooSoon | Mutant::BadGroupDropped => (Place::Decay, 400),
        Mutant::RecoveryWithoutGap
        | Mutant::RecoveryWithoutJump
        | Mutant::RecoveryWithoutMarkers => (recovery, 60),
        Mutant::RecoveryDropsTail => (recovery, 1000),
        Mutant::RecoveryKeepsRival => (recovery, 300),
        Mutant::NoSeal => (Place::Decay, 600),
    }
}
