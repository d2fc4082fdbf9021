//! Tellers turn each order into a debit and a credit, in one transaction with its offset. Every
//! backup and every reader at a cut must find the books balanced, while nodes are killed.

use super::{dlog, run};
use dlog_client::{
    Client, ClientOptions, ConsumerOptions, Cut, Error, Event, Record, SharedOptions, TimestampMs,
    TransactionOptions,
};
use dlog_cluster_tests::{Cluster, Turn, short_or_full, wait};
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::time::{sleep, timeout};

const BOOKS: [&str; 2] = ["debits", "credits"];
const GROUP: &str = "tellers";
const PARTITIONS: u32 = 3;
const ORDERS_PER_TRANSACTION: usize = 10;

pub(super) fn client(cluster: &Cluster) -> Client {
    let options = ClientOptions::new(cluster.servers().split(',')).with_timeout(wait::LONG);
    Client::lazy(options, None).expect("it has servers")
}

fn record(amount: i64) -> Record {
    Record::new(TimestampMs::NONE, amount.to_string())
}

fn amount(record: &Record) -> i64 {
    let text = str::from_utf8(record.value.as_deref().expect("a value")).expect("text");
    text.parse().expect("a number")
}

/// Books orders until an error, and counts its commits. The amount of an order is its number.
async fn book_orders(client: &Client, name: &str, commits: &AtomicU64) -> Result<(), Error> {
    let mut producer = client.transactional_producer(name, TransactionOptions::default()).await?;
    let mut options = SharedOptions::new(["orders"]);
    options.transactional = true;
    let mut consumer = client.shared_consumer(GROUP, options).await?;
    loop {
        let mut transaction = producer.begin();
        for _ in 0..ORDERS_PER_TRANSACTION {
            let next = timeout(Duration::from_millis(20), consumer.next()).await;
            let Some(Event::Record { record: order, .. }) = next.ok().flatten().transpose()? else {
                break;
            };
            let amount = amount(&order.record);
            let partition = Some(amount as u32 % PARTITIONS);
            transaction.send("debits", partition, record(-amount)).await?;
            transaction.send("credits", partition, record(amount)).await?;
        }
        consumer.commit_in(transaction).await?;
        commits.fetch_add(1, Ordering::Relaxed);
    }
}

/// Keeps a transaction open in both books, and commits every other one. Its amounts have no order.
async fn dawdle(client: &Client, open_for: Duration) -> Result<(), Error> {
    let options = TransactionOptions::default().with_timeout(10 * wait::LONG);
    let mut producer = client.transactional_producer("slow", options).await?;
    for commits in [true, false].into_iter().cycle() {
        let mut transaction = producer.begin();
        transaction.send("credits", Some(0), record(1 << 40)).await?;
        sleep(open_for / 2).await;
        transaction.send("debits", Some(1), record(-(1 << 40))).await?;
        sleep(open_for / 2).await;
        if commits { transaction.commit().await? } else { transaction.abort().await? }
    }
    Ok(())
}

fn start_tellers(runtime: &Runtime, cluster: &Cluster) -> Arc<AtomicU64> {
    let commits = Arc::<AtomicU64>::default();
    for name in ["first", "second"] {
        let client = client(cluster);
        let commits = Arc::clone(&commits);
        runtime.spawn(async move {
            while let Err(error) = book_orders(&client, name, &commits).await {
                eprintln!("the {name} teller begins again: {error}");
            }
        });
    }
    commits
}

async fn amounts(client: &Client, topic: &str) -> Result<Vec<(u32, u64, i64)>, Error> {
    let options = ConsumerOptions { timeout: wait::LONG, ..ConsumerOptions::new(topic) };
    let mut consumer = client.consumer(options).await?;
    let mut all = Vec::new();
    while let Some(found) = consumer.next().await.transpose()? {
        all.push((found.partition, found.offset.0, amount(&found.record)));
    }
    Ok(all)
}

/// Checks that exactly the orders below the group's offsets are booked, each once in both books.
/// Returns how many they are, and how many are not.
async fn audit(client: &Client) -> Result<(usize, usize), Error> {
    let cut =
        Arc::<Cut>::new(client.admin().cut_with_groups(&["orders", BOOKS[0], BOOKS[1]]).await?);
    let client = client.clone().at_cut(Arc::clone(&cut));
    let mut books = Vec::new();
    for topic in BOOKS {
        let mut book = Vec::from_iter(amounts(&client, topic).await?.iter().map(|it| it.2.abs()));
        book.sort_unstable();
        books.push(book);
    }
    assert!(books[0] == books[1], "{} debits, and {} credits", books[0].len(), books[1].len());
    let positions = Vec::from_iter(cut.groups().iter().flat_map(|group| &group.positions));
    let (done, open): (Vec<_>, Vec<_>) =
        amounts(&client, "orders").await?.into_iter().partition(|(partition, offset, _)| {
            positions.iter().any(|at| at.partition == *partition && *offset < at.offset)
        });
    let booked = Vec::from_iter(books[0].iter().copied().filter(|amount| *amount != 1 << 40));
    let done = Vec::from_iter(BTreeSet::from_iter(done.iter().map(|order| order.2)));
    assert!(
        booked == done,
        "{} orders are booked, and the group is past {}",
        booked.len(),
        done.len()
    );
    Ok((done.len(), open.len()))
}

/// As a statement of SQL reads: without groups, so perhaps without a hold.
async fn sum(client: &Client) -> Result<i64, Error> {
    let client = client.clone().at_cut(client.admin().cut(&BOOKS).await?);
    let [debits, credits] = [amounts(&client, BOOKS[0]).await?, amounts(&client, BOOKS[1]).await?];
    Ok(debits.iter().chain(&credits).map(|entry| entry.2).sum())
}

fn restore(turn: &Turn, backup: &Path, round: usize) -> Cluster {
    let target = Cluster::start_in(&turn.dir().join(format!("restored-{round}")), 1, &[]);
    let restored = run(&target, "restore", backup, &["-o", "json", "--timeout", "60s"]);
    assert_eq!(restored.expect_code(0).json()["without_common_cut"], serde_json::json!([]));
    target
}

#[test]
fn each_backup_and_each_cut_has_whole_transfers_while_nodes_are_killed() {
    let turn = Turn::take("backup-bank");
    let mut cluster = Cluster::start_in(&turn.dir().join("bank"), 3, &[]);
    let backup = turn.dir().join("backup");
    dlog(&cluster, "topic create orders debits credits --partitions 3").ok();
    let runtime = Runtime::new().expect("a runtime");
    let commits = start_tellers(&runtime, &cluster);
    let slow = client(&cluster);
    let open_for = Duration::from_secs(short_or_full(2, 60));
    runtime.spawn(async move { while dawdle(&slow, open_for).await.is_err() {} });
    let orders = client(&cluster);
    runtime.spawn(async move {
        let producer = orders.producer(Default::default()).expect("a producer");
        for amount in 1..i64::MAX {
            drop(producer.send("orders", None, record(amount)).await);
            sleep(Duration::from_millis(25)).await;
        }
    });

    let reader = client(&cluster);
    let mut booked = 0;
    let rounds = short_or_full(4, 50);
    for round in 0..rounds {
        let before = commits.load(Ordering::Relaxed);
        wait::until("the tellers work", wait::LONG, || {
            (commits.load(Ordering::Relaxed) > before + 4).then_some(())
        });
        let victim = (round % 2 == 1).then_some(round / 2 % 3);
        victim.into_iter().for_each(|node| cluster.nodes[node].kill());
        run(&cluster, "backup", &backup, &["--timeout", "60s"]).expect_code(0);
        for _ in 0..10 {
            assert_eq!(runtime.block_on(sum(&reader)), Ok(0));
        }
        runtime.block_on(audit(&reader)).expect("the bank is read");
        victim.into_iter().for_each(|node| cluster.restart(node));
        let target = restore(&turn, &backup, round);
        let (now, _) = runtime.block_on(audit(&client(&target))).expect("the restore is read");
        assert!(now >= booked);
        booked = now;
        target.finish();
    }
    drop(runtime);

    let target = restore(&turn, &backup, rounds);
    let runtime = Runtime::new().expect("a runtime");
    start_tellers(&runtime, &target);
    let total = wait::until("the restored group books the rest", wait::LONG, || {
        let (done, open) = runtime.block_on(audit(&client(&target))).expect("it is read");
        (open == 0).then_some(done)
    });
    println!("{rounds} backups, {booked} of {total} orders booked in the last");
    assert!(booked > 0);
    drop(runtime);
    [cluster, target].into_iter().for_each(Cluster::finish);
}
