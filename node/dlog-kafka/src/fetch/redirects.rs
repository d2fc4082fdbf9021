//! Sends a consumer with `client.rack` from the leader to a follower in its rack, and back
//! (KIP-392).

use super::part::{Part, other_leader};
use crate::Broker;
use crate::metadata::{broker_id, endpoint};
use dlog_core::{LogId, Offset};
use dlog_node::api::racks;
use kafka_protocol::ResponseError;
use std::collections::HashMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long the leader serves a consumer that has got nothing from the follower. The leader can't
/// see every reason: the consumer may not reach the follower, or the follower not the object store.
const STAY: Duration = Duration::from_secs(10);

/// The partitions for which one connection was sent elsewhere.
#[derive(Debug, Default)]
pub struct Redirects(HashMap<LogId, Redirect>);

#[derive(Debug)]
enum Redirect {
    SentAt(Offset),
    BackSince(Instant),
    /// This follower knew no leader.
    Refused,
}

impl Redirects {
    /// On a leader that has checked the part's offset: names the follower to read from, if there is
    /// one.
    pub(super) fn send_to_follower(&mut self, broker: &Broker, part: &mut Part, rack: &str) {
        let (Some((reader, _)), Some(from)) = (&part.reader, part.from()) else { return };
        if part.follows || part.is_settled() || part.asked.fetch_offset > part.answer.high_watermark
        {
            return;
        }
        let context = broker.context();
        if let Some(follower) = racks::follower_for(context, &reader.replica, rack)
            && endpoint(context, follower).is_some()
            && self.allows(reader.replica.log, from, Instant::now())
        {
            part.answer.read_at = Some(broker_id(follower).0);
            if self.0.len() == self.0.capacity() {
                self.0.retain(|log, _| context.find_replica(*log).is_some());
            }
        }
    }

    /// Clients also come back every few minutes by themselves. If they have advanced, they go again
    /// at once.
    fn allows(&mut self, log: LogId, from: Offset, now: Instant) -> bool {
        let (next, allows) = match self.0.get(&log) {
            Some(Redirect::SentAt(offset)) if *offset == from => (Redirect::BackSince(now), false),
            Some(Redirect::BackSince(since)) if now < *since + STAY => return false,
            _ => (Redirect::SentAt(from), true),
        };
        self.0.insert(log, next);
        allows
    }

    /// Leaves to the leader whatever a follower can't serve, so that only a leader ever resets an
    /// offset.
    ///
    /// Some clients stay at a follower after an error, so the leader is named as the replica to
    /// read from. If it isn't known, such a client gets one error, which slows it down, and then
    /// another replica.
    pub(super) fn send_to_leader(&mut self, broker: &Broker, part: &mut Part) {
        let Some(log) = part.log else { return };
        if !part.follows || !part.is_settled() {
            return;
        }
        // The client's metadata is old, and the leader would say the same.
        if part.answer.error == ResponseError::FencedLeaderEpoch.code() {
            return;
        }
        let has_stayed = matches!(self.0.remove(&log), Some(Redirect::Refused));
        let leader = other_leader(broker, log).map(|(leader, _)| leader);
        let target = leader.or_else(|| {
            if has_stayed { racks::other_replica(broker.context(), log) } else { None }
        });
        (part.answer.error, part.answer.diverging, part.leader) = (0, None, None);
        part.answer.read_at = target.map(|node| broker_id(node).0);
        if target.is_none() {
            self.0.insert(log, Redirect::Refused);
            part.refuse(ResponseError::NotLeaderOrFollower);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_consumer_that_comes_back_with_nothing_stays_for_a_while() {
        let (mut redirects, start) = (Redirects::default(), Instant::now());
        let mut allows = |log, from, second| {
            redirects.allows(LogId(log), Offset(from), start + Duration::from_secs(second))
        };
        assert!(allows(1, 5, 0) && allows(1, 9, 300), "it has read at the follower");
        assert!(!allows(1, 9, 360) && !allows(1, 20, 369), "the stay counts from its return");
        assert!(allows(2, 9, 369) && allows(1, 30, 370));
    }
}
