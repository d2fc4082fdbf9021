//! All that version 0.5.0 added for programs, used once as they use it: what is missing or changed
//! fails to compile. What later versions add has no place here.

use crate::released::has;
use dlog_client::encryption::{Decryption, Opener};
use dlog_client::queue::{
    Job, JobCounts, Queue, QueueDescription, QueuePartition, QueueSettings, Settled, TakenJob,
    Verdict, Worker, WorkerOptions,
};
use dlog_client::table::{self, Entry, Listing, Watch};
use dlog_client::{
    Admin, Bytes, Client, Consumer, Delivered, Error, ErrorReason, GroupConsumer, Isolation,
    Message, Messages, Offset, Producer, Record, SharedConsumer, Start, TopicId, TopicPartition,
    Undelivered,
};
use std::fmt::Debug;
use std::ops::Deref;
use std::time::Duration;
use tokio_stream::Stream;

fn types() {
    has!(Queue, WorkerOptions: Clone + Debug + Send + Sync + 'static);
    has!(QueueSettings, QueueDescription, QueuePartition: Clone + Debug + Eq + Send + Sync + 'static);
    has!(TakenJob, Verdict, Undelivered, Bytes: Clone + Debug + Eq + Send + Sync + 'static);
    has!(JobCounts, Settled, TopicId: Copy + Debug + Eq + Send + Sync + 'static);
    has!(Worker, Job, Messages, Message: Debug + Send + Unpin + 'static);
    has!(QueueSettings, JobCounts, WorkerOptions: Default);
    has!(Worker: Stream<Item = Result<Job, Error>>);
    has!(Messages: Stream<Item = Result<Message, Error>>);
    has!(Listing: Stream<Item = Result<Entry, Error>>);
    has!(Watch: Stream<Item = Result<table::Event, Error>>);
    has!(Job: Deref<Target = TakenJob>);
    has!(Undelivered: std::error::Error + Into<Error>);
    let _: fn(Opener) -> Opener = Opener::unordered;
}

async fn admin(admin: Admin) -> Result<(), Error> {
    let mut settings = QueueSettings::default();
    (settings.lock, settings.retry_delay) = (Some(Duration::ZERO), Some(Duration::ZERO));
    (settings.deliveries, settings.max_locked) = (Some(2u32), Some(1u32));
    (settings.isolation, settings.from) = (None::<Isolation>, Some(Start::Earliest));
    settings.dead_letter = Some(String::new());
    let () = settings.check()?;
    let () = admin.create_queue("q", &["t"], &settings).await?;
    let () = admin.alter_queue("q", &["t"], &settings).await?;
    let () = admin.ensure_queue("q", &["t"], &settings).await?;
    let it: QueueDescription = admin.describe_queue("q").await?;
    let _: (String, Vec<String>, u32, bool, JobCounts) =
        (it.queue, it.topics, it.hidden_topics, it.is_full, it.jobs);
    let _: (Duration, u32, u32, Duration) = (it.lock, it.deliveries, it.max_locked, it.retry_delay);
    let _: (Option<String>, Isolation, &Vec<QueuePartition>) =
        (it.dead_letter, it.isolation, &it.partitions);
    for QueuePartition { topic, partition, start, next, jobs, trouble, .. } in it.partitions {
        let _: (String, u32, Offset, Offset, Option<String>) =
            (topic, partition, start, next, trouble);
        let JobCounts { ready, locked, delayed, dying, dead, lost, .. } = jobs;
        let _: (Option<u64>, [u64; 5]) = (ready, [locked, delayed, dying, dead, lost]);
    }
    Ok(())
}

async fn queue(queue: Queue) -> Result<(), Error> {
    let _: &str = queue.name();
    let jobs: Vec<TakenJob> = queue.take(1u32, Duration::ZERO).await?;
    for TakenJob { topic, partition, offset, record, delivery, is_last, lock, receipt, .. } in jobs
    {
        let _: (String, u32, Offset, Record) = (topic, partition, offset, record);
        let _: (u32, bool, Duration, &String) = (delivery, is_last, lock, &receipt);
        let _: Vec<Settled> = queue.settle([(receipt, Verdict::Accept)]).await?;
    }
    let _ = [
        Verdict::Release,
        Verdict::ReleaseAfter(Duration::ZERO),
        Verdict::Renew,
        Verdict::GiveBack,
    ];
    let _ = [Verdict::Fail(String::new()), Verdict::Reject(String::new())];
    let mut worker: Worker = queue.worker(WorkerOptions::default().with_jobs(2u32))?;
    while let Some(job) = worker.next().await {
        let job: Job = job?;
        let _: Settled = match job.delivery {
            _ if job.is_lost() => Settled::LockLost,
            1 => job.accept().await?,
            2 => job.release().await?,
            3 => job.release_after(Duration::ZERO).await?,
            4 => job.reject("why").await?,
            5 => job.settle(Verdict::Accept).await?,
            _ => Settled::Ok,
        };
    }
    let () = worker.close().await;
    Ok(())
}

async fn messages(messages: Messages) -> Result<(), Error> {
    let mut messages: Messages = messages.with_limits(1usize, 1usize).with_grace(Duration::ZERO);
    while let Some(message) = messages.next().await {
        let it: Message = message?;
        let _: (Option<&[u8]>, Option<&[u8]>, &Record) = (it.key(), it.value(), it.record());
        let _: (&str, TopicId, u32, Offset) =
            (it.topic(), it.topic_id(), it.partition(), it.offset());
        let () = it.done();
    }
    let _: Vec<String> = messages.take_warnings();
    messages.close().await
}

async fn consumers(
    mut plain: Consumer,
    mut group: GroupConsumer,
    mut shared: SharedConsumer,
    partition: TopicPartition,
) -> Result<(), Error> {
    let _: Offset = plain.seek(0u32, Start::Earliest).await?;
    let _: Offset = group.seek(0u32, Start::Earliest).await?;
    let _: Offset = shared.seek(&partition, Start::Earliest).await?;
    plain.pause(0u32);
    plain.resume(0u32);
    group.pause(0u32);
    group.resume(0u32);
    shared.pause(&partition);
    shared.resume(&partition);
    messages(group.messages()).await?;
    messages(shared.messages()).await
}

async fn program(producer: Producer, decryption: Decryption) -> Result<(), Error> {
    let client: Client = Client::from_login("app.login").await?.as_user("name", "password")?;
    let client: Client =
        client.with_tokens(|| async { Ok::<String, std::io::Error>(String::new()) }).await?;
    let _: Delivered = producer.write("t", Record::default()).await?;
    if let Err(Undelivered { first, count, .. }) = producer.finish().await {
        let _: (Error, u64) = (first, count);
    }
    admin(client.admin()).await?;
    queue(client.queue("q").decrypting(decryption)?).await
}

#[test]
fn programs_written_for_version_0_5_0_still_compile_and_mean_the_same() {
    type Task = Box<dyn Future<Output = Result<(), Error>> + Send>;
    types();
    // These are never called, since they would need a cluster.
    let _ = |producer, decryption| Box::new(program(producer, decryption)) as Task;
    let _ = |plain, group, shared, partition| {
        Box::new(consumers(plain, group, shared, partition)) as Task
    };

    let reason = ErrorReason::NotAQueue;
    assert_eq!((ErrorReason::ALL[8], reason.name(), reason.number()), (reason, "not_a_queue", 9u8));
    assert_eq!(WorkerOptions::default().jobs, 1u32);
    assert_eq!(TopicId(7).0, 7u64);
}
