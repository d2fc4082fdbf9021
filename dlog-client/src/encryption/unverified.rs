//! [`Unverified`]: a record that a reader refuses, and the [`Cause`].

use dlog_core::Offset;
use std::fmt;

/// A record that can't be opened and verified. It has nothing of the record's content.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Unverified {
    /// The topic that was read.
    pub topic: String,
    /// The partition that was read.
    pub partition: u32,
    /// The record's offset.
    pub offset: Offset,
    /// What is wrong with it.
    pub cause: Cause,
}

/// Why a record is refused. Numbers count the records of one data key, from 0.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Cause {
    /// It isn't encrypted.
    Plain,
    /// Its envelope or seal doesn't have the format; the text says how.
    Malformed(&'static str),
    /// It isn't as its producer sealed it; the text says which check failed.
    Changed(&'static str),
    /// No trusted key has signed it.
    Untrusted {
        /// Whether another key has.
        is_signed: bool,
    },
    /// It was written to another topic or partition.
    Misplaced {
        /// The topic that its envelope names.
        topic: String,
        /// The partition that its envelope names.
        partition: u32,
    },
    /// It is encrypted to none of the reader's keys.
    NotForKey,
    /// The reader has had it before.
    Repeated {
        /// Its number.
        number: u32,
    },
    /// The reader has had a later one before it.
    OutOfOrder {
        /// Its number.
        number: u32,
        /// The highest number so far.
        after: u32,
    },
    /// Records before it are missing.
    Gap {
        /// Its number.
        number: u32,
        /// The first number that is missing.
        expected: u32,
    },
}

impl Cause {
    /// A stable name in snake case.
    pub fn name(&self) -> &'static str {
        match self {
            Cause::Plain => "plain",
            Cause::Malformed(_) => "malformed",
            Cause::Changed(_) => "changed",
            Cause::Untrusted { .. } => "untrusted",
            Cause::Misplaced { .. } => "misplaced",
            Cause::NotForKey => "not_for_key",
            Cause::Repeated { .. } => "repeated",
            Cause::OutOfOrder { .. } => "out_of_order",
            Cause::Gap { .. } => "gap",
        }
    }

    pub(crate) fn hint(&self) -> &'static str {
        match self {
            Cause::Gap { .. } => {
                "if the topic is compacted, or was restored without its oldest records, give \
                 --allow-gaps"
            }
            Cause::Misplaced { .. } => {
                "if the topic was restored under another name, give the old one with --from-topic"
            }
            Cause::NotForKey => {
                "give that reader's key with --decrypt-with too, or go on with --skip-unverified"
            }
            Cause::Untrusted { is_signed: true } => {
                "add its producer's key to --trust, or go on with --skip-unverified"
            }
            _ => "find out who wrote or changed it; --skip-unverified goes on without it",
        }
    }
}

/// Completes a sentence that begins with "the record".
impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Cause::Plain => f.write_str("is plain, not encrypted"),
            Cause::Malformed(how) => write!(f, "is malformed: {how}"),
            Cause::Changed(how) => write!(f, "was changed: {how}"),
            Cause::Untrusted { is_signed: true } => {
                f.write_str("is signed by a key that isn't trusted")
            }
            Cause::Untrusted { is_signed: false } => {
                f.write_str("isn't signed, and only trusted producers are accepted")
            }
            Cause::Misplaced { topic, partition } => {
                write!(f, "was written to partition {partition} of topic {topic}")
            }
            Cause::NotForKey => f.write_str("is not encrypted for any of the given keys"),
            Cause::Repeated { number } => {
                write!(f, "is repeated: number {number} of its data key came before")
            }
            Cause::OutOfOrder { number, after } => {
                write!(f, "is out of order: number {number} of its data key comes after {after}")
            }
            Cause::Gap { number, expected } => {
                write!(
                    f,
                    "is behind a gap: it has number {number} of its data key, and {expected} is \
                     missing"
                )
            }
        }
    }
}

impl fmt::Display for Unverified {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Unverified { topic, partition, offset, cause } = self;
        write!(f, "the record at offset {offset} of partition {partition} of {topic} {cause}")
    }
}

impl std::error::Error for Unverified {}
