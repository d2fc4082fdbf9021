//! Prefers the metadata of other nodes to that of one which is cut off from them.
//!
//! Such a node may still list a deleted topic, or lack added partitions. It answers all the same,
//! because it may be the last one left.

use crate::client::Client;
use crate::connection::Connection;
use crate::deadline::Deadline;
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
            let response = services::cluster_client(connection.channel).metadata(request).await?;
            let is_cut_off = response.metadata().contains_key(CUT_OFF_HEADER);
            Ok(response.map(|metadata| Answer { metadata, is_cut_off }))
        }
    }

    /// Replaces the answer of a node that is cut off with that of any node that isn't.
    pub(crate) async fn unless_cut_off(
        &self,
        first: Answer,
        request: &v1::MetadataRequest,
        until: Deadline,
    ) -> Answer {
        let is_alone = self.view().alone_at.is_some_and(|at| at.elapsed() < ALONE_FOR);
        if !first.is_cut_off || first.metadata.topics.is_empty() || is_alone {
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
                return other;
            }
        }
        self.view().alone_at = Some(Instant::now());
        first
    }
}
