//! [`Id`]: what is stored of one transactional id, and the rules by which it changes.

use super::{GROUPS_MAX, PARTITIONS_MAX, Target, TransactionError, TransactionState};
use dlog_core::ProducerId;
use dlog_core::transaction::{Marker, ProducerEpoch};
use std::collections::BTreeSet;
use std::time::Duration;

/// Invariant: the number of `open` is `number`, and that of `ending` is the one before or the same.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Id {
    /// Its epoch is -1 until the first request has raised it.
    pub producer: ProducerEpoch,
    pub timeout: Duration,
    /// The number of the newest transaction.
    pub number: u64,
    /// The epoch before, if its producer may not have learned the present one.
    pub replaced: Option<ProducerEpoch>,
    pub last: Option<Last>,
    pub open: Option<Transaction>,
    pub ending: Option<Ending>,
    /// When it last changed, in milliseconds since the Unix epoch.
    pub used_ms: i64,
}

/// How the last transaction has ended, for a request that is repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Last {
    pub producer: ProducerEpoch,
    pub commits: bool,
    /// Whether the timeout or an operator has ended it.
    pub is_forced: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Transaction {
    pub began_ms: i64,
    /// When it times out, once a wall clock that can be trusted has said so.
    pub deadline_ms: Option<i64>,
    pub targets: BTreeSet<Target>,
}

/// A transaction that is decided. Some of its markers may be missing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ending {
    pub transaction: Transaction,
    pub marker: Marker,
    pub decided_ms: i64,
}

impl Id {
    pub fn new(id: ProducerId) -> Id {
        let producer = ProducerEpoch { id, epoch: -1 };
        let timeout = Duration::ZERO;
        Id {
            producer,
            timeout,
            number: 0,
            replaced: None,
            last: None,
            open: None,
            ending: None,
            used_ms: 0,
        }
    }

    pub fn is_idle(&self) -> bool {
        self.open.is_none() && self.ending.is_none()
    }

    pub fn state(&self) -> TransactionState {
        match (&self.ending, &self.open, self.last) {
            (Some(ending), ..) if ending.marker.commits => TransactionState::Committing,
            (Some(_), ..) => TransactionState::Aborting,
            (None, Some(_), _) => TransactionState::Open,
            (None, None, Some(last)) if last.commits => TransactionState::Committed,
            (None, None, Some(_)) => TransactionState::Aborted,
            (None, None, None) => TransactionState::Empty,
        }
    }

    /// Checks that a producer has the present epoch, and that this isn't one that only fences.
    pub fn check(&self, producer: ProducerEpoch, epoch_max: i16) -> Result<(), TransactionError> {
        if producer == self.producer && producer.epoch <= epoch_max {
            Ok(())
        } else if producer.id == self.producer.id
            || self.replaced.is_some_and(|before| before.id == producer.id)
        {
            Err(TransactionError::Fenced)
        } else {
            Err(TransactionError::WrongProducerId)
        }
    }

    /// Adds targets to the open transaction, which it opens if necessary. Returns whether any is
    /// new.
    pub fn register(&mut self, targets: &[Target], wall_ms: i64) -> Result<bool, TransactionError> {
        let known = self.open.as_ref().map(|open| &open.targets);
        let new: BTreeSet<&Target> =
            targets.iter().filter(|new| known.is_none_or(|all| !all.contains(new))).collect();
        if new.is_empty() && known.is_some() {
            return Ok(false);
        }
        // Groups are sorted behind partitions.
        let is_group = |target: &&Target| matches!(target, Target::Group(_));
        let groups = known
            .into_iter()
            .flatten()
            .rev()
            .take_while(is_group)
            .chain(new.iter().copied().filter(is_group))
            .count();
        if groups > GROUPS_MAX
            || known.map_or(0, BTreeSet::len) + new.len() - groups > PARTITIONS_MAX
        {
            return Err(TransactionError::TooLarge);
        }
        self.number += u64::from(self.open.is_none());
        let open = self.open.get_or_insert_with(|| Transaction {
            began_ms: wall_ms,
            deadline_ms: None,
            targets: BTreeSet::new(),
        });
        open.targets.extend(new.into_iter().cloned());
        Ok(true)
    }

    /// Decides the open transaction, if there is one. No other may be ending then. With `fences`
    /// the present epoch ends too.
    pub fn decide(&mut self, last: Last, fences: bool, wall_ms: i64, epoch_max: i16) {
        if fences {
            self.replaced = Some(self.producer);
            self.producer.epoch = self.producer.epoch.min(epoch_max) + 1;
        }
        self.last = Some(last);
        if let Some(transaction) = self.open.take() {
            debug_assert!(self.ending.is_none(), "one transaction ends at a time");
            let marker =
                Marker { producer: self.producer, number: self.number, commits: last.commits };
            self.ending = Some(Ending { transaction, marker, decided_ms: wall_ms });
        }
    }
}
