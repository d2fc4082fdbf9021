//! [`Member`]: one member of a group.

use super::Caller;
use crate::consumer_format;
use crate::request::{Join, SESSION_MIN};
use crate::state::{MemberValue, ProtocolValue};
use bytes::Bytes;
use dlog_core::MonotonicTime;
use std::collections::BTreeSet;
use std::time::Duration;

pub(super) struct Member<C> {
    pub(super) instance: Option<String>,
    pub(super) client: String,
    pub(super) host: String,
    pub(super) session: Duration,
    pub(super) rebalance: Duration,
    pub(super) protocols: Vec<(String, Bytes)>,
    pub(super) assignment: Bytes,
    pub(super) joining: Option<C>,
    pub(super) syncing: Option<C>,
    /// When its session ends, unless it sends a request before.
    pub(super) expires: MonotonicTime,
}

impl<C> Member<C> {
    pub(super) fn new(now: MonotonicTime, join: &Join, caller: C) -> Member<C> {
        Member {
            instance: join.instance.clone(),
            client: join.client.clone(),
            host: join.host.clone(),
            session: join.session,
            // With no time at all, the member would be removed before it could ask for its
            // assignment.
            rebalance: join.rebalance.max(SESSION_MIN),
            protocols: join.protocols.clone(),
            assignment: Bytes::new(),
            joining: Some(caller),
            syncing: None,
            expires: now.plus(join.session),
        }
    }

    /// Whether it has joined the next generation and still waits for the answer.
    pub(super) fn has_joined(&self) -> bool
    where
        C: Caller,
    {
        self.joining.as_ref().is_some_and(|caller| !caller.is_gone())
    }

    /// Takes the caller that waits for its assignment. The session starts again, since a member
    /// sends no heartbeats while it waits.
    pub(super) fn end_sync(&mut self, now: MonotonicTime) -> Option<C>
    where
        C: Caller,
    {
        let caller = self.syncing.take()?;
        if !caller.is_gone() {
            self.expires = now.plus(self.session);
        }
        Some(caller)
    }

    pub(super) fn metadata(&self, protocol: &str) -> Option<&Bytes> {
        self.protocols.iter().find(|(name, _)| name == protocol).map(|(_, metadata)| metadata)
    }

    /// The topics that it reads, if `protocol` is one of Kafka's consumers.
    pub(super) fn topics(&self, protocol: &str) -> Option<BTreeSet<String>> {
        Some(consumer_format::topics(self.metadata(protocol)?)?.into_iter().collect())
    }

    /// Restores a stored member. Its session starts again.
    pub(super) fn load(value: MemberValue, now: MonotonicTime) -> (String, Member<C>) {
        let session = Duration::from_millis(value.session_ms.into());
        let member = Member {
            instance: value.instance,
            client: value.client,
            host: value.host,
            session,
            rebalance: Duration::from_millis(value.rebalance_ms.into()),
            protocols: value
                .protocols
                .into_iter()
                .map(|known| (known.name, known.metadata))
                .collect(),
            assignment: value.assignment,
            joining: None,
            syncing: None,
            expires: now.plus(session),
        };
        (value.member, member)
    }

    /// `only` names the one protocol to store; `None` stores all.
    pub(super) fn save(&self, id: &str, only: Option<&str>) -> MemberValue {
        let protocol = |(name, metadata): &(String, Bytes)| ProtocolValue {
            name: name.clone(),
            metadata: metadata.clone(),
        };
        MemberValue {
            member: id.to_owned(),
            instance: self.instance.clone(),
            client: self.client.clone(),
            host: self.host.clone(),
            session_ms: millis(self.session),
            rebalance_ms: millis(self.rebalance),
            protocols: match only {
                Some(only) => self
                    .protocols
                    .iter()
                    .find(|(name, _)| name == only)
                    .map(protocol)
                    .into_iter()
                    .collect(),
                None => self.protocols.iter().map(protocol).collect(),
            },
            assignment: self.assignment.clone(),
        }
    }
}

fn millis(duration: Duration) -> u32 {
    u32::try_from(duration.as_millis()).unwrap_or(u32::MAX)
}
