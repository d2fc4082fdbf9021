//! A type for each kind of id, so that the compiler refuses a term where an index is needed.
//!
//! Only a [`LogIndex`] has arithmetic: the next and the previous index.

use std::fmt;

macro_rules! id {
    ($(#[$doc:meta])* $name:ident($inner:ty), $prefix:literal) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
        pub struct $name(pub $inner);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}", self.0)
            }
        }

        impl fmt::Debug for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, concat!($prefix, "{}"), self.0)
            }
        }
    };
}

id!(
    /// The id of a node. Assigned at bootstrap or by the catalogue, from 1 up, and never reused.
    NodeId(u32),
    "node:"
);
id!(
    /// The id of a topic. Assigned by the catalogue, from 1 up, and never reused: if a topic is
    /// deleted and created again, it gets another id.
    TopicId(u64),
    "topic:"
);
id!(
    /// The position of a partition in its topic, from 0.
    PartitionIndex(u32),
    "partition:"
);
id!(
    /// The id of a partition's log, which all its replicas share. Assigned by the catalogue and
    /// never reused. The log of group 0 has id 0.
    LogId(u64),
    "log:"
);
id!(
    /// The number of a shard of a node, from 0. Each shard has its own journal and threads.
    ShardId(u16),
    "shard:"
);
id!(
    /// The number of a journal group of a shard, from 1; 0 before the first. It rises with every
    /// sync, and doesn't begin again after a restart.
    GroupNumber(u64),
    "group:"
);
id!(
    /// Raft's term. 0 before the first election.
    Term(u64),
    "term:"
);
id!(
    /// Raft's index of an entry in a log, from 1; 0 is the position before the first entry. No-ops
    /// and configuration changes have an index too, so it differs from the
    /// [`Offset`](crate::Offset).
    LogIndex(u64),
    "index:"
);
id!(
    /// Kafka's producer id, which identifies an idempotent producer. Not negative. Assigned in
    /// blocks by the catalogue.
    ProducerId(i64),
    "producer:"
);

impl ProducerId {
    /// The ids among which a cluster chooses its first, from level 6 on. All that follow are below
    /// 2^53, where JavaScript begins to round.
    pub const RANDOM: std::ops::Range<i64> = 1 << 40..1 << 52;

    /// Whether its cluster has counted from 0, as Kafka does and dlog did up to version 0.4. Every
    /// such cluster has a producer with this id.
    pub const fn is_counted(self) -> bool {
        self.0 < Self::RANDOM.start
    }
}

id!(
    /// A request that waits for a reply, unique within one process.
    RequestId(u64),
    "request:"
);
id!(
    /// The Raft id of a replica, and the name of its directory. The upper 32 bits are the
    /// [`NodeId`] of its node. The catalogue assigns the lower 32 bits, and never reuses them on
    /// that node.
    ReplicaId(u64),
    "replica:"
);

impl ReplicaId {
    /// The replica `number` of `node`.
    pub const fn new(node: NodeId, number: u32) -> ReplicaId {
        ReplicaId(((node.0 as u64) << 32) | number as u64)
    }

    /// The node that has this replica.
    pub const fn node(self) -> NodeId {
        NodeId((self.0 >> 32) as u32)
    }

    /// The number of this replica on its node.
    pub const fn number(self) -> u32 {
        self.0 as u32
    }
}

/// What the entries of a log are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogKind {
    /// Commands for the catalogue. Only the log of group 0 is of this kind.
    Metadata,
    /// Changes of a coordinator's state: a partition of the topic `__coordinator`.
    Coordinator,
    /// Batches of records: a partition of a user's topic.
    Records,
}

impl LogId {
    /// The log of group 0, the metadata group.
    pub const GROUP_ZERO: LogId = LogId(0);
    /// The id of the first log of the coordinators' topic. The logs of users' topics have lower
    /// ids.
    pub const FIRST_STATE: LogId = LogId(1 << 48);

    /// The id decides the kind, because the storage engine needs to know it at a start, before the
    /// catalogue is loaded.
    pub const fn kind(self) -> LogKind {
        if self.0 == LogId::GROUP_ZERO.0 {
            LogKind::Metadata
        } else if self.0 >= LogId::FIRST_STATE.0 {
            LogKind::Coordinator
        } else {
            LogKind::Records
        }
    }

    /// Whether the log's entries are commands for a state machine, and not records.
    pub const fn has_state(self) -> bool {
        match self.kind() {
            LogKind::Metadata | LogKind::Coordinator => true,
            LogKind::Records => false,
        }
    }
}

impl LogIndex {
    /// The position before the first entry.
    pub const ZERO: LogIndex = LogIndex(0);
    /// An upper bound. Every frame that is read from disk has a lower index, so [`LogIndex::next`]
    /// can't overflow.
    pub const MAX: LogIndex = LogIndex(i64::MAX as u64);

    /// The index after this one.
    pub const fn next(self) -> LogIndex {
        LogIndex(self.0 + 1)
    }

    /// The index before this one.
    ///
    /// # Panics
    /// At index 0, which has none.
    pub const fn previous(self) -> LogIndex {
        assert!(self.0 > 0, "index 0 has no predecessor");
        LogIndex(self.0 - 1)
    }
}

impl Term {
    /// Before the first election.
    pub const ZERO: Term = Term(0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_replica_id_carries_its_node() {
        let id = ReplicaId::new(NodeId(7), 42);
        assert_eq!(id.node(), NodeId(7));
        assert_eq!(id.number(), 42);
        assert_eq!(id.0, (7 << 32) + 42);
    }

    #[test]
    fn a_log_id_decides_the_kind() {
        let kinds =
            [0, 1, (1 << 48) - 1, 1 << 48].map(|id| (LogId(id).kind(), LogId(id).has_state()));
        let records = (LogKind::Records, false);
        assert_eq!(
            kinds,
            [(LogKind::Metadata, true), records, records, (LogKind::Coordinator, true)]
        );
    }

    #[test]
    fn debug_names_the_kind() {
        assert_eq!(format!("{:?} {}", LogIndex(3), LogIndex(3)), "index:3 3");
    }
}
