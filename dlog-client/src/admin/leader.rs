//! Calls that only a partition's leader answers.

use crate::backoff::random_seed;
use crate::client::{Client, Retry};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::Topic;
use crate::retry::{Next, Tries};
use dlog_core::PartitionIndex;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::{Response, Status};

/// The longest wait for one leader's answer before the client looks for the leader again.
const ATTEMPT: Duration = Duration::from_secs(6);
/// Number of partitions whose leaders are asked at the same time.
const TOGETHER: usize = 32;

/// Runs `ask` for each of these partitions of a topic, several at a time, until one fails. Nothing
/// is asked if one of them doesn't exist.
pub(super) async fn each_partition<T, F>(
    topic: &Topic,
    partitions: Vec<u32>,
    ask: impl Fn(PartitionIndex) -> F,
) -> Result<BTreeMap<u32, T>, Error>
where
    T: Send + 'static,
    F: Future<Output = Result<T, Error>> + Send + 'static,
{
    for partition in &partitions {
        topic.route(PartitionIndex(*partition))?;
    }
    let mut waiting = partitions.into_iter();
    let mut answers = BTreeMap::new();
    let mut asked = JoinSet::new();
    loop {
        for partition in waiting.by_ref().take(TOGETHER - asked.len()) {
            let answer = ask(PartitionIndex(partition));
            asked.spawn(async move { answer.await.map(|answer| (partition, answer)) });
        }
        // A task can be cancelled only when the runtime ends, and then no caller waits for the
        // result.
        let Some(answer) = asked.join_next().await else { return Ok(answers) };
        if let Ok(answer) = answer {
            answers.extend([answer?]);
        }
    }
}

impl Client {
    /// Repeats an idempotent call until the partition's leader answers or the deadline passes.
    /// `doing` names the call in the text of a timeout.
    pub(super) async fn ask_leader<T, F>(
        &self,
        topic: &Topic,
        partition: PartitionIndex,
        doing: &str,
        deadline: Deadline,
        call: impl Fn(Connection, Duration) -> F,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let mut tries = Tries::new(Retry::Always, random_seed());
        let mut stale_since = None;
        let what = format!("{doing} {}/{partition}", topic.name);
        loop {
            let tried = async {
                let node = self.leader(&topic.name, topic.id, partition, stale_since, deadline).await?;
                let within = deadline.remaining(ATTEMPT);
                self.call(&node.address, within, |connection| call(connection, within)).await
            };
            let error = match tried.await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let failed_at = Instant::now();
            let hinted = self.take_hint(&topic.name, partition, &error);
            let error = tries.judge(error)?;
            let next = tries.pause(error, hinted, &what, deadline).await?;
            stale_since = (next == Next::Ask).then_some(failed_at);
        }
    }
}
