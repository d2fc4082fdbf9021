//! The errors that a client can get: one closed list of codes, and their details.
//!
//! An [`ErrorDetail`] says what failed, where ([`Stage`]), and whether the request may have been
//! applied all the same ([`Outcome`]). It is passed unchanged from its origin to the client. The
//! numbers are part of the protocol, so they are never reused.

use crate::NodeId;
use crate::limits::ERROR_MESSAGE_BYTES_MAX;
use std::fmt;

/// Makes a closed enum with a fixed number and a snake_case name for each variant, from one table.
macro_rules! numbered {
    ($(#[$doc:meta])* $enum:ident($int:ty) { $($(#[$variant_doc:meta])* $variant:ident = $number:literal, $name:literal;)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[repr($int)]
        pub enum $enum { $($(#[$variant_doc])* $variant = $number,)+ }

        impl $enum {
            /// All variants, in the order of their numbers.
            pub const ALL: &'static [$enum] = &[$($enum::$variant,)+];

            /// The number in the protocol.
            pub const fn number(self) -> $int {
                self as $int
            }

            /// The variant with this number, if there is one.
            pub const fn from_number(number: $int) -> Option<$enum> {
                match number { $($number => Some($enum::$variant),)+ _ => None }
            }

            /// The name in snake_case. It never changes.
            pub const fn name(self) -> &'static str {
                match self { $($enum::$variant => $name,)+ }
            }

            /// The variant with this name, if there is one.
            pub fn from_name(name: &str) -> Option<$enum> {
                match name { $($name => Some($enum::$variant),)+ _ => None }
            }
        }

        impl fmt::Display for $enum {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(self.name())
            }
        }
    };
}

/// Stands in the message of every failed read from the object store, where commands up to version
/// 0.5 look for it. Later ones go by [`ErrorReason::TieredStorage`].
pub const TIERED_STORAGE: &str = "tiered storage";

numbered! {
    /// The kind of error.
    ErrorCode(u16) {
        /// An unexpected error, usually a bug.
        Internal = 1, "internal";
        /// This replica isn't the leader. The error may name the leader.
        NotLeader = 2, "not_leader";
        /// The partition has no leader at the moment: an election is running, or a quorum is
        /// missing.
        NoLeader = 3, "no_leader";
        /// No topic has this name.
        UnknownTopic = 4, "unknown_topic";
        /// The topic has no partition with this number.
        UnknownPartition = 5, "unknown_partition";
        /// A topic with this name already exists.
        TopicExists = 6, "topic_exists";
        /// The name is not a valid name for a topic.
        InvalidTopicName = 7, "invalid_topic_name";
        /// A field of the request is invalid or out of its range.
        InvalidArgument = 8, "invalid_argument";
        /// The bytes are not a valid batch: they were damaged in transit or encoded wrongly.
        InvalidBatch = 9, "invalid_batch";
        /// The batch is larger than the topic or dlog allows.
        BatchTooLarge = 10, "batch_too_large";
        /// The offset is before the log start, or after the end of the log.
        OffsetOutOfRange = 11, "offset_out_of_range";
        /// This replica doesn't have the requested offset yet.
        NotYetAvailable = 12, "not_yet_available";
        /// A bound on queued bytes was reached.
        Overloaded = 13, "overloaded";
        /// The sequence of the producer's batch doesn't follow that of its last one.
        OutOfOrderSequence = 14, "out_of_order_sequence";
        /// A newer instance of this producer has taken over.
        InvalidProducerEpoch = 15, "invalid_producer_epoch";
        /// The partition has no state of this producer, and the batch isn't the producer's first
        /// one.
        UnknownProducerId = 16, "unknown_producer_id";
        /// The request's deadline passed.
        Timeout = 17, "timeout";
        /// The node can't be reached, or a part of it can't serve requests.
        Unavailable = 18, "unavailable";
        /// The node is shutting down.
        ShuttingDown = 19, "shutting_down";
        /// The free space of the node's disk is below the reserve.
        DiskFull = 20, "disk_full";
        /// Stored bytes don't match their checksum, so they are not returned.
        CorruptData = 21, "corrupt_data";
        /// The operation would endanger data or a quorum.
        UnsafeRefused = 22, "unsafe_refused";
        /// The node or the client belongs to another cluster.
        WrongCluster = 23, "wrong_cluster";
        /// This version doesn't support the operation.
        Unsupported = 24, "unsupported";
        /// Too few replicas are in sync for the operation.
        NotInSync = 25, "not_in_sync";
        /// A cluster of one node that listens beyond loopback accepts no records unless its
        /// operator allowed that.
        SingleNotAllowed = 26, "single_not_allowed";
        /// No node has this name or number.
        UnknownNode = 27, "unknown_node";
        /// No consumer group has this name.
        UnknownGroup = 28, "unknown_group";
        /// Another reader has this consumer group.
        GroupInUse = 29, "group_in_use";
        /// The caller has no login, or one that isn't valid.
        Unauthenticated = 30, "unauthenticated";
        /// The caller's login doesn't have the right for this request.
        PermissionDenied = 31, "permission_denied";
    }
}

numbered! {
    /// A kind of error that is newer than the list of codes. Such an error has the nearest code, by
    /// which older clients handle it.
    #[non_exhaustive]
    ErrorReason(u8) {
        /// The partition holds `retention.bytes`, and its topic has `retention.discard=new`. The
        /// code is `unsafe_refused`.
        TopicFull = 1, "topic_full";
        /// A reader that decrypts can't verify a record. The code is `corrupt_data`. No node sends
        /// it.
        Unverified = 2, "unverified";
        /// The node gives no unique ids, because its clock is far from a plausible time. The code
        /// is `unavailable`.
        ClockWrong = 3, "clock_wrong";
        /// The node's id doesn't fit into a unique id. The code is `unsupported`.
        NodeIdTooHigh = 4, "node_id_too_high";
        /// The topic lacks the setting `kv.partitioner`. The code is `invalid_argument`.
        NotATable = 5, "not_a_table";
        /// A table doesn't have the key. The code is `invalid_argument`. Only HTTP sends it.
        KeyNotFound = 6, "key_not_found";
        /// A write's condition doesn't hold. The code is `unsafe_refused`. Only HTTP sends it.
        ConditionFailed = 7, "condition_failed";
        /// The topic is a mirror that isn't promoted, so it takes no records from producers. The
        /// code is `unsafe_refused`.
        MirrorTopic = 8, "mirror_topic";
        /// The name belongs to another kind of group. The code is `group_in_use`.
        NotAQueue = 9, "not_a_queue";
        /// A read from the object store has failed. The code is `unavailable` or `corrupt_data`.
        TieredStorage = 10, "tiered_storage";
        /// A topic setting is refused. The code is `invalid_argument`, `unsupported` or
        /// `unsafe_refused`.
        InvalidSetting = 11, "invalid_setting";
        /// The user is over its quota. The code is `overloaded`.
        Quota = 12, "quota";
    }
}

numbered! {
    /// Where the error occurred. The stages are in the order in which a request passes them.
    Stage(u8) {
        /// In the client, before anything was sent.
        Client = 1, "client";
        /// On the connection between two processes.
        Connection = 2, "connection";
        /// In the service that received the request.
        Service = 3, "service";
        /// At the checks before the append.
        Admission = 4, "admission";
        /// During replication.
        Replication = 5, "replication";
        /// In the storage of a node.
        Storage = 6, "storage";
        /// In the state machine, after the commit.
        Apply = 7, "apply";
        /// While a node starts or joins its cluster.
        Bootstrap = 8, "bootstrap";
    }
}

numbered! {
    /// Whether a failed request may have taken effect.
    Outcome(u8) {
        /// The request was definitely not applied, and never will be. Repeating it can't apply it
        /// twice.
        Rejected = 1, "rejected";
        /// The request may have been applied, or may still be.
        Unknown = 2, "unknown";
    }
}

impl ErrorCode {
    /// Whether the same request may succeed later or elsewhere, unchanged. If the outcome is
    /// [`Outcome::Unknown`], a retry may apply a request twice that isn't idempotent.
    pub const fn is_retryable(self) -> bool {
        match self {
            ErrorCode::NotLeader
            | ErrorCode::NoLeader
            | ErrorCode::NotYetAvailable
            | ErrorCode::Overloaded
            | ErrorCode::Timeout
            | ErrorCode::Unavailable
            | ErrorCode::ShuttingDown
            | ErrorCode::DiskFull
            | ErrorCode::NotInSync => true,
            ErrorCode::Internal
            | ErrorCode::UnknownTopic
            | ErrorCode::UnknownPartition
            | ErrorCode::TopicExists
            | ErrorCode::InvalidTopicName
            | ErrorCode::InvalidArgument
            | ErrorCode::InvalidBatch
            | ErrorCode::BatchTooLarge
            | ErrorCode::OffsetOutOfRange
            | ErrorCode::OutOfOrderSequence
            | ErrorCode::InvalidProducerEpoch
            | ErrorCode::UnknownProducerId
            | ErrorCode::CorruptData
            | ErrorCode::UnsafeRefused
            | ErrorCode::WrongCluster
            | ErrorCode::Unsupported
            | ErrorCode::SingleNotAllowed
            | ErrorCode::UnknownNode
            | ErrorCode::UnknownGroup
            | ErrorCode::GroupInUse
            | ErrorCode::Unauthenticated
            | ErrorCode::PermissionDenied => false,
        }
    }
}

/// An error with the details that a client needs to handle it.
///
/// Invariant: `message` is at most [`ERROR_MESSAGE_BYTES_MAX`] bytes if made by
/// [`ErrorDetail::new`]; it says what the reader can do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ErrorDetail {
    /// The kind of error.
    pub code: ErrorCode,
    /// The exact kind, if the code is only the nearest one.
    pub reason: Option<ErrorReason>,
    /// Where the error occurred.
    pub stage: Stage,
    /// Whether the request may have been applied.
    pub outcome: Outcome,
    /// One sentence for the user.
    pub message: String,
    /// The leader, if known.
    pub leader: Option<NodeId>,
    /// The address at which the leader serves clients, if known.
    pub leader_address: Option<String>,
    /// How long the client should wait before it tries again, in milliseconds.
    pub retry_after_ms: Option<u32>,
    /// The name of the node that reports the error.
    pub node: Option<String>,
}

impl ErrorDetail {
    /// An error without hints; a message that is too long is shortened.
    pub fn new(
        code: ErrorCode,
        stage: Stage,
        outcome: Outcome,
        message: impl Into<String>,
    ) -> ErrorDetail {
        let mut message = message.into();
        message.truncate(message.floor_char_boundary(ERROR_MESSAGE_BYTES_MAX));
        ErrorDetail {
            code,
            reason: None,
            stage,
            outcome,
            message,
            leader: None,
            leader_address: None,
            retry_after_ms: None,
            node: None,
        }
    }

    /// An error of a request that was definitely not applied.
    pub fn rejected(code: ErrorCode, stage: Stage, message: impl Into<String>) -> ErrorDetail {
        ErrorDetail::new(code, stage, Outcome::Rejected, message)
    }

    /// An error of a request that may have been applied.
    pub fn unknown(code: ErrorCode, stage: Stage, message: impl Into<String>) -> ErrorDetail {
        ErrorDetail::new(code, stage, Outcome::Unknown, message)
    }

    /// Adds the exact kind of error.
    #[must_use]
    pub fn with_reason(mut self, reason: ErrorReason) -> ErrorDetail {
        self.reason = Some(reason);
        self
    }

    /// The reason, if users see it in place of the code. An error that a release has reported by
    /// its code keeps that name and its exit code, since scripts depend on both.
    pub fn shown_reason(&self) -> Option<ErrorReason> {
        self.reason.filter(|reason| {
            !matches!(
                reason,
                ErrorReason::TieredStorage | ErrorReason::InvalidSetting | ErrorReason::Quota
            )
        })
    }

    /// The name that users see: that of [`ErrorDetail::shown_reason`], or else the code's.
    pub fn name(&self) -> &'static str {
        self.shown_reason().map_or(self.code.name(), ErrorReason::name)
    }

    /// Adds the leader and its address.
    #[must_use]
    pub fn with_leader(mut self, leader: Option<NodeId>, address: Option<String>) -> ErrorDetail {
        self.leader = leader;
        self.leader_address = address;
        self
    }

    /// Adds after how many milliseconds the client should try again.
    #[must_use]
    pub fn with_retry_after_ms(mut self, milliseconds: u32) -> ErrorDetail {
        self.retry_after_ms = Some(milliseconds);
        self
    }

    /// Adds the name of the node that reports the error.
    #[must_use]
    pub fn with_node(mut self, node: impl Into<String>) -> ErrorDetail {
        self.node = Some(node.into());
        self
    }

    /// Whether the same request may succeed later or elsewhere; see [`ErrorCode::is_retryable`].
    pub const fn is_retryable(&self) -> bool {
        self.code.is_retryable()
    }
}

impl fmt::Display for ErrorDetail {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({} at {}", self.message, self.name(), self.stage)?;
        if let Some(node) = &self.node {
            write!(f, " of node {node}")?;
        }
        match self.outcome {
            Outcome::Rejected => f.write_str(", not applied")?,
            Outcome::Unknown => f.write_str(", may have been applied")?,
        }
        match (&self.leader, &self.leader_address) {
            (Some(leader), Some(address)) => {
                write!(f, "; the leader is node {leader} at {address}")?
            }
            (Some(leader), None) => write!(f, "; the leader is node {leader}")?,
            (None, Some(address)) => write!(f, "; the leader is at {address}")?,
            (None, None) => {}
        }
        f.write_str(")")
    }
}

impl std::error::Error for ErrorDetail {}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    /// Version 1's numbers and names: clients of every version must read them.
    #[test]
    fn golden_numbers() {
        let listed: Vec<String> =
            ErrorCode::ALL.iter().map(|c| format!("{}={}", c.number(), c.name())).collect();
        assert_eq!(
            listed.join(" "),
            "1=internal 2=not_leader 3=no_leader 4=unknown_topic 5=unknown_partition \
             6=topic_exists 7=invalid_topic_name 8=invalid_argument 9=invalid_batch \
             10=batch_too_large 11=offset_out_of_range 12=not_yet_available 13=overloaded \
             14=out_of_order_sequence 15=invalid_producer_epoch 16=unknown_producer_id 17=timeout \
             18=unavailable 19=shutting_down 20=disk_full 21=corrupt_data 22=unsafe_refused \
             23=wrong_cluster 24=unsupported 25=not_in_sync 26=single_not_allowed 27=unknown_node \
             28=unknown_group 29=group_in_use 30=unauthenticated 31=permission_denied"
        );
        let stages: Vec<String> =
            Stage::ALL.iter().map(|s| format!("{}={}", s.number(), s.name())).collect();
        assert_eq!(
            stages.join(" "),
            "1=client 2=connection 3=service 4=admission 5=replication 6=storage 7=apply \
             8=bootstrap"
        );
        let outcomes: Vec<String> =
            Outcome::ALL.iter().map(|o| format!("{}={}", o.number(), o.name())).collect();
        assert_eq!(outcomes.join(" "), "1=rejected 2=unknown");
    }

    #[test]
    fn numbers_and_names_lead_back() {
        for &code in ErrorCode::ALL {
            assert_eq!(ErrorCode::from_number(code.number()), Some(code));
            assert_eq!(ErrorCode::from_name(code.name()), Some(code));
        }
        for &stage in Stage::ALL {
            assert_eq!(Stage::from_number(stage.number()), Some(stage));
            assert_eq!(Stage::from_name(stage.name()), Some(stage));
        }
        assert_eq!(ErrorCode::from_number(0), None, "0 is protobuf's \"not set\"");
        assert_eq!(ErrorCode::from_number(u16::MAX), None);
        let names: BTreeSet<&str> = ErrorCode::ALL.iter().map(|c| c.name()).collect();
        assert_eq!(names.len(), ErrorCode::ALL.len());
    }

    #[test]
    fn display_says_what_where_and_whether() {
        let error =
            ErrorDetail::unknown(ErrorCode::Timeout, Stage::Replication, "no quorum answered")
                .with_leader(Some(NodeId(2)), Some("b:9".into()))
                .with_node("a");
        assert_eq!(
            error.to_string(),
            "no quorum answered (timeout at replication of node a, may have been applied; the \
             leader is node 2 at b:9)"
        );
        let error = ErrorDetail::rejected(
            ErrorCode::UnknownTopic,
            Stage::Service,
            "topic x is unknown; create it first",
        );
        assert_eq!(
            error.to_string(),
            "topic x is unknown; create it first (unknown_topic at service, not applied)"
        );
        assert!(!error.is_retryable());
    }

    #[test]
    fn a_long_message_is_cut_between_characters() {
        let error = ErrorDetail::rejected(
            ErrorCode::Internal,
            Stage::Client,
            "ä".repeat(ERROR_MESSAGE_BYTES_MAX),
        );
        assert_eq!(error.message.len(), ERROR_MESSAGE_BYTES_MAX);
        let error = ErrorDetail::rejected(
            ErrorCode::Internal,
            Stage::Client,
            format!("x{}", "ä".repeat(2000)),
        );
        assert_eq!(error.message.len(), ERROR_MESSAGE_BYTES_MAX - 1);
    }
}
