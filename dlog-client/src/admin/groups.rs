//! Operations on consumer groups, including the groups of Kafka clients.

use super::Admin;
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_protocol::{services, v1};
use std::time::Duration;

impl Admin {
    /// A summary of every consumer group, including those of Kafka clients, sorted by name.
    ///
    /// # Errors
    /// `no_leader` or `timeout` if some of them have no coordinator.
    pub async fn list_groups(&self) -> Result<Vec<v1::GroupSummary>, Error> {
        let request = v1::ListGroupsRequest {};
        let answer = ask!(self, "listing the groups", Retry::Always, groups_client.list_groups(request));
        Ok(answer.map_err(Error::of_read)?.groups)
    }

    /// One group with its members, its committed offsets, and its lag.
    ///
    /// # Errors
    /// `unknown_group`, `timeout`.
    pub async fn describe_group(&self, group: &str) -> Result<v1::DescribeGroupResponse, Error> {
        let request = v1::DescribeGroupRequest { group: group.to_owned() };
        let answer = ask!(self, "describing the group", Retry::Always, groups_client.describe_group(request.clone()));
        answer.map_err(Error::of_read)
    }

    /// Overwrites committed offsets of a group that has no members. Each is the next offset to
    /// read. Either all given offsets are set, or none; those of other partitions are unchanged.
    ///
    /// # Errors
    /// `group_in_use`, `unknown_topic`, `unknown_partition`, `timeout`.
    pub async fn set_positions(&self, group: &str, positions: Vec<v1::GroupPosition>) -> Result<(), Error> {
        let request = v1::CommitPositionsRequest { group: group.to_owned(), positions, ..Default::default() };
        self.client.commit_positions(request, self.client.deadline()).await
    }

    /// Deletes a group, or only its committed offsets in `topics` if that isn't empty. Returns the
    /// number of deleted offsets.
    ///
    /// # Errors
    /// `unknown_group`; `group_in_use` while the group has members, or with `topics`, while a
    /// member reads one of them; `timeout`.
    pub async fn delete_group(&self, group: &str, topics: Vec<String>) -> Result<u32, Error> {
        let request = v1::DeleteGroupRequest { group: group.to_owned(), topics };
        let answer = ask!(self, "deleting the group", Retry::Always, groups_client.delete_group(request.clone()));
        Ok(answer?.positions)
    }
}
