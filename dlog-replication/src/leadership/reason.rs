//! [`Reason`]: why one replica leads a log, and not another.

use std::fmt;

/// What speaks against a replica as the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reason {
    NotInSync,
    DiskFull,
    Drained,
    MetadataBehind,
    IndexFailed,
    StoreUnreachable,
    ClockDiffers,
    /// It isn't known yet whether its store or its clock works.
    Unchecked,
    MissesLeaders,
    LinkDown,
    LinkBlocked,
    /// A move takes its replica away.
    Leaving,
    Rack,
    NotPreferred,
    CatchingUp,
    NewAddress,
    RepeatedLoss,
    /// Nothing does, and its transfer is about to begin.
    Pending,
}

impl Reason {
    /// A stable name for programs.
    pub const fn code(self) -> &'static str {
        self.code_and_text().0
    }

    /// Whether a leader with this reason works well, so that its transfer can wait.
    pub const fn is_balance(self) -> bool {
        matches!(self, Reason::Rack | Reason::NotPreferred)
    }

    /// Whether a node has found this fault in itself. An operator's choice of it is refused.
    pub const fn is_failed_check(self) -> bool {
        matches!(self, Reason::IndexFailed | Reason::StoreUnreachable | Reason::ClockDiffers)
    }

    /// Whether a leader with this reason lacks other nodes, so that requests stand still.
    pub const fn is_disconnection(self) -> bool {
        matches!(self, Reason::MetadataBehind | Reason::MissesLeaders | Reason::LinkDown)
    }

    const fn code_and_text(self) -> (&'static str, &'static str) {
        match self {
            Reason::NotInSync => ("not_in_sync", "its replica is not in sync"),
            Reason::DiskFull => ("disk_full", "its disk is full"),
            Reason::Drained => ("drained", "it is drained"),
            Reason::MetadataBehind => ("metadata_behind", "its cluster metadata is out of date"),
            Reason::IndexFailed => ("index_failed", "it has no index for its tables"),
            Reason::StoreUnreachable => ("store_unreachable", "it can't reach the object store"),
            Reason::ClockDiffers => ("clock_differs", "its clock differs from the majority's"),
            Reason::Unchecked => ("unchecked", "its clock or its object store isn't confirmed yet"),
            Reason::MissesLeaders => ("misses_leaders", "it reaches fewer leaders of partitions"),
            Reason::LinkDown => ("link_down", "it reaches fewer nodes"),
            Reason::LinkBlocked => ("link_blocked", "large messages to it have failed lately"),
            Reason::Leaving => ("leaving", "its replica is being moved away"),
            Reason::Rack => ("rack", "leader.racks prefers another rack"),
            Reason::NotPreferred => ("not_preferred", "it is not the preferred leader"),
            Reason::CatchingUp => ("catching_up", "it is catching up on other partitions"),
            Reason::NewAddress => ("new_address", "clients may still remember its old address"),
            Reason::RepeatedLoss => ("repeated_loss", "it has lost its leaderships repeatedly"),
            Reason::Pending => ("pending", "it takes over in a moment"),
        }
    }
}

/// A sentence about the replica's node.
impl fmt::Display for Reason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.code_and_text().1)
    }
}
