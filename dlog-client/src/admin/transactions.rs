//! Operations on transactions, including those of Kafka clients.

use super::Admin;
use crate::backoff::{backoff, random_seed};
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_protocol::v1::{TransactionDescription, TransactionState};
use dlog_protocol::{services, v1};
use std::time::Duration;

impl Admin {
    /// The open, committing and aborting transactions that the caller may see, sorted by id. With
    /// `all`, the latest transaction of every id.
    ///
    /// # Errors
    /// `timeout` if some ids have no coordinator.
    pub async fn list_transactions(&self, all: bool) -> Result<Vec<TransactionDescription>, Error> {
        let request = v1::ListTransactionsRequest { all };
        let answer = ask!(
            self,
            "listing the transactions",
            Retry::Always,
            transactions_client.list(request)
        );
        Ok(answer.map_err(Error::of_read)?.transactions)
    }

    /// The latest transaction of a transactional id.
    ///
    /// # Errors
    /// `unknown_producer_id` for an unknown id, `permission_denied`, `timeout`.
    pub async fn describe_transaction(&self, id: &str) -> Result<TransactionDescription, Error> {
        let request = v1::DescribeTransactionRequest { transactional_id: id.to_owned() };
        let answer = ask!(
            self,
            "describing the transaction",
            Retry::Always,
            transactions_client.describe(request)
        );
        Ok(answer.map_err(Error::of_read)?.transaction.unwrap_or_default())
    }

    /// Aborts the open transaction of an id, if it has one, as its timeout would. Waits until all
    /// its partitions have the result, and returns the id's state. If that is still
    /// [`TransactionState::Aborting`] at the timeout, a partition is unavailable, and gets the
    /// result when it returns.
    ///
    /// # Errors
    /// `unsafe_refused` if the transaction is committing or committed; otherwise as
    /// [`Admin::describe_transaction`].
    pub async fn abort_transaction(&self, id: &str) -> Result<TransactionDescription, Error> {
        let deadline = self.client.deadline();
        let mut backoff = backoff(random_seed());
        let request = v1::AbortTransactionRequest { transactional_id: id.to_owned() };
        let answer = ask!(
            self,
            "aborting the transaction",
            Retry::Always,
            transactions_client.abort(request)
        );
        let mut latest = answer?.transaction.unwrap_or_default();
        while latest.state() == TransactionState::Aborting && !deadline.has_passed() {
            deadline.sleep(backoff.step()).await;
            // Another Abort could hit the producer's next transaction.
            if let Some(Ok(described)) = deadline.bound(self.describe_transaction(id)).await {
                latest = described;
            }
        }
        Ok(latest)
    }
}
