//! [`GroupError`]: why a coordinator refuses a request.

/// Why a coordinator refuses a request.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum GroupError {
    /// The group's name is empty or too long.
    #[error("a group's name has 1 to {} bytes", crate::request::NAME_BYTES_MAX)]
    InvalidName,
    #[error("there is no group of this name")]
    UnknownGroup,
    /// The member is unknown, or was removed. It has to join again, without an id.
    #[error("the group has no such member; it has to join again")]
    UnknownMember,
    /// A new member has to join again with this id.
    #[error("the member has to join with the id {0}")]
    IdRequired(String),
    /// Another process has taken over the member's instance id.
    #[error("another process has joined with the same instance id")]
    Fenced,
    /// The sender's generation isn't the group's current one.
    #[error("the group has started another generation; the member has to join again")]
    OldGeneration,
    #[error("the member's epoch is not its current one; it may have lost partitions")]
    OldEpoch,
    /// A classic member of a group of the new protocol commits for a partition that it doesn't
    /// have.
    #[error("the member doesn't own the partition; it has to join again")]
    NotOwner,
    #[error(
        "another member has this instance id; stop it first, or wait until its session has ended"
    )]
    InstanceInUse,
    /// The group rebalances, so the member has to join again.
    #[error("the group is rebalancing")]
    Rebalancing,
    #[error("the member has no assignment protocol in common with the group's other members")]
    Protocol,
    /// The session timeout is too short or too long.
    #[error("a session timeout is {} to {} seconds", crate::request::SESSION_MIN.as_secs(), crate::request::SESSION_MAX.as_secs())]
    Session,
    /// The ids, protocols and assignments of the group's members take too many bytes.
    #[error(
        "the group is full: its members' ids and metadata may take 1.5 MiB, and less than 2 MiB \
         with assignments; in the new protocol 512 KiB and 100,000 partitions each, and 8 MiB \
         together"
    )]
    Full,
    /// The group has members, so it can't be deleted.
    #[error("the group has members; stop them first")]
    HasMembers,
    /// A member reads the topic, so its committed offsets can't be deleted.
    #[error("a member of the group reads the topic; stop it first")]
    Subscribed,
    /// The group belongs to a reader that takes all partitions itself.
    #[error("{0} reads as this group; stop it first, or choose another name")]
    InUse(String),
    #[error(
        "the group's members share its partitions; join them with --share or a SharedConsumer, or \
         stop them first"
    )]
    NewProtocol,
    #[error(
        "the group has a reader without --share, or members of Kafka's classic protocol; stop them \
         first"
    )]
    ClassicProtocol,
    #[error("the metadata of a position has at most {} bytes", crate::request::METADATA_BYTES_MAX)]
    Metadata,
    /// The group can't be deleted yet.
    #[error("the group has offsets in an open transaction; `dlog transaction list` shows it")]
    InTransaction,
    #[error(
        "the name belongs to a queue; take its jobs with `dlog queue` or a share consumer, or \
         choose another name"
    )]
    Queue,
    #[error("the name belongs to a consumer group, not to a queue")]
    NotAQueue,
    #[error("a queue of this name exists; `dlog queue alter` changes it")]
    QueueExists,
    /// The queue can't be moved or deleted yet.
    #[error("{0} of the queue's jobs are locked; stop its workers, and let their locks end")]
    HasLocks(u64),
    #[error("the queue has its 1,000 members of Kafka's protocol")]
    Crowded,
    /// The coordinator's node has no memory for a new group.
    #[error("{0}")]
    NoRoom(String),
    /// A queue's settings or topics are invalid.
    #[error("{0}")]
    Setting(String),
    /// The refusal of a request about a transaction, or of the check for offsets in one.
    #[error(transparent)]
    Transaction(#[from] crate::transactions::TransactionError),
}
