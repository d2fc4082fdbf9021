//! [`Cut`]: several topics as of one moment, with every transaction wholly in or wholly out.

use crate::admin::{Admin, topic_name};
use crate::backoff::{backoff, random_seed};
use crate::client::{Client, Retry};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::Error;
use dlog_core::{ErrorCode, PartitionIndex, TopicId};
use dlog_protocol::{Isolation, TopicRef, services, status, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// The longest wait for one node. It may have to wait for a leader, and then for the coordinators.
const ATTEMPT: Duration = Duration::from_secs(6);

/// An end for each partition of some topics. Each transaction is wholly in it or wholly out, with
/// its committed offsets, and all that was acknowledged before it was taken is in.
///
/// Read it with [`Client::at_cut`]. Don't continue at its ends: the records of the transactions
/// that were open lie before them.
#[derive(Clone, Debug, Default)]
pub struct Cut {
    topics: BTreeMap<String, Result<v1::TopicCut, Error>>,
    groups: Vec<v1::GroupCut>,
}

impl Cut {
    /// The ends of a topic's partitions.
    ///
    /// # Errors
    /// Why the topic is not in the cut, such as `unknown_topic` or `no_leader`.
    pub fn topic(&self, name: &str) -> Result<&v1::TopicCut, Error> {
        match self.topics.get(name) {
            Some(found) => found.as_ref().map_err(Error::clone),
            None => Err(not_in_cut(name)),
        }
    }

    /// The committed offsets, if [`Admin::cut_with_groups`] has taken it.
    pub fn groups(&self) -> &[v1::GroupCut] {
        &self.groups
    }

    pub(crate) fn partition(
        &self,
        (name, id): (&str, TopicId),
        partition: PartitionIndex,
    ) -> Result<&v1::PartitionCut, Error> {
        let topic = self.topic(name)?;
        if topic.id != id.0 {
            let text = format!("topic {name} was deleted and created again since the cut");
            return Err(Error::rejected(ErrorCode::UnknownTopic, text));
        }
        let found = topic.partitions.get(partition.0 as usize);
        found.ok_or_else(|| not_in_cut(&format!("{name}/{partition}")))
    }

    fn of(names: &[&str], answer: v1::CutResponse) -> Cut {
        let checked = |mut topic: v1::TopicCut| match topic.error.take() {
            Some(error) => Err(Error::new(status::from_message(error))),
            None => Ok(topic),
        };
        let names = names.iter().map(|name| (*name).to_owned());
        let topics = names.zip(answer.topics.into_iter().map(checked)).collect();
        Cut { topics, groups: answer.groups }
    }

    fn may_become_whole(&self) -> bool {
        self.topics.values().any(|topic| topic.as_ref().is_err_and(Error::is_retryable))
    }
}

fn not_in_cut(what: &str) -> Error {
    Error::rejected(ErrorCode::InvalidArgument, format!("{what} is not in the cut"))
}

impl Admin {
    /// Takes a cut of these topics. It needs only the permission to read them. A topic that is
    /// unknown, forbidden, or without a leader until the timeout stops no other: see
    /// [`Cut::topic`].
    ///
    /// # Errors
    /// `permission_denied` if all are forbidden; `timeout`; `unsupported` until the upgrade to 0.10
    /// is finished.
    pub async fn cut(&self, topics: &[&str]) -> Result<Cut, Error> {
        self.take_cut(topics, false).await
    }

    /// As [`Admin::cut`], with the committed offsets of the groups that the caller may see.
    ///
    /// # Errors
    /// As [`Admin::cut`].
    pub async fn cut_with_groups(&self, topics: &[&str]) -> Result<Cut, Error> {
        self.take_cut(topics, true).await
    }

    async fn take_cut(&self, names: &[&str], with_groups: bool) -> Result<Cut, Error> {
        let client = &self.client;
        let mut request = v1::CutRequest { topics: Vec::new(), with_groups };
        for name in names {
            request.topics.push((&TopicRef::Name(topic_name(name)?)).into());
        }
        let call = |connection: Connection, within| {
            let request = client.timed_request(request.clone(), within);
            async move { services::transactions_client(connection.channel).cut(request).await }
        };
        let deadline = client.deadline();
        let mut backoff = backoff(random_seed());
        let mut partial = None;
        let mut first_node = 0;
        loop {
            let attempt = Deadline::after(deadline.remaining(ATTEMPT));
            let asked =
                client.any_node(first_node, "taking a cut", attempt, Retry::IfRejected, call);
            let result = match asked.await.map(|answer| Cut::of(names, answer)) {
                Ok(cut) if cut.may_become_whole() => Ok(partial.insert(cut).clone()),
                Err(error) if error.is_retryable() => partial.clone().ok_or(error.of_read()),
                result => return result.map_err(Error::of_read),
            };
            deadline.sleep(backoff.step()).await;
            if deadline.has_passed() {
                return result;
            }
            first_node += 1;
        }
    }
}

impl Client {
    /// This client with consumers that read as of a cut. They end there, leave out the transactions
    /// that were open, and so wait for none. They can't follow, or begin with the last records.
    ///
    /// Such a consumer fails with `unsafe_refused` if compaction overtakes it in a partition with
    /// transactions. Take a new cut then.
    #[must_use]
    pub fn at_cut(mut self, cut: impl Into<Arc<Cut>>) -> Client {
        self.cut = Some(cut.into());
        self.with_isolation(Isolation::Committed)
    }
}
