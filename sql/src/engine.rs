//! Runs statements with DataFusion. A [`Session`] is one user's way in.
//!
//! Each statement has threads of its own, so the operating system shares the processors fairly,
//! and one that computes without a pause delays neither the others nor any connection.

mod advice;
mod bounds;
mod catalog;
pub mod dialect;
mod latest;
mod memory;
mod parsing;
mod planning;
pub mod rows;
pub mod script;
pub mod settings;
mod slot;
mod snapshots;
mod stopping;
pub mod system;
mod table;
pub mod text;

pub use catalog::{CATALOG, PUBLIC, SCHEMAS};

use crate::error::{Error, Kind, Result};
use crate::records::sample::Sample;
use crate::records::source::Source;
use crate::records::warnings::Warnings;
use datafusion::arrow::datatypes::{DataType, SchemaRef};
use datafusion::common::ScalarValue;
use dlog_format::cli::sql::MemoryArgs;
use dlog_format::units::show_duration;
use futures::future::BoxFuture;
use futures::{FutureExt, TryStreamExt};
use memory::Resources;
use planning::Planner;
use rows::Rows;
use serde::{Deserialize, Serialize};
use settings::Settings;
use slot::Slot;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc, oneshot};

/// Plans and expressions are walked recursively. Only the part that is used takes memory.
const STACK_BYTES: usize = 128 << 20;
/// How many statements may wait for their clients, for each one that may run. Each has its threads.
const OPEN_FOR_EACH: u32 = 16;
/// How long the end of the program waits for cancelled statements.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

/// What all statements of a process share.
pub struct Engine {
    resources: Resources,
    /// One permit for each statement that may run.
    slots: Arc<Semaphore>,
    /// One permit for each statement that has threads.
    open: Arc<Semaphore>,
    open_max: u32,
    timeout: Duration,
}

#[derive(Clone)]
pub struct Session {
    pub engine: Arc<Engine>,
    pub source: Source,
    pub settings: Settings,
    /// Whether columns without an alias are named as in PostgreSQL: `count`, and not `count(*)`.
    pub has_postgres_names: bool,
}

/// A statement, with what must stay the same between its description and its runs.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Query {
    sql: String,
    /// The samples that were taken, by topic.
    samples: BTreeMap<String, Sample>,
    /// The types that the client has declared for `$1`, `$2` and so on.
    #[serde(skip)]
    declared: Vec<Option<DataType>>,
}

pub struct Prepared {
    pub query: Query,
    pub schema: SchemaRef,
    /// The type of each parameter, if the statement implies one.
    pub parameters: Vec<Option<DataType>>,
}

impl Query {
    pub fn new(sql: impl Into<String>) -> Query {
        Query { sql: sql.into(), ..Query::default() }
    }

    pub fn with_types(self, declared: Vec<Option<DataType>>) -> Query {
        Query { declared, ..self }
    }
}

impl Engine {
    pub fn new(
        memory: &MemoryArgs,
        queries: u32,
        timeout: Duration,
    ) -> anyhow::Result<Arc<Engine>> {
        let slots = Arc::new(Semaphore::new(queries as usize));
        let open_max = queries * OPEN_FOR_EACH;
        let open = Arc::new(Semaphore::new(open_max as usize));
        Ok(Arc::new(Engine { resources: Resources::new(memory)?, slots, open, open_max, timeout }))
    }

    /// Removes what statements have spilled. Call it after dropping them.
    pub async fn close(&self) {
        drop(tokio::time::timeout(CLOSE_TIMEOUT, self.open.acquire_many(self.open_max)).await);
        self.resources.remove_files();
    }

    /// Starts `work` once a slot is free. It stops at the timeout, or when the result is dropped.
    fn start<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<Slot>) -> BoxFuture<'static, Result<T>>,
    ) -> BoxFuture<'static, Result<T>> {
        let open = Arc::clone(&self.open);
        let threads = self.resources.threads;
        let timeout = self.timeout;
        let wanted = Arc::new(());
        let slot = Slot::new(&self.slots, Arc::downgrade(&wanted));
        let work = work(Arc::clone(&slot));
        let run = async move {
            let _until_the_end = wanted;
            slot.take().await;
            let open = open.try_acquire_owned().map_err(|_| {
                Kind::Memory
                    .error("too many statements wait for their clients")
                    .with_advice("close cursors, or raise --queries")
            })?;
            let (done, result) = oneshot::channel();
            std::thread::Builder::new().name("statement".into()).stack_size(STACK_BYTES).spawn(
                move || {
                    run_on_new_threads(threads, work, done);
                    drop((slot, open));
                },
            )?;
            result
                .await
                .map_err(|_| Kind::Internal.error("the statement has panicked; this is a bug"))?
        };
        // As a task, it times out even while its client takes no rows.
        let task =
            datafusion::common::runtime::SpawnedTask::spawn(tokio::time::timeout(timeout, run));
        let late = move |_| {
            Kind::Timeout.error(format!(
                "the statement has reached its timeout of {}",
                show_duration(timeout)
            ))
        };
        async move { task.await?.map_err(late)? }.boxed()
    }
}

/// Returns when all threads have ended.
fn run_on_new_threads<T>(
    threads: usize,
    work: BoxFuture<'_, Result<T>>,
    mut done: oneshot::Sender<Result<T>>,
) {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    builder
        .worker_threads(threads)
        .thread_name("statement")
        .thread_stack_size(STACK_BYTES)
        .enable_time();
    match builder.build() {
        Err(error) => drop(done.send(Err(error.into()))),
        Ok(runtime) => runtime.block_on(async {
            tokio::select! {
                biased;
                () = done.closed() => {}
                result = work => drop(done.send(result)),
            }
        }),
    }
}

impl Session {
    pub fn new(engine: Arc<Engine>, source: Source) -> Session {
        Session { engine, source, settings: Settings::default(), has_postgres_names: false }
    }

    /// Checks a statement, and finds the types of its result and its parameters.
    pub async fn prepare(&self, query: Query, warnings: &Warnings) -> Result<Prepared> {
        let session = self.clone();
        let warnings = warnings.clone();
        self.engine
            .start(|_| {
                async move { Planner::new(session, query, warnings)?.prepare().await }.boxed()
            })
            .await
    }

    /// Starts a statement. Dropping the rows cancels it.
    pub async fn run(
        &self,
        query: Query,
        parameters: Vec<ScalarValue>,
        warnings: &Warnings,
    ) -> Result<Rows> {
        let session = self.clone();
        let warnings = warnings.clone();
        let (sender, batches) = mpsc::channel(1);
        let work = |slot: Arc<Slot>| async move {
            let (schema, mut stream) = Planner::new(session, query, warnings)?
                .execute(parameters, slot.wanted.clone())
                .await?;
            let mut next = Some(rows::header(&schema));
            while let Some(batch) = next
                && slot.send(&sender, batch).await
            {
                next = stream
                    .try_next()
                    .await?
                    .map(|batch| rows::conform(&batch, &schema))
                    .transpose()?;
            }
            Ok::<(), Error>(())
        };
        Rows::receive(batches, self.engine.start(|slot| work(slot).boxed())).await
    }
}
