//! Operations on placement: draining and removing nodes, moving partitions, and the risk of data
//! loss.

use super::Admin;
use super::changes::{request_id, selector};
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_protocol::{services, v1};
use std::time::Duration;

impl Admin {
    /// Changes a node's state in the cluster, and returns the consequences. The call returns when
    /// the change is decided; [`Admin::nodes`] shows its progress.
    ///
    /// # Errors
    /// `unknown_node`; `unsafe_refused` if the change would endanger a quorum, leave too few nodes
    /// or remove a node that is alive; `invalid_argument` if the node's state doesn't allow the
    /// change; `timeout`.
    pub async fn change_node(
        &self,
        node: &str,
        change: v1::NodeChange,
        dry_run: bool,
    ) -> Result<v1::ChangeNodeResponse, Error> {
        let request_id = Some(request_id());
        let request = v1::ChangeNodeRequest {
            node: node.to_owned(),
            change: change.into(),
            dry_run,
            request_id,
        };
        ask!(self, "changing the node", Retry::Always, admin_client.change_node(request))
    }

    /// Moves a partition's replicas to `nodes`, as many as the topic has replicas. Returns when the
    /// move is decided; [`Admin::list_partitions`] shows its progress.
    ///
    /// # Errors
    /// `unknown_topic`, `unknown_partition`, `unknown_node`, `invalid_argument` for a wrong number
    /// of nodes, `unsafe_refused` if a new node doesn't answer or accepts no replicas, `no_leader`;
    /// `timeout`.
    pub async fn move_partition(
        &self,
        topic: &str,
        partition: u32,
        nodes: &[String],
        dry_run: bool,
    ) -> Result<v1::MovePartitionResponse, Error> {
        let topic = Some(selector(self.topic_now(topic).await?));
        let nodes = nodes.to_vec();
        let request_id = Some(request_id());
        let request = v1::MovePartitionRequest { topic, partition, nodes, dry_run, request_id };
        ask!(self, "moving the partition", Retry::Always, admin_client.move_partition(request))
    }

    /// The distribution of the replicas over the nodes, and the risk of data loss that follows from
    /// it.
    ///
    /// # Errors
    /// `timeout` if no node answers.
    pub async fn placement(&self) -> Result<v1::PlacementResponse, Error> {
        let request = v1::PlacementRequest {};
        let answer = ask!(
            self,
            "asking for the placement",
            Retry::Always,
            cluster_client.placement(request)
        );
        answer.map_err(Error::of_read)
    }
}
