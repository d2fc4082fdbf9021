//! [`Session`]: a transactional producer's calls to its coordinator, and the epoch that they give.

use crate::client::{Client, Retry};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::Error;
use dlog_core::transaction::ProducerEpoch;
use dlog_core::{ErrorCode, NodeId, Outcome};
use dlog_protocol::{services, v1};
use std::time::Duration;
use tonic::{Response, Status};

/// The longest wait for the last known coordinator, before the other nodes are asked.
const ATTEMPT: Duration = Duration::from_secs(2);

/// A producer's hold on its transactional id.
///
/// Every call may be repeated, and one that arrives late changes nothing, because it names an
/// earlier epoch. So a call that was cancelled or got no answer is simply made again.
#[derive(Clone, Debug)]
pub(super) struct Session {
    client: Client,
    id: String,
    timeout_ms: u32,
    /// The identity in the unfinished transaction, or else in the next one.
    producer: ProducerEpoch,
    /// How the latest transaction has to end, until the coordinator has confirmed that.
    unfinished: Option<Decision>,
    /// The node that answered last as the coordinator.
    coordinator: Option<NodeId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Decision {
    Commit,
    Abort,
}

impl Session {
    /// Takes over the id. Without one, the node draws it.
    pub(super) async fn open(
        client: Client,
        id: Option<String>,
        timeout: Duration,
    ) -> Result<Session, Error> {
        // The node refuses what is out of range, and names the range.
        let timeout_ms = u32::try_from(timeout.as_millis()).unwrap_or(u32::MAX);
        let answer = init(
            &client,
            v1::InitTransactionsRequest { transactional_id: id, timeout_ms, producer: None },
        );
        let answer = answer.await?;
        Ok(Session {
            client,
            timeout_ms,
            producer: ProducerEpoch::try_from(answer.producer.unwrap_or_default())?,
            unfinished: None,
            coordinator: Some(NodeId(answer.coordinator)),
            id: answer.transactional_id,
        })
    }

    pub(super) fn id(&self) -> &str {
        &self.id
    }

    pub(super) fn is_unfinished(&self) -> bool {
        self.unfinished.is_some()
    }

    /// Returns the identity for a new transaction, once the previous one has ended.
    pub(super) async fn begin(&mut self) -> Result<ProducerEpoch, Error> {
        self.finish().await?;
        self.unfinished = Some(Decision::Abort);
        Ok(self.producer)
    }

    /// Adds a group's offsets to the unfinished transaction.
    pub(super) async fn add_positions(
        &self,
        commit: v1::CommitPositionsRequest,
    ) -> Result<(), Error> {
        let v1::CommitPositionsRequest { group, membership, positions, topic_ids } = commit;
        let transactional_id = self.id.clone();
        let producer = Some(self.producer.into());
        let request = v1::AddPositionsRequest {
            transactional_id,
            producer,
            group,
            membership,
            positions,
            topic_ids,
        };
        let call = |connection: Connection, within| {
            let request = self.client.timed_request(request.clone(), within);
            async move { services::transactions_client(connection.channel).add_positions(request).await }
        };
        self.client
            .any_node(0, "adding the offsets", self.client.deadline(), Retry::Always, call)
            .await
            .map(drop)
    }

    /// Commits, and waits until the deadline for the partitions to have the result.
    pub(super) async fn commit(&mut self) -> Result<(), Error> {
        let producer = self.producer;
        let deadline = self.client.deadline();
        self.unfinished = Some(Decision::Commit);
        let mut answer =
            self.end(producer, Decision::Commit, deadline).await.inspect_err(|error| {
                if error.outcome() == Outcome::Rejected {
                    self.unfinished = Some(Decision::Abort);
                }
            })?;
        self.advance(answer.producer, answer.coordinator)?;
        while !answer.complete && !deadline.has_passed() {
            // The commit is stored, so no error matters any more.
            let Ok(again) = self.end(producer, Decision::Commit, deadline).await else { break };
            answer = again;
        }
        Ok(())
    }

    /// Ends the unfinished transaction, if there is one, and gets the identity for the next.
    pub(super) async fn finish(&mut self) -> Result<(), Error> {
        let Some(decision) = self.unfinished else { return Ok(()) };
        match self.end(self.producer, decision, self.client.deadline()).await {
            Ok(answer) => self.advance(answer.producer, answer.coordinator),
            // The coordinator has ended it. Init tells a timeout from a newer producer.
            Err(error)
                if matches!(
                    error.code(),
                    ErrorCode::InvalidProducerEpoch | ErrorCode::UnknownProducerId
                ) =>
            {
                let request = v1::InitTransactionsRequest {
                    transactional_id: Some(self.id.clone()),
                    timeout_ms: self.timeout_ms,
                    producer: Some(self.producer.into()),
                };
                let answer = init(&self.client, request).await?;
                self.advance(answer.producer, answer.coordinator)
            }
            Err(error) => Err(error),
        }
    }

    /// Ends the unfinished transaction without waiting, so that readers needn't wait for the next
    /// one. [`Session::finish`] later repeats the call to learn the next epoch.
    pub(super) fn finish_in_background(&self) {
        let (Some(decision), Ok(runtime)) =
            (self.unfinished, tokio::runtime::Handle::try_current())
        else {
            return;
        };
        let session = self.clone();
        runtime.spawn(async move {
            session.end(session.producer, decision, session.client.deadline()).await
        });
    }

    fn advance(
        &mut self,
        producer: Option<v1::TransactionProducer>,
        coordinator: u32,
    ) -> Result<(), Error> {
        self.producer = ProducerEpoch::try_from(producer.unwrap_or_default())?;
        (self.unfinished, self.coordinator) = (None, Some(NodeId(coordinator)));
        Ok(())
    }

    async fn end(
        &self,
        producer: ProducerEpoch,
        decision: Decision,
        deadline: Deadline,
    ) -> Result<v1::EndTransactionResponse, Error> {
        let commit = decision == Decision::Commit;
        let what = if commit { "the commit" } else { "the abort" };
        self.ask(what, deadline, |connection, within| {
            let transactional_id = self.id.clone();
            let producer = Some(producer.into());
            let request = v1::EndTransactionRequest { transactional_id, producer, commit };
            let request = self.client.timed_request(request, within);
            async move { services::transactions_client(connection.channel).end(request).await }
        })
        .await
    }

    /// Asks the coordinator directly, which saves a hop, and then any node.
    async fn ask<T, F>(
        &self,
        what: &str,
        deadline: Deadline,
        call: impl Fn(Connection, Duration) -> F,
    ) -> Result<T, Error>
    where
        T: Send + 'static,
        F: Future<Output = Result<Response<T>, Status>> + Send + 'static,
    {
        let mut may_be_applied = false;
        if let Some(node) = self.coordinator.and_then(|node| self.client.node_by_id(node)) {
            let within = deadline.remaining(ATTEMPT);
            match self
                .client
                .call(&node.address, within, |connection| call(connection, within))
                .await
            {
                Err(error) if error.is_retryable() => {
                    may_be_applied = error.outcome() == Outcome::Unknown
                }
                answer => return answer,
            }
        }
        let answer = self.client.any_node(0, what, deadline, Retry::Always, call).await;
        answer.map_err(|error| match error {
            error if !may_be_applied || error.outcome() == Outcome::Unknown => error,
            error if error.code() == ErrorCode::Timeout => error.unconfirmed(what),
            error => error.with_outcome(Outcome::Unknown),
        })
    }
}

async fn init(
    client: &Client,
    request: v1::InitTransactionsRequest,
) -> Result<v1::InitTransactionsResponse, Error> {
    let call = |connection: Connection, within| {
        let request = client.timed_request(request.clone(), within);
        async move { services::transactions_client(connection.channel).init(request).await }
    };
    client
        .any_node(0, "taking over the transactional id", client.deadline(), Retry::Always, call)
        .await
}
