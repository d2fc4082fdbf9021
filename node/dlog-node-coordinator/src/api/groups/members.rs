//! The calls of dlog's own members of groups of the new protocol, and what Kafka's members share
//! with them.

use super::finding::catalogue_for;
use super::{GroupApi, assignment, committed_offsets, forwarded, refusal, unexpected};
use dlog_core::error::ErrorDetail;
use dlog_core::limits::{COORDINATOR_TOPIC, PARTITIONS_MAX};
use dlog_core::{PartitionIndex, TopicId};
use dlog_groups::consumer_group::{Beat, JOINS, LEAVES, Subscription};
use dlog_groups::{Answer, GroupError, Request};
use dlog_node_runtime::auth::{Caller, Operation};
use dlog_node_runtime::base::errors::invalid_argument;
use dlog_protocol::v1;
use dlog_protocol::v1::members_client::MembersClient;
use dlog_replication::Catalogue;
use std::time::Duration;
use tonic::transport::Channel;

/// The pause between two heartbeats. Members learn of changes only by asking.
pub const INTERVAL_MS: u32 = 500;
const MOVING_INTERVAL_MS: u32 = 100;
/// The partitions of a member that dies wait this long.
const SESSION: Duration = Duration::from_secs(10);
/// How long a member may take to release a partition. Its program may be busy with a record.
const REBALANCE: Duration = Duration::from_secs(300);
/// The most bytes of a member's id, and of its name.
const TEXT_BYTES_MAX: usize = 255;

impl GroupApi {
    /// Lets a member join a group of the new protocol, stay in it, or leave it.
    ///
    /// # Errors
    /// `permission_denied`, `unsupported` during an upgrade, `group_in_use`, and those of the
    /// coordinator.
    pub async fn heartbeat(
        &self,
        caller: &Caller,
        mut request: v1::HeartbeatRequest,
    ) -> Result<v1::HeartbeatResponse, ErrorDetail> {
        self.check(caller, Operation::Read, &request.group, &request.topics)?;
        check(&request)?;
        if self.passes_on {
            request.host = caller.address().map(|address| address.to_string()).unwrap_or_default();
        }
        if let Some(mut node) = self.members_coordinator(&request.group).await? {
            return forwarded(node.heartbeat(self.context.node.peers().request(request)).await);
        }
        let group = request.group.clone();
        let epoch = request.epoch;
        // A newcomer that doesn't follow would miss the partitions that this node doesn't know yet.
        let catalogue =
            catalogue_for(&self.context, &self.metadata, &group, |_| epoch != JOINS).await?;
        match self
            .context
            .ask_group(&group, Request::Beat(Box::new(beat(&catalogue, request))))
            .await?
        {
            Ok(Answer::Shared(given)) => Ok(v1::HeartbeatResponse {
                epoch: given.epoch,
                assigned: assignment::by_topic(&self.context.node.catalogue(), &given.partitions),
                complete: given.is_complete,
                interval_ms: if given.is_complete { INTERVAL_MS } else { MOVING_INTERVAL_MS },
                session_ms: SESSION.as_millis() as u32,
            }),
            Ok(Answer::Done) | Err(GroupError::UnknownMember) if epoch == LEAVES => {
                Ok(Default::default())
            }
            Ok(_) => Err(unexpected()),
            Err(error) => Err(refusal(&error)),
        }
    }

    /// Returns where a member begins to read its new partitions.
    ///
    /// # Errors
    /// `permission_denied`, `unknown_topic`, and those of the coordinator.
    pub async fn fetch_positions(
        &self,
        caller: &Caller,
        request: v1::FetchPositionsRequest,
    ) -> Result<v1::FetchPositionsResponse, ErrorDetail> {
        let wanted = request
            .partitions
            .as_ref()
            .ok_or_else(|| invalid_argument("`partitions` is missing"))?;
        self.check(caller, Operation::Read, &request.group, [&wanted.topic])?;
        check_count(std::slice::from_ref(wanted))?;
        match self.members_coordinator(&request.group).await? {
            Some(mut node) => {
                forwarded(node.fetch_positions(self.context.node.peers().request(request)).await)
            }
            None => committed_offsets::fetch(self, &request.group, wanted.clone()).await,
        }
    }

    /// A client of the node that coordinates a group of the new protocol; `None` if that is this
    /// node.
    async fn members_coordinator(
        &self,
        group: &str,
    ) -> Result<Option<MembersClient<Channel>>, ErrorDetail> {
        self.other_node(group)
            .await?
            .map(|node| self.context.node.peers().members(node))
            .transpose()
    }
}

/// Fills in the ids and partition counts of a subscription's topics.
pub fn look_up(catalogue: &Catalogue, subscription: Subscription) -> Subscription {
    let names = subscription.all_names().filter(|name| *name != COORDINATOR_TOPIC);
    let topics = names
        .filter_map(|name| catalogue.topic_by_name(name))
        .map(|info| (info.topic, info.partitions));
    Subscription { topics: topics.collect(), ..subscription }
}

fn check(request: &v1::HeartbeatRequest) -> Result<(), ErrorDetail> {
    if request.member.is_empty() || request.member.len().max(request.client.len()) > TEXT_BYTES_MAX
    {
        return Err(invalid_argument(format!(
            "`member` needs 1 to {TEXT_BYTES_MAX} bytes, and `client` at most that"
        )));
    }
    if request.sequence == 0 || request.epoch < LEAVES {
        return Err(invalid_argument("`sequence` must be at least 1, and `epoch` at least -1"));
    }
    check_count(&request.owned)?;
    request.topics.iter().try_for_each(|topic| committed_offsets::topic_name(topic).map(drop))
}

fn check_count(topics: &[v1::TopicPartitions]) -> Result<(), ErrorDetail> {
    if topics.iter().map(|topic| topic.partitions.len()).sum::<usize>() <= PARTITIONS_MAX as usize {
        Ok(())
    } else {
        Err(invalid_argument(format!("a request may name {PARTITIONS_MAX} partitions at most")))
    }
}

fn beat(catalogue: &Catalogue, request: v1::HeartbeatRequest) -> Beat {
    let v1::HeartbeatRequest { group, member, epoch, sequence, client, host, topics, owned } =
        request;
    let subscription =
        Subscription { names: topics.into_iter().collect(), ..Subscription::default() };
    let owned = owned
        .iter()
        .flat_map(|of| of.partitions.iter().map(|it| (TopicId(of.topic_id), PartitionIndex(*it))));
    Beat {
        group,
        member,
        epoch,
        sequence: Some(sequence),
        client,
        host,
        session: SESSION,
        rebalance: Some(REBALANCE),
        subscription: Some(look_up(catalogue, subscription)),
        as_of: catalogue.applied(),
        owned: Some(owned.collect()),
        ..Beat::default()
    }
}
