//! Fetch: returns whole batches of many partitions, as they are stored. If there are no new
//! records, the answer waits for some. Clients skip aborted transactions themselves, by a list in
//! the answer.

mod collect;
mod part;
mod parts;
mod redirects;
mod session;

pub use part::{other_leader, wrong_epoch};
pub use redirects::Redirects;
pub use session::FetchSession;

use super::connection::Session;
use super::fetch_answer::{self, TopicAnswer};
use super::metadata::{broker_id, endpoint};
use super::request::{EncodedResponse, Fault, Request};
use super::{Broker, errors};
use bytes::Bytes;
use collect::collect;
use dlog_core::NodeId;
use dlog_memory::Reservation;
use dlog_node_runtime::auth::Direction;
use dlog_protocol::Isolation;
use kafka_protocol::messages::fetch_response::NodeEndpoint;
use kafka_protocol::messages::{ApiKey, FetchRequest, FetchResponse};
use kafka_protocol::protocol::StrBytes;
use part::Replicas;
use std::collections::BTreeSet;

/// The replica id of tools that compare replicas.
const ANY_REPLICA: i32 = -2;
/// From this version on, followers answer those tools too.
const FOLLOWERS_SINCE: i16 = 11;
/// From this version on, a client that asks the wrong leader is told the right one.
const LEADERS_SINCE: i16 = 16;

/// Answers once there are as many bytes as the client wants, a limit has cut the answer, or its
/// time is up. Also returns the reservation for the batches.
///
/// # Errors
/// If the client is a Kafka broker that replicates.
pub async fn answer(
    broker: &Broker,
    session: &mut Session,
    request: &Request,
    asked: FetchRequest,
) -> Result<(EncodedResponse, Reservation), Fault> {
    if replica_id(request.version(), &asked) >= 0 {
        return Err(Fault::Refused("replication to a Kafka broker".into()));
    }
    let no_memory = || broker.context().memory().answers.reservation();
    let mut fetch = match FetchSession::of(broker, &mut session.fetch, request.version(), &asked) {
        Ok(fetch) => fetch,
        Err(error) => {
            broker.count_error(ApiKey::Fetch, error.code());
            return Ok((
                request.answer(&FetchResponse::default().with_error_code(error.code()))?,
                no_memory(),
            ));
        }
    };
    let replicas = replicas(broker, request.version(), &asked);
    let memory = collect(broker, session, &asked, replicas, &mut fetch.parts).await;
    let mut topics = Vec::<TopicAnswer>::new();
    let mut leaders = BTreeSet::new();
    let mut bytes = 0;
    fetch.parts.finish(fetch.id != 0, |part| {
        if matches!(replicas, Replicas::Near(_)) {
            session.redirects.send_to_leader(broker, part);
        }
        part.count(broker);
        let Some(mut answer) = part.take_answer() else { return };
        bytes += answer.batches.iter().map(Bytes::len).sum::<usize>();
        if let Some((node, term)) = part.leader
            && request.version() >= LEADERS_SINCE
        {
            answer.leader = Some((broker_id(node).0, errors::epoch(term)));
            leaders.insert(node);
        }
        let name = &part.topic.name;
        let id = part.topic.id.unwrap_or_default();
        match topics.last_mut().filter(|last| (&last.name, last.id) == (name, id)) {
            Some(last) => last.partitions.push(answer),
            None => topics.push(TopicAnswer { name: name.clone(), id, partitions: vec![answer] }),
        }
    });
    if let Some(paced) = &broker.paced
        && (bytes > 0 || !leaders.is_empty())
    {
        paced.note_served_part();
    }
    let header = (broker.throttle_ms(Direction::Consume, bytes), fetch.id);
    if fetch.id != 0 {
        session.fetch = Some(fetch);
    }
    let committed_only = isolation(asked.isolation_level) == Isolation::Committed;
    let answer =
        fetch_answer::write(request, committed_only, header, topics, &addresses(broker, leaders))?;
    Ok((answer, memory.unwrap_or_else(no_memory)))
}

/// Converts the isolation level of a request.
pub fn isolation(level: i8) -> Isolation {
    if level == 1 { Isolation::Committed } else { Isolation::Uncommitted }
}

fn replica_id(version: i16, asked: &FetchRequest) -> i32 {
    if version >= 15 { asked.replica_state.replica_id.0 } else { asked.replica_id.0 }
}

fn replicas<'a>(broker: &Broker, version: i16, asked: &'a FetchRequest) -> Replicas<'a> {
    if version >= FOLLOWERS_SINCE && replica_id(version, asked) == ANY_REPLICA {
        return Replicas::Any;
    }
    let rack = asked.rack_id.as_str();
    let exists = !rack.is_empty()
        && broker.context().catalogue().nodes().any(|node| node.rack.as_deref() == Some(rack));
    if exists { Replicas::Near(rack) } else { Replicas::Leader }
}

fn addresses(broker: &Broker, nodes: BTreeSet<NodeId>) -> Vec<NodeEndpoint> {
    let address = |node: NodeId| {
        let (host, port) = endpoint(broker.context(), node)?;
        let rack = broker.context().catalogue().node(node).and_then(|info| info.rack.clone());
        let address = NodeEndpoint::default()
            .with_node_id(broker_id(node))
            .with_rack(rack.map(StrBytes::from_string));
        Some(address.with_host(StrBytes::from_string(host)).with_port(port))
    };
    nodes.into_iter().filter_map(address).collect()
}
