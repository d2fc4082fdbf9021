//! Fetch sessions (KIP-227): the node remembers a client's partitions, so that requests and answers
//! name only those that have changed.
//!
//! A session belongs to its connection, and ends with it. Clients begin a new one after they have
//! reconnected anyway, and nothing has to be evicted.

use super::part::{Part, Topic};
use super::parts::Parts;
use crate::Broker;
use crate::fetch_answer::IDS_SINCE;
use dlog_core::LogIndex;
use dlog_core::limits::TOPIC_NAME_BYTES_MAX;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::FetchRequest;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use tokio::sync::OwnedSemaphorePermit;

/// The epoch of a request that begins a session, and of one that wants none.
const BEGINS: i32 = 0;
const WITHOUT: i32 = -1;

/// The partitions of a request, and of those that follow it in its session.
#[derive(Default)]
pub struct FetchSession {
    /// 0 if there is no session.
    pub(super) id: i32,
    pub(super) parts: Parts,
    next_epoch: i32,
    has_ids: bool,
    keys: HashMap<(Arc<Topic>, i32), u64>,
    /// One for each part.
    permits: Option<OwnedSemaphorePermit>,
    /// The catalogue and the isolation by which the parts were looked up.
    as_of: (LogIndex, i8),
}

impl FetchSession {
    /// Takes the request's session from its connection and applies the request to it, or begins
    /// one.
    ///
    /// # Errors
    /// One after which the client names all its partitions again.
    pub(super) fn of(
        broker: &Broker,
        held: &mut Option<Box<FetchSession>>,
        version: i16,
        asked: &FetchRequest,
    ) -> Result<Box<FetchSession>, ResponseError> {
        let has_ids = version >= IDS_SINCE;
        if matches!(asked.session_epoch, BEGINS | WITHOUT) {
            held.take_if(|held| held.id == asked.session_id || asked.session_epoch == BEGINS);
            return Ok(Box::new(FetchSession::begin(broker, has_ids, asked)));
        }
        match held.as_deref().filter(|held| held.id == asked.session_id) {
            None => return Err(ResponseError::FetchSessionIdNotFound),
            Some(held) if held.next_epoch != asked.session_epoch => {
                return Err(ResponseError::InvalidFetchSessionEpoch);
            }
            Some(held) if held.has_ids != has_ids => {
                return Err(ResponseError::FetchSessionTopicIdError);
            }
            Some(_) => {}
        }
        let mut session = held.take().expect("just seen");
        if !session.apply(broker, asked) {
            return Err(ResponseError::FetchSessionIdNotFound);
        }
        if session.parts.is_empty() {
            session.id = 0;
        }
        Ok(session)
    }

    fn begin(broker: &Broker, has_ids: bool, asked: &FetchRequest) -> FetchSession {
        static BEGUN: AtomicU32 = AtomicU32::new(0);
        let mut session = FetchSession { has_ids, ..FetchSession::default() };
        if asked.session_epoch == BEGINS && session.apply(broker, asked) {
            session.id = (BEGUN.fetch_add(1, Ordering::Relaxed) % i32::MAX as u32 + 1) as i32;
            return session;
        }
        let mut parts = Parts::default();
        for listed in &asked.topics {
            let topic = Topic::new(&listed.topic, has_ids.then_some(listed.topic_id));
            listed
                .partitions
                .iter()
                .for_each(|partition| _ = parts.add(Part::new(Arc::clone(&topic), partition)));
        }
        FetchSession { parts, ..FetchSession::default() }
    }

    /// Adds, changes and removes the request's partitions. Returns whether the node has room for
    /// them.
    fn apply(&mut self, broker: &Broker, asked: &FetchRequest) -> bool {
        self.next_epoch = self.next_epoch.checked_add(1).unwrap_or(1);
        for listed in &asked.topics {
            if listed.topic.len() > TOPIC_NAME_BYTES_MAX {
                return false;
            }
            let topic = Topic::new(&listed.topic, self.has_ids.then_some(listed.topic_id));
            for partition in &listed.partitions {
                match self.keys.entry((Arc::clone(&topic), partition.partition)) {
                    Entry::Occupied(key) => self.parts.change(*key.get()).ask(partition),
                    Entry::Vacant(free) => {
                        _ = free.insert(self.parts.add(Part::new(Arc::clone(&topic), partition)))
                    }
                }
            }
        }
        for listed in &asked.forgotten_topics_data {
            let topic = Topic::new(&listed.topic, self.has_ids.then_some(listed.topic_id));
            let keys = listed
                .partitions
                .iter()
                .filter_map(|index| self.keys.remove(&(Arc::clone(&topic), *index)));
            keys.for_each(|key| self.parts.remove(key));
        }
        let as_of = (broker.context().catalogue().applied(), asked.isolation_level);
        if std::mem::replace(&mut self.as_of, as_of) != as_of {
            self.parts.change_all();
        }
        self.reserve(broker)
    }

    fn reserve(&mut self, broker: &Broker) -> bool {
        let wanted = u32::try_from(self.keys.len()).unwrap_or(u32::MAX);
        if self.permits.as_ref().is_none_or(|held| held.num_permits() != self.keys.len()) {
            self.keys.shrink_to(2 * self.keys.len());
            self.permits = None;
            self.permits = Arc::clone(&broker.context().memory().session_partitions)
                .try_acquire_many_owned(wanted)
                .ok();
        }
        self.permits.is_some()
    }
}
