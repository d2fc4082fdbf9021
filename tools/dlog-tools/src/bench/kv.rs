//! The benchmark of a table: clients that each put, swap or get their own keys, one after the
//! other.

use super::closed_loop::{ClosedLoop, Worker};
use super::figures::Figures;
use super::load::durability;
use super::sending::random_value;
use super::temporary_topic::TemporaryTopic;
use super::{LoadArgs, PARTITIONS_DEFAULT, PRODUCERS_MAX, measure};
use anyhow::{Context, ensure};
use bytes::Bytes;
use dlog_client::table::{If, Table};
use dlog_client::{Acks, Client, Offset, ReadLevel};
use dlog_core::table::PARTITIONER;
use dlog_format::exit::{Exit, ExitError};
use dlog_format::units;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;

/// The puts in flight while the table is filled.
const FILL_WINDOW: usize = 2_000;

#[derive(clap::Args, Debug)]
pub struct KvArgs {
    /// What each client repeats
    #[arg(long, value_enum, default_value_t = Operation::Put)]
    operation: Operation,
    /// Number of clients; each waits for one operation at a time
    #[arg(long, value_name = "N", default_value_t = 64, value_parser = clap::value_parser!(u32).range(1..=PRODUCERS_MAX))]
    clients: u32,
    /// Number of keys, which are written before the measurement; their prefix is dlog-bench/
    #[arg(long, value_name = "N", default_value_t = 100_000)]
    keys: u32,
    /// How long to run before the measurement starts
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = units::duration)]
    warm_up: Duration,
    #[command(flatten)]
    load: LoadArgs,
}

#[derive(clap::ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
enum Operation {
    /// A put without a condition
    Put,
    /// A put if the key has the revision of the client's last write
    Swap,
    /// A linearizable get
    Get,
    /// A get of what the replica knows to be committed
    GetCommitted,
}

struct TableClient {
    table: Table,
    operation: Operation,
    value: Bytes,
    /// The number and the revision of each of its keys.
    keys: Vec<(u32, Offset)>,
    random: fastrand::Rng,
}

fn key(number: u32) -> String {
    format!("dlog-bench/{number:010}")
}

pub fn run(args: KvArgs) -> anyhow::Result<Exit> {
    ensure!(
        args.load.acks == Acks::Quorum,
        ExitError::usage("a table is always synced on a majority: remove --acks")
    );
    ensure!(
        args.keys >= args.clients,
        ExitError::usage("each client needs a key of its own: raise --keys")
    );
    measure(args.load.clone(), async move |client: &Client, stop: &CancellationToken| {
        if let Some(table) = &args.load.topic {
            return args.run_on(client, table.as_str(), stop).await;
        }
        let own =
            TemporaryTopic::create(client, args.load.partitions.unwrap_or(PARTITIONS_DEFAULT))
                .await?;
        let settings = [("cleanup.policy", "compact"), (PARTITIONER, "murmur2")]
            .map(|(key, to)| (key.into(), to.into()));
        let result = match client.admin().alter_topic(&own.name, settings.into(), false).await {
            Ok(_) => args.run_on(client, &own.name, stop).await,
            Err(error) => Err(error.into()),
        };
        own.delete().await;
        result
    })
}

impl KvArgs {
    async fn run_on(
        &self,
        client: &Client,
        name: &str,
        stop: &CancellationToken,
    ) -> anyhow::Result<Figures> {
        let level = if self.operation == Operation::GetCommitted {
            ReadLevel::Committed
        } else {
            ReadLevel::Linearizable
        };
        let table = client
            .table(name)
            .await
            .with_context(|| format!("can't use table {name}"))?
            .with_read(level);
        let clients = stop
            .run_until_cancelled(self.fill(&table))
            .await
            .context("interrupted before the measurement began")??;
        let admin = client.admin();
        let LoadArgs { duration, record_bytes, acks, .. } = self.load.clone();
        let durability = durability(acks, &admin.describe_topic(name).await?);
        let load = ClosedLoop {
            warm_up: self.warm_up,
            duration,
            records: 1,
            record_bytes,
            what: "call to answer",
            durability,
        };
        load.run(&admin, clients, stop).await
    }

    /// Writes all keys, and deals them out to the clients.
    async fn fill(&self, table: &Table) -> anyhow::Result<Vec<TableClient>> {
        let value = random_value(self.load.record_bytes);
        let operation = self.operation;
        let mut clients = Vec::from_iter((0..self.clients).map(|number| {
            let random = fastrand::Rng::with_seed(number.into());
            TableClient {
                table: table.clone(),
                operation,
                value: value.clone(),
                keys: Vec::new(),
                random,
            }
        }));
        let mut numbers = 0..self.keys;
        let mut puts = JoinSet::new();
        loop {
            for number in numbers.by_ref().take(FILL_WINDOW - puts.len()) {
                let table = table.clone();
                let value = value.clone();
                puts.spawn(async move {
                    table.put(key(number), value).await.map(|revision| (number, revision))
                });
            }
            let Some(put) = puts.join_next().await else { return Ok(clients) };
            let (number, revision) = put?.context("can't fill the table")?;
            clients[(number % self.clients) as usize].keys.push((number, revision));
        }
    }
}

impl Worker for TableClient {
    async fn operate(&mut self) -> anyhow::Result<()> {
        let at = self.random.usize(..self.keys.len());
        let key = key(self.keys[at].0);
        let value = self.value.clone();
        let revision = &mut self.keys[at].1;
        *revision = match self.operation {
            Operation::Put => self.table.put(key, value).await?,
            Operation::Swap => {
                let swapped = self.table.put_if(key, value, If::Revision(*revision)).await?;
                swapped.inspect_err(|conflict| *revision = conflict.revision.unwrap_or_default())?
            }
            Operation::Get | Operation::GetCommitted => {
                self.table.get(key).await?.context("a key is missing")?.revision
            }
        };
        Ok(())
    }
}
