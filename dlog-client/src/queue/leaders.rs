//! Which nodes a queue's takes ask, and the wait for jobs at all of them.

use super::Queue;
use crate::Error;
use crate::admin::topic_name;
use crate::client::TOPIC_AGE;
use crate::deadline::Deadline;
use dlog_core::PartitionIndex;
use dlog_protocol::{TopicRef, services, v1};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;

/// The length of one wait at a node. Its answer also shows whether the leaders have changed.
const WAIT: Duration = Duration::from_secs(2);
/// The longest time for a node's answer beyond that. A node outlasts a failover of the coordinator.
const ATTEMPT: Duration = Duration::from_secs(8);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_millis(100);
/// A leader that can't reach the queue's coordinator needs seconds to say so. It is then asked last
/// for this long, and no longer, so that its partitions don't starve.
const ASKED_LAST_FOR: Duration = Duration::from_secs(15);

#[derive(Debug, Default)]
pub(super) struct Leaders {
    known: Mutex<Known>,
    /// Takes that wait stand in line, and only the first has calls under way.
    pub(super) line: tokio::sync::Mutex<Waits>,
}

#[derive(Debug, Default)]
struct Known {
    /// The queue's topics, as the latest answer has named them.
    topics: Option<Vec<String>>,
    route: Option<Arc<Route>>,
    /// The address at which the next take begins.
    first: String,
    /// By address, when a take has last failed there.
    failed_at: BTreeMap<String, Instant>,
}

impl Known {
    /// Each take begins at another address, so that no partition starves.
    fn in_turn(&mut self, mut addresses: Vec<String>, now: Instant) -> Vec<String> {
        let first = addresses.iter().position(|address| *address == self.first);
        let first =
            first.unwrap_or_else(|| crate::backoff::random_seed() as usize % addresses.len());
        addresses.rotate_left(first);
        self.first.clone_from(&addresses[1 % addresses.len()]);
        self.failed_at.retain(|_, at| now < *at + ASKED_LAST_FOR);
        addresses.sort_by_key(|address| self.failed_at.contains_key(address));
        addresses
    }
}

/// The leaders of all partitions at one moment.
#[derive(Debug)]
pub(super) struct Route {
    topics: Vec<String>,
    partitions: u32,
    /// The name of a partition without a leader.
    pub(super) leaderless: Option<String>,
    /// By address: how many partitions it leads. There is at least one address.
    led: BTreeMap<String, u32>,
    found_at: Instant,
}

/// The calls that wait for jobs. One that has lost its take serves the next, so they don't pile up.
#[derive(Debug, Default)]
pub(super) struct Waits {
    /// Each ends with its address, and whether a take is due.
    calls: JoinSet<(String, bool)>,
    asked: BTreeSet<String>,
}

impl Leaders {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn forget_route(&self) {
        self.known().route = None;
    }

    pub(super) fn note_failure(&self, address: &str) {
        let mut known = self.known();
        known.route = None;
        known.failed_at.insert(address.to_owned(), Instant::now());
    }

    /// Whether an answer is what the route expects. If not, the next take looks for the leaders
    /// again.
    pub(super) fn confirm(&self, route: &Route, address: &str, answer: &v1::TakeResponse) -> bool {
        let fits = (&answer.topics, answer.partitions) == (&route.topics, route.partitions)
            && route.led.get(address) == Some(&answer.led);
        if !fits {
            let mut known = self.known();
            known.topics = Some(answer.topics.clone());
            known.route = None;
        }
        fits
    }
}

impl Queue {
    pub(super) async fn route(&self, deadline: Deadline) -> Result<Arc<Route>, Error> {
        let topics = match &*self.leaders.known() {
            Known { route: Some(route), .. } if route.found_at.elapsed() < TOPIC_AGE => {
                return Ok(Arc::clone(route));
            }
            known => known.topics.clone(),
        };
        let topics = match topics {
            Some(topics) => topics,
            None => self.client.admin().queue_definition(&self.name).await?.topics,
        };
        let named =
            |topic: &String| Ok(v1::TopicSelector::from(&TopicRef::Name(topic_name(topic)?)));
        let request = v1::MetadataRequest {
            topics: topics.iter().map(named).collect::<Result<_, Error>>()?,
            ..Default::default()
        };
        // A topic that was deleted isn't in the answer.
        let existing = self.client.metadata(request, deadline).await?.topics;
        let mut route = Route {
            topics,
            partitions: 0,
            leaderless: None,
            led: BTreeMap::new(),
            found_at: Instant::now(),
        };
        for found in existing {
            let topic = self.client.topic(&topic_name(&found.name)?, false, deadline).await?;
            for partition in (0..topic.partitions.len() as u32).map(PartitionIndex) {
                route.partitions += 1;
                if let Some(leader) =
                    topic.route(partition)?.leader.and_then(|leader| self.client.node_by_id(leader))
                {
                    *route.led.entry(leader.address).or_default() += 1;
                } else {
                    route.leaderless = Some(format!("{}/{}", found.name, partition.0));
                }
            }
        }
        if route.led.is_empty() {
            // Any node can say when the queue has partitions again.
            route
                .led
                .extend(self.client.addresses(0).into_iter().take(1).map(|address| (address, 0)));
        }
        let route = Arc::new(route);
        let mut known = self.leaders.known();
        known.topics = Some(route.topics.clone());
        known.route = Some(Arc::clone(&route));
        Ok(route)
    }

    /// The addresses in the order in which a take asks them. Those that have just failed come last.
    pub(super) fn in_turn(&self, route: &Route) -> Vec<String> {
        let addresses = route.led.keys().cloned().collect();
        let mut addresses = self.leaders.known().in_turn(addresses, Instant::now());
        addresses.sort_by_key(|address| self.client.connections().avoided_since(address));
        addresses
    }

    pub(super) async fn ask(
        &self,
        route: &Route,
        address: &str,
        count: u32,
    ) -> Result<v1::TakeResponse, Error> {
        let wait = if count == 0 { WAIT } else { Duration::ZERO };
        let request = v1::TakeRequest {
            queue: self.name.to_string(),
            topics: route.topics.clone(),
            count,
            wait_ms: wait.as_millis() as u32,
            settlements: Vec::new(),
        };
        let within = wait + ATTEMPT.min(self.client.timeout());
        let request = self.client.timed_request(request, within);
        let call = |connection: crate::connection::Connection| async move {
            services::queues_client(connection.channel).take(request).await
        };
        self.client.call(address, within, call).await
    }

    /// Waits until a take is worth another try. It locks nothing, and is safe to cancel.
    pub(super) async fn news(&self, waits: &mut Waits) {
        loop {
            let Some(route) = self.leaders.known().route.clone() else { return };
            for address in route.led.keys().filter(|address| waits.asked.insert((*address).clone()))
            {
                // With the line, the call would keep itself alive.
                let queue = Queue { leaders: Arc::default(), ..self.clone() };
                waits.calls.spawn(queue.wait_at(Arc::clone(&route), address.clone()));
            }
            let Some(Ok((address, is_due))) = waits.calls.join_next().await else {
                return waits.asked.clear();
            };
            waits.asked.remove(&address);
            if is_due {
                self.leaders.known().first = address;
                return;
            }
        }
    }

    async fn wait_at(self, route: Arc<Route>, address: String) -> (String, bool) {
        let is_due = match self.ask(&route, &address, 0).await {
            Ok(answer) if answer.error.is_none() => {
                answer.has_jobs || !self.leaders.confirm(&route, &address, &answer)
            }
            _ => {
                tokio::time::sleep(PAUSE_AFTER_FAILURE).await;
                true
            }
        };
        (address, is_due)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_leader_whose_take_has_failed_comes_last_for_a_while() {
        let leaders = Leaders::default();
        leaders.note_failure("b");
        let firsts = |now: Instant| {
            let all = || ["a", "b", "c"].map(String::from).into();
            BTreeSet::from_iter((0..3).map(|_| leaders.known().in_turn(all(), now).remove(0)))
        };
        assert_eq!(Vec::from_iter(firsts(Instant::now())), ["a", "c"]);
        assert_eq!(Vec::from_iter(firsts(Instant::now() + ASKED_LAST_FOR)), ["a", "b", "c"]);
    }
}
