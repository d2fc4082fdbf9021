//! [`Shape`]: the kinds of runs, and their names.

/// What kind of run it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Everything that can be drawn.
    Mixed,
    /// All nodes lose power at once, again and again, and every unsynced write with it; little else
    /// happens.
    PowerLoss,
    /// Leaders are cut off again and again, for moments, while disks are slow: logs part and are
    /// cut.
    Splits,
    /// Leaders are cut off while segments are far behind: what logs lose isn't written there yet.
    Behind,
    /// Disks fail in the middle of checkpoints, and power goes soon after.
    BadDisks,
    /// Everybody asks where logs end, all the time, over a network that loses much.
    Asked,
    /// Replicas are moved all the time, while single nodes die, lose power or stand still.
    Moves,
    /// Disks are wiped, put back from old copies, or decay, while nodes die.
    LostDisks,
    /// Coordinators of consumer groups lose the lead and win it back all the time.
    Groups,
    /// Few keys are written again and again, and leaders compact their logs, under most faults.
    Compaction,
    /// Transactional producers move amounts between two topics, under most faults.
    Transactions,
    /// Leaders move old records to an object store that fails, under most faults.
    Tiering,
    /// As compaction, and clients get and swap the same keys.
    Tables,
    /// As `Groups`, with the members of a group of each protocol.
    Members,
    /// As `Groups`, with the workers of a queue.
    Queues,
    /// Logs are copies with gaps, and are compacted or tiered.
    Mirror,
    /// Links lose large messages or one direction, and the last such fault stays for long.
    HalfBroken,
    /// Any nodes but one are lost for good. The others are recovered by force, and new ones join.
    Recovery,
    /// Nodes have racks, the planner runs, and at last any links are cut for long.
    Leaders,
}

impl Shape {
    /// All of them.
    pub const ALL: [Shape; 19] = [
        Shape::Mixed,
        Shape::PowerLoss,
        Shape::Splits,
        Shape::Behind,
        Shape::BadDisks,
        Shape::Asked,
        Shape::Moves,
        Shape::LostDisks,
        Shape::Groups,
        Shape::Compaction,
        Shape::Transactions,
        Shape::Tiering,
        Shape::Tables,
        Shape::Members,
        Shape::Mirror,
        Shape::HalfBroken,
        Shape::Queues,
        Shape::Recovery,
        Shape::Leaders,
    ];

    /// The name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Shape::Mixed => "mixed",
            Shape::PowerLoss => "power-loss",
            Shape::Splits => "splits",
            Shape::Behind => "behind",
            Shape::BadDisks => "bad-disks",
            Shape::Asked => "asked",
            Shape::Moves => "moves",
            Shape::LostDisks => "lost-disks",
            Shape::Groups => "groups",
            Shape::Members => "members",
            Shape::Queues => "queues",
            Shape::Mirror => "mirror",
            Shape::Compaction => "compaction",
            Shape::Transactions => "transactions",
            Shape::Tiering => "tiering",
            Shape::Tables => "tables",
            Shape::HalfBroken => "half-broken",
            Shape::Recovery => "recovery",
            Shape::Leaders => "leaders",
        }
    }

    /// By its name on the command line.
    pub fn by_name(name: &str) -> Option<Shape> {
        Shape::ALL.into_iter().find(|shape| shape.name() == name)
    }
}
