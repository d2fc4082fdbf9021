//! Prefers the metadata of other nodes to that of one which is cut off from them.
//!
//! Such a node may still list a deleted topic, or lack added partitions. It answers all the same,
//! because it may be the last one left.

use crate::client::{ATTEMPT, Client};
use crate::connection::Connection;
use crate::deadline::Deadline;
use crate::error::Error;
use dlog_protocol::{CUT_OFF_HEADER, services, v1};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use tonic::{Response, Status};

/// The longest wait for the other nodes. Their hosts may be gone.
const WAIT_MAX: Duration = Duration::from_secs(2);
/// After they have failed, the client doesn't wait for them again for this long.
const ALONE_FOR: Duration = Duration::from_secs(10);

pub(crate) struct Answer {
    pub(crate) metadata: v1::MetadataResponse,
    is_cut_off: bool,
    /// Where the node was asked.
    address: String,
}

impl Client {
    pub(crate) fn ask_metadata(
        &self,
        connection: Connection,
        request: &v1::MetadataRequest,
        within: Duration,
    ) -> impl Future<Output = Result<Response<Answer>, Status>> + use<> {
        let request = self.timed_request(request.clone(), within);
        async move {
            let address = connection.address().to_owned();
            let response = services::cluster_client(connection.channel).metadata(request).await?;
            let is_cut_off = response.metadata().contains_key(CUT_OFF_HEADER);
            Ok(response.map(|metadata| Answer { metadata, is_cut_off, address }))
        }
    }

    /// Lets later calls ask a node last for as long as it says that it is cut off.
    fn note_currency(&self, answer: &Answer) {
        let mut view = self.view();
        if answer.is_cut_off {
            view.cut_off.insert(answer.address.clone());
        } else {
            view.cut_off.remove(&answer.address);
            view.alone_at = None;
        }
    }

    /// Whether the last metadata came from a node that is cut off or behind, since no other node
    /// answered. Descriptions may then be out of date. It isn't part of the stable interface.
    #[doc(hidden)]
    pub fn may_be_outdated(&self) -> bool {
        self.view().alone_at.is_some()
    }

    /// Makes each administrative call wait until the metadata group has confirmed the node's copy
    /// of the metadata, or else fail. It isn't part of the stable interface.
    #[doc(hidden)]
    #[must_use]
    pub fn with_confirmed_metadata(mut self) -> Client {
        self.needs_confirmed = true;
        self
    }

    /// Every release answers this request only once it has caught up with the metadata group.
    pub(crate) async fn confirm_at(&self, address: &str, deadline: Deadline) -> Result<(), Error> {
        let request = v1::MetadataRequest { fresh: true, ..v1::MetadataRequest::default() };
        let within = deadline.remaining(ATTEMPT);
        let ask = |connection| self.ask_metadata(connection, &request, within);
        self.call(address, within, ask).await.map(drop).map_err(Error::of_read)
    }

    /// Replaces the answer of a node that is cut off with that of any node that isn't.
    pub(crate) async fn unless_cut_off(
        &self,
        first: Answer,
        request: &v1::MetadataRequest,
        until: Deadline,
    ) -> Answer {
        self.note_currency(&first);
        let is_alone = self.view().alone_at.is_some_and(|at| at.elapsed() < ALONE_FOR);
        if !first.is_cut_off || is_alone {
            return first;
        }
        // Most of the time is left for working with the first answer.
        let within = until.remaining(4 * WAIT_MAX) / 4;
        let others =
            first.metadata.nodes.iter().filter(|node| node.id != first.metadata.answered_by);
        let addresses = BTreeSet::from_iter(
            others.map(|node| node.client_address.clone()).chain(self.addresses(0)),
        );
        let mut calls = JoinSet::new();
        for address in addresses {
            let client = self.clone();
            let request = request.clone();
            calls.spawn(async move {
                client
                    .call(&address, within, |connection| {
                        client.ask_metadata(connection, &request, within)
                    })
                    .await
            });
        }
        while let Some(ended) = calls.join_next().await {
            if let Ok(Ok(other)) = ended
                && !other.is_cut_off
                && other.metadata.cluster_id == first.metadata.cluster_id
            {
                self.note_currency(&other);
                return other;
            }
        }
        self.view().alone_at = Some(Instant::now());
        first
    }
}
