//! [`Pass`]: reads letters, and sends them back to their topics or discards them.
//!
//! A letter is claimed, sent, and then settled. So two retries at once send it once, and one that is
//! killed repeats at most a batch.

use super::changing::{Change, Report};
use super::length;
use super::ranges::{follows, pair};
use super::records::{Found, Records};
use dlog_client::queue::QueueSettings;
use dlog_client::v1::{GroupPosition, JobRange, LetterChange, LetterRange};
use dlog_client::{Codec, Delivery, Error, ErrorCode, Producer, ProducerOptions, Record, TimestampMs};
use dlog_core::limits::MIB;
use dlog_core::queue::progress_of;
use dlog_core::text::{command, flag};
use dlog_protocol::dead_letter::{self, NOT_COPIED, Origin};
use std::collections::{BTreeMap, BTreeSet};

const BATCH_LETTERS_MAX: usize = 1_000;
const BATCH_BYTES_MAX: usize = 8 * MIB;

/// What the queue knows of the letters in some ranges.
#[derive(Clone, Copy)]
pub enum Kind {
    /// Each offset has one, and its job's record is gone.
    Remembered,
    /// Each offset has one, and the queue doesn't remember its job.
    Counted,
    /// Other records may be among them.
    Unread,
}

pub struct Pass<'a> {
    change: &'a Change<'a>,
    /// Below level 8, letters are settled only in their order.
    old_topic: Option<String>,
    report: &'a mut Report,
    producer: Option<Producer>,
    /// The id of each topic of jobs and whether it is compacted, if it exists.
    topics: BTreeMap<String, Option<(u64, bool)>>,
    /// The topics that the queue reads.
    subscribed: Vec<String>,
    /// The topics that have got letters.
    written: BTreeSet<String>,
    /// How many letters were not sent, and why the first wasn't.
    failures: Option<(u64, String)>,
    /// How many letters could not be claimed.
    busy: usize,
    is_blocked: bool,
}

/// A record of the dead-letter topic, with its origin if it is to be sent or discarded.
type Letter = (Found, Option<Origin>);

impl<'a> Pass<'a> {
    pub fn new(change: &'a Change<'a>, old_topic: Option<String>, report: &'a mut Report) -> Pass<'a> {
        let (topics, written) = Default::default();
        Pass {
            change,
            old_topic,
            report,
            producer: None,
            subscribed: Vec::new(),
            busy: 0,
            topics,
            written,
            failures: None,
            is_blocked: false,
        }
    }

    pub async fn send(&mut self, ranges: Vec<JobRange>, kind: Kind) -> Result<(), Error> {
        if self.old_topic.is_some() && !ranges.is_empty() && self.change.jobs.is_some() {
            self.report.problems.push("single letters need `dlog cluster finish-upgrade`".to_owned());
            return Ok(());
        }
        if !ranges.is_empty() && !self.change.discards && self.subscribed.is_empty() {
            self.subscribed = self.change.client.admin().queue_definition(self.change.queue).await?.topics;
        }
        let expected =
            if matches!(kind, Kind::Remembered | Kind::Counted) { ranges.iter().map(length).sum() } else { 0 };
        let (mut records, mut meant) = (Records::new(self.change.client, ranges), 0);
        while !self.is_blocked {
            let batch = match self.read(&mut records).await {
                Err(error) if error.code() == ErrorCode::PermissionDenied => {
                    self.report.problems.push(format!("dead letters are left out: {}", error.detail().message));
                    break;
                }
                batch => batch?,
            };
            if batch.is_empty() {
                if let lost @ 1.. = expected.saturating_sub(meant) {
                    self.report
                        .problems
                        .push(format!("{lost} dead jobs had only their letters, and have lost those; discard them"));
                }
                break;
            }
            if (self.change.is_stopped)() {
                (self.report.interrupted, self.is_blocked) = (true, true);
                break;
            }
            meant += batch.iter().filter(|(_, origin)| origin.is_some()).count() as u64;
            self.handle(batch, kind).await?;
        }
        Ok(())
    }

    async fn read(&self, records: &mut Records) -> Result<Vec<Letter>, Error> {
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while batch.len() < BATCH_LETTERS_MAX
            && bytes < BATCH_BYTES_MAX
            && let Some(found) = records.next().await?
        {
            // The others are settled too, so that the next pass needn't read them.
            let origin = Origin::of(&found.record).filter(|it| it.queue == self.change.queue);
            bytes += found.record.value.as_ref().map_or(0, |value| value.len());
            batch.push((found, origin));
        }
        Ok(batch)
    }

    async fn discard(&mut self, batch: Vec<Letter>) -> Result<(), Error> {
        let own = batch.iter().filter(|(_, origin)| origin.is_some()).count() as u64;
        // Passing other queues' letters needs no entry in the audit log.
        let change = if own > 0 { LetterChange::Discard } else { LetterChange::Sent };
        if !self.change.is_dry_run {
            let settled = self.settle(change, batch.iter().map(|(found, _)| found.covered.clone()).collect()).await;
            if settled.is_err() {
                // A login that may not discard must not hold up a retry.
                let claimed = Vec::from_iter(batch.iter().map(|(found, _)| pair(found.place(), None)));
                let _ = self.release(&claimed).await;
            }
            settled?;
        }
        self.report.discarded += own;
        Ok(())
    }

    async fn handle(&mut self, mut batch: Vec<Letter>, kind: Kind) -> Result<(), Error> {
        let is_real = !self.change.is_dry_run;
        if let Some(claimed) = self.claim(&batch, kind).await? {
            let is_busy = |(found, origin): &mut Letter| {
                origin.is_some()
                    && !claimed.contains(&(found.covered.topic_id, found.covered.partition, found.place().first))
            };
            self.busy += batch.extract_if(.., is_busy).count();
        }
        if self.change.discards {
            return self.discard(batch).await;
        }
        let mut sent = Vec::new();
        for (found, origin) in batch {
            let place = found.place();
            let sending = match origin {
                None => None,
                Some(origin) => Some(self.send_one(origin, found.record).await),
            };
            let has_failed = matches!(sending, Some(Err(_)));
            sent.push((found.covered, place, sending));
            if has_failed && self.old_topic.is_some() {
                break;
            }
        }
        let (done, failed) = self.await_all(sent).await;
        if is_real {
            self.settle(LetterChange::Sent, done).await?;
            self.release(&failed).await?;
        }
        Ok(())
    }

    /// Below level 8 there are no claims.
    async fn release(&self, claimed: &[LetterRange]) -> Result<(), Error> {
        if self.old_topic.is_none() {
            self.change.client.admin().change_letters(self.change.queue, LetterChange::Release, claimed).await?;
        }
        Ok(())
    }

    /// Returns the offsets that are done with, and the letters that were not sent.
    async fn await_all(
        &mut self,
        sent: Vec<(JobRange, JobRange, Option<Sending>)>,
    ) -> (Vec<JobRange>, Vec<LetterRange>) {
        let (mut done, mut failed, mut has_timed_out) = (Vec::new(), Vec::new(), false);
        for (covered, place, sending) in sent {
            let result = match sending {
                None => Ok(0),
                Some(Ok(None)) => Ok(1),
                Some(Ok(Some(delivery))) => delivery.await.map(|_| 1).map_err(|error| {
                    has_timed_out |= error.code() == ErrorCode::Timeout;
                    error.to_string()
                }),
                Some(Err(why)) => Err(why),
            };
            match result {
                Ok(count) => {
                    self.report.from_letters += count;
                    done.extend((failed.is_empty() || self.old_topic.is_none()).then_some(covered));
                }
                Err(why) => {
                    let first = || (0, format!("letter {} of {}/{}: {why}", place.first, place.topic, place.partition));
                    self.failures.get_or_insert_with(first).0 += 1;
                    failed.push(pair(place, None));
                }
            }
        }
        // Each further batch would wait as long.
        self.is_blocked = has_timed_out || (self.old_topic.is_some() && !failed.is_empty());
        (done, failed)
    }

    /// `None` if no claims are needed.
    async fn claim(&mut self, batch: &[Letter], kind: Kind) -> Result<Option<BTreeSet<(u64, u32, u64)>>, Error> {
        let mut wanted = Vec::new();
        for (found, origin) in batch {
            let Some(Origin { topic, partition, offset, .. }) = origin else { continue };
            let job = |(topic_id, _)| JobRange {
                topic_id,
                partition: *partition,
                first: *offset,
                end: offset + 1,
                ..JobRange::default()
            };
            // With the job, the queue refuses a letter that it has remembered since the list.
            let names_job = !matches!(kind, Kind::Remembered) && *offset < dlog_client::Offset::MAX.0;
            wanted.push(pair(found.place(), self.topic(topic).await?.filter(|_| names_job).map(job)));
        }
        if self.change.is_dry_run || self.old_topic.is_some() {
            return Ok(None);
        }
        let claimed =
            self.change.client.admin().change_letters(self.change.queue, LetterChange::Claim, &wanted).await?.claimed;
        Ok(Some(claimed.into_iter().map(|it| (it.topic_id, it.partition, it.first)).collect()))
    }

    async fn topic(&mut self, name: &str) -> Result<Option<(u64, bool)>, Error> {
        if !self.topics.contains_key(name) {
            let found = match self.change.client.admin().describe_topic(name).await {
                Ok(topic) => Some((topic.id, compacts(&topic.config))),
                Err(error) if error.is_retryable() => return Err(error),
                Err(_) => None,
            };
            self.topics.insert(name.to_owned(), found);
        }
        Ok(self.topics[name])
    }

    async fn send_one(&mut self, origin: Origin, mut record: Record) -> Sending {
        let topic = &origin.topic;
        match self.topics.get(topic).copied().flatten() {
            _ if record.value.is_none() && origin.message.ends_with(NOT_COPIED) => {
                return Err("it lacks its job's record".into());
            }
            None => return Err(format!("topic {topic:.250} doesn't exist, or this login may not use it")),
            Some(_) if !self.subscribed.contains(topic) => {
                let add =
                    command("dlog queue alter", &[self.change.queue], &(flag("--topic", topic) + " --from latest"));
                return Err(format!("the queue doesn't read topic {topic}, and wouldn't get the job; `{add}` adds it"));
            }
            Some((_, true)) if !self.change.overwrites => {
                return Err(format!(
                    "{topic} is compacted, so the job would replace a newer value of its key; --overwrite allows that"
                ));
            }
            Some(_) => self.written.insert(topic.clone()),
        };
        if self.change.is_dry_run {
            return Ok(None);
        }
        dead_letter::strip(&mut record);
        let job = Record { timestamp: TimestampMs::NONE, ..record };
        let send = async { self.producer()?.send(topic, Some(origin.partition), job).await };
        send.await.map(Some).map_err(|error| error.to_string())
    }

    /// The topic may have taken a job only because it was compressed.
    fn producer(&mut self) -> Result<&Producer, Error> {
        let options = ProducerOptions { create_missing: false, codec: Codec::Zstd, ..ProducerOptions::default() };
        let producer = match (self.producer.take(), &self.old_topic) {
            (Some(known), _) => known,
            (None, Some(_)) => self.change.client.fail_stop_producer(options)?,
            (None, None) => self.change.client.producer(options)?,
        };
        Ok(self.producer.insert(producer))
    }

    async fn settle(&self, change: LetterChange, mut done: Vec<JobRange>) -> Result<(), Error> {
        done.dedup_by(|next, last| {
            let is_joined = follows(last, next);
            if is_joined {
                last.end = next.end;
            }
            is_joined
        });
        let (admin, queue) = (self.change.client.admin(), self.change.queue);
        let Some(topic) = self.old_topic.as_ref().filter(|_| !done.is_empty()) else {
            return admin
                .change_letters(queue, change, &Vec::from_iter(done.into_iter().map(|it| pair(it, None))))
                .await
                .map(drop);
        };
        let position = |it: JobRange| GroupPosition {
            topic: it.topic,
            partition: it.partition,
            offset: it.end,
            metadata: String::new(),
        };
        admin.ensure_queue(&progress_of(queue), &[topic], &QueueSettings::default()).await?;
        admin.set_positions(&progress_of(queue), done.into_iter().map(position).collect()).await
    }

    /// Completes the report.
    pub async fn finish(self) {
        let Pass { change, report, written, failures, busy, .. } = self;
        if busy > 0 {
            report.problems.push(format!("{busy} letters are left to another command, or are just being written"));
        }
        if let Some((count, first)) = failures {
            report.problems.push(format!(
                "{count} letters were not sent; retry once the cause is removed, or discard them; {first}"
            ));
        }
        for topic in written {
            let Ok(groups) = change.client.admin().list_groups_of(&topic).await else {
                report.other_readers.insert(format!("unknown readers of {topic}"));
                continue;
            };
            report.other_readers.extend(groups.into_iter().map(|it| it.group).filter(|name| name != change.queue));
        }
    }
}

/// Whether a topic with these settings is compacted.
pub fn compacts(config: &BTreeMap<String, String>) -> bool {
    config.get("cleanup.policy").is_some_and(|policy| policy.contains("compact"))
}

/// A job on its way, which a dry run lacks; or why it isn't sent.
type Sending = Result<Option<Delivery>, String>;
