//! Finds the clusters and logs in a store, and reads their objects.

use super::history::{self, Filling};
use super::order::{History, HistoryId};
use anyhow::{Context, bail};
use bytes::Bytes;
use dlog_backup::concurrent;
use dlog_core::{LogId, Offset};
use dlog_format::exit::ExitError;
use dlog_format::out;
use dlog_format::retries::{Pauses, Retries};
use dlog_store::ObjectStore;
use dlog_tier::{Chain, Object, ObjectError, StoreError, Summary, keys};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::{Arc, Mutex};
use std::time::Duration;

const PAUSES: Pauses = Duration::from_secs(1)..=Duration::from_secs(30);
/// A recovery can't be resumed, so it waits out a short outage.
const PATIENCE: Duration = Duration::from_secs(90);

/// Why a part of an object is of no use. Any other error ends the recovery.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unusable(pub String);

impl From<ObjectError> for Unusable {
    fn from(error: ObjectError) -> Unusable {
        Unusable(error.to_string())
    }
}

/// The folder of a log that has at least one object.
pub struct StoredLog {
    store: ObjectStore,
    cluster: String,
    pub id: LogId,
    /// The chain back from the object that ends highest, old to new.
    pub chain: Vec<Object>,
    /// The other objects. Most are uploads of leaders that were deposed.
    pub spares: Vec<Object>,
    /// What earlier histories have in the gaps of recoveries. One that lies in another comes after
    /// it.
    pub fillings: Vec<Filling>,
    /// The offsets of the objects that are left out, because a later history has replaced them.
    pub abandoned: Option<Range<Offset>>,
    /// The histories among which the operator must choose.
    pub undecided: Vec<History>,
    /// The keys that the store has refused. These objects may be intact.
    pub refused: Arc<Mutex<BTreeSet<String>>>,
}

/// Repeats a request while the store is busy. If the store `has_worked`, it does so after any
/// failure.
async fn patiently<T, F>(has_worked: bool, request: impl Fn() -> F) -> Result<T, StoreError>
where
    F: Future<Output = Result<T, StoreError>>,
{
    let mut retries = Retries::new(PAUSES);
    // Only the pauses count, because one request may take longer than the patience.
    let mut paused = Duration::ZERO;
    while paused < PATIENCE {
        match request().await {
            Err(StoreError::Busy(_)) => {}
            Err(StoreError::Failed(_)) if has_worked => {}
            result => return result,
        }
        let pause = retries.next_pause().min(PATIENCE - paused);
        paused += pause;
        tokio::time::sleep(pause).await;
    }
    request().await
}

/// The id of the wanted cluster, or of the only one.
pub async fn choose_cluster(store: &ObjectStore, wanted: Option<&str>) -> anyhow::Result<String> {
    let mut clusters =
        patiently(false, || store.folders("")).await.context("can't list the store")?;
    clusters.retain(|name| name.len() == 32 && name.bytes().all(|byte| byte.is_ascii_hexdigit()));
    clusters.sort();
    match (wanted, clusters.as_slice()) {
        (_, []) => {
            bail!("no cluster has used this store; give the URL that the nodes had in --tier")
        }
        (None, [only]) => return Ok(only.clone()),
        (Some(wanted), all) if all.iter().any(|cluster| cluster == wanted) => {
            return Ok(wanted.to_owned());
        }
        _ => {}
    }
    let mut message = match wanted {
        Some(wanted) => {
            format!("the store has no cluster {wanted}; choose one of these with --cluster:")
        }
        None => "several clusters have used this store; choose one with --cluster:".to_owned(),
    };
    for cluster in clusters {
        message +=
            &format!("\n  {cluster}  tiered partitions: {}", log_ids(store, &cluster).await?.len());
    }
    Err(ExitError::usage(message))
}

async fn log_ids(store: &ObjectStore, cluster: &str) -> anyhow::Result<Vec<LogId>> {
    let folder = format!("{cluster}/{}", keys::LOGS);
    let folders =
        patiently(true, || store.folders(&folder)).await.context("can't list the store")?;
    Ok(folders.iter().filter_map(|name| name.parse().ok().map(LogId)).collect())
}

/// The logs of a cluster, in the order of their ids.
pub async fn of_cluster(
    store: &ObjectStore,
    cluster: &str,
    chosen: &[HistoryId],
) -> anyhow::Result<Vec<StoredLog>> {
    let ids = log_ids(store, cluster).await?;
    let listed = concurrent::run(
        ids.into_iter()
            .map(|id| StoredLog::list(store.clone(), cluster.to_owned(), id, chosen.to_vec())),
    );
    let mut logs = Vec::from_iter(listed.await?.into_iter().flatten());
    logs.sort_by_key(|log| log.id);
    Ok(logs)
}

impl StoredLog {
    async fn list(
        store: ObjectStore,
        cluster: String,
        id: LogId,
        chosen: Vec<HistoryId>,
    ) -> anyhow::Result<Option<StoredLog>> {
        let folder = format!("{cluster}/{}", keys::log(id));
        let listed =
            patiently(true, || store.list(&folder, "")).await.context("can't list the store")?;
        let mut objects = Vec::from_iter(listed.iter().filter_map(Object::of));
        objects.sort_by_key(|object| object.name);
        let mut log = StoredLog {
            store,
            cluster,
            id,
            chain: Vec::new(),
            spares: Vec::new(),
            fillings: Vec::new(),
            abandoned: None,
            undecided: Vec::new(),
            refused: Arc::default(),
        };
        let abandoned = history::split_off_abandoned(&log, &mut objects, &chosen).await?;
        log.undecided = abandoned.undecided;
        (log.fillings, log.abandoned) =
            history::fill_gaps(&log, &objects, abandoned.objects).await?;
        let Some(end) = objects.last().map(|object| object.name.last) else { return Ok(None) };
        log.chain = Chain::back_from(end, Offset::ZERO, objects.iter().copied()).objects;
        objects.retain(|spare| {
            log.chain.binary_search_by_key(&spare.name, |object| object.name).is_err()
        });
        Ok(Some(StoredLog { spares: objects, ..log }))
    }

    /// All objects, those of the chain first.
    pub fn objects(&self) -> impl Iterator<Item = &Object> {
        self.chain.iter().chain(&self.spares)
    }

    /// From the first offset that an object has to the end of the last.
    pub fn offsets(&self) -> Range<Offset> {
        span(self.objects()).unwrap_or_default()
    }

    /// # Errors
    /// As [`StoredLog::get`], and [`Unusable`] if it is damaged or another log's.
    pub async fn summary(&self, object: &Object) -> anyhow::Result<Summary> {
        let end = Summary::end(&self.get(object, 0..Summary::PREFIX_BYTES).await?)
            .map_err(Unusable::from)?;
        let summary =
            Summary::decode(&self.get(object, 0..end).await?, object).map_err(Unusable::from)?;
        if summary.origin.log != self.id || summary.origin.cluster.to_string() != self.cluster {
            bail!(Unusable("it belongs to another log".to_owned()));
        }
        Ok(summary)
    }

    /// # Errors
    /// [`Unusable`] if the store works but doesn't give this object, or the store's failure.
    pub async fn get(&self, object: &Object, range: Range<u64>) -> anyhow::Result<Bytes> {
        let key = self.key(object);
        let error = match patiently(true, || self.store.get(&key, Some(range.clone()))).await {
            Ok(bytes) => return Ok(bytes),
            Err(error) => error,
        };
        // A missing mount and expired credentials give these answers too.
        let is_of_object = matches!(error, StoreError::NotFound(_) | StoreError::Refused(_))
            && patiently(true, || self.store.folders(""))
                .await
                .is_ok_and(|all| all.contains(&self.cluster));
        if !is_of_object {
            bail!(
                "the store has failed: {error}\n\
                 next: when it works again, recover into an empty directory"
            );
        }
        if matches!(error, StoreError::Refused(_)) {
            self.refused.lock().expect("no holder panics").insert(key);
        }
        bail!(Unusable(error.to_string()))
    }

    /// Warns of an object that is [`Unusable`], and returns any other error.
    pub fn pass_over(&self, object: &Object, error: anyhow::Error) -> anyhow::Result<()> {
        out::note(format!(
            "warning: can't use {}: {}",
            self.key(object),
            error.downcast::<Unusable>()?
        ));
        Ok(())
    }

    fn key(&self, object: &Object) -> String {
        format!("{}/{}", self.cluster, keys::object(self.id, &object.name))
    }
}

pub fn span<'a>(objects: impl IntoIterator<Item = &'a Object>) -> Option<Range<Offset>> {
    objects.into_iter().map(Object::offsets).reduce(|a, b| a.start.min(b.start)..a.end.max(b.end))
}
