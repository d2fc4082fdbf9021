//! [`Client::next_ids`]: unique ids from any node that runs.

use crate::backoff::random_seed;
use crate::client::{ATTEMPT, Client};
use crate::deadline::Deadline;
use crate::error::Error;
use crate::retry::{Retry, Tries, more_telling};
use dlog_core::{ErrorCode, ErrorReason, Outcome, Stage, unique_id};
use dlog_protocol::{services, v1};
use std::collections::BTreeSet;
use tokio::time::Instant;

const WHAT: &str = "getting ids";

impl Client {
    /// Returns 1 to 100,000 positive ids that are unique in the cluster, in rising order.
    /// [`IdParts`](crate::IdParts) splits one into its time, node and sequence.
    ///
    /// One running node is enough, without a majority. The client stays with a node as long as it
    /// answers, so ids rise from call to call until the client has to change the node. Safe to
    /// cancel: the ids of that call are never used.
    ///
    /// A node that has started without a majority accepts tokens for this call only. To reach such
    /// a node, create the client with [`Client::lazy`].
    ///
    /// # Errors
    /// Always with outcome rejected: `invalid_argument` for a count out of range,
    /// `unauthenticated`, `timeout`, or the last node's error if all nodes refuse because of their id
    /// or their clock.
    pub async fn next_ids(&self, count: u32) -> Result<Vec<i64>, Error> {
        unique_id::check_count(count)
            .map_err(|why| Error::rejected(ErrorCode::InvalidArgument, why))?;
        let deadline = self.deadline();
        let mut tries = Tries::new(Retry::Always, random_seed());
        loop {
            let mut asked = BTreeSet::new();
            let mut refusal = None;
            let mut failure = None;
            // Each node that is asked may name further ones.
            while let Some(address) = self.id_sources().find(|address| !asked.contains(address)) {
                tries.set_elsewhere(self.addresses(0).len() > 1);
                match self.ids_from(&address, count, deadline).await.map_err(Error::of_read) {
                    Ok(ids) => {
                        self.view().id_source = Some(address);
                        return Ok(ids);
                    }
                    Err(error) if is_refusal(&error) => refusal = Some(error),
                    Err(error) => failure = Some(more_telling(failure, tries.judge(error)?)),
                }
                asked.insert(address);
                if deadline.has_passed() {
                    break;
                }
            }
            let Some(failure) = failure else {
                let none = || Error::rejected(ErrorCode::Unavailable, "no node's address is known");
                return Err(refusal.unwrap_or_else(none));
            };
            // The refusal of a node that runs says more than the silence of the others.
            let explain = |late| {
                refusal.map_or(late, |cause| Error::timeout(Outcome::Rejected, WHAT, Some(cause)))
            };
            tries.pause(failure, false, WHAT, deadline).await.map_err(explain)?;
        }
    }

    /// The node that gave the last ids, and then all known addresses.
    fn id_sources(&self) -> impl Iterator<Item = String> + use<> {
        let last = self.view().id_source.clone();
        last.into_iter().chain(self.addresses(0))
    }

    async fn ids_from(
        &self,
        address: &str,
        count: u32,
        deadline: Deadline,
    ) -> Result<Vec<i64>, Error> {
        let is_familiar = {
            let view = self.view();
            view.id_source.as_deref() == Some(address) && !view.nodes.is_empty()
        };
        if !is_familiar {
            self.learn_nodes_from(address, deadline).await?;
        }
        let within = deadline.remaining(ATTEMPT);
        let request = self.timed_request(v1::NextIdsRequest { count }, within);
        let answer = self.call(address, within, |connection| async move {
            services::ids_client(connection.channel).next(request).await
        });
        Ok(answer.await?.ids)
    }

    /// Learns the cluster's id, so that no ids of two clusters are mixed, and the nodes to turn to
    /// if this one fails.
    async fn learn_nodes_from(&self, address: &str, deadline: Deadline) -> Result<(), Error> {
        let asked_at = Instant::now();
        let within = deadline.remaining(ATTEMPT);
        let request = self.timed_request(v1::MetadataRequest::default(), within);
        let answer = self.call(address, within, |connection| async move {
            services::cluster_client(connection.channel).metadata(request).await
        });
        match answer.await {
            Ok(answer) => self.view().learn(&answer, asked_at),
            // A node that has started without a majority refuses tokens here, but gives ids.
            Err(error)
                if error.code() == ErrorCode::Unavailable && error.stage() == Stage::Service =>
            {
                Ok(())
            }
            Err(error) => Err(error),
        }
    }
}

/// Whether a node gives no ids until an operator acts. Another node may.
fn is_refusal(error: &Error) -> bool {
    let is_unable = error.code() == ErrorCode::Unsupported && error.stage() == Stage::Service;
    is_unable || error.reason() == Some(ErrorReason::ClockWrong)
}
