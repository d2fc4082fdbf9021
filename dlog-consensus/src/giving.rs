//! [`Giving`]: answers the requests of other replicas for frames that their disks have lost.
//!
//! No vote and no ack is involved, and the asker checks terms and CRCs. So even a replica that
//! can't start gives what it can read, and replicas that are damaged in different places repair
//! each other.

use crate::input::FetchError;
use crate::message::{PeerMessage, WireEntry};
use crate::output::{FetchId, Output};
use dlog_core::{Frame, LogIndex};
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

/// The ids of these reads begin here, so they can't collide with those of appends.
const FETCHES_FROM: u64 = 1 << 62;

/// The pending reads, each with its blank answer. Each peer has at most one.
#[derive(Debug, Default)]
pub(crate) struct Giving {
    reads: BTreeMap<FetchId, PeerMessage>,
    count: u64,
}

impl Giving {
    pub(crate) fn owns(fetch: FetchId) -> bool {
        fetch.0 >= FETCHES_FROM
    }

    /// Reads the frames after the answer's index, or refuses. `has` goes from the log's local start
    /// to its last written frame.
    pub(crate) fn begin(
        &mut self,
        answer: PeerMessage,
        through: LogIndex,
        has: RangeInclusive<LogIndex>,
        bytes_max: usize,
    ) -> Output {
        let peer = answer.to;
        let from = answer.index.next();
        let to = through.min(*has.end()).next();
        if answer.index < *has.start() || from >= to {
            return Output::Send { message: PeerMessage { reject: true, ..answer } };
        }
        self.reads.retain(|_, pending| pending.to != peer);
        self.count += 1;
        let fetch = FetchId(FETCHES_FROM + self.count);
        self.reads.insert(fetch, answer);
        Output::ReadEntries { fetch, from, to, max_bytes: bytes_max as u64, peer }
    }

    pub(crate) fn finish(
        &mut self,
        fetch: FetchId,
        result: Result<Vec<Frame>, FetchError>,
    ) -> Option<Output> {
        let answer = self.reads.remove(&fetch)?;
        let follows = |frames: &Vec<Frame>| {
            frames.first().is_some_and(|frame| frame.index == answer.index.next())
        };
        let entries =
            Vec::from_iter(result.ok().filter(follows).iter().flatten().map(WireEntry::of_frame));
        Some(Output::Send {
            message: PeerMessage { reject: entries.is_empty(), entries, ..answer },
        })
    }
}
