//! Watches the store of tiered storage: verifies it, looks for copies of this node and of the
//! store, and deletes the objects of deleted topics.

mod claim;

use super::{leads_here, tier_check};
use crate::state::context::NodeContext;
use bytes::Bytes;
use claim::{Claim, Event};
use dlog_core::{LogId, NodeId};
use dlog_node_runtime::tier::remote::{Comparison, Remote};
use dlog_replication::Catalogue;
use dlog_replication::catalogue::DeletedObjects;
use dlog_storage::directory::timers::Wait;
use dlog_tier::{Object, StoreError, keys};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

const VERIFY_EVERY: Duration = Duration::from_secs(5);
/// A copy has this node's timers too. So each start waits this long for the other to show itself.
const CLAIM_WAIT_MAX: Duration = Duration::from_secs(600);
const CLAIMS_PER_WAIT: u32 = 6;
/// A folder is noticed by one pass and emptied by a later one, so it goes within two delays.
const PASSES_PER_DELAY: u32 = 2;
const PASS_EVERY_MAX: Duration = Duration::from_secs(600);
/// The pauses between two comparisons of the nodes' stores: at first, while a node fails, and if
/// all pass.
const COMPARE_SOON: Duration = Duration::from_secs(1);
const COMPARE_AGAIN: Duration = Duration::from_secs(30);
const COMPARE_EVERY: Duration = Duration::from_secs(3600);
/// A node that fails so many comparisons in a row is down or reports its store, so it isn't
/// awaited.
const COMPARE_TRIES: u32 = 3;

/// Runs until the node stops. It begins anew whenever the catalogue names another store.
pub async fn run(context: Arc<NodeContext>) {
    let (Some(remote), Some(config)) = (context.replicas.tier.remote(), &context.config.tier)
    else {
        return;
    };
    let watch = Watch { context: &context, remote, delay: config.delete_delay };
    let mut catalogue = context.catalogue.clone();
    loop {
        let id = catalogue.borrow_and_update().tier_store();
        remote.set_sharing(false, false);
        remote.expect(id);
        let changed =
            async { catalogue.wait_for(|catalogue| catalogue.tier_store() != id).await.is_ok() };
        let is_running = tokio::select! {
            is_running = changed => is_running,
            () = watch.verify() => false,
            () = watch.look_for_copies(), if id.is_some() => false,
            () = watch.compare_stores(), if id.is_some() => false,
            () = watch.clean_up(), if id.is_some() => false,
        };
        if !is_running {
            return;
        }
    }
}

/// Whether all nodes that answer have shown the same store since their last starts.
pub fn is_one_store(context: &NodeContext, remote: &Remote) -> bool {
    let boots = boots(&context.catalogue());
    remote.comparison().as_ref().is_some_and(|last| last.boots == boots && last.outsider.is_none())
}

fn boots(catalogue: &Catalogue) -> Vec<(NodeId, u64)> {
    catalogue.nodes().map(|info| (info.node, info.boot)).collect()
}

/// Its loops never return.
struct Watch<'a> {
    context: &'a Arc<NodeContext>,
    remote: &'a Remote,
    delay: Duration,
}

impl Watch<'_> {
    /// Lets health follow the store while nothing else uses it, and logs the failures of all
    /// requests.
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
        let timers = &self.context.replicas.timers;
        let wait = self.delay.min(CLAIM_WAIT_MAX);
        let mut claim = Claim::new(wait);
        let interval = wait / CLAIMS_PER_WAIT;
        loop {
            let event = self.read_or_write(claim.must_write()).await.unwrap_or(Event::Failed);
            claim.note(event, Instant::now());
            if matches!(event, Event::ReadOther | Event::ReadNothing) {
                timers.cancel(|wait| wait == Wait::StoreUnshared);
            }
            let is_alone =
                timers.waited(Wait::StoreUnshared, self.context.clock.now()) >= self.delay;
            self.remote.set_sharing(claim.is_shared, claim.may_delete && is_alone);
            if matches!(event, Event::ReadOther) && self.warns("the store is shared") {
                tracing::warn!(
                    "a copy of this node uses the same store; no object is deleted until it has \
                     stopped"
                );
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
            // A value may be missing because the mount is, and then nothing must be written in its
            // place.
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

    /// A copy of the store has its mark too, so only probes tell the two apart.
    async fn compare_stores(&self) {
        let mut catalogue = self.context.catalogue.clone();
        let mut failures = 0;
        loop {
            let _ = catalogue.wait_for(|catalogue| catalogue.has_tiered_topics()).await;
            let began = boots(&self.context.catalogue());
            let tier_check::Checked { nodes, outsider } = tier_check::run(self.context).await;
            let failed = Vec::from_iter(
                nodes.iter().filter(|check| check.error.is_some()).map(|check| &check.node),
            );
            // A node that can't use its store learns nothing about the others.
            let is_blind = failed.iter().any(|node| **node == *self.context.config.name);
            failures = if is_blind || failed.is_empty() { 0 } else { failures + 1 };
            let pause = match (&outsider, failures) {
                (Some(_), _) => VERIFY_EVERY,
                (None, _) if is_blind => VERIFY_EVERY,
                (None, 0) => COMPARE_EVERY,
                (None, ..COMPARE_TRIES) => COMPARE_SOON,
                (None, _) => COMPARE_AGAIN,
            };
            if outsider.is_some() || failed.is_empty() || failures >= COMPARE_TRIES {
                *self.remote.comparison() = Some(Comparison { boots: began.clone(), outsider });
            }
            match timeout(pause, catalogue.wait_for(|catalogue| boots(catalogue) != began))
                .await
                .map(|end| end.is_ok())
            {
                Ok(true) => failures = 0,
                Ok(false) => return std::future::pending().await,
                Err(_) => {}
            }
        }
    }

    /// The leader of group 0 empties the folders of deleted topics. All nodes time them, for a new
    /// leader.
    async fn clean_up(&self) {
        loop {
            // A failure shows in `trouble`, and the next pass tries again.
            let _ = self.pass().await;
            sleep((self.delay / PASSES_PER_DELAY).min(PASS_EVERY_MAX)).await;
        }
    }

    async fn pass(&self) -> Result<(), StoreError> {
        self.remote.usable().await?;
        let folders = self.remote.folders(keys::LOGS).await?;
        let catalogue = self.context.catalogue();
        let timers = &self.context.replicas.timers;
        let logs =
            BTreeSet::from_iter(folders.iter().filter_map(|name| name.parse().ok().map(LogId)));
        timers.cancel(|wait| matches!(wait, Wait::LogDeleted(log) if !logs.contains(&LogId(log))));
        for log in logs {
            let Some(which) = catalogue.deleted_objects(log) else { continue };
            if timers.waited(Wait::LogDeleted(log.0), self.context.clock.now()) >= self.delay
                && leads_here(self.context)
            {
                // A folder that fails doesn't keep the others.
                let _ = self.empty(log, which).await;
            }
        }
        Ok(())
    }

    async fn empty(&self, log: LogId, which: DeletedObjects<'_>) -> Result<(), StoreError> {
        let folder = keys::log(log);
        self.remote.usable().await?;
        for listed in self.remote.list(&folder, "").await? {
            self.remote.usable().await?;
            if !self.remote.may_delete() {
                break;
            }
            if let (DeletedObjects::Of(topic, name), Some(object)) = (which, Object::of(&listed))
                && let Some(origin) = self.context.replicas.tier.origin(log, object).await?
                && (origin.topic, origin.topic_name.as_str()) != (topic, name)
            {
                continue;
            }
            match self.remote.delete(&format!("{folder}/{}", listed.name)).await {
                // An object under a legal hold, for instance. The next pass tries again.
                Ok(()) | Err(StoreError::Refused(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    fn warns(&self, topic: &str) -> bool {
        self.context.warns(topic).is_some()
    }
}
