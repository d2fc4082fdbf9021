//! Calls to a partition's leader, or to any of its replicas.

use crate::backoff::random_seed;
use crate::client::{Client, Retry};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::Error;
use crate::metadata::{NodeInfo, Topic};
use crate::retry::{Next, Tries};
use crate::turns::{Choice, Turns};
use dlog_core::{MonotonicTime, NodeId, Outcome, PartitionIndex, TopicName};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::{Response, Status};

/// The longest wait for one leader's answer before the client looks for the leader again.
const ATTEMPT: Duration = Duration::from_secs(6);
/// The shortest wait of an attempt whose outcome must not become unknown for lack of time.
const DECISION: Duration = Duration::from_secs(1);

/// Who answers a call.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Target {
    Leader,
    /// The leader, which is given [`DECISION`] even just before the deadline.
    Decider,
    /// The leader, with time to receive a large request over a slow network.
    Bulk,
    /// The leader, and after each of its failures another replica.
    Any,
}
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
        let call = |connection, within, _| call(connection, within);
        self.ask_partition(topic, (partition, Target::Leader), doing, deadline, call).await
    }

    /// As [`Client::ask_leader`]. `call` also gets the outcome of the earlier attempts.
    pub(crate) async fn ask_partition<T, F>(
        &self,
        topic: &Topic,
        (partition, target): (PartitionIndex, Target),
        doing: &str,
        deadline: Deadline,
        call: impl Fn(Connection, Duration, Outcome) -> F,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let mut tries = Tries::new(Retry::Always, random_seed());
        let mut stale_since = None;
        let mut turns = Turns::default();
        let mut deadline = deadline;
        let what = format!("{doing} {}/{partition}", topic.name);
        loop {
            let tried = async {
                let mut node =
                    self.leader(&topic.name, topic.id, partition, stale_since, deadline).await;
                if target == Target::Any {
                    let choose = |replicas: &_, leader| {
                        turns.choose(MonotonicTime::default(), replicas, leader)
                    };
                    node = self.replica_in_turn((&topic.name, partition), node, None, choose);
                }
                let within = match target {
                    Target::Leader => deadline.remaining(ATTEMPT),
                    Target::Decider => deadline.remaining(ATTEMPT).max(DECISION),
                    Target::Bulk => deadline.remaining(10 * ATTEMPT),
                    Target::Any => deadline.remaining(ATTEMPT / 2),
                };
                self.call(&node?.address, within, |connection| {
                    call(connection, within, tries.outcome())
                })
                .await
            };
            let error = match tried.await {
                Ok(answer) => return Ok(answer),
                Err(error) => error,
            };
            let failed_at = Instant::now();
            let hinted = self.take_hint(&topic.name, partition, &error);
            let error = tries.judge(error)?;
            deadline = self.deadline_after(&error, deadline);
            let next = tries.pause(error, hinted, &what, deadline).await?;
            stale_since = (next == Next::Ask).then_some(failed_at);
            turns.failed();
        }
    }

    /// The replica that `choose` picks, given the result of the search for the leader. If no
    /// replica's address is known, it is that result.
    pub(crate) fn replica_in_turn(
        &self,
        (topic, partition): (&TopicName, PartitionIndex),
        leader: Result<NodeInfo, Error>,
        rack: Option<&str>,
        choose: impl FnOnce(&[Choice], Option<NodeId>) -> Option<NodeId>,
    ) -> Result<NodeInfo, Error> {
        let view = self.view();
        let may_go_on = leader.as_ref().err().is_none_or(Error::is_retryable);
        let Some(topic) = view.topics.get(topic) else { return leader };
        if !may_go_on {
            return leader;
        }
        let replicas = topic.route(partition)?.replicas.iter().filter_map(|id| view.nodes.get(id));
        let choices = Vec::from_iter(
            replicas.map(|node| Choice { node: node.id, in_rack: rack == Some(&node.rack) }),
        );
        let chosen = choose(&choices, leader.as_ref().ok().map(|leader| leader.id));
        chosen.and_then(|id| view.nodes.get(&id).cloned()).map_or(leader, Ok)
    }
}
