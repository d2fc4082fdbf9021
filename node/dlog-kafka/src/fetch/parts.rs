//! [`Parts`]: the partitions of a Fetch, with one waiter and the set of those that have changed.

use super::part::{Part, Topic};
use crate::Broker;
use dlog_core::TopicId;
use dlog_protocol::Isolation;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Wake, Waker};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How often a follower at which a request waits checks that it keeps up.
const FOLLOWER_CHECK_EVERY: Duration = Duration::from_millis(500);

/// The keys of the parts that have changed.
#[derive(Default)]
struct Changes {
    keys: Mutex<BTreeSet<u64>>,
    woken: Notify,
}

impl Changes {
    fn add(&self, keys: impl IntoIterator<Item = u64>) {
        self.keys.lock().expect("no holder panics").extend(keys);
    }
}

/// Stands in for the task in the wait of one part, and so tells which part has woken it.
struct Bell(Arc<Changes>, u64);

impl Wake for Bell {
    fn wake(self: Arc<Bell>) {
        self.0.add([self.1]);
        self.0.woken.notify_one();
    }
}

struct Slot {
    part: Part,
    /// The wait for the part's next change. It is polled once, and only keeps its bell registered.
    change: Option<Pin<Box<dyn Future<Output = ()> + Send + Sync>>>,
    /// Its place in the order of reading.
    turn: u64,
}

/// Invariant: each part is in `changes` or in `unwatched`, or its bell is registered.
#[derive(Default)]
pub struct Parts {
    slots: BTreeMap<u64, Slot>,
    /// Counts keys and turns.
    next: u64,
    changes: Arc<Changes>,
    unwatched: BTreeSet<u64>,
    /// The parts that the present request has looked at.
    visited: BTreeSet<u64>,
    /// The topics of those parts. A request checks each one's permission once.
    topics: HashMap<Arc<Topic>, Result<TopicId, i16>>,
    next_check: Option<Instant>,
}

impl Parts {
    /// Adds a part behind the others, and returns its key.
    pub fn add(&mut self, part: Part) -> u64 {
        self.next += 1;
        self.slots.insert(self.next, Slot { part, change: None, turn: self.next });
        self.changes.add([self.next]);
        self.next
    }

    /// Returns a part that the client is about to change.
    pub fn change(&mut self, key: u64) -> &mut Part {
        self.changes.add([key]);
        self.get(key)
    }

    pub fn change_all(&mut self) {
        self.changes.add(self.slots.keys().copied());
    }

    pub fn remove(&mut self, key: u64) {
        self.slots.remove(&key);
    }

    pub fn is_empty(&self) -> bool {
        self.slots.is_empty()
    }

    pub fn get(&mut self, key: u64) -> &mut Part {
        &mut self.slots.get_mut(&key).expect("parts are removed only between requests").part
    }

    /// Sorts keys so that the parts which have waited longest for their records come first.
    pub fn in_turn(&self, keys: &BTreeSet<u64>) -> Vec<u64> {
        let mut keys = Vec::from_iter(keys.iter().copied());
        keys.sort_by_cached_key(|key| self.slots[key].turn);
        keys
    }

    /// Has all parts looked at if that is due, and returns when it is due next. Whether a follower
    /// keeps up doesn't show in its progress.
    pub fn check_followers(&mut self) -> Instant {
        let now = Instant::now();
        if self.next_check.take_if(|at| *at <= now).is_some() {
            self.change_all();
        }
        *self.next_check.get_or_insert(now + FOLLOWER_CHECK_EVERY)
    }

    pub fn take_changed(&mut self) -> BTreeSet<u64> {
        std::mem::take(&mut self.changes.keys.lock().expect("no holder panics"))
    }

    /// Returns a part that has changed, unless it is removed. Each request looks it up again.
    pub fn visit(&mut self, broker: &Broker, key: u64, isolation: Isolation) -> Option<&mut Part> {
        let part = &mut self.slots.get_mut(&key)?.part;
        if self.visited.insert(key) {
            let topic = self
                .topics
                .entry(Arc::clone(&part.topic))
                .or_insert_with(|| part.topic.find(broker));
            part.look_up(broker, *topic, isolation);
        }
        self.unwatched.insert(key);
        Some(part)
    }

    /// Drops what was read of a part, and watches for what the read has to wait for.
    pub fn drop_batches(&mut self, key: u64) {
        self.get(key).drop_batches();
        self.unwatched.insert(key);
    }

    fn watch(&mut self) {
        for key in std::mem::take(&mut self.unwatched) {
            let slot = self.slots.get_mut(&key).expect("it was visited");
            let bell = Waker::from(Arc::new(Bell(Arc::clone(&self.changes), key)));
            // Otherwise tokio would refuse to register more than some dozen waits at once.
            let change =
                slot.change.insert(Box::pin(tokio::task::unconstrained(slot.part.next_change())));
            if change.as_mut().poll(&mut Context::from_waker(&bell)).is_ready() {
                bell.wake();
            }
        }
    }

    /// Waits until a part has changed, or its read can be repeated.
    pub async fn any_change(&mut self) {
        self.watch();
        self.changes.woken.notified().await;
    }

    /// Ends a request: `answer` gets each part that it has looked at, in turn. With `is_kept`, the
    /// parts are made ready for the next request.
    pub fn finish(&mut self, is_kept: bool, mut answer: impl FnMut(&mut Part)) {
        self.topics = HashMap::new();
        let visited = std::mem::take(&mut self.visited);
        for key in self.in_turn(&visited) {
            let Slot { part, turn, .. } = self.slots.get_mut(&key).expect("it was visited");
            if !part.answer.batches.is_empty() {
                self.next += 1;
                *turn = self.next;
            }
            if is_kept && part.is_unfinished() {
                self.unwatched.remove(&key);
                self.changes.add([key]);
            }
            answer(part);
        }
        if is_kept {
            self.watch();
        }
    }
}
