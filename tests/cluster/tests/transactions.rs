//! Transactions on real nodes, and [`Writer`], which makes them for tests that aren't async.

mod commands;
mod deleted_markers;
mod library;
mod offsets;
mod permissions;
pub mod readers;

use dlog_client::{Client, ClientOptions, Error, Login, Record, TimestampMs};
use dlog_client::{Transaction, TransactionOptions, TransactionalProducer};
use dlog_cluster_tests::{Cluster, wait};
use serde_json::Value;
use std::time::Duration;
use tokio::runtime::Runtime;

/// A transactional producer with blocking calls.
pub struct Writer {
    producer: TransactionalProducer,
    runtime: Runtime,
}

/// A transaction whose records so far are in the log. Dropping it aborts it.
pub struct Open<'a> {
    /// `None` once it has ended.
    transaction: Option<Transaction<'a>>,
    runtime: &'a Runtime,
}

impl Writer {
    /// Its transactions don't time out during a test.
    #[track_caller]
    pub fn new(cluster: &Cluster, id: &str) -> Writer {
        Writer::with_timeout(cluster, id, Duration::from_secs(600))
    }

    #[track_caller]
    pub fn with_timeout(cluster: &Cluster, id: &str, timeout: Duration) -> Writer {
        let login = cluster.login.as_ref().map(|path| Login::read(path).expect("a login"));
        Writer::with_options(
            cluster,
            login,
            id,
            TransactionOptions::default().with_timeout(timeout),
        )
    }

    #[track_caller]
    pub fn with_options(
        cluster: &Cluster,
        login: Option<Login>,
        id: &str,
        mut options: TransactionOptions,
    ) -> Writer {
        let runtime =
            tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build();
        let runtime = runtime.expect("a runtime");
        let client = Client::lazy(
            ClientOptions::new(cluster.servers().split(',')).with_timeout(wait::LONG),
            login,
        );
        options.producer.timeout = wait::LONG;
        let producer =
            runtime.block_on(client.expect("servers").transactional_producer(id, options));
        Writer { producer: producer.expect("the id is taken over"), runtime }
    }

    pub fn begin(&mut self) -> Open<'_> {
        Open { transaction: Some(self.producer.begin()), runtime: &self.runtime }
    }

    #[track_caller]
    pub fn open(&mut self, topic: &str, partition: u32, values: &[impl AsRef<str>]) -> Open<'_> {
        self.open_with(topic, partition, records(values))
    }

    #[track_caller]
    pub fn open_with(&mut self, topic: &str, partition: u32, records: Vec<Record>) -> Open<'_> {
        let mut open = self.begin();
        open.try_send(topic, partition, records).expect("the records are acknowledged");
        open
    }

    #[track_caller]
    pub fn commit(&mut self, topic: &str, partition: u32, values: &[impl AsRef<str>]) {
        self.open(topic, partition, values).commit();
    }

    #[track_caller]
    pub fn abort(&mut self, topic: &str, partition: u32, values: &[impl AsRef<str>]) {
        self.open(topic, partition, values).abort();
    }
}

impl Open<'_> {
    /// Returns when the records are acknowledged.
    pub fn try_send(
        &mut self,
        topic: &str,
        partition: u32,
        records: Vec<Record>,
    ) -> Result<(), Error> {
        let transaction = self.transaction.as_mut().expect("it is open");
        self.runtime.block_on(async {
            for record in records {
                transaction.send(topic, Some(partition), record).await?;
            }
            transaction.flush().await
        })
    }

    #[track_caller]
    pub fn send(&mut self, topic: &str, partition: u32, values: &[impl AsRef<str>]) {
        self.try_send(topic, partition, records(values)).expect("the records are acknowledged");
    }

    pub fn try_commit(mut self) -> Result<(), Error> {
        self.runtime.block_on(self.transaction.take().expect("it is open").commit())
    }

    #[track_caller]
    pub fn commit(self) {
        self.try_commit().expect("the transaction is committed");
    }

    #[track_caller]
    pub fn abort(mut self) {
        self.runtime
            .block_on(self.transaction.take().expect("it is open").abort())
            .expect("it is aborted");
    }
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        let _runtime = self.runtime.enter();
        self.transaction = None;
    }
}

/// Records without keys.
pub fn records(values: &[impl AsRef<str>]) -> Vec<Record> {
    values.iter().map(|value| Record::new(TimestampMs::NONE, value.as_ref().to_owned())).collect()
}

/// The committed values of a topic, sorted, with spaces between them.
#[track_caller]
fn committed(cluster: &Cluster, topic: &str) -> String {
    let read = cluster.dlog(["consume", topic, "--read", "linearizable"]).ok();
    let mut values = Vec::from_iter(read.text().lines());
    values.sort_unstable();
    values.join(" ")
}

#[track_caller]
fn describe(cluster: &Cluster, id: &str) -> Value {
    cluster.dlog(["transaction", "describe", id, "-o", "json"]).ok().json()
}

#[track_caller]
fn wait_for_state(cluster: &Cluster, id: &str, state: &str) {
    wait::until_ok(&format!("{id} is {state}"), wait::LONG, || {
        let described = describe(cluster, id);
        if described["state"] == state { Ok(()) } else { Err(described.to_string()) }
    });
}
