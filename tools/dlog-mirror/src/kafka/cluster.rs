//! [`Kafka`]: a cluster's brokers and topics, and the topics' settings and offsets.

use super::connection::Link;
use super::{Error, Settings, address, check, text};
use futures_util::future::join_all;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::{
    DescribeConfigsRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse,
};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::Instant;
use uuid::Uuid;

/// Kafka's number for a topic as a resource.
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
/// Kafka's numbers for the sources of a setting.
const SET_FOR_TOPIC: i8 = 1;
const BUILT_IN: i8 = 5;
/// The time stamps and isolation levels that ask for the log start, the high watermark and the last
/// stable offset. In this order, the last is below the second only if a transaction is open.
const QUESTIONS: [(i64, i8); 3] = [(-2, 0), (-1, 0), (-1, 1)];

type Reply = oneshot::Sender<Result<Bounds, Error>>;

/// The partitions that wait for their bounds from one leader.
#[derive(Default)]
struct Waiting {
    routes: Mutex<Vec<(Route, Reply)>>,
    /// Its holder asks for all of them.
    turn: tokio::sync::Mutex<()>,
}

pub struct Kafka {
    settings: Arc<Settings>,
    timeout: Duration,
    links: Mutex<BTreeMap<String, Arc<Link>>>,
    known: tokio::sync::Mutex<Known>,
    waiting: Mutex<BTreeMap<Arc<str>, Arc<Waiting>>>,
}

#[derive(Default)]
struct Known {
    metadata: Option<Arc<Metadata>>,
    /// When the last attempt began, and how it ended.
    attempt: Option<(Instant, Result<Arc<Metadata>, Error>)>,
}

pub struct Metadata {
    pub cluster_id: String,
    pub topics: BTreeMap<String, Arc<Topic>>,
    pub(super) brokers: Vec<String>,
    /// The id of the first of them.
    first_id: i32,
    pub(super) answered_by: String,
}

pub struct Topic {
    /// Nil before Kafka 2.8.
    pub id: Uuid,
    /// One for each partition; `None` while it has no leader.
    pub routes: Vec<Option<Route>>,
}

/// A partition, and its leader in one epoch.
#[derive(Clone)]
pub struct Route {
    pub topic: Arc<str>,
    pub partition: u32,
    pub(super) topic_id: Uuid,
    pub(super) leader: Arc<str>,
    pub(super) epoch: i32,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bounds {
    pub log_start: u64,
    pub last_stable: u64,
    pub high_watermark: u64,
}

/// The value in effect of a topic's setting.
#[derive(Clone, Debug)]
pub struct Setting {
    pub name: String,
    pub value: String,
    pub origin: Origin,
}

/// Where a setting's value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    Topic,
    Broker,
    Default,
}

impl Kafka {
    /// `timeout` is how long a broker may be silent during a request.
    pub fn new(settings: Settings, timeout: Duration) -> Kafka {
        Kafka {
            settings: Arc::new(settings),
            timeout,
            links: Mutex::default(),
            known: Default::default(),
            waiting: Mutex::default(),
        }
    }

    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    pub(super) fn own_link(&self, address: &str) -> Link {
        Link::new(address, &self.settings, self.timeout)
    }

    /// The shared link to a broker.
    pub(super) fn link(&self, address: &str) -> Arc<Link> {
        let mut links = self.links.lock().expect("no holder panics");
        Arc::clone(
            links.entry(address.to_owned()).or_insert_with(|| Arc::new(self.own_link(address))),
        )
    }

    /// Metadata that was asked for at `since` or later. Callers that wait together share a request.
    ///
    /// # Errors
    /// If no broker answers.
    pub async fn metadata(&self, since: Instant) -> Result<Arc<Metadata>, Error> {
        let mut known = self.known.lock().await;
        if let Some((_, result)) = known.attempt.as_ref().filter(|(at, _)| *at >= since) {
            return result.clone();
        }
        let at = Instant::now();
        let result = self.ask_any(known.metadata.as_deref()).await.map(Arc::new);
        known.attempt = Some((at, result.clone()));
        result.inspect(|metadata| known.metadata = Some(Arc::clone(metadata)))
    }

    async fn ask_any(&self, before: Option<&Metadata>) -> Result<Metadata, Error> {
        let request =
            MetadataRequest::default().with_topics(None).with_allow_auto_topic_creation(false);
        let learned = before
            .into_iter()
            .flat_map(|known| [&known.answered_by].into_iter().chain(&known.brokers));
        let mut tried = Vec::new();
        let mut failure = Error::Transient("the source has no brokers yet".into());
        for address in Vec::from_iter(learned.chain(&self.settings.servers)) {
            if tried.contains(&address) {
                continue;
            }
            tried.push(address);
            match self
                .link(address)
                .ask(7..=12, &request)
                .await
                .map(|answer| Metadata::of(answer, address))
            {
                Ok(found) if found.brokers.is_empty() => {}
                Ok(found) if before.is_none_or(|before| before.cluster_id == found.cluster_id) => {
                    return Ok(found);
                }
                Ok(_) => {
                    failure = Error::Refused(format!("another cluster now answers at {address}"))
                }
                Err(error) if !failure.is_permanent() => failure = error,
                Err(_) => {}
            }
        }
        Err(failure)
    }

    /// These settings of each topic.
    ///
    /// # Errors
    /// If the broker doesn't answer.
    pub async fn settings(
        &self,
        metadata: &Metadata,
        topics: &[&str],
        keys: &[&str],
    ) -> Result<BTreeMap<String, Result<Vec<Setting>, Error>>, Error> {
        let resource = DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
        let resource =
            resource.with_configuration_keys(Some(keys.iter().map(|key| text(key)).collect()));
        let mut found = BTreeMap::new();
        for some in topics.chunks(500) {
            let resources =
                some.iter().map(|topic| resource.clone().with_resource_name(text(topic))).collect();
            let request = DescribeConfigsRequest::default().with_resources(resources);
            for of in self.link(&metadata.answered_by).ask(1..=4, &request).await?.results {
                let settings = of
                    .configs
                    .into_iter()
                    .filter(|it| keys.contains(&it.name.as_str()))
                    .filter_map(|it| {
                        let origin = match it.config_source {
                            SET_FOR_TOPIC => Origin::Topic,
                            BUILT_IN => Origin::Default,
                            _ => Origin::Broker,
                        };
                        Some(Setting {
                            name: it.name.to_string(),
                            value: it.value?.to_string(),
                            origin,
                        })
                    });
                let settings = check("DescribeConfigs", of.error_code).map(|()| settings.collect());
                found.insert(of.resource_name.to_string(), settings);
            }
        }
        Ok(found)
    }

    /// The settings of the first broker. Those that are set to a secret or by a plug-in have no
    /// value.
    ///
    /// # Errors
    /// If it doesn't answer, or the login may not see them.
    pub async fn broker_settings(
        &self,
        metadata: &Metadata,
    ) -> Result<BTreeMap<String, Option<String>>, Error> {
        let resource = DescribeConfigsResource::default()
            .with_resource_type(BROKER_RESOURCE)
            .with_configuration_keys(None);
        let resource = resource.with_resource_name(text(&metadata.first_id.to_string()));
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let broker = metadata.brokers.first().unwrap_or(&metadata.answered_by);
        let answer = self.link(broker).ask(1..=4, &request).await?.results.pop();
        let answer = answer
            .ok_or_else(|| Error::Transient("the source's answer lacks the broker".into()))?;
        check("DescribeConfigs", answer.error_code)?;
        let set = answer
            .configs
            .into_iter()
            .filter(|it| it.value.is_some() || it.config_source != BUILT_IN);
        Ok(set.map(|it| (it.name.to_string(), it.value.map(|value| value.to_string()))).collect())
    }

    /// The bounds of one partition. Callers that wait together share their requests.
    ///
    /// # Errors
    /// The broker's.
    pub async fn bounds_of(&self, route: &Route) -> Result<Bounds, Error> {
        let waiting = Arc::clone(
            self.waiting
                .lock()
                .expect("no holder panics")
                .entry(Arc::clone(&route.leader))
                .or_default(),
        );
        loop {
            let (reply, mut answer) = oneshot::channel();
            waiting.routes.lock().expect("no holder panics").push((route.clone(), reply));
            let _turn = tokio::select! {
                biased;
                answered = &mut answer => match answered {
                    Ok(bounds) => return bounds,
                    // The caller that was asking for it was cancelled.
                    Err(_) => continue,
                },
                turn = waiting.turn.lock() => turn,
            };
            let mut all = std::mem::take(&mut *waiting.routes.lock().expect("no holder panics"));
            // Kafka refuses a partition that is named twice.
            all.sort_by(|(one, _), (other, _)| {
                (&one.topic, one.partition).cmp(&(&other.topic, other.partition))
            });
            all.dedup_by(|(one, _), (other, _)| {
                (&one.topic, one.partition) == (&other.topic, other.partition)
            });
            let found = self.bounds(&Vec::from_iter(all.iter().map(|(route, _)| route))).await;
            all.into_iter().zip(found).for_each(|((_, reply), bounds)| _ = reply.send(bounds));
            if let Ok(bounds) = answer.try_recv() {
                return bounds;
            }
        }
    }

    /// The bounds of these partitions, in their order.
    pub async fn bounds(&self, routes: &[&Route]) -> Vec<Result<Bounds, Error>> {
        let mut led = BTreeMap::<&str, Vec<&Route>>::new();
        routes.iter().for_each(|route| led.entry(&route.leader).or_default().push(route));
        let asking = Vec::from_iter(led.values().map(|routes| self.offsets(routes)));
        let answers = join_all(asking).await;
        let answers = BTreeMap::from_iter(led.keys().copied().zip(answers));
        let bounds = |route: &&Route| {
            let answers = answers[&*route.leader].as_ref().map_err(Error::clone)?;
            let key = (route.topic.to_string(), route.partition);
            let offset = |question: usize| {
                let (code, offset) = answers[question].get(&key).copied().unwrap_or((0, -1));
                check("ListOffsets", code)?;
                u64::try_from(offset)
                    .map_err(|_| Error::Transient("the source doesn't know its offsets yet".into()))
            };
            let last_stable = offset(2)?;
            Ok(Bounds {
                log_start: offset(0)?,
                last_stable,
                high_watermark: offset(1)?.max(last_stable),
            })
        };
        routes.iter().map(bounds).collect()
    }

    /// For each of the [`QUESTIONS`], the error code and the offset of each of one leader's
    /// partitions.
    async fn offsets(
        &self,
        routes: &[&Route],
    ) -> Result<Vec<BTreeMap<(String, u32), (i16, i64)>>, Error> {
        let request = |(timestamp, isolation): (i64, i8)| {
            let partition = |route: &&Route| {
                let partition =
                    ListOffsetsPartition::default().with_partition_index(route.partition as i32);
                partition.with_current_leader_epoch(route.epoch).with_timestamp(timestamp)
            };
            let topic = |of: &[&Route]| {
                ListOffsetsTopic::default()
                    .with_name(text(&of[0].topic))
                    .with_partitions(of.iter().map(partition).collect())
            };
            let request = ListOffsetsRequest::default()
                .with_replica_id((-1).into())
                .with_isolation_level(isolation);
            request.with_topics(
                routes.chunk_by(|one, next| one.topic == next.topic).map(topic).collect(),
            )
        };
        let link = self.link(&routes[0].leader);
        let mut found = Vec::new();
        // One after the other, because not every broker answers the requests of a connection in
        // turn.
        for question in QUESTIONS {
            let answer = link.ask(4..=7, &request(question)).await?;
            let all = answer.topics.iter().flat_map(|topic| {
                topic.partitions.iter().map(move |it| (topic.name.to_string(), it))
            });
            found.push(
                all.map(|(topic, it)| {
                    ((topic, it.partition_index as u32), (it.error_code, it.offset))
                })
                .collect(),
            );
        }
        Ok(found)
    }
}

impl Metadata {
    fn of(answer: MetadataResponse, answered_by: &str) -> Metadata {
        let brokers = answer
            .brokers
            .iter()
            .map(|it| (it.node_id, Arc::<str>::from(address(&it.host, it.port))));
        let brokers = BTreeMap::from_iter(brokers);
        let mut topics = BTreeMap::new();
        for mut of in answer.topics.into_iter().filter(|topic| !topic.partitions.is_empty()) {
            let topic = Arc::<str>::from(of.name.unwrap_or_default().as_str());
            let topic_id = of.topic_id;
            of.partitions.sort_by_key(|it| it.partition_index);
            let routes = (0..).zip(&of.partitions).map(|(partition, it)| {
                let leader = Arc::clone(brokers.get(&it.leader_id)?);
                Some(Route {
                    topic: Arc::clone(&topic),
                    partition,
                    topic_id,
                    leader,
                    epoch: it.leader_epoch,
                })
            });
            topics.insert(
                topic.to_string(),
                Arc::new(Topic { id: topic_id, routes: routes.collect() }),
            );
        }
        let first_id = brokers.keys().next().map_or(0, |id| id.0);
        let cluster_id = answer.cluster_id.unwrap_or_default().to_string();
        let brokers = brokers.values().map(Arc::to_string).collect();
        Metadata { cluster_id, topics, brokers, first_id, answered_by: answered_by.to_owned() }
    }
}
