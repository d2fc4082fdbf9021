//! Operations on consumer groups, including the groups of Kafka clients.

use super::Admin;
use crate::client::Retry;
use crate::connection::Connection;
use crate::error::Error;
use dlog_core::ErrorCode;
use dlog_protocol::{services, v1};
use std::time::Duration;

impl Admin {
    /// A summary of every consumer group, including those of Kafka clients, sorted by name.
    ///
    /// # Errors
    /// `no_leader` or `timeout` if some of them have no coordinator.
    pub async fn list_groups(&self) -> Result<Vec<v1::GroupSummary>, Error> {
        self.ask_for_groups(v1::ListGroupsRequest::default()).await
    }

    /// As [`Admin::list_groups`], or with a topic as [`Admin::list_groups_of`], without the lag.
    /// That is faster, since no partition is asked.
    ///
    /// # Errors
    /// As those.
    pub async fn list_group_names(
        &self,
        topic: Option<&str>,
    ) -> Result<Vec<v1::GroupSummary>, Error> {
        match topic {
            Some(topic) => self.ask_for_groups_of(topic, true).await,
            None => {
                let request = v1::ListGroupsRequest { without_lag: true, ..Default::default() };
                self.ask_for_groups(request).await
            }
        }
    }

    /// The groups that have committed an offset in `topic`, sorted by name. Their lag counts only
    /// this topic.
    ///
    /// # Errors
    /// `invalid_argument` for an invalid name, and those of [`Admin::list_groups`].
    pub async fn list_groups_of(&self, topic: &str) -> Result<Vec<v1::GroupSummary>, Error> {
        self.ask_for_groups_of(topic, false).await
    }

    async fn ask_for_groups_of(
        &self,
        topic: &str,
        without_lag: bool,
    ) -> Result<Vec<v1::GroupSummary>, Error> {
        let name = super::topic_name(topic)?.to_string();
        let request = v1::ListGroupsRequest { topic: name, without_lag };
        let mut groups = Vec::new();
        for summary in self.ask_for_groups(request).await? {
            if summary.topic == topic {
                groups.push(summary);
                continue;
            }
            // A coordinator of version 0.2 lists all its groups.
            match self.describe_group(&summary.group).await {
                Ok(described) => groups.extend(in_topic(described, topic)),
                Err(error) if error.code() == ErrorCode::UnknownGroup => {}
                Err(error) => return Err(error),
            }
        }
        Ok(groups)
    }

    async fn ask_for_groups(
        &self,
        request: v1::ListGroupsRequest,
    ) -> Result<Vec<v1::GroupSummary>, Error> {
        let answer =
            ask!(self, "listing the groups", Retry::Always, groups_client.list_groups(request));
        Ok(answer.map_err(Error::of_read)?.groups)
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
    /// `timeout`; `unsupported` from a node before version 0.9.
    pub async fn list_waiting_members(&self, group: &str) -> Result<Vec<v1::WaitingMember>, Error> {
        let request = dlog_protocol::message!(ListWaitingRequest { group: group.to_owned() });
        let answer = ask!(
            self,
            "listing the waiting members",
            Retry::Always,
            group_members_client.list_waiting(request.clone())
        );
        Ok(answer.map_err(|error| error.of_read().of_version("that can't list them"))?.members)
    }

    /// Removes the static member with this `group.instance.id`, so that its partitions needn't wait
    /// for its session to end. Returns whether the group had it; after a retry, that may be false
    /// although this call has removed it.
    ///
    /// # Errors
    /// `timeout`; `unsupported` from a node before version 0.9.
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
        Ok(answer.map_err(|error| error.of_version("that can't remove a member"))?.removed)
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

/// A group's summary with its lag in one topic; `None` if it has no committed offset there.
fn in_topic(group: v1::DescribeGroupResponse, topic: &str) -> Option<v1::GroupSummary> {
    let is_there = |lag: &&v1::GroupLag| lag.position.as_ref().is_some_and(|at| at.topic == topic);
    let unread = |lag: &v1::GroupLag| {
        let next = lag.position.as_ref()?.offset.max(lag.log_start?);
        Some(lag.high_watermark?.saturating_sub(next).saturating_sub(lag.removed))
    };
    group.positions.iter().find(is_there)?;
    let lag_records =
        group.positions.iter().chain(&group.unstarted).filter(is_there).map(unread).sum();
    Some(v1::GroupSummary { lag_records, topic: topic.to_owned(), ..group.summary? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_description_gives_the_lag_in_one_topic() {
        let at = |topic: &str, offset| v1::GroupLag {
            position: Some(v1::GroupPosition { topic: topic.into(), offset, ..Default::default() }),
            log_start: Some(2),
            high_watermark: Some(10),
            ..Default::default()
        };
        let group = v1::DescribeGroupResponse {
            summary: Some(v1::GroupSummary::default()),
            positions: vec![at("a", 7), at("a", 0), at("b", 9)],
            ..Default::default()
        };
        let lag = |topic| in_topic(group.clone(), topic).map(|summary| summary.lag_records);
        assert_eq!([lag("a"), lag("b"), lag("c")], [Some(Some(11)), Some(Some(1)), None]);
    }
}
