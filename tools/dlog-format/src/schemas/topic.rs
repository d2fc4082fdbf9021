//! [`SchemaTopic`]: reads the topic in which a registry keeps its changes.

mod key;
mod state;

pub use key::Key;
pub use state::{FLOOR, RegistryState};

use super::{Cause, RegistryError};
use dlog_client::{
    Client, ConsumedRecord, ConsumerOptions, Error, ErrorCode, Offset, OffsetsQuery, OnGap,
    ReadLevel, Record,
};
use dlog_core::limits::MIB;
use dlog_core::{TopicId, text};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::{Arc, Mutex, RwLock, RwLockReadGuard, RwLockWriteGuard};
use std::time::{Duration, Instant};

/// How long an id counts as unknown, so that not each of its records costs a request.
pub(super) const UNKNOWN_FOR: Duration = Duration::from_millis(100);
/// The most bytes of schemas that are kept.
const BYTES_MAX: usize = 256 * MIB;
/// The topic's settings only decide on a warning, so a cluster that is slow to tell isn't awaited.
const DESCRIBE_WAIT: Duration = Duration::from_secs(1);
/// How long added partitions may go unnoticed. No registry writes to them.
const PARTITIONS_AGE: Duration = Duration::from_secs(1);

pub struct SchemaTopic {
    name: String,
    known: Mutex<View>,
    /// When the last complete reading began, and its result. Whoever reads holds the lock.
    last_read: tokio::sync::Mutex<Option<(Instant, Result<View, RegistryError>)>>,
    /// When the last successful reading ended. It can be looked at during the next one.
    caught_up: Mutex<Option<Instant>>,
}

/// A state that only advances. A reading that has to start over fills another one.
#[derive(Clone, Default)]
pub struct View(Arc<RwLock<RegistryState>>);

impl View {
    pub fn state(&self) -> RwLockReadGuard<'_, RegistryState> {
        self.0.read().expect("no holder panics")
    }

    fn state_mut(&self) -> RwLockWriteGuard<'_, RegistryState> {
        self.0.write().expect("no holder panics")
    }
}

/// The offsets that each partition has.
type Extents = BTreeMap<u32, Range<Offset>>;

impl SchemaTopic {
    pub(super) fn new(name: String) -> SchemaTopic {
        SchemaTopic {
            name,
            known: Mutex::default(),
            last_read: tokio::sync::Mutex::default(),
            caught_up: Mutex::default(),
        }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// What has been read so far.
    pub fn known(&self) -> View {
        self.known.lock().expect("no holder panics").clone()
    }

    /// What has been read so far, if a reading has succeeded within `age`.
    pub fn recent(&self, age: Duration) -> Option<View> {
        let caught_up = *self.caught_up.lock().expect("no holder panics");
        caught_up.filter(|at| at.elapsed() <= age).map(|_| self.known())
    }

    /// Reads all that was acknowledged by now. A missing topic is empty. Callers that wait together
    /// share one reading, so this doesn't show that the client may read the topic.
    pub async fn catch_up(&self, client: &Client) -> Result<View, RegistryError> {
        let arrived = Instant::now();
        let mut last_read = self.last_read.lock().await;
        let began = Instant::now();
        let view = match &*last_read {
            Some((began, result)) if *began > arrived => return result.clone(),
            _ => match self.read(client).await {
                Ok(view) => view,
                Err(error) if error.code() == ErrorCode::UnknownTopic => {
                    self.start_over(RegistryState::default())
                }
                Err(error) => {
                    let error = self.explain(client, error).await;
                    // Otherwise the callers that wait would time out one after another.
                    if error.cause == Cause::Outage {
                        *last_read = Some((began, Err(error.clone())));
                    }
                    return Err(error);
                }
            },
        };
        if view.state().bytes() > BYTES_MAX {
            return Err(Cause::Other.error(format!(
                "topic {} has over {} MiB of schemas",
                self.name,
                BYTES_MAX / MIB
            )));
        }
        *last_read = Some((began, Ok(view.clone())));
        *self.caught_up.lock().expect("no holder panics") = Some(Instant::now());
        Ok(view)
    }

    /// Takes the records that a majority has acknowledged at this offset, so that they needn't be
    /// read.
    pub fn note_appended(&self, topic: TopicId, first: Offset, records: Vec<Record>) {
        // A reading that is under way may deliver them too.
        let Ok(_alone) = self.last_read.try_lock() else { return };
        let view = self.known();
        let mut state = view.state_mut();
        if state.topic() == Some(topic) && state.offsets().end == first {
            for (offset, record) in (first.0..).zip(records) {
                state.advance(&ConsumedRecord { partition: 0, offset: Offset(offset), record });
            }
        }
    }

    fn start_over(&self, state: RegistryState) -> View {
        let view = View(Arc::new(RwLock::new(state)));
        *self.known.lock().expect("no holder panics") = view.clone();
        view
    }

    async fn read(&self, client: &Client) -> Result<View, Error> {
        let mut view = self.known();
        loop {
            let (topic, extents) = self.extents(client).await?;
            if !view.state().can_continue(topic, &extents) {
                view = self.start_over(RegistryState::new(topic, &extents));
            }
            if self.read_to(client, &view, &extents).await? {
                return Ok(view);
            }
            view = View::default();
        }
    }

    async fn extents(&self, client: &Client) -> Result<(TopicId, Extents), Error> {
        let admin = client.admin();
        let partitions = Vec::from_iter(0..admin.refresh_topic(&self.name, PARTITIONS_AGE).await?);
        let offsets = match admin.offsets(&self.name, &partitions, OffsetsQuery::default()).await {
            // The topic was created again with fewer partitions.
            Err(error) if error.code() == ErrorCode::UnknownPartition => {
                admin.offsets(&self.name, &[], OffsetsQuery::default()).await?
            }
            offsets => offsets?,
        };
        let extents = offsets
            .iter()
            .map(|it| (it.partition, Offset(it.log_start)..Offset(it.high_watermark)));
        Ok((admin.topic_id(&self.name).await?, extents.collect()))
    }

    /// Returns false if the reading has to start over.
    async fn read_to(
        &self,
        client: &Client,
        view: &View,
        extents: &Extents,
    ) -> Result<bool, Error> {
        if !view.state().has_reached(extents) {
            let options = ConsumerOptions {
                read: ReadLevel::Linearizable,
                on_gap: OnGap::Earliest,
                ..ConsumerOptions::new(&self.name)
            };
            let positions = view.state().positions();
            let mut consumer = client.consumer_at(options, &positions).await?;
            if view.state().topic() != Some(consumer.topic_id()) {
                return Ok(false);
            }
            while let Some(found) = consumer.next().await.transpose()? {
                if view.state().bytes() > BYTES_MAX {
                    return Ok(true);
                }
                if !view.state_mut().advance(&found) {
                    return Ok(false);
                }
            }
        }
        Ok(view.state_mut().finish(extents))
    }

    /// Makes the client's requests go to the topic of this id, if that still has the name.
    pub async fn refresh(&self, client: &Client, topic: TopicId) -> Result<(), Error> {
        if client.admin().topic_id(&self.name).await? != topic {
            client.admin().refresh_topic(&self.name, Duration::ZERO).await?;
        }
        Ok(())
    }

    /// Fails unless the topic exists, and this client may read it.
    pub async fn check_access(&self, client: &Client, view: &View) -> Result<(), RegistryError> {
        let topic = view.state().topic();
        let Offset(end) = view.state().offsets().end;
        let read_nothing = async {
            self.refresh(client, topic.unwrap_or(TopicId(u64::MAX))).await?;
            client.admin().read_batches(&self.name, 0, end..end, 0).await
        };
        match read_nothing.await {
            Ok(_) => Ok(()),
            Err(error) => Err(self.explain(client, error).await),
        }
    }

    async fn explain(&self, client: &Client, error: Error) -> RegistryError {
        let name = &self.name;
        match error.code() {
            ErrorCode::UnknownTopic => Cause::MissingTopic.error(format!(
                "there is no topic {name} with schemas\n\
                 next: `dlog schema add` creates it; --schema-registry takes another topic:NAME, \
                 or a URL"
            )),
            ErrorCode::PermissionDenied => {
                let user = client
                    .security()
                    .who_am_i()
                    .await
                    .map_or_else(|_| "USER".to_owned(), |me| me.user);
                let grant = text::command("dlog user grant", &[&user], &text::flag("--read", name));
                let refusal = format!("{user} may not read the schemas in topic {name}");
                Cause::Forbidden.error(format!("{refusal}\nnext: an admin can allow it: {grant}"))
            }
            code => {
                let is_final = matches!(
                    code,
                    ErrorCode::Unauthenticated | ErrorCode::CorruptData | ErrorCode::InvalidBatch
                );
                let cause = if is_final { Cause::Other } else { Cause::Outage };
                cause.error(format!(
                    "can't read the schemas in topic {name}: {:#}",
                    anyhow::Error::from(error)
                ))
            }
        }
    }

    /// A warning if retention deletes the topic's records.
    pub(super) async fn doubt(&self, client: &Client) -> Option<String> {
        let described =
            tokio::time::timeout(DESCRIBE_WAIT, client.admin().describe_topic(&self.name))
                .await
                .ok()?
                .ok()?;
        let setting = |name: &str| described.config.get(name).map(String::as_str);
        let is_limited =
            |name: &str| setting(name).is_some_and(|limit| !["unlimited", "-1"].contains(&limit));
        let deletes = setting("cleanup.policy").is_none_or(|policy| policy.contains("delete"))
            && (is_limited("retention.ms")
                || (is_limited("retention.bytes") && setting("retention.discard") != Some("new")));
        let alter =
            text::command("dlog topic alter", &[&self.name], "--config cleanup.policy=compact");
        deletes.then(|| {
            format!("retention deletes the schemas in topic {}; `{alter}` keeps them", self.name)
        })
    }
}
