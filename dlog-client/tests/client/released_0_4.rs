//! All that version 0.4.0 added for programs, used once as they use it: what is missing or changed
//! fails to compile. What later versions add has no place here.

use crate::released::has;
use bytes::Bytes;
use dlog_client::encryption::Decryption;
use dlog_client::table::{
    self, Conflict, Cursor, Entry, If, ListOptions, Listing, Table, Watch, WatchFrom,
};
use dlog_client::{
    Admin, Client, ConsumedRecord, Error, ErrorReason, Event, Header, Offset, OnGap, ReadLevel,
    Record, SharedConsumer, SharedOptions, Start, TimestampMs, TopicPartition, Transaction, v1,
};
use std::fmt::{Debug, Display};
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

fn types() {
    has!(Table, ListOptions, SharedOptions: Clone + Debug + Send + Sync + 'static);
    has!(Entry, Cursor, WatchFrom, table::Event, Event, TopicPartition: Clone + Debug + Eq + Send + Sync + 'static);
    has!(If, Conflict: Copy + Debug + Eq + Send + Sync + 'static);
    has!(Listing, Watch, SharedConsumer: Debug + Send + Unpin + 'static);
    has!(SharedConsumer: tokio_stream::Stream<Item = Result<Event, Error>>);
    has!(ListOptions, WatchFrom: Default);
    has!(Conflict: std::error::Error);
    has!(Cursor: Display);
    has!(WatchFrom: FromStr<Err = String>);
    has!(TopicPartition: Ord);
}

async fn admin(admin: Admin) -> Result<(), Error> {
    let _: v1::CheckTierResponse = admin.reset_tier(true).await?;
    let _: Result<Offset, Conflict> =
        admin.append_if("t", 0u32, Offset(0), vec![Record::default()]).await?;
    Ok(())
}

fn entry(entry: Entry) {
    let Entry { key, value, partition, revision, timestamp, headers, .. } = entry;
    let _: (Bytes, Bytes, u32, Offset, TimestampMs, Vec<Header>) =
        (key, value, partition, revision, timestamp, headers);
}

async fn keys(table: Table) -> Result<(), Error> {
    let table: Table = table.with_read(ReadLevel::Committed);
    let _: (u64, u32, u32) = (table.topic_id().0, table.partitions(), table.partition_of(b"k"));
    let _: Option<Entry> = table.get("k").await?;
    let _: Offset = table.put("k", vec![1u8]).await?;
    let revision: Offset = table.delete(String::from("k")).await?;
    let _: Result<Offset, Conflict> = table.put_if("k", "v", If::Revision(revision)).await?;
    let _: Result<Offset, Conflict> = table.delete_if("k", If::Exists).await?;
    let changed: Result<Offset, Conflict> =
        table.change(Bytes::new(), Some(Bytes::new()), Some(If::Absent)).await?;
    if let Err(Conflict { revision, end, .. }) = changed {
        let _: (Option<Offset>, Offset) = (revision, end);
    }
    Ok(())
}

async fn list_and_watch(table: Table) -> Result<(), Error> {
    let mut options = ListOptions::default();
    (options.prefix, options.after, options.limit, options.values) =
        (Bytes::new(), Bytes::new(), Some(1u64), true);
    let mut listing: Listing = table.list(options);
    let _: Option<Entry> = listing.next().await?;
    let _: u64 = listing.misplaced();

    let mut watch: Watch = table.watch("prefix", WatchFrom::Snapshot).await?;
    match watch.next().await? {
        table::Event::Put(changed) | table::Event::Delete(changed) => entry(changed),
        table::Event::Synced | table::Event::Reset(0u32..) => {}
        _ => {}
    }
    let cursor: Option<Cursor> = watch.cursor();
    let _: Watch =
        table.watch(Bytes::new(), cursor.map_or(WatchFrom::Latest, WatchFrom::Cursor)).await?;
    Ok(())
}

fn event(event: Event) {
    match event {
        Event::Record { topic, record } => drop::<(Arc<str>, ConsumedRecord)>((topic, record)),
        Event::Assigned(partitions) | Event::Revoked(partitions) | Event::Lost(partitions) => {
            let partitions: Vec<TopicPartition> = partitions;
            for TopicPartition { topic_id, partition, topic, .. } in partitions {
                let _: (u64, u32, Arc<str>) = (topic_id.0, partition, topic);
            }
        }
        _ => {}
    }
}

async fn share(
    client: &Client,
    decryption: Decryption,
    transaction: Transaction<'_>,
) -> Result<(), Error> {
    let consumer: SharedConsumer =
        client.shared_consumer("g", SharedOptions::new([String::from("t")])).await?;
    let mut consumer: SharedConsumer = consumer.by_hand().decrypting(decryption)?;
    let next: Option<Result<Event, Error>> = consumer.next().await;
    next.transpose()?.into_iter().for_each(event);
    let () = consumer.mark_done();
    let () = consumer.commit().await?;
    let () = consumer.commit_in(transaction).await?;
    let () = consumer.rewind();
    let _: Vec<String> = consumer.take_warnings();
    consumer.close().await
}

async fn program(
    client: Client,
    decryption: Decryption,
    transaction: Transaction<'_>,
) -> Result<(), Error> {
    let client: Client = client.as_bearer("token")?;
    admin(client.admin()).await?;
    keys(client.table("t").await?).await?;
    list_and_watch(client.table("t").await?).await?;
    share(&client, decryption, transaction).await
}

#[test]
fn programs_written_for_version_0_4_0_still_compile_and_mean_the_same() {
    types();
    // Never called: it would need a cluster.
    let _ = |client, decryption, transaction| {
        Box::new(program(client, decryption, transaction)) as Box<dyn Future<Output = _> + Send>
    };

    let reasons = [
        ErrorReason::NotATable,
        ErrorReason::KeyNotFound,
        ErrorReason::ConditionFailed,
        ErrorReason::MirrorTopic,
    ];
    assert_eq!(ErrorReason::ALL[4..8], reasons);
    assert_eq!(
        reasons.map(ErrorReason::name),
        ["not_a_table", "key_not_found", "condition_failed", "mirror_topic"]
    );
    assert_eq!(reasons.map(ErrorReason::number), [5u8, 6, 7, 8]);

    let SharedOptions {
        topics,
        from,
        follow,
        prefer_rack,
        read,
        on_gap,
        timeout,
        transactional,
        ..
    } = SharedOptions::new(["t"]);
    assert_eq!(
        (topics, from, prefer_rack),
        (vec!["t".to_owned()], Start::Earliest, None::<String>)
    );
    assert_eq!(
        (read, on_gap, timeout),
        (ReadLevel::Committed, OnGap::Fail, Duration::from_secs(10))
    );
    assert!(follow && !transactional);

    let ListOptions { prefix, after, limit, values, .. } = ListOptions::default();
    assert!(prefix.is_empty() && after.is_empty() && limit.is_none() && !values);
}

#[test]
fn cursors_that_version_0_4_0_printed_mean_the_same() {
    assert_eq!(WatchFrom::default(), WatchFrom::Snapshot);
    assert_eq!(
        ["snapshot", "latest"].map(str::parse),
        [Ok(WatchFrom::Snapshot), Ok(WatchFrom::Latest)]
    );
    let printed = "0:12,1:7,*@3";
    let Ok(WatchFrom::Cursor(cursor)) = printed.parse() else { panic!("{printed} is no cursor") };
    assert_eq!(cursor.to_string(), printed);
}
