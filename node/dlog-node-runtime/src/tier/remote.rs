//! [`Remote`]: the node's access to its cluster's folder in the store.
//!
//! Requests run on a runtime of their own, with low priority, so that signing and encrypting large
//! objects doesn't delay acks. Callers only wait on a channel, so any runtime or thread can call.

mod gate;
#[cfg(test)]
mod tests;

use crate::base::config::TierConfig;
use anyhow::Context;
use bytes::Bytes;
use dlog_core::byte_rate::ByteRate;
use dlog_core::{ClusterId, NodeId};
use dlog_metrics::Metrics;
use dlog_metrics::tier::Request;
use dlog_protocol::v1::TierCheck;
use dlog_replication::connectivity::Check;
use dlog_store::ObjectStore;
use dlog_tier::{Listed, Store, StoreError, keys};
use gate::Gate;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};
use tokio::runtime::{Handle, Runtime};
use tokio::sync::{Semaphore, oneshot};

/// A verification has less time than other requests, so that health soon notices a store that
/// hangs.
const VERIFY_WITHIN: Duration = Duration::from_secs(10);
/// So much unused time counts, so that a reader that pauses briefly still gets the whole rate.
const RATE_CREDIT: Duration = Duration::from_millis(250);
/// Smaller transfers, such as probes, don't wait behind large ones for the rate.
const PAID_BYTES_MIN: u64 = 256;
/// Reads of ranges that run at once. Each needs a connection or a file.
const READS_MAX: usize = 32;

/// Keys are relative to the cluster's folder. The requests are those of [`ObjectStore`]; they are
/// counted, and don't back off. Call [`Remote::usable`] before them, or use [`Remote::blocking`].
pub struct Remote {
    store: ObjectStore,
    /// The store's URL, for errors.
    location: String,
    cluster: ClusterId,
    /// `None` once it is stopped.
    runtime: Mutex<Option<Runtime>>,
    handle: Handle,
    metrics: Arc<Metrics>,
    upload_rate: Mutex<ByteRate<Instant>>,
    read_rate: Mutex<ByteRate<Instant>>,
    reads: Semaphore,
    gate: Mutex<Gate>,
    /// Callers that find the gate closed share one verification.
    verifying: tokio::sync::Mutex<()>,
    may_delete: AtomicBool,
    is_shared: AtomicBool,
    comparison: Mutex<Option<Comparison>>,
}

/// Whether the nodes have one store, or copies of it. Only a restart gives a node another store.
#[derive(Clone)]
pub struct Comparison {
    /// The boot of each node when the check began.
    pub boots: Vec<(NodeId, u64)>,
    /// A node that has another store than the others.
    pub outsider: Option<TierCheck>,
}

impl Remote {
    /// Makes no request, so no start waits for the store.
    ///
    /// # Errors
    /// If the client or its threads can't be set up.
    pub fn start(
        config: &TierConfig,
        cluster: ClusterId,
        metrics: Arc<Metrics>,
    ) -> anyhow::Result<Arc<Remote>> {
        let store = ObjectStore::open(&config.location)?;
        let runtime = tokio::runtime::Builder::new_multi_thread()
            .enable_all()
            .worker_threads(2)
            .thread_name("dlog-store")
            .on_thread_start(|| {
                // Only on Linux is this per thread.
                #[cfg(target_os = "linux")]
                let _ = rustix::process::nice(5);
            })
            .build()
            .context("can't start the threads for the store")?;
        Ok(Arc::new(Remote {
            store,
            location: config.location.to_string(),
            cluster,
            handle: runtime.handle().clone(),
            runtime: Mutex::new(Some(runtime)),
            metrics,
            upload_rate: Mutex::new(ByteRate::new(config.rate, Instant::now())),
            read_rate: Mutex::new(ByteRate::new(config.rate, Instant::now())),
            reads: Semaphore::new(READS_MAX),
            gate: Mutex::default(),
            verifying: tokio::sync::Mutex::default(),
            may_delete: AtomicBool::new(false),
            is_shared: AtomicBool::new(false),
            comparison: Mutex::default(),
        }))
    }

    /// Makes all present and future requests fail at once. It doesn't wait for a mount that hangs.
    pub fn stop(&self) {
        let runtime = self.runtime.lock().expect("no holder panics").take();
        if let Some(runtime) = runtime {
            runtime.shutdown_background();
        }
    }

    /// Runs a task on the store's runtime, until [`Remote::stop`] at the latest.
    pub fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.handle.spawn(task);
    }

    /// Waits for the rate of uploads.
    pub async fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.pay(&self.upload_rate, bytes.len() as u64).await?;
        self.request(Request::Put, key, |store, key| async move { store.put(&key, bytes).await })
            .await
    }

    /// A range waits for the rate of reads. A whole object is read only after its upload, which has
    /// paid.
    pub async fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        let mut _permit = None;
        if let Some(range) = &range {
            _permit = self.reads.acquire().await.ok();
            self.pay(&self.read_rate, range.end.saturating_sub(range.start)).await?;
        }
        self.request(Request::Get, key, |store, key| async move { store.get(&key, range).await })
            .await
    }

    pub async fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, StoreError> {
        let after = after.to_owned();
        self.request(Request::List, folder, |store, folder| async move {
            store.list(&folder, &after).await
        })
        .await
    }

    pub async fn folders(&self, folder: &str) -> Result<Vec<String>, StoreError> {
        self.request(
            Request::List,
            folder,
            |store, folder| async move { store.folders(&folder).await },
        )
        .await
    }

    pub async fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.request(Request::Delete, key, |store, key| async move { store.delete(&key).await })
            .await
    }

    /// Takes the store's id from the catalogue.
    pub fn expect(&self, id: Option<u128>) {
        self.gate().expect(id);
    }

    /// Reads the object that marks the cluster's store. While the cluster has none, this fails, but
    /// still finds out for [`Remote::trouble`] whether the store answers.
    pub async fn verify(&self) -> Result<(), StoreError> {
        let id = self.gate().expected();
        let location = self.location.clone();
        let read = move |store: ObjectStore, key: String| async move {
            let found = async {
                // A mount may come after the start. One that has no modes can't be closed.
                let _ = store.close_to_others(&key).await;
                store.get(&key, None).await
            };
            match tokio::time::timeout(VERIFY_WITHIN, found).await {
                Ok(Ok(_)) => Ok(()),
                Ok(Err(StoreError::NotFound(_))) if id.is_none() => Ok(()),
                Ok(Err(StoreError::NotFound(_))) => Err(StoreError::Failed(format!(
                    "{location} isn't this cluster's store, because it has no {key}; give all \
                     nodes the same bucket and prefix, or check that the folder is mounted; if the \
                     store is lost for good, see `dlog tier reset --help`"
                ))),
                Ok(Err(error)) => Err(error),
                Err(_) => Err(StoreError::Failed(format!(
                    "no answer from {location} within {VERIFY_WITHIN:?}; check the store and the \
                     network"
                ))),
            }
        };
        self.request(Request::Verify, &keys::store(id.unwrap_or_default()), read).await?;
        let unknown = || {
            StoreError::Failed("this node doesn't know the id of the store yet; try again".into())
        };
        self.gate().verified(id.ok_or_else(unknown)?);
        Ok(())
    }

    /// Succeeds if the store is the right one. It makes a request only at first and after a
    /// failure, and gives the last error while it backs off.
    pub async fn usable(&self) -> Result<(), StoreError> {
        if self.is_open()? {
            return Ok(());
        }
        let _turn = self.verifying.lock().await;
        if self.is_open()? { Ok(()) } else { self.verify().await }
    }

    /// For how long the store has failed, and the last error.
    pub fn trouble(&self) -> Option<(Duration, String)> {
        self.gate().trouble(Instant::now())
    }

    /// Whether this node reaches the store.
    pub fn check(&self) -> Check {
        self.gate().check(Instant::now())
    }

    /// Whether no copy of this node has used the store for a whole delay.
    pub fn may_delete(&self) -> bool {
        self.may_delete.load(Ordering::Acquire)
    }

    /// Whether a copy of this node has used the store within the last delay.
    pub fn is_shared(&self) -> bool {
        self.is_shared.load(Ordering::Acquire)
    }

    /// Takes the result of the search for copies of this node.
    pub fn set_sharing(&self, is_shared: bool, may_delete: bool) {
        self.may_delete.store(may_delete, Ordering::Release);
        self.is_shared.store(is_shared, Ordering::Release);
    }

    /// The result of the last check of all nodes; `None` before the first.
    pub fn comparison(&self) -> MutexGuard<'_, Option<Comparison>> {
        self.comparison.lock().expect("no holder panics")
    }

    /// The store for threads outside of a runtime. Its requests go only to the right store.
    /// They back off only while the whole store fails, so one failed key doesn't delay the others.
    pub fn blocking(&self) -> impl Store + '_ {
        Blocking(self)
    }

    fn gate(&self) -> MutexGuard<'_, Gate> {
        self.gate.lock().expect("no holder panics")
    }

    /// Fails while verifications back off.
    fn is_open(&self) -> Result<bool, StoreError> {
        let gate = self.gate();
        gate.check_back_off(Instant::now()).map(|()| gate.is_open())
    }

    async fn pay(&self, rate: &Mutex<ByteRate<Instant>>, bytes: u64) -> Result<(), StoreError> {
        if bytes < PAID_BYTES_MIN {
            return Ok(());
        }
        let now = Instant::now();
        let earliest = now.checked_sub(RATE_CREDIT).unwrap_or(now);
        let begins = rate.lock().expect("no holder panics").reserve(earliest, bytes).start;
        if begins <= now {
            return Ok(());
        }
        self.run(async move { tokio::time::sleep_until(begins.into()).await }).await
    }

    /// Sends a request, counts it, and tells the gate how it ended.
    async fn request<
        T: Send + 'static,
        F: Future<Output = Result<T, StoreError>> + Send + 'static,
    >(
        &self,
        kind: Request,
        key: &str,
        send: impl FnOnce(ObjectStore, String) -> F,
    ) -> Result<T, StoreError> {
        let began = Instant::now();
        self.metrics.tier.of(kind).sent.add(1);
        let result = self.run(send(self.store.clone(), format!("{}/{key}", self.cluster))).await?;
        match &result {
            // It says nothing about the store. Its reader verifies that, and reports the object.
            Err(StoreError::Refused(_)) if kind == Request::Get => {
                self.metrics.tier.of(kind).failed.add(1)
            }
            Ok(_) | Err(StoreError::NotFound(_)) => self.note(kind, began, None),
            Err(error) => self.note(kind, began, Some(error)),
        }
        result
    }

    fn note(&self, kind: Request, began: Instant, failure: Option<&StoreError>) {
        match failure {
            None => self.gate().succeeded(kind, Instant::now()),
            Some(error) => {
                self.metrics.tier.of(kind).failed.add(1);
                self.gate().failed(kind, began, Instant::now(), error.clone());
            }
        }
    }

    /// Runs `work` on the store's runtime, as long as the caller waits for it. Everything that uses
    /// a timer must go through here: elsewhere, a timer of a stopped runtime panics.
    async fn run<T: Send + 'static>(
        &self,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let (mut sender, receiver) = oneshot::channel();
        self.spawn(async move {
            tokio::select! {
                result = work => drop(sender.send(result)),
                () = sender.closed() => {}
            }
        });
        receiver.await.map_err(|_| StoreError::Failed("the node is stopping".into()))
    }
}

impl Drop for Remote {
    /// A runtime that is simply dropped waits for its threads, and panics inside of another
    /// runtime.
    fn drop(&mut self) {
        self.stop();
    }
}

struct Blocking<'a>(&'a Remote);

impl Blocking<'_> {
    fn wait<T>(
        &self,
        request: impl Future<Output = Result<T, StoreError>>,
    ) -> Result<T, StoreError> {
        self.0.handle.block_on(async {
            self.0.usable().await?;
            request.await
        })
    }
}

impl Store for Blocking<'_> {
    fn put(&self, key: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.wait(self.0.put(key, bytes))
    }

    fn get(&self, key: &str, range: Option<Range<u64>>) -> Result<Bytes, StoreError> {
        self.wait(self.0.get(key, range))
    }

    fn list(&self, folder: &str, after: &str) -> Result<Vec<Listed>, StoreError> {
        self.wait(self.0.list(folder, after))
    }

    fn delete(&self, key: &str) -> Result<(), StoreError> {
        self.wait(self.0.delete(key))
    }

    fn verify(&self) -> Result<(), StoreError> {
        self.wait(self.0.verify())
    }

    /// A store that changes or loses bytes fails no single request, so the pair counts on its own.
    fn put_verified(&self, key: &str, bytes: &Bytes) -> Result<(), StoreError> {
        self.wait(async { Ok(()) })?;
        self.0.metrics.tier.of(Request::Upload).sent.add(1);
        let result = dlog_tier::put_and_read_back(self, key, bytes);
        // Its start isn't the start of the failure: it may have waited long for the rate.
        self.0.note(Request::Upload, Instant::now(), result.as_ref().err());
        result
    }
}
