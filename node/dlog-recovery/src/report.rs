//! [`Report`]: what one survivor has, as a file that the others can read.
//!
//! The file is the version of dlog, the report in bincode, and a CRC32C. Only that version reads
//! it, since another one could make another plan. Ids, terms, indexes and offsets are plain numbers
//! here.

use crate::state::Entries;
use bincode::{Decode, Encode};
use bytes::Bytes;
use dlog_consensus::Membership;
use dlog_core::write::LogPoint;
use dlog_core::{Frame, FrameKind, LogId, LogIndex, Offset, ReplicaId, Term};
use dlog_replication::Catalogue;
use std::collections::{BTreeMap, BTreeSet};

const HEADER: &str = concat!("dlog recovery report ", env!("CARGO_PKG_VERSION"), "\n");

/// What the operator has decided. It must be the same on all survivors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Encode, Decode)]
pub struct Choices {
    /// Their names. All other nodes are lost.
    pub survivors: BTreeSet<String>,
    /// The least number of offsets that a forced log skips.
    pub gap: u64,
    /// Whether the directories may have lost what they had synced.
    pub is_rolled_back: bool,
    /// The partitions, as `TOPIC/N`, that may go on without the records of their damaged replicas.
    pub discarded: BTreeSet<String>,
}

/// It has no `Debug`, because the catalogue holds hashes of secrets.
#[derive(Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Report {
    pub choices: Choices,
    /// When it was made, in milliseconds since the Unix epoch.
    pub at_ms: i64,
    pub name: String,
    pub node: u32,
    pub cluster: [u8; 16],
    /// The number and the random value of the node's last start.
    pub boot: (u64, u64),
    /// The last journal group of each shard.
    pub(crate) groups: BTreeMap<u16, u64>,
    /// For each other node: the last start that this one has seen, and the groups that it has
    /// reported.
    pub(crate) peers: BTreeMap<u32, (u64, BTreeMap<u16, u64>)>,
    /// Whether a shard or the state store is lost.
    pub(crate) is_damaged: bool,
    pub replicas: Vec<ReplicaReport>,
}

/// A replica after its last entry, committed or not.
#[derive(Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct ReplicaReport {
    pub(crate) replica: u64,
    /// `None` for a state whose log is lost.
    pub log: Option<u64>,
    /// Whether an earlier recovery has left it out.
    pub is_aside: bool,
    /// Why its log can't be used.
    pub damage: Option<String>,
    pub(crate) term: u64,
    pub(crate) commit: u64,
    pub(crate) last: u64,
    pub(crate) end: u64,
    pub(crate) crc: u32,
    /// The term of the entries from each of these indexes on.
    pub(crate) terms: BTreeMap<u64, u64>,
    /// The membership as of the commit index, and each later one.
    pub(crate) memberships: Vec<Vec<u8>>,
    /// The recent ones, by producer and number.
    pub(crate) transactions: BTreeMap<(i64, u64), Transaction>,
    /// A state counts even if its log is damaged.
    pub(crate) state: Option<Entries>,
}

#[derive(Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub(crate) struct Transaction {
    pub(crate) epoch: i16,
    /// The index of its marker, and whether that commits.
    pub(crate) marker: Option<(u64, bool)>,
}

impl Report {
    pub fn encode(&self) -> Vec<u8> {
        let mut bytes = HEADER.as_bytes().to_vec();
        bincode::encode_into_std_write(self, &mut bytes, bincode::config::standard())
            .expect("a vector takes all");
        bytes.extend(crc32c::crc32c(&bytes).to_le_bytes());
        bytes
    }

    /// # Errors
    /// What is wrong with the file.
    pub fn decode(bytes: &[u8]) -> Result<Report, &'static str> {
        let checked = bytes
            .split_last_chunk()
            .filter(|(body, crc)| crc32c::crc32c(body).to_le_bytes() == **crc);
        let (body, _) = checked.ok_or("it is damaged, or was not copied whole")?;
        let decode = |body| bincode::decode_from_slice(body, bincode::config::standard()).ok();
        let (report, _) = body
            .strip_prefix(HEADER.as_bytes())
            .and_then(decode)
            .ok_or("another version of dlog wrote it")?;
        Ok(report)
    }
}

impl ReplicaReport {
    pub fn id(&self) -> ReplicaId {
        ReplicaId(self.replica)
    }

    /// The catalogue after the last entry of a replica of group 0, if that could be read.
    pub fn catalogue(&self) -> Option<Catalogue> {
        Catalogue::load(LogIndex(self.last), &self.state.as_ref()?.0).ok()
    }

    pub(crate) fn is_usable(&self) -> bool {
        self.damage.is_none() || self.state.is_some()
    }

    pub(crate) fn term_at(&self, index: u64) -> u64 {
        self.terms.range(..=index).next_back().map_or(0, |(_, term)| *term)
    }

    pub(crate) fn last_point(&self) -> LogPoint {
        let term = Term(self.term_at(self.last));
        LogPoint { index: LogIndex(self.last), term, next_offset: Offset(self.end), crc: self.crc }
    }

    /// The empty entries that would make this replica equal to `other`; `None` if it differs in
    /// anything else. Each election adds such an entry, so nodes that stop in turn differ by a few.
    /// By the chain of CRCs, equal ends mean equal logs.
    pub(crate) fn empty_entries_up_to(&self, other: &ReplicaReport) -> Option<Vec<Frame>> {
        let log = LogId(self.log.unwrap_or_default());
        let mut last = self.last_point();
        let mut frames = Vec::new();
        for index in self.last + 1..=other.last {
            let term = Term(*other.terms.get(&index)?);
            let frame = Frame::new(
                log,
                FrameKind::NoOp,
                term,
                LogIndex(index),
                last.next_offset,
                0,
                last.crc,
                Bytes::new(),
            );
            last = frame.point();
            frames.push(frame);
        }
        (self.damage.is_none() && last == other.last_point()).then_some(frames)
    }

    /// Whether it has all that another replica knows to be committed.
    pub(crate) fn has_committed_of(&self, other: &ReplicaReport) -> bool {
        other.commit <= self.commit
            || (other.commit <= self.last
                && self.term_at(other.commit) == other.term_at(other.commit))
    }

    pub(crate) fn memberships(&self) -> impl Iterator<Item = Membership> {
        self.memberships
            .iter()
            .map(|bytes| Membership::decode(bytes).expect("the survey has encoded it"))
    }
}
