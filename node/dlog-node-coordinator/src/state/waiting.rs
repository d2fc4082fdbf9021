//! [`WaitingMembers`]: the clients that wait for a group's members of the other protocol to leave.
//! Their libraries try again without a word, so nothing else shows them.

use dlog_core::MonotonicTime;
use dlog_groups::Request;
use dlog_groups::consumer_group::JOINS;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

/// A client that hasn't tried for this long has gone. No library's backoff is as long.
const GONE_AFTER: Duration = Duration::from_secs(15);
const WAITING_MAX: usize = 1_000;
/// A client chooses its id, so only this much of it is kept.
const CLIENT_CHARS_MAX: usize = 200;

/// A client of Kafka's protocol that asks to join.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Joiner {
    pub group: String,
    pub host: String,
    pub client: String,
    pub is_classic: bool,
}

impl Joiner {
    /// `None` for other requests. dlog's own clients get an error, and don't wait.
    pub fn of(request: &Request) -> Option<Joiner> {
        let (group, host, client, is_classic) = match request {
            Request::Join(join) if join.kind != dlog_groups::group::SOLE_READER => {
                (&join.group, &join.host, &join.client, true)
            }
            Request::Beat(beat) if beat.converts && beat.epoch == JOINS => {
                (&beat.group, &beat.host, &beat.client, false)
            }
            _ => return None,
        };
        Some(Joiner {
            group: group.clone(),
            host: host.trim_start_matches('/').to_owned(),
            client: client.chars().take(CLIENT_CHARS_MAX).collect(),
            is_classic,
        })
    }

    /// Its `group.protocol`.
    pub fn protocol(&self) -> &'static str {
        if self.is_classic { "classic" } else { "consumer" }
    }

    /// Why it waits.
    pub fn reason(&self) -> &'static str {
        if self.is_classic {
            "the group's members have group.protocol=consumer, and this client is no plain consumer"
        } else {
            "the group's members are of Kafka Streams or Connect, have an assignor with data of its \
             own, or read without --share"
        }
    }
}

/// The first and the last refusal of each.
#[derive(Default)]
pub struct WaitingMembers(Mutex<BTreeMap<Joiner, (MonotonicTime, MonotonicTime)>>);

impl WaitingMembers {
    pub fn note(&self, joiner: Joiner, waits: bool, now: MonotonicTime) {
        let mut all = self.current(now);
        if !waits {
            all.remove(&joiner);
        } else if all.len() < WAITING_MAX || all.contains_key(&joiner) {
            all.entry(joiner).or_insert((now, now)).1 = now;
        }
    }

    /// Each with the time between its first refusal and its last one.
    pub fn all(&self, now: MonotonicTime) -> Vec<(Joiner, Duration)> {
        let all = self.current(now);
        all.iter().map(|(joiner, (first, last))| (joiner.clone(), last.since(*first))).collect()
    }

    fn current(
        &self,
        now: MonotonicTime,
    ) -> MutexGuard<'_, BTreeMap<Joiner, (MonotonicTime, MonotonicTime)>> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, (_, last)| now.since(*last) < GONE_AFTER);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_client_waits_until_it_has_joined_or_stops_trying() {
        let at = |seconds| MonotonicTime::default().plus(Duration::from_secs(seconds));
        let joiner =
            Joiner { group: "g".into(), host: "h".into(), client: "c".into(), is_classic: true };
        let waiting = WaitingMembers::default();
        waiting.note(joiner.clone(), true, at(1));
        waiting.note(joiner.clone(), true, at(11));
        assert_eq!(waiting.all(at(20)), [(joiner.clone(), Duration::from_secs(10))]);
        assert_eq!(waiting.all(at(30)), []);
        waiting.note(joiner.clone(), true, at(31));
        waiting.note(joiner, false, at(32));
        assert_eq!(waiting.all(at(32)), []);
    }
}
