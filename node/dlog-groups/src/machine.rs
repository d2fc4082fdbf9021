//! [`Machine`]: what the leader of a coordinator's log decides, as the
//! [`Driver`](crate::driver::Driver) calls it.

use crate::changes::Change;
use crate::message::Message;
use bytes::Bytes;
use dlog_core::{AgreedTime, LogIndex, MonotonicTime, TimestampMs, TopicId};
use std::sync::Arc;
use std::time::Duration;

/// The least time that a new coordinator leaves of a stored timeout. Its client has to find it
/// first.
const RESUMED_MIN: Duration = Duration::from_secs(10);

/// The time, by two clocks.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// The clock of all timeouts.
    pub monotonic: MonotonicTime,
    /// The clock of the times that are stored.
    pub wall: WallClock,
}

/// The wall time, and how far a coordinator may rely on it.
#[derive(Clone, Copy, Debug)]
pub enum WallClock {
    /// No majority confirms it, so it only dates what happens.
    Own(TimestampMs),
    /// It has jumped lately. It may end a delay, but nothing expires by it.
    Confirmed(AgreedTime),
    Settled(AgreedTime),
}

impl Now {
    /// The best guess of the time, in milliseconds since the Unix epoch. No future time counts from
    /// it.
    pub(crate) fn wall_ms(self) -> i64 {
        match self.wall {
            WallClock::Own(time) => time.0,
            WallClock::Confirmed(agreed) | WallClock::Settled(agreed) => agreed.time().0,
        }
    }

    /// The time from which delays count.
    pub(crate) fn agreed(self) -> Option<AgreedTime> {
        match self.wall {
            WallClock::Own(_) => None,
            WallClock::Confirmed(agreed) | WallClock::Settled(agreed) => Some(agreed),
        }
    }

    /// Whether anything may expire.
    pub(crate) fn is_wall_trusted(self) -> bool {
        matches!(self.wall, WallClock::Settled(_))
    }

    /// The time to store for something that expires. If the clock may be wrong, it lies in the far
    /// future, and the next check for expiry replaces it with the time of that check.
    pub(crate) fn expiry_base_ms(self) -> i64 {
        if self.is_wall_trusted() { self.wall_ms() } else { i64::MAX }
    }

    /// The end of a timeout, to be stored. `None` if the clock may be wrong.
    pub(crate) fn stored_end(self, end: MonotonicTime) -> Option<i64> {
        let WallClock::Settled(agreed) = self.wall else { return None };
        Some(agreed.plus(end.since(self.monotonic)).0)
    }

    /// When a stored timeout ends here. It is never later than `restarted`, its end if it began
    /// again.
    pub(crate) fn resumed_end(self, stored_ms: i64, restarted: MonotonicTime) -> MonotonicTime {
        let rest = TimestampMs(self.wall_ms()).until(TimestampMs(stored_ms));
        self.monotonic.plus(rest.max(RESUMED_MIN).min(restarted.since(self.monotonic)))
    }
}

/// The state that the log's committed entries have produced.
pub trait StateView {
    fn get(&self, key: &[u8]) -> Option<Bytes>;
    fn scan(&self, prefix: &[u8]) -> Vec<(Bytes, Bytes)>;

    /// As [`StateView::scan`], for more entries than should be in memory at once.
    fn visit(&self, prefix: &[u8], visitor: &mut dyn FnMut(&[u8], &[u8])) {
        self.scan(prefix).iter().for_each(|(key, value)| visitor(key, value));
    }
}

/// One state of the catalogue's topics. Classic members know topics only by their names.
pub trait Topics: Send + Sync {
    /// The index of that state.
    fn as_of(&self) -> LogIndex;
    /// A topic's id, and its number of partitions.
    fn find(&self, name: &str) -> Option<(TopicId, u32)>;
    fn name(&self, topic: TopicId) -> Option<String>;
}

/// What a step may look up on its node.
pub trait Environment {
    /// The state of this node's replica.
    fn state(&self) -> &impl StateView;
    /// False only if the topic is known to be deleted.
    fn topic_exists(&self, topic: TopicId) -> bool;
    /// `None` if this node doesn't know the topic.
    fn topic_name(&self, _topic: TopicId) -> Option<String> {
        None
    }
    /// How long offsets are kept that no member reads. `None` is for ever.
    fn offsets_retention(&self) -> Option<Duration> {
        None
    }
    /// Whether what has expired at this time may be deleted. The node may first have to confirm
    /// [`Environment::offsets_retention`], and then calls [`crate::driver::Driver::expire_now`].
    fn may_expire(&self, _expires_ms: i64) -> bool {
        true
    }
    /// The present topics, for groups with members of both protocols.
    fn topics(&self) -> Option<Arc<dyn Topics>> {
        None
    }
}

/// The result of a step. The answers may be sent once the changes are committed.
pub struct Outcome<C, A> {
    /// The changes of the state, in the order in which they apply.
    pub changes: Vec<Change>,
    /// Each answer with the caller that waits for it.
    pub answers: Vec<(C, A)>,
    /// They leave with the answers.
    pub messages: Vec<Message>,
    /// Whether an answer must reflect the newest state. If so, a majority must first confirm that
    /// this node still leads.
    pub reads: bool,
}

impl<C, A> Default for Outcome<C, A> {
    fn default() -> Outcome<C, A> {
        Outcome { changes: Vec::new(), answers: Vec::new(), messages: Vec::new(), reads: false }
    }
}

/// Turns requests into answers and changes of the state. It lives for one term at most.
///
/// A *step* is any number of calls of [`take`](Machine::take), perhaps one of
/// [`expire`](Machine::expire), and then one of [`finish`](Machine::finish), all with the same
/// [`Outcome`]. The state has the changes of all earlier steps, and none of the current one.
pub trait Machine: Sized {
    type Request;
    /// Whoever waits for the answer to a request.
    type Caller;
    type Answer;

    /// Continues from the state that earlier leaders have left.
    ///
    /// # Errors
    /// Names what can't be decoded, since another version of dlog wrote it.
    fn load(now: MonotonicTime, state: &impl StateView) -> Result<Self, String>;

    /// Follows [`Machine::load`] if the log has never had a machine, on any node.
    fn note_first(&mut self) {}

    /// Whether it has so much state that one step may compute for a second.
    fn is_large(&self) -> bool {
        false
    }

    /// Comes before a step, with the present topics.
    fn set_topics(&mut self, _topics: Arc<dyn Topics>) {}

    /// Handles a request. The answer may come with a later request or step.
    fn take(
        &mut self,
        now: Now,
        state: &impl StateView,
        request: Self::Request,
        caller: Self::Caller,
        outcome: &mut Outcome<Self::Caller, Self::Answer>,
    );

    /// Deletes what is too old, or belongs to a deleted topic. It is called
    /// only while the wall clock can be trusted.
    fn expire(
        &mut self,
        now: Now,
        node: &impl Environment,
        outcome: &mut Outcome<Self::Caller, Self::Answer>,
    );

    /// Ends a step: applies the timeouts, and adds the remaining changes to the outcome.
    fn finish(&mut self, now: Now, outcome: &mut Outcome<Self::Caller, Self::Answer>);

    /// When the next step is due if no request comes before; `None` if no timeout is running.
    fn next_step(&self) -> Option<MonotonicTime>;

    /// The callers whose requests it has taken and not answered.
    fn into_callers(self) -> impl Iterator<Item = Self::Caller>;
}
