//! Transactions are whole, happen once, and only committed ones are read.
//!
//! Each transaction is a *transfer*: it takes the next input of its transactional id, writes a
//! debit to one topic and the credits to another, and commits the offset after that input.

pub mod cuts;

use crate::clients::batches::key_of;
use dlog_core::transaction::{Abort, Marker};
use dlog_core::{BatchHeader, Frame, FrameKind, LogId, LogIndex, Offset, ProducerId};
use dlog_storage::BatchRead;
use std::collections::{BTreeMap, BTreeSet};

#[derive(Debug)]
struct Transfer {
    id: usize,
    input: i64,
    /// The log of each batch that isn't known to be committed, by its fingerprint.
    missing: BTreeMap<u64, LogId>,
    /// Whether its producer has asked to commit.
    may_commit: bool,
    /// Whether it has committed, by the first marker, answer or read that showed it.
    result: Option<bool>,
}

/// A transactional batch in a log.
#[derive(Clone, Copy, Debug)]
struct Stored {
    key: u64,
    producer: ProducerId,
    next: Offset,
    /// What its marker says.
    commits: Option<bool>,
}

#[derive(Debug, Default)]
struct Log {
    batches: BTreeMap<Offset, Stored>,
    /// The batches without a marker.
    open: BTreeMap<ProducerId, Vec<Offset>>,
    last: LogIndex,
    /// Frames were dropped before anybody saw them, so nothing more can be said.
    is_blind: bool,
}

/// What is known of one transactional id.
#[derive(Debug, Default)]
struct Progress {
    /// The inputs of its committed transfers.
    moved: BTreeSet<i64>,
    /// The least committed offset that a fetch may return from now on.
    known: i64,
    /// The greatest one that a fetch has returned.
    fetched: i64,
}

/// The transfers of a run.
#[derive(Debug, Default)]
pub struct Transactions {
    transfers: Vec<Transfer>,
    by_batch: BTreeMap<u64, usize>,
    logs: BTreeMap<LogId, Log>,
    ids: BTreeMap<usize, Progress>,
    /// What the markers of each transaction have said, by its id and number.
    decisions: BTreeMap<(String, u64), bool>,
    cuts: Vec<cuts::Cut>,
}

impl Transactions {
    /// The number of the next transfer.
    pub fn next(&self) -> usize {
        self.transfers.len()
    }

    /// A producer begins the next transfer, with batches of these fingerprints.
    pub fn begun(&mut self, id: usize, input: i64, batches: BTreeMap<u64, LogId>) {
        self.by_batch.extend(batches.keys().map(|key| (*key, self.transfers.len())));
        self.transfers.push(Transfer {
            id,
            input,
            missing: batches,
            may_commit: false,
            result: None,
        });
    }

    /// Its producer asks to commit a transfer.
    pub fn commit_asked(&mut self, transfer: usize) {
        self.transfers[transfer].may_commit = true;
    }

    /// Its producer is told that a transfer has ended.
    ///
    /// # Errors
    /// If a log says otherwise.
    pub fn ended(&mut self, transfer: usize, commits: bool) -> Result<(), String> {
        let Transfer { id, input, .. } = self.transfers[transfer];
        let progress = self.ids.entry(id).or_default();
        progress.known = progress.known.max(if commits { input + 1 } else { 0 });
        self.decide(transfer, commits)
    }

    fn decide(&mut self, number: usize, commits: bool) -> Result<(), String> {
        let transfer = &mut self.transfers[number];
        let Transfer { id, input, .. } = *transfer;
        match transfer.result.replace(commits) {
            Some(known) if known == commits => Ok(()),
            Some(_) => Err(format!(
                "transaction {number} of id {id} is torn: it has both committed and aborted"
            )),
            None if commits && !transfer.may_commit => Err(format!(
                "transaction {number} of id {id} is torn: it has committed before its producer \
                 asked"
            )),
            None if commits && !self.ids.entry(id).or_default().moved.insert(input) => Err(
                format!("transaction {number} of id {id} has moved input {input} a second time"),
            ),
            None => Ok(()),
        }
    }

    /// A marker leaves a coordinator.
    ///
    /// # Errors
    /// If an earlier one of the same transaction said the opposite.
    pub fn marker_sent(&mut self, id: &str, marker: &Marker) -> Result<(), String> {
        match *self.decisions.entry((id.to_owned(), marker.number)).or_insert(marker.commits) {
            commits if commits == marker.commits => Ok(()),
            _ => Err(format!(
                "the markers of transaction {} of {id} contradict each other",
                marker.number
            )),
        }
    }

    /// The least committed offset that a fetch may return if it begins now.
    pub fn least_offset(&self, id: usize) -> i64 {
        self.ids.get(&id).map_or(0, |progress| progress.known)
    }

    /// A fetch has returned a stable offset.
    ///
    /// # Errors
    /// If it is below `least`.
    pub fn fetched(&mut self, id: usize, least: i64, offset: i64) -> Result<(), String> {
        let progress = self.ids.entry(id).or_default();
        (progress.known, progress.fetched) =
            (progress.known.max(offset), progress.fetched.max(offset));
        match offset < least {
            true => Err(format!(
                "a transaction of id {id} has committed offset {least}, and a fetch returns \
                 {offset}"
            )),
            false => Ok(()),
        }
    }

    /// Takes the next committed frame of a log.
    ///
    /// # Errors
    /// If a marker contradicts what is known, or retention passes an open transaction.
    pub fn committed(&mut self, log: LogId, frame: &Frame) -> Result<(), String> {
        let known = self.logs.entry(log).or_default();
        known.is_blind |= std::mem::replace(&mut known.last, frame.index).next() != frame.index;
        match frame.kind {
            _ if known.is_blind => Ok(()),
            FrameKind::Records => self.batch_committed(log, frame),
            FrameKind::LogStart => {
                let start = <u64 as prost::Message>::decode(frame.payload.clone())
                    .map_err(|error| error.to_string())?;
                match known.open.values().flatten().find(|offset| offset.0 < start) {
                    Some(offset) => Err(format!(
                        "the log starts at {start}, behind the open transaction at {offset}"
                    )),
                    None => Ok(()),
                }
            }
            _ => Ok(()),
        }
    }

    fn batch_committed(&mut self, log: LogId, frame: &Frame) -> Result<(), String> {
        let header = BatchHeader::decode(&frame.payload).map_err(|error| error.to_string())?;
        let (known, producer) = (self.logs.entry(log).or_default(), ProducerId(header.producer_id));
        if !header.is_control() {
            if header.is_transactional() {
                let stored = Stored {
                    key: key_of(&frame.payload),
                    producer,
                    next: frame.next_offset(),
                    commits: None,
                };
                known.batches.insert(frame.base_offset, stored);
                known.open.entry(producer).or_default().push(frame.base_offset);
            }
            return Ok(());
        }
        let (commits, mut keys) = (Marker::batch_commits(&frame.payload), Vec::new());
        for offset in known.open.remove(&producer).unwrap_or_default() {
            let stored = known.batches.get_mut(&offset).expect("an open batch is stored");
            stored.commits = Some(commits);
            keys.push(stored.key);
        }
        keys.into_iter().try_for_each(|key| {
            let transfer = self.by_batch[&key];
            self.transfers[transfer].missing.remove(&key);
            self.decide(transfer, commits)
        })
    }

    /// A committed reader has got these batches from a replica that knows the entries up to
    /// `as_of`. Returns how many of them are aborted.
    ///
    /// # Errors
    /// If one is open, or if the aborts hide other batches than the aborted ones.
    pub fn read(&mut self, log: LogId, read: &BatchRead, as_of: LogIndex) -> Result<u64, String> {
        let (mut kafka, mut aborted) = (KafkaFilter::new(&read.aborts), 0);
        let mut shown = read.clone();
        dlog_shard::read::drop_hidden(&mut shown);
        let mut shown = shown.batches.iter().peekable();
        for batch in &read.batches {
            let header = BatchHeader::decode(batch).map_err(|error| error.to_string())?;
            let (at, is_hidden) = (header.base_offset, shown.next_if_eq(&batch).is_none());
            if kafka.hides(&header, batch) != is_hidden {
                return Err(format!(
                    "Kafka's clients and dlog's differ on the transaction at {at}: {:?}",
                    read.aborts
                ));
            }
            let known = self.logs.entry(log).or_default();
            if known.is_blind || header.is_control() {
                continue;
            }
            let stored = known.batches.range(..=at).next_back().map(|(_, stored)| *stored);
            match stored.filter(|stored| at < stored.next) {
                None if is_hidden => {
                    return Err(format!("the batch at {at} is hidden, and in no transaction"));
                }
                None => {}
                Some(Stored { commits: None, .. }) if as_of <= known.last => {
                    return Err(format!(
                        "the batch at {at} was read while its transaction is open"
                    ));
                }
                // The replica has applied a marker that isn't in any segment yet.
                Some(Stored { commits: None, key, .. }) => {
                    self.decide(self.by_batch[&key], !is_hidden)?
                }
                Some(Stored { commits: Some(commits), .. }) if commits == is_hidden => {
                    return Err(format!(
                        "the batch at {at}: its transaction commits: {commits}, {:?}",
                        read.aborts
                    ));
                }
                Some(_) => aborted += u64::from(is_hidden),
            }
        }
        Ok(aborted)
    }

    /// After every producer has ended with a fetch: each committed transfer is whole, and the
    /// committed offsets count them.
    ///
    /// # Errors
    /// Names what is missing.
    pub fn finish(&self) -> Result<(), String> {
        let is_seen = |log: &LogId| self.logs.get(log).is_none_or(|log| !log.is_blind);
        for (number, transfer) in
            self.transfers.iter().enumerate().filter(|(_, it)| it.result == Some(true))
        {
            if let Some(log) = transfer.missing.values().find(|log| is_seen(log)) {
                return Err(format!(
                    "transaction {number} of id {} is torn: log {log} lacks a batch",
                    transfer.id
                ));
            }
        }
        let is_all_seen = self.logs.keys().all(is_seen);
        if is_all_seen {
            self.cuts.iter().try_for_each(|cut| self.check_cut(cut))?;
        }
        for (id, Progress { moved, fetched, .. }) in &self.ids {
            let is_ahead = moved.last().is_some_and(|last| last >= fetched);
            if is_ahead || (is_all_seen && moved.len() as i64 != *fetched) {
                return Err(format!(
                    "the transactions of id {id} have moved {moved:?}, and its offset is {fetched}"
                ));
            }
        }
        Ok(())
    }
}

/// How Kafka's clients use the aborts of an answer: a producer's batches are dropped from an
/// abort's first offset until they see its marker.
struct KafkaFilter<'a> {
    aborts: std::iter::Peekable<std::slice::Iter<'a, Abort>>,
    dropped: BTreeSet<ProducerId>,
}

impl<'a> KafkaFilter<'a> {
    fn new(aborts: &'a [Abort]) -> KafkaFilter<'a> {
        KafkaFilter { aborts: aborts.iter().peekable(), dropped: BTreeSet::new() }
    }

    fn hides(&mut self, header: &BatchHeader, batch: &[u8]) -> bool {
        while let Some(abort) = self.aborts.next_if(|abort| abort.first < header.next_offset()) {
            self.dropped.insert(abort.producer);
        }
        let producer = ProducerId(header.producer_id);
        if header.is_control() && !Marker::batch_commits(batch) {
            self.dropped.remove(&producer);
        }
        header.is_control() || (header.is_transactional() && self.dropped.contains(&producer))
    }
}
