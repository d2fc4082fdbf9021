//! Finds how far all queues and groups have finished a topic. Whatever is unknown is an error.

use anyhow::{Context, ensure};
use dlog_client::queue::{QueueDescription, QueuePartition};
use dlog_client::v1::JobState;
use dlog_client::{Admin, Client, Error};
use dlog_core::text::{command, escape, flag};
use dlog_format::queue_losses::{Queues, has_letters_in, waiting_letters};
use dlog_format::units;
use dlog_format::users::sees_all;
use std::collections::BTreeMap;

/// By partition, the first offset that a reader needs. It needs all of the other partitions.
type Starts = BTreeMap<u32, u64>;

/// The queues and groups of a topic, by their names in messages.
pub struct Readers {
    starts: BTreeMap<String, Starts>,
    /// For each group without members, a sentence that says how to let go of its records.
    idle: BTreeMap<String, String>,
    /// By reader and partition, the delayed job that holds a queue's start, in a sentence.
    delayed: BTreeMap<(String, u32), String>,
}

impl Readers {
    pub async fn find(client: &Client, topic: &str) -> anyhow::Result<Readers> {
        ensure!(
            sees_all(client).await?,
            "this login may not see all groups; --finished needs the role viewer or admin"
        );
        let admin = client.admin();
        let mut readers = BTreeMap::new();
        let queues = Queues::find(client).await.all()?;
        let mut delayed = BTreeMap::new();
        for queue in &queues {
            let name = format!("queue {}", escape(&queue.queue));
            for partition in queue.partitions.iter().filter(|partition| partition.topic == topic) {
                let key = (name.clone(), partition.partition);
                delayed.extend(delayed_start(&queue.queue, partition).map(|text| (key, text)));
            }
            if queue.topics.iter().any(|own| own == topic) {
                let starts = of_queue(&admin, &queue.queue, topic).await;
                readers.insert(
                    name.clone(),
                    starts.with_context(|| format!("can't tell what {name} has finished"))?,
                );
            }
            // Dead letters are needed until they are settled.
            if has_letters_in(queue, topic) {
                let starts = of_letters(client, queue, topic).await;
                let starts =
                    starts.with_context(|| format!("can't tell which letters {name} needs"))?;
                readers.extend(starts.map(|starts| (format!("the dead jobs of {name}"), starts)));
            }
        }
        let groups = admin.list_group_names(Some(topic)).await.context("can't list its groups")?;
        let mut idle = BTreeMap::new();
        for group in groups.iter().filter(|group| group.kind != dlog_core::queue::KIND) {
            let name = format!("group {}", escape(&group.group));
            let described = admin.describe_group(&group.group).await;
            let positions = described
                .with_context(|| format!("can't tell what {name} has finished"))?
                .positions;
            let own =
                positions.into_iter().filter_map(|it| it.position).filter(|it| it.topic == topic);
            if group.members == 0 {
                let delete = command("dlog group delete", &[&group.group], &flag("--topic", topic));
                let advice =
                    format!("no consumer runs in {name}; if it is abandoned, run `{delete}`");
                idle.insert(name.clone(), advice);
            }
            readers.insert(name, own.map(|it| (it.partition, it.offset)).collect());
        }
        ensure!(
            !readers.is_empty(),
            "it has no queue and no group, so nothing counts as finished; use --to"
        );
        Ok(Readers { starts: readers, idle, delayed })
    }

    /// What to do about this reader, if it is a group without members.
    pub fn advice(&self, reader: &str) -> Option<&str> {
        self.idle.get(reader).map(String::as_str)
    }

    /// Names the delayed job for which that reader needs the records of a partition.
    pub fn delayed_job(&self, partition: u32) -> Option<&str> {
        let (_, reader) = self.first_needed(partition);
        self.delayed.get(&(reader.to_owned(), partition)).map(String::as_str)
    }

    /// The first offset of a partition that any reader needs, and that reader.
    pub fn first_needed(&self, partition: u32) -> (u64, &str) {
        let each = self
            .starts
            .iter()
            .map(|(name, starts)| (starts.get(&partition).copied().unwrap_or(0), name.as_str()));
        each.min().unwrap_or_default()
    }
}

fn delayed_start(queue: &str, partition: &QueuePartition) -> Option<String> {
    let first = partition.first_delayed.as_ref().filter(|job| job.offset == partition.start)?;
    let job = format!("{}:{}:{}", partition.topic, partition.partition, first.offset.0);
    let due = units::show_time(units::now_ms() + first.left.as_millis() as i64);
    let retry = command("dlog queue retry", &[queue], &format!("--delayed --job {job}"));
    Some(format!("job {job} is due at {due}, and keeps all later records; `{retry}` runs it now"))
}

async fn of_queue(admin: &Admin, queue: &str, topic: &str) -> Result<Starts, Error> {
    // Without its record, a retry would send a job's letter, which all readers of the topic get.
    let dead = async || dlog_jobs::Known::find(admin, queue, JobState::Dead, u64::MAX).await;
    // A job that is retried or dies while the starts are read is in one of the two lists.
    let before = dead().await?;
    let partitions =
        admin.describe_queue(queue).await?.partitions.into_iter().filter(|it| it.topic == topic);
    let mut starts = Starts::from_iter(partitions.map(|it| (it.partition, it.start.0)));
    let after = dead().await?;
    for dead in before.ranges().chain(after.ranges()).filter(|dead| dead.topic == topic) {
        starts.entry(dead.partition).and_modify(|start| *start = dead.first.min(*start));
    }
    Ok(starts)
}

/// A queue is no reader of a former dead-letter topic in which nothing waits.
async fn of_letters(
    client: &Client,
    queue: &QueueDescription,
    topic: &str,
) -> Result<Option<Starts>, Error> {
    // A letter that is written meanwhile is beyond these ends.
    let ends = client.admin().offsets(topic, &[], Default::default()).await?;
    let mut starts = Starts::from_iter(ends.iter().map(|it| (it.partition, it.high_watermark)));
    let letters = waiting_letters(client, &queue.queue, topic).await?;
    if letters.is_empty() && queue.dead_letter.as_deref() != Some(topic) {
        return Ok(None);
    }
    for (partition, offset) in letters {
        starts.entry(partition).and_modify(|start| *start = offset.min(*start));
    }
    Ok(Some(starts))
}
