//! Operations on consumer groups, including the groups of Kafka clients.

use super::Admin;
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_protocol::{services, v1};
use std::time::Duration;

impl Admin {
    /// A summary of each consumer group, including those of Kafka clients, sorted by name. If
    /// `request` names a topic, only groups with an offset in it count, and only their lag in it.
    ///
    /// # Errors
    /// `invalid_argument` for an invalid name; `no_leader` or `timeout` if some groups have no
    /// coordinator.
    pub async fn list_groups(
        &self,
        request: v1::ListGroupsRequest,
    ) -> Result<Vec<v1::GroupSummary>, Error> {
        if !request.topic.is_empty() {
            super::topic_name(&request.topic)?;
        }
        let answer =
            ask!(self, "listing the groups", Retry::Always, groups_client.list_groups(request));
        Ok(answer.map_err(Error::of_read)?.groups)
    }

    /// As [`Admin::list_groups`], without the lag. That is faster, since no partition is asked.
    ///
    /// # Errors
    /// The same.
    pub async fn list_group_names(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<v1::GroupSummary>, Error> {
        let topic = topic.unwrap_or_default().to_owned();
        self.list_groups(v1::ListGroupsRequest { topic, without_lag: true }).await
    }

    /// One group with its members, its committed offsets, and its lag.
    ///
    /// # Errors
    /// `unknown_group`, `timeout`.
    pub async fn describe_group(&self, group: &str) -> Result<v1::DescribeGroupResponse, Error> {
        let request = v1::DescribeGroupRequest { group: group.to_owned() };
        let answer = ask!(
            self,
            "describing the group",
            Retry::Always,
            groups_client.describe_group(request.clone())
        );
        answer.map_err(Error::of_read)
    }

    /// The clients of Kafka's protocol that wait to join a group.
    ///
    /// # Errors
    /// `timeout`.
    pub async fn list_waiting_members(&self, group: &str) -> Result<Vec<v1::WaitingMember>, Error> {
        let request = dlog_protocol::message!(ListWaitingRequest { group: group.to_owned() });
        let answer = ask!(
            self,
            "listing the waiting members",
            Retry::Always,
            group_members_client.list_waiting(request.clone())
        );
        Ok(answer.map_err(Error::of_read)?.members)
    }

    /// Removes the static member with this `group.instance.id`, so that its partitions needn't wait
    /// for its session to end. Returns whether the group had it; after a retry, that may be false
    /// although this call has removed it.
    ///
    /// # Errors
    /// `timeout`.
    pub async fn remove_group_member(&self, group: &str, instance: &str) -> Result<bool, Error> {
        let request = dlog_protocol::message!(RemoveMemberRequest {
            group: group.to_owned(),
            instance: instance.to_owned()
        });
        let answer = ask!(
            self,
            "removing the member",
            Retry::Always,
            group_members_client.remove_member(request.clone())
        );
        Ok(answer?.removed)
    }

    /// Overwrites committed offsets of a group that has no members. Each is the next offset to
    /// read. Either all given offsets are set, or none; those of other partitions are unchanged.
    ///
    /// # Errors
    /// `group_in_use`, `unknown_topic`, `unknown_partition`, `timeout`.
    pub async fn set_positions(
        &self,
        group: &str,
        positions: Vec<v1::GroupPosition>,
    ) -> Result<(), Error> {
        let request =
            v1::CommitPositionsRequest { group: group.to_owned(), positions, ..Default::default() };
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
        let answer = ask!(
            self,
            "deleting the group",
            Retry::Always,
            groups_client.delete_group(request.clone())
        );
        Ok(answer?.positions)
    }
}
