//! Watches the store of tiered storage: verifies it, looks for copies of this node, and deletes the
//! objects of deleted topics.

mod claim;

use super::leads_here;
use crate::state::context::NodeContext;
use crate::tier::remote::Remote;
use bytes::Bytes;
use claim::{Claim, Event};
use dlog_core::LogId;
use dlog_tier::{StoreError, keys};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::sleep;

const VERIFY_EVERY: Duration = Duration::from_secs(5);
const CLAIMS_PER_DELAY: u32 = 6;
/// A folder is noticed by one pass and emptied by a later one, so it goes within two delays.
const PASSES_PER_DELAY: u32 = 2;
const PASS_EVERY_MAX: Duration = Duration::from_secs(3600);

/// Runs until the node stops. It begins anew whenever the catalogue names another store.
pub async fn run(context: Arc<NodeContext>) {
    let (Some(remote), Some(config)) = (context.replicas.tier.remote(), &context.config.tier) else { return };
    let watch = Watch { context: &context, remote, delay: config.delete_delay };
    let mut catalogue = context.catalogue.clone();
    loop {
        let id = catalogue.borrow_and_update().tier_store();
        remote.set_sharing(false, false);
        remote.expect(id);
        let changed = async { catalogue.wait_for(|catalogue| catalogue.tier_store() != id).await.is_ok() };
        let is_running = tokio::select! {
            is_running = changed => is_running,
            () = watch.verify() => false,
            () = watch.look_for_copies(), if id.is_some() => false,
            () = watch.clean_up(), if id.is_some() => false,
        };
        if !is_running {
            return;
        }
    }
}

/// Its three loops never return.
struct Watch<'a> {
    context: &'a NodeContext,
    remote: &'a Remote,
    delay: Duration,
}

impl Watch<'_> {
    /// Lets health follow the store while nothing else uses it, and logs the failures of all requests.
    async fn verify(&self) {
        let mut has_warned = false;
        loop {
            let _ = self.remote.verify().await;
            match self.remote.trouble() {
                Some((_, error)) if self.warns("the store fails") => {
                    tracing::warn!(error, "a request to the store has failed");
                    has_warned = true;
                }
                None if std::mem::take(&mut has_warned) => tracing::info!("the store works again"),
                _ => {}
            }
            sleep(VERIFY_EVERY).await;
        }
    }

    async fn look_for_copies(&self) {
        let mut claim = Claim::new(self.delay);
        let interval = self.delay / CLAIMS_PER_DELAY;
        loop {
            let event = self.read_or_write(claim.must_write()).await.unwrap_or(Event::Failed);
            claim.note(event, Instant::now());
            self.remote.set_sharing(claim.is_shared, claim.may_delete);
            if matches!(event, Event::ReadOther) && self.warns("the store is shared") {
                tracing::warn!("a copy of this node uses the same store; no object is deleted until it has stopped");
            }
            match event {
                // The write follows at once.
                Event::ReadOther | Event::ReadNothing => {}
                Event::Failed => sleep(interval.min(VERIFY_EVERY)).await,
                Event::Wrote | Event::ReadOwn => sleep(interval).await,
            }
        }
    }

    async fn read_or_write(&self, writes: bool) -> Result<Event, StoreError> {
        let key = keys::node(self.context.node_id());
        let own = Bytes::from(format!("{:016x}\n", self.context.identity.boot.random));
        if writes {
            // A value may be missing because the mount is, and then nothing must be written in its place.
            self.remote.verify().await?;
            return self.remote.put(&key, own).await.map(|()| Event::Wrote);
        }
        self.remote.usable().await?;
        match self.remote.get(&key, None).await {
            Ok(value) => Ok(if value == own { Event::ReadOwn } else { Event::ReadOther }),
            Err(StoreError::NotFound(_)) => Ok(Event::ReadNothing),
            Err(error) => Err(error),
        }
    }

    /// The leader of group 0 empties the folders of deleted topics.
    async fn clean_up(&self) {
        let mut noticed = BTreeMap::new();
        loop {
            if leads_here(self.context) {
                // A failure shows in `trouble`, and the next pass tries again.
                let _ = self.pass(&mut noticed).await;
            }
            sleep((self.delay / PASSES_PER_DELAY).min(PASS_EVERY_MAX)).await;
        }
    }

    /// `noticed` has the deleted logs that still have a folder, and since when this node knows that.
    async fn pass(&self, noticed: &mut BTreeMap<LogId, Instant>) -> Result<(), StoreError> {
        self.remote.usable().await?;
        let folders = self.remote.folders(keys::LOGS).await?;
        let (catalogue, now) = (self.context.catalogue(), Instant::now());
        let logs = folders.iter().filter_map(|name| name.parse().ok().map(LogId));
        let deleted = logs.filter(|log| catalogue.was_deleted(*log));
        *noticed = deleted.map(|log| (log, noticed.get(&log).copied().unwrap_or(now))).collect();
        for (log, since) in noticed.iter() {
            if now - *since >= self.delay && self.remote.may_delete() {
                self.empty(*log).await?;
            }
        }
        Ok(())
    }

    async fn empty(&self, log: LogId) -> Result<(), StoreError> {
        let folder = keys::log(log);
        for object in self.remote.list(&folder, "").await? {
            self.remote.usable().await?;
            if !self.remote.may_delete() {
                break;
            }
            self.remote.delete(&format!("{folder}/{}", object.name)).await?;
        }
        Ok(())
    }

    fn warns(&self, topic: &str) -> bool {
        self.context.warns(topic).is_some()
    }
}
