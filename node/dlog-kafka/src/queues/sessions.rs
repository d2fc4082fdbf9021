//! Share sessions: the partitions that a member asks this node for, and the holder of its locks.
//!
//! A session lives as long as the connection that has opened it, and its end releases its jobs.
//! Other connections of the member may use it, as in Kafka.

use crate::Broker;
use dlog_groups::queue::exchange::Exchange;
use dlog_node_coordinator::api::queues::{QueueApi, Source, draw_holder};
use kafka_protocol::ResponseError;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, Weak};
use tokio_util::task::AbortOnDropHandle;
use uuid::Uuid;

/// The epochs with which a request opens and closes a session.
pub const OPENS: i32 = 0;
pub const CLOSES: i32 = -1;
/// The most sessions of one connection, and the most partitions of one session.
const SESSIONS_MAX: usize = 16;
const PARTITIONS_MAX: usize = 10_000;

/// A queue and a member.
pub type Key = (String, String);
/// A partition as a request names it.
pub type Named = (Uuid, i32);

/// All sessions of a listener.
#[derive(Clone, Default)]
pub struct Sessions(Arc<Mutex<BTreeMap<Key, Weak<ShareSession>>>>);

/// The sessions that one connection has opened.
#[derive(Default)]
pub struct Opened(Vec<Arc<ShareSession>>);

pub struct ShareSession {
    key: Key,
    pub holder: u64,
    api: Arc<QueueApi>,
    all: Sessions,
    state: Mutex<SessionState>,
}

#[derive(Default)]
struct SessionState {
    next_epoch: i32,
    partitions: BTreeSet<Named>,
    is_closed: bool,
    /// It runs between two fetches.
    announcer: Option<AbortOnDropHandle<()>>,
}

impl Sessions {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<Key, Weak<ShareSession>>> {
        self.0.lock().expect("no holder panics")
    }

    fn find(&self, key: &Key) -> Option<Arc<ShareSession>> {
        let found = self.lock().get(key).and_then(Weak::upgrade);
        found.filter(|session| !session.state().is_closed)
    }

    /// The session of a request with an epoch other than [`OPENS`].
    pub fn resume(&self, key: &Key, epoch: i32) -> Result<Arc<ShareSession>, ResponseError> {
        let session = self.find(key).ok_or(ResponseError::ShareSessionNotFound)?;
        let mut state = session.state();
        if epoch != CLOSES && epoch != state.next_epoch {
            return Err(ResponseError::InvalidShareSessionEpoch);
        }
        state.next_epoch = state.next_epoch.checked_add(1).unwrap_or(1);
        drop(state);
        Ok(session)
    }
}

impl Opened {
    /// Begins a session. If the member has one, it keeps that one's locks.
    pub fn open(&mut self, broker: &Broker, key: &Key) -> Result<Arc<ShareSession>, ResponseError> {
        let all = &broker.share_sessions;
        let known = all.find(key);
        self.0.retain(|session| session.key != *key && !session.state().is_closed);
        if self.0.len() >= SESSIONS_MAX {
            return Err(ResponseError::ShareSessionLimitReached);
        }
        let session = known.unwrap_or_else(|| {
            let api = Arc::clone(&broker.queues);
            Arc::new(ShareSession {
                key: key.clone(),
                holder: draw_holder(),
                api,
                all: all.clone(),
                state: Mutex::default(),
            })
        });
        all.lock().insert(key.clone(), Arc::downgrade(&session));
        *session.state() = SessionState { next_epoch: 1, ..SessionState::default() };
        self.0.push(Arc::clone(&session));
        Ok(session)
    }
}

impl ShareSession {
    fn state(&self) -> MutexGuard<'_, SessionState> {
        self.state.lock().expect("no holder panics")
    }

    /// Adds and removes partitions, and returns all.
    pub fn change(
        &self,
        added: impl Iterator<Item = Named>,
        forgotten: impl Iterator<Item = Named>,
    ) -> Result<Vec<Named>, ResponseError> {
        let partitions = &mut self.state().partitions;
        partitions.extend(added);
        forgotten.for_each(|named| _ = partitions.remove(&named));
        if partitions.len() > PARTITIONS_MAX {
            partitions.clear();
            return Err(ResponseError::ShareSessionLimitReached);
        }
        Ok(partitions.iter().copied().collect())
    }

    /// Lets the coordinator know of new records here until the next fetch.
    pub fn announce(&self, sources: Vec<Source>) {
        if !sources.is_empty() {
            let task = tokio::spawn(Arc::clone(&self.api).announce(self.key.0.clone(), sources));
            self.state().announcer = Some(AbortOnDropHandle::new(task));
        }
    }

    pub fn stop_announcing(&self) {
        self.state().announcer = None;
    }

    fn leaving(&self) -> Exchange {
        Exchange {
            queue: self.key.0.clone(),
            holder: self.holder,
            leaves: true,
            ..Exchange::default()
        }
    }

    /// Ends the session, and releases its jobs. If that fails, their locks run out.
    pub async fn close(&self) {
        drop(self.api.exchange(self.leaving()).await);
        self.state().is_closed = true;
        self.stop_announcing();
    }
}

impl Drop for ShareSession {
    fn drop(&mut self) {
        let mut all = self.all.lock();
        if all.get(&self.key).is_some_and(|session| session.strong_count() == 0) {
            all.remove(&self.key);
        }
        if !self.state().is_closed
            && let Ok(runtime) = tokio::runtime::Handle::try_current()
        {
            let api = Arc::clone(&self.api);
            let leaving = self.leaving();
            runtime.spawn(async move { drop(api.exchange(leaving).await) });
        }
    }
}
