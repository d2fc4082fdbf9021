//! [`Ledger`]: which messages are unfinished, and so how far each partition may be committed.

use super::{Message, Read};
use crate::consumed::TopicPartition;
use crate::error::Error;
use bytes::Bytes;
use dlog_core::limits::MIB;
use dlog_core::{ErrorCode, Offset, Record};
use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::task::{Poll, Waker};
use std::time::Duration;
use tokio::time::Instant;

/// Where a ledger reports progress. It calls these under its lock, so offsets never overtake each
/// other.
pub(crate) trait Commits: Send + Sync {
    /// All records of the partition before `next` are finished.
    fn done(&self, partition: &TopicPartition, next: Offset);
    /// A revoked partition may go to another member.
    fn release(&self, _partition: &TopicPartition) {}
}

/// The ledger as a stream and its messages share it.
pub(crate) struct Shared(Mutex<Ledger>);

/// What the messages of one lane have in common. A partition that comes back gets a new one.
pub(super) struct Origin {
    pub(super) partition: TopicPartition,
    ledger: Weak<Shared>,
}

/// One partition, from its first record until the member gives it up.
struct Lane {
    origin: Arc<Origin>,
    /// The offsets without `done`, in order. That of a dropped message stays for good.
    unfinished: VecDeque<Offset>,
    /// How many of those the program still has.
    held: usize,
    /// The offset after all that was read.
    next: Offset,
    revoked_at: Option<Instant>,
}

pub(crate) struct Ledger {
    own: Weak<Shared>,
    commits: Arc<dyn Commits>,
    lanes: BTreeMap<TopicPartition, Lane>,
    /// The messages that the program has, also those of partitions that are gone.
    messages: usize,
    bytes: usize,
    messages_max: usize,
    bytes_max: usize,
    pub(super) grace: Duration,
    /// Revoked partitions whose readers the stream must stop before it reads on.
    to_stop: Vec<TopicPartition>,
    dropped: Option<Error>,
    waker: Option<Waker>,
}

impl Shared {
    pub(crate) fn new(commits: Arc<dyn Commits>) -> Arc<Shared> {
        Arc::new_cyclic(|own| {
            Shared(Mutex::new(Ledger {
                own: Weak::clone(own),
                commits,
                lanes: BTreeMap::new(),
                messages: 0,
                bytes: 0,
                messages_max: 10_000,
                bytes_max: 64 * MIB,
                grace: Duration::from_secs(20),
                to_stop: Vec::new(),
                dropped: None,
                waker: None,
            }))
        })
    }

    pub(crate) fn lock(&self) -> MutexGuard<'_, Ledger> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns once the program has no message that can still be committed.
    pub(super) async fn all_finished(&self) {
        std::future::poll_fn(|context| {
            let mut ledger = self.lock();
            ledger.wake_later(context.waker());
            if ledger.held() == 0 { Poll::Ready(()) } else { Poll::Pending }
        })
        .await;
    }
}

impl Origin {
    /// Notes that the program no longer has a message.
    pub(super) fn give_back(self: &Arc<Origin>, offset: Offset, bytes: usize, is_done: bool) {
        let Some(shared) = self.ledger.upgrade() else { return };
        let mut ledger = shared.lock();
        let was_full = !ledger.has_room();
        (ledger.messages, ledger.bytes) = (ledger.messages - 1, ledger.bytes - bytes);
        let is_news = ledger.settle(self, offset, is_done) || was_full;
        let waker = ledger.waker.take_if(|_| is_news);
        drop(ledger);
        waker.into_iter().for_each(Waker::wake);
    }
}

impl Ledger {
    pub(super) fn set_limits(&mut self, messages: usize, bytes: usize) {
        (self.messages_max, self.bytes_max) = (messages.max(1), bytes.max(1));
    }

    pub(crate) fn has_room(&self) -> bool {
        self.messages < self.messages_max && self.bytes < self.bytes_max
    }

    /// The number of messages that the program has, and that can still be committed.
    pub(super) fn held(&self) -> usize {
        self.lanes.values().map(|lane| lane.held).sum()
    }

    pub(super) fn wake_later(&mut self, waker: &Waker) {
        self.waker = Some(waker.clone());
    }

    pub(super) fn take_dropped(&mut self) -> Result<(), Error> {
        self.dropped.take().map_or(Ok(()), Err)
    }

    /// Notes what was read, and returns its record as a message. A gap is done when all before it
    /// is.
    pub(crate) fn admit(&mut self, Read { partition, next, record }: Read) -> Option<Message> {
        let lane = self.lanes.entry(partition).or_insert_with_key(|partition| {
            let origin =
                Arc::new(Origin { partition: partition.clone(), ledger: Weak::clone(&self.own) });
            Lane { origin, unfinished: VecDeque::new(), held: 0, next, revoked_at: None }
        });
        lane.next = next;
        let Some(found) = record else {
            if lane.unfinished.is_empty() {
                self.commits.done(&lane.origin.partition, next);
            }
            return None;
        };
        let bytes = bytes_of(&found.record);
        lane.unfinished.push_back(found.offset);
        lane.held += 1;
        (self.messages, self.bytes) = (self.messages + 1, self.bytes + bytes);
        Some(Message::new(found, Arc::clone(&lane.origin), bytes))
    }

    /// Returns whether one who waits on the ledger has to know.
    fn settle(&mut self, origin: &Arc<Origin>, offset: Offset, is_done: bool) -> bool {
        let partition = &origin.partition;
        let Some(lane) =
            self.lanes.get_mut(partition).filter(|lane| Arc::ptr_eq(&lane.origin, origin))
        else {
            return false;
        };
        lane.held -= 1;
        if !is_done {
            self.dropped.get_or_insert_with(|| dropped(partition, offset));
        } else if lane.unfinished.front() == Some(&offset) {
            lane.unfinished.pop_front();
            self.commits.done(partition, lane.unfinished.front().copied().unwrap_or(lane.next));
        } else if let Ok(at) = lane.unfinished.binary_search(&offset) {
            lane.unfinished.remove(at);
        }
        let is_idle = lane.held == 0;
        if is_idle && lane.revoked_at.is_some() {
            self.release(partition);
        }
        is_idle || !is_done
    }

    /// Takes partitions that must go to other members. Each is released when its messages are
    /// finished.
    pub(crate) fn revoke(&mut self, partitions: Vec<TopicPartition>, now: Instant) {
        for partition in &partitions {
            match self.lanes.get_mut(partition).filter(|lane| lane.held > 0) {
                Some(lane) => lane.revoked_at = Some(now),
                None => self.release(partition),
            }
        }
        self.to_stop.extend(partitions);
        self.to_stop.sort_unstable();
    }

    /// Releases the revoked partitions whose messages have had their time.
    pub(crate) fn release_overdue(&mut self, now: Instant) {
        let is_overdue =
            |lane: &&Lane| lane.revoked_at.is_some_and(|at| now.duration_since(at) >= self.grace);
        for origin in Vec::from_iter(
            self.lanes.values().filter(is_overdue).map(|lane| Arc::clone(&lane.origin)),
        ) {
            let TopicPartition { topic, partition, .. } = &origin.partition;
            tracing::warn!(
                "{topic}/{partition} goes to another member, which gets its unfinished messages \
                 again"
            );
            self.release(&origin.partition);
            self.waker.take().into_iter().for_each(Waker::wake);
        }
    }

    fn release(&mut self, partition: &TopicPartition) {
        self.lanes.remove(partition);
        self.commits.release(partition);
    }

    /// The sorted partitions that were revoked since the last call.
    pub(crate) fn take_revoked(&mut self) -> Vec<TopicPartition> {
        std::mem::take(&mut self.to_stop)
    }

    /// Gives all partitions up at once. Their messages have no effect from now on.
    pub(crate) fn forget_all(&mut self) {
        self.lanes.clear();
    }

    /// As [`Ledger::forget_all`], and says what the program has left unfinished.
    pub(super) fn close(&mut self) -> Result<(), Error> {
        let held = self.held();
        self.forget_all();
        self.take_dropped()?;
        let text = format!(
            "{held} messages were not done within {:?}; the group gets them again",
            self.grace
        );
        if held == 0 { Ok(()) } else { Err(Error::rejected(ErrorCode::Timeout, text)) }
    }
}

fn dropped(TopicPartition { topic, partition, .. }: &TopicPartition, offset: Offset) -> Error {
    let text = format!(
        "the message at offset {offset} of {topic}/{partition} was dropped without `done()`; the \
         group goes on there"
    );
    Error::rejected(ErrorCode::InvalidArgument, text)
}

fn bytes_of(record: &Record) -> usize {
    let bytes = |field: &Option<Bytes>| field.as_ref().map_or(0, Bytes::len);
    let headers = record.headers.iter().map(|header| header.key.len() + bytes(&header.value));
    bytes(&record.key) + bytes(&record.value) + headers.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::consumed::ConsumedRecord;
    use dlog_core::TopicId;
    use proptest::prelude::*;

    #[derive(Default)]
    struct Reported(Mutex<(Option<u64>, usize)>);

    impl Commits for Reported {
        fn done(&self, _: &TopicPartition, next: Offset) {
            self.0.lock().expect("no panic").0 = Some(next.0);
        }

        fn release(&self, _: &TopicPartition) {
            self.0.lock().expect("no panic").1 += 1;
        }
    }

    fn partition() -> TopicPartition {
        TopicPartition { topic_id: TopicId(1), partition: 0, topic: "t".into() }
    }

    /// A ledger, and a function for its last offset and its number of releases.
    fn ledger() -> (Arc<Shared>, impl Fn() -> (Option<u64>, usize)) {
        let reported = Arc::new(Reported::default());
        (Shared::new(reported.clone()), move || *reported.0.lock().expect("no panic"))
    }

    fn read(ledger: &Shared, offset: u64, is_gap: bool) -> Option<Message> {
        let record = (!is_gap).then(|| ConsumedRecord {
            partition: 0,
            offset: Offset(offset),
            record: "four".into(),
        });
        ledger.lock().admit(Read { partition: partition(), next: Offset(offset + 1), record })
    }

    fn message(ledger: &Shared, offset: u64) -> Message {
        read(ledger, offset, false).expect("a record")
    }

    proptest! {
        #[test]
        fn the_commit_is_at_the_first_unfinished_message(steps in prop::collection::vec((0..8_u8, 0..64_usize), 0..200)) {
            let (ledger, reported) = ledger();
            let (mut held, mut dropped, mut next) = (Vec::<Message>::new(), Vec::new(), 0);
            for (kind, pick) in steps {
                match kind {
                    0..4 => {
                        held.extend(read(&ledger, next, kind == 0));
                        next += 1;
                    }
                    _ if held.is_empty() => {}
                    4 if pick < 4 => dropped.push(held.remove(pick % held.len()).offset().0),
                    _ => held.remove(pick % held.len()).done(),
                }
                let first = held.iter().map(|it| it.offset().0).chain(dropped.iter().copied()).min();
                prop_assert_eq!(reported().0.unwrap_or(0), first.unwrap_or(next));
            }
            prop_assert_eq!(ledger.lock().take_dropped().is_err(), !dropped.is_empty());
        }
    }

    #[test]
    fn a_revoked_partition_waits_for_its_messages_but_not_for_ever() {
        let ((ledger, reported), now) = (ledger(), Instant::now());
        let first = message(&ledger, 0);
        ledger.lock().revoke(vec![partition()], now);
        assert_eq!(reported(), (None, 0));
        first.done();
        assert_eq!(reported(), (Some(1), 1));

        let (late, dropped_late) = (message(&ledger, 1), message(&ledger, 2));
        ledger.lock().revoke(vec![partition()], now);
        ledger.lock().release_overdue(now + Duration::from_secs(19));
        assert_eq!(reported(), (Some(1), 1));
        ledger.lock().release_overdue(now + Duration::from_secs(20));
        let again = message(&ledger, 1);
        late.done();
        drop(dropped_late);
        assert_eq!((reported(), ledger.lock().take_dropped()), ((Some(1), 2), Ok(())));
        again.done();
        assert_eq!(reported(), (Some(2), 2));
    }

    #[test]
    fn either_limit_stops_the_reading() {
        for (messages, bytes) in [(2, 100), (100, 5)] {
            let (ledger, _) = ledger();
            ledger.lock().set_limits(messages, bytes);
            let _first = message(&ledger, 0);
            assert!(ledger.lock().has_room());
            let second = message(&ledger, 1);
            assert!(!ledger.lock().has_room());
            second.done();
            assert!(ledger.lock().has_room());
        }
    }
}
