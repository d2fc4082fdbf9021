//! [`Pass`]: reads letters in batches, and carries out the steps of a [`Redrive`] for each.

use crate::changing::{Change, Report};
use crate::ranges::length;
use crate::records::{JobRecord, Records};
use crate::redrive::{Action, Letter, Redrive, Step};
use crate::sender::Sender;
use dlog_client::v1::{JobRange, LetterChange};
use dlog_client::{Error, ErrorCode, Offset};
use dlog_core::limits::MIB;
use dlog_protocol::dead_letter::Origin;

const BATCH_LETTERS_MAX: usize = 1_000;
const BATCH_BYTES_MAX: usize = 8 * MIB;

/// What the queue knows of the letters in some ranges.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// Each offset has one, and its job's record is gone.
    Remembered,
    /// Each offset has one, and the queue doesn't remember its job.
    Counted,
    /// Other records may be among them.
    Unread,
}

/// A record of the dead-letter topic, with its origin if it is one of the queue's letters.
type Read = (JobRecord, Option<Origin>);

pub struct Pass<'a> {
    change: &'a Change<'a>,
    report: &'a mut Report,
    sender: Sender<'a>,
    /// How many letters were not sent, and why the first wasn't.
    failures: Option<(u64, String)>,
    unclaimed: usize,
    is_stopped: bool,
}

impl<'a> Pass<'a> {
    pub fn new(change: &'a Change<'a>, report: &'a mut Report) -> Pass<'a> {
        let sender = Sender::new(change);
        Pass { change, report, sender, failures: None, unclaimed: 0, is_stopped: false }
    }

    pub async fn run(&mut self, ranges: Vec<JobRange>, kind: Kind) -> Result<(), Error> {
        let mut missing: u64 =
            if kind == Kind::Unread { 0 } else { ranges.iter().map(length).sum() };
        let mut records = Records::new(self.change.client, ranges);
        while !self.is_stopped {
            let batch = match self.read(&mut records).await {
                Err(error) if error.code() == ErrorCode::PermissionDenied => {
                    self.report
                        .problems
                        .push(format!("dead letters are left out: {}", error.detail().message));
                    break;
                }
                batch => batch?,
            };
            if batch.is_empty() {
                if missing > 0 {
                    let text = format!(
                        "{missing} dead jobs had only their letters, and have lost those; discard \
                         them"
                    );
                    self.report.problems.push(text);
                }
                break;
            }
            if (self.change.is_stopped)() {
                (self.report.interrupted, self.is_stopped) = (true, true);
                break;
            }
            missing = missing.saturating_sub(own(&batch).len() as u64);
            self.handle(&batch, kind).await?;
        }
        Ok(())
    }

    async fn read(&self, records: &mut Records) -> Result<Vec<Read>, Error> {
        let mut batch = Vec::new();
        let mut bytes = 0;
        while batch.len() < BATCH_LETTERS_MAX
            && bytes < BATCH_BYTES_MAX
            && let Some(found) = records.next().await?
        {
            let origin = Origin::of(&found.record).filter(|it| it.queue == self.change.queue);
            bytes += found.record.value.as_ref().map_or(0, |value| value.len());
            batch.push((found, origin));
        }
        Ok(batch)
    }

    async fn handle(&mut self, batch: &[Read], kind: Kind) -> Result<(), Error> {
        let mut letters = Vec::new();
        for (found, origin) in batch {
            let mut job = None;
            if let Some(origin) = origin {
                let topic_id = self.sender.prepare(&origin.topic).await?;
                // The queue may have remembered the job since it was listed.
                if kind != Kind::Remembered {
                    job = topic_id.and_then(|topic_id| job_of(topic_id, origin));
                }
            }
            letters.push(Letter { covered: found.covered.clone(), is_own: origin.is_some(), job });
        }
        if self.change.is_dry_run {
            self.count(batch).await;
            return Ok(());
        }
        self.redrive(batch, letters).await
    }

    /// Reports what a real run would do.
    async fn count(&mut self, batch: &[Read]) {
        if self.change.discards() {
            self.report.discarded += own(batch).len() as u64;
        } else {
            self.send(batch, &own(batch)).await;
        }
    }

    async fn redrive(&mut self, batch: &[Read], letters: Vec<Letter>) -> Result<(), Error> {
        let admin = self.change.client.admin();
        let queue = self.change.queue;
        let action = if self.change.discards() { Action::Discard } else { Action::Retry };
        let (mut redrive, mut step) = Redrive::begin(action, letters);
        let mut settled = Ok(());
        loop {
            step = match step {
                Step::Claim(letters) => redrive.claimed(
                    &admin.change_letters(queue, LetterChange::Claim, &letters).await?.claimed,
                ),
                Step::Send(indexes) => redrive.sent(&self.send(batch, &indexes).await),
                Step::Settle(change, letters) => {
                    settled = admin.change_letters(queue, change, &letters).await.map(drop);
                    redrive.settled(settled.is_ok())
                }
                Step::Release(letters) => {
                    self.unclaimed += redrive.unclaimed();
                    self.report.discarded += redrive.discarded() as u64;
                    let released =
                        admin.change_letters(queue, LetterChange::Release, &letters).await;
                    return settled.and(released.map(drop));
                }
            };
        }
    }

    /// Sends some letters of a batch, and returns whether each was acknowledged.
    async fn send(&mut self, batch: &[Read], indexes: &[usize]) -> Vec<bool> {
        let letter = |index: &usize| {
            let (found, origin) = &batch[*index];
            (origin.clone().expect("only the queue's letters are sent"), found.record.clone())
        };
        let results = self.sender.send(indexes.iter().map(letter).collect()).await;
        let mut are_acknowledged = vec![false; indexes.len()];
        for (at, result) in results.into_iter().enumerate() {
            let Err(unsent) = result else {
                are_acknowledged[at] = true;
                self.report.from_letters += 1;
                continue;
            };
            let JobRange { topic, partition, first, .. } = batch[indexes[at]].0.place();
            let why = || {
                format!("letter {first} of {topic}/{partition}: {}", unsent.text(self.change.queue))
            };
            self.failures.get_or_insert_with(|| (0, why())).0 += 1;
            // After a timeout, each further batch would wait as long.
            self.is_stopped |= unsent.is_timeout();
        }
        are_acknowledged
    }

    /// Completes the report.
    pub async fn finish(self) {
        let Pass { change, report, sender, failures, unclaimed, .. } = self;
        if unclaimed > 0 {
            report.problems.push(format!(
                "{unclaimed} letters are left to another command, or are just being written"
            ));
        }
        if let Some((count, first)) = failures {
            report.problems.push(format!(
                "{count} letters were not sent; retry once the cause is removed, or discard them; \
                 {first}"
            ));
        }
        for topic in sender.written {
            let Ok(groups) = change.client.admin().list_group_names(Some(&topic)).await else {
                report.other_readers.insert(format!("unknown readers of {topic}"));
                continue;
            };
            report
                .other_readers
                .extend(groups.into_iter().map(|it| it.group).filter(|name| name != change.queue));
        }
    }
}

/// The indexes of the queue's letters.
fn own(batch: &[Read]) -> Vec<usize> {
    (0..batch.len()).filter(|index| batch[*index].1.is_some()).collect()
}

/// `None` if no job can have the offset in these headers.
fn job_of(topic_id: u64, &Origin { partition, offset, .. }: &Origin) -> Option<JobRange> {
    let job =
        || JobRange { topic_id, partition, first: offset, end: offset + 1, ..JobRange::default() };
    (offset < Offset::MAX.0).then(job)
}
