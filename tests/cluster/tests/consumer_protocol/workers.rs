//! `Messages`: programs that handle many records at once.

use crate::gaps::run;
use crate::wire;
use dlog_client::{
    Client, ClientOptions, ConsumerOptions, Error, ErrorCode, Message, Messages, SharedOptions,
};
use dlog_cluster_tests::process::Process;
use dlog_cluster_tests::{Cluster, Random, Turn, wait};
use futures_util::TryStreamExt;
use futures_util::stream::unfold;
use rustix::process::Signal;
use std::collections::BTreeSet;
use std::io::Write;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

/// Makes the test's program a worker, and has the servers and the file of finished records.
const WORKER: &str = "DLOG_TEST_WORKER";
const PARTITIONS: u32 = 6;

async fn connect(servers: &str) -> Result<Client, Error> {
    Client::connect(ClientOptions::new([servers]).with_timeout(wait::LONG)).await
}

/// Notes each record in a file just before it is done. A few take much longer than the commit
/// interval.
async fn work(servers: &str, finished: &str) -> Result<(), Error> {
    let file =
        std::fs::OpenOptions::new().append(true).open(finished).expect("the test has made it");
    let mut random = Random::of_seed(Random::seed("workers") ^ u64::from(std::process::id()));
    let consumer =
        connect(servers).await?.shared_consumer("workers", SharedOptions::new(["jobs"])).await?;
    let handle = |message: Message| {
        let (mut file, delay) =
            (&file, if random.below(100) == 0 { 2_500 } else { random.below(20) });
        async move {
            tokio::time::sleep(Duration::from_millis(delay as u64)).await;
            file.write_all(format!("{} {}\n", message.partition(), message.offset()).as_bytes())
                .expect("written");
            message.done();
            Ok(())
        }
    };
    consumer.messages().try_for_each_concurrent(16, handle).await
}

/// The sum of the committed offsets, after a check that all records below them are finished.
fn committed_and_finished(cluster: &Cluster, finished: &Path) -> u64 {
    let described = cluster.dlog(["group", "describe", "workers", "-o", "json"]).run();
    let group = serde_json::from_str::<serde_json::Value>(described.text()).unwrap_or_default();
    let text = std::fs::read_to_string(finished).expect("our own file");
    let lines = BTreeSet::from_iter(text.lines());
    let check = |at: &serde_json::Value| {
        let (partition, offset) = (&at["partition"], at["committed"].as_u64().unwrap_or(0));
        let skipped =
            (0..offset).find(|below| !lines.contains(format!("{partition} {below}").as_str()));
        assert_eq!(skipped, None, "partition {partition} is committed at {offset}");
        offset
    };
    group["positions"].as_array().into_iter().flatten().map(check).sum()
}

#[test]
fn no_commit_passes_an_unfinished_record_while_workers_are_killed() {
    if let Some((servers, finished)) = std::env::var(WORKER).unwrap_or_default().split_once(' ') {
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        return runtime.block_on(work(servers, finished)).expect("the worker goes on");
    }
    let turn = Turn::take("shared-workers");
    let (cluster, finished) = (Cluster::start(&turn, 1), turn.dir().join("finished"));
    std::fs::write(&finished, "").expect("our own folder");
    cluster.create_topic("jobs", PARTITIONS, &[]);
    let start = |name: &str| {
        let mut command = Command::new(std::env::current_exe().expect("the test's program"));
        command
            .args(["consumer_protocol::workers::no_commit", "--nocapture"])
            .stdout(std::process::Stdio::null());
        Process::start(
            command.env(WORKER, format!("{} {}", cluster.servers(), finished.display())),
            &turn.dir().join(name),
        )
    };
    for partition in 0..PARTITIONS {
        cluster
            .dlog(["produce", "jobs", "-p", &partition.to_string()])
            .stdin("job\n".repeat(2_000))
            .ok();
    }
    let reach = |count: u64| {
        let has_reached = || (committed_and_finished(&cluster, &finished) >= count).then_some(());
        wait::until(&format!("{count} records are committed"), wait::LONG, has_reached);
    };
    let mut workers = vec![start("a")];
    reach(200);
    workers.extend(["b", "c"].map(start));
    reach(2_000);
    workers[0].kill();
    workers[1].signal(Signal::STOP);
    workers.push(start("d"));
    reach(8_500);
    workers[1].signal(Signal::CONT);
    reach(12_000);
    assert!(workers[1..].iter_mut().all(|worker| worker.ended().is_none()), "a worker has failed");
    drop(workers);
    cluster.finish();
}

async fn next(messages: &mut Messages) -> Result<Message, Error> {
    messages.next().await.expect("the stream goes on")
}

async fn a_dropped_message_is_told_and_comes_again(client: &Client) -> Result<(), Error> {
    let open = async || {
        Ok::<_, Error>(
            client.group_consumer("drops", ConsumerOptions::new("one")).await?.messages(),
        )
    };
    let mut messages = open().await?.with_limits(3, usize::MAX);
    let [first, second, third] =
        [next(&mut messages).await?, next(&mut messages).await?, next(&mut messages).await?];
    assert!(
        tokio::time::timeout(Duration::from_millis(200), messages.next()).await.is_err(),
        "it must wait"
    );
    third.done();
    first.done();
    drop(second);
    let error = next(&mut messages).await.expect_err("one was dropped");
    assert!(error.to_string().contains("offset 1 of one/0"), "{error}");
    messages.close().await?;

    let mut values = Vec::new();
    let handle = |message: Message| {
        values.push(String::from_utf8_lossy(message.value().unwrap_or_default()).into_owned());
        async move {
            tokio::time::sleep(Duration::from_millis(100)).await;
            message.done();
            Ok(())
        }
    };
    open().await?.try_for_each_concurrent(16, handle).await?;
    assert_eq!(values, ["b", "c", "d"]);
    let group = client.admin().describe_group("drops").await?;
    assert_eq!(
        group.positions[0].position.as_ref().map(|at| at.offset),
        Some(4),
        "the end commits"
    );
    Ok(())
}

async fn a_partition_moves_without_a_poll(client: &Client) -> Result<(), Error> {
    let join = async || {
        Ok::<_, Error>(
            client.shared_consumer("moves", SharedOptions::new(["two"])).await?.messages(),
        )
    };
    let mut first = join().await?.with_grace(Duration::from_secs(1));
    let (finished, stuck) = (next(&mut first).await?, next(&mut first).await?);
    finished.done();
    let mut second = join().await?.with_grace(Duration::from_millis(100));
    let again = next(&mut second).await?;
    assert_eq!((again.partition(), again.offset()), (stuck.partition(), stuck.offset()));
    stuck.done();
    first.close().await?;
    assert_eq!(second.close().await.expect_err("one is unfinished").code(), ErrorCode::Timeout);
    let mut third = join().await?;
    assert_eq!(next(&mut third).await?.offset(), again.offset(), "a late `done` has no effect");
    Ok(())
}

#[test]
fn unfinished_messages_are_bounded_told_and_handed_over() {
    let turn = Turn::take("shared-messages");
    let cluster = Cluster::start(&turn, 1);
    run(&cluster, "topic create one");
    run(&cluster, "topic create two --partitions 2");
    cluster.dlog(["produce", "one"]).stdin("a\nb\nc\nd\n").ok();
    cluster.dlog(["produce", "two", "-p", "1"]).stdin("a\nb\n").ok();
    let all = async {
        let client = connect(&cluster.servers()).await?;
        a_dropped_message_is_told_and_comes_again(&client).await?;
        a_partition_moves_without_a_poll(&client).await
    };
    wire::run(all).expect("no request fails");
    cluster.finish();
}

/// Reads a stream to its end, and returns the time between its first item and its last.
async fn time<T>(
    stream: impl futures_util::Stream<Item = Result<T, Error>>,
    each: fn(T),
) -> Result<f64, Error> {
    let (mut stream, mut first, mut last, mut count) =
        (std::pin::pin!(stream), None, Instant::now(), 0_u32);
    while let Some(item) = stream.try_next().await? {
        each(item);
        count += 1;
        if count % 1_000 == 0 {
            last = Instant::now();
            first.get_or_insert(last);
        }
    }
    assert!(count >= 3_000_000);
    Ok(first.map_or(0.0, |first| (last - first).as_secs_f64()))
}

#[test]
#[ignore = "make bench SUITE=groups runs it"]
fn messages_beside_the_plain_streams() {
    let turn = Turn::take("shared-rate");
    let cluster = Cluster::start(&turn, 1);
    cluster.create_topic("t", PARTITIONS, &[]);
    cluster.dlog(["produce", "t"]).stdin(format!("{}\n", "x".repeat(100)).repeat(3_000_000)).ok();
    let measure = async {
        let client = connect(&cluster.servers()).await?;
        let mut options = SharedOptions::new(["t"]);
        options.follow = false;
        for round in 0..5 {
            let shared =
                |name: &str| client.shared_consumer(format!("{name}{round}"), options.clone());
            let group = |name: &str| {
                client.group_consumer(format!("{name}{round}"), ConsumerOptions::new("t"))
            };
            let times = [
                time(
                    Box::pin(unfold(shared("a").await?, async |mut it| {
                        Some((it.next().await?, it))
                    })),
                    drop,
                )
                .await?,
                time(shared("b").await?.messages(), Message::done).await?,
                time(
                    Box::pin(unfold(group("c").await?, async |mut it| {
                        Some((it.next().await?, it))
                    })),
                    drop,
                )
                .await?,
                time(group("d").await?.messages(), Message::done).await?,
            ];
            println!(
                "shared {:.2}, group {:.2}; seconds: {times:.2?}",
                times[0] / times[1],
                times[2] / times[3]
            );
        }
        Ok::<_, Error>(())
    };
    tokio::runtime::Runtime::new().expect("a runtime").block_on(measure).expect("no request fails");
    cluster.finish();
}
