//! Handles a reader that is the only member of its group. It is a member as long as its call is
//! open, and sends no heartbeats itself.

use super::{GroupApi, Joined, assignment, committed_offsets, refusal, unexpected};
use dlog_core::error::ErrorDetail;
use dlog_groups::group::SOLE_READER;
use dlog_groups::request::{Join, Leaver, Membership, Sync};
use dlog_groups::{Answer, GroupError, Request};
use dlog_node_runtime::base::errors::{invalid_argument, shutting_down};
use dlog_protocol::v1::{self, GroupAssignment};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use uuid::Uuid;

/// The time within which a reader must join again through another node after its node has failed.
const SESSION: Duration = Duration::from_secs(10);
/// The interval of the heartbeats that this node sends to the coordinator while the call is open.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(3);
/// How long a new reader waits for the group, since a reader that was just killed may still be a
/// member.
const KILLED_WITHIN: Duration = Duration::from_secs(1);
const ASK_AGAIN_AFTER: Duration = Duration::from_millis(50);
/// Bytes of the id that a reader chooses.
const READER_BYTES_MAX: usize = 255;

/// Joins the group for a reader, and keeps the membership as long as the call is open.
///
/// # Errors
/// `group_in_use` with the name of the present reader, `not_yet_available` while a transaction has
/// offsets of the group, and those of the coordinator.
pub(super) async fn join(
    service: &GroupApi,
    mut first: v1::JoinGroupRequest,
    requests: impl Stream<Item = v1::JoinGroupRequest> + Send + Unpin + 'static,
) -> Result<Joined, ErrorDetail> {
    if !(1..=READER_BYTES_MAX).contains(&first.reader.len()) {
        return Err(invalid_argument(format!(
            "`reader` must be an id of 1 to {READER_BYTES_MAX} bytes, chosen by the client"
        )));
    }
    // A repeated topic would repeat all its partitions in the assignment.
    first.topics.sort_unstable();
    first.topics.dedup();
    first.topics.iter().try_for_each(|topic| committed_offsets::topic_name(topic).map(drop))?;
    let group = first.group.clone();
    let topics = first.topics.clone();
    committed_offsets::confirm_ids(service, &group, &first.topic_ids).await?;
    // Asked before the join too, so that a reader that is refused doesn't keep the group from
    // others.
    committed_offsets::stable(service, &group, &topics).await?;
    let membership = enter(service, first).await?;
    let positions = committed_offsets::stable(service, &group, &topics).await?;
    let answer = v1::JoinGroupResponse {
        membership: Some(v1::GroupMembership {
            member: membership.member.clone(),
            generation: membership.generation,
        }),
        positions,
    };
    let (answers, receiver) = mpsc::channel(1);
    let _ = answers.send(Ok(answer)).await;
    tokio::spawn(hold(service.clone(), membership, requests, answers));
    Ok(ReceiverStream::new(receiver))
}

/// Joins the group, and assigns all partitions to the reader.
async fn enter(service: &GroupApi, first: v1::JoinGroupRequest) -> Result<Membership, ErrorDetail> {
    let v1::JoinGroupRequest { group, reader, client, topics, host, .. } = first;
    let deadline = Instant::now() + KILLED_WITHIN;
    let joined = loop {
        let join = Join {
            group: group.clone(),
            member: String::new(),
            // A reader that joins again with the same id replaces its own earlier membership.
            instance: Some(reader.clone()),
            client: client.clone(),
            host: host.clone(),
            session: SESSION,
            rebalance: SESSION,
            kind: SOLE_READER.to_owned(),
            protocols: vec![("all".to_owned(), assignment::subscription(&topics))],
            names_id_first: false,
            forbidden: Default::default(),
            fresh_id: Uuid::from_u128(dlog_node_runtime::base::random::random().u128(..))
                .to_string(),
        };
        match service.context.ask_group(&group, Request::Join(join)).await? {
            Ok(Answer::Joined(joined)) => break joined,
            Ok(_) => return Err(unexpected()),
            Err(GroupError::InUse(_)) if Instant::now() < deadline => {
                tokio::time::sleep(ASK_AGAIN_AFTER).await
            }
            Err(error) => return Err(refusal(&error)),
        }
    };
    let from = Membership {
        group: group.clone(),
        generation: joined.generation,
        member: joined.member,
        instance: None,
    };
    let catalogue = service.context.node.catalogue();
    let all = |topic: &String| {
        let partitions = catalogue.topic_by_name(topic).map_or(0, |info| info.partitions);
        GroupAssignment { topic: topic.clone(), partitions: (0..partitions).collect() }
    };
    let assignments = assignment::assignment(&topics.iter().map(all).collect::<Vec<_>>());
    let assignments = vec![(from.member.clone(), assignments)];
    service
        .ask(
            &group,
            Request::Sync(Sync { from: from.clone(), protocol: (None, None), assignments }),
        )
        .await?;
    Ok(from)
}

/// Sends heartbeats for the reader until the reader leaves or loses the group.
async fn hold(
    service: GroupApi,
    membership: Membership,
    mut requests: impl Stream<Item = v1::JoinGroupRequest> + Unpin,
    answers: mpsc::Sender<Result<v1::JoinGroupResponse, ErrorDetail>>,
) {
    let group = membership.group.clone();
    let error = loop {
        tokio::select! {
            // The reader stays a member if its stream ends because the node stops.
            biased;
            () = service.closing.cancelled() => break Some(shutting_down()),
            () = answers.closed() => break None,
            next = requests.next() => if next.is_none() { break None },
            () = tokio::time::sleep(HEARTBEAT_EVERY) => {
                if let Err(error) = service.ask(&group, Request::Heartbeat(membership.clone())).await {
                    break Some(error);
                }
            }
        }
    };
    match error {
        // The reader can join again with the same id, through this node or another one.
        Some(error) => {
            let _ = answers.send(Err(error)).await;
        }
        None => {
            let leaver = Leaver { member: membership.member, instance: None };
            let _ = service
                .ask(&group, Request::Leave { group: group.clone(), members: vec![leaver] })
                .await;
        }
    }
}
