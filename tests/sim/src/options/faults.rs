//! The kinds of faults.

/// One kind of fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// Some processes die; what their disks were told stays readable, synced or not.
    Kill,
    /// Some nodes lose power: each unsynced sector and name is old or new.
    Power,
    /// All nodes lose power at once, and every unsynced write.
    PowerAll,
    /// A node loses power in the middle of a call to come.
    PowerSoon,
    /// Links are cut: a node from the rest, two from each other, one way only, in two parts with or
    /// without a bridge.
    Partition,
    /// The same, but the links come and go.
    Flapping,
    /// Links of one node lose large messages, or one direction. Only runs of that shape draw it.
    HalfBroken,
    /// A process stands still, then goes on.
    Pause,
    /// A disk is slow for a while.
    SlowDisk,
    /// A sync, a write or a read fails, or the disk is full for a moment.
    DiskError,
    /// A disk has no room, for seconds and over restarts.
    FullDisk,
    /// A node's wall clock jumps, back or forth, by up to hours.
    ClockJump,
    /// One node starts with a wall clock that is wrong by up to a month, or right again. Only
    /// tiered runs draw it, since only they expire records by age.
    WrongClock,
    /// The sync of a segment fails, as checkpoints make them. Not drawn: mixed runs have
    /// [`Fault::DiskError`].
    CheckpointError,
    /// A leader is asked to hand over.
    Transfer,
    /// A node is stopped in order, and started again.
    Graceful,
    /// A copy of a node's directory is taken, while it runs or not. This one and the next three are
    /// drawn together.
    CopyDisk,
    /// An old copy takes the place of a directory.
    RestoreDisk,
    /// A directory is emptied.
    WipeDisk,
    /// Synced bytes of a disk change.
    DecayDisk,
}

impl Fault {
    /// Those that may cost a node for good, with their weights.
    pub const LOSSES: [(Fault, u32); 4] = [
        (Fault::CopyDisk, 4),
        (Fault::RestoreDisk, 6),
        (Fault::WipeDisk, 1),
        (Fault::DecayDisk, 4),
    ];

    /// All that mixed runs draw.
    pub const ALL: [Fault; 13] = [
        Fault::Kill,
        Fault::Power,
        Fault::PowerAll,
        Fault::PowerSoon,
        Fault::Partition,
        Fault::Flapping,
        Fault::Pause,
        Fault::SlowDisk,
        Fault::DiskError,
        Fault::FullDisk,
        Fault::ClockJump,
        Fault::Transfer,
        Fault::Graceful,
    ];
}

/// How often the object store does wrong, of a thousand times.
#[derive(Clone, Copy, Debug, Default)]
pub struct StoreFaults {
    /// A request or an answer is lost.
    pub failed_per_mille: u32,
    /// A bit changes in a put or a get.
    pub changed_per_mille: u32,
    /// An object above the floor is gone, or cut short, after a round.
    pub lost_per_mille: u32,
    /// All reads of a new object are refused.
    pub refused_per_mille: u32,
}
